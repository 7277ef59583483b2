//! Parses the schema in a request, and finds the versions of a subject that have it.
//!
//! | a version has the schema if its text is | when |
//! |---|---|
//! | the canonical or the normalized text | always |
//! | another spelling of the schema | with `normalize`, and always for Avro |
//! | the same Avro schema with its referenced types left out | if the request has no references |

use super::configs::EffectiveConfig;
use super::data_contract::Contract;
use super::references::{Resolved, texts};
use super::requests::SchemaBody;
use super::tags::{change_tags, tag_changes};
use super::{RequestContext, RequestOutcome};
use crate::error::{RegistryError, RegistryErrorKind};
use crate::schema_contents::{Content, Reference};
use crate::state::{Version, in_context};
use crate::subject::Subject;
use keld_http::access::AclOperation;
use keld_schemas::{Format, Schema, TagChange};
use serde_json::Value;
use std::cell::LazyCell;
use std::collections::BTreeSet;

/// A schema version of a subject, paired with its version number.
pub(super) type NumberedVersion<'a> = (i32, &'a Version);

/// A schema to register, look up or check.
pub(super) struct SchemaRequest {
    pub(super) text: String,
    pub(super) format: Format,
    pub(super) references: Vec<Reference>,
    pub(super) contract: Contract,
    /// The rule set that the client sent. Rules inherited from an earlier version or the config are
    /// not validated again.
    pub(super) sent_rules: Option<Value>,
    /// The metadata property `confluent:version` (the schema's version number), if the client sent
    /// it.
    pub(super) sent_version_property: Option<String>,
    pub(super) id: Option<i32>,
    pub(super) version: VersionRequest,
    /// Tags to add to or remove from the schema text.
    pub(super) tags: Vec<TagChange>,
    /// The request option `propagateSchemaTags`: whether the new schema inherits the tags of the
    /// subject's latest version.
    pub(super) propagates_tags: bool,
}

/// The subject version that a schema registration requests: any, the latest, or a specific number.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum VersionRequest {
    /// Registering the schema reuses any existing version of the subject that has the same schema.
    /// If there is none, it creates a new version.
    Any,
    /// Registering the schema reuses the subject's latest version if that has the same schema.
    /// Otherwise it creates a new version.
    Latest,
    Number(i32),
}

/// The parsed schema of a request. It has passed only the lenient checks that apply to stored
/// schemas, not the stricter ones for new schemas.
pub(super) struct ParsedRequest {
    pub(super) schema: Schema,
    /// The schema text and references to store, without the schema's metadata and rules.
    pub(super) content: Content,
    pub(super) is_normalized: bool,
    resolved: Resolved,
}

impl SchemaRequest {
    /// Returns the first of `versions` whose metadata and rules match `contract`.
    pub(super) fn select<'a>(
        &self,
        versions: &[NumberedVersion<'a>],
        contract: &Contract,
    ) -> Option<NumberedVersion<'a>> {
        let wanted = contract.comparable();
        versions.iter().copied().find(|(number, version)| {
            let stored = Contract::of(&version.content);
            let has_number = |sent: &String| {
                stored.version().map_or_else(|| *sent == number.to_string(), |own| own == sent)
            };
            stored.comparable() == wanted
                && self.sent_version_property.as_ref().is_none_or(has_number)
        })
    }
}

impl ParsedRequest {
    /// Validates a new schema more strictly than stored schemas are validated, unless the config
    /// `validateNewSchemas` is off.
    pub(super) fn validate(
        &self,
        request: &SchemaRequest,
        config: &EffectiveConfig,
    ) -> Result<(), RegistryError> {
        if config.validates_new_schemas {
            Schema::parse(request.format, &request.text, &texts(&self.resolved))
                .map_err(|error| invalid(request.format, &error))?;
        }
        Ok(())
    }
}

impl RequestContext<'_> {
    pub(super) fn schema_request(&self) -> Result<SchemaRequest, RegistryError> {
        let body: SchemaBody = self.body(RegistryErrorKind::InvalidSchema)?;
        let format = body.schema_type.map(|name| {
            let message = format!("Invalid schema type {name}: use AVRO, JSON or PROTOBUF");
            Format::parse(&name)
                .ok_or_else(|| RegistryError::new(RegistryErrorKind::InvalidSchema, message))
        });
        let contract = Contract::new(body.metadata.map(Value::Object), body.rule_set);
        Ok(SchemaRequest {
            text: body.schema.unwrap_or_default(),
            format: format.transpose()?.unwrap_or_default(),
            references: body.references.unwrap_or_default(),
            sent_rules: contract.rule_set.clone(),
            sent_version_property: contract.version().map(str::to_owned),
            contract,
            id: body.id.filter(|id| *id > 0),
            version: match body.version {
                Some(-1) => VersionRequest::Latest,
                Some(number @ 1..) => VersionRequest::Number(number),
                _ => VersionRequest::Any,
            },
            tags: tag_changes(body.schema_tags_to_add, body.schema_tags_to_remove),
            propagates_tags: body.propagate_schema_tags.unwrap_or_default(),
        })
    }

    /// Parses the schema in a request. With `is_import` (the `IMPORT` mode), the schema is stored
    /// unchanged and may reference deleted versions.
    pub(super) fn parse_request(
        &self,
        request: &SchemaRequest,
        subject: &Subject,
        config: &EffectiveConfig,
        is_import: bool,
    ) -> Result<ParsedRequest, RegistryError> {
        for reference in &request.references {
            let referenced = in_context(&reference.subject, subject.context());
            self.require(AclOperation::Describe, &referenced)?;
        }
        let format = request.format;
        let (mut references, resolved) =
            self.resolve(&request.references, subject.context(), !is_import)?;
        let mut schema = Schema::parse_stored(format, &request.text, &texts(&resolved))
            .map_err(|error| invalid(format, &error))?;
        if request.propagates_tags
            && let Some((_, latest)) = self.live_versions(subject).pop()
        {
            let tags = self.tags_of(&latest.content, subject.context())?.into_iter();
            // Tags of removed records and fields are dropped.
            schema
                .change_tags(&tags.map(|of| TagChange { is_added: true, of }).collect::<Vec<_>>());
        }
        change_tags(&mut schema, &request.tags)?;
        // Java clients send `normalize=false` by default, so it cannot turn the config off.
        let is_normalized = !is_import && (self.flag("normalize") || config.normalize);
        if is_normalized {
            references.sort();
            references.dedup();
        }
        let text = if is_normalized { schema.normalized() } else { schema.canonical() };
        let content = Content { format, text, references, metadata: None, rule_set: None };
        Ok(ParsedRequest { schema, content, is_normalized, resolved })
    }

    /// Returns those `versions` whose schema is equivalent to the request's. Versions with
    /// identical text come first, and newer versions before older ones.
    pub(super) fn versions_with_schema<'v>(
        &self,
        parsed: &ParsedRequest,
        subject: &Subject,
        versions: &[NumberedVersion<'v>],
    ) -> Vec<NumberedVersion<'v>> {
        let sent = &parsed.content;
        let normalized = LazyCell::new(|| parsed.schema.normalized());
        let key = LazyCell::new(|| parsed.schema.equivalence_key());
        let references: BTreeSet<&Reference> = sent.references.iter().collect();
        let is_avro = sent.format == Format::Avro;
        let is_exact =
            |stored: &Content| stored.text == sent.text && stored.references == sent.references;
        let is_equivalent = |stored: &Content| {
            let has_references = stored.references.iter().collect::<BTreeSet<_>>() == references;
            let may_be_respelled = has_references && parsed.is_normalized
                || is_avro && (has_references || references.is_empty());
            has_references && stored.text == *normalized
                || may_be_respelled
                    && self
                        .parse_stored(stored, subject.context())
                        .is_ok_and(|stored| stored.equivalence_key() == *key)
        };
        let mut found: Vec<_> = versions.iter().rev().copied().collect();
        found.retain(|(_, Version { content, .. })| {
            content.format == sent.format && (is_exact(content) || is_equivalent(content))
        });
        found.sort_by_key(|(_, version)| !is_exact(&version.content));
        found
    }

    /// `POST /subjects/{subject}`: finds the version that has the request's schema.
    pub(super) fn look_up(&self, subject: &Subject) -> Result<RequestOutcome, RegistryError> {
        let request = self.schema_request()?;
        let (subject, versions) = self.find(subject, self.flag("deleted"))?;
        let config = EffectiveConfig::of(self.state, &subject);
        let parsed = self.parse_request(&request, &subject, &config, false)?;
        let same = self.versions_with_schema(&parsed, &subject, &self.visible(versions));
        // Metadata and rules that the request lacks match any, if no version lacks them too.
        let partly = || {
            same.iter().find_map(|one| {
                let completed = request.contract.clone().or(Contract::of(&one.1.content));
                request
                    .select(&[*one], &completed)
                    .or_else(|| request.select(&[*one], &config.with_defaults(completed)))
            })
        };
        let found = request.select(&same, &request.contract).or_else(partly);
        let message = || format!("Schema not found in subject '{subject}'");
        let (number, version) =
            found.ok_or_else(|| RegistryError::new(RegistryErrorKind::NoSchema, message()))?;
        self.version_response(&subject, number, version)
    }
}

fn invalid(format: Format, error: &keld_schemas::SchemaError) -> RegistryError {
    RegistryError::new(
        RegistryErrorKind::InvalidSchema,
        format!("Invalid schema of type {format}: {error}"),
    )
}
