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
use std::cell::{LazyCell, OnceCell};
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

/// Finds the versions that have the schema of a request. Those with identical text come first, and
/// newer versions before older ones.
pub(super) struct VersionSearch<'v, F> {
    /// The versions in that order, each with whether it has the schema, once that is known.
    candidates: Vec<(NumberedVersion<'v>, OnceCell<bool>)>,
    /// Tests a version with another text, which it may have to parse.
    is_equivalent: F,
}

impl<'v, F: Fn(&Version) -> bool> VersionSearch<'v, F> {
    fn new(sent: &Content, versions: Vec<NumberedVersion<'v>>, is_equivalent: F) -> Self {
        let mut candidates = Vec::new();
        let mut others = Vec::new();
        for (number, version) in versions.into_iter().rev() {
            let stored = &version.content;
            if stored.format != sent.format {
                continue;
            }
            if stored.text == sent.text && stored.references == sent.references {
                candidates.push(((number, version), OnceCell::from(true)));
            } else {
                others.push(((number, version), OnceCell::new()));
            }
        }

        candidates.append(&mut others);
        Self { candidates, is_equivalent }
    }

    /// Returns the first version that `is_wanted` and has the schema. No later one is parsed.
    pub(super) fn first(
        &self,
        is_wanted: impl Fn(NumberedVersion<'v>) -> bool,
    ) -> Option<NumberedVersion<'v>> {
        for (version, has_schema) in &self.candidates {
            if is_wanted(*version) && *has_schema.get_or_init(|| (self.is_equivalent)(version.1)) {
                return Some(*version);
            }
        }
        None
    }
}

impl SchemaRequest {
    /// Whether the metadata and rules of a version match `contract`.
    pub(super) fn has_contract(
        &self,
        (number, version): NumberedVersion<'_>,
        contract: &Contract,
    ) -> bool {
        let stored = Contract::of(&version.content);
        let has_number = |sent: &String| {
            stored.version().map_or_else(|| *sent == number.to_string(), |own| own == sent)
        };
        stored.comparable() == contract.comparable()
            && self.sent_version_property.as_ref().is_none_or(has_number)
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

    /// Starts a search for those `versions` whose schema is equivalent to the request's.
    pub(super) fn versions_with_schema<'v>(
        &self,
        parsed: &ParsedRequest,
        subject: &Subject,
        versions: Vec<NumberedVersion<'v>>,
    ) -> VersionSearch<'v, impl Fn(&Version) -> bool> {
        let sent = &parsed.content;
        let normalized = LazyCell::new(move || parsed.schema.normalized());
        let key = LazyCell::new(move || parsed.schema.equivalence_key());
        let references: BTreeSet<&Reference> = sent.references.iter().collect();
        let is_avro = sent.format == Format::Avro;
        let is_equivalent = move |version: &Version| {
            let stored: &Content = &version.content;
            let has_references = stored.references.iter().collect::<BTreeSet<_>>() == references;
            let may_be_respelled = has_references && parsed.is_normalized
                || is_avro && (has_references || references.is_empty());
            let stored_key =
                || Some(self.parse_stored(stored, subject.context()).ok()?.equivalence_key());
            let has_key = || match stored.references.is_empty() {
                true => version.key_hash.matches(&key, stored_key),
                // The key depends on the referenced versions, which can be replaced.
                false => stored_key().is_some_and(|it| it == *key),
            };
            has_references && stored.text == *normalized || may_be_respelled && has_key()
        };
        VersionSearch::new(sent, versions, is_equivalent)
    }

    /// `POST /subjects/{subject}`: finds the version that has the request's schema.
    pub(super) fn look_up(&self, subject: &Subject) -> Result<RequestOutcome, RegistryError> {
        let request = self.schema_request()?;
        let (subject, versions) = self.find(subject, self.flag("deleted"))?;
        let config = EffectiveConfig::of(self.state, &subject);
        let parsed = self.parse_request(&request, &subject, &config, false)?;
        let same = self.versions_with_schema(&parsed, &subject, self.visible(versions));
        // Metadata and rules that the request lacks match any, if no version lacks them too.
        let partly = || {
            same.first(|one| {
                let completed = request.contract.clone().or(Contract::of(&one.1.content));
                request.has_contract(one, &completed)
                    || request.has_contract(one, &config.with_defaults(completed))
            })
        };
        let found = same.first(|one| request.has_contract(one, &request.contract)).or_else(partly);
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;

    fn content(text: &str) -> Content {
        Content {
            format: Format::Avro,
            text: text.to_owned(),
            references: Vec::new(),
            metadata: None,
            rule_set: None,
        }
    }

    #[test]
    fn a_version_is_parsed_again_only_for_its_own_key() {
        let version = Version::new(1, content("stored"));
        let parsed = RefCell::new(Vec::<String>::new());
        let matches = |key: &str| {
            version.key_hash.matches(key, || {
                parsed.borrow_mut().push(key.to_owned());
                Some("own".to_owned())
            })
        };

        assert_eq!(["a", "b", "own", "c"].map(matches), [false, false, true, false]);
        assert_eq!(*parsed.borrow(), ["a", "own"]);
        assert_eq!(version, Version::new(1, content("stored")));
    }

    #[test]
    fn a_version_is_parsed_at_most_once_and_only_if_no_better_one_matches() {
        let stored = ["same 1", "sent", "same 3", "other 4"].map(|it| Version::new(1, content(it)));
        let versions: Vec<NumberedVersion<'_>> = (1..).zip(&stored).collect();
        let parsed = RefCell::new(Vec::<String>::new());
        let search = VersionSearch::new(&content("sent"), versions, |other: &Version| {
            parsed.borrow_mut().push(other.content.text.clone());
            other.content.text.starts_with("same")
        });
        let first_of = |numbers: &[i32]| search.first(|it| numbers.contains(&it.0)).map(|it| it.0);

        assert_eq!(first_of(&[1, 2, 3, 4]), Some(2));
        assert!(parsed.borrow().is_empty());

        assert_eq!(first_of(&[1, 3, 4]), Some(3));
        assert_eq!(first_of(&[4]), None);
        assert_eq!(*parsed.borrow(), ["other 4", "same 3"]);
    }
}
