//! Moves the parts of a line into an event's fields.

use serde_json::{Map, Value};

use crate::colours::without_colours;
use crate::csv_conversion::inferred;
use crate::log_layout::access::{AccessLine, AccessValue};
use crate::log_layout::dates::{LogZone, zone_offsets};
use crate::log_layout::header::Header;
use crate::log_layout::key_values::unquoted;
use crate::log_layout::{levels, times};
use crate::log_level::Level;
use crate::log_normalization::{Event, SPANS, TIMES, TRACES};
use crate::pipe_record::DecimalMark;

/// The attributes of a request in an access log, with the file's name.
const REQUEST_FIELDS: usize = 12;

/// Further names of the time. A slash leads into an object.
const OTHER_TIMES: [&str; 10] = [
    "@t",
    "t",
    "Timestamp",
    "asctime",
    "timeMillis",
    "time_local",
    "time_iso8601",
    "StartUTC",
    "record/time/timestamp",
    "datetime/date",
];
/// The last resort is the first field whose [`letters`] have such an ending, as `EdgeStartTimestamp` does.
const TIME_ENDINGS: [&str; 8] = [
    "timestamp",
    "startedat",
    "loggedat",
    "starttime",
    "eventtime",
    "logtime",
    "timeunixnano",
    "timegenerated",
];
/// The [`letters`] of the names of the level.
const LEVEL_NAMES: [&str; 5] = ["level", "levelname", "loglevel", "severity", "severitytext"];
const OTHER_LOGGERS: [&str; 5] =
    ["log/logger", "@module", "SourceContext", "Category", "record/name"];
const OTHER_MESSAGES: [&str; 8] = [
    "@m",
    "@mt",
    "Message",
    "RenderedMessage",
    "MessageTemplate",
    "fields/message",
    "@message",
    "@fields/msg",
];

/// The fields of a logfmt line. An unquoted number or boolean gets its type, and a repeated key a
/// suffix.
pub(super) fn of_pairs(pairs: &[(&str, &str)]) -> Map<String, Value> {
    let mut fields = Map::with_capacity(pairs.len());
    for (index, (key, text)) in pairs.iter().enumerate() {
        let value = inferred(text, DecimalMark::Point).unwrap_or_else(|| unquoted(text).into());
        let is_repeated = fields.contains_key(*key);
        fields
            .insert(if is_repeated { format!("{key}_{index}") } else { (*key).to_owned() }, value);
    }
    fields
}

/// Finds the time among `fields`. A field with one of the usual names is left for
/// [`Event::of_json`] to remove.
pub(super) fn take_time(
    fields: &mut Map<String, Value>,
    zone: &LogZone,
    now_ns: i64,
) -> Option<i64> {
    let parse = |value: &Value| match value {
        Value::String(text) => times::of_field(text, zone, now_ns),
        Value::Number(number) => times::of_field(&number.to_string(), zone, now_ns),
        _ => None,
    };
    // `date` and `time` may be the application's data, so a complete timestamp under a usual name
    // wins over them.
    let pair = date_and_time(fields, zone, now_ns);
    let parse = |value: &Value| parse(value).filter(|_| pair.is_none() || !is_time_of_day(value));
    let log4j = || {
        let instant = fields.get("instant")?;
        let seconds = instant.get("epochSecond")?.as_i64()?;
        seconds.checked_mul(1_000_000_000)?.checked_add(instant.get("nanoOfSecond")?.as_i64()?)
    };

    let usual = || TIMES.iter().find_map(|name| parse(fields.get(*name)?));
    let found = usual().or_else(log4j);
    let found = found.or_else(|| OTHER_TIMES.iter().find_map(|path| take(fields, path, parse)));
    let found = found.or_else(|| values_named(fields, &["time", "timestamp"]).find_map(parse));
    found.or(pair.flatten()).or_else(|| {
        fields.iter().find_map(|(name, value)| {
            let name: String = letters(name).collect();
            TIME_ENDINGS.iter().any(|it| name.ends_with(it)).then(|| parse(value))?
        })
    })
}

pub(super) fn take_mongodb_time(
    fields: &mut Map<String, Value>,
    zone: &LogZone,
    now_ns: i64,
) -> Option<i64> {
    take(fields, "t/$date", |value| {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        times::of_field(&text, zone, now_ns)
    })
}

/// The time in the fields `date` and `time`. Firewalls write its zone in a third field. The inner
/// value is `None` if that has an abbreviation whose meaning is unknown.
fn date_and_time(fields: &Map<String, Value>, zone: &LogZone, now_ns: i64) -> Option<Option<i64>> {
    let text = |names: &'static [&'static str]| values_named(fields, names).find_map(Value::as_str);
    let local = format!("{} {}", text(&["date"])?, text(&["time"])?);
    let stated = text(&["tz", "timezone"]);
    let time = stated.and_then(|it| times::of_field(&format!("{local} {it}"), zone, now_ns));
    if stated.is_some_and(|it| zone_offsets(it).len() > 1) {
        return Some(time);
    }
    time.or_else(|| times::of_field(&local, zone, now_ns)).map(Some)
}

/// A field's name in a form that is the same for `log_level`, `logLevel` and `LOG-LEVEL`.
fn letters(name: &str) -> impl Iterator<Item = char> {
    name.chars().filter(|it| !matches!(it, '_' | '-')).map(|it| it.to_ascii_lowercase())
}

/// The values of the fields whose [`letters`] are among `names`.
fn values_named<'a>(
    fields: &'a Map<String, Value>,
    names: &'static [&'static str],
) -> impl Iterator<Item = &'a Value> {
    fields
        .iter()
        .filter(move |(name, _)| names.iter().any(|it| letters(name).eq(it.chars())))
        .map(|(_, value)| value)
}

/// Whether `value` starts with an hour, and so has no date.
fn is_time_of_day(value: &Value) -> bool {
    value
        .as_str()
        .and_then(|text| text.trim().split_once(':'))
        .is_some_and(|(hour, _)| hour.len() <= 2)
}

/// Fills the fields that [`Event::of_json`] leaves empty, from the names that other loggers use.
pub(super) fn complete(event: &mut Event) {
    let Event { logger, msg, service, trace_id, span_id, attrs, level, .. } = event;
    let names: [(&mut String, &[&str]); 5] = [
        (logger, &OTHER_LOGGERS),
        (msg, &OTHER_MESSAGES),
        (service, &["service/name"]),
        (trace_id, &["trace/id", "@tr"]),
        (span_id, &["span/id", "@sp"]),
    ];
    let text = |value: &Value| value.as_str().map(str::to_owned);
    for (field, paths) in names.into_iter().filter(|(field, _)| field.is_empty()) {
        *field = paths.iter().find_map(|path| take(attrs, path, text)).unwrap_or_default();
    }

    // Only in Monolog's records is a `channel` the logger.
    if event.logger.is_empty() && attrs.contains_key("level_name") {
        event.logger = take(attrs, "channel", text).unwrap_or_default();
    }

    if level.is_empty() {
        // One of several may be a setting that the line reports, so the highest wins.
        let stated = values_named(attrs, &LEVEL_NAMES)
            .filter_map(|it| Level::of_label(&without_colours(it.as_str()?)));
        stated.max().map_or("", Level::name).clone_into(level);
    }
    if let Some(known) = levels::of_field(level).filter(|_| Level::of_name(level).is_none()) {
        known.name().clone_into(level);
    }
}

/// Removes the value at `path` if `read` accepts it, and each object that this leaves empty.
fn take<T>(
    fields: &mut Map<String, Value>,
    path: &str,
    read: impl Fn(&Value) -> Option<T>,
) -> Option<T> {
    let Some((name, rest)) = path.split_once('/') else {
        let found = read(fields.get(path)?)?;
        fields.shift_remove(path);
        return Some(found);
    };

    let inner = fields.get_mut(name)?.as_object_mut()?;
    let found = take(inner, rest, read)?;
    if inner.is_empty() {
        fields.shift_remove(name);
    }
    Some(found)
}

pub(super) fn add_request(event: &mut Event, access: &AccessLine<'_>) {
    access.message().clone_into(&mut event.msg);
    event.attrs = Map::with_capacity(REQUEST_FIELDS);
    access.fields(|name, value| {
        let value = match value {
            AccessValue::Text(text) => Value::from(text),
            AccessValue::Number(number) => Value::from(number),
        };
        event.attrs.insert(name.to_owned(), value);
    });
}

pub(super) fn add_header(event: &mut Event, header: &Header<'_>) {
    header.logger.clone_into(&mut event.logger);
    header.program.clone_into(&mut event.service);
    header.message.clone_into(&mut event.msg);

    let context = header.context.join(" ");
    for (key, value) in context.split([' ', ',', '[', ']']).filter_map(|word| word.split_once('='))
    {
        if TRACES.contains(&key) {
            value.clone_into(&mut event.trace_id);
        } else if SPANS.contains(&key) {
            value.clone_into(&mut event.span_id);
        }
    }
    for (name, text) in [("host", header.host), ("pid", header.pid), ("context", &context)] {
        if !text.is_empty() {
            event.attrs.insert(name.to_owned(), text.into());
        }
    }
}
