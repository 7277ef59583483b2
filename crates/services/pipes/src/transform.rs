//! Transforms, each configured by one `step.N` line:
//!
//! ```text
//! typed                               decimals as numbers, times in ISO 8601, bytes in Base64
//! parse access                        take fields out of a line of text
//! filter .level != trace              keep only matching records
//! rename .attrs.uid .attrs.user       move a field
//! project .ts .msg .attrs.user        keep only these fields
//! remove .attrs.password
//! mask .attrs.card keep 4             ************1234
//! mask .msg '[0-9]{12,19}'            mask the matches in a string
//! compute .total = .price * .count    set a field to the value of an expression
//! key .attrs.user                     set the record key, which selects the partition
//! enrich customers by .attrs.user as .attrs.customer [or fail]   look a key up in a topic
//! route payments if .logger ~ '^pay'  set the topic; the last matching route wins
//! class critical if .attrs.total > 1000
//! convert orders-value                serialize with the subject's latest schema
//! ```
//!
//! Conditions have the syntax of `keld consume --where`.

pub(crate) mod changes;
pub(crate) mod hiding;
mod log4j_pattern;
mod mask;
mod match_counts;
mod parse;
mod words;

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use self::hiding::{Hide, HidingDuties};
use self::mask::Mask;
pub use self::match_counts::MatchCounts;
use self::parse::Parse;
use self::words::{first_word, words};
use crate::did_you_mean::did_you_mean;
use crate::error::{ConfigError, InvalidTransform, RecordError};
use crate::expression::{Assignment, parse_assignment};
use crate::log_layout::dates::LogZone;
use crate::lookup_tables::LookupTables;
use crate::pipe_record::{Item, Payload, within_row};
use keld_filter::{Condition, JsonPath};
use keld_schemas::{LogicalType, Node, NodeMut, Readable, TypeTree};

const UNTYPED_TIMESTAMP: &str = "`typed` writes `seconds` and `nanos` without a schema as a \
    timestamp, but they can be a duration: set logical.types=true to leave them unchanged";

/// A parsed transform of a pipe.
#[derive(Clone, Debug)]
pub struct Transform {
    /// The transform as written in the configuration.
    pub text: String,
    action: Action,
    duties: HidingDuties,
    /// Whether the transform first removes Kafka Connect's wrapper.
    unwraps: bool,
}

#[derive(Clone, Debug)]
enum Action {
    Typed,
    Parse(Box<Parse>),
    Filter(Condition),
    Rename { from: JsonPath, to: JsonPath },
    Project(Vec<JsonPath>),
    Hide(Hide),
    Compute(Assignment),
    Key(JsonPath),
    Enrich { topic: String, key: JsonPath, place: JsonPath, is_needed: bool },
    Route { topic: String, when: Option<Condition> },
    Class { name: String, when: Option<Condition> },
    Convert { subject: String },
}

/// The maximum number of transforms in a pipe.
const STEPS_MAX: usize = 100;

const ACTIONS: [&str; 13] = [
    "filter", "rename", "project", "remove", "mask", "compute", "key", "enrich", "route", "class",
    "convert", "typed", "parse",
];

/// A valid `mask` transform, for error messages.
const MASK: &str = r#"mask ."Card Number" keep 4 '[0-9]+'"#;

const BINARY_KEY: &str = "`key` writes the bytes of a decimal: set logical.types=true for digits";

impl Transform {
    /// Parses a transform. The error shows a valid example.
    pub fn parse(text: &str) -> Result<Self, InvalidTransform> {
        let text = text.trim();
        let action = Self::parse_action(text).map_err(InvalidTransform)?;
        Ok(Self { text: text.to_owned(), action, duties: HidingDuties::default(), unwraps: false })
    }

    fn parse_action(text: &str) -> Result<Action, String> {
        let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
        let rest = rest.trim();
        let wrong =
            |example: &str| format!("invalid transform `{text}`: for example, write `{example}`");
        let condition =
            |text: &str| Condition::parse(text, false).map_err(|error| error.to_string());
        let paths = |example: &str| match rest {
            "" => Err(wrong(example)),
            rest => words(rest).map(|word| path(word, &wrong(example))).collect(),
        };
        Ok(match word {
            "typed" if rest.is_empty() => Action::Typed,
            "typed" => return Err(wrong("typed")),
            "parse" => Action::Parse(Box::new(Parse::new(rest).map_err(|reason| {
                format!(
                    "invalid `parse`: {reason}; for example, write `parse log4j '%d %p %c - %m%n'`"
                )
            })?)),
            "filter" if rest.is_empty() => return Err(wrong("filter .level != trace")),
            "filter" => Action::Filter(condition(rest)?),
            "rename" => {
                let mut paths: Vec<JsonPath> = paths("rename .attrs.uid .attrs.user")?;
                match (paths.pop(), paths.pop(), paths.pop()) {
                    (Some(to), Some(from), None) => Action::Rename { from, to },
                    _ => return Err(wrong("rename .attrs.uid .attrs.user")),
                }
            }
            "project" => {
                let paths: Vec<JsonPath> = paths("project .ts .msg .attrs.user")?;
                if paths.iter().any(JsonPath::has_items) {
                    return Err(format!(
                        "`{text}`: `project` keeps only fields, not array elements"
                    ));
                }
                Action::Project(paths)
            }
            "remove" => {
                if rest.is_empty() || !words(rest).all(|word| word.starts_with('.')) {
                    return Err(wrong(r#"remove .attrs.password ."Card Number""#));
                }
                Action::Hide(Hide::new(words(rest), None).map_err(|error| error.to_string())?)
            }
            "mask" => match first_word(rest) {
                (path, arguments) if path.starts_with('.') => {
                    let mask =
                        Mask::parse(arguments).and_then(|it| Ok(Hide::new([path], Some(it))?));
                    Action::Hide(mask.map_err(|error| {
                        format!("invalid transform `{text}`: {error}; for example, write `{MASK}`")
                    })?)
                }
                _ => return Err(wrong(MASK)),
            },
            "compute" => {
                let assignment = parse_assignment(rest).map_err(|reason| {
                    format!(
                        "invalid `compute`: {reason}; for example, write `compute .total = .price * .count`"
                    )
                })?;
                Action::Compute(assignment)
            }
            "enrich" => enrich(rest, &wrong("enrich customers by .attrs.user as .customer"))?,
            "key" => match <[JsonPath; 1]>::try_from(paths("key .attrs.user")?) {
                Ok([path]) => Action::Key(path),
                Err(_) => return Err(wrong("key .attrs.user")),
            },
            "convert" if rest.is_empty() => return Err(wrong("convert orders-value")),
            "convert" => Action::Convert { subject: rest.to_owned() },
            "route" | "class" => {
                let (name, when) = match rest.split_once(" if ") {
                    Some((name, when)) => (name.trim(), Some(condition(when)?)),
                    None => (rest, None),
                };
                if name.is_empty() || name.contains(char::is_whitespace) {
                    let example = "route payments if .logger ~ '^pay'";
                    return Err(wrong(&example.replacen(
                        "route payments",
                        &format!("{word} NAME"),
                        1,
                    )));
                }
                let name = name.to_owned();
                match word {
                    "route" => Action::Route { topic: name, when },
                    _ => Action::Class { name, when },
                }
            }
            _ => {
                return Err(format!(
                    "unknown transform `{word}`: {}",
                    did_you_mean("", word, &ACTIONS)
                ));
            }
        })
    }

    /// Whether the transform rewrites the record's value.
    pub fn changes_value(&self) -> bool {
        !matches!(
            self.action,
            Action::Filter(_) | Action::Key(_) | Action::Route { .. } | Action::Class { .. }
        )
    }

    /// Whether this is `typed`, after which the value is no longer in the form of its schema.
    pub fn is_typed(&self) -> bool {
        matches!(self.action, Action::Typed)
    }

    /// Whether `item` passes untouched. A tombstone must reach the target, or its key would never be
    /// deleted there. `mask` and `remove` examine that key.
    pub fn skips(&self, item: &Item) -> bool {
        matches!(item.value, Payload::Nothing) && self.changes_value() && !self.is_protective()
    }

    /// Whether the transform may put an object at another path, or replace one.
    pub fn moves_fields(&self) -> bool {
        matches!(self.action, Action::Rename { .. } | Action::Enrich { .. })
    }

    /// Whether every number that remains in the value has its path and its unit.
    pub fn keeps_numbers(&self) -> bool {
        !self.changes_value() || self.is_protective() || matches!(self.action, Action::Project(_))
    }

    /// Whether a path in the transform may have the field `name`.
    pub fn has_path_to(&self, name: &str) -> bool {
        let is_name = |letter: char| letter.is_alphanumeric() || letter == '_';
        let mut parts = self.text.split('.').skip(1).map(|it| it.trim_start_matches(['"', '\'']));
        self.subject().is_none()
            && parts.any(|it| it.strip_prefix(name).is_some_and(|rest| !rest.starts_with(is_name)))
    }

    /// Whether a path in the transform starts at a field of Kafka Connect's wrapper.
    fn names_wrapper(&self) -> bool {
        let is_inner = |before: &str| {
            !before.ends_with("value")
                && before.ends_with(|it: char| it.is_alphanumeric() || "_]\"'".contains(it))
        };
        let mut starts = self.text.match_indices(".schema").map(|(at, _)| &self.text[..at]);
        self.has_path_to("payload") || (self.has_path_to("schema") && !starts.all(is_inner))
    }

    /// The path at which `enrich` puts its row.
    pub(crate) fn row_place(&self) -> Option<&JsonPath> {
        if let Action::Enrich { place, .. } = &self.action { Some(place) } else { None }
    }

    /// Whether the transform hides data, so that it is a risk if it matches nothing.
    pub fn is_protective(&self) -> bool {
        matches!(self.action, Action::Hide(_))
    }

    /// A warning about a transform that is valid, but probably not what was meant.
    pub fn warning(&self) -> Option<String> {
        let pattern = self.as_hide()?.mask()?.doubtful_pattern()?;
        Some(format!(
            "`{}` masks only the matches of `{pattern}`; put a pattern in single quotes, and write \
             a field name with spaces as .\"Card Number\"",
            self.text
        ))
    }

    /// Why a new pipe must not have this transform, although a stored one can run with it.
    pub fn mistake(&self) -> Option<String> {
        let mistake = self.as_hide()?.mask()?.mistake()?;
        Some(format!("invalid transform `{}`: {mistake}; for example, write `{MASK}`", self.text))
    }

    /// Whether this is a `parse` transform.
    pub fn is_parse(&self) -> bool {
        matches!(self.action, Action::Parse(_))
    }

    /// Whether this is a `parse` transform that expects a whole log line.
    pub fn parses_line(&self) -> bool {
        matches!(&self.action, Action::Parse(parse) if parse.reads_line())
    }

    /// The zone of times that name none, if this transform parses a whole log line.
    pub fn line_zone(&self) -> Option<&LogZone> {
        match &self.action {
            Action::Parse(parse) if parse.reads_line() => parse.zone.as_ref(),
            _ => None,
        }
    }

    /// Gives a `parse` transform that names no zone that of its source.
    pub(crate) fn set_default_zone(&mut self, zone: &LogZone) {
        if let Action::Parse(parse) = &mut self.action {
            parse.zone.get_or_insert_with(|| zone.clone());
        }
    }

    /// Whether the transform sets the record's key.
    pub fn changes_key(&self) -> bool {
        matches!(self.action, Action::Key(_))
    }

    /// The target topic, if this is a `route` transform.
    pub fn topic(&self) -> Option<&str> {
        match &self.action {
            Action::Route { topic, .. } => Some(topic),
            _ => None,
        }
    }

    /// The lookup topic, if this is an `enrich` transform.
    pub fn lookup_topic(&self) -> Option<&str> {
        match &self.action {
            Action::Enrich { topic, .. } => Some(topic),
            _ => None,
        }
    }

    /// The Schema Registry subject, if this is a `convert` transform.
    pub fn subject(&self) -> Option<&str> {
        match &self.action {
            Action::Convert { subject } => Some(subject),
            _ => None,
        }
    }

    /// The event class, if this is a `class` transform.
    pub fn class(&self) -> Option<&str> {
        match &self.action {
            Action::Class { name, .. } => Some(name),
            _ => None,
        }
    }

    /// The part of [`Self::apply`] that does not depend on the pipe's other transforms.
    fn apply_action(&self, item: &mut Item, latest: &LookupTables) -> Result<bool, RecordError> {
        if !item.headers.is_empty() && !self.keeps_numbers() {
            item.headers.retain(|(name, _)| name != crate::postgres::COLUMNS_HEADER);
        }
        if self.unwraps && !self.skips(item) {
            let mut root = item.node_mut()?;
            if root.value.get("payload").is_some_and(Value::is_object) {
                root.remove_wrapper();
            }
        }

        let holds = |when: &Option<Condition>| when.as_ref().map_or(Ok(true), |when| item.is(when));
        match &self.action {
            _ if self.skips(item) => {}
            Action::Typed => {
                let mut root = item.node_mut()?;
                root.remove_wrapper();
                let is_guess = latest.readable() == Readable::Declared
                    && root.as_node().has_untyped_timestamp();
                let has_local_times = root
                    .types
                    .has(|it| matches!(it.time_type(), Some(LogicalType::LocalTimestamp(_))));
                root.make_readable(latest.readable());
                item.has_local_times |= has_local_times;
                item.warning = item.warning.or(is_guess.then_some(UNTYPED_TIMESTAMP));
            }
            Action::Parse(parse) => item.has_missed = !parse.apply(item),
            Action::Filter(condition) => return item.is(condition),
            Action::Rename { from, to } => {
                item.has_missed = from.get(item.json()?).is_none();
                // Only the old row may become the `after` of a delete event.
                if item.lacks_row_for(to.segments()) && !self.has_path_to("before") {
                    return Ok(true);
                }
                if let Some(taken) = from.take_node(&mut item.node_mut()?) {
                    if within_row(from.segments()) != within_row(to.segments()) {
                        item.note_replaced(to.segments(), &taken.1);
                    }
                    to.put_node(&mut item.node_mut()?, taken).map_err(RecordError::Path)?;
                }
            }
            Action::Project(paths) => {
                let mut root = item.node_mut()?;
                let ordinary = root.types.ordinary();
                let mut all = NodeMut {
                    value: &mut std::mem::replace(root.value, Map::new().into()),
                    types: &mut std::mem::replace(root.types, ordinary),
                };
                for path in paths {
                    path.move_to(&mut all, &mut root).map_err(RecordError::Path)?;
                }
            }
            Action::Hide(hide) => item.has_missed = !hide.hides(item)?,
            Action::Compute(assignment) => assignment.apply(item)?,
            Action::Key(path) => {
                item.json()?;
                let found = path.node(item.node()).filter(|it| !it.value.is_null());
                let digits = found.filter(|it| it.value.is_string()).and_then(Node::decimal);
                let warning =
                    digits.as_ref().filter(|_| !item.uses_logical_types).and(Some(BINARY_KEY));
                // A string loses its quotes, and so is no longer the JSON of its type.
                (item.key, item.key_types) = match found.map(|it| (it.value, it.types)) {
                    None => (None, TypeTree::Unknown),
                    Some((Value::String(text), _)) => {
                        let digits = digits.filter(|_| item.uses_logical_types);
                        (Some(digits.unwrap_or_else(|| text.clone()).into()), TypeTree::Unknown)
                    }
                    Some((other, types)) => (Some(other.to_string().into()), types.clone()),
                };
                item.warning = item.warning.or(warning);
                item.has_missed = item.key.is_none();
            }
            Action::Enrich { topic, key, place, is_needed } => {
                item.json()?;
                if [key, place].iter().any(|path| item.lacks_row_for(path.segments())) {
                    return Ok(true);
                }
                let asked = key.node(item.node()).filter(|key| !key.value.is_null());
                match asked.and_then(|key| latest.find(topic, key)) {
                    Some(row) => {
                        item.latest.clone_from(&row.latest);
                        place
                            .put_node(&mut item.node_mut()?, row.read())
                            .map_err(RecordError::Path)?;
                    }
                    None if *is_needed => {
                        let key = asked.map_or(&Value::Null, |key| key.value).to_string();
                        return Err(RecordError::KeyNotFound { topic: topic.clone(), key });
                    }
                    None => item.has_missed = true,
                }
            }
            Action::Route { topic, when } => {
                item.has_missed = !holds(when)?;
                if !item.has_missed {
                    item.topic.clone_from(topic);
                }
            }
            Action::Class { name, when } => {
                item.has_missed = !holds(when)?;
                if !item.has_missed {
                    item.class = Some(name.clone());
                }
            }
            Action::Convert { subject } => {
                let unknown = || RecordError::NoSchema(subject.clone());
                let registered = latest.schema.as_ref().ok_or_else(unknown)?;
                item.value = Payload::Bytes(registered.serialize(item)?);
                item.types = TypeTree::Unknown;
            }
        }
        Ok(true)
    }
}

fn path(word: &str, wrong: &str) -> Result<JsonPath, String> {
    if !word.starts_with('.') {
        return Err(wrong.to_owned());
    }
    JsonPath::parse(word).map_err(|error| error.to_string())
}

/// Parses the arguments of an `enrich` transform: `TOPIC by .key as .field [or fail]`.
fn enrich(text: &str, wrong: &str) -> Result<Action, String> {
    let words: Vec<&str> = words(text).collect();
    let (words, is_needed) = match &words[..] {
        [words @ .., "or", "fail"] => (words, true),
        words => (words, false),
    };
    let [topic, "by", key, "as", place] = words else { return Err(wrong.to_owned()) };
    let (key, place) = (path(key, wrong)?, path(place, wrong)?);
    Ok(Action::Enrich { topic: (*topic).to_owned(), key, place, is_needed })
}

/// Parses a pipe's transforms from its settings `step.N`, in ascending order of N.
pub(crate) fn steps(settings: &BTreeMap<String, String>) -> Result<Vec<Transform>, ConfigError> {
    let mut numbered = BTreeMap::new();
    for (key, text) in settings {
        let Some(number) = key.strip_prefix("step.") else { continue };
        let invalid =
            |reason: &str| ConfigError::InvalidSetting { key: key.clone(), reason: reason.into() };
        let place: u32 = number.parse().map_err(|_| invalid("write step.1, step.2 and so on"))?;
        let step = Transform::parse(text).map_err(|error| invalid(&error.0))?;
        if numbered.insert(place, step).is_some() {
            return Err(invalid("two steps have this number"));
        }
    }
    if numbered.len() > STEPS_MAX {
        return Err(ConfigError::TooMany { what: "steps", max: STEPS_MAX });
    }
    if let Some((place, _)) = numbered.iter().rev().skip(1).find(|(_, it)| it.subject().is_some()) {
        let reason = "the output of `convert` is not JSON: make it the last step".to_owned();
        return Err(ConfigError::InvalidSetting { key: format!("step.{place}"), reason });
    }

    // A wrapper's schema no longer describes a payload whose fields were set or moved. It stays only
    // for a pipe that addresses it.
    let names_wrapper = numbered.values().any(Transform::names_wrapper);
    for step in numbered.values_mut() {
        step.unwraps = !names_wrapper
            && (step.moves_fields()
                || matches!(step.action, Action::Compute(_) | Action::Project(_)));
    }
    Ok(numbered.into_values().collect())
}

#[cfg(test)]
mod tests;
