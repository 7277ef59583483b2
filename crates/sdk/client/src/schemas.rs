//! Schema lookup that reads the `_schemas` topic directly, without a running Schema Registry.
//! A client that has an [`ExternalRegistry`] asks that instead, and one that may not read the topic
//! asks a broker for each schema.
//!
//! Values use this wire format:
//!
//! ```text
//! 0  4-byte id  [Protobuf: message indexes]  value
//! ```

mod decoding;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
pub use keld_schemas::protobuf::AbsentFields;
use keld_schemas::{Framed, REFERENCES_MAX, Schema, SchemaId, UnexecutedRule, VALIDATE_FORMATS};
use keld_types::{Offset, PartitionIndex, TopicName, TopicPartition};
use serde_json::Value;

use crate::broker_registry::BrokerRegistry;
use crate::external_registry::{ExternalRegistry, RegistryCallError, fetch};
use crate::{Client, ClientError, SharedLog, StateRead};

/// An error from looking up a schema or decoding a value with it.
#[derive(Debug, thiserror::Error)]
pub enum SchemaFault {
    /// Reading the `_schemas` topic failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The schema is unknown or invalid, or the value does not match it.
    #[error("{0}")]
    Value(String),
}

impl From<RegistryCallError> for SchemaFault {
    fn from(error: RegistryCallError) -> Self {
        Self::Value(error.to_string())
    }
}

/// An error from looking up a schema. Unlike [`SchemaFault`], it tells a denial apart.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SchemaLookupError {
    /// The registry denied the user the schema or its subject.
    #[error("{0}")]
    Denied(String),
    /// The lookup failed for another reason.
    #[error(transparent)]
    Failed(#[from] SchemaFault),
}

impl From<ClientError> for SchemaLookupError {
    fn from(error: ClientError) -> Self {
        Self::Failed(error.into())
    }
}

impl From<RegistryCallError> for SchemaLookupError {
    fn from(error: RegistryCallError) -> Self {
        match error {
            RegistryCallError::Rejected { status: 403, message, .. } => Self::Denied(message),
            other => Self::Failed(other.into()),
        }
    }
}

impl From<SchemaLookupError> for SchemaFault {
    fn from(error: SchemaLookupError) -> Self {
        match error {
            SchemaLookupError::Denied(reason) => Self::Value(reason),
            SchemaLookupError::Failed(fault) => fault,
        }
    }
}

/// The registered schema versions: the JSON value of each record in the `_schemas` topic, by
/// subject and version number.
type Versions = BTreeMap<(String, i64), Value>;

/// A cache of the schemas in the registry's default context, read from the `_schemas` topic.
#[derive(Debug)]
pub struct Schemas {
    client: Client,
    log: SharedLog,
    next: Offset,
    versions: Versions,
    /// Parsed schemas by ID.
    parsed: BTreeMap<i64, Arc<Schema>>,
    /// The rule that forbids writing, for the parsed schemas that have one.
    rules: BTreeMap<i64, UnexecutedRule>,
    /// The config `validateFormats` in the `_schemas` topic.
    validates_formats: bool,
    external: Option<Arc<dyn ExternalRegistry>>,
    /// The ID of each subject's latest version in the external registry.
    external_latest: BTreeMap<String, i64>,
    /// The IDs of the schemas that record headers have named by their GUID.
    ids_by_guid: BTreeMap<[u8; 16], i32>,
    /// The latest value schema of each topic, with the number of parsed schemas when it was looked up.
    readers: BTreeMap<String, (usize, Option<Arc<Schema>>)>,
}

impl Schemas {
    /// Creates an empty cache. Schemas are read on first use.
    pub fn new(client: &Client) -> Self {
        let partition = TopicPartition::new(TopicName::new("_schemas"), PartitionIndex::new(0));
        let log = SharedLog::new(client, partition);
        Self {
            client: client.clone(),
            log,
            next: Offset::ZERO,
            versions: BTreeMap::new(),
            parsed: BTreeMap::new(),
            rules: BTreeMap::new(),
            validates_formats: true,
            external: client.schema_registry().cloned(),
            external_latest: BTreeMap::new(),
            ids_by_guid: BTreeMap::new(),
            readers: BTreeMap::new(),
        }
    }

    /// Reads the schemas registered since the last call.
    pub async fn catch_up(&mut self) -> Result<(), ClientError> {
        if self.external.is_some() {
            self.external_latest.clear();
            return Ok(());
        }
        match self.read_topic().await {
            Err(error) if error.is_topic_denied() => {
                self.external = Some(Arc::new(BrokerRegistry(self.client.clone())));
                Ok(())
            }
            // The topic does not exist until a registry has been used.
            Err(ClientError::Topic { .. }) => Ok(()),
            result => result,
        }
    }

    fn read_topic(&mut self) -> BoxFuture<'_, Result<(), ClientError>> {
        Box::pin(async move {
            let end = self.log.end().await?;
            // A read shows whether a position past the end is that of an earlier topic.
            let mut is_past_end = self.next > end;
            while std::mem::take(&mut is_past_end) || self.next < end {
                let read = match self.log.read_state(self.next, Duration::ZERO).await? {
                    StateRead::Records(read) => read,
                    StateRead::StartOver(start) if start != self.next => {
                        // Only a recreated topic can give an ID to another schema.
                        if start < self.next {
                            *self = Self::new(&self.client);
                        }
                        self.next = start;
                        continue;
                    }
                    StateRead::StartOver(_) | StateRead::Missing => break,
                };
                self.next = read.next;
                for record in read.records {
                    let json = |bytes: &Option<Bytes>| -> Option<Value> {
                        serde_json::from_slice(bytes.as_deref()?).ok()
                    };
                    let Some(key) = json(&record.key) else { continue };
                    if key["keytype"] == "CONFIG" && key["subject"].is_null() {
                        self.validates_formats = json(&record.value)
                            .is_none_or(|config| config[VALIDATE_FORMATS] != false);
                        self.parsed.clear();
                    }
                    if key["keytype"] != "SCHEMA" {
                        continue;
                    }
                    let subject = key["subject"].as_str().unwrap_or_default().to_owned();
                    let version = (subject, key["version"].as_i64().unwrap_or_default());
                    match json(&record.value) {
                        Some(value) => self.versions.insert(version, value),
                        None => self.versions.remove(&version),
                    };
                }
            }
            Ok(())
        })
    }

    /// Returns the schema with the given ID.
    pub async fn schema(&mut self, id: i64) -> Result<Arc<Schema>, SchemaFault> {
        Ok(self.try_schema(id).await?)
    }

    /// Like [`schema`](Self::schema), with a separate error for a denial.
    pub async fn try_schema(&mut self, id: i64) -> Result<Arc<Schema>, SchemaLookupError> {
        if let Some(schema) = self.parsed.get(&id) {
            return Ok(Arc::clone(schema));
        }
        let is_known = |value: &Value| value["id"] == id;
        if self.external.is_none() && !self.versions.values().any(is_known) {
            self.catch_up().await?;
        }
        if let Some(registry) = self.external.clone() {
            let record = self.fetch_with_references(&*registry, id).await?;
            let schema = Arc::new(self.parse(&record)?);
            self.rules.extend(UnexecutedRule::check(&record).err().map(|rule| (id, rule)));
            self.parsed.insert(id, Arc::clone(&schema));
            return Ok(schema);
        }
        // Schema IDs are scoped by context, so skip the other contexts.
        let mut own = self.versions.iter().filter(|((subject, _), _)| !subject.starts_with(":."));
        let record = own.find(|(_, value)| is_known(value)).map(|(_, value)| value);
        let record = record.ok_or_else(|| SchemaFault::Value(Self::not_known(id)))?;
        let schema = Arc::new(self.parse(record)?);
        self.rules.extend(UnexecutedRule::check(record).err().map(|rule| (id, rule)));
        self.parsed.insert(id, Arc::clone(&schema));
        Ok(schema)
    }

    /// Fails if the schema `id`, which [`schema`](Self::schema) has returned, has a rule that encrypts
    /// or transforms values. Only a serializer that executes the rule may write with it.
    pub fn check_writable(&self, id: i64) -> Result<(), UnexecutedRule> {
        self.rules.get(&id).cloned().map_or(Ok(()), Err)
    }

    /// Returns the schema ID of the latest cached version of `subject`, or `None` if there is none.
    pub async fn latest(&mut self, subject: &str) -> Result<Option<i64>, SchemaFault> {
        Ok(self.try_latest(subject).await?)
    }

    /// Like [`latest`](Self::latest), with a separate error for a denial.
    pub async fn try_latest(&mut self, subject: &str) -> Result<Option<i64>, SchemaLookupError> {
        if self.external.is_none() && self.next == Offset::ZERO {
            self.catch_up().await?;
        }
        if let Some(registry) = self.external.clone() {
            if !self.external_latest.contains_key(subject) {
                let path = ["subjects", subject, "versions", "latest"];
                let latest = fetch(&*registry, &path, &[]).await?;
                let id = latest.and_then(|version| version["id"].as_i64());
                self.external_latest.extend(id.map(|id| (subject.to_owned(), id)));
            }
            return Ok(self.external_latest.get(subject).copied());
        }
        let of_subject =
            self.versions.range((subject.to_owned(), 0)..=(subject.to_owned(), i64::MAX));
        let latest = of_subject.rev().find(|(_, record)| record["deleted"] != true);
        Ok(latest.and_then(|(_, record)| record["id"].as_i64()))
    }

    /// Fetches a schema from an external registry, and caches the versions that it references.
    fn fetch_with_references<'a>(
        &'a mut self,
        registry: &'a dyn ExternalRegistry,
        id: i64,
    ) -> BoxFuture<'a, Result<Value, SchemaLookupError>> {
        Box::pin(async move {
            let found = fetch(registry, &["schemas", "ids", &id.to_string()], &[]).await?;
            let Some(Value::Object(mut record)) = found else {
                return Err(SchemaFault::Value(Self::not_known(id)).into());
            };
            record.insert("id".to_owned(), id.into());
            let record = Value::Object(record);
            // Cache all of the references or none, so that a failed lookup can be repeated.
            let (mut pending, mut fetched) = (referenced(&record), Versions::new());
            while let Some(key) = pending.pop() {
                if self.versions.contains_key(&key) || fetched.contains_key(&key) {
                    continue;
                }
                if fetched.len() >= REFERENCES_MAX {
                    let reason = format!("schema {id} has more than {REFERENCES_MAX} references");
                    return Err(SchemaFault::Value(reason).into());
                }
                let (subject, version) = (key.0.as_str(), key.1.to_string());
                let path = ["subjects", subject, "versions", version.as_str()];
                let Some(found) = fetch(registry, &path, &[("deleted", "true")]).await? else {
                    return Err(SchemaFault::Value(format!(
                        "schema {id} references version {version} of {subject}, which does not exist"
                    )).into());
                };
                pending.extend(referenced(&found));
                fetched.insert(key, found);
            }
            self.versions.append(&mut fetched);
            Ok(record)
        })
    }

    fn parse(&self, record: &Value) -> Result<Schema, SchemaFault> {
        let find = |subject: &str, version: i64| {
            Ok::<_, Infallible>(self.versions.get(&(subject.to_owned(), version)).cloned())
        };
        let Ok(parsed) = Schema::of_registry_record(record, find);

        let validates_formats = self.validates_formats && record[VALIDATE_FORMATS] != false;
        parsed
            .map(|schema| schema.with_format_assertions(validates_formats))
            .map_err(|error| SchemaFault::Value(format!("schema {}: {error}", record["id"])))
    }

    /// Returns the schema ID in the wire-format header of `data`, if it has one. IDs start at 1.
    pub fn id_of(data: &[u8]) -> Option<i32> {
        match Framed::detect(data, None).ok()?.id {
            SchemaId::Id(id) => Some(id),
            SchemaId::Guid(_) => None,
        }
    }

    /// Returns the error message for an unregistered schema ID.
    pub fn not_known(id: i64) -> String {
        format!("schema {id} is not known")
    }
}

/// The subject and version of each direct reference of a schema.
fn referenced(record: &Value) -> Vec<(String, i64)> {
    let references = record["references"].as_array().into_iter().flatten();
    let key = |it: &Value| Some((it["subject"].as_str()?.to_owned(), it["version"].as_i64()?));
    references.filter_map(key).collect()
}
