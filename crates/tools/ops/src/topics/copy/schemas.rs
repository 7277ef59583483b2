//! Registers a topic's schemas under the subjects of its copy. The schemas keep their IDs, so the
//! copied records refer to them, and the old subjects stay.

use std::collections::BTreeMap;

use keld_client::{Admin, SchemaLookupError, Schemas};
use keld_registry::RegistryErrorKind;
use keld_types::TopicName;
use serde_json::{Value, json};

use crate::command_error::{Failure, Outcome};
use crate::embedded_schema_registry::{RegistryRefusal, SchemaRegistry, ask};
use crate::progress_reporter::Monitor;
use crate::subjects::{self, RegisteredSchema};

/// The topic config that makes brokers check records against the topic's subjects.
pub(super) const VALIDATION: &str = "keld.schema.validation";

/// Replaces the advice to grant access to `_schemas`, which has the schemas of all tenants.
const DENIED: &str = "not authorized to register schemas through the topic _schemas: register them \
     through the Schema Registry's API, which this command uses if the client's settings have \
     schema.registry.url";

/// Why the subjects were not copied.
#[derive(Debug)]
enum CopyError {
    Denied(String),
    Failed(Failure),
}

impl From<Failure> for CopyError {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl From<RegistryRefusal> for CopyError {
    fn from(refusal: RegistryRefusal) -> Self {
        if refusal.code == RegistryErrorKind::Forbidden.code() {
            Self::Denied(refusal.message)
        } else {
            Self::Failed(refusal.into())
        }
    }
}

impl From<SchemaLookupError> for CopyError {
    fn from(error: SchemaLookupError) -> Self {
        match error {
            SchemaLookupError::Denied(reason) => Self::Denied(reason),
            other => Self::Failed(Failure::failed(other.to_string())),
        }
    }
}

/// Copies the subjects. A failure is only a warning for a topic that does not validate records.
pub(in crate::topics) async fn copy(
    admin: &Admin,
    (from, to): (&TopicName, &TopicName),
    configs: &BTreeMap<String, String>,
    monitor: &mut dyn Monitor,
) -> Outcome {
    let has_record_subjects = configs.iter().any(|(name, value)| {
        name.ends_with(".subject.name.strategy") && value.trim() == "topic-record"
    });
    let Err(error) = copy_subjects(admin, (from, to), has_record_subjects).await else {
        return Ok(());
    };

    let reason = match &error {
        CopyError::Denied(_) if admin.client().schema_registry().is_none() => DENIED,
        CopyError::Denied(reason) => reason.as_str(),
        CopyError::Failed(failure) => failure.message(),
    };
    let message = format!("cannot copy the schemas of {from} to {to}: {reason}");
    if configs.get(VALIDATION).is_some_and(|level| level.trim() != "none") {
        return Err(Failure::failed(message).with_hint("`keld schema list` shows the subjects"));
    }
    monitor.note(&format!("warning: {message}"));
    Ok(())
}

async fn copy_subjects(
    admin: &Admin,
    (from, to): (&TopicName, &TopicName),
    has_record_subjects: bool,
) -> Result<(), CopyError> {
    // Opening the registry would create its topic in a cluster without schemas.
    let mut known = Schemas::new(admin.client());
    let mut suffixes = Vec::new();
    for suffix in ["key", "value"] {
        if known.try_latest(&format!("{from}-{suffix}")).await?.is_some() {
            suffixes.push(suffix.to_owned());
        }
    }
    if suffixes.is_empty() && !has_record_subjects {
        return Ok(());
    }

    let registry = SchemaRegistry::connect(admin.client()).await?;
    let listed = ask(&registry, "GET", &["subjects"], &[], Value::Null).await?;
    let all: Vec<&str> =
        listed.as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    if has_record_subjects {
        let prefix = format!("{from}-");
        let own = all.iter().filter_map(|subject| subject.strip_prefix(&prefix));
        // A record's name has no hyphen, so such a subject belongs to a topic with a longer name.
        let own = own.filter(|name| !name.contains('-') && !["key", "value"].contains(name));
        suffixes.extend(own.map(str::to_owned));
    }

    for suffix in suffixes {
        let target = format!("{to}-{suffix}");
        let present = match all.contains(&target.as_str()) {
            true => subjects::versions(&registry, &target).await?,
            false => Vec::new(),
        };
        copy_subject(&registry, (&format!("{from}-{suffix}"), &target), &present).await?;
    }
    Ok(())
}

/// Registers the versions of `source` under `target`, which has the versions `present`.
async fn copy_subject(
    registry: &SchemaRegistry,
    (source, target): (&str, &str),
    present: &[RegisteredSchema],
) -> Result<(), CopyError> {
    let versions = subjects::versions(registry, source).await?;
    let is_present = |version: &RegisteredSchema| present.iter().any(|it| it.id() == version.id());
    if versions.iter().all(is_present) {
        return Ok(());
    }
    // An interrupted run leaves the first versions.
    if !present.iter().zip(&versions).all(|(there, own)| there.id() == own.id()) {
        return Err(Failure::failed(format!("subject {target} already has other schemas")).into());
    }

    // Earlier versions may have been registered under another compatibility level.
    let has_history = versions.len() > 1;
    if has_history {
        set_compatibility(registry, target, &json!("NONE")).await?;
    }
    let registered = register(registry, target, &versions).await;
    match ask(registry, "GET", &["config", source], &[], Value::Null).await {
        Ok(config) if config["compatibilityLevel"].is_string() => {
            set_compatibility(registry, target, &config["compatibilityLevel"]).await?;
        }
        _ if has_history => {
            ask(registry, "DELETE", &["config", target], &[], Value::Null).await?;
        }
        _ => {}
    }
    registered
}

async fn set_compatibility(
    registry: &SchemaRegistry,
    subject: &str,
    level: &Value,
) -> Result<Value, RegistryRefusal> {
    ask(registry, "PUT", &["config", subject], &[], json!({ "compatibility": level })).await
}

async fn register(
    registry: &SchemaRegistry,
    subject: &str,
    versions: &[RegisteredSchema],
) -> Result<(), CopyError> {
    for version in versions {
        let stored = json!(version);
        let fields = ["schema", "schemaType", "references", "metadata", "ruleSet"];
        let body: serde_json::Map<String, Value> = fields
            .into_iter()
            .filter_map(|name| Some((name.to_owned(), stored.get(name)?.clone())))
            .collect();
        ask(registry, "POST", &["subjects", subject, "versions"], &[], body.into()).await?;
    }
    Ok(())
}
