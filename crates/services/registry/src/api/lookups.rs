//! The read endpoints: subjects, versions and schemas by ID or GUID.

use super::{RequestContext, RequestOutcome, ResponseBody, SCHEMAS_MAX};
use crate::content::{Content, Guid, Reference};
use crate::error::{RegistryError, RegistryErrorKind};
use crate::state::{Version, in_context};
use crate::subject::{Subject, split};
use keld_schemas::{Format, Schema};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

impl RequestContext<'_> {
    /// `GET /schemas`: lists every version with its schema.
    pub(super) fn schemas(&self) -> Result<RequestOutcome, RegistryError> {
        let mut found = Vec::new();
        for (name, versions) in self.with_prefix(self.text("subjectPrefix").unwrap_or_default()) {
            let visible = self.visible(versions);
            let skipped = if self.flag("latestOnly") { visible.len().saturating_sub(1) } else { 0 };
            let subject = Subject::of_record(name);
            let wanted = visible.into_iter().skip(skipped).filter(|(_, version)| {
                self.text("ruleType").is_none_or(|kind| has_rule(&version.content, kind))
            });
            found.extend(wanted.map(|(number, version)| (subject.clone(), number, version)));
        }
        let names = if self.flag("aliases") { self.aliases() } else { BTreeMap::new() };
        let page = self.page(found, SCHEMAS_MAX)?;
        let page = page.into_iter().map(|(subject, number, version)| {
            let mut members = version_json(&subject, number, version);
            if let Some(names) = names.get(&subject.key()) {
                members.insert("aliases".to_owned(), json!(names));
            }
            Value::Object(members)
        });
        Ok(RequestOutcome::read(Value::Array(page.collect())))
    }

    /// The aliases of each subject.
    fn aliases(&self) -> BTreeMap<String, Vec<&str>> {
        let mut names: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for (name, config) in self.state.configs() {
            let alias = config.get("alias").and_then(Value::as_str);
            if let Some(alias) = alias.filter(|alias| !alias.is_empty()) {
                let context = Subject::of_record(name);
                names.entry(in_context(alias, context.context()).key()).or_default().push(name);
            }
        }
        names
    }

    /// The subjects whose names start with `prefix`. The context `:*:` matches all contexts.
    fn with_prefix(&self, prefix: &str) -> impl Iterator<Item = (&str, &BTreeMap<i32, Version>)> {
        let (context, prefix) = split(prefix);
        let context = context.or(self.context).unwrap_or(self.context()).to_owned();
        let prefix = prefix.to_owned();
        self.state.subjects().filter(move |(name, _)| {
            let subject = Subject::of_record(name);
            (context == "*" || subject.context() == context) && subject.name().starts_with(&prefix)
        })
    }

    /// Filters versions by the `deleted`, `deletedAsNegative` and `deletedOnly` query parameters.
    fn visible<'a>(&self, versions: &'a BTreeMap<i32, Version>) -> Vec<(i32, &'a Version)> {
        let only_deleted = self.flag("deletedOnly");
        let all = self.flag("deleted") || self.flag("deletedAsNegative");
        let versions = versions.iter().filter(|(_, version)| {
            if only_deleted { version.is_deleted } else { all || !version.is_deleted }
        });
        versions.map(|(number, version)| (*number, version)).collect()
    }

    pub(super) fn subjects(&self) -> Result<RequestOutcome, RegistryError> {
        let everywhere = if self.context.is_some() { "" } else { ":*:" };
        let prefix = self.text("subjectPrefix").unwrap_or(everywhere);
        let names = self.with_prefix(prefix).filter(|(_, versions)| {
            let is_deleted = versions.values().all(|version| version.is_deleted);
            if self.flag("deletedOnly") { is_deleted } else { self.flag("deleted") || !is_deleted }
        });
        let names: Vec<&str> = names.map(|(name, _)| name).collect();
        Ok(RequestOutcome::read(json!(self.page(names, usize::MAX)?)))
    }

    /// Looks up a schema ID in the context of the `subject` parameter or the path, or else in the
    /// first context that has it.
    fn content_of(&self, id: &str) -> Result<(String, i32, &Content), RegistryError> {
        let missing =
            || RegistryError::new(RegistryErrorKind::NoSchema, format!("there is no schema {id}"));
        let number: i32 = id.parse().map_err(|_| missing())?;
        let subject = self.text("subject").map(|name| Subject::parse(name, self.context));
        let subject = subject.transpose()?;
        let named = subject.as_ref().filter(|subject| subject.is_qualified()).map(Subject::context);
        let contexts: Vec<&str> = match named.or(self.context) {
            Some(context) => vec![context],
            None => self.state.contexts().collect(),
        };
        let found = contexts.into_iter().find_map(|context| {
            Some((context.to_owned(), number, &**self.state.content(context, number)?))
        });
        found.ok_or_else(missing)
    }

    pub(super) fn schema_by_id(&self, id: &str) -> Result<RequestOutcome, RegistryError> {
        let (context, id, content) = self.content_of(id)?;
        let mut members = self.content_json(content, &context)?;
        if self.flag("fetchMaxId") {
            members.insert("maxId".to_owned(), json!(self.state.last_id(&context)));
        }
        if let Some(subject) = self.text("subject") {
            let subject = Subject::parse(subject, Some(&context))?.key();
            let holders = self.state.holders(&context, id);
            let holder = holders.into_iter().find(|(name, _)| *name == subject);
            if let Some((name, version)) = holder {
                members.insert("subject".to_owned(), json!(name));
                members.insert("version".to_owned(), json!(version));
            }
        }
        Ok(RequestOutcome::read(Value::Object(members)))
    }

    fn content_json(
        &self,
        content: &Content,
        context: &str,
    ) -> Result<Map<String, Value>, RegistryError> {
        let mut members = Map::new();
        content.write(&mut members, true);
        members.insert("guid".to_owned(), json!(content.guid().to_string()));
        self.apply_query_options(&mut members, content, context)?;
        Ok(members)
    }

    /// The response for one version, in the format that the query requests.
    pub(super) fn shown(
        &self,
        subject: &Subject,
        number: i32,
        version: &Version,
    ) -> Result<RequestOutcome, RegistryError> {
        let mut members = version_json(subject, number, version);
        self.apply_query_options(&mut members, &version.content, subject.context())?;
        Ok(RequestOutcome::read(Value::Object(members)))
    }

    /// Applies the `format`, `referenceFormat` and `findTags` query parameters.
    fn apply_query_options(
        &self,
        members: &mut Map<String, Value>,
        content: &Content,
        context: &str,
    ) -> Result<(), RegistryError> {
        members.insert("schema".to_owned(), json!(self.formatted(content, context)?));
        if self.text("referenceFormat") == Some("qualified") && !content.references.is_empty() {
            let references = content.references.iter().map(|reference| {
                let subject = in_context(&reference.subject, context).key();
                Reference { subject, ..reference.clone() }.to_json()
            });
            members.insert("references".to_owned(), references.collect());
        }
        self.add_tags(members, content, context)
    }

    pub(super) fn text_by_id(&self, id: &str) -> Result<RequestOutcome, RegistryError> {
        let (context, _, content) = self.content_of(id)?;
        let answer = ResponseBody::Text(self.formatted(content, &context)?);
        Ok(RequestOutcome { records: Vec::new(), answer })
    }

    /// The schema text in the requested `format`.
    fn formatted(&self, content: &Content, context: &str) -> Result<String, RegistryError> {
        let text = || content.text.clone();
        match (self.text("format"), content.format) {
            (Some("serialized"), Format::Protobuf) | (Some("resolved"), Format::Avro) => {
                let schema = self.parse_stored(content, context)?;
                Ok(match schema {
                    Schema::Protobuf(schema) => schema.serialized(),
                    Schema::Avro(schema) => schema.resolved(),
                    Schema::Json(_) => text(),
                })
            }
            _ => Ok(text()),
        }
    }

    /// The subjects and versions that use an ID, filtered by the query.
    fn shown_holders(&self, id: &str) -> Result<Vec<(String, i32)>, RegistryError> {
        let (context, id, _) = self.content_of(id)?;
        let subject = self.text("subject").map(|name| Subject::parse(name, Some(&context)));
        let subject = subject.transpose()?.map(|subject| subject.key());
        let holders = self.state.holders(&context, id).into_iter().filter(|(name, number)| {
            let versions = self.state.versions(&Subject::of_record(name));
            let version = versions.and_then(|versions| versions.get(number));
            subject.as_ref().is_none_or(|subject| subject == name)
                && version.is_some_and(|version| !version.is_deleted || self.flag("deleted"))
        });
        Ok(holders.map(|(name, number)| (name.to_owned(), number)).collect())
    }

    pub(super) fn subjects_of_id(&self, id: &str) -> Result<RequestOutcome, RegistryError> {
        let mut names: Vec<String> =
            self.shown_holders(id)?.into_iter().map(|(name, _)| name).collect();
        names.dedup();
        Ok(RequestOutcome::read(json!(self.page(names, usize::MAX)?)))
    }

    pub(super) fn versions_of_id(&self, id: &str) -> Result<RequestOutcome, RegistryError> {
        let holders = self.page(self.shown_holders(id)?, usize::MAX)?;
        let holders = holders.into_iter();
        let holders = holders.map(|(name, version)| json!({ "subject": name, "version": version }));
        Ok(RequestOutcome::read(Value::Array(holders.collect())))
    }

    /// The contexts that have the schema with this GUID, and its ID in each.
    fn ids_by_context(&self, guid: &str) -> Result<Vec<(&str, i32)>, RegistryError> {
        let missing = || {
            RegistryError::new(RegistryErrorKind::NoSchema, format!("there is no schema {guid}"))
        };
        let known = Guid::parse(guid).ok_or_else(missing)?;
        let places = self
            .state
            .contexts()
            .filter_map(|context| Some((context, self.state.id_of(context, known)?)));
        let places: Vec<(&str, i32)> = places.collect();
        if places.is_empty() { Err(missing()) } else { Ok(places) }
    }

    pub(super) fn schema_by_guid(&self, guid: &str) -> Result<RequestOutcome, RegistryError> {
        let places = self.ids_by_context(guid)?;
        let found = places
            .iter()
            .find_map(|(context, id)| Some((*context, self.state.content(context, *id)?)));
        let missing = || {
            RegistryError::new(RegistryErrorKind::NoSchema, format!("there is no schema {guid}"))
        };
        let (context, content) = found.ok_or_else(missing)?;
        Ok(RequestOutcome::read(Value::Object(self.content_json(content, context)?)))
    }

    pub(super) fn ids_of_guid(&self, guid: &str) -> Result<RequestOutcome, RegistryError> {
        let places = self.ids_by_context(guid)?.into_iter();
        let places = places.map(|(context, id)| json!({ "context": context, "id": id }));
        Ok(RequestOutcome::read(Value::Array(places.collect())))
    }

    /// Finds a subject and its versions. An unqualified subject is searched for in all contexts.
    pub(super) fn find(
        &self,
        subject: &Subject,
    ) -> Result<(Subject, &BTreeMap<i32, Version>), RegistryError> {
        let own = std::iter::once(subject.clone());
        let contexts = self.state.contexts().filter(|_| !subject.is_qualified());
        let others = contexts.map(|context| subject.within(context));
        let found = own.chain(others).find_map(|subject| {
            let versions = self.state.versions(&subject)?;
            let is_live = versions.values().any(|version| !version.is_deleted);
            (is_live || self.flag("deleted") || self.flag("deletedOnly"))
                .then_some((subject, versions))
        });
        let message = || format!("there is no subject {subject}");
        found.ok_or_else(|| RegistryError::new(RegistryErrorKind::NoSubject, message()))
    }

    pub(super) fn versions(&self, subject: &Subject) -> Result<RequestOutcome, RegistryError> {
        let (_, versions) = self.find(subject)?;
        let is_negative = self.flag("deletedAsNegative");
        let numbers = self.visible(versions).into_iter().map(|(number, version)| {
            if is_negative && version.is_deleted { -number } else { number }
        });
        Ok(RequestOutcome::read(json!(self.page(numbers.collect(), usize::MAX)?)))
    }

    /// A version by its number, `latest` or -1.
    pub(super) fn find_version(
        &self,
        subject: &Subject,
        number: &str,
    ) -> Result<(Subject, i32, &Version), RegistryError> {
        let wanted = version_number(number)?;
        let (subject, versions) = self.find(subject)?;
        let visible = self.visible(versions);
        let found = match wanted {
            None => visible.last(),
            Some(wanted) => visible.iter().find(|(number, _)| *number == wanted),
        };
        let message = || format!("{subject} has no version {number}");
        let found =
            found.ok_or_else(|| RegistryError::new(RegistryErrorKind::NoVersion, message()))?;
        Ok((subject, found.0, found.1))
    }

    pub(super) fn version(
        &self,
        subject: &Subject,
        number: &str,
    ) -> Result<RequestOutcome, RegistryError> {
        let (subject, number, version) = self.find_version(subject, number)?;
        self.shown(&subject, number, version)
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
        let (subject, number, _) = self.find_version(subject, number)?;
        let referrers = self.state.referrers(&subject, number).into_iter();
        let referrers = referrers.filter(|(.., found)| !found.is_deleted || self.flag("deleted"));
        let mut ids: Vec<i32> = referrers.map(|(.., found)| found.id).collect();
        ids.sort_unstable();
        ids.dedup();
        Ok(RequestOutcome::read(json!(self.page(ids, usize::MAX)?)))
    }

    /// The latest version whose metadata has all the properties in the query.
    pub(super) fn version_by_metadata(
        &self,
        subject: &Subject,
    ) -> Result<RequestOutcome, RegistryError> {
        let (keys, values) = (self.text("key"), self.text("value"));
        let (subject, versions) = self.find(subject)?;
        let pairs: Vec<(&str, &str)> = keys
            .into_iter()
            .flat_map(|keys| keys.split('\n'))
            .zip(values.into_iter().flat_map(|values| values.split('\n')))
            .collect();
        let has_all = |content: &Content| {
            let metadata = content.metadata.as_ref().and_then(|all| all.get("properties"));
            pairs.iter().all(|(key, value)| {
                metadata.and_then(|all| all.get(*key)).and_then(Value::as_str) == Some(*value)
            })
        };
        let visible = self.visible(versions);
        let found = visible.into_iter().rev().find(|(_, version)| has_all(&version.content));
        let message = || format!("no version of {subject} has such metadata");
        let (number, version) =
            found.ok_or_else(|| RegistryError::new(RegistryErrorKind::NoSchema, message()))?;
        self.shown(&subject, number, version)
    }
}

/// Parses a version number. `None` means the latest.
pub(super) fn version_number(text: &str) -> Result<Option<i32>, RegistryError> {
    if matches!(text, "latest" | "-1") {
        return Ok(None);
    }
    let number = text.parse::<i32>().ok().filter(|number| *number > 0);
    let message = || format!("{text} is no version: write a number from 1, or latest");
    number.map(Some).ok_or_else(|| RegistryError::new(RegistryErrorKind::InvalidVersion, message()))
}

/// Whether the schema has a rule of type `kind`.
fn has_rule(content: &Content, kind: &str) -> bool {
    let sets = content.rule_set.as_ref().and_then(Value::as_object);
    let rules = sets.into_iter().flat_map(Map::values).filter_map(Value::as_array).flatten();
    rules.filter_map(|rule| rule.get("type")?.as_str()).any(|found| found == kind)
}

fn version_json(subject: &Subject, number: i32, version: &Version) -> Map<String, Value> {
    let mut members = Map::new();
    members.insert("subject".to_owned(), json!(subject.key()));
    members.insert("version".to_owned(), json!(number));
    members.insert("id".to_owned(), json!(version.id));
    members.insert("guid".to_owned(), json!(version.content.guid().to_string()));
    version.content.write(&mut members, true);
    if version.is_deleted {
        members.insert("deleted".to_owned(), json!(true));
    }
    members
}
