//! The registry's in-memory state, materialized from `_schemas`.
//!
//! The state depends only on the last record of each key and on their order, so any compaction of
//! the log gives the same state. If two writers gave one ID to different schemas, the earlier
//! record owns the ID, and the later version is kept and reported as a conflict.

use crate::record::{Key, Record, UnreadableRecord, object};
use crate::schema_contents::{Content, Guid, Reference};
use crate::subject::{DEFAULT_CONTEXT, GLOBAL_CONTEXT, Subject, within};
use keld_schemas::Format;
use serde::Deserialize as _;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, OnceLock};

/// The JSON fields that Keld understands in the value of a `SCHEMA` record of the `_schemas` topic.
const VERSION_FIELDS: [&str; 12] = [
    "subject",
    "version",
    "id",
    "md5",
    "schema",
    "schemaType",
    "references",
    "metadata",
    "ruleSet",
    "deleted",
    "guid",
    "ts",
];

/// All subjects, versions, schema IDs, configs and modes, as of some offset of `_schemas`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct State {
    /// The schema versions of each subject, by qualified subject name and version number. Every
    /// subject in the map has at least one version.
    subjects: BTreeMap<String, BTreeMap<i32, Version>>,
    /// The references of all versions in `subjects`, as the referenced and the referring version.
    references: BTreeSet<(VersionKey, VersionKey)>,
    contexts: BTreeMap<String, Context>,
    /// Configs by subject or context. The empty key is the global config.
    configs: BTreeMap<String, Map<String, Value>>,
    modes: BTreeMap<String, String>,
    /// For each `_schemas` record key, the alternative byte encodings of that key that other
    /// registries wrote. Deleting the record needs a tombstone for each encoding.
    other_keys: BTreeMap<Key, BTreeSet<Vec<u8>>>,
}

/// A qualified subject name and a version number.
type VersionKey = (String, i32);

/// A version of a subject.
#[derive(Clone, Debug, PartialEq)]
pub struct Version {
    /// The schema ID, unique within the context.
    pub id: i32,
    /// Whether the version is soft-deleted.
    pub is_deleted: bool,
    /// The schema, shared with all versions that have the same content.
    pub content: Arc<Content>,
    /// The offset of the `_schemas` record that stores this version.
    offset: i64,
    timestamp_ms: Option<i64>,
    /// The fields of the version's `_schemas` record that Keld does not know. They are preserved
    /// when the record is written again.
    others: Map<String, Value>,
    pub(crate) key_hash: KeyHash,
}

/// Caches the hash of a version's `Schema::equivalence_key`. Comparisons of states ignore it.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyHash(Arc<OnceLock<u64>>);

impl KeyHash {
    /// Whether the version's key, which `own_key` computes, equals `key`. After the first result,
    /// `own_key` is called only if the hashes are equal.
    pub(crate) fn matches(&self, key: &str, own_key: impl FnOnce() -> Option<String>) -> bool {
        let hash = |key: &str| BuildHasherDefault::<DefaultHasher>::default().hash_one(key);
        if self.0.get().is_some_and(|known| *known != hash(key)) {
            return false;
        }
        let Some(own) = own_key() else { return false };
        self.0.get_or_init(|| hash(&own));
        own == key
    }
}

impl PartialEq for KeyHash {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// The schema IDs that are assigned in one schema context, which is a namespace of subjects and
/// IDs.
#[derive(Clone, Debug, Default, PartialEq)]
struct Context {
    ids: BTreeMap<i32, Holders>,
    by_guid: BTreeMap<Guid, BTreeSet<i32>>,
    /// The highest schema ID ever assigned in this schema context.
    last_id: i32,
    /// Whether `_schemas` has a `CONTEXT` record for this schema context. With one, the context is
    /// listed even if it has no subjects.
    is_declared: bool,
}

/// The subject versions that use one schema ID, keyed by the offset of their `_schemas` record. The
/// first defines the ID's schema.
type Holders = BTreeMap<i64, (String, i32, Arc<Content>)>;

/// The result of applying a `_schemas` record to the state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Applied {
    /// The record was applied, or was a no-op.
    Taken,
    /// The `_schemas` record uses a schema ID that already belongs to a different schema. The
    /// record's subject version is stored, but the ID still refers to the earlier schema.
    Conflict(String),
}

impl State {
    /// Applies the `_schemas` record at `offset`.
    pub fn apply(
        &mut self,
        offset: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> Result<Applied, UnreadableRecord> {
        self.apply_timed(offset, None, key, value)
    }

    /// Applies a `_schemas` record together with its timestamp, which API responses report in a
    /// schema version's `ts` field.
    pub fn apply_timed(
        &mut self,
        offset: i64,
        timestamp_ms: Option<i64>,
        key_bytes: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> Result<Applied, UnreadableRecord> {
        let key = normal(Key::read(key_bytes)?);
        // Some registries write an empty value as a tombstone.
        let value = value.filter(|value| !value.is_empty());
        let fields = value.map(|value| object(value, "value")).transpose()?;
        let applied = match (&key, fields) {
            (Key::Schema(subject, version), Some(fields)) => {
                self.put_version(offset, timestamp_ms, subject, *version, fields)?
            }
            (Key::Schema(subject, version), None) => {
                self.remove_version(subject, *version);
                Applied::Taken
            }
            (Key::Config(of), Some(fields)) => {
                self.configs.insert(of.clone(), fields);
                Applied::Taken
            }
            (Key::Config(of), None) => {
                self.configs.remove(of);
                Applied::Taken
            }
            (Key::Mode(of), Some(fields)) => {
                let mode = fields.get("mode").and_then(Value::as_str);
                let mode = mode.ok_or(UnreadableRecord::Member("mode"))?;
                self.modes.insert(of.clone(), mode.to_owned());
                Applied::Taken
            }
            (Key::Mode(of), None) => {
                self.modes.remove(of);
                Applied::Taken
            }
            (Key::DeleteSubject(subject), Some(fields)) => {
                let last = fields.get("version").and_then(Value::as_i64);
                let last = last.ok_or(UnreadableRecord::Member("version"))?;
                for (version, found) in self.subjects.get_mut(subject).into_iter().flatten() {
                    found.is_deleted |= i64::from(*version) <= last;
                }
                Applied::Taken
            }
            (Key::ClearSubject(subject), Some(_)) => {
                let versions = self.subjects.get(subject).map(|all| all.keys().copied().collect());
                let versions: Vec<i32> = versions.unwrap_or_default();
                versions.into_iter().for_each(|version| self.remove_version(subject, version));
                Applied::Taken
            }
            (Key::Context(context), fields) => {
                self.context_mut(context).is_declared = fields.is_some();
                self.drop_context_if_empty(context);
                Applied::Taken
            }
            (Key::LastId(context), Some(fields)) => {
                let id = fields.get("maxId").and_then(Value::as_i64);
                let id = id.and_then(|id| i32::try_from(id).ok());
                let id = id.ok_or(UnreadableRecord::Member("maxId"))?;
                let context = self.context_mut(context);
                context.last_id = context.last_id.max(id);
                Applied::Taken
            }
            (Key::DeleteSubject(_) | Key::ClearSubject(_) | Key::LastId(_) | Key::Noop, _) => {
                Applied::Taken
            }
        };
        if let Some(bytes) = key_bytes.filter(|bytes| **bytes != *key.to_bytes()) {
            let others = self.other_keys.entry(key.clone()).or_default();
            if value.is_some() {
                others.insert(bytes.to_vec());
            } else {
                others.remove(bytes);
            }
            if others.is_empty() {
                self.other_keys.remove(&key);
            }
        }
        Ok(applied)
    }

    fn put_version(
        &mut self,
        offset: i64,
        timestamp_ms: Option<i64>,
        subject: &str,
        version: i32,
        mut fields: Map<String, Value>,
    ) -> Result<Applied, UnreadableRecord> {
        let id = fields.get("id").and_then(Value::as_i64).and_then(|id| i32::try_from(id).ok());
        let id = id.ok_or(UnreadableRecord::Member("id"))?;
        let format = match fields.get("schemaType").and_then(Value::as_str) {
            None => Format::Avro,
            Some(name) => Format::parse(name).ok_or(UnreadableRecord::Member("schemaType"))?,
        };
        let text = fields.get("schema").and_then(Value::as_str);
        let text = text.ok_or(UnreadableRecord::Member("schema"))?.to_owned();
        let references =
            Option::<Vec<Reference>>::deserialize(fields.get("references").unwrap_or(&Value::Null));
        let references =
            references.map_err(|_| UnreadableRecord::Member("references"))?.unwrap_or_default();
        let timestamp_ms = fields.get("ts").and_then(Value::as_i64).or(timestamp_ms);
        let is_deleted = fields.get("deleted").and_then(Value::as_bool).unwrap_or_default();
        let mut given = |name: &str| fields.remove(name).filter(|value| !value.is_null());
        let (metadata, rule_set) = (given("metadata"), given("ruleSet"));
        fields.retain(|name, _| !VERSION_FIELDS.contains(&name.as_str()));
        let content = Content { format, text, references, metadata, rule_set };
        let guid = content.guid();
        self.remove_version(subject, version);
        let content = self.known(guid).unwrap_or_else(|| Arc::new(content));
        let context = self.context_mut(Subject::of_record(subject).context());
        context.last_id = context.last_id.max(id);
        let holders = context.ids.entry(id).or_default();
        let first = holders.values().next().map(|(.., content)| content.guid());
        holders.insert(offset, (subject.to_owned(), version, Arc::clone(&content)));
        context.index(id, first);
        self.references.extend(references_of(subject, version, &content));
        let found = Version {
            id,
            is_deleted,
            content,
            offset,
            timestamp_ms,
            others: fields,
            key_hash: KeyHash::default(),
        };
        self.subjects.entry(subject.to_owned()).or_default().insert(version, found);
        Ok(match first {
            Some(first) if first != guid => Applied::Conflict(format!(
                "ID {id} of {subject} version {version} already belongs to another schema"
            )),
            _ => Applied::Taken,
        })
    }

    /// Returns the schema content with this GUID if it is already in memory.
    fn known(&self, guid: Guid) -> Option<Arc<Content>> {
        self.contexts.values().find_map(|context| {
            let id = context.by_guid.get(&guid)?.first()?;
            Some(Arc::clone(&context.ids.get(id)?.values().next()?.2))
        })
    }

    fn remove_version(&mut self, subject: &str, version: i32) {
        let Some(versions) = self.subjects.get_mut(subject) else { return };
        let Some(Version { id, offset, content, .. }) = versions.remove(&version) else { return };
        if versions.is_empty() {
            self.subjects.remove(subject);
        }
        for reference in references_of(subject, version, &content) {
            self.references.remove(&reference);
        }
        let name = Subject::of_record(subject);
        let context = self.context_mut(name.context());
        if let Some(holders) = context.ids.get_mut(&id) {
            let first = holders.values().next().map(|(.., content)| content.guid());
            holders.remove(&offset);
            if holders.is_empty() {
                context.ids.remove(&id);
            }
            context.index(id, first);
        }
    }

    fn context_mut(&mut self, name: &str) -> &mut Context {
        self.contexts.entry(name.to_owned()).or_default()
    }

    fn drop_context_if_empty(&mut self, name: &str) {
        if self.contexts.get(name).is_some_and(|context| *context == Context::default()) {
            self.contexts.remove(name);
        }
    }

    /// The names of all schema contexts, the default one first.
    pub(crate) fn contexts(&self) -> impl Iterator<Item = &str> {
        let others = self.contexts.iter().filter(|(name, context)| {
            let is_used = context.is_declared || !context.ids.is_empty();
            is_used && !matches!(name.as_str(), DEFAULT_CONTEXT | GLOBAL_CONTEXT)
        });
        std::iter::once(DEFAULT_CONTEXT).chain(others.map(|(name, _)| name.as_str()))
    }

    /// Whether a `CONTEXT` record exists for `context`.
    pub(crate) fn is_declared(&self, context: &str) -> bool {
        self.contexts.get(context).is_some_and(|context| context.is_declared)
    }

    /// A subject's versions by number, including soft-deleted ones.
    pub(crate) fn versions(&self, subject: &Subject) -> Option<&BTreeMap<i32, Version>> {
        self.subjects.get(&subject.key())
    }

    /// All subjects, by qualified name.
    pub(crate) fn subjects(&self) -> impl Iterator<Item = (&str, &BTreeMap<i32, Version>)> {
        self.subjects.iter().map(|(name, versions)| (name.as_str(), versions))
    }

    /// Returns the schema with ID `id` in `context`.
    pub fn content(&self, context: &str, id: i32) -> Option<&Arc<Content>> {
        self.contexts.get(context)?.ids.get(&id)?.values().next().map(|(.., content)| content)
    }

    /// Returns the subject names and version numbers that use schema ID `id` in `context`, sorted.
    pub(crate) fn holders(&self, context: &str, id: i32) -> Vec<(&str, i32)> {
        let holders = self.contexts.get(context).and_then(|context| context.ids.get(&id));
        let holders = holders.into_iter().flat_map(BTreeMap::values);
        let mut holders: Vec<_> =
            holders.map(|(subject, version, _)| (subject.as_str(), *version)).collect();
        holders.sort_unstable();
        holders
    }

    /// The ID of the schema with this GUID in `context`.
    pub(crate) fn id_of(&self, context: &str, guid: Guid) -> Option<i32> {
        self.contexts.get(context)?.by_guid.get(&guid)?.first().copied()
    }

    /// The highest schema ID ever assigned in the schema context `context`.
    pub(crate) fn last_id(&self, context: &str) -> i32 {
        self.contexts.get(context).map_or(0, |context| context.last_id)
    }

    /// The config set directly on a subject, a context (`:.dev:`) or globally (empty).
    pub(crate) fn config(&self, of: &str) -> Option<&Map<String, Value>> {
        self.configs.get(of)
    }

    /// Whether validation asserts the JSON Schema keyword `format`.
    pub(crate) fn validates_formats(&self) -> bool {
        let flag = self.config("").and_then(|it| it.get(keld_schemas::VALIDATE_FORMATS));
        flag.and_then(Value::as_bool).unwrap_or(true)
    }

    /// All explicitly set configs, by subject or context.
    pub(crate) fn configs(&self) -> impl Iterator<Item = (&str, &Map<String, Value>)> {
        self.configs.iter().map(|(of, config)| (of.as_str(), config))
    }

    /// The names of the subjects and schema contexts that have their own registry mode, such as
    /// `READONLY`.
    pub(crate) fn with_mode(&self) -> impl Iterator<Item = &str> {
        self.modes.keys().map(String::as_str)
    }

    /// Returns the registry mode, such as `READONLY`, that is set directly on `of`: a subject, a
    /// schema context or the whole registry. Inherited modes are ignored.
    pub(crate) fn mode(&self, of: &str) -> Option<&str> {
        self.modes.get(of).map(String::as_str)
    }

    /// Returns the names under which the config and mode for `subject` are looked up, in order of
    /// precedence: the subject, its schema context and the global context.
    pub(crate) fn scopes(subject: &Subject) -> [String; 3] {
        [subject.key(), scope_of(subject.context()), scope_of(GLOBAL_CONTEXT)]
    }

    /// Returns the schema versions that reference `version` of `subject`.
    pub(crate) fn referrers(&self, subject: &Subject, version: i32) -> Vec<(&str, i32, &Version)> {
        let key = (subject.key(), version);
        let first = (key.clone(), (String::new(), i32::MIN));
        let references = self.references.range(first..).take_while(|it| it.0 == key);
        references
            .filter_map(|(_, (name, number))| {
                Some((name.as_str(), *number, self.subjects.get(name)?.get(number)?))
            })
            .collect()
    }

    /// Returns a tombstone for each serialization of `key` that the `_schemas` topic contains.
    pub(crate) fn tombstones(&self, key: &Key) -> Vec<Record> {
        let others = self.other_keys.get(key).into_iter().flatten();
        std::iter::once(key.to_bytes()).chain(others.cloned()).map(|key| (key, None)).collect()
    }

    /// Serializes a version as a `SCHEMA` record, preserving unknown fields.
    pub(crate) fn record(subject: &Subject, number: i32, version: &Version) -> Record {
        let mut fields = Map::new();
        fields.insert("subject".to_owned(), json!(subject.key()));
        fields.insert("version".to_owned(), json!(number));
        fields.insert("id".to_owned(), json!(version.id));
        version.content.write(&mut fields);
        fields.extend(version.others.clone());
        fields.insert("deleted".to_owned(), json!(version.is_deleted));
        Key::Schema(subject.key(), number).with(&Value::Object(fields))
    }
}

impl Version {
    /// Creates a schema version that has not been written to the `_schemas` topic yet.
    pub(crate) fn new(id: i32, content: Content) -> Self {
        let content = Arc::new(content);
        Self {
            id,
            is_deleted: false,
            content,
            offset: -1,
            timestamp_ms: None,
            others: Map::new(),
            key_hash: KeyHash::default(),
        }
    }

    /// When the schema version's `_schemas` record was written, in milliseconds since the epoch, if
    /// known.
    pub(crate) fn timestamp_ms(&self) -> Option<i64> {
        self.timestamp_ms
    }

    /// Returns a copy of this schema version that is marked as soft-deleted.
    pub(crate) fn deleted(&self) -> Self {
        Self { is_deleted: true, ..self.clone() }
    }
}

impl Context {
    /// Updates the index from GUID to schema ID after the versions that use `id` changed. `before`
    /// is the GUID that the ID had until then.
    fn index(&mut self, id: i32, before: Option<Guid>) {
        let holders = self.ids.get(&id);
        let now = holders.and_then(|all| all.values().next()).map(|(.., content)| content.guid());
        if now == before {
            return;
        }
        if let Some(before) = before
            && let Some(ids) = self.by_guid.get_mut(&before)
        {
            ids.remove(&id);
            if ids.is_empty() {
                self.by_guid.remove(&before);
            }
        }
        if let Some(now) = now {
            self.by_guid.entry(now).or_default().insert(id);
        }
    }
}

/// The entries of `State::references` for `version` of `subject`.
fn references_of(subject: &str, version: i32, content: &Content) -> Vec<(VersionKey, VersionKey)> {
    let entry = |reference: &Reference| {
        let referenced = in_context(&reference.subject, Subject::of_record(subject).context());
        ((referenced.key(), reference.version), (subject.to_owned(), version))
    };
    content.references.iter().map(entry).collect()
}

/// Resolves the subject name in a schema reference. A name without a schema context prefix belongs
/// to `context`.
pub(crate) fn in_context(name: &str, context: &str) -> Subject {
    let subject = Subject::of_record(name);
    if crate::subject::split(name).0.is_some() { subject } else { subject.within(context) }
}

/// Returns the name under which the config and registry mode of the schema context `context` are
/// stored.
fn scope_of(context: &str) -> String {
    if context == DEFAULT_CONTEXT { String::new() } else { within(context, "") }
}

/// Normalizes the subject name in `key`, so that it is the same with and without an explicit
/// default context.
fn normal(key: Key) -> Key {
    let subject = |name: String| Subject::of_record(&name).key();
    match key {
        Key::Schema(name, version) => Key::Schema(subject(name), version),
        Key::DeleteSubject(name) => Key::DeleteSubject(subject(name)),
        Key::ClearSubject(name) => Key::ClearSubject(subject(name)),
        other => other,
    }
}
