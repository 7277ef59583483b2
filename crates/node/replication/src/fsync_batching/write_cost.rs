//! The measured cost of journal writes, from which the largest append that is worth journaling
//! follows.
//!
//! Syncing a segment costs about two small disk writes, one for the data and one for the file's
//! length. Journaling saves those but writes the bytes twice. It pays while transferring the bytes
//! takes less time than the two writes.

use std::ops::RangeInclusive;
use std::time::Duration;

/// The range of the limit on one log's bytes in a journal record. A log moves to the journal below
/// half of the limit, so the lowest one still admits the 80 KiB that a default Java producer has in
/// flight.
const ENTRY_BYTES: RangeInclusive<u64> = 192 << 10..=1 << 20;

/// The duration of a record up to this size is taken as the fixed cost of a write.
const SMALL_RECORD_BYTES: u64 = 16 << 10;

/// The number of small disk writes in one sync of a segment: one for the data and one for the file's
/// length.
const WRITES_PER_SYNC: u64 = 2;

/// Moving averages of the two parts of a journal write's duration, in nanoseconds.
#[derive(Debug)]
pub(super) struct WriteCost {
    fixed_ns: u64,
    ns_per_kib: u64,
}

impl Default for WriteCost {
    /// Starts with the costs of a typical SSD: 150 µs per write and 1 GB/s.
    fn default() -> Self {
        Self { fixed_ns: 150_000, ns_per_kib: 1_000 }
    }
}

impl WriteCost {
    /// Records that a journal record of `bytes` took `took` to write.
    pub(super) fn note_write(&mut self, bytes: u64, took: Duration) {
        let took_ns = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        if bytes <= SMALL_RECORD_BYTES {
            blend(&mut self.fixed_ns, took_ns);
        } else {
            blend(&mut self.ns_per_kib, took_ns.saturating_sub(self.fixed_ns) / (bytes >> 10));
        }
    }

    /// The most bytes of one log for which the journal is cheaper than a sync of its segment.
    pub(super) fn entry_bytes_max(&self) -> u32 {
        let kib = self.fixed_ns.saturating_mul(WRITES_PER_SYNC) / self.ns_per_kib.max(1);
        let bytes = kib.saturating_mul(1 << 10).clamp(*ENTRY_BYTES.start(), *ENTRY_BYTES.end());
        u32::try_from(bytes).unwrap_or(u32::MAX)
    }
}

/// Adds `sample` to a moving average. An outlier counts as little more than twice the average.
fn blend(average: &mut u64, sample: u64) {
    let sample = sample.min(average.saturating_mul(2).saturating_add(100));
    *average = (average.saturating_mul(15).saturating_add(sample)) / 16;
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The limit after many writes to a disk with the given latency and bandwidth.
    fn limit_kib(latency_us: u64, bytes_per_us: u64) -> u32 {
        let mut cost = WriteCost::default();
        for bytes in [4 << 10, 64 << 10].into_iter().cycle().take(2_000) {
            cost.note_write(bytes, Duration::from_micros(latency_us + bytes / bytes_per_us));
        }
        cost.entry_bytes_max() >> 10
    }

    #[test]
    fn the_limit_follows_the_disks_latency_and_bandwidth() {
        assert!((250..350).contains(&limit_kib(150, 1_000)), "{}", limit_kib(150, 1_000));
        assert!((550..750).contains(&limit_kib(600, 500)), "{}", limit_kib(600, 500));
        assert_eq!(limit_kib(8_000, 150), 1024, "a rotating disk");
        assert_eq!(limit_kib(10, 500), 192, "a disk with a protected write cache");
    }
}
