//! Schema registration: parses a schema, checks compatibility and assigns a version and an ID.

use super::compatibility::{EffectiveConfig, describe, merge};
use super::rules::{check_rules, without_rules};
use super::tags::{change_tags, tag_changes};
use super::{RequestContext, RequestOutcome, given};
use crate::content::{Content, Reference};
use crate::error::{RegistryError, RegistryErrorKind};
use crate::record::{Key, Record};
use crate::state::{State, Version, in_context};
use crate::subject::{DEFAULT_CONTEXT, Subject};
use keld_schemas::{Format, Schema, TagChange};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

/// The maximum number of direct and transitive references of a schema.
const REFERENCES_MAX: usize = 1000;

/// The body of a registration, lookup or compatibility request.
pub(super) struct SchemaRequest {
    text: String,
    /// `None` means Avro.
    format: Option<Format>,
    references: Vec<Reference>,
    metadata: Option<Value>,
    rule_set: Option<Value>,
    id: Option<i32>,
    version: Option<i32>,
    /// Tags to add to or remove from the schema text.
    tags: Vec<TagChange>,
    /// `propagateSchemaTags`: whether to copy the tags of the latest version.
    keeps_tags: bool,
    /// Whether to create a new version even if an earlier, non-latest one is identical.
    becomes_latest: bool,
}

/// The names and texts of a schema's transitive references, dependencies first.
type Resolved = Vec<(String, String)>;

impl RequestContext<'_> {
    pub(super) fn sent(&self) -> Result<SchemaRequest, RegistryError> {
        let body = self.body()?;
        let invalid = |message: &str| RegistryError::new(RegistryErrorKind::InvalidSchema, message);
        let text = match given(&body, "schema") {
            None => String::new(),
            Some(Value::String(text)) => text.clone(),
            Some(_) => return Err(invalid("`schema` must be a text")),
        };
        let format = given(&body, "schemaType").map(|name| {
            let known = name.as_str().and_then(Format::parse);
            known.ok_or_else(|| invalid(&format!("{name} is none of AVRO, JSON and PROTOBUF")))
        });
        let references = Reference::read_all(body.get("references"));
        let references = references.ok_or_else(|| {
            invalid("`references` must be an array of objects with name, subject and version")
        })?;
        let number = |name: &str| {
            let number = given(&body, name).and_then(Value::as_i64);
            number.and_then(|number| i32::try_from(number).ok()).filter(|number| *number > 0)
        };
        let object = |name: &str, reason: RegistryErrorKind| match given(&body, name) {
            None => Ok(None),
            Some(Value::Object(members)) if members.values().all(Value::is_null) => Ok(None),
            Some(value @ Value::Object(_)) => Ok(Some(without_nulls(value))),
            Some(_) => Err(RegistryError::new(reason, format!("`{name}` must be an object"))),
        };
        let rule_set = object("ruleSet", RegistryErrorKind::InvalidRules)?;
        rule_set.iter().try_for_each(check_rules)?;
        Ok(SchemaRequest {
            text,
            format: format.transpose()?,
            references,
            metadata: object("metadata", RegistryErrorKind::InvalidSchema)?,
            rule_set,
            id: number("id"),
            version: number("version"),
            tags: tag_changes(&body, "schemaTagsToAdd", "schemaTagsToRemove")?,
            keeps_tags: given(&body, "propagateSchemaTags") == Some(&Value::Bool(true)),
            becomes_latest: false,
        })
    }

    /// Resolves references to their texts. A reference to the latest version is pinned to its
    /// current number.
    fn resolve(
        &self,
        references: &[Reference],
        context: &str,
        is_new: bool,
    ) -> Result<(Vec<Reference>, Resolved), RegistryError> {
        let mut resolved = Vec::new();
        let mut seen = BTreeSet::new();
        let mut kept = Vec::with_capacity(references.len());
        for reference in references {
            let version = self.resolve_one(reference, context, is_new, &mut seen, &mut resolved)?;
            kept.push(Reference { version, ..reference.clone() });
        }
        Ok((kept, resolved))
    }

    fn resolve_one(
        &self,
        reference: &Reference,
        context: &str,
        is_new: bool,
        seen: &mut BTreeSet<(String, String)>,
        resolved: &mut Resolved,
    ) -> Result<i32, RegistryError> {
        let Reference { name, subject, version } = reference;
        let refused = |why: &str| {
            let message = format!("{name} refers to {subject} version {version}, {why}");
            RegistryError::new(RegistryErrorKind::InvalidSchema, message)
        };
        let subject = in_context(subject, context);
        let versions = self.state.versions(&subject).into_iter().flatten();
        let mut usable = versions.filter(|(_, found)| !is_new || !found.is_deleted);
        let found = match *version {
            -1 => usable.next_back(),
            wanted => usable.find(|(number, _)| **number == wanted),
        };
        let (number, found) = found.ok_or_else(|| refused("which is not there"))?;
        if !seen.insert((name.clone(), subject.key())) {
            return Ok(*number);
        }
        if seen.len() > REFERENCES_MAX {
            return Err(refused(&format!("and there are more than {REFERENCES_MAX} references")));
        }
        for inner in &found.content.references {
            self.resolve_one(inner, subject.context(), false, seen, resolved)?;
        }
        resolved.push((name.clone(), found.content.text.clone()));
        Ok(*number)
    }

    /// Parses a registered schema with its references.
    pub(super) fn parse_stored(
        &self,
        content: &Content,
        context: &str,
    ) -> Result<Schema, RegistryError> {
        let (_, resolved) = self.resolve(&content.references, context, false)?;
        let schema = Schema::parse_stored(content.format, &content.text, &texts(&resolved));
        schema.map_err(|error| {
            RegistryError::new(RegistryErrorKind::InvalidSchema, error.to_string())
        })
    }

    /// Parses the request's schema and builds the content to store.
    pub(super) fn parse_sent(
        &self,
        sent: &SchemaRequest,
        subject: &Subject,
        normalize: bool,
    ) -> Result<(Schema, Content), RegistryError> {
        let format = sent.format.unwrap_or_default();
        let (mut references, resolved) = self.resolve(&sent.references, subject.context(), true)?;
        let mut schema = Schema::parse(format, &sent.text, &texts(&resolved)).map_err(|error| {
            RegistryError::new(
                RegistryErrorKind::InvalidSchema,
                format!("this is no {format} schema: {error}"),
            )
        })?;
        if sent.keeps_tags {
            let mut versions = self.state.versions(subject).into_iter().flatten();
            let last = versions.rfind(|(_, version)| !version.is_deleted);
            let tags = last.map(|(_, last)| self.tags_of(&last.content, subject.context()));
            let kept = tags.transpose()?.unwrap_or_default();
            let kept: Vec<TagChange> =
                kept.into_iter().map(|of| TagChange { is_added: true, of }).collect();
            // Tags of removed records and fields are dropped.
            schema.change_tags(&kept);
        }
        change_tags(&mut schema, &sent.tags)?;
        let text = if normalize {
            references.sort();
            references.dedup();
            schema.normalized()
        } else {
            schema.canonical()
        };
        let content = Content {
            format,
            text,
            references,
            metadata: sent.metadata.clone(),
            rule_set: sent.rule_set.clone(),
        };
        Ok((schema, content))
    }

    /// Finds the version under which a subject already has the request's schema.
    pub(super) fn look_up(&self, subject: &Subject) -> Result<RequestOutcome, RegistryError> {
        let sent = self.sent()?;
        let (subject, versions) = self.find(subject)?;
        let normalize = self.is_normalizing(&EffectiveConfig::of(self.state, &subject));
        let (_, content) = self.parse_sent(&sent, &subject, normalize)?;
        let found = versions.iter().rev().find(|(_, version)| {
            (!version.is_deleted || self.flag("deleted")) && is_same(&version.content, &content)
        });
        let message = || format!("{subject} has no such schema");
        let (number, version) =
            found.ok_or_else(|| RegistryError::new(RegistryErrorKind::NoSchema, message()))?;
        self.shown(&subject, *number, version)
    }

    pub(super) fn is_normalizing(&self, settings: &EffectiveConfig) -> bool {
        self.text("normalize").map_or(settings.normalize, |text| text.eq_ignore_ascii_case("true"))
    }

    pub(super) fn register(&self, subject: &Subject) -> Result<RequestOutcome, RegistryError> {
        self.register_sent(subject, self.sent()?)
    }

    /// Registers a version again with changed tags, metadata or rules.
    pub(super) fn tag(
        &self,
        subject: &Subject,
        version: &str,
    ) -> Result<RequestOutcome, RegistryError> {
        let (subject, _, found) = self.find_version(subject, version)?;
        let Content { format, text, references, metadata, rule_set } = &*found.content;
        let body = self.body()?;
        let sent = self.sent()?;
        let next = given(&body, "newVersion").and_then(Value::as_i64);
        let merged = given(&body, "rulesToMerge").cloned();
        merged.iter().try_for_each(check_rules)?;
        let rules = [sent.rule_set.or_else(|| rule_set.clone()), merged];
        let rules = rules.into_iter().flatten().reduce(merge);
        let sent = SchemaRequest {
            text: text.clone(),
            format: Some(*format),
            references: references.clone(),
            metadata: sent.metadata.or_else(|| metadata.clone()),
            rule_set: without_rules(rules, given(&body, "rulesToRemove"))?,
            id: None,
            version: next.and_then(|next| i32::try_from(next).ok()).filter(|next| *next > 0),
            tags: tag_changes(&body, "tagsToAdd", "tagsToRemove")?,
            keeps_tags: false,
            becomes_latest: true,
        };
        self.register_sent(&subject, sent)
    }

    fn register_sent(
        &self,
        subject: &Subject,
        mut sent: SchemaRequest,
    ) -> Result<RequestOutcome, RegistryError> {
        let is_import = self.may_write(subject, sent.id.is_some())?;
        let settings = EffectiveConfig::of(self.state, subject);
        let none = std::collections::BTreeMap::new();
        let versions = self.state.versions(subject).unwrap_or(&none);
        let live: Vec<(i32, &Version)> = versions
            .iter()
            .filter(|(_, version)| !version.is_deleted)
            .map(|(number, version)| (*number, version))
            .collect();
        self.fill_in(&mut sent, live.last().map(|(_, version)| &*version.content), &settings)?;
        let (schema, mut content) =
            self.parse_sent(&sent, subject, self.is_normalizing(&settings))?;
        let next = versions.keys().next_back().map_or(1, |last| last.saturating_add(1));
        let mut same = live.iter().rev().find(|(_, version)| *version.content == content);
        let last = live.last().map(|(number, _)| *number);
        if sent.becomes_latest && same.is_some_and(|(number, _)| Some(*number) != last) {
            // The content equals an earlier version, so add the version number to make it distinct.
            let number = json!({ "properties": { "confluent:version": next.to_string() } });
            content.metadata = content.metadata.into_iter().chain([number]).reduce(merge);
            same = None;
        }
        if let Some((number, version)) = same
            && sent.id.is_none_or(|id| id == version.id)
        {
            return Ok(RequestOutcome::read(registered(*number, version)));
        }
        if !is_import && !self.flag("force") {
            let earlier: Vec<(i32, &Version)> = live
                .iter()
                .copied()
                .filter(|(_, one)| settings.compares(&content, &one.content))
                .collect();
            let findings = self.compare(&schema, subject, &earlier, &settings);
            if !findings.is_empty() {
                let message = format!(
                    "the schema may not follow those of {subject} at the level {}: {}",
                    settings.level.name(),
                    findings.iter().map(describe).collect::<Vec<_>>().join("; ")
                );
                return Err(RegistryError::new(RegistryErrorKind::Incompatible, message));
            }
        }
        let number = match sent.version {
            Some(number) if is_import => number,
            Some(number) if number != next => {
                let message = format!("the next version of {subject} is {next}, not {number}");
                return Err(RegistryError::new(RegistryErrorKind::InvalidVersion, message));
            }
            _ => next,
        };
        let id = self.id_for(subject, &content, sent.id)?;
        let version = Version::new(id, content);
        let records = self.records(subject, number, &version);
        Ok(RequestOutcome::write(records, registered(number, &version)))
    }

    /// The records for a new version, including a context record and tombstones where needed.
    fn records(&self, subject: &Subject, number: i32, version: &Version) -> Vec<Record> {
        let mut records = Vec::new();
        let context = subject.context();
        if context != DEFAULT_CONTEXT && !self.state.is_declared(context) {
            let value = json!({ "tenant": "default", "context": context });
            records.push(Key::Context(context.to_owned()).with(&value));
        }
        records.push(State::record(subject, number, version));
        // The new version replaces a soft-deleted one with the same ID, unless that is referenced.
        for (earlier, found) in self.state.versions(subject).into_iter().flatten() {
            let is_replaced = found.is_deleted && found.id == version.id && *earlier < number;
            if is_replaced && self.state.referrers(subject, *earlier).is_empty() {
                records.extend(self.state.tombstones(&Key::Schema(subject.key(), *earlier)));
            }
        }
        records
    }

    /// Fills fields that the request omits from the latest version and the configured defaults.
    fn fill_in(
        &self,
        sent: &mut SchemaRequest,
        last: Option<&Content>,
        settings: &EffectiveConfig,
    ) -> Result<(), RegistryError> {
        if sent.text.trim().is_empty() {
            let last = last.ok_or_else(|| {
                let message = "the request has no schema, and there is no earlier version of it";
                RegistryError::new(RegistryErrorKind::InvalidSchema, message)
            })?;
            sent.text.clone_from(&last.text);
            sent.format = Some(last.format);
            sent.references.clone_from(&last.references);
        }
        // A tag or rule update has already specified what to keep.
        let last = last.filter(|_| !sent.becomes_latest);
        let earlier =
            |pick: fn(&Content) -> &Option<Value>| last.and_then(|last| pick(last).clone());
        let metadata = sent.metadata.take().or_else(|| earlier(|last| &last.metadata));
        let rule_set = sent.rule_set.take().or_else(|| earlier(|last| &last.rule_set));
        sent.metadata = settings.with_defaults("Metadata", metadata);
        sent.rule_set = settings.with_defaults("RuleSet", rule_set);
        Ok(())
    }

    /// The ID for a schema: the requested one, its existing one, or the context's next one.
    fn id_for(
        &self,
        subject: &Subject,
        content: &Content,
        wanted: Option<i32>,
    ) -> Result<i32, RegistryError> {
        let context = subject.context();
        let guid = content.guid();
        let Some(wanted) = wanted else {
            let next = || self.state.last_id(context).checked_add(1);
            return self.state.id_of(context, guid).or_else(next).ok_or_else(|| {
                RegistryError::new(
                    RegistryErrorKind::Store,
                    format!("the context {context} has no ids left"),
                )
            });
        };
        match self.state.content(context, wanted) {
            Some(known) if known.guid() != guid => {
                let message = format!("id {wanted} already means another schema in {context}");
                Err(RegistryError::new(RegistryErrorKind::NotPermitted, message))
            }
            _ => Ok(wanted),
        }
    }
}

/// The registration response. It omits the schema text, so that clients keep the form they sent.
fn registered(number: i32, version: &Version) -> Value {
    json!({ "id": version.id, "version": number, "guid": version.content.guid().to_string() })
}

/// Whether a version matches a lookup. Metadata and rules are compared only if the request has
/// them.
fn is_same(known: &Content, request: &Content) -> bool {
    known.format == request.format
        && known.text == request.text
        && known.references == request.references
        && (request.metadata.is_none() || request.metadata == known.metadata)
        && (request.rule_set.is_none() || request.rule_set == known.rule_set)
}

fn texts(resolved: &Resolved) -> Vec<keld_schemas::Reference<'_>> {
    resolved.iter().map(|(name, text)| keld_schemas::Reference { name, text }).collect()
}

/// Removes null fields, which clients send for unset values.
fn without_nulls(value: &Value) -> Value {
    match value {
        Value::Object(members) => {
            let left = members.iter().filter(|(_, value)| !value.is_null());
            let left: Map<String, Value> =
                left.map(|(name, value)| (name.clone(), without_nulls(value))).collect();
            Value::Object(left)
        }
        Value::Array(values) => Value::Array(values.iter().map(without_nulls).collect()),
        other => other.clone(),
    }
}
