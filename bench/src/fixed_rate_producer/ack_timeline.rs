//! The times at which a producer received its acks.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};

/// Ack times in order of arrival, in microseconds on the client's clock.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Timeline {
    times_us: Vec<u32>,
}

impl Timeline {
    /// Reads the file that the producer wrote, which has four bytes per ack.
    pub(super) fn read(path: &Path) -> anyhow::Result<Self> {
        let bytes = std::fs::read(path).with_context(|| format!("read {}", path.display()))?;
        let (times, rest) = bytes.as_chunks::<4>();
        ensure!(rest.is_empty(), "{} is cut off", path.display());
        Ok(Self { times_us: times.iter().map(|time| u32::from_le_bytes(*time)).collect() })
    }

    /// The longest gap between two consecutive acks that ended after `mark_us`, if any did.
    pub(super) fn longest_gap_after(&self, mark_us: u32) -> Option<Duration> {
        let pairs = self.times_us.windows(2).filter(|pair| pair[1] > mark_us);
        let gap_us = pairs.map(|pair| pair[1].saturating_sub(pair[0])).max()?;
        Some(Duration::from_micros(gap_us.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, Timeline};

    #[test]
    fn only_gaps_that_end_after_the_mark_count() {
        // An ack every 10 ms for 3 s, then none for 1.5 s, then one every 10 ms for 3 s.
        let times_us = (0..300).chain(450..750).map(|at| at * 10_000).collect();
        let timeline = Timeline { times_us };
        assert_eq!(timeline.longest_gap_after(2_995_000), Some(Duration::from_millis(1510)));
        assert_eq!(timeline.longest_gap_after(4_600_000), Some(Duration::from_millis(10)));
        assert_eq!(timeline.longest_gap_after(8_000_000), None);
    }

    #[test]
    fn ack_times_file_is_parsed_and_a_truncated_one_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("times");
        std::fs::write(&path, [1, 0, 0, 0, 0, 1, 0, 0]).unwrap();
        assert_eq!(Timeline::read(&path).unwrap(), Timeline { times_us: vec![1, 256] });
        std::fs::write(&path, [1, 0, 0]).unwrap();
        assert!(Timeline::read(&path).is_err());
    }
}
