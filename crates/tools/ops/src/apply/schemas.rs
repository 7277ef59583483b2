//! Schema declarations: each subject's latest schema, references and compatibility level.
//!
//! ```text
//! schemas/orders-value.avsc
//! schemas/orders-value.properties    compatibility=FULL
//!                                    reference.shop.Money=money
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde_json::{Value, json};

use super::file_names;
use crate::command_error::{Failure, Outcome};
use crate::embedded_schema_registry::{RegistryRefusal, SchemaRegistry, ask};
use crate::input_files;
use crate::subjects::{Format, may_follow};

/// A Schema Registry subject's desired state, as its files declare it for `keld apply`.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct Subject {
    pub(super) schema: Option<Schema>,
    pub(super) compatibility: Option<String>,
}

/// A schema with its references.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Schema {
    /// The name of the file that declares the schema.
    pub(super) file: String,
    format: Format,
    text: String,
    references: Vec<Reference>,
}

/// A named reference to another subject's schema.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Reference {
    name: String,
    subject: String,
    /// The referenced version of the subject. `None` means the latest.
    version: Option<i32>,
}

/// The current state of a subject in the Schema Registry.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct CurrentSubject {
    /// The subject's latest schema version, or `None` if it has no version.
    pub(super) latest: Option<i64>,
    /// The subject's registered version whose schema equals the one declared in the file, if there
    /// is one.
    pub(super) same: Option<i64>,
    /// The subject-level compatibility override.
    pub(super) compatibility: Option<String>,
}

/// The extension of a subject's settings file.
const SETTINGS_EXTENSION: &str = "properties";

/// Reads the Schema Registry subjects that the directory `schemas` declares for `keld apply`.
pub(super) fn read(folder: &Path) -> Result<BTreeMap<String, Subject>, Failure> {
    let mut subjects: BTreeMap<String, Subject> = BTreeMap::new();
    let mut references = BTreeMap::new();
    for file in file_names::files(folder, &["avsc", "json", "proto", SETTINGS_EXTENSION])? {
        let shown = file.path.display().to_string();
        let subject = subjects.entry(file.name.clone()).or_default();
        if file.ending == SETTINGS_EXTENSION {
            let settings = input_files::properties(Some(&shown))?;
            for (key, value) in settings.iter() {
                match key.strip_prefix("reference.") {
                    Some(name) => references
                        .entry(file.name.clone())
                        .or_insert_with(Vec::new)
                        .push(reference(name, value.trim())),
                    None if key == "compatibility" => {
                        subject.compatibility = Some(value.trim().to_uppercase());
                    }
                    None => {
                        return Err(Failure::failed(format!("{shown}: unknown setting {key}"))
                            .with_hint("expected compatibility or reference.NAME"));
                    }
                }
            }
        } else if let Some(other) = &subject.schema {
            return Err(Failure::failed(format!(
                "{shown} and {} declare the same subject",
                other.file
            )));
        } else {
            let format = Format::of(&file.path)
                .ok_or_else(|| Failure::failed(format!("{shown}: unknown schema format")))?;
            let text = input_files::text(&shown)?;
            let file = file.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            subject.schema = Some(Schema { file, format, text, references: Vec::new() });
        }
    }
    for (subject, references) in references {
        let schema = subjects.get_mut(&subject).and_then(|subject| subject.schema.as_mut());
        let schema = schema.ok_or_else(|| {
            Failure::failed(format!(
                "{subject}.{SETTINGS_EXTENSION} has references but no schema file"
            ))
        })?;
        schema.references = references;
    }
    ordered(&subjects)?;
    Ok(subjects)
}

fn reference(name: &str, text: &str) -> Reference {
    let parts = text
        .rsplit_once(':')
        .and_then(|(subject, version)| Some((subject, Some(version.parse::<i32>().ok()?))));
    let (subject, version) = parts.unwrap_or((text, None));
    Reference { name: name.to_owned(), subject: subject.to_owned(), version }
}

/// Sorts Schema Registry subjects in dependency order. A subject comes after every subject whose
/// latest version it references.
pub(super) fn ordered(subjects: &BTreeMap<String, Subject>) -> Result<Vec<&String>, Failure> {
    let mut order: Vec<&String> = Vec::new();
    let mut left: Vec<&String> = subjects.keys().collect();
    while !left.is_empty() {
        let waits = |name: &&String| {
            let schema = subjects.get(*name).and_then(|subject| subject.schema.as_ref());
            let mut references = schema.into_iter().flat_map(|schema| &schema.references);
            references.any(|it| it.version.is_none() && left.contains(&&it.subject))
        };
        let (later, now): (Vec<_>, Vec<_>) = left.iter().copied().partition(waits);
        if now.is_empty() {
            let names = later.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(", ");
            return Err(Failure::failed(format!("schema references form a cycle: {names}")));
        }
        order.extend(now);
        left = later;
    }
    Ok(order)
}

/// Maps a not-found error to `None`.
fn found(answer: Result<Value, RegistryRefusal>) -> Result<Option<Value>, Failure> {
    match answer {
        Err(refusal) if refusal.code / 100 == 404 => Ok(None),
        answer => Ok(Some(answer?)),
    }
}

/// The names of all subjects.
pub(super) async fn names_of_all(registry: &SchemaRegistry) -> Result<Vec<String>, Failure> {
    let names = ask(registry, "GET", &["subjects"], &[], Value::Null).await?;
    let names = names.as_array().into_iter().flatten().filter_map(Value::as_str);
    Ok(names.map(str::to_owned).collect())
}

/// Reads the current state of the declared subjects.
pub(super) async fn read_state(
    registry: &SchemaRegistry,
    subjects: &BTreeMap<String, Subject>,
) -> Result<BTreeMap<String, CurrentSubject>, Failure> {
    let mut changing = BTreeSet::new();
    let mut current = BTreeMap::new();
    for name in ordered(subjects)? {
        let Some(subject) = subjects.get(name) else { continue };
        let latest = ["subjects", name, "versions", "latest"];
        let latest = found(ask(registry, "GET", &latest, &[], Value::Null).await)?;
        let level = found(ask(registry, "GET", &["config", name], &[], Value::Null).await)?;
        let level = level.and_then(|level| Some(level["compatibilityLevel"].as_str()?.to_owned()));
        let mut present = CurrentSubject {
            latest: latest.and_then(|latest| latest["version"].as_i64()),
            same: None,
            compatibility: level,
        };
        if let Some(schema) = &subject.schema {
            // A referenced subject gets a new version, so this schema needs one too.
            let follows = |it: &Reference| it.version.is_none() && changing.contains(&it.subject);
            if present.latest.is_some() && !schema.references.iter().any(follows) {
                let body = schema.body(registry).await?;
                let same = found(ask(registry, "POST", &["subjects", name], &[], body).await)?;
                present.same = same.and_then(|same| same["version"].as_i64());
            }
            if present.same.is_none() {
                changing.insert(name.clone());
            }
        }
        current.insert(name.clone(), present);
    }
    Ok(current)
}

impl Schema {
    async fn body(&self, registry: &SchemaRegistry) -> Result<Value, Failure> {
        let mut references = Vec::new();
        for Reference { name, subject, version } in &self.references {
            let version = match version {
                Some(version) => json!(version),
                None => {
                    let latest = ["subjects", subject, "versions", "latest"];
                    let latest = ask(registry, "GET", &latest, &[], Value::Null).await;
                    let latest = latest.map_err(|refusal| {
                        Failure::failed(format!(
                            "{} refers to {name}: {}",
                            self.file, refusal.message
                        ))
                    })?;
                    latest["version"].clone()
                }
            };
            references.push(json!({ "name": name, "subject": subject, "version": version }));
        }
        Ok(json!({
            "schema": self.text,
            "schemaType": self.format.name(),
            "references": references,
        }))
    }

    /// Checks that this schema is compatible with the registered versions of `subject`. A schema
    /// with references is not checked, because the referenced schemas may not be registered yet.
    pub(super) async fn check(&self, registry: &SchemaRegistry, subject: &str) -> Outcome {
        if !self.references.is_empty() {
            return Ok(());
        }
        let answer = may_follow(registry, subject, self.body(registry).await?).await;
        let answer = answer.map_err(|refusal| self.refused(&refusal.message))?;
        if answer["is_compatible"] == true {
            return Ok(());
        }
        let reasons = answer["messages"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let reasons = reasons.collect::<Vec<_>>().join("; ");
        Err(self.refused(&format!("incompatible with subject {subject}: {reasons}")))
    }

    pub(super) async fn register(&self, registry: &SchemaRegistry, subject: &str) -> Outcome {
        let body = self.body(registry).await?;
        let registered = ask(registry, "POST", &["subjects", subject, "versions"], &[], body).await;
        registered.map(drop).map_err(|refusal| self.refused(&refusal.message))
    }

    fn refused(&self, reason: &str) -> Failure {
        Failure::failed(format!("{}: {reason}", self.file))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schema_files_are_grouped_by_subject_and_ordered_by_references() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let write = |name: &str, text: &str| {
            std::fs::write(dir.path().join(name), text).expect("written");
        };
        write("a-value.avsc", "\"Money\"");
        write("a-value.properties", "compatibility=full\nreference.Money=z-value\n");
        write("z-value.avsc", "\"string\"");
        let subjects = read(dir.path()).expect("valid");
        assert_eq!(ordered(&subjects).expect("an order"), ["z-value", "a-value"]);
        assert_eq!(subjects["a-value"].compatibility.as_deref(), Some("FULL"));
        let refused = |name: &str, text: &str, reason: &str| {
            write(name, text);
            let failure = read(dir.path()).expect_err(reason);
            assert!(failure.message().contains(reason), "{}", failure.message());
            std::fs::remove_file(dir.path().join(name)).expect("removed");
        };
        refused("z-value.properties", "reference.x=a-value", "schema references form a cycle");
        refused("z-value.properties", "compatability=NONE", "unknown setting compatability");
        refused("z-value.proto", "", "declare the same subject");
        refused("b.properties", "reference.x=z-value", "no schema file");
        refused("notes.txt", "", "has an unexpected extension");
    }
}
