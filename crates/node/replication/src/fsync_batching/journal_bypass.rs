//! Stops writing larger appends twice while the disk's bandwidth is the limit.
//!
//! Whether syncing their segments is faster depends on the volume's IOPS and on the file system, so
//! it is tried and measured (`docs/design/journal.md`).
//!
//! ```text
//! Journaling → Saturated → Bypassing → Journaling
//!      ↑───────────┘
//! ```

use keld_env::Monotonic;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The time over which throughput is measured. It includes at least one checkpoint of a busy journal.
const WINDOW: Duration = Duration::from_secs(1);
/// During a bypass, a log stays in the journal if a round has at most this many of its bytes.
const ENTRY_BYTES_MAX: u32 = 8 << 10;
/// The mean bytes per log and round below which segment syncs would run out of IOPS.
const MEAN_ENTRY_BYTES_MIN: u64 = 12 << 10;
/// The mean size of a record below which latency, not bandwidth, limits the journal.
const MEAN_RECORD_BYTES_MIN: u64 = 96 << 10;
/// The mean duration of a write below which the disk is not saturated.
const MEAN_LATENCY_MIN: Duration = Duration::from_millis(2);
/// A bypass ends after this many windows in a row without a gain. The first one still writes back
/// what the journal covered.
const POOR_WINDOWS_MAX: u32 = 2;
/// A bypass ends after this time in any case, because the journal may have been measured badly.
const BYPASS_MAX: Duration = Duration::from_secs(120);
/// The time until the next attempt after a bypass without a gain. It doubles each time.
const BACKOFF: RangeInclusive<Duration> = Duration::from_secs(30)..=Duration::from_secs(600);

#[derive(Debug, Default)]
pub(super) struct JournalBypass {
    window: Window,
    mode: Mode,
    backoff: Duration,
    next_attempt: Monotonic,
}

/// Rates are in bytes per millisecond.
#[derive(Clone, Copy, Debug, Default)]
enum Mode {
    #[default]
    Journaling,
    Saturated {
        journal_rate: u64,
    },
    Bypassing {
        journal_rate: u64,
        until: Monotonic,
        poor_windows: u32,
    },
}

#[derive(Debug, Default)]
struct Window {
    start: Monotonic,
    segment_bytes: u64,
    record_bytes: u64,
    records: u32,
    entries: u64,
    write_time: Duration,
}

impl JournalBypass {
    /// The most bytes of one log that a round may journal, during a bypass.
    pub(super) fn entry_bytes_max(&self) -> Option<u32> {
        matches!(self.mode, Mode::Bypassing { .. }).then_some(ENTRY_BYTES_MAX)
    }

    pub(super) fn note_record(
        &mut self,
        now: Monotonic,
        bytes: u64,
        logs: usize,
        latency: Duration,
    ) {
        self.window.record_bytes += bytes;
        self.window.records += 1;
        self.window.entries += u64::try_from(logs).unwrap_or(0);
        self.window.write_time += latency;
        self.advance(now);
    }

    pub(super) fn note_segment_sync(&mut self, now: Monotonic, bytes: u64) {
        self.window.segment_bytes += bytes;
        self.advance(now);
    }

    fn advance(&mut self, now: Monotonic) {
        let elapsed = now.saturating_sub(self.window.start);
        if elapsed < WINDOW {
            return;
        }
        let window =
            std::mem::replace(&mut self.window, Window { start: now, ..Window::default() });
        let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
        let rate = (window.record_bytes + window.segment_bytes) / elapsed_ms;

        self.mode = match self.mode {
            Mode::Bypassing { until, .. } if now >= until => Mode::Journaling,
            Mode::Bypassing { journal_rate, until, .. }
                if rate > journal_rate + journal_rate / 32 =>
            {
                self.backoff = Duration::ZERO;
                self.next_attempt = now;
                Mode::Bypassing { journal_rate, until, poor_windows: 0 }
            }
            Mode::Bypassing { journal_rate, until, poor_windows }
                if poor_windows + 1 < POOR_WINDOWS_MAX =>
            {
                Mode::Bypassing { journal_rate, until, poor_windows: poor_windows + 1 }
            }
            Mode::Bypassing { .. } => Mode::Journaling,
            _ if now < self.next_attempt || !window.is_saturated(elapsed) => Mode::Journaling,
            Mode::Journaling => Mode::Saturated { journal_rate: rate },
            Mode::Saturated { journal_rate } => {
                self.backoff = (self.backoff * 2).clamp(*BACKOFF.start(), *BACKOFF.end());
                self.next_attempt = now + self.backoff;
                // One window alone may have all of a checkpoint, or none.
                let journal_rate = journal_rate.midpoint(rate);
                Mode::Bypassing { journal_rate, until: now + BYPASS_MAX, poor_windows: 0 }
            }
        };
    }
}

impl Window {
    fn is_saturated(&self, elapsed: Duration) -> bool {
        self.write_time >= elapsed / 2
            && self.write_time >= MEAN_LATENCY_MIN * self.records
            && self.record_bytes >= MEAN_RECORD_BYTES_MIN * u64::from(self.records)
            && self.record_bytes >= MEAN_ENTRY_BYTES_MIN * self.entries
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The percentage of ten minutes that is spent in a bypass, if each round commits `kib` of
    /// twelve logs and takes the given milliseconds.
    fn bypassed_percent(kib: u64, journal_ms: u64, segments_ms: u64) -> u64 {
        let ms = Duration::from_millis;
        let mut bypass = JournalBypass::default();
        let mut now = ms(0);
        let mut bypassed_ms = 0;
        while now < ms(600_000) {
            if bypass.entry_bytes_max().is_some() {
                now += ms(segments_ms);
                bypassed_ms += segments_ms;
                bypass.note_segment_sync(now, kib << 10);
            } else {
                now += ms(journal_ms);
                bypass.note_record(now, kib << 10, 12, ms(journal_ms));
            }
        }
        bypassed_ms.div_ceil(6_000)
    }

    #[test]
    fn a_saturated_disk_uses_the_faster_way_nearly_all_the_time() {
        assert!(bypassed_percent(384, 6, 4) >= 98);
        assert!((1..=2).contains(&bypassed_percent(384, 6, 9)));
    }

    #[test]
    fn nothing_is_tried_with_small_rounds_or_a_fast_disk() {
        assert_eq!(bypassed_percent(64, 6, 4), 0);
        assert_eq!(bypassed_percent(1024, 1, 1), 0);
    }
}
