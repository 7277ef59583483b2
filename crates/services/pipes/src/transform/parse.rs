//! The `parse` transform, which takes fields out of a line of text.
//!
//! ```text
//! parse [.FIELD] LAYOUT | regex 'PATTERN' | log4j 'PATTERN'
//!       [types NAME=TYPE,...] [time 'FORMAT'] [zone ZONE]
//! ```
//!
//! A record that does not match, in its pattern, its types or its time, is left unchanged.

use std::ops::Range;

use jiff::fmt::strtime;
use keld_filter::JsonPath;
use keld_schemas::NodeMut;
use keld_schemas::decimal;
use regex::{Captures, Regex};
use serde_json::{Map, Value};

use super::log4j_pattern::Log4jPattern;
use super::words::first_word;
use crate::did_you_mean::did_you_mean;
use crate::expression::json_number;
use crate::log_layout::dates::{LogZone, RuledOut, WrittenDate, WrittenTime};
use crate::log_layout::{levels, times};
use crate::log_level::Level;
use crate::log_normalization::{Event, record_timestamp_ms};
use crate::log_reader::{Extraction, LogOptions, LogReader};
use crate::pipe_record::{Item, Payload};
use crate::timestamps;

const LAYOUTS: [&str; 8] =
    ["auto", "access", "columns", "json", "logfmt", "syslog", "regex", "log4j"];
const OPTIONS: [&str; 3] = ["types", "time", "zone"];
const TIME_GROUPS: [&str; 3] = ["ts", "time", "timestamp"];

/// The fields of an event that are text, each with the names of the groups that set it.
const TEXT_GROUPS: [(&str, [&str; 2]); 5] = [
    ("logger", ["logger", "logger"]),
    ("msg", ["msg", "message"]),
    ("service", ["service", "service"]),
    ("trace_id", ["trace_id", "traceId"]),
    ("span_id", ["span_id", "spanId"]),
];

/// A parsed `parse` transform.
#[derive(Clone, Debug)]
pub(super) struct Parse {
    /// The field with the text. The default is `msg`, or a value that is text itself.
    field: Option<JsonPath>,
    matcher: Matcher,
    types: Vec<(String, FieldType)>,
    time_format: Option<String>,
    /// The zone of times that name none. The default is UTC.
    pub(super) zone: Option<LogZone>,
}

#[derive(Clone, Debug)]
enum Matcher {
    /// `auto`, or the name of a [`crate::LineSyntax`].
    Layout(String),
    Pattern(Regex),
}

#[derive(Clone, Copy, Debug)]
enum FieldType {
    Integer,
    Number,
    Boolean,
    Text,
}

impl Parse {
    /// Parses the text after `parse`.
    pub(super) fn new(mut rest: &str) -> Result<Self, String> {
        let mut field = None;
        if rest.starts_with('.') {
            let (path, after) = first_word(rest);
            field = Some(JsonPath::parse(path).map_err(|error| error.to_string())?);
            rest = after;
        }

        let mut log4j = Log4jPattern::default();
        let matcher = match argument(&mut rest, "a layout")? {
            "regex" => Matcher::of(argument(&mut rest, "a pattern")?)?,
            "log4j" => {
                log4j = Log4jPattern::parse(argument(&mut rest, "a pattern")?)?;
                Matcher::of(&log4j.expression)?
            }
            name if LAYOUTS.contains(&name) => Matcher::Layout(name.to_owned()),
            name => {
                return Err(format!(
                    "unknown layout `{name}`: {}",
                    did_you_mean("", name, &LAYOUTS)
                ));
            }
        };

        let zone = log4j.zone.as_deref().map(LogZone::parse).transpose();
        let zone = zone.map_err(|it| it.to_string())?;
        let mut parse =
            Self { field, matcher, types: Vec::new(), time_format: log4j.time_format, zone };
        while !rest.is_empty() {
            let name = argument(&mut rest, "an option")?;
            if !OPTIONS.contains(&name) {
                return Err(format!(
                    "unknown option `{name}`: {}",
                    did_you_mean("", name, &OPTIONS)
                ));
            }
            parse.set(name, argument(&mut rest, &format!("the value of `{name}`"))?)?;
        }
        Ok(parse)
    }

    fn set(&mut self, option: &str, value: &str) -> Result<(), String> {
        let is_pattern = matches!(self.matcher, Matcher::Pattern(_));
        let has_time = TIME_GROUPS.iter().any(|name| self.matcher.has_group(name));
        match option {
            "types" => {
                for pair in value.split(',') {
                    let (name, kind) = pair.trim().split_once(['=', ':']).unwrap_or((pair, ""));
                    let kind = FieldType::parse(name, kind)?;
                    if is_pattern && !self.matcher.has_group(name) {
                        return Err(format!(
                            "`types` names `{name}`, but the pattern has no such group"
                        ));
                    }
                    self.types.push((name.to_owned(), kind));
                }
            }
            "zone" if has_time || !is_pattern => {
                self.zone = Some(LogZone::parse(value).map_err(|error| error.to_string())?);
            }
            "time" if has_time => {
                let example =
                    jiff::Timestamp::UNIX_EPOCH.to_zoned_datetime(jiff::tz::TimeZone::UTC);
                if !value.contains('%') || strtime::format(value, &example).is_err() {
                    return Err(format!(
                        "`{value}` is not a strptime format such as '%d.%m.%Y %H:%M:%S'"
                    ));
                }
                self.time_format = Some(value.to_owned());
            }
            _ => return Err(format!("`{option}` needs a pattern with the group (?<ts>...)")),
        }
        Ok(())
    }

    /// Whether the transform names no field, and so expects a whole line.
    pub(super) fn reads_line(&self) -> bool {
        self.field.is_none()
    }

    /// Whether the transform describes a whole line, and does not only search it for a field.
    pub(super) fn is_line_layout(&self) -> bool {
        let mut groups = TIME_GROUPS.iter().chain(&["msg", "message"]);
        self.reads_line()
            && (matches!(self.matcher, Matcher::Layout(_))
                || groups.any(|name| self.matcher.has_group(name)))
    }

    /// Whether a match can set the attribute `name`, or any attribute for `None`.
    pub(super) fn can_set_attribute(&self, name: Option<&str>) -> bool {
        matches!(self.matcher, Matcher::Layout(_))
            || name.is_none_or(|name| self.matcher.has_group(name))
    }

    /// Whether a group takes the event's field `name` out of another text than that field.
    pub(super) fn can_set_own_field(&self, name: &str) -> bool {
        let source = self.field.as_ref().and_then(JsonPath::last_field).unwrap_or("msg");
        let mut groups = TEXT_GROUPS.iter().filter(|it| it.0 == name).flat_map(|it| it.1);
        name != source && groups.any(|group| self.matcher.has_group(group))
    }

    /// The text that [`Self::apply`] reads, and its path, which is empty for the whole value.
    pub(super) fn input(&self, item: &mut Item) -> Option<(String, JsonPath)> {
        let path = match (item.json(), &self.field) {
            (Ok(_), Some(path)) => path.clone(),
            (Ok(value), None) if value.is_object() => JsonPath::parse(".msg").ok()?,
            (Ok(_), None) => Vec::new().into(),
            (Err(_), None) => return Some((item.text().into_owned(), Vec::new().into())),
            (Err(_), Some(_)) => return None,
        };
        Some((path.get(item.node().value)?.as_str()?.to_owned(), path))
    }

    /// The name and value of each field in `text` but its time and level, with the bytes of a group.
    pub(super) fn fields(
        &self,
        text: &str,
        now_ms: i64,
    ) -> Vec<(String, Value, Option<Range<usize>>)> {
        let Matcher::Pattern(pattern) = &self.matcher else {
            let zone = self.zone.clone().unwrap_or_default();
            let read = self.read(text, &zone, now_ms.saturating_mul(1_000_000));
            let mut event = read.map(|(event, _)| event).unwrap_or_default();
            let attrs = std::mem::take(&mut event.attrs);
            let texts = event.take_texts().map(|(name, text)| (name.to_owned(), text.into()));
            return texts.chain(attrs).map(|(name, value)| (name, value, None)).collect();
        };

        let Some(groups) = self.captures(pattern, text) else { return Vec::new() };
        let names = pattern.capture_names().flatten();
        let names = names.filter(|name| *name != "level" && !TIME_GROUPS.contains(name));
        let field = |name: &str| {
            let group = groups.name(name).filter(|group| !group.is_empty())?;
            let own = TEXT_GROUPS.iter().find(|it| it.1.contains(&name)).map_or(name, |it| it.0);
            Some((own.to_owned(), Value::from(group.as_str()), Some(group.range())))
        };
        names.filter_map(field).collect()
    }

    /// A pattern for one line also matches an event that continues with a stack trace.
    fn captures<'a>(&self, pattern: &Regex, text: &'a str) -> Option<Captures<'a>> {
        let first_line = || text.split_once('\n').filter(|_| self.reads_line());
        pattern.captures(text).or_else(|| pattern.captures(first_line()?.0))
    }

    /// Adds the fields in the record's text to it. Returns whether the text matched.
    pub(super) fn apply(&self, item: &mut Item) -> bool {
        let now_ns = item.timestamp_ms.saturating_mul(1_000_000);
        // The source has read the time in the order of the lines, which decides a repeated hour.
        let mut zone = self.zone.clone().unwrap_or_default();
        zone.previous_ns =
            item.json().ok().and_then(|value| timestamps::of_text(value.get("ts")?.as_str()?));
        let read = |text: &str| self.read(text, &zone, now_ns);

        let parsed = match (item.json(), &self.field) {
            (Ok(value), Some(path)) if value.is_object() => {
                path.get(value).and_then(Value::as_str).and_then(read)
            }
            (Ok(value), None) => value.get("msg").unwrap_or(value).as_str().and_then(read),
            (Err(_), None) => match &item.value {
                Payload::Bytes(bytes) => std::str::from_utf8(bytes).ok().and_then(read),
                _ => None,
            },
            _ => None,
        };
        let Some((mut event, has_time)) = parsed else { return false };

        if !item.json().is_ok_and(|value| value.is_object()) {
            let text = item.json().ok().cloned().unwrap_or_else(|| item.text().into());
            item.value = Payload::Json(Map::from_iter([("msg".to_owned(), text)]).into());
        }
        let Ok(NodeMut { value: Value::Object(fields), types }) = item.node_mut() else {
            return false;
        };
        let attrs = std::mem::take(&mut event.attrs);
        if !attrs.is_empty() {
            let Value::Object(known) = fields.entry("attrs").or_insert_with(|| Map::new().into())
            else {
                return false;
            };
            for name in attrs.keys() {
                types.forget(&["attrs", name]);
            }
            known.extend(attrs);
        }

        let level = event.level.to_lowercase();
        let ts_ns = event.ts_ns;
        if let Value::Object(mut found) = event.into_json() {
            found.retain(|name, _| {
                (name != "ts" || has_time) && (name != "level" || !level.is_empty())
            });
            for name in found.keys() {
                types.forget(&[name]);
            }
            fields.extend(found);
        }
        if has_time {
            item.timestamp_ms = record_timestamp_ms(ts_ns, item.timestamp_ms);
        }
        if !level.is_empty() {
            item.level = level;
        }
        true
    }

    /// The fields in `text`, and whether a time is among them.
    fn read(&self, text: &str, zone: &LogZone, now_ns: i64) -> Option<(Event, bool)> {
        let (mut event, has_time) = match &self.matcher {
            Matcher::Pattern(pattern) => self.read_groups(pattern, text, zone, now_ns)?,
            Matcher::Layout(name) => {
                let zone = zone.clone();
                let options =
                    LogOptions { extraction: Extraction::Full, zone, ..LogOptions::default() };
                let (mut event, layout) = LogReader::new(options).read(text, now_ns);
                if !layout.has_level {
                    event.level.clear();
                }
                let is_match =
                    layout.syntax.is_event() && (name == "auto" || name == layout.syntax.name());
                is_match.then_some((event, layout.has_time))?
            }
        };

        for (name, kind) in &self.types {
            if let Some(value) = event.attrs.get_mut(name) {
                *value = kind.convert(value)?;
            }
        }
        Some((event, has_time))
    }

    fn read_groups(
        &self,
        pattern: &Regex,
        text: &str,
        zone: &LogZone,
        now_ns: i64,
    ) -> Option<(Event, bool)> {
        let groups = self.captures(pattern, text)?;
        let mut event = Event::default();
        let mut has_time = false;
        for name in pattern.capture_names().flatten() {
            let Some(text) = groups.name(name).map(|group| group.as_str()) else { continue };
            match name {
                _ if TIME_GROUPS.contains(&name) => {
                    event.ts_ns = self.time(text, zone, now_ns)?;
                    has_time = true;
                }
                "level" => {
                    let known = levels::of_field(text).filter(|_| Level::of_name(text).is_none());
                    known.map_or(text.trim(), |level| level.name()).clone_into(&mut event.level);
                }
                "logger" => text.clone_into(&mut event.logger),
                "msg" | "message" => text.clone_into(&mut event.msg),
                "service" => text.clone_into(&mut event.service),
                "trace_id" | "traceId" => text.clone_into(&mut event.trace_id),
                "span_id" | "spanId" => text.clone_into(&mut event.span_id),
                _ => drop(event.attrs.insert(name.to_owned(), text.into())),
            }
        }

        let rest = text.get(groups.get(0)?.end()..)?;
        let has_message = groups.name("msg").or(groups.name("message")).is_some();
        if let Some((_, lines)) = rest.split_once('\n').filter(|_| has_message && self.reads_line())
            && !lines.is_empty()
        {
            event.msg.extend(["\n", lines]);
        }
        Some((event, has_time))
    }

    fn time(&self, text: &str, zone: &LogZone, now_ns: i64) -> Option<i64> {
        let Some(format) = &self.time_format else {
            return times::of_field(text, zone, now_ns);
        };
        // `%z` does not accept `Z`.
        let parsed = strtime::parse(format, text).ok().or_else(|| {
            let zero = if format.ends_with("%:z") { "+00:00" } else { "+0000" };
            strtime::parse(format, format!("{}{zero}", text.strip_suffix('Z')?)).ok()
        })?;
        if let Ok(time) = parsed.to_timestamp() {
            return i64::try_from(time.as_nanosecond()).ok();
        }

        let date = match (parsed.year(), parsed.month().zip(parsed.day())) {
            (Some(_), _) => WrittenDate::Full(parsed.to_date().ok()?),
            (None, Some((month, day))) => WrittenDate::NoYear { month, day },
            (None, None) => WrittenDate::Missing,
        };
        let clock = parsed.to_time().ok()?;
        let offset = parsed.offset();
        let written =
            WrittenTime { date, clock, offset, later_offset: None, possible_offsets: &[] };
        written.resolve(zone, now_ns, RuledOut::default())
    }
}

impl Matcher {
    fn of(expression: &str) -> Result<Self, String> {
        let pattern = Regex::new(expression).map_err(|error| {
            let text = error.to_string();
            format!("invalid pattern: {}", text.rsplit("error: ").next().unwrap_or_default())
        })?;
        if pattern.capture_names().flatten().next().is_none() {
            return Err("the pattern names no field, as (?<status>[0-9]+) does".to_owned());
        }
        Ok(Self::Pattern(pattern))
    }

    fn has_group(&self, name: &str) -> bool {
        matches!(self, Self::Pattern(pattern) if pattern.capture_names().any(|it| it == Some(name)))
    }
}

impl FieldType {
    fn parse(field: &str, name: &str) -> Result<Self, String> {
        match name {
            "int" => Ok(Self::Integer),
            "float" => Ok(Self::Number),
            "bool" => Ok(Self::Boolean),
            "string" => Ok(Self::Text),
            _ => Err(format!("the type of `{field}` must be int, float, bool or string")),
        }
    }

    fn convert(self, value: &Value) -> Option<Value> {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        match (self, text.trim()) {
            _ if value.is_null() => Some(Value::Null),
            (Self::Text, _) => Some(text.into()),
            (_, "" | "-") => Some(Value::Null),
            (Self::Integer, text) => text.parse::<i128>().ok().map(|it| json_number(&it.into())),
            (Self::Number, text) => decimal::parse(text).map(|it| json_number(&it)),
            (Self::Boolean, text) => {
                text.to_ascii_lowercase().parse::<bool>().ok().map(Value::from)
            }
        }
    }
}

/// Removes a word or a quoted text from `rest`. A quote ends the text only before an option or the
/// end, so a pattern may contain quotes.
fn argument<'a>(rest: &mut &'a str, expected: &str) -> Result<&'a str, String> {
    let text = *rest;
    let (word, after) = match text.split_at_checked(1) {
        _ if text.is_empty() => return Err(format!("{expected} is missing")),
        Some((quote @ ("'" | "\""), inner)) => {
            let mut ends =
                inner.match_indices(quote).map(|(at, _)| (&inner[..at], &inner[at + 1..]));
            let is_end = |(_, after): &(&str, &str)| {
                after.starts_with(' ') && OPTIONS.contains(&first_word(after.trim_start()).0)
            };
            let end = ends.find(is_end).or_else(|| inner.rsplit_once(quote));
            end.ok_or_else(|| format!("{expected} has no closing quote"))?
        }
        _ => text.split_once(char::is_whitespace).unwrap_or((text, "")),
    };
    *rest = after.trim_start();
    Ok(word)
}

#[cfg(test)]
mod tests;
