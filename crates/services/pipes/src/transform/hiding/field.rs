//! The places at which a record can have the field that a `mask` or `remove` names.

use keld_filter::{JsonPath, JsonPathError, PathPattern};
use keld_schemas::Segment;
use regex::Regex;

use crate::log_normalization::{LOGGERS, SERVICES, SPANS, TRACES};
use crate::transform::{Action, Transform};

/// The fields of a change event and of Kafka Connect's wrapper, which are no columns.
const ENVELOPE_FIELDS: [&str; 10] = [
    "op",
    "before",
    "after",
    "source",
    "ts_ms",
    "ts_us",
    "ts_ns",
    "transaction",
    "schema",
    "payload",
];

/// The fields of a log event.
const EVENT_FIELDS: [&str; 8] =
    ["ts", "level", "logger", "msg", "service", "trace_id", "span_id", "attrs"];

/// A path as its parts, each `.NAME` without quotes, `[N]` or `[]`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct FieldPath(Vec<String>);

/// One path of a `mask` or `remove`, with the other places of its value.
#[derive(Clone, Debug)]
pub(super) struct HiddenField {
    written: FieldPath,
    pub(super) path: PathPattern,
    /// The same column in `before`.
    pub(super) in_before: Vec<PathPattern>,
    /// The same column in `after`, if the record is a change event.
    pub(super) in_after: Vec<PathPattern>,
    /// The columns that the path means if a change event has no such field.
    pub(super) as_columns: Vec<PathPattern>,
    /// The fields that the path means if a log event has no such field.
    pub(super) in_log_event: Vec<PathPattern>,
    /// The field in a key that is a JSON object.
    pub(super) in_key: Vec<PathPattern>,
    /// Whether the whole key was taken from the field.
    pub(super) is_key: bool,
    /// Finds the field in a text that has not been parsed.
    pub(super) in_text: Option<Regex>,
    /// Every path that the value has had, or may have.
    pub(super) paths: Vec<FieldPath>,
    /// The last field name of each of `paths`.
    pub(super) names: Vec<String>,
    /// The indexes of the `parse` transforms that can set the field.
    pub(super) parse_steps: Vec<usize>,
}

impl FieldPath {
    pub(super) fn field(name: &str) -> Self {
        Self(vec![format!(".{name}")])
    }

    pub(super) fn of(path: &JsonPath) -> Self {
        let part = |segment: &Segment| match segment {
            Segment::Field(name) => format!(".{name}"),
            Segment::Item(index) => format!("[{index}]"),
        };
        Self(path.segments().iter().map(part).collect())
    }

    /// Splits a text that [`PathPattern::parse`] has accepted.
    fn split(mut text: &str) -> Self {
        let mut parts = Vec::new();
        loop {
            let (part, rest) = if let Some(field) = text.strip_prefix('.') {
                let (name, rest) = match field.split_at_checked(1) {
                    Some((quote @ ("\"" | "'"), inner)) => {
                        inner.split_once(quote).unwrap_or((inner, ""))
                    }
                    _ => field.split_at(field.find(['.', '[']).unwrap_or(field.len())),
                };
                (format!(".{name}"), rest)
            } else if let Some((index, rest)) = text.split_once(']') {
                (format!("{}]", index.trim_end_matches('*')), rest)
            } else {
                return Self(parts);
            };
            parts.push(part);
            text = rest;
        }
    }

    fn pattern(&self) -> Option<PathPattern> {
        let written = |part: &String| match part.strip_prefix('.') {
            Some(name) if !name.contains('"') => format!(".\"{name}\""),
            Some(name) if !name.contains('\'') => format!(".'{name}'"),
            _ => part.clone(),
        };
        PathPattern::parse(&self.0.iter().map(written).collect::<String>()).ok()
    }

    fn name(&self, index: usize) -> Option<&str> {
        self.0.get(index)?.strip_prefix('.')
    }

    fn last_name(&self) -> Option<&str> {
        self.0.iter().rev().find_map(|part| part.strip_prefix('.'))
    }

    /// The rest of the path, if it leads into `parent`.
    fn within(&self, parent: &Self) -> Option<Self> {
        let rest = self.0.strip_prefix(&parent.0[..]).filter(|rest| !rest.is_empty())?;
        Some(Self(rest.to_vec()))
    }

    fn within_field(&self, name: &str) -> Option<Self> {
        self.within(&Self::field(name))
    }

    fn under(&self, name: &str) -> Self {
        Self([&Self::field(name).0[..], &self.0].concat())
    }

    /// The path after the field `from` has moved to `to`.
    fn moved(&self, from: &JsonPath, to: &JsonPath) -> Option<Self> {
        let rest = self.0.strip_prefix(&Self::of(from).0[..])?;
        Some(Self([&Self::of(to).0[..], rest].concat()))
    }

    /// The path, and those that its value had before the `rename` transforms among `earlier`.
    pub(super) fn with_earlier_names(self, earlier: &[Transform]) -> Vec<Self> {
        let mut paths = vec![self];
        for (from, to) in renames(earlier).rev() {
            let former = paths.last().and_then(|path| path.moved(to, from));
            paths.extend(former);
        }
        paths
    }

    /// The path, and the one to which the `rename` transforms among `earlier` have moved its value.
    fn with_later_name(self, earlier: &[Transform]) -> Vec<Self> {
        let follow = |path: Self, (from, to)| path.moved(from, to).unwrap_or(path);
        let mut paths = vec![renames(earlier).fold(self.clone(), follow), self];
        paths.dedup();
        paths
    }

    /// The paths at which a source puts the field that the sender had at this path.
    fn in_log_event(&self, has_pattern: bool) -> Vec<Self> {
        let Some(name) = self.name(0).filter(|name| !EVENT_FIELDS.contains(name)) else {
            return Vec::new();
        };
        // `body`, `text` and `target` are more often attributes, whose absence must not hide another
        // field whole.
        let own = match name {
            _ if self.0.len() > 1 => None,
            "message" => Some("msg"),
            "body" | "text" => has_pattern.then_some("msg"),
            "target" => None,
            _ if LOGGERS.contains(&name) => Some("logger"),
            _ if SERVICES.contains(&name) => Some("service"),
            _ if TRACES.contains(&name) => Some("trace_id"),
            _ if SPANS.contains(&name) => Some("span_id"),
            _ => None,
        };
        let attribute = self.within_field("attributes").unwrap_or_else(|| self.clone());
        std::iter::once(attribute.under("attrs")).chain(own.map(Self::field)).collect()
    }
}

impl HiddenField {
    pub(super) fn parse(text: &str, has_pattern: bool) -> Result<Self, JsonPathError> {
        let path = PathPattern::parse(text)?;
        let mut field = Self {
            written: FieldPath::split(text),
            in_text: path.last_field().and_then(field_in_text),
            path,
            in_before: Vec::new(),
            in_after: Vec::new(),
            as_columns: Vec::new(),
            in_log_event: Vec::new(),
            in_key: Vec::new(),
            is_key: false,
            paths: Vec::new(),
            names: Vec::new(),
            parse_steps: Vec::new(),
        };
        field.link(&[], &[], has_pattern);
        Ok(field)
    }

    /// Finds the places, given the `earlier` transforms and the paths of the field that is the key.
    pub(super) fn link(&mut self, earlier: &[Transform], key: &[FieldPath], has_pattern: bool) {
        let mut paths = self.written.clone().with_earlier_names(earlier);
        let (mut in_before, mut in_after, mut in_key) = (Vec::new(), Vec::new(), Vec::new());
        for path in &paths {
            let path = path.within_field("payload").unwrap_or_else(|| path.clone());
            if let Some(column) = path.within_field("after") {
                in_before.extend(column.under("before").with_later_name(earlier));
                in_key.push(column);
            } else if let Some(column) = path.within_field("before") {
                in_after.extend(column.under("after").with_later_name(earlier));
                in_key.push(column);
            } else if path.name(0).is_some_and(|name| !ENVELOPE_FIELDS.contains(&name)) {
                in_key.push(path);
            }
        }

        let is_column = self.written.name(0).is_some_and(|it| !ENVELOPE_FIELDS.contains(&it));
        let images = ["after", "before"].into_iter().filter(|_| is_column);
        let as_columns: Vec<_> = images.map(|image| self.written.under(image)).collect();
        let in_log_event = self.written.in_log_event(has_pattern);
        paths.extend([&in_before[..], &in_after, &as_columns, &in_log_event].concat());

        self.is_key = paths.iter().any(|path| key.contains(path));
        for parent in key {
            in_key.extend(paths.iter().filter_map(|path| path.within(parent)));
        }
        in_key.dedup();

        let sets_field = |step: &Transform| {
            let Action::Parse(parse) = &step.action else { return false };
            paths.iter().any(|path| match (path.name(0), path.name(1)) {
                (Some("attrs"), name) => parse.can_set_attribute(name),
                (name, _) => name.is_some_and(|name| parse.can_set_own_field(name)),
            })
        };
        let steps = earlier.iter().enumerate().filter(|(_, step)| sets_field(step));
        self.parse_steps = steps.map(|(index, _)| index).collect();

        let patterns = |paths: &[FieldPath]| -> Vec<PathPattern> {
            paths.iter().filter_map(FieldPath::pattern).collect()
        };
        self.in_before = patterns(&in_before);
        self.in_after = patterns(&in_after);
        self.as_columns = patterns(&as_columns);
        self.in_log_event = patterns(&in_log_event);
        self.in_key = patterns(&in_key);
        self.names = paths.iter().filter_map(FieldPath::last_name).map(str::to_owned).collect();
        self.names.dedup();
        self.paths = paths;
    }

    /// Whether the value is the column `name` of the row after the `later` transforms.
    pub(super) fn becomes_column(&self, name: &str, later: &[Transform]) -> bool {
        let follow = |path: FieldPath, (from, to)| path.moved(from, to).unwrap_or(path);
        let path = renames(later).fold(self.written.clone(), follow);
        let within = |path: FieldPath, parent| path.within_field(parent).unwrap_or(path);
        let column = ["payload", "after", "before"].into_iter().fold(path, within);
        column.0.len() == 1 && column.name(0).is_some_and(|it| it.eq_ignore_ascii_case(name))
    }

    pub(super) fn has_name(&self, names: &[&str]) -> bool {
        self.names.iter().any(|name| names.contains(&name.as_str()))
    }

    /// Whether the path is that of a log event's time, level, logger or service, which a message
    /// may mention without having been their source.
    pub(super) fn describes_event(&self) -> bool {
        matches!(self.written.name(0), Some("ts" | "level" | "logger" | "service"))
    }
}

fn renames(steps: &[Transform]) -> impl DoubleEndedIterator<Item = (&JsonPath, &JsonPath)> {
    steps.iter().filter_map(|step| match &step.action {
        Action::Rename { from, to } => Some((from, to)),
        _ => None,
    })
}

/// Finds the field `name` in malformed JSON, also in single quotes as Python prints it. The value
/// extends to the next quote, and an array or an object to the end of the line.
fn field_in_text(name: &str) -> Option<Regex> {
    let name = regex::escape(name);
    let in_text = format!(
        r#"(["']{name}["']\s*:\s*)([\[{{].*)|(["']{name}["']\s*:\s*')((?:[^'\\]|\\.)*)|(["']{name}["']\s*:\s*"?)((?:[^"\\]|\\.)*)"#
    );
    // Also finds it in JSON that is escaped inside a string, and in logfmt's `name=value`.
    let in_text = format!(
        r#"{in_text}|(\\"{name}\\"\s*:\s*(?:\\")?)([^"\\]*)|(\b{name}=")((?:[^"\\]|\\.)*)|(\b{name}=')([^']*)|(\b{name}=)(\S*)"#
    );
    Regex::new(&in_text).ok()
}
