//! Extracts the level, program name and timestamp from a line of a log file.
//!
//! Recognizes syslog priorities, ISO 8601 timestamps, level words such as `ERROR:`, and JSON.
//! Fields that are not found are `None`, and the text is always kept.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::{Map, Value};

use crate::colours::without_colours;
use crate::log_layout::file_layout::FileLayout;
use crate::log_layout::line_scan::LineScan;
use crate::log_level::{Level, LevelScale};
use crate::log_normalization::Event;
use crate::{ascii_runs, timestamps};

/// The fields of a log line, borrowed from the line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Line<'a> {
    /// The log level, and the word from which it was inferred.
    pub level: Option<(Level, &'a str)>,
    /// The name of the program that wrote the log line, if the line contains it.
    pub program: Option<&'a str>,
    /// Nanoseconds since the epoch, if the line starts with a full date and time.
    pub time_ns: Option<i64>,
    /// The text of the log line that follows its leading timestamp.
    pub message: &'a str,
}

impl<'a> Line<'a> {
    /// Parses a log line.
    pub fn read(line: &'a str) -> Self {
        let (priority, rest) = syslog_priority(line);
        let (time_ns, message) = leading_time(rest);
        let level = priority.or_else(|| {
            let found = FileLayout::default().level(rest, &LineScan::of(rest))?;
            Some((found.level, found.word))
        });
        Self { level, program: program(message), time_ns, message }
    }
}

impl Event {
    /// Converts a log line to a normalized event. If the line is a JSON object, the event is built
    /// from its fields.
    pub fn of_line(text: &str, now_ns: i64) -> Self {
        let text = &*without_colours(text);
        if let Some(fields) = json_object(text) {
            return Self::of_json(fields.into(), now_ns);
        }
        let level = Line::read(text).level.map_or("", |(level, _)| level.name()).to_owned();
        Self { level, ..Self::of_line_without_level(text, now_ns, LevelScale::Auto) }
    }

    /// Like [`Self::of_line`], for text without colours. Only JSON gets a level.
    pub(crate) fn of_line_without_level(text: &str, now_ns: i64, scale: LevelScale) -> Self {
        if let Some(fields) = json_object(text) {
            return Self::of_json_scaled(fields.into(), now_ns, scale);
        }
        let (time_ns, message) = leading_time(syslog_priority(text).1);
        let service = program(message).unwrap_or_default().to_owned();
        Self { service, ..Self::of_text(message, time_ns.unwrap_or(now_ns)) }
    }
}

pub(crate) fn json_object(text: &str) -> Option<Map<String, Value>> {
    let mut parser = text.starts_with('{').then(|| serde_json::Deserializer::from_str(text))?;
    let fields = parser.deserialize_map(LogObject).ok()?;
    parser.end().is_ok().then_some(fields)
}

/// The keys that a logger writes itself, and writes again for an attribute of the same name.
const LOGGER_KEYS: [&str; 5] = ["level", "time", "ts", "msg", "message"];

/// Reads a JSON object. Under each of [`LOGGER_KEYS`] it keeps the logger's value, and gives the
/// attribute a suffix.
struct LogObject;

impl<'de> Visitor<'de> for LogObject {
    type Value = Map<String, Value>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
        let mut fields = Map::new();
        let mut repeated = Vec::new();
        while let Some((key, value)) = entries.next_entry::<String, Value>()? {
            if LOGGER_KEYS.contains(&key.as_str()) && fields.contains_key(&key) {
                repeated.push((key, value));
            } else {
                fields.insert(key, value);
            }
        }

        let mut suffixes = BTreeMap::new();
        for (key, mut value) in repeated {
            // Most loggers write their keys first. Pino ends with its message, and zerolog with its
            // time and message.
            let is_last = match key.as_str() {
                "msg" => fields.get("level").is_some_and(Value::is_number),
                "time" => fields.contains_key("message") && !fields.contains_key("msg"),
                other => other == "message",
            };
            let Some(own) = fields.get_mut(&key).filter(|own| **own != value) else { continue };
            if is_last {
                std::mem::swap(own, &mut value);
            }
            let suffix = suffixes.entry(key.clone()).or_insert(1_usize);
            *suffix += 1;
            fields.entry(format!("{key}_{suffix}")).or_insert(value);
        }
        Ok(fields)
    }
}

/// Parses a leading syslog priority such as `<34>`, which is facility × 8 + severity (RFC 5424
/// §6.2.1). Returns its log level, if there is one, and the remaining text.
pub(crate) fn syslog_priority(line: &str) -> (Option<(Level, &str)>, &str) {
    let Some((number, rest)) = line.strip_prefix('<').and_then(|text| text.split_once('>')) else {
        return (None, line);
    };
    let Ok(priority) = number.parse::<u8>() else { return (None, line) };
    let level = match priority % 8 {
        0..=2 => Level::Fatal,
        3 => Level::Error,
        4 => Level::Warn,
        5 | 6 => Level::Info,
        _ => Level::Debug,
    };
    (Some((level, number)), rest)
}

/// Parses a date and time at the start of a log line, which may be in brackets. Returns it in
/// nanoseconds since the epoch, if there is one, and the remaining text.
fn leading_time(text: &str) -> (Option<i64>, &str) {
    match timestamps::leading(ascii_runs::split(text, |it| matches!(it, b'[' | b' ')).1) {
        Some((time, rest)) => {
            (Some(time), ascii_runs::split(rest, |it| matches!(it, b']' | b' ' | b':')).1)
        }
        None => (None, text),
    }
}

/// Extracts the program name from `host program[pid]: text` or `program: text`.
pub(crate) fn program(text: &str) -> Option<&str> {
    let bytes = text.as_bytes();
    let end = memchr::memchr_iter(b':', bytes).find(|at| bytes.get(at + 1) == Some(&b' '))?;
    let before = text.get(..end)?;
    let word = match ascii_runs::split_end(before, |it| it.is_ascii_graphic()) {
        (start, word) if !word.is_empty() && matches!(start.as_bytes(), [] | [.., b' ']) => word,
        _ => before.split_whitespace().next_back()?,
    };

    let (name, rest) = ascii_runs::split(
        word,
        |it| matches!(it, b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'/' | b'@'),
    );
    let fits = !name.is_empty() && name.len() <= 64 && matches!(rest.as_bytes(), [] | [b'[', ..]);
    (fits && Level::of_word(name).is_none()).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The time 2025-06-24T12:00:00Z in nanoseconds since the epoch.
    const NOON: Option<i64> = Some(1_750_766_400_000_000_000);

    #[test]
    fn common_log_line_formats_are_parsed() {
        let check = |line: &str, level: Option<Level>, program, time_ns| {
            let read = Line::read(line);
            let found = (read.level.map(|(level, _)| level), read.program, read.time_ns);
            assert_eq!(found, (level, program, time_ns), "{line}");
        };
        check("2025-06-24 12:00:00 status installed libc", None, None, NOON);
        let later = NOON.map(|time| time + 250_000_000);
        check("2025-06-24T12:00:00.250Z ERROR disk gone", Some(Level::Error), None, later);
        let failed = "2025-06-24T14:00:00+02:00 web sshd[33]: Failed password";
        check(failed, Some(Level::Error), Some("sshd"), NOON);
        let later = NOON.map(|time| time + 7_000_000);
        check("[2025-06-24 12:00:00,007] WARN [Log] slow", Some(Level::Warn), None, later);
        let missing = "<11>Jun 24 12:00:00 web cron[9]: job missing";
        check(missing, Some(Level::Error), Some("cron"), None);
        check("<15>verbose words", Some(Level::Debug), None, None);
        check("kernel: panic - not syncing", Some(Level::Fatal), Some("kernel"), None);
        check("DEBUG state=3", Some(Level::Debug), None, None);
        for odd in ["plain text", "<", "<999>x", "2025-99-99 99:99:99", "é: ü", "[[[[", ""] {
            check(odd, None, None, None);
        }
    }

    #[test]
    fn lines_become_events_and_keep_their_text() {
        let event = Event::of_line("2025-06-24 12:00:00 web sshd[33]: Failed password", 5);
        assert_eq!((Some(event.ts_ns), &*event.level, &*event.service), (NOON, "error", "sshd"));
        assert_eq!(event.msg, "web sshd[33]: Failed password");
        let event = Event::of_line(r#"{"level":"WARN","msg":"slow","n":1}"#, 5);
        assert_eq!((&*event.level, &*event.msg, event.ts_ns), ("WARN", "slow", 5));
        let event = Event::of_line("\x1b[2m2025-06-24T12:00:00Z\x1b[0m \x1b[1;31mERROR\x1b[m x", 5);
        assert_eq!((Some(event.ts_ns), &*event.level, &*event.msg), (NOON, "error", "ERROR x"));
        let event = Event::of_line("\x1b(B\x1b[m\x1b[38:5:9m\x1b[KERROR x\x1b", 5);
        assert_eq!((&*event.level, &*event.msg), ("error", "ERROR x\x1b"));
        assert_eq!(Event::of_line("{half", 5).msg, "{half");
    }
}
