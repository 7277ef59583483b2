//! Analyses the times at which a producer received acks before and after an injected event, such as
//! a broker failure.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};

use crate::metric::Metrics;

/// The width of the time windows in which acks are counted around a cluster event, such as a
/// failover.
pub(crate) const WINDOW: Duration = Duration::from_millis(100);

/// How long before an injected cluster event, such as a failover, the counting of acks starts. Acks
/// are counted in `WINDOWS` time windows, which extend to 20 s after the event.
pub(crate) const BEFORE: Duration = Duration::from_secs(2);
const WINDOWS: usize = 220;

/// Ack times in order of arrival, in microseconds on the client's clock.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Timeline {
    times_us: Vec<u32>,
    mark_us: u32,
}

impl Timeline {
    /// Reads the file of ack times that the producer wrote, four bytes each. `mark_us` is the time
    /// of the cluster event on the same clock.
    pub(crate) fn read(path: &Path, mark_us: u32) -> anyhow::Result<Self> {
        let bytes = std::fs::read(path).with_context(|| format!("read {}", path.display()))?;
        let (times, rest) = bytes.as_chunks::<4>();
        ensure!(rest.is_empty(), "{} is cut off", path.display());
        Ok(Self { times_us: times.iter().map(|time| u32::from_le_bytes(*time)).collect(), mark_us })
    }

    /// Returns the longest pause between two consecutive acks after the injected cluster event, and
    /// the longest before it, in seconds. A pause that spans the event counts as after it. `None`
    /// if no ack followed the event.
    pub(crate) fn gaps(&self) -> Option<(f64, f64)> {
        let (mut after, mut before) = (None, 0);
        for pair in self.times_us.windows(2) {
            let [first, second] = pair else { continue };
            let gap = second.saturating_sub(*first);
            if *second > self.mark_us {
                after = Some(after.unwrap_or(0).max(gap));
            } else {
                before = before.max(gap);
            }
        }
        let seconds = |us: u32| f64::from(us) / 1e6;
        Some((seconds(after?), seconds(before)))
    }

    /// The number of acks in each 100 ms window of the timeline.
    fn windows(&self) -> Vec<u32> {
        let micros = |time: Duration| u32::try_from(time.as_micros()).unwrap_or(u32::MAX);
        let begin = self.mark_us.saturating_sub(micros(BEFORE));
        let width = micros(WINDOW);
        let mut windows = vec![0; WINDOWS];
        for time in &self.times_us {
            let Some(since) = time.checked_sub(begin) else { continue };
            let at = usize::try_from(since / width).unwrap_or(usize::MAX);
            if let Some(window) = windows.get_mut(at) {
                *window += 1;
            }
        }
        windows
    }

    /// Adds the timeline's metrics to `figures`: the longest gaps between acks (`gap_s`,
    /// `gap_before_s`) and the ack count of each time window.
    pub(crate) fn describe(&self, figures: &mut Metrics) -> anyhow::Result<()> {
        let (after, before) = self.gaps().context("no record was acknowledged after the event")?;
        figures.insert("gap_s".to_owned(), after);
        figures.insert("gap_before_s".to_owned(), before);
        for (at, count) in self.windows().into_iter().enumerate() {
            figures.insert(key(at), f64::from(count));
        }
        Ok(())
    }
}

/// The metric key for the number of acks in the time window with index `at`.
fn key(at: usize) -> String {
    format!("window_{at:03}_acks")
}

/// Extracts plot points from a run's metrics: each time window's offset from the cluster event in
/// seconds, and its ack count.
pub(crate) fn points(figures: &Metrics) -> Vec<(f64, f64)> {
    let counts = (0..).map_while(|at| figures.get(&key(at)).copied());
    counts
        .enumerate()
        .map(|(at, count)| (at as f64 * WINDOW.as_secs_f64() - BEFORE.as_secs_f64(), count))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::{Metrics, Timeline, WINDOWS, points};

    /// A test timeline with an ack every 10 ms for 3 s, then none for 1.5 s, then one every 10 ms
    /// for 3 s.
    fn timeline() -> Timeline {
        let times = (0..300).chain(450..750).map(|at| at * 10_000);
        Timeline { times_us: times.collect(), mark_us: 2_995_000 }
    }

    #[test]
    fn gaps_are_the_longest_ack_pauses_after_and_before_the_event() {
        assert_eq!(timeline().gaps(), Some((1.51, 0.01)));
        let later = Timeline { mark_us: 4_600_000, ..timeline() };
        assert_eq!(later.gaps(), Some((0.01, 1.51)));
        let never = Timeline { mark_us: 8_000_000, ..timeline() };
        assert_eq!(never.gaps(), None);
    }

    #[test]
    fn windows_start_two_seconds_before_the_event() {
        let mut figures = Metrics::new();
        timeline().describe(&mut figures).unwrap();
        let points = points(&figures);
        assert_eq!(points.len(), WINDOWS);
        assert_eq!(points[0], (-2.0, 10.0));
        assert_eq!(points[25].1, 0.0);
        assert_eq!(points[60].1, 10.0);
        assert_eq!(points[219].1, 0.0);
    }

    #[test]
    fn ack_times_file_is_parsed_and_a_truncated_one_is_rejected() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("times");
        std::fs::write(&path, [1, 0, 0, 0, 0, 1, 0, 0]).unwrap();
        let read = Timeline::read(&path, 7).unwrap();
        assert_eq!(read, Timeline { times_us: vec![1, 256], mark_us: 7 });
        std::fs::write(&path, [1, 0, 0]).unwrap();
        assert!(Timeline::read(&path, 7).is_err());
    }
}
