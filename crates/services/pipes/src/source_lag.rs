//! Decides whether a CDC source is behind its database.
//!
//! The source marks the end of the database's log, and measures how long it takes to get there. That
//! needs no common clock, and works for a log that has only changes of other tables.

/// The reason of a table whose source is behind.
pub const BEHIND_DATABASE: &str = "its source is behind the database";

/// The time within which a source that keeps up reaches a mark.
const LAG_MAX_MS: i64 = 5000;

/// The lag of a source whose log has positions of the type `P`.
#[derive(Debug)]
pub struct SourceLag<P> {
    mark: P,
    due_ms: i64,
    /// Whether a check has found the mark unreached. A server may report its position only on the
    /// request that comes with a check, so one miss proves nothing.
    is_missed: bool,
    is_behind: bool,
}

impl<P> SourceLag<P> {
    /// `end` is the end of the log when the source starts. A backlog shows at the first check.
    pub fn new(end: P) -> Self {
        Self { mark: end, due_ms: i64::MIN, is_missed: true, is_behind: false }
    }

    /// Compares the source's progress with the `end` that the log has at `now_ms`.
    pub fn check(&mut self, end: P, now_ms: i64, has_reached: impl Fn(&P) -> bool) {
        let is_late = self.is_missed && now_ms >= self.due_ms;
        if !has_reached(&self.mark) {
            self.is_behind |= is_late;
            self.is_missed = true;
            return;
        }

        let is_behind = self.is_behind && is_late && !has_reached(&end);
        *self = Self { mark: end, due_ms: now_ms + LAG_MAX_MS, is_missed: false, is_behind };
    }

    /// Whether changes have waited for more than a few seconds.
    pub fn is_behind(&self) -> bool {
        self.is_behind
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_is_behind_until_it_reaches_a_mark_in_time() {
        let mut lag = SourceLag::new(100);
        for (now_s, end, reached, is_behind) in [
            (1, 110, 50, true),
            (2, 120, 100, true),
            (3, 130, 120, false),
            (13, 140, 129, false),
            (14, 150, 129, true),
            (15, 150, 150, false),
        ] {
            lag.check(end, now_s * 1000, |mark| reached >= *mark);
            assert_eq!(lag.is_behind(), is_behind, "{now_s}");
        }
    }
}
