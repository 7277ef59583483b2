//! Parses and validates a pipe's configuration, which uses Java properties syntax:
//!
//! ```text
//! source=http                     # into topics: a source type and its settings
//! source.listen=127.0.0.1:8088
//! to=shop-{class}
//! step.1=filter .level != trace
//! ```
//!
//! ```text
//! from=orders,payments            # out of topics: a sink type and its settings
//! sink=file
//! sink.path=/var/spool/keld/{topic}-{partition}.jsonl
//! ```
//!
//! ```text
//! from=orders                     # topic to topic: short for sink=topic
//! to=large-orders
//! ```
//!
//! The caller supplies the source and sink types with their settings. This crate defines none.

use std::collections::BTreeMap;

use keld_config::Edition;
use keld_schemas::TypeTree;
use regex::Regex;

use crate::chosen_settings::{ChosenSettings, EDITION, Settings};
use crate::did_you_mean::did_you_mean;
use crate::error::{ConfigError, RecordError, StageError};
use crate::event_priority_class::{Class, Classes};
use crate::log_layout::dates::LogZone;
use crate::lookup_tables::LookupTables;
use crate::pipe_owner::OWNER_SETTING;
use crate::pipe_record::{Item, Payload};
use crate::transform::{MatchCounts, Transform, hiding, steps};
use crate::type_headers::TypeHeaders;
use crate::url_redaction::{HIDDEN, is_url, redact, redact_with_path};

/// A source or sink type: its name and the settings that it accepts.
#[derive(Debug)]
pub struct Kind {
    /// The name of the source or sink type, as given in a pipe's `source=` or `sink=` setting.
    pub name: &'static str,
    /// A one-sentence description of the source or sink type, shown to users.
    pub about: &'static str,
    /// The settings that this source or sink type accepts.
    pub settings: &'static [Setting],
}

/// The definition of a source or sink setting.
#[derive(Debug)]
pub struct Setting {
    /// The setting's name without its `source.` or `sink.` prefix. A name that ends in `.` stands
    /// for all settings that start with it.
    pub name: &'static str,
    /// The default value, or `None` if the setting is required.
    pub default: Option<&'static str>,
    /// The type that the setting's value must have.
    pub form: SettingType,
    /// A one-sentence description of the setting, shown to users.
    pub about: &'static str,
}

/// The type of a setting's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SettingType {
    /// A setting whose value may be any string.
    Text,
    /// A setting whose value is a secret string, which is redacted in all output.
    Secret,
    /// A setting whose value must be an integer in this inclusive range.
    Number(u64, u64),
    /// A setting whose value must be one of these words.
    Word(&'static [&'static str]),
    /// A setting whose value must be a valid regular expression.
    Pattern,
}

impl SettingType {
    /// Returns the canonical spelling of `value` if the setting allows only a fixed list of words.
    /// The words are matched case-insensitively.
    fn spelled(self, value: &str) -> &str {
        let Self::Word(words) = self else { return value };
        words.iter().copied().find(|word| word.eq_ignore_ascii_case(value)).unwrap_or(value)
    }

    fn check(self, value: &str) -> Result<(), String> {
        match self {
            Self::Text | Self::Secret => Ok(()),
            Self::Number(least, most) => {
                let number = value.parse::<u64>().ok();
                let fits = number.is_some_and(|number| (least..=most).contains(&number));
                if fits { Ok(()) } else { Err(format!("must be a number from {least} to {most}")) }
            }
            Self::Word(words) if words.contains(&value) => Ok(()),
            Self::Word(words) => Err(format!("must be one of {}", words.join(", "))),
            Self::Pattern => Regex::new(value)
                .map(drop)
                .map_err(|_| "is not a valid regular expression".to_owned()),
        }
    }
}

/// The available source and sink types.
#[derive(Clone, Copy, Debug)]
pub struct ConnectorTypes {
    /// The source types.
    pub sources: &'static [&'static Kind],
    /// The sink types.
    pub sinks: &'static [&'static Kind],
}

impl ConnectorTypes {
    /// Whether `key` is a secret of any source or sink.
    pub fn is_secret(self, key: &str) -> bool {
        let is_secret = |prefix: &str, kinds: &[&Kind]| {
            let mut settings = kinds.iter().filter_map(|it| it.setting(key.strip_prefix(prefix)?));
            settings.any(|setting| setting.form == SettingType::Secret)
        };
        is_secret("source.", self.sources) || is_secret("sink.", self.sinks)
    }

    /// Hides `value` if `key` is a secret, and the secret parts of a URL.
    pub fn redact(self, key: &str, value: &str) -> String {
        if self.is_secret(key) {
            return HIDDEN.to_owned();
        }
        if is_url(key, value) { redact(value, value) } else { value.to_owned() }
    }

    /// Like [`Self::redact`], for a user who does not own the pipe. It also hides the path of a
    /// webhook, and a later release's setting, which may be a secret.
    pub(crate) fn redact_for_others(self, key: &str, value: &str) -> String {
        let is_unknown = |prefix: &str, kinds: &[&Kind]| {
            let name = key.strip_prefix(prefix);
            name.is_some_and(|name| kinds.iter().all(|kind| kind.setting(name).is_none()))
        };
        match key {
            "sink.url" => redact_with_path(value, value),
            _ if is_unknown("source.", self.sources) || is_unknown("sink.", self.sinks) => {
                HIDDEN.to_owned()
            }
            _ => self.redact(key, value),
        }
    }
}

/// The validated settings of a source or sink, with defaults applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Options(pub(crate) BTreeMap<String, String>);

impl Options {
    /// The value of a setting, or an empty string if it is unset.
    pub fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// The value of a numeric setting, or 0 if it is unset.
    pub fn number(&self, name: &str) -> u64 {
        self.text(name).parse().unwrap_or_default()
    }

    /// Whether a boolean setting is `true`.
    pub fn is(&self, name: &str) -> bool {
        self.text(name) == "true"
    }

    pub(crate) fn turn_on(&mut self, name: &str) {
        self.0.insert(name.to_owned(), "true".to_owned());
    }

    /// The non-empty elements of a comma-separated setting.
    pub fn list(&self, name: &str) -> impl Iterator<Item = &str> {
        self.text(name).split(',').map(str::trim).filter(|part| !part.is_empty())
    }

    /// The settings whose names start with a prefix, with that prefix removed.
    pub fn all(&self, beginning: &str) -> impl Iterator<Item = (&str, &str)> {
        let found = self.0.iter().filter_map(move |(name, value)| {
            name.strip_prefix(beginning).map(|rest| (rest, value.as_str()))
        });
        found.filter(|(rest, _)| !rest.is_empty())
    }
}

/// The validated configuration of a pipe, which is a built-in connector.
#[derive(Clone, Debug)]
pub struct Pipe {
    /// The pipe's name.
    pub name: String,
    /// The pipe's source or sink.
    pub way: PipeDirection,
    /// The transforms that the pipe applies to each record, in order.
    pub steps: Vec<Transform>,
    /// The setting `logical.types`.
    pub uses_logical_types: bool,
    /// The name of the pipe's dead-letter topic.
    pub errors: String,
    /// The memory limit of the `enrich` lookup tables in bytes.
    latest_bytes_max: u64,
    /// The ids of the nodes that run the pipe. Empty means all nodes.
    pub nodes: Vec<i32>,
    /// The settings that the user gave, as unparsed names and values.
    pub settings: BTreeMap<String, String>,
    /// The values that a stored pipe has instead of the defaults.
    pub kept: Settings,
    /// The values that replace secret references, which no message may show.
    pub(crate) secrets: Vec<String>,
}

/// The direction of a pipe, with its source or sink.
#[derive(Clone, Debug)]
pub enum PipeDirection {
    /// A source pipe, which reads events from an external system and writes them to topics.
    In {
        /// The type of the pipe's source, such as `http` or `file`.
        kind: &'static Kind,
        /// The source's settings.
        options: Options,
        /// The output topic. `{class}` is replaced by each event's class.
        to: String,
        /// The event class that the source's events get unless a transform sets another. If empty,
        /// each event's log level decides its class.
        class: String,
        /// The memory budget for in-flight events in bytes.
        memory_bytes: u64,
    },
    /// A sink pipe, which consumes topics and writes their records to an external system.
    Out {
        /// The topics that the sink pipe consumes, or patterns for them: see [`Pipe::with_topics`].
        from: Vec<String>,
        /// The type of the pipe's sink, such as `http` or `postgres`.
        kind: &'static Kind,
        /// The sink's settings.
        options: Options,
    },
}

/// The default output topic of a source pipe. `{class}` is replaced by each event's class name.
const TO: &str = "events-{class}";

/// The placeholder for the event class in a topic name.
pub const CLASS: &str = "{class}";

/// The default of the pipe setting `memory.bytes`, the memory budget for a source's in-flight
/// events.
const MEMORY_BYTES: u64 = 32 << 20;

/// The default of the pipe setting `enrich.bytes.max`, the memory limit of the `enrich` transforms'
/// lookup tables.
const LATEST_BYTES_MAX: u64 = 64 << 20;

/// The smallest allowed value of the pipe's memory limits `memory.bytes` and `enrich.bytes.max`.
const MEMORY_BYTES_MIN: u64 = 65_536;

/// The names of the general pipe settings, which are not specific to a source or sink type.
const COMMON: [&str; 13] = [
    EDITION,
    "source",
    "to",
    "class",
    "memory.bytes",
    "from",
    "sink",
    "errors.topic",
    "nodes",
    "enrich.bytes.max",
    LOGICAL_TYPES,
    OWNER_SETTING,
    "step.",
];

/// The character that stands for any characters in a pattern of `from`.
pub(crate) const WILDCARD: char = '*';

/// The setting that makes `typed` and the sinks write every known type as such.
const LOGICAL_TYPES: &str = "logical.types";

/// The name of the sink that writes to the topic in `to`.
const TOPIC_SINK: &str = "topic";

impl Pipe {
    /// Parses and validates the settings of a pipe that is not stored, and so has no kept values.
    /// The error suggests a correction.
    pub fn parse(
        name: &str,
        settings: &BTreeMap<String, String>,
        kinds: ConnectorTypes,
    ) -> Result<Self, ConfigError> {
        Self::of_chosen(name, ChosenSettings { given: settings, kept: &Settings::new() }, kinds)
    }

    pub(crate) fn of_chosen(
        name: &str,
        chosen: ChosenSettings<'_>,
        kinds: ConnectorTypes,
    ) -> Result<Self, ConfigError> {
        check_name(name)?;
        if let Some(Err(error)) = chosen.get(EDITION).map(str::parse::<Edition>) {
            let key = EDITION.to_owned();
            return Err(ConfigError::InvalidSetting { key, reason: error.to_string() });
        }

        let settings = &chosen.merged();
        let get =
            |key: &str| settings.get(key).map(|value| value.trim()).filter(|it| !it.is_empty());
        let bytes = |key: &str, usual: u64| match get(key).map(|text| (text, text.parse())) {
            None => Ok(usual),
            Some((_, Ok(bytes @ MEMORY_BYTES_MIN..))) => Ok(bytes),
            Some((text, _)) => Err(invalid_value(
                key,
                text,
                format!("must be a number of at least {MEMORY_BYTES_MIN}"),
            )),
        };
        let has_topics = get("source").is_none() && get("from").and(get("to")).is_some();
        let sink = get("sink").or(has_topics.then_some(TOPIC_SINK));
        let (prefix, way) = match (get("source"), sink) {
            (Some(source), None) => {
                let kind = find(source, kinds.sources, "source")?;
                let options = options(kind, "source.", settings)?;
                let to = get("to").unwrap_or(TO).to_owned();
                check_topic(&to.replace(CLASS, "class"), "to")?;
                let memory_bytes = bytes("memory.bytes", MEMORY_BYTES)?;
                let class = get("class").unwrap_or_default().to_owned();
                ("source.", PipeDirection::In { kind, options, to, class, memory_bytes })
            }
            (None, Some(sink)) => {
                let kind = find(sink, kinds.sinks, "sink")?;
                let options = options(kind, "sink.", settings)?;
                let from: Vec<String> = get("from").map(topics).transpose()?.unwrap_or_default();
                if from.is_empty() {
                    return Err(ConfigError::NoInputTopics);
                }
                if kind.name == TOPIC_SINK {
                    if let Some(pattern) = from.iter().find(|topic| topic.contains(WILDCARD)) {
                        let expected = "must name each topic in a pipe that has `to`".to_owned();
                        return Err(invalid_value("from", pattern, expected));
                    }
                    let about = "the topic to write to";
                    let missing = || ConfigError::Missing { key: "to".to_owned(), about };
                    check_topic(get("to").ok_or_else(missing)?, "to")?;
                }
                ("sink.", PipeDirection::Out { from, kind, options })
            }
            (Some(_), Some(_)) => return Err(ConfigError::SourceAndSink),
            (None, None) => {
                let names = |kinds: &[&Kind]| {
                    kinds.iter().map(|kind| kind.name).collect::<Vec<_>>().join(", ")
                };
                let (sources, sinks) = (names(kinds.sources), names(kinds.sinks));
                return Err(ConfigError::NoConnector { sources, sinks });
            }
        };
        let is_copy = matches!(way, PipeDirection::Out { kind, .. } if kind.name == TOPIC_SINK);
        let others: &[&str] = match way {
            PipeDirection::In { .. } => &["from"],
            PipeDirection::Out { .. } if is_copy => &["class", "memory.bytes"],
            PipeDirection::Out { .. } => &["to", "class", "memory.bytes"],
        };
        for key in settings.keys() {
            let is_known = COMMON.contains(&key.as_str()) && !others.contains(&key.as_str());
            if !is_known && !key.starts_with(prefix) && !key.starts_with("step.") {
                return Err(match keld_config::nearest(key, COMMON) {
                    Some(near) if near != key => {
                        unknown("setting", key, format!("did you mean {near}?"))
                    }
                    _ => ConfigError::NotApplicable(key.clone()),
                });
            }
        }
        if let Some(owner) = get(OWNER_SETTING).filter(|owner| !owner.contains(':')) {
            return Err(invalid_value(
                OWNER_SETTING,
                owner,
                format!("must be a principal: write User:{owner}"),
            ));
        }
        let wants_counts =
            get("sink.source.times").is_some_and(|it| it.eq_ignore_ascii_case("false"));
        let flag = get(LOGICAL_TYPES).unwrap_or(if wants_counts { "false" } else { "true" });
        let uses_logical_types = flag
            .to_ascii_lowercase()
            .parse()
            .map_err(|_| invalid_value(LOGICAL_TYPES, flag, "must be true or false".to_owned()))?;
        let mut steps = steps(settings)?;
        let source_key = match &way {
            PipeDirection::In { options, .. } => options.text("key"),
            PipeDirection::Out { .. } => "",
        };
        hiding::link(&mut steps, source_key);
        // The source reports a zone that is unknown.
        if let PipeDirection::In { options, .. } = &way
            && let Some(Ok(zone)) = options.0.get("zone").map(|name| LogZone::parse(name))
        {
            steps.iter_mut().for_each(|step| step.set_default_zone(&zone));
        }
        for topic in steps.iter().filter_map(Transform::topic) {
            check_topic(topic, "route")?;
        }
        for topic in steps.iter().filter_map(Transform::lookup_topic) {
            check_topic(topic, "enrich")?;
        }
        if matches!(way, PipeDirection::Out { .. })
            && !is_copy
            && steps.iter().any(|step| step.subject().is_some())
        {
            return Err(ConfigError::ConvertInSink);
        }
        if let Some(step) = steps.iter().find(|step| is_copy && step.class().is_some()) {
            return Err(ConfigError::NotApplicable(format!("`{}`", step.text)));
        }
        let latest_bytes_max = bytes("enrich.bytes.max", LATEST_BYTES_MAX)?;
        let errors = get("errors.topic").map_or_else(|| format!("{name}-errors"), str::to_owned);
        check_topic(&errors, "errors.topic")?;
        let nodes = get("nodes").unwrap_or_default().split(',').map(str::trim);
        let nodes = nodes.filter(|node| !node.is_empty()).map(|node| {
            node.parse::<i32>().map_err(|_| ConfigError::InvalidSetting {
                key: "nodes".to_owned(),
                reason: format!("{node} is not a node ID"),
            })
        });
        let nodes = nodes.collect::<Result<_, _>>()?;
        let name = name.to_owned();
        let pipe = Self {
            name,
            way,
            steps,
            errors,
            latest_bytes_max,
            nodes,
            uses_logical_types,
            settings: chosen.given.clone(),
            kept: chosen.kept.clone(),
            secrets: Vec::new(),
        };
        pipe.check_loops(|_| Vec::new()).map(|()| pipe)
    }

    /// The user's settings and the kept values.
    pub fn chosen(&self) -> ChosenSettings<'_> {
        ChosenSettings { given: &self.settings, kept: &self.kept }
    }

    /// The topic in `to`, if this is a topic-to-topic pipe.
    pub fn target_topic(&self) -> Option<&str> {
        let is_copy =
            matches!(self.way, PipeDirection::Out { kind, .. } if kind.name == TOPIC_SINK);
        is_copy.then(|| self.settings.get("to").map(|to| to.trim()))?
    }

    /// Checks that every event class that the pipe's configuration names exists in `classes`.
    pub fn check_classes(&self, classes: &Classes) -> Result<(), ConfigError> {
        let own = match &self.way {
            PipeDirection::In { class, .. } if !class.is_empty() => Some(&**class),
            _ => None,
        };
        let mut named = own.into_iter().chain(self.steps.iter().filter_map(Transform::class));
        match named.find(|name| classes.find(name).is_none()) {
            None => Ok(()),
            Some(name) => {
                let known: Vec<&str> = classes.iter().map(|class| &*class.name).collect();
                Err(unknown("class", name, format!("choose from {}", known.join(", "))))
            }
        }
    }

    /// The topics that `enrich` transforms read.
    pub fn lookup_topics(&self) -> impl Iterator<Item = &str> {
        self.steps.iter().filter_map(Transform::lookup_topic)
    }

    /// The Schema Registry subject of the `convert` transform, if any.
    pub fn subject(&self) -> Option<&str> {
        self.steps.last().and_then(Transform::subject)
    }

    /// The setting `enrich.bytes.max`.
    pub fn lookup_bytes_max(&self) -> u64 {
        self.latest_bytes_max
    }

    /// Creates empty lookup tables for the topics that the pipe's `enrich` transforms read.
    pub fn latest(&self) -> LookupTables {
        let mut tables = LookupTables::new(self.lookup_topics(), self.latest_bytes_max);
        tables.is_typed = self.steps.iter().any(Transform::is_typed);
        tables.uses_logical_types = self.uses_logical_types;
        tables
    }

    /// Applies all of the pipe's transforms to `item`. Returns false if the item is filtered out.
    pub fn carry(&self, item: &mut Item, latest: &LookupTables) -> Result<bool, StageError> {
        self.carry_counted(item, latest, &MatchCounts::default())
    }

    /// Like [`Self::carry`], and records in `matches` whether each transform matched.
    pub fn carry_counted(
        &self,
        item: &mut Item,
        latest: &LookupTables,
        matches: &MatchCounts,
    ) -> Result<bool, StageError> {
        if let Some(reason) = item.parse_error.take() {
            self.withhold(item);
            let error = RecordError::Unparsed(reason);
            return Err(StageError { stage: "source".to_owned(), error });
        }
        matches.take_warning(item);

        let stored_types = item.types.clone();
        let is_kept = latest.run_steps(item, &self.steps, |index, step, item| {
            if step.skips(item) {
                return Ok(true);
            }
            let is_kept = step.apply(item, latest).map_err(|error| StageError {
                stage: format!("step.{}", index + 1),
                error: hiding::conceal(&self.steps, index, item, latest, error),
            })?;
            if let Some(warning) = item.warning.take() {
                matches.warn(index, warning);
            }
            let has_missed = std::mem::take(&mut item.has_missed);
            if !step.is_protective() || item.value != Payload::Nothing {
                matches.record(index, !has_missed && is_kept);
            }
            Ok(is_kept)
        })?;

        // The columns that a source stores describe only its unchanged events in their own topic.
        if matches!(self.way, PipeDirection::In { .. })
            && (self.uses_logical_types || item.types.replaces_leaf_of(&stored_types))
            && item.types.ordinary() == TypeTree::Plain
            && self.steps.iter().any(|step| step.changes_value() || step.topic().is_some())
        {
            TypeHeaders::default().write(item);
        }
        Ok(is_kept)
    }

    /// Returns the event class of `item`. A class set by a transform comes first, then the pipe's
    /// `class` setting, then the class of the item's log level.
    pub fn class_of<'a>(&self, classes: &'a Classes, item: &Item) -> &'a Class {
        match &item.class {
            Some(name) => classes.get(name),
            None => self.class_of_level(classes, &item.level),
        }
    }

    /// Predicts the event class of an event with the log level `level`, without running the
    /// transforms. Returns `None` if a transform may change the class.
    pub fn class_before_steps<'a>(&self, classes: &'a Classes, level: &str) -> Option<&'a Class> {
        let is_sure = self.steps.iter().all(|step| step.class().is_none() && !step.is_parse());
        is_sure.then(|| self.class_of_level(classes, level))
    }

    fn class_of_level<'a>(&self, classes: &'a Classes, level: &str) -> &'a Class {
        match &self.way {
            PipeDirection::In { class, .. } if !class.is_empty() => classes.get(class),
            _ => classes.of_level(level),
        }
    }

    /// Returns the output topic for `item`, and whether that topic holds only events of the item's
    /// event class.
    pub fn topic_of(&self, class: &Class, item: &Item) -> (String, bool) {
        let topic = match &self.way {
            PipeDirection::In { to, .. } if item.topic.is_empty() => to,
            _ => &item.topic,
        };
        let has_class = topic.contains(CLASS);
        (if has_class { topic.replace(CLASS, &class.name) } else { topic.clone() }, has_class)
    }

    /// The type of the pipe's source or sink.
    pub fn kind(&self) -> &'static Kind {
        match self.way {
            PipeDirection::In { kind, .. } | PipeDirection::Out { kind, .. } => kind,
        }
    }

    /// The raw configuration with secrets, and the credentials and query strings of URLs, redacted.
    pub fn shown(&self) -> BTreeMap<String, String> {
        let prefix = if matches!(self.way, PipeDirection::In { .. }) { "source." } else { "sink." };
        let is_secret = |key: &str| {
            let setting = key.strip_prefix(prefix).and_then(|name| self.kind().setting(name));
            setting.is_some_and(|setting| setting.form == SettingType::Secret)
        };
        let shown = |(key, value): (&String, &String)| match key {
            key if is_secret(key) => (key.clone(), HIDDEN.to_owned()),
            key if is_url(key, value) => (key.clone(), redact(value, value)),
            key => (key.clone(), value.clone()),
        };
        self.settings.iter().map(shown).collect()
    }

    /// Hides the credentials and query strings of the pipe's URLs in a status or log message, and
    /// the path of `sink.url` and the values of secret references.
    pub fn redact(&self, message: &str) -> String {
        let urls = self.settings.iter().filter(|(key, value)| is_url(key, value));
        let secrets = self.secrets.iter();
        let message = secrets.fold(message.to_owned(), |text, it| text.replace(it, HIDDEN));
        urls.fold(message, |message, (key, url)| match key.as_str() {
            "sink.url" => redact_with_path(&message, url),
            _ => redact(&message, url),
        })
    }
}

impl Kind {
    /// Finds the definition of a setting.
    pub(crate) fn setting(&self, name: &str) -> Option<&'static Setting> {
        self.settings.iter().find(|setting| {
            setting.name == name || setting.name.ends_with('.') && name.starts_with(setting.name)
        })
    }
}

fn unknown(what: &'static str, name: &str, hint: String) -> ConfigError {
    ConfigError::Unknown { what, name: name.to_owned(), hint }
}

fn invalid_value(key: &str, value: &str, expected: String) -> ConfigError {
    ConfigError::InvalidValue { key: key.to_owned(), value: value.to_owned(), expected }
}

fn find(
    name: &str,
    kinds: &[&'static Kind],
    what: &'static str,
) -> Result<&'static Kind, ConfigError> {
    let found = kinds.iter().find(|kind| kind.name.eq_ignore_ascii_case(name)).copied();
    found.ok_or_else(|| {
        let names: Vec<&str> = kinds.iter().map(|kind| kind.name).collect();
        unknown(what, name, did_you_mean("", name, &names))
    })
}

fn options(
    kind: &'static Kind,
    prefix: &str,
    settings: &BTreeMap<String, String>,
) -> Result<Options, ConfigError> {
    let mut options = BTreeMap::new();
    for (key, value) in settings {
        let Some(name) = key.strip_prefix(prefix) else { continue };
        let setting = kind.setting(name).ok_or_else(|| {
            let names: Vec<&str> = kind.settings.iter().map(|setting| setting.name).collect();
            unknown("setting", key, did_you_mean(prefix, name, &names))
        })?;
        let value = setting.form.spelled(value.trim());
        // A secret accepts any value, so it never appears in this error.
        setting.form.check(value).map_err(|expected| invalid_value(key, value, expected))?;
        options.insert(name.to_owned(), value.to_owned());
    }
    for setting in kind.settings.iter().filter(|setting| !setting.name.ends_with('.')) {
        if options.contains_key(setting.name) {
            continue;
        }
        let default = setting.default.ok_or_else(|| ConfigError::Missing {
            key: format!("{prefix}{}", setting.name),
            about: setting.about,
        })?;
        options.insert(setting.name.to_owned(), default.to_owned());
    }
    Ok(Options(options))
}

/// Validates a pipe name, which becomes part of group ids, transactional ids and the dead-letter
/// topic's name.
fn check_name(name: &str) -> Result<(), ConfigError> {
    let is_good = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    if name.is_empty() || name.len() > 100 || !name.chars().all(is_good) || name.starts_with('.') {
        return Err(ConfigError::InvalidName(name.to_owned()));
    }
    Ok(())
}

fn topics(text: &str) -> Result<Vec<String>, ConfigError> {
    let topics = text.split(',').map(str::trim).filter(|topic| !topic.is_empty());
    // A pattern is valid if the names that it stands for are.
    let check = |topic: &str| match topic.contains(WILDCARD) {
        true => check_topic(&topic.replace(WILDCARD, "x"), "from"),
        false => check_topic(topic, "from"),
    };
    topics.map(|topic| check(topic).map(|()| topic.to_owned())).collect()
}

/// Validates a topic name. Internal topics, which start with `__`, are rejected.
fn check_topic(topic: &str, key: &'static str) -> Result<(), ConfigError> {
    let invalid = |reason| ConfigError::InvalidTopic { key, topic: topic.to_owned(), reason };
    topic.parse::<keld_types::TopicName>().map_err(|error| invalid(error.to_string()))?;
    if topic.starts_with("__") {
        return Err(invalid("topics that start with __ are internal".to_owned()));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
