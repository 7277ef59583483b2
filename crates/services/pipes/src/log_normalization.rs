//! Normalizes log events to one format: `ts`, `level`, `logger`, `msg`, `service`, `trace_id`,
//! `span_id` and `attrs`.
//!
//! Unknown fields, and known fields that cannot be parsed, are kept in `attrs` under their original
//! names.

use serde_json::{Map, Value};

use crate::colours::without_colours;
use crate::log_level::{Level, LevelScale, SEVERITIES};
use crate::pipe_record::Item;
use crate::timestamps;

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
    /// The name of the application that logged the event.
    pub service: String,
    /// The distributed tracing trace ID of the log event.
    pub trace_id: String,
    /// The distributed tracing span ID of the log event.
    pub span_id: String,
    /// The log event's remaining fields, which have no dedicated field in the normalized form.
    pub attrs: Map<String, Value>,
}

/// How far in the future a record timestamp may be. Brokers reject timestamps that are too far
/// ahead, and client clocks may be wrong.
const AHEAD_MS: i64 = 60_000;

/// How old a record timestamp may be. Retention might delete older records immediately.
const BEHIND_MS: i64 = 24 * 3_600_000;

/// The names that logging libraries use for the timestamp field, in order of preference.
pub(crate) const TIMES: [&str; 8] =
    ["ts", "time", "timestamp", "@timestamp", "datetime", "eventTime", "created", "date"];
const LEVELS: [&str; 7] =
    ["level", "severity", "levelname", "log.level", "severityText", "severitytext", "lvl"];
/// Where the JSON of ECS, Monolog, Serilog, .NET, PostgreSQL, Loguru, hclog and Logstash has the
/// level's name.
const OTHER_LEVELS: [(&str, &str); 11] = [
    ("log", "/level"),
    ("level_name", ""),
    ("levelName", ""),
    ("@l", ""),
    ("Level", ""),
    ("LogLevel", ""),
    ("error_severity", ""),
    ("record", "/level/name"),
    ("@level", ""),
    ("@fields", "/level"),
    ("@fields", "/lvl"),
];
/// Attributes of Python's `LogRecord` that no logger for Node.js writes.
const PYTHON_FIELDS: [&str; 8] = [
    "asctime",
    "created",
    "exc_info",
    "funcName",
    "lineno",
    "pathname",
    "processName",
    "threadName",
];
const SEVERITY_NUMBERS: [&str; 2] = ["severityNumber", "severity_number"];
pub(crate) const LOGGERS: [&str; 5] =
    ["logger", "logger_name", "loggerName", "log.logger", "target"];
const MESSAGES: [&str; 4] = ["message", "msg", "body", "text"];
pub(crate) const SERVICES: [&str; 4] = ["service", "service.name", "service_name", "application"];
pub(crate) const TRACES: [&str; 4] = ["trace_id", "traceId", "trace.id", "traceid"];
pub(crate) const SPANS: [&str; 4] = ["span_id", "spanId", "span.id", "spanid"];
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
        Self::of_json_scaled(value, now_ns, LevelScale::Auto)
    }

    /// Like [`Self::of_json`], but interprets numeric log levels according to `scale`.
    pub fn of_json_scaled(value: Value, now_ns: i64, scale: LevelScale) -> Self {
        let mut fields = match value {
            Value::Object(fields) => fields,
            Value::String(text) => return Self::of_text(text, now_ns),
            other => return Self::of_text(other.to_string(), now_ns),
        };
        if fields.contains_key("specversion") {
            return Self::of_cloud_event(fields, now_ns, scale);
        }
        if fields.contains_key(JOURNAL_TIME) {
            return Self::of_journal(fields, now_ns, scale);
        }
        let mut event = Self { ts_ns: now_ns, ..Self::default() };
        // Detect Python's format before `take_level` removes `levelname`.
        let is_python = fields.contains_key("levelname");
        event.level = take_level(&mut fields, scale);
        event.ts_ns = take(&mut fields, &TIMES, time_of).unwrap_or(now_ns);
        event.logger = take(&mut fields, &LOGGERS, text_of).unwrap_or_default();
        if is_python && event.logger.is_empty() {
            event.logger = take(&mut fields, &["name"], text_of).unwrap_or_default();
        }
        event.msg = take(&mut fields, &MESSAGES, text_of).unwrap_or_default();
        event.service = take(&mut fields, &SERVICES, name_of).unwrap_or_default();
        event.trace_id = take(&mut fields, &TRACES, text_of).unwrap_or_default();
        event.span_id = take(&mut fields, &SPANS, text_of).unwrap_or_default();
        for name in MORE {
            if fields.get(name).is_some_and(Value::is_object)
                && let Some(Value::Object(more)) = fields.shift_remove(name)
            {
                event.attrs.extend(more);
            }
        }
        event.attrs.extend(fields);
        event
    }

    /// Returns the log level of a JSON event without the cost of normalizing it with
    /// [`Self::of_json`]. Returns `None` if the level cannot be found that way.
    pub fn level_of(value: &Value) -> Option<&str> {
        let level = LEVELS.iter().find_map(|name| value.get(name))?.as_str()?.trim();
        let is_name =
            level.is_ascii() && level.starts_with(char::is_alphabetic) && !level.contains('[');
        let has_number = SEVERITY_NUMBERS.iter().any(|name| value.get(name).is_some());
        (is_name && !has_number).then_some(level)
    }

    /// Normalizes `journalctl -o json` output, which encodes numbers as strings and binary text as
    /// byte arrays.
    fn of_journal(mut fields: Map<String, Value>, now_ns: i64, scale: LevelScale) -> Self {
        let severity =
            |value: &Value| SEVERITIES.get(text_of(value)?.parse::<usize>().ok()?).copied();
        let message = |value: &Value| {
            let Value::Array(bytes) = value else { return text_of(value) };
            let bytes = bytes.iter().map(|byte| u8::try_from(byte.as_u64()?).ok());
            Some(
                crate::pipe_record::lossless_text(&bytes.collect::<Option<Vec<u8>>>()?)
                    .into_owned(),
            )
        };
        let mut level = take_level(&mut fields, scale);
        if level.is_empty() {
            level += take(&mut fields, &["PRIORITY"], severity).unwrap_or_default();
        }
        Self {
            ts_ns: take(&mut fields, &[JOURNAL_TIME], time_of).unwrap_or(now_ns),
            level,
            logger: take(&mut fields, &["_SYSTEMD_UNIT"], text_of).unwrap_or_default(),
            msg: take(&mut fields, &["MESSAGE"], message).unwrap_or_default(),
            service: take(&mut fields, &["SYSLOG_IDENTIFIER", "_COMM"], text_of)
                .unwrap_or_default(),
            attrs: fields,
            ..Self::default()
        }
    }

    /// Normalizes a CloudEvent: `type` becomes the logger and `source` the service.
    fn of_cloud_event(mut fields: Map<String, Value>, now_ns: i64, scale: LevelScale) -> Self {
        let mut event = Self {
            ts_ns: take(&mut fields, &["time"], time_of).unwrap_or(now_ns),
            level: take_level(&mut fields, scale),
            logger: take(&mut fields, &["type"], text_of).unwrap_or_default(),
            service: take(&mut fields, &["source"], text_of).unwrap_or_default(),
            ..Self::default()
        };
        if let Some(Value::String(_)) = fields.get("data") {
            event.msg = take(&mut fields, &["data"], text_of).unwrap_or_default();
        }
        event.attrs = fields;
        event
    }

    /// Serializes the event as a record value.
    pub fn into_json(mut self) -> Value {
        let known = Level::of_name(&self.level).map(|level| level.name().to_owned());
        let level = match known {
            Some(name) => name,
            None if self.level.is_empty() => Level::Info.name().to_owned(),
            None => self.level.to_lowercase(),
        };
        let mut fields = Map::with_capacity(7);
        fields.insert("ts".to_owned(), timestamps::text(self.ts_ns).into());
        fields.insert("level".to_owned(), level.into());
        fields.extend(self.take_texts().map(|(name, text)| (name.to_owned(), Value::String(text))));
        if !self.attrs.is_empty() {
            fields.insert("attrs".to_owned(), self.attrs.into());
        }
        fields.into()
    }

    /// Removes the optional fields that have a value, in the order of the record.
    pub(crate) fn take_texts(&mut self) -> impl Iterator<Item = (&'static str, String)> {
        let texts = [
            ("logger", &mut self.logger),
            ("msg", &mut self.msg),
            ("service", &mut self.service),
            ("trace_id", &mut self.trace_id),
            ("span_id", &mut self.span_id),
        ];
        texts
            .into_iter()
            .filter(|(_, text)| !text.is_empty())
            .map(|(name, text)| (name, std::mem::take(text)))
    }

    /// Converts the event to an [`Item`]. The record timestamp is the event time if that is
    /// plausible, otherwise `now_ms`.
    pub fn into_item(self, now_ms: i64) -> Item {
        let level = self.level.to_lowercase();
        let timestamp_ms = record_timestamp_ms(self.ts_ns, now_ms);
        Item { level, ..Item::new(self.into_json(), timestamp_ms) }
    }
}

/// The record timestamp of an event: its time if that is plausible, otherwise `now_ms`.
pub(crate) fn record_timestamp_ms(ts_ns: i64, now_ms: i64) -> i64 {
    let at_ms = ts_ns.div_euclid(1_000_000);
    if (-BEHIND_MS..=AHEAD_MS).contains(&at_ms.saturating_sub(now_ms)) { at_ms } else { now_ms }
}

/// Finds the first of the field `names` whose value `read` can parse, removes that field from
/// `fields`, and returns the parsed value.
fn take<T>(
    fields: &mut Map<String, Value>,
    names: &[&str],
    read: fn(&Value) -> Option<T>,
) -> Option<T> {
    names.iter().find_map(|name| {
        let found = read(fields.get(*name)?)?;
        fields.shift_remove(*name);
        Some(found)
    })
}

/// Removes and returns the log level. OpenTelemetry's severity number wins over any level field.
fn take_level(fields: &mut Map<String, Value>, scale: LevelScale) -> String {
    let python = take(fields, &["levelno", "level_number"], integer_of).map(Level::of_python);
    let severity = take(fields, &SEVERITY_NUMBERS, integer_of).and_then(Level::of_open_telemetry);
    for name in LEVELS {
        let Some(value) = fields.get(name) else { continue };
        let text = match integer_of(value) {
            // Nextcloud counts from 0 for debug to 4 for fatal, one above zap.
            Some(number @ 0..=4) if scale == LevelScale::Auto && is_nextcloud(fields) => {
                LevelScale::Zap.level(name, number - 1).map(Level::name)
            }
            Some(number) => {
                let is_python =
                    scale == LevelScale::Auto && number >= 10 && is_python(name, fields);
                let scale = if is_python { LevelScale::Python } else { scale };
                let named = || Level::of_name(fields.get("levelname")?.as_str()?);
                let known = named().or(python).or_else(|| other_level(fields));
                known.or_else(|| scale.level(name, number)).map(Level::name)
            }
            None => value.as_str(),
        };
        let text = text.map(without_colours);
        let text = text.as_deref().map(str::trim).filter(|text| !text.is_empty());
        // A field that is unreadable or contradicts the severity number stays an attribute.
        let text = text.filter(|text| severity.is_none() || Level::of_name(text) == severity);
        if let Some(text) = text.map(str::to_owned) {
            fields.shift_remove(name);
            return text;
        }
    }
    severity
        .or(python)
        .or_else(|| other_level(fields))
        .map_or_else(String::new, |level| level.name().to_owned())
}

/// Whether the number in the field `name` is Python's, and so one level above Bunyan's and Pino's.
/// Those write `msg`, and by default `pid`, `hostname` and a `time` in milliseconds.
fn is_python(name: &str, fields: &Map<String, Value>) -> bool {
    let has_any = |names: &[&str]| names.iter().any(|name| fields.contains_key(*name));
    let is_node =
        has_any(&["pid", "hostname", "v"]) || fields.get("time").is_some_and(Value::is_u64);
    let is_small = fields.get(name).and_then(integer_of).is_some_and(|number| number <= 50);
    is_small
        && (has_any(&PYTHON_FIELDS)
            || name != "severity" && !is_node && has_any(&["message", "event", "name", "logger"]))
}

fn is_nextcloud(fields: &Map<String, Value>) -> bool {
    ["reqId", "remoteAddr", "app"].iter().all(|name| fields.contains_key(*name))
}

/// The level in a field that stays an attribute.
fn other_level(fields: &Map<String, Value>) -> Option<Level> {
    let named = |(name, pointer): &(&str, &str)| {
        Level::of_label(&without_colours(fields.get(*name)?.pointer(pointer)?.as_str()?))
    };
    let mongodb = || {
        fields.get("t")?.get("$date")?;
        Level::of_letter(fields.get("s")?.as_str()?.get(..1)?)
    };
    OTHER_LEVELS.iter().find_map(named).or_else(mongodb)
}

fn integer_of(value: &Value) -> Option<i64> {
    value.as_i64().or_else(|| value.as_str()?.trim().parse().ok())
}

fn time_of(value: &Value) -> Option<i64> {
    match value {
        Value::String(text) => timestamps::of_text(text),
        Value::Number(number) => number
            .as_i64()
            .map(timestamps::of_whole)
            .or_else(|| timestamps::of_real(number.as_f64()?)),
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
        Value::Object(fields) if fields.len() == 1 => text_of(fields.get("name")?),
        other => text_of(other),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The time 2025-06-24T12:00:00Z in nanoseconds since the epoch.
    const NOON: i64 = 1_750_766_400_000_000_000;

    fn read(value: Value) -> Value {
        Event::of_json(value, NOON).into_json()
    }

    #[test]
    fn common_logging_libraries_normalize_to_the_same_event() {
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
    fn cloud_events_keep_all_their_fields() {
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
    fn an_unparsable_field_stays_an_attribute() {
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
    fn the_record_timestamp_is_the_event_time_unless_implausible() {
        let now_ms = NOON / 1_000_000;
        let at =
            |ts: &str| Event::of_json(json!({ "ts": ts }), NOON).into_item(now_ms).timestamp_ms;
        assert_eq!(at("2025-06-24T11:00:00Z"), now_ms - 3_600_000);
        for wrong in ["1970-01-01T00:00:00Z", "2031-01-01T00:00:00Z"] {
            assert_eq!(at(wrong), now_ms, "{wrong}");
        }
    }

    #[test]
    fn numeric_error_levels_of_every_scale_normalize_to_error() {
        for (scale, sent) in [
            ("auto", json!({ "level": 3 })),
            ("auto", json!({ "level": "3" })),
            ("auto", json!({ "level": 50 })),
            ("auto", json!({ "severity": 17 })),
            ("auto", json!({ "severityNumber": 17, "severityText": "E" })),
            ("syslog", json!({ "level": 3 })),
            ("otel", json!({ "level": 17 })),
            ("python", json!({ "level": 40 })),
            ("bunyan", json!({ "level": 50 })),
            ("log4j", json!({ "level": 200 })),
            ("slog", json!({ "level": 8 })),
            ("zap", json!({ "level": 2 })),
        ] {
            assert_eq!(Event::level_of(&sent), None, "{sent}");
            let event = Event::of_json_scaled(sent.clone(), NOON, LevelScale::of_name(scale));
            assert_eq!(event.level, "error", "{scale}: {sent}");
        }
    }

    #[test]
    fn numbers_keep_all_their_digits() {
        let attrs =
            r#"{"a":123456789012345678901,"b":1234567890.123456789,"c":51.248178375505404}"#;
        assert_eq!(read(attrs.parse().expect("JSON"))["attrs"].to_string(), attrs);
    }
}
