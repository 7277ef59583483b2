//! Limits the rate of a disk's cold reads while they delay producers' writes
//! (`docs/design/disk-waits.md`).

use crate::clock::Monotonic;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The shortest time between two adjustments of the limit.
const WINDOW: Duration = Duration::from_millis(200);
/// The number of writes whose median an adjustment uses.
const SAMPLES: RangeInclusive<usize> = 3..=256;
/// Reads or writes count as stopped after this time without one.
const QUIET_TIME: Duration = Duration::from_secs(2);
/// Writes are slow above twice their usual latency, if that adds at least this much.
const LATENCY_SLACK: Duration = Duration::from_micros(300);
/// Readers keep at least their highest rate divided by this.
const SHARE_DIVISOR: u64 = 4;
/// The lowest limit, in bytes per second.
const RATE_MIN: u64 = 1 << 20;
/// If writes stay slow for this many windows at the lowest limit, reads are not the cause.
const FUTILE_WINDOWS_MAX: u32 = 10;

#[derive(Debug, Default)]
pub(super) struct ReadPacer {
    window_start: Monotonic,
    latencies: Vec<Duration>,
    read_bytes: u64,
    last_write: Monotonic,
    /// The earliest start of the next read. `None` before the first.
    next_read: Option<Monotonic>,
    usual_latency: Option<Duration>,
    limit: Option<ReadLimit>,
}

/// Rates are in bytes per second.
#[derive(Debug)]
struct ReadLimit {
    rate: u64,
    highest_rate: u64,
    futile_windows: u32,
}

impl ReadPacer {
    pub(super) fn has_writers(&self, now: Monotonic) -> bool {
        now <= self.last_write + QUIET_TIME
    }

    /// Returns how long a read of `bytes` must wait.
    pub(super) fn admit(&mut self, now: Monotonic, bytes: u64) -> Duration {
        if !self.has_writers(now) {
            self.limit = None;
        }
        self.read_bytes += bytes;

        let start = self.next_read.unwrap_or(now).max(now);
        let cost_us = self.limit.as_ref().map_or(0, |limit| bytes * 1_000_000 / limit.rate);
        self.next_read = Some(start + Duration::from_micros(cost_us));
        start - now
    }

    pub(super) fn note_write(&mut self, now: Monotonic, latency: Duration) {
        if now > std::mem::replace(&mut self.last_write, now) + latency + QUIET_TIME {
            self.start_window(now);
        }
        if self.latencies.len() < *SAMPLES.end() {
            self.latencies.push(latency);
        }
        let elapsed = now.saturating_sub(self.window_start);
        if elapsed < WINDOW || self.latencies.len() < *SAMPLES.start() {
            return;
        }

        let middle = self.latencies.len() / 2;
        let median = *self.latencies.select_nth_unstable(middle).1;
        if self.next_read.is_some_and(|last| now < last + QUIET_TIME) {
            let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
            self.adjust(median, self.read_bytes / elapsed_ms * 1_000);
        } else {
            self.usual_latency = Some(median);
            self.limit = None;
        }
        self.start_window(now);
    }

    fn start_window(&mut self, now: Monotonic) {
        self.window_start = now;
        self.latencies.clear();
        self.read_bytes = 0;
    }

    fn adjust(&mut self, latency: Duration, rate: u64) {
        // If the reads began before the writes, only slowing them down shows the usual latency.
        let is_slow =
            self.usual_latency.is_none_or(|usual| latency > usual + usual.max(LATENCY_SLACK));
        self.usual_latency = Some(self.usual_latency.unwrap_or(latency).min(latency));
        if !is_slow {
            if let Some(limit) = &mut self.limit {
                limit.rate += limit.rate / 32;
                limit.futile_windows = 0;
            }
            self.limit.take_if(|limit| limit.rate > limit.highest_rate * 2);
            return;
        }
        if rate < RATE_MIN {
            return;
        }

        let limit =
            self.limit.get_or_insert(ReadLimit { rate, highest_rate: rate, futile_windows: 0 });
        limit.highest_rate = limit.highest_rate.max(rate);
        let share = (limit.highest_rate / SHARE_DIVISOR).max(RATE_MIN);
        limit.rate = (limit.rate.min(rate) * 2 / 3).max(share);
        limit.futile_windows += u32::from(limit.rate == share);
        if limit.futile_windows >= FUTILE_WINDOWS_MAX {
            self.usual_latency = Some(latency);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// A disk that reads 100 KB per millisecond, with 16 such reads in its queue unless paced.
    #[derive(Default)]
    struct Model {
        pacer: ReadPacer,
        now: Monotonic,
        queue: u32,
        waiting_read: Option<Monotonic>,
    }

    impl Model {
        /// Runs for 20 s. Returns the median write latency and the readers' share in percent.
        fn run(&mut self, write_latency: Option<Duration>, has_readers: bool) -> (Duration, u32) {
            let mut latencies = Vec::new();
            let mut reads = 0;
            for _ in 0..20_000 {
                self.now += MS;
                while has_readers && self.queue < 16 {
                    let start = || self.now + self.pacer.admit(self.now, 100_000);
                    if *self.waiting_read.get_or_insert_with(start) > self.now {
                        break;
                    }
                    self.waiting_read = None;
                    self.queue += 1;
                    reads += 1;
                }
                self.queue = self.queue.saturating_sub(1);

                if let Some(latency) = write_latency.map(|latency| latency + MS * self.queue) {
                    self.pacer.note_write(self.now, latency);
                    latencies.push(latency);
                }
            }
            latencies.sort();
            (latencies.get(10_000).copied().unwrap_or_default(), reads / 200)
        }
    }

    #[test]
    fn writes_keep_their_latency_and_readers_most_of_the_disk_whichever_began_first() {
        for (write_latency, has_readers) in [(Some(MS), false), (None, true)] {
            let mut model = Model::default();
            model.run(write_latency, has_readers);

            let (median, share) = model.run(Some(MS), true);

            assert_eq!(median, MS);
            assert!(share >= 70, "{share} %");
            assert!(model.run(None, true).1 >= 95, "the limit ends with the writes");
        }
    }

    #[test]
    fn readers_recover_if_writes_are_slow_for_another_reason() {
        let mut model = Model::default();
        model.run(Some(MS), false);

        assert!(model.run(Some(MS * 50), true).1 >= 25);
        assert!(model.run(Some(MS * 50), true).1 >= 95);
    }
}
