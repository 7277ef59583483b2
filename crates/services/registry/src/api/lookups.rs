//! The read endpoints: subjects, versions and schemas by ID or GUID.

use super::data_contract::property;
use super::responses::{ContextId, SchemaResponse, SubjectVersion};
use super::rules::has_rule_type;
use super::{RequestContext, RequestOutcome, ResponseBody, SCHEMAS_MAX};
use crate::error::{RegistryError, RegistryErrorKind};
use crate::schema_contents::{Content, Guid};
use crate::state::{Version, in_context};
use crate::subject::{DEFAULT_CONTEXT, Subject, split};
use keld_schemas::{Format, Schema};
use serde_json::Value;
use std::collections::BTreeMap;

impl RequestContext<'_> {
    /// `GET /schemas`: lists every version with its schema.
    pub(super) fn schemas(&self) -> Result<RequestOutcome, RegistryError> {
        let prefix = self.text("subjectPrefix").unwrap_or_default();
        let aliases = if self.flag("aliases") { self.aliases() } else { BTreeMap::new() };
        let aliases_of = |name: &str| aliases.get(name).map(Vec::as_slice).unwrap_or_default();
        // No subject has an association, so only the filter for those without one matches.
        let is_filtered = ["resourceType", "associationType", "lifecycle"]
            .iter()
            .any(|name| self.text(name).is_some());
        let is_excluded = is_filtered && !self.values("lifecycle").any(|one| one == "NONE");
        let mut found = Vec::new();
        for (name, versions) in
            self.state.subjects().filter(|(name, _)| !is_excluded && self.allows_name(name))
        {
            if !self.has_prefix(name, prefix)
                && !aliases_of(name).iter().any(|alias| self.has_prefix(alias, prefix))
            {
                continue;
            }
            let visible = self.visible(versions);
            let skipped = if self.flag("latestOnly") { visible.len().saturating_sub(1) } else { 0 };
            let wanted = visible.into_iter().skip(skipped).filter(|(_, version)| {
                let rules = version.content.rule_set.as_ref();
                self.text("ruleType")
                    .is_none_or(|kind| rules.is_some_and(|rules| has_rule_type(rules, kind)))
            });
            found.extend(wanted.map(|(number, version)| (name, number, version)));
        }
        let page = self.page(found, SCHEMAS_MAX)?.into_iter().map(|(name, number, version)| {
            let mut response =
                SchemaResponse::of_version(&Subject::of_record(name), number, version);
            response.aliases = aliases_of(name).to_vec();
            response
        });
        Ok(RequestOutcome::read(page.collect::<Vec<_>>()))
    }

    /// Returns, for each subject that has aliases, the names of the subjects that are configured as
    /// its aliases.
    fn aliases(&self) -> BTreeMap<String, Vec<String>> {
        let mut names: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (name, config) in self.state.configs().filter(|(name, _)| self.allows_name(name)) {
            let alias = config.get("alias").and_then(Value::as_str);
            if let Some(alias) = alias.filter(|alias| !alias.is_empty()) {
                let context = Subject::of_record(name);
                names
                    .entry(in_context(alias, context.context()).key())
                    .or_default()
                    .push(name.to_owned());
            }
        }
        names
    }

    /// Whether a qualified subject name starts with `prefix`. The context `:*:` matches all contexts.
    fn has_prefix(&self, name: &str, prefix: &str) -> bool {
        let (context, prefix) = split(prefix);
        let (context, subject) = (context.unwrap_or(self.context()), Subject::of_record(name));
        (context == "*" || subject.context() == context) && subject.name().starts_with(prefix)
    }

    /// The versions of a subject that are not deleted, oldest first.
    pub(super) fn live_versions(&self, subject: &Subject) -> Vec<(i32, &Version)> {
        let versions = self.state.versions(subject).into_iter().flatten();
        versions
            .filter(|(_, version)| !version.is_deleted)
            .map(|(number, version)| (*number, version))
            .collect()
    }

    /// Filters versions by the `deleted`, `deletedAsNegative` and `deletedOnly` query parameters.
    pub(super) fn visible<'a>(
        &self,
        versions: &'a BTreeMap<i32, Version>,
    ) -> Vec<(i32, &'a Version)> {
        let only_deleted = self.flag("deletedOnly");
        let all = self.flag("deleted") || self.flag("deletedAsNegative");
        let versions = versions.iter().filter(|(_, version)| {
            if only_deleted { version.is_deleted } else { all || !version.is_deleted }
        });
        versions.map(|(number, version)| (*number, version)).collect()
    }

    pub(super) fn subjects(&self) -> Result<RequestOutcome, RegistryError> {
        let everywhere = if self.context.is_some() { "" } else { ":*:" };
        // An empty prefix is not an absent one: it selects the request's own context.
        let prefix = self.call.query.get("subjectPrefix").map_or(everywhere, String::as_str);
        let names = self.state.subjects().filter(|(name, _)| self.has_prefix(name, prefix)).filter(
            |(_, versions)| {
                let is_deleted = versions.values().all(|version| version.is_deleted);
                if self.flag("deletedOnly") {
                    is_deleted
                } else {
                    self.flag("deleted") || !is_deleted
                }
            },
        );
        let names = names.map(|(name, _)| name).filter(|name| self.allows_name(name));
        Ok(RequestOutcome::read(self.page(names.collect(), usize::MAX)?))
    }

    /// `GET /contexts`: lists the schema contexts in which the caller may describe a subject, or
    /// could if there was one.
    pub(super) fn contexts(&self) -> Result<RequestOutcome, RegistryError> {
        let prefix = self.text("contextPrefix").unwrap_or_default();
        let is_visible = |context: &str| {
            let scope = Subject::of_context(context);
            context == DEFAULT_CONTEXT
                || self.allows(&scope)
                || self
                    .state
                    .subjects()
                    .any(|(name, _)| scope.contains(name) && self.allows_name(name))
        };
        let all = self.state.contexts().filter(|it| it.starts_with(prefix) && is_visible(it));
        Ok(RequestOutcome::read(self.page(all.collect(), usize::MAX)?))
    }

    /// Looks up the schema with ID `id`, in the schema context that the `subject` query parameter
    /// or the request path names. If neither names a context, it searches all contexts, starting
    /// with those in which the given subject uses the ID.
    fn content_of(&self, id: &str) -> Result<(&str, i32, &Content), RegistryError> {
        let number: i32 = id.parse().map_err(|_| RegistryError::no_schema(id))?;
        let (named, name) = split(self.text("subject").unwrap_or_default());
        let mut contexts: Vec<&str> = match named.or(self.context) {
            Some(context) => vec![context],
            None => self.state.contexts().collect(),
        };
        if !name.is_empty() {
            contexts.sort_by_key(|context| self.version_with_id(context, number).is_none());
        }
        let mut found = contexts
            .into_iter()
            .filter_map(|context| Some((context, number, &**self.state.content(context, number)?)));
        // A later context has another schema under this ID, so a denial must not fall through to it.
        let (context, number, content) =
            found.next().ok_or_else(|| RegistryError::no_schema(id))?;
        if !self.allows_id(context, number) {
            return Err(self.denied_id(context, number));
        }
        Ok((context, number, content))
    }

    /// Returns the latest version with schema ID `id` of the subject that the `subject` query
    /// parameter names.
    fn version_with_id(&self, context: &str, id: i32) -> Option<(Subject, i32, &Version)> {
        let subject = Subject::of_record(self.text("subject")?).within(context);
        let (number, version) =
            self.state.versions(&subject)?.iter().rfind(|(_, version)| version.id == id)?;
        self.allows(&subject).then_some((subject, *number, version))
    }

    pub(super) fn schema_by_id(&self, id: &str) -> Result<RequestOutcome, RegistryError> {
        let (context, id, content) = self.content_of(id)?;
        let mut response = match self
            .version_with_id(context, id)
            .filter(|(.., found)| *found.content == *content)
        {
            Some((subject, number, version)) => {
                SchemaResponse::of_version(&subject, number, version)
            }
            None => SchemaResponse::of_content(content),
        };
        response.id = None;
        if content.format == Format::Json && !self.state.validates_formats() {
            response.validate_formats = Some(false);
        }
        response.max_id = self.flag("fetchMaxId").then(|| self.state.last_id(context));
        self.with_query_options(response, content, context)
    }

    /// Builds the API response for one schema version, in the format that the query parameters
    /// request.
    pub(super) fn version_response(
        &self,
        subject: &Subject,
        number: i32,
        version: &Version,
    ) -> Result<RequestOutcome, RegistryError> {
        self.with_query_options(
            SchemaResponse::of_version(subject, number, version),
            &version.content,
            subject.context(),
        )
    }

    /// Adjusts a schema response according to the `format`, `referenceFormat` and `findTags` query
    /// parameters.
    fn with_query_options(
        &self,
        mut response: SchemaResponse,
        content: &Content,
        context: &str,
    ) -> Result<RequestOutcome, RegistryError> {
        response.schema = self.formatted(content, context)?;
        if self.text("referenceFormat") == Some("qualified") {
            for reference in &mut response.references {
                reference.subject = in_context(&reference.subject, context).key();
            }
        }
        response.schema_tags = self.found_tags(content, context)?;
        Ok(RequestOutcome::read(response))
    }

    pub(super) fn text_by_id(&self, id: &str) -> Result<RequestOutcome, RegistryError> {
        let (context, _, content) = self.content_of(id)?;
        let answer = ResponseBody::Text(self.formatted(content, context)?);
        Ok(RequestOutcome { records: Vec::new(), answer })
    }

    /// Returns the schema text in the format that the `format` query parameter requests. A format
    /// that does not apply to the schema type gives the stored text.
    pub(super) fn formatted(
        &self,
        content: &Content,
        context: &str,
    ) -> Result<String, RegistryError> {
        let format = self.text("format").unwrap_or_default();
        if format == "logical" {
            return Err(RegistryError::new(
                RegistryErrorKind::BadRequest,
                "format=logical is not supported",
            ));
        }
        if !matches!(
            (format, content.format),
            ("serialized" | "ignore_extensions", Format::Protobuf) | ("resolved", Format::Avro)
        ) {
            return Ok(content.text.clone());
        }
        match self.parse_stored(content, context)? {
            Schema::Protobuf(schema) if format == "serialized" => {
                schema.descriptor().map_err(RegistryError::invalid_schema)
            }
            Schema::Protobuf(schema) => Ok(schema.without_extensions()),
            Schema::Avro(schema) => Ok(schema.resolved()),
            Schema::Json(schema) => Ok(schema.canonical()),
        }
    }

    /// Returns the subjects and versions that use the schema ID `id`. The `subject` query parameter
    /// selects only the schema context, and does not filter the result.
    fn versions_using(&self, id: &str) -> Result<Vec<SubjectVersion<'_>>, RegistryError> {
        let (context, id, _) = self.content_of(id)?;
        let users = self.state.holders(context, id).into_iter().filter(|(name, number)| {
            let versions = self.state.versions(&Subject::of_record(name));
            let version = versions.and_then(|versions| versions.get(number));
            version.is_some_and(|version| !version.is_deleted || self.flag("deleted"))
                && self.allows_name(name)
        });
        Ok(users.map(|(subject, version)| SubjectVersion { subject, version }).collect())
    }

    pub(super) fn subjects_of_id(&self, id: &str) -> Result<RequestOutcome, RegistryError> {
        let mut names: Vec<&str> =
            self.versions_using(id)?.into_iter().map(|one| one.subject).collect();
        names.dedup();
        Ok(RequestOutcome::read(self.page(names, usize::MAX)?))
    }

    pub(super) fn versions_of_id(&self, id: &str) -> Result<RequestOutcome, RegistryError> {
        Ok(RequestOutcome::read(self.page(self.versions_using(id)?, usize::MAX)?))
    }

    /// The contexts that have the schema with this GUID, and its ID in each.
    fn ids_by_context(&self, guid: &str) -> Result<Vec<ContextId<'_>>, RegistryError> {
        let parsed = Guid::parse(guid).ok_or_else(|| RegistryError::no_schema(guid))?;
        let ids = self.state.contexts().filter_map(|context| {
            Some(ContextId { context, id: self.state.id_of(context, parsed)? })
        });
        let (ids, denied): (Vec<_>, Vec<_>) = ids.partition(|it| self.allows_id(it.context, it.id));
        match denied.first() {
            _ if !ids.is_empty() => Ok(ids),
            Some(denied) => Err(self.denied_id(denied.context, denied.id)),
            None => Err(RegistryError::no_schema(guid)),
        }
    }

    pub(super) fn schema_by_guid(&self, guid: &str) -> Result<RequestOutcome, RegistryError> {
        let mut ids = self.ids_by_context(guid)?.into_iter();
        let found = ids.find_map(|ContextId { context, id }| {
            Some((context, self.state.content(context, id)?))
        });
        let (context, content) = found.ok_or_else(|| RegistryError::no_schema(guid))?;
        self.with_query_options(SchemaResponse::of_content(content), content, context)
    }

    pub(super) fn ids_of_guid(&self, guid: &str) -> Result<RequestOutcome, RegistryError> {
        Ok(RequestOutcome::read(self.ids_by_context(guid)?))
    }

    /// Finds a subject and its versions. A subject name without a schema context prefix is searched
    /// for in all contexts in which the caller may use it.
    pub(super) fn find(
        &self,
        subject: &Subject,
        includes_deleted: bool,
    ) -> Result<(Subject, &BTreeMap<i32, Version>), RegistryError> {
        let own = std::iter::once(subject.clone());
        let contexts = self.state.contexts().filter(|_| !subject.is_qualified());
        let others = contexts.map(|context| subject.within(context)).filter(|it| self.allows(it));
        let found = own.chain(others).find_map(|subject| {
            let versions = self.state.versions(&subject)?;
            (includes_deleted || versions.values().any(|version| !version.is_deleted))
                .then_some((subject, versions))
        });
        found.ok_or_else(|| RegistryError::no_subject(subject))
    }

    fn includes_deleted(&self) -> bool {
        self.flag("deleted") || self.flag("deletedOnly")
    }

    pub(super) fn versions(&self, subject: &Subject) -> Result<RequestOutcome, RegistryError> {
        let (_, versions) = self.find(subject, self.includes_deleted())?;
        let is_negative = self.flag("deletedAsNegative");
        let numbers = self.visible(versions).into_iter().map(|(number, version)| {
            if is_negative && version.is_deleted { -number } else { number }
        });
        Ok(RequestOutcome::read(self.page(numbers.collect(), usize::MAX)?))
    }

    /// Finds a version of a subject by its number. `latest` and -1 select the latest version.
    pub(super) fn find_version(
        &self,
        subject: &Subject,
        number: &str,
    ) -> Result<(Subject, i32, &Version), RegistryError> {
        let wanted = version_number(number)?;
        let (subject, versions) = self.find(subject, self.includes_deleted())?;
        let visible = self.visible(versions);
        let found = match wanted {
            None => visible.last(),
            Some(wanted) => visible.iter().find(|(number, _)| *number == wanted),
        };
        let found = found.ok_or_else(|| RegistryError::no_version(&subject, number))?;
        Ok((subject, found.0, found.1))
    }

    pub(super) fn version(
        &self,
        subject: &Subject,
        number: &str,
    ) -> Result<RequestOutcome, RegistryError> {
        let (subject, number, version) = self.find_version(subject, number)?;
        self.version_response(&subject, number, version)
    }

    pub(super) fn text_of_version(
        &self,
        subject: &Subject,
        number: &str,
    ) -> Result<RequestOutcome, RegistryError> {
        let (subject, _, version) = self.find_version(subject, number)?;
        let answer = ResponseBody::Text(self.formatted(&version.content, subject.context())?);
        Ok(RequestOutcome { records: Vec::new(), answer })
    }

    pub(super) fn referenced_by(
        &self,
        subject: &Subject,
        number: &str,
    ) -> Result<RequestOutcome, RegistryError> {
        // A soft-deleted version can still be referenced.
        let wanted = version_number(number)?;
        let (subject, versions) = self.find(subject, true)?;
        let latest =
            || versions.iter().max_by_key(|(number, version)| (!version.is_deleted, **number));
        let found = wanted.map_or_else(latest, |wanted| versions.get_key_value(&wanted));
        let (&number, _) = found.ok_or_else(|| RegistryError::no_version(&subject, number))?;
        let referrers = self.state.referrers(&subject, number).into_iter();
        let referrers = referrers.filter(|(.., found)| !found.is_deleted || self.flag("deleted"));
        let referrers = referrers.filter(|(name, ..)| self.allows_name(name));
        let mut ids: Vec<i32> = referrers.map(|(.., found)| found.id).collect();
        ids.sort_unstable();
        ids.dedup();
        Ok(RequestOutcome::read(self.page(ids, usize::MAX)?))
    }

    /// Returns the subject's latest version whose metadata has all the properties that the query
    /// parameters list.
    pub(super) fn version_by_metadata(
        &self,
        subject: &Subject,
    ) -> Result<RequestOutcome, RegistryError> {
        let (subject, versions) = self.find(subject, self.includes_deleted())?;
        let has_all = |content: &Content| {
            let mut pairs = self.values("key").zip(self.values("value"));
            pairs.all(|(key, value)| property(content.metadata.as_ref(), key) == Some(value))
        };
        let visible = self.visible(versions);
        let found = visible.into_iter().rev().find(|(_, version)| has_all(&version.content));
        let message =
            || format!("Schema not found: no version of subject '{subject}' has this metadata");
        let (number, version) =
            found.ok_or_else(|| RegistryError::new(RegistryErrorKind::NoSchema, message()))?;
        self.version_response(&subject, number, version)
    }
}

/// Parses a schema version number from a request. Returns `None` if the text asks for the latest
/// version.
pub(super) fn version_number(text: &str) -> Result<Option<i32>, RegistryError> {
    if matches!(text, "latest" | "-1") {
        return Ok(None);
    }
    let number = text.parse::<i32>().ok().filter(|number| *number > 0);
    let message = || {
        format!(
            "The specified version '{text}' is not a valid version id: use a positive integer or latest"
        )
    };
    number.map(Some).ok_or_else(|| RegistryError::new(RegistryErrorKind::InvalidVersion, message()))
}
