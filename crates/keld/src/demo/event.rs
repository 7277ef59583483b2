//! Parses a log line into a demo event with a log level, source and time.
//!
//! The log level determines the event's importance (critical, normal or debug), as it does in the
//! built-in connectors (pipes).

use std::sync::LazyLock;

use keld_pipes::{Classes, Level, Line};

/// The importance of a log event in the demo. It determines the event's topic, and therefore how
/// durably the event is stored.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Criticality {
    /// A log event of severity error or worse. It is acknowledged only once it is on stable
    /// storage.
    Critical,
    /// A log event of severity info or warning.
    Normal,
    /// A log event of severity debug or trace.
    Debug,
}

impl Criticality {
    pub(crate) const ALL: [Self; 3] = [Self::Critical, Self::Normal, Self::Debug];

    pub(crate) const fn topic(self) -> &'static str {
        match self {
            Self::Critical => "events.critical",
            Self::Normal => "events.normal",
            Self::Debug => "events.debug",
        }
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Normal => "normal",
            Self::Debug => "debug",
        }
    }

    /// Examples of the severity words, such as "error", that put a log line into this importance
    /// level.
    pub(crate) const fn words(self) -> &'static str {
        match self {
            Self::Critical => "error, failed, fatal, ...",
            Self::Normal => "info, warning, all others",
            Self::Debug => "debug, trace, ...",
        }
    }

    /// A label that says when the broker acknowledges an event of this importance level: once it is
    /// "on disk", or once it is "appended" to the log. The built-in connectors (pipes) use the same
    /// levels.
    pub(crate) const fn durability(self) -> &'static str {
        match self {
            Self::Critical => "on disk",
            Self::Normal => "on disk",
            Self::Debug => "appended",
        }
    }
}

/// The default mapping from log levels, such as `error`, to the importance of an event: critical,
/// normal or debug.
static CLASSES: LazyLock<Classes> = LazyLock::new(Classes::default);

/// A parsed log line. It borrows from the line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Event<'a> {
    pub(crate) level: Level,
    /// The word in the log line that determined its severity, if there is one.
    pub(crate) because: Option<&'a str>,
    /// The origin of the log line: the program that it names, or else the file that it came from.
    pub(crate) source: &'a str,
    /// The log line's timestamp in milliseconds since 1970 (UTC), if the line has a full date and
    /// time.
    pub(crate) time_ms: Option<i64>,
}

impl<'a> Event<'a> {
    /// Parses a log line. `file` is used as the event's origin if the line names no program.
    pub(crate) fn parse(line: &'a str, file: &'a str) -> Self {
        let Line { level, program, time_ns, .. } = Line::read(line);
        Self {
            level: level.map_or(Level::Info, |(level, _)| level),
            because: level.map(|(_, word)| word),
            source: program.unwrap_or(file),
            time_ms: time_ns.map(|time| time.div_euclid(1_000_000)),
        }
    }

    pub(crate) fn criticality(&self) -> Criticality {
        let class = CLASSES.of_level(self.level.name());
        let known = Criticality::ALL.into_iter().find(|known| known.name() == class.name);
        known.unwrap_or(Criticality::Normal)
    }
}

/// The text of a line after its timestamp.
pub(crate) fn message(line: &str) -> &str {
    Line::read(line).message
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_level_keyword_selects_the_class() {
        for (line, criticality, because, source) in [
            ("web sshd[33]: Failed password", Criticality::Critical, Some("Failed"), "sshd"),
            (
                "<11>Jun 24 12:00:00 web cron[9]: job missing",
                Criticality::Critical,
                Some("11"),
                "cron",
            ),
            ("status installed libc", Criticality::Normal, None, "f"),
            ("DEBUG state=3", Criticality::Debug, Some("DEBUG"), "f"),
        ] {
            let event = Event::parse(line, "f");
            let read = (event.criticality(), event.because, event.source);
            assert_eq!(read, (criticality, because, source), "{line}");
        }
    }
}
