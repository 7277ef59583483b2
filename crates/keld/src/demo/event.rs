//! Parses a log line into an event with a level, source and time.
//!
//! As in pipes, the level determines the event's criticality class.

use std::sync::LazyLock;

use keld_pipes::{Classes, Level, Line};

/// An event's class, which selects its topic and so its durability.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Criticality {
    /// Errors and worse: acknowledged only when on stable storage.
    Critical,
    /// Information and warnings.
    Normal,
    /// Debug and trace.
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

    /// Examples of the words that put a line into this class.
    pub(crate) const fn words(self) -> &'static str {
        match self {
            Self::Critical => "error, failed, fatal, ...",
            Self::Normal => "info, warning, all others",
            Self::Debug => "debug, trace, ...",
        }
    }

    /// When the broker acknowledges an event of this class. It matches the classes of pipes.
    pub(crate) const fn durability(self) -> &'static str {
        match self {
            Self::Critical => "on disk",
            Self::Normal => "on disk",
            Self::Debug => "appended",
        }
    }
}

/// The default mapping from levels to classes.
static CLASSES: LazyLock<Classes> = LazyLock::new(Classes::default);

/// A parsed log line. It borrows from the line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Event<'a> {
    pub(crate) level: Level,
    /// The word that determined the level, if there is one.
    pub(crate) because: Option<&'a str>,
    /// The program the line names, or the file it came from.
    pub(crate) source: &'a str,
    /// Milliseconds since 1970 (UTC), where the line carries a full date and time.
    pub(crate) time_ms: Option<i64>,
}

impl<'a> Event<'a> {
    /// Reads a line; `file` is the source when the line names none.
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
