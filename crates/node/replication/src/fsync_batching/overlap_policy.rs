//! Decides when a journal write may start while others are in flight: if the records are small, and
//! the disk is slow but has IOPS to spare (`docs/design/journal.md`).

use super::journal_linger::LATENCY_MIN;
use keld_env::Monotonic;
use std::time::Duration;

/// The most writes in flight. A fourth would save less than a tenth of a write's latency.
pub(super) const WRITES_MAX: usize = 3;
/// An additional round starts at least this part of the usual latency after the last write.
const SPACING_DIVISOR: u32 = 4;
/// Limits the additional rounds to a third of a typical cloud volume's 3,000 IOPS.
const ROUND_INTERVAL_MIN: Duration = Duration::from_millis(1);
/// Overlapping records repeat each other's bytes, which is cheap only up to this size.
const RECORD_BYTES_MAX: u64 = 16 << 10;
/// The writes that run one at a time after a larger record.
const LARGE_RECORD_BACKOFF: u32 = 8;
/// The disk is saturated once slow overlapping writes outnumber the others by this many.
const SLOW_WRITES_MAX: u32 = 8;
/// The writes that then run one at a time, so that the next attempt adds about 2 % to them.
const SATURATION_BACKOFF: u32 = 512;
const LATENCY_SAMPLES: usize = 7;

#[derive(Debug, Default)]
pub(super) struct OverlapPolicy {
    /// When each write in flight began.
    in_flight: Vec<Monotonic>,
    additional_rounds: usize,
    next_round: Monotonic,
    /// The latencies of the last small writes that began alone, as a ring.
    samples: [Duration; LATENCY_SAMPLES],
    next_sample: usize,
    /// The median of `samples`. It is not kept up to date below `LATENCY_MIN`.
    usual_latency: Duration,
    slow_writes: u32,
    suspended_writes: u32,
}

/// A journal write in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct StartedWrite {
    pub(super) begun: Monotonic,
    pub(super) bytes: u64,
    began_alone: bool,
}

impl OverlapPolicy {
    pub(super) fn is_active(&self) -> bool {
        self.usual_latency >= LATENCY_MIN && self.suspended_writes == 0
    }

    pub(super) fn oldest_write(&self) -> Option<Monotonic> {
        self.in_flight.iter().copied().min()
    }

    /// Returns whether an additional round may start now. If so, the caller runs it and then calls
    /// [`release_round`](Self::release_round).
    pub(super) fn claim_round(&mut self, now: Monotonic, queued_bytes: u64) -> bool {
        let is_due = self.is_active()
            && queued_bytes <= RECORD_BYTES_MAX
            && self.additional_rounds < WRITES_MAX - 1
            && now >= self.next_round
            && self.oldest_write().is_some_and(|begun| now < begun + self.usual_latency * 2);
        if is_due {
            self.additional_rounds += 1;
            self.next_round = now + ROUND_INTERVAL_MIN.max(self.usual_latency / SPACING_DIVISOR);
        }
        is_due
    }

    pub(super) fn release_round(&mut self) {
        self.additional_rounds -= 1;
    }

    pub(super) fn note_start(&mut self, begun: Monotonic, bytes: u64) -> StartedWrite {
        self.suspended_writes = self.suspended_writes.saturating_sub(1);
        if bytes > RECORD_BYTES_MAX {
            self.suspended_writes = self.suspended_writes.max(LARGE_RECORD_BACKOFF);
        }
        self.next_round = self.next_round.max(begun + self.usual_latency / SPACING_DIVISOR);

        let began_alone = self.in_flight.is_empty();
        self.in_flight.push(begun);
        StartedWrite { begun, bytes, began_alone }
    }

    pub(super) fn note_end(&mut self, write: StartedWrite, latency: Duration) {
        if let Some(index) = self.in_flight.iter().position(|begun| *begun == write.begun) {
            self.in_flight.swap_remove(index);
        }
        if write.bytes > RECORD_BYTES_MAX {
            return;
        }

        if write.began_alone {
            self.add_sample(latency);
        } else if latency <= self.usual_latency + self.usual_latency / 3 {
            self.slow_writes = self.slow_writes.saturating_sub(1);
        } else {
            self.slow_writes += 1;
            if self.slow_writes == SLOW_WRITES_MAX {
                self.slow_writes = 0;
                self.suspended_writes = SATURATION_BACKOFF;
            }
        }
    }

    fn add_sample(&mut self, latency: Duration) {
        self.samples[self.next_sample] = latency;
        self.next_sample = (self.next_sample + 1) % LATENCY_SAMPLES;
        if latency.max(self.usual_latency) >= LATENCY_MIN {
            let mut sorted = self.samples;
            sorted.sort_unstable();
            self.usual_latency = sorted[LATENCY_SAMPLES / 2];
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;

    /// The additional rounds in one second of constant demand.
    fn additional_rounds(latency_us: u64, iops: u32, bytes: u64) -> usize {
        let mut policy = OverlapPolicy::default();
        let mut writes = VecDeque::<(Monotonic, StartedWrite, bool)>::new();
        let mut last_end = Duration::ZERO;
        let mut count = 0;
        for now in (0..1_000_000).step_by(50).map(Duration::from_micros) {
            if writes.front().is_some_and(|(end, ..)| *end <= now) {
                let (_, write, is_additional) = writes.pop_front().unwrap();
                policy.note_end(write, now - write.begun);
                if is_additional {
                    policy.release_round();
                }
            }

            let has_regular = writes.iter().any(|(.., is_additional)| !*is_additional);
            if !has_regular || policy.claim_round(now, 0) {
                let allowed = last_end + Duration::from_secs(1) / iops;
                last_end = allowed.max(now + Duration::from_micros(latency_us));
                writes.push_back((last_end, policy.note_start(now, bytes), has_regular));
                count += usize::from(has_regular);
            }
            assert!(writes.len() <= WRITES_MAX);
        }
        count
    }

    #[test]
    fn only_small_writes_to_a_slow_disk_with_spare_iops_overlap() {
        assert!((180..=200).contains(&additional_rounds(10_000, 3_000, 4096)));
        assert!((900..=1000).contains(&additional_rounds(1_000, 3_000, 4096)));

        assert_eq!(additional_rounds(200, 10_000, 4096), 0, "a fast disk");
        assert_eq!(additional_rounds(1_000, 3_000, 28 << 10), 0, "large records");
        assert!(additional_rounds(1_000, 500, 4096) <= 10, "no spare IOPS");
    }
}
