//! Finds the columns of a log line that can be its level, and judges how certain each is.

use super::columns::Column;
use crate::ascii_runs;
use crate::log_level::{Level, LevelScale, in_lower_case};

/// How many words of a line without a level are searched for one such as `failed`.
const KEYWORD_WORDS_MAX: usize = 12;

/// After more plain words than this, a level's name is probably a part of the message.
const PROSE_WORDS_MAX: usize = 2;

/// The keys whose value is a level, as in `level=info`.
const LEVEL_KEYS: [&str; 6] = ["level", "lvl", "severity", "loglevel", "log_level", "log.level"];

/// Syslog facilities, which BusyBox writes before the level, as in `daemon.err`.
const FACILITIES: [&str; 9] =
    ["kern", "user", "mail", "daemon", "auth", "authpriv", "syslog", "cron", "local"];

/// How well a line alone shows that a column is its level.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Evidence {
    /// A letter or a plain word. Only the file's other lines can confirm it.
    Weak,
    /// A name that punctuation sets off, as it would a thread or a logger.
    Marked,
    /// A name in capitals, or after `level=`.
    Strong,
}

/// A column that can be the level.
#[derive(Clone, Copy, Debug)]
pub(super) struct LevelColumn<'a> {
    pub(super) index: usize,
    pub(super) level: Level,
    /// The part of the column that names the level.
    pub(super) word: &'a str,
    pub(super) evidence: Evidence,
}

pub(super) fn is_level_key(key: &str) -> bool {
    LEVEL_KEYS.iter().any(|known| key.eq_ignore_ascii_case(known))
}

/// The level in a field that is known to hold one.
pub(crate) fn of_field(text: &str) -> Option<Level> {
    // Go's `slog` writes custom levels as `ERROR+2`.
    let custom = text.trim().split_once(['+', '-']).filter(|(_, it)| it.parse::<u8>().is_ok());
    let name = custom.map_or(text.trim(), |(name, _)| name);
    Level::of_label(name).or_else(|| Level::of_letter(name)).or_else(|| informal(name))
}

/// Ordinary words that PostgreSQL, MySQL and Loguru use as levels.
fn informal(word: &str) -> Option<Level> {
    in_lower_case(word.as_bytes(), |name| match name {
        b"log" | b"detail" | b"hint" | b"statement" | b"context" | b"query" | b"note"
        | b"system" | b"success" => Some(Level::Info),
        _ => None,
    })
}

/// The first word of `text` that reports a problem. Such a guess never lowers a line's level.
pub(super) fn keyword(line: &str) -> Option<(Level, &str)> {
    let mut text = line;
    for _ in 0..KEYWORD_WORDS_MAX {
        let (_, start) = ascii_runs::split(text, |it| !it.is_ascii_alphanumeric());
        let (word, rest) = ascii_runs::split(start, |it| it.is_ascii_alphanumeric());
        if let Some(level @ (Level::Warn | Level::Error | Level::Fatal)) = Level::of_word(word)
            && !is_inside_name(line.strip_suffix(start)?, word, rest)
            && !is_denied(line.strip_suffix(start)?, word, rest)
        {
            return Some((level, word));
        }
        text = rest;
    }
    None
}

/// Whether the line counts none of `word`, as in `0 errors`, `5 passed, 0 failed` or `failed=0`.
fn is_denied(before: &str, word: &str, after: &str) -> bool {
    let mut earlier = before.trim_end().rsplit([' ', '(', '[']);
    let is_plural = word.ends_with(['s', 'S']);
    let follows_none = match earlier.next() {
        Some("no" | "No" | "without") => true,
        // In `worker 0 failed`, the number is a name.
        Some("0") => {
            is_plural || earlier.next().is_none_or(|it| !it.ends_with(char::is_alphabetic))
        }
        _ => false,
    };

    let value = after.strip_prefix('=').or_else(|| after.strip_prefix(": "));
    let is_zero = value.and_then(|it| it.strip_prefix('0')).is_some_and(|rest| {
        rest.is_empty()
            || rest.starts_with([',', ';', ')'])
            || rest.starts_with(' ') && (is_plural || after.starts_with('='))
    });
    follows_none || is_zero
}

/// Whether `word` is a part of a path, as in `/var/log/error.log`, or the middle of a name such as
/// `libgpg-error-dev`.
fn is_inside_name(before: &str, word: &str, after: &str) -> bool {
    let (_, prefix) =
        ascii_runs::split_end(before, |it| it.is_ascii_alphanumeric() || b"-_./~".contains(&it));
    // Init scripts write `Starting /usr/sbin/sshd...failed`.
    let is_path = prefix.trim_start_matches(['.', '~']).starts_with('/') && !prefix.ends_with("..");
    let is_middle = matches!(prefix.as_bytes(), [.., b'a'..=b'z' | b'0'..=b'9', b'-'])
        && matches!(after.as_bytes(), [b'-' | b'_', b'a'..=b'z' | b'0'..=b'9', ..]);
    is_path || is_middle && word != "failed" && !is_capitals(word)
}

/// The possible levels among `columns`. `is_klog` says that the first column touches the time.
pub(super) fn candidates<'a>(columns: &[Column<'a>], is_klog: bool) -> Vec<LevelColumn<'a>> {
    let mut found: Vec<LevelColumn<'a>> = Vec::new();
    for (index, column) in columns.iter().enumerate() {
        let content = column.content();
        let Some((level, word, mut evidence)) =
            whole(column, content).or_else(|| embedded(column, content))
        else {
            continue;
        };

        let before = columns.get(..index).unwrap_or_default();
        if column.is_prose() && found.first().is_some_and(|it| is_closed_debug(before, it)) {
            break;
        }
        let is_logcat = matches!(before, [pid, tid] if pid.is_number() && tid.is_number())
            && before.iter().all(|it| it.start > 0);
        let continues_sentence = before.last().is_some_and(Column::is_prose)
            && (column.is_prose()
                || column.text.contains('=')
                || !column.is_bracketed() && !is_capitals(word));
        if word.len() == 1 && (is_logcat || is_klog && index == 0) {
            evidence = Evidence::Strong;
        } else if continues_sentence
            || before.iter().filter(|it| it.is_prose()).count() > PROSE_WORDS_MAX
        {
            evidence = Evidence::Weak;
        }
        found.push(LevelColumn { index, level, word, evidence });

        // Nothing overrules such a level after the time, and the message costs most of the search.
        let is_bare = column.text == word && column.start > 0;
        if evidence == Evidence::Strong && level >= Level::Info && is_bare {
            break;
        }
    }
    found
}

/// Whether `first` is a `DEBUG` after which a delimiter in `before` has opened the message, as in
/// `DEBUG - ERROR count is 0`.
fn is_closed_debug(before: &[Column<'_>], first: &LevelColumn<'_>) -> bool {
    let mut rest = before.iter().skip(first.index);
    first.level == Level::Debug
        && first.evidence == Evidence::Strong
        && rest.any(|it| it.is_delimited || it.text.ends_with(':'))
}

/// A level in capitals that ends the first line of an event, as in `paid [INFO]`.
#[derive(Clone, Copy, Debug)]
pub(super) struct LastLevel<'a> {
    pub(super) level: Level,
    pub(super) word: &'a str,
    /// The level with the punctuation and the spaces around it.
    pub(super) suffix: &'a str,
    /// Whether more than a space sets it off.
    pub(super) is_marked: bool,
}

impl<'a> LastLevel<'a> {
    pub(super) fn of(event: &'a str) -> Option<Self> {
        let line = event.lines().next()?;
        let (text, _) = ascii_runs::split_end(line, |it| matches!(it, b' ' | b']' | b')'));
        let (text, word) = ascii_runs::split_end(text, |it| it.is_ascii_uppercase());
        let level = Level::of_label(word)?;

        let text = text.strip_suffix(['[', '(']).unwrap_or(text);
        let message = text.strip_suffix([' ', '\t', '|'])?.trim_end();
        let message = message.strip_suffix(" -").or(message.strip_suffix(" |")).unwrap_or(message);
        let suffix = line.get(message.len()..)?;
        Some(Self { level, word, suffix, is_marked: suffix.trim_matches(' ') != word })
    }
}

/// The level that a line shows by itself.
pub(super) fn certain<'a>(candidates: &[LevelColumn<'a>]) -> Option<LevelColumn<'a>> {
    let Some(first) = candidates.iter().find(|it| it.evidence > Evidence::Weak) else {
        let is_likely = |it: &&LevelColumn<'_>| {
            (it.index == 0 || is_capitals(it.word)) && Level::of_name(it.word) >= Some(Level::Info)
        };
        return candidates.iter().find(is_likely).copied();
    };

    // The first may be a thread or a logger that is called `trace`. In doubt, the higher level wins.
    let is_debug = first.level < Level::Info;
    let may_be_name = first.evidence == Evidence::Marked || first.level == Level::Trace;
    let is_rival = |it: &&LevelColumn<'_>| match it.evidence {
        Evidence::Weak => is_debug && may_be_name && is_capitals(it.word) && it.word.len() > 2,
        evidence => evidence > first.evidence || is_debug && evidence == first.evidence,
    };
    Some(*candidates.iter().filter(|it| it.level > first.level).find(is_rival).unwrap_or(first))
}

/// Whether `level` continues a phrase, as in `disk 2 I/O error: retrying`. A label opens the
/// message, or is set off by capitals or brackets. A single word before it may be a program.
pub(super) fn continues_phrase(columns: &[Column<'_>], level: &LevelColumn<'_>) -> bool {
    let Some([_, .., previous, column]) = columns.get(..=level.index) else { return false };
    level.evidence == Evidence::Marked
        && column.text.trim_end_matches(':') == level.word
        && !is_capitals(level.word)
        && !previous.is_delimited
        && !previous.is_number()
        && previous.text.ends_with(char::is_alphanumeric)
}

/// Whether nothing but its place marks `level`, as in `error sending mail`.
pub(super) fn is_plain_word(columns: &[Column<'_>], level: &LevelColumn<'_>) -> bool {
    level.evidence == Evidence::Weak
        && !is_capitals(level.word)
        && columns.get(level.index).is_some_and(|it| it.text == level.word)
}

/// Whether `level` is written as the first word of a sentence, as in `Alert sent to Bob`.
pub(super) fn opens_sentence(columns: &[Column<'_>], level: &LevelColumn<'_>) -> bool {
    level.word.starts_with(char::is_uppercase)
        && columns.get(level.index + 1).is_some_and(|it| it.text.starts_with(char::is_lowercase))
}

/// Whether `word` of `line` names the level `fatal`, but reports no problem by itself. `Critical
/// section` does not, while `Critical error` does.
pub(crate) fn is_everyday_word(line: &str, word: &str) -> bool {
    ["alert", "critical", "emergency"].iter().any(|it| word.eq_ignore_ascii_case(it))
        && !is_capitals(word)
        && line.split_once(word).is_some_and(|(_, rest)| keyword(rest).is_none())
}

/// Whether the keyword `word` of `line` starts a label such as PHP's `Fatal error:`.
pub(super) fn starts_fatal_label(line: &str, word: &str) -> bool {
    word.eq_ignore_ascii_case("fatal")
        && line.split_once(word).is_some_and(|(_, rest)| rest.starts_with(" error:"))
}

fn is_capitals(word: &str) -> bool {
    ascii_runs::all(word, |it| !it.is_ascii_lowercase())
}

/// Whether `text` has three capitals in a row, as the shortest names of levels do.
fn has_word_in_capitals(mut text: &[u8]) -> bool {
    loop {
        match text {
            [b'A'..=b'Z', b'A'..=b'Z', b'A'..=b'Z', ..] => return true,
            [_, rest @ ..] => text = rest,
            [] => return false,
        }
    }
}

/// A column that has only a level, such as `ERROR`, `[warn]` or `level=info`.
fn whole<'a>(column: &Column<'a>, word: &'a str) -> Option<(Level, &'a str, Evidence)> {
    let (key, rest) = ascii_runs::split(word, |it| it != b'=');
    if !rest.is_empty() {
        let value = rest.get(1..).filter(|_| is_level_key(key))?.trim_matches(['"', '\'']);
        return Some((of_field(value)?, value, Evidence::Strong));
    }

    let is_quoted = matches!(column.text.as_bytes(), [b'"' | b'-', ..]);
    let is_marked = column.is_delimited || word.len() < column.text.len() && !is_quoted;
    if let Some(level) = Level::of_label(word) {
        let evidence = match is_marked {
            _ if is_capitals(word) => Evidence::Strong,
            true => Evidence::Marked,
            false => Evidence::Weak,
        };
        return Some((level, word, evidence));
    }
    if let Some(level) = informal(word) {
        let is_label = is_marked && (is_capitals(word) || column.text == "[Note]");
        return Some((level, word, if is_label { Evidence::Marked } else { Evidence::Weak }));
    }
    // The X server doubles the letter.
    if matches!(column.text, "(II)" | "(WW)" | "(EE)") {
        return Some((Level::of_letter(word.get(1..)?)?, word, Evidence::Marked));
    }
    Some((Level::of_letter(word)?, word, Evidence::Weak))
}

/// A level that shares its column, such as `ERROR:root:text`, `app.ERROR:` or `[core:error]`.
fn embedded<'a>(column: &Column<'a>, text: &'a str) -> Option<(Level, &'a str, Evidence)> {
    if matches!(column.text.as_bytes(), [b'"' | b'/' | b'{', ..])
        || ascii_runs::all(text, |it| it.is_ascii_alphanumeric())
    {
        return None;
    }

    // Network devices write `%LINK-3-UPDOWN` or `%%01IFNET/4/LINK_STATE`.
    if text.starts_with('%') {
        let digit = text.split(['-', '/']).find(|part| part.len() == 1)?;
        return Some((LevelScale::Syslog.level("", digit.parse().ok()?)?, digit, Evidence::Strong));
    }
    if let [b'A'..=b'Z', ..] = text.as_bytes()
        && let Some((letter, _)) = text.split_once('/')
        && let Some(level) = Level::of_letter(letter)
    {
        let is_logcat = column.text.ends_with("):");
        return Some((level, letter, if is_logcat { Evidence::Strong } else { Evidence::Weak }));
    }
    let separator = if column.is_bracketed() { b':' } else { b'.' };
    let (module, rest) = ascii_runs::split(text, |it| it != separator);
    if let Some(word) = rest.get(1..)
        && let Some(level) = Level::of_label(word)
        && (column.is_bracketed()
            || FACILITIES.contains(&module.trim_end_matches(char::is_numeric)))
    {
        return Some((level, word, Evidence::Marked));
    }

    // Icinga writes `critical/ApiListener:`. A path such as `alert/send.go:7:` has no level.
    if column.text.ends_with(':')
        && let Some((word, component)) = text.split_once('/')
        && !is_capitals(word)
        && component.starts_with(char::is_uppercase)
        && component.chars().all(char::is_alphanumeric)
        && let Some(level) = Level::of_name(word)
    {
        return Some((level, word, Evidence::Weak));
    }

    let (name, _) = ascii_runs::split(text, |it| it != b'=');
    if !has_word_in_capitals(name.as_bytes()) {
        return None;
    }
    let parts = name.split([':', '.', '/', '-', ' ', '[', ']', '(', ')', '|']);
    let (level, word) =
        parts.filter(|it| is_capitals(it)).find_map(|it| Some((Level::of_label(it)?, it)))?;
    // `DEBUG=1`, `TRACE-7` and `[TRACE 4bf9]` are settings and IDs.
    let after = column.text.split_once(word)?.1;
    let is_label =
        after.starts_with([']', '[', '/']) || after.starts_with(':') && !column.is_bracketed();
    Some((level, word, if is_label { Evidence::Marked } else { Evidence::Weak }))
}
