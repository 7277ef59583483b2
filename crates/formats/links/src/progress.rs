//! How far a mirrored partition is behind its source: what would be lost if the source were lost now.
//!
//! What is told is a promise: everything older than [`Lag::time`] is here. So it counts from when the
//! source was asked, not from its answer, which may have been under way for long; and a broker that has
//! had no whole answer since it leads does not know.

use keld_types::Offset;
use std::time::Duration;

/// What is known of one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Progress {
    /// The end of what is committed at the source, as it last said; [`Offset::NONE`] before.
    pub source_end: Offset,
    /// The end here.
    pub own_end: Offset,
    /// When the source last answered, or following began, by a clock that does not go back.
    answered: Duration,
    /// When the source was asked for the last time that everything it had committed came.
    complete: Option<Duration>,
}

/// How much would be lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lag {
    /// Records that the source told of and that are not here: at least so many.
    pub records: i64,
    /// Everything older than this is here; `None` while nobody knows.
    pub time: Option<Duration>,
}

impl Progress {
    /// Following begins.
    pub fn begin(now: Duration, own_end: Offset) -> Self {
        Self { source_end: Offset::NONE, own_end, answered: now, complete: None }
    }

    /// The source answered what it was asked at `asked`, and what it sent is here.
    pub fn answered(
        &mut self,
        asked: Duration,
        now: Duration,
        source_end: Offset,
        own_end: Offset,
    ) {
        (self.source_end, self.own_end, self.answered) = (source_end, own_end, now);
        if own_end >= source_end {
            self.complete = Some(asked);
        }
    }

    /// How long ago the source last answered.
    pub fn silence(&self, now: Duration) -> Duration {
        now.saturating_sub(self.answered)
    }

    /// How much would be lost now.
    pub fn lag(&self, now: Duration) -> Lag {
        Lag {
            records: (self.source_end.get() - self.own_end.get()).max(0),
            time: self.complete.map(|complete| now.saturating_sub(complete)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_age_of_what_is_missing_grows_until_all_is_here() {
        let at = Duration::from_secs;
        let offset = Offset::new;
        let lag = |records, time: Option<u64>| Lag { records, time: time.map(at) };
        let mut progress = Progress::begin(at(10), offset(5));
        assert_eq!(progress.lag(at(12)), lag(0, None), "nobody answered yet");
        progress.answered(at(12), at(13), offset(9), offset(7));
        assert_eq!(progress.lag(at(13)), lag(2, None), "nobody knows how old the two are");
        progress.answered(at(13), at(14), offset(9), offset(9));
        assert_eq!(progress.lag(at(14)), lag(0, Some(1)));
        progress.answered(at(14), at(15), offset(20), offset(12));
        assert_eq!(progress.lag(at(16)), lag(8, Some(3)));
        progress.answered(at(16), at(17), offset(20), offset(20));
        assert_eq!(progress.lag(at(60)), lag(0, Some(44)), "the source is not heard of");
        assert_eq!(progress.silence(at(60)), at(43));
    }
}
