//! Schema registration: finds an existing version, or checks compatibility and assigns a version
//! and an ID.

use super::configs::EffectiveConfig;
use super::data_contract::Contract;
use super::find_version::{ParsedRequest, SchemaRequest, VersionRequest};
use super::requests::TagsBody;
use super::responses::SchemaResponse;
use super::rules::{check_rules, invalid_rules, without_rules};
use super::tags::tag_changes;
use super::{RequestContext, RequestOutcome};
use crate::error::{RegistryError, RegistryErrorKind};
use crate::record::{Key, Record};
use crate::schema_contents::Content;
use crate::state::{State, Version};
use crate::subject::{DEFAULT_CONTEXT, GLOBAL_CONTEXT, Subject};
use keld_schemas::{Format, Schema};
use serde_json::{Value, json};

impl RequestContext<'_> {
    pub(super) fn register(&self, subject: &Subject) -> Result<RequestOutcome, RegistryError> {
        let mut request = self.schema_request()?;
        let latest = self.live_versions(subject).pop().map(|(_, version)| &*version.content);
        let latest = latest.filter(|_| !self.mode_of(subject).is_import());
        let inherited = latest.map(Contract::of).unwrap_or_default();
        // A request without a schema changes the metadata or rules of the latest version.
        if request.text.trim().is_empty() {
            let message = format!(
                "Empty schema: the request has none, and subject '{subject}' has no version to copy"
            );
            let latest = latest
                .ok_or_else(|| RegistryError::new(RegistryErrorKind::InvalidSchema, message))?;
            request.text.clone_from(&latest.text);
            request.format = latest.format;
            request.references.clone_from(&latest.references);
            request.contract = request.contract.or(inherited.clone());
        }
        self.register_request(subject, &request, inherited)
    }

    /// Registers the schema of an existing version again, with the tags, metadata or rules that the
    /// request changes.
    pub(super) fn tag(
        &self,
        subject: &Subject,
        version: &str,
    ) -> Result<RequestOutcome, RegistryError> {
        let (subject, _, found) = self.find_version(subject, version)?;
        let body: TagsBody = self.body(RegistryErrorKind::BadRequest)?;
        if body.rule_set.is_some()
            && (body.rules_to_merge.is_some() || body.rules_to_remove.is_some())
        {
            return Err(invalid_rules("send either ruleSet, or rulesToMerge and rulesToRemove"));
        }
        let sent = Contract::new(body.metadata.map(Value::Object), body.rule_set);
        let merged = Contract::new(None, body.rules_to_merge);
        let sent_rules = sent.rule_set.clone().or_else(|| merged.rule_set.clone());
        let mut contract = sent.or(Contract::of(&found.content)).merged(merged);
        if let Some(names) = &body.rules_to_remove {
            contract.rule_set = contract.rule_set.and_then(|rules| without_rules(rules, names));
        }
        let request = SchemaRequest {
            text: found.content.text.clone(),
            format: found.content.format,
            references: found.content.references.clone(),
            contract,
            sent_rules,
            sent_version_property: None,
            id: None,
            version: body
                .new_version
                .filter(|new| *new > 0)
                .map_or(VersionRequest::Latest, VersionRequest::Number),
            tags: tag_changes(body.tags_to_add, body.tags_to_remove),
            propagates_tags: false,
        };
        self.register_request(&subject, &request, Contract::default())
    }

    /// Registers a schema under `subject`. If the request has no metadata or no rule set, a new
    /// version takes it from `inherited`.
    fn register_request(
        &self,
        subject: &Subject,
        request: &SchemaRequest,
        inherited: Contract,
    ) -> Result<RequestOutcome, RegistryError> {
        if subject.context() == GLOBAL_CONTEXT {
            return Err(RegistryError::invalid_subject(
                &subject.key(),
                "the global context holds only configs and modes",
            ));
        }
        let is_import = self.mode_of(subject).is_import();
        let config = if is_import {
            EffectiveConfig::for_import()
        } else {
            EffectiveConfig::of(self.state, subject)
        };
        let parsed = self.parse_request(request, subject, &config, is_import)?;
        let live = self.live_versions(subject);
        let latest = live.last().map(|(number, _)| *number);
        let mut candidates = live.clone();
        candidates.retain(|(number, version)| {
            request.id.is_none_or(|id| id == version.id)
                && match request.version {
                    VersionRequest::Any => true,
                    VersionRequest::Latest => Some(*number) == latest,
                    VersionRequest::Number(wanted) => *number == wanted,
                }
        });
        let as_sent = config.with_defaults(request.contract.clone());
        let mut contract = config.with_defaults(request.contract.clone().or(inherited));
        // An existing version is returned in any mode, so that producers start while it is read-only.
        let same = self.versions_with_schema(&parsed, subject, candidates);
        if let Some((number, version)) = [&as_sent, &contract]
            .into_iter()
            .find_map(|contract| same.first(|one| request.has_contract(one, contract)))
        {
            return Ok(RequestOutcome::read(self.registered(request, subject, number, version)?));
        }
        self.check_may_register(subject, request.id.is_some())?;
        request.sent_rules.iter().try_for_each(check_rules)?;
        parsed.validate(request, &config)?;
        let versions = self.state.versions(subject).and_then(|all| all.keys().next_back());
        let next = versions.map_or(1, |last| last.saturating_add(1));
        let is_numbered = request.version != VersionRequest::Any
            || !request.tags.is_empty()
            || contract.version().is_some();
        if is_numbered && !is_import {
            contract = contract.with_version(next);
        }
        let content = self.content_to_store(&parsed, contract, subject);
        if !self.flag("force") {
            let earlier = config.group_of(&content, live);
            let problems =
                self.incompatibilities(&parsed.schema, &content, subject, &earlier, &config);
            if !problems.is_empty() {
                let message = format!(
                    "Schema being registered is incompatible with an earlier schema for subject \"{subject}\", details: [{}] (compatibility level {})",
                    problems.join("; "),
                    config.level.name()
                );
                return Err(RegistryError::new(RegistryErrorKind::Incompatible, message));
            }
        }
        let number = match request.version {
            VersionRequest::Number(number) if is_import => number,
            VersionRequest::Number(number) if number != next => {
                let message = format!(
                    "Version is not one more than previous version: the next version of subject '{subject}' is {next}, not {number}"
                );
                return Err(RegistryError::new(RegistryErrorKind::InvalidSchema, message));
            }
            _ => next,
        };
        let version = Version::new(self.id_for(subject, &content, request.id)?, content);
        let response = self.registered(request, subject, number, &version)?;
        Ok(RequestOutcome::write(self.records(subject, number, &version), response))
    }

    fn content_to_store(
        &self,
        parsed: &ParsedRequest,
        contract: Contract,
        subject: &Subject,
    ) -> Content {
        let Contract { metadata, rule_set } = contract;
        let metadata = metadata.filter(super::data_contract::has_fields);
        let content = Content { metadata, rule_set, ..parsed.content.clone() };
        // A schema that an earlier release stored in its normal form keeps its ID in every subject.
        if let (Schema::Avro(schema), true) = (&parsed.schema, parsed.is_normalized) {
            let legacy = Content { text: schema.legacy_normalized(), ..content.clone() };
            if self.state.id_of(subject.context(), legacy.guid()).is_some() {
                return legacy;
            }
        }
        content
    }

    fn registered(
        &self,
        request: &SchemaRequest,
        subject: &Subject,
        number: i32,
        version: &Version,
    ) -> Result<SchemaResponse, RegistryError> {
        let mut response = SchemaResponse::of_registration(number, version);
        // Python's client caches this text by ID, and its deserializer then expects a descriptor.
        let is_unchanged = request.tags.is_empty() && !request.propagates_tags;
        response.schema = if is_unchanged && self.text("format").is_none() && is_descriptor(request)
        {
            request.text.clone()
        } else {
            self.formatted(&version.content, subject.context())?
        };
        Ok(response)
    }

    /// Returns the `_schemas` records that store a new version. They also declare the schema
    /// context if it is new, and remove unreferenced soft-deleted versions of the subject that have
    /// the same schema ID.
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

    /// Chooses the ID for a schema that is being registered: the ID that the client requested, the
    /// ID that the schema already has, or the next free ID in its schema context.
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
                    format!("context {context} has no schema IDs left"),
                )
            });
        };
        match self.state.content(context, wanted) {
            Some(known) if known.guid() != guid => {
                let message = format!(
                    "Overwrite new schema with id {wanted} is not permitted: in context {context}, that ID belongs to another schema"
                );
                Err(RegistryError::new(RegistryErrorKind::NotPermitted, message))
            }
            _ => Ok(wanted),
        }
    }
}

/// Whether the request's schema is a base64 Protobuf descriptor rather than `.proto` text.
fn is_descriptor(request: &SchemaRequest) -> bool {
    let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=\r\n".contains(&byte);
    request.format == Format::Protobuf && request.text.bytes().all(is_base64)
}
