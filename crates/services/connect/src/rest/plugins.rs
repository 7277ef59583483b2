//! Presents source and sink types as Kafka Connect plugins with config definitions.

use std::collections::BTreeMap;

use keld_pipes::{Kind, Setting, SettingType};
use serde_json::{Value, json};

use crate::connector_types::KINDS;
use crate::pipe_error::PipeError;

/// Connector settings that have no counterpart in a pipe's settings.
const IDLE: [&str; 3] = ["name", "connector.class", "tasks.max"];

/// Pairs of a Kafka Connect setting name and the name of the equivalent pipe setting.
const NAMES: [(&str, &str); 2] =
    [("topics", "from"), ("errors.deadletterqueue.topic.name", "errors.topic")];

/// Kafka Connect's name for a pipe setting.
pub(super) fn name_there(here: &str) -> &str {
    NAMES.iter().find(|(_, known)| *known == here).map_or(here, |(there, _)| *there)
}

fn name_here(there: &str) -> &str {
    NAMES.iter().find(|(known, _)| *known == there).map_or(there, |(_, here)| *here)
}

/// Returns `source` or `sink`, which is both the Kafka Connect connector type and the prefix of the
/// pipe's settings for it.
pub(super) fn end_of(is_source: bool) -> &'static str {
    if is_source { "source" } else { "sink" }
}

/// Returns the Kafka Connect connector class name for a source or sink type, such as `HttpSource`
/// for the source `http`.
pub(super) fn class_of(kind: &Kind, is_source: bool) -> String {
    let (first, rest) = kind.name.split_at(1);
    let end = if is_source { "Source" } else { "Sink" };
    format!("{}{rest}{end}", first.to_ascii_uppercase())
}

fn all() -> impl Iterator<Item = (&'static Kind, bool)> {
    let sources = KINDS.sources.iter().map(|kind| (*kind, true));
    sources.chain(KINDS.sinks.iter().map(|kind| (*kind, false)))
}

fn find(class: &str) -> Result<(&'static Kind, bool), PipeError> {
    // The class name may have a Java package prefix.
    let short = class.rsplit('.').next().unwrap_or_default();
    all().find(|(kind, is_source)| class_of(kind, *is_source) == short).ok_or_else(|| {
        let known: Vec<String> = all().map(|(kind, is_source)| class_of(kind, is_source)).collect();
        PipeError::config(format!(
            "Failed to find any class that implements Connector and which name matches {class}, available \
             connectors are: {}",
            known.join(", ")
        ))
    })
}

/// Converts a connector configuration to pipe settings.
pub(super) fn settings_of(
    config: &BTreeMap<String, String>,
    class: &str,
) -> Result<BTreeMap<String, String>, PipeError> {
    let (kind, is_source) = find(class)?;
    let mut settings = BTreeMap::new();
    settings.insert(end_of(is_source).to_owned(), kind.name.to_owned());
    for (key, value) in config.iter().filter(|(key, _)| !IDLE.contains(&key.as_str())) {
        settings.insert(name_here(key).to_owned(), value.clone());
    }
    Ok(settings)
}

/// The response to `GET /connector-plugins`.
pub(super) fn plugins(version: &str) -> Value {
    let plugin = |(kind, is_source): (&Kind, bool)| {
        json!({
            "class": class_of(kind, is_source),
            "type": end_of(is_source),
            "version": version,
        })
    };
    all().map(plugin).collect()
}

fn definition(
    name: &str,
    required: bool,
    default: Option<&str>,
    form: SettingType,
    about: &str,
) -> Value {
    let kind = match form {
        SettingType::Number(..) => "LONG",
        SettingType::Secret => "PASSWORD",
        SettingType::Text | SettingType::Word(_) | SettingType::Pattern => "STRING",
    };
    json!({
        "name": name,
        "type": kind,
        "required": required,
        "default_value": default,
        "importance": if required { "HIGH" } else { "MEDIUM" },
        "documentation": about,
        "group": "Pipe",
        "width": "MEDIUM",
        "display_name": name,
        "dependents": [],
        "order": 0,
    })
}

/// The config definitions of a connector class.
pub(super) fn described(class: &str) -> Result<Value, PipeError> {
    let (kind, is_source) = find(class)?;
    let text = |name: &str, required: bool, about: &str| {
        definition(name, required, None, SettingType::Text, about)
    };
    let common = match is_source {
        true => text("to", false, "The target topic. {class} is replaced by each event's class."),
        false => text("topics", true, "The topics to read, comma separated."),
    };
    let prefix = end_of(is_source);
    let own = kind.settings.iter().map(|setting: &Setting| {
        let is_needed = setting.default.is_none() && !setting.name.ends_with('.');
        let name = format!("{prefix}.{}", setting.name);
        definition(&name, is_needed, setting.default, setting.form, setting.about)
    });
    let class = text("connector.class", true, kind.about);
    Ok([class, common].into_iter().chain(own).collect())
}

/// Validates a connector configuration for the Connect REST API, and reports any error on the
/// setting that caused it.
pub(super) fn validated(
    class: &str,
    parse: impl Fn(&str) -> Result<BTreeMap<String, String>, PipeError>,
) -> Result<Value, PipeError> {
    let definitions = described(class)?;
    let definitions = definitions.as_array().cloned().unwrap_or_default();
    let reason = parse(class).err().map(|error| error.to_string());
    let names = || definitions.iter().filter_map(|definition| definition["name"].as_str());
    let about = reason.as_ref().map(|reason| {
        let mut named = names().filter(|name| reason.starts_with(name_here(name)));
        named.next().unwrap_or("connector.class").to_owned()
    });
    let configs = definitions.iter().map(|definition| {
        let is_wrong = definition["name"].as_str() == about.as_deref() && about.is_some();
        let errors: Vec<&String> = reason.iter().filter(|_| is_wrong).collect();
        let value = json!({
            "name": definition["name"],
            "value": definition["default_value"],
            "recommended_values": [],
            "errors": errors,
            "visible": true,
        });
        json!({ "definition": definition, "value": value })
    });
    Ok(json!({
        "name": class,
        "error_count": usize::from(reason.is_some()),
        "groups": ["Pipe"],
        "configs": configs.collect::<Value>(),
    }))
}
