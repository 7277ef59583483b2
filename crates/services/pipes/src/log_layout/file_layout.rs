//! Learns from a file's lines which of a line's readings is right.

use std::cmp::Reverse;

use super::columns::COLUMNS_MAX;
use super::dates::{LogZone, RuledOut, WrittenDate};
use super::header::Header;
use super::levels::{self, Evidence, LastLevel, LevelColumn};
use super::line_scan::{ColumnScan, LineScan};
use crate::log_level::Level;
use crate::{ascii_runs, timestamps};

/// How many lines must agree before they overrule a single line.
const LINES_MIN: u32 = 3;

/// The same for a Unix time inside the line, which an ID resembles.
const UNIX_LINES_MIN: u32 = 20;

/// After this many lines all counts are halved, so that a new layout replaces the old one.
const LINES_MAX: u32 = 512;

/// How many of a file's recent lines have each part. The default knows no line.
#[derive(Clone, Debug, Default)]
pub(crate) struct FileLayout {
    lines: u32,
    written_times: u32,
    /// The written times that follow words, as a time in a message does.
    inner_times: u32,
    unix_times: u32,
    /// The lines that start an event. In a file with times, a line without one does not.
    headers: u32,
    loggers: u32,
    levels: [LevelVotes; COLUMNS_MAX],
    /// The levels that end their line, after a message of any length.
    last_levels: LevelVotes,
    ruled_out: RuledOut,
}

#[derive(Clone, Copy, Debug, Default)]
struct LevelVotes {
    lines: u32,
    first: Option<Level>,
    /// Whether the column has had two levels. One that never changes may be a host or a thread.
    varies: bool,
    is_strong: bool,
}

impl LevelVotes {
    fn add(&mut self, level: Level) {
        self.lines += 1;
        self.varies |= *self.first.get_or_insert(level) != level;
    }

    fn is_usual(&self, headers: u32) -> bool {
        self.lines >= LINES_MIN && is_most(self.lines, headers)
    }
}

/// The level of a line, with the word that gives it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LineLevel<'a> {
    pub(crate) level: Level,
    pub(crate) word: &'a str,
    /// Whether the word is only a part of the message, such as `failed`.
    pub(crate) is_guessed: bool,
}

/// Whether `part` is at least four fifths of `all`.
fn is_most(part: u32, all: u32) -> bool {
    part * 5 >= all * 4
}

/// Whether a word that all lines have is the level of a debug log, and no host or part of a sentence.
fn is_debug_label(scan: &ColumnScan<'_>, level: &LevelColumn<'_>) -> bool {
    let has_colon = scan.columns.get(level.index).is_some_and(|it| it.text.ends_with(':'));
    level.word == "debug" && (level.index == 0 || has_colon) && Header::of_syslog(scan).is_none()
}

/// Whether a letter that all lines have is the level of a log of only errors or warnings, as in `[E]`.
fn is_error_letter(scan: &ColumnScan<'_>, level: &LevelColumn<'_>) -> bool {
    scan.columns
        .get(level.index)
        .is_some_and(|it| matches!(it.text, "[E]" | "(E)" | "<E>" | "[W]" | "(W)" | "<W>"))
}

impl FileLayout {
    /// Counts the parts of a line. Only [`Self::header`] needs the loggers.
    pub(crate) fn learn(&mut self, scan: &ColumnScan<'_>, counts_loggers: bool) {
        if scan.is_continuation() {
            return;
        }
        if self.lines >= LINES_MAX {
            self.halve();
        }

        self.lines += 1;
        self.written_times += u32::from(scan.written.is_some());
        self.inner_times += u32::from(scan.written.is_some() && !scan.is_time_certain);
        self.unix_times += u32::from(scan.unix_ns.is_some());
        if let Some(WrittenDate::Ambiguous(readings)) = scan.written.map(|time| time.date) {
            for (is_out, reading) in self.ruled_out.iter_mut().zip(readings) {
                *is_out |= reading.is_none();
            }
        }

        if !scan.is_time_certain && self.written_times * 4 > self.lines && !self.has_time(scan) {
            return;
        }
        self.headers += 1;
        for candidate in &scan.levels {
            let Some(votes) = self.levels.get_mut(candidate.index) else { continue };
            votes.add(candidate.level);
            votes.is_strong = candidate.evidence == Evidence::Strong;
        }
        if let Some(last) = LastLevel::of(scan.line) {
            self.last_levels.add(last.level);
        }
        if !counts_loggers {
            return;
        }

        let header = Header::of_columns(scan, self.time_end(scan), self.header_level(scan), true);
        // A line without a header says nothing against a logger.
        self.loggers +=
            u32::from(!header.logger.is_empty() || header.message.len() == scan.line.len());
    }

    fn halve(&mut self) {
        self.last_levels.lines /= 2;
        let Self {
            lines, written_times, inner_times, unix_times, headers, loggers, levels, ..
        } = self;
        let votes = levels.iter_mut().map(|votes| &mut votes.lines);
        for count in [lines, written_times, inner_times, unix_times, headers, loggers]
            .into_iter()
            .chain(votes)
        {
            *count /= 2;
        }
    }

    /// The level of `line`, whose scan is `scan`.
    pub(crate) fn level<'a>(&self, line: &'a str, scan: &LineScan<'a>) -> Option<LineLevel<'a>> {
        let stated = match scan {
            // The words of a URL say nothing about a request that succeeded.
            LineScan::Access(access) if access.level() < Level::Error => return None,
            LineScan::Access(_) => None,
            LineScan::Logfmt(pairs) => {
                let pair = pairs.iter().find(|(key, _)| levels::is_level_key(key));
                let word = pair.map(|(_, value)| value.trim_matches('"'));
                word.and_then(|word| Some((levels::of_field(word)?, word)))
            }
            LineScan::Columns(scan) => match (self.last_level(scan), self.level_column(scan)) {
                (Some(last), _) => Some((last.level, last.word)),
                (_, Some(it)) if !self.is_in_message(scan, &it) => Some((it.level, it.word)),
                (_, Some(LevelColumn { level, word, .. })) if level > Level::Info => {
                    return Some(LineLevel { level, word, is_guessed: true });
                }
                _ => None,
            },
        };

        let (level, word) = stated.or_else(|| {
            let timed =
                timestamps::leading(ascii_runs::split(line, |it| matches!(it, b'[' | b' ')).1);
            levels::keyword(timed.map_or(line, |(_, rest)| rest))
        })?;
        let is_guessed = stated.is_none() && !levels::starts_fatal_label(line, word);
        Some(LineLevel { level, word, is_guessed })
    }

    /// Whether `level` is only a word of the message.
    fn is_in_message(&self, scan: &ColumnScan<'_>, level: &LevelColumn<'_>) -> bool {
        let is_plain = levels::is_plain_word(&scan.columns, level)
            && (level.level < Level::Fatal || levels::is_everyday_word(scan.line, level.word));
        // `info` changes no class, while a later keyword in its place could.
        if level.level == Level::Info
            || !(is_plain || levels::continues_phrase(&scan.columns, level))
            || !(self.has_time(scan) || levels::is_everyday_word(scan.line, level.word))
        {
            return false;
        }

        let with_level = self.levels.iter().map(|votes| votes.lines).sum::<u32>();
        self.headers >= LINES_MIN && with_level * 2 < self.headers
            || is_plain
                && levels::opens_sentence(&scan.columns, level)
                && !self.usual_level(scan).is_some_and(|(_, varies)| varies)
    }

    /// The level at the end of the line, if most lines have theirs there and in no earlier column.
    fn last_level<'a>(&self, scan: &ColumnScan<'a>) -> Option<LastLevel<'a>> {
        if !self.last_levels.is_usual(self.headers) || scan.is_continuation() {
            return None;
        }
        let last = LastLevel::of(scan.line).filter(|it| it.is_marked || self.last_levels.varies)?;
        let has_earlier = self.usual_level(scan).is_some_and(|(it, varies)| {
            it.index + 1 < scan.columns.len() && (varies || it.evidence > Evidence::Weak)
        });
        (!has_earlier).then_some(last)
    }

    /// The line's possible level in the column where most lines have one, and whether that varies.
    fn usual_level<'a>(&self, scan: &ColumnScan<'a>) -> Option<(LevelColumn<'a>, bool)> {
        let lacks_time = scan.written.is_none() && self.written_times * 4 > self.lines;
        if lacks_time || scan.is_continuation() {
            return None;
        }
        let voted = scan.levels.iter().filter_map(|it| Some((it, self.levels.get(it.index)?)));
        let usual = voted.filter(|(_, it)| it.is_usual(self.headers));
        let best =
            usual.max_by_key(|(it, votes)| (votes.is_strong, votes.varies, Reverse(it.index)));
        best.map(|(column, votes)| (*column, votes.varies))
    }

    fn level_column<'a>(&self, scan: &ColumnScan<'a>) -> Option<LevelColumn<'a>> {
        let certain = levels::certain(&scan.levels);
        let column = match self.usual_level(scan) {
            // A shorter header has moved a word of the message into the level's column.
            Some((usual, _))
                if certain.is_some_and(|it| {
                    it.index < usual.index
                        && it.evidence == Evidence::Strong
                        && it.level > usual.level
                }) =>
            {
                certain
            }
            Some((usual, true)) => Some(usual),
            Some((usual, false)) => certain.or(Some(usual).filter(|it| {
                it.level >= Level::Info && Level::of_label(it.word).is_some()
                    || is_debug_label(scan, it)
                    || is_error_letter(scan, it)
            })),
            None => certain,
        };
        // `debug: true` may be a line of a configuration that an error prints.
        column.filter(|it| {
            it.level >= Level::Info || it.evidence == Evidence::Strong || !scan.is_continuation()
        })
    }

    /// The level, unless it may be a word of the message.
    fn header_level<'a>(&self, scan: &ColumnScan<'a>) -> Option<LevelColumn<'a>> {
        let is_usual =
            |index| self.usual_level(scan).is_some_and(|(usual, _)| usual.index == index);
        self.level_column(scan)
            .filter(|it| !self.is_in_message(scan, it) && self.last_level(scan).is_none())
            .filter(|it| it.evidence > Evidence::Weak || is_usual(it.index))
    }

    pub(crate) fn has_time(&self, scan: &ColumnScan<'_>) -> bool {
        let is_usual = |lines, lines_min| lines >= lines_min && is_most(lines, self.lines);
        scan.is_time_certain
            || scan.written.is_some()
                && is_usual(self.written_times, LINES_MIN)
                && self.inner_times >= LINES_MIN
                && !scan.is_continuation()
            || scan.unix_ns.is_some() && is_usual(self.unix_times, UNIX_LINES_MIN)
    }

    /// Where the time ends, or 0 if it is not a part of the header.
    fn time_end(&self, scan: &ColumnScan<'_>) -> usize {
        let is_last = scan.time_span.end == scan.line.trim_end().len();
        if scan.written.is_some() && self.has_time(scan) && !is_last || scan.time_span.start <= 1 {
            scan.time_span.end
        } else {
            0
        }
    }

    /// The line's time in nanoseconds since the epoch.
    pub(crate) fn time(&self, scan: &ColumnScan<'_>, zone: &LogZone, now_ns: i64) -> Option<i64> {
        let unix_ns =
            scan.unix_ns.filter(|_| scan.written.is_none() || is_most(self.unix_times, self.lines));
        let written =
            scan.written.filter(|_| unix_ns.is_none() || is_most(self.written_times, self.lines));
        // A Unix time beside a written one supplies the year.
        let resolved =
            written.and_then(|it| it.resolve(zone, unix_ns.unwrap_or(now_ns), self.ruled_out));
        resolved.or(unix_ns).filter(|_| self.has_time(scan))
    }

    /// The text of the time in the line's header.
    pub(crate) fn written_time<'a>(&self, scan: &ColumnScan<'a>) -> Option<&'a str> {
        scan.line.get(scan.time_span.clone()).filter(|_| self.has_time(scan))
    }

    pub(crate) fn header<'a>(&self, scan: &ColumnScan<'a>) -> Header<'a> {
        let level = self.header_level(scan);
        let syslog = Header::of_syslog(scan).filter(|_| level.is_none_or(|it| it.index > 1));
        let mut header = syslog.unwrap_or_else(|| {
            Header::of_columns(
                scan,
                self.time_end(scan),
                level,
                is_most(self.loggers, self.headers),
            )
        });
        if let Some(last) = self.last_level(scan) {
            header.message = header.message.strip_suffix(last.suffix).unwrap_or(header.message);
        }
        header
    }
}
