//! Normalizes log events to one format: `ts`, `level`, `logger`, `msg`, `service`, `trace_id`,
//! `span_id` and `attrs`.
//!
//! Unknown fields, and known fields that cannot be parsed, are kept in `attrs` under their original
//! names.

use serde_json::{Map, Value};

use crate::item::Item;
use crate::level::{Level, SEVERITIES};
use crate::time;

/// A normalized log event. Missing string fields are empty.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Event {
    /// The event time in nanoseconds since the epoch.
    pub ts_ns: i64,
    /// The log level, as the client spelled it.
    pub level: String,
    /// The logger name.
    pub logger: String,
    /// The log message.
    pub msg: String,
    /// The name of the application.
    pub service: String,
    /// The id of the event's trace.
    pub trace_id: String,
    /// The id of the event's span.
    pub span_id: String,
    /// All other fields.
    pub attrs: Map<String, Value>,
}

/// How far in the future a record timestamp may be. Brokers reject timestamps that are too far
/// ahead, and client clocks may be wrong.
const AHEAD_MS: i64 = 60_000;

/// How old a record timestamp may be. Retention might delete older records immediately.
const BEHIND_MS: i64 = 24 * 3_600_000;

/// Field names that logging libraries use, in order of preference.
const TIMES: [&str; 8] =
    ["ts", "time", "timestamp", "@timestamp", "datetime", "eventTime", "created", "date"];
const LEVELS: [&str; 7] =
    ["level", "severity", "levelname", "log.level", "severityText", "severitytext", "lvl"];
const LOGGERS: [&str; 5] = ["logger", "logger_name", "loggerName", "log.logger", "target"];
const MESSAGES: [&str; 4] = ["message", "msg", "body", "text"];
const SERVICES: [&str; 4] = ["service", "service.name", "service_name", "application"];
const TRACES: [&str; 4] = ["trace_id", "traceId", "trace.id", "traceid"];
const SPANS: [&str; 4] = ["span_id", "spanId", "span.id", "spanid"];
const MORE: [&str; 2] = ["attrs", "attributes"];

/// A field that every systemd journal entry has.
const JOURNAL_TIME: &str = "__REALTIME_TIMESTAMP";

impl Event {
    /// An event with only a message, at time `now_ns`.
    pub fn of_text(msg: impl Into<String>, now_ns: i64) -> Self {
        Self { ts_ns: now_ns, msg: msg.into(), ..Self::default() }
    }

    /// Normalizes a JSON event, using the field names of common logging libraries.
    pub fn of_json(value: Value, now_ns: i64) -> Self {
        let mut members = match value {
            Value::Object(members) => members,
            Value::String(text) => return Self::of_text(text, now_ns),
            other => return Self::of_text(other.to_string(), now_ns),
        };
        if members.contains_key("specversion") {
            return Self::of_cloud_event(members, now_ns);
        }
        if members.contains_key(JOURNAL_TIME) {
            return Self::of_journal(members, now_ns);
        }
        let mut event = Self { ts_ns: now_ns, ..Self::default() };
        // Detect Python's format before `take_level` removes `levelname`.
        let is_python = members.contains_key("levelname");
        event.level = take_level(&mut members);
        event.ts_ns = take(&mut members, &TIMES, time_of).unwrap_or(now_ns);
        event.logger = take(&mut members, &LOGGERS, text_of).unwrap_or_default();
        if is_python && event.logger.is_empty() {
            event.logger = take(&mut members, &["name"], text_of).unwrap_or_default();
        }
        event.msg = take(&mut members, &MESSAGES, text_of).unwrap_or_default();
        event.service = take(&mut members, &SERVICES, name_of).unwrap_or_default();
        event.trace_id = take(&mut members, &TRACES, text_of).unwrap_or_default();
        event.span_id = take(&mut members, &SPANS, text_of).unwrap_or_default();
        for name in MORE {
            if members.get(name).is_some_and(Value::is_object)
                && let Some(Value::Object(more)) = members.shift_remove(name)
            {
                event.attrs.extend(more);
            }
        }
        event.attrs.extend(members);
        event
    }

    /// The level that [`Self::of_json`] would find, if it can be read without normalizing the
    /// event.
    pub fn level_of(value: &Value) -> Option<&str> {
        let level = LEVELS.iter().find_map(|name| value.get(name))?.as_str()?.trim();
        (!level.is_empty() && level.is_ascii()).then_some(level)
    }

    /// Normalizes `journalctl -o json` output, which encodes numbers as strings and binary text as
    /// byte arrays.
    fn of_journal(mut members: Map<String, Value>, now_ns: i64) -> Self {
        let severity =
            |value: &Value| SEVERITIES.get(text_of(value)?.parse::<usize>().ok()?).copied();
        let message = |value: &Value| {
            let Value::Array(bytes) = value else { return text_of(value) };
            let bytes = bytes.iter().map(|byte| u8::try_from(byte.as_u64()?).ok());
            Some(keld_config::Text::of_bytes(bytes.collect::<Option<_>>()?).text)
        };
        let mut level = take_level(&mut members);
        if level.is_empty() {
            level += take(&mut members, &["PRIORITY"], severity).unwrap_or_default();
        }
        Self {
            ts_ns: take(&mut members, &[JOURNAL_TIME], time_of).unwrap_or(now_ns),
            level,
            logger: take(&mut members, &["_SYSTEMD_UNIT"], text_of).unwrap_or_default(),
            msg: take(&mut members, &["MESSAGE"], message).unwrap_or_default(),
            service: take(&mut members, &["SYSLOG_IDENTIFIER", "_COMM"], text_of)
                .unwrap_or_default(),
            attrs: members,
            ..Self::default()
        }
    }

    /// Normalizes a CloudEvent: `type` becomes the logger and `source` the service.
    fn of_cloud_event(mut members: Map<String, Value>, now_ns: i64) -> Self {
        let mut event = Self {
            ts_ns: take(&mut members, &["time"], time_of).unwrap_or(now_ns),
            level: take_level(&mut members),
            logger: take(&mut members, &["type"], text_of).unwrap_or_default(),
            service: take(&mut members, &["source"], text_of).unwrap_or_default(),
            ..Self::default()
        };
        if let Some(Value::String(_)) = members.get("data") {
            event.msg = take(&mut members, &["data"], text_of).unwrap_or_default();
        }
        event.attrs = members;
        event
    }

    /// Serializes the event as a record value.
    pub fn into_json(self) -> Value {
        let known = Level::of_name(&self.level).map(|level| level.name().to_owned());
        let level = match known {
            Some(name) => name,
            None if self.level.is_empty() => Level::Info.name().to_owned(),
            None => self.level.to_lowercase(),
        };
        let mut members = Map::with_capacity(7);
        members.insert("ts".to_owned(), time::text(self.ts_ns).into());
        members.insert("level".to_owned(), level.into());
        for (name, text) in [
            ("logger", self.logger),
            ("msg", self.msg),
            ("service", self.service),
            ("trace_id", self.trace_id),
            ("span_id", self.span_id),
        ] {
            if !text.is_empty() {
                members.insert(name.to_owned(), text.into());
            }
        }
        if !self.attrs.is_empty() {
            members.insert("attrs".to_owned(), self.attrs.into());
        }
        members.into()
    }

    /// Converts the event to an [`Item`]. The record timestamp is the event time if that is
    /// plausible, otherwise `now_ms`.
    pub fn into_item(self, now_ms: i64) -> Item {
        let at_ms = self.ts_ns.div_euclid(1_000_000);
        let is_right = (now_ms - BEHIND_MS..=now_ms + AHEAD_MS).contains(&at_ms);
        let level = self.level.to_lowercase();
        let timestamp_ms = if is_right { at_ms } else { now_ms };
        Item { level, ..Item::new(self.into_json(), timestamp_ms) }
    }
}

/// Removes and returns the first field in `names` that `read` can parse.
fn take<T>(
    members: &mut Map<String, Value>,
    names: &[&str],
    read: fn(&Value) -> Option<T>,
) -> Option<T> {
    names.iter().find_map(|name| {
        let found = read(members.get(*name)?)?;
        members.shift_remove(*name);
        Some(found)
    })
}

/// Removes and returns the log level. The field's name decides how a numeric level is interpreted.
fn take_level(members: &mut Map<String, Value>) -> String {
    let number = |value: &Value| {
        value.as_i64().or_else(|| value.as_str().and_then(|digits| digits.trim().parse().ok()))
    };
    let python = members.shift_remove("levelno").as_ref().and_then(number);
    let open_telemetry =
        ["severityNumber", "severity_number"].iter().find_map(|name| members.shift_remove(*name));
    for name in LEVELS {
        let level = match members.get(name) {
            Some(Value::String(text)) if !text.trim().is_empty() => text.trim().to_owned(),
            Some(value @ Value::Number(_)) => match number(value) {
                Some(number) => Level::of_bunyan(number).name().to_owned(),
                None => continue,
            },
            _ => continue,
        };
        members.shift_remove(name);
        return level;
    }
    let python = python.map(Level::of_python);
    let level = python.or_else(|| Level::of_open_telemetry(number(&open_telemetry?)?));
    level.map_or_else(String::new, |level| level.name().to_owned())
}

fn time_of(value: &Value) -> Option<i64> {
    match value {
        Value::String(text) => time::of_text(text),
        Value::Number(number) => {
            number.as_i64().map(time::of_whole).or_else(|| time::of_real(number.as_f64()?))
        }
        _ => None,
    }
}

fn text_of(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

/// Reads a string, or an object with only a `name` field, as in the Elastic Common Schema.
fn name_of(value: &Value) -> Option<String> {
    match value {
        Value::Object(members) if members.len() == 1 => text_of(members.get("name")?),
        other => text_of(other),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// 2025-06-24T12:00:00Z
    const NOON: i64 = 1_750_766_400_000_000_000;

    fn read(value: Value) -> Value {
        Event::of_json(value, NOON).into_json()
    }

    #[test]
    fn the_usual_libraries_mean_the_same() {
        let expected = json!({
            "ts": "2025-06-24T12:00:01.000Z", "level": "warn", "logger": "shop.cart", "msg": "slow",
            "attrs": { "ms": 7 }
        });
        for (library, sent) in [
            (
                "log4j",
                json!({ "@timestamp": "2025-06-24T12:00:01Z", "log.level": "WARN", "log.logger": "shop.cart", "message": "slow", "ms": 7 }),
            ),
            (
                "python",
                json!({ "created": 1_750_766_401.0, "levelname": "WARNING", "levelno": 30, "name": "shop.cart", "msg": "slow", "ms": 7 }),
            ),
            (
                "bunyan",
                json!({ "time": 1_750_766_401_000_i64, "level": 40, "logger": "shop.cart", "msg": "slow", "ms": 7 }),
            ),
            (
                "tracing",
                json!({ "timestamp": "2025-06-24T12:00:01.000000Z", "level": "WARN", "target": "shop.cart", "message": "slow", "attributes": { "ms": 7 } }),
            ),
            ("itself", expected.clone()),
        ] {
            assert_eq!(read(sent), expected, "{library}");
        }
    }

    #[test]
    fn cloud_events_keep_all_they_say() {
        let sent = json!({
            "specversion": "1.0", "id": "7", "source": "/shop", "type": "order.made",
            "time": "2025-06-24T12:00:01Z", "data": { "total": 5 }
        });
        assert_eq!(
            read(sent),
            json!({
                "ts": "2025-06-24T12:00:01.000Z", "level": "info", "logger": "order.made",
                "service": "/shop", "attrs": { "specversion": "1.0", "id": "7", "data": { "total": 5 } }
            })
        );
    }

    #[test]
    fn what_does_not_read_as_its_name_says_stays_an_attribute() {
        assert_eq!(
            read(
                json!({ "time": "soon", "level": { "deep": 1 }, "message": ["a"], "name": "anna" })
            ),
            json!({
                "ts": "2025-06-24T12:00:00.000Z", "level": "info",
                "attrs": { "time": "soon", "level": { "deep": 1 }, "message": ["a"], "name": "anna" }
            })
        );
        assert_eq!(read(json!("text"))["msg"], "text");
        assert_eq!(read(json!([1]))["msg"], "[1]");
        assert_eq!(read(json!({ "level": "AUDIT" }))["level"], "audit");
    }

    #[test]
    fn a_record_has_the_time_of_its_event_unless_a_clock_is_wrong() {
        let now_ms = NOON / 1_000_000;
        let at =
            |ts: &str| Event::of_json(json!({ "ts": ts }), NOON).into_item(now_ms).timestamp_ms;
        assert_eq!(at("2025-06-24T11:00:00Z"), now_ms - 3_600_000);
        for wrong in ["1970-01-01T00:00:00Z", "2031-01-01T00:00:00Z"] {
            assert_eq!(at(wrong), now_ms, "{wrong}");
        }
    }
}
