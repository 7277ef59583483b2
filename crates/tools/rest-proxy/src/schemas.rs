//! Serialises keys and values with the schema that a request names, and deserialises them by schema
//! id.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use axum::http::StatusCode;
use bytes::Bytes;
use keld_client::{Client, SchemaFault, Schemas};
use keld_ops::registry::{OpenRegistry, RegistryCall, SchemaRegistry};
use keld_schemas::json::Json;
use keld_schemas::{Format, Schema, message_indexes};
use serde_json::{Value, json};
use tokio::sync::Mutex as AsyncMutex;

use crate::RestError;

/// Maximum number of cached sessions, and of cached registrations per session.
const USERS_MAX: usize = 100;
const TEXTS_MAX: usize = 1_000;

/// Schema caches by session. Each has its own client, so a new password gets new connections.
#[derive(Debug, Default)]
pub struct SchemaCaches(Mutex<BTreeMap<String, Arc<SchemaCache>>>);

/// One user's access to the schema registry, with a cache.
pub struct SchemaCache {
    client: Client,
    open: OpenRegistry,
    known: AsyncMutex<Schemas>,
    registry: OnceLock<Arc<dyn SchemaRegistry>>,
    /// Schema ids by subject and schema text.
    registered: Mutex<BTreeMap<(String, String), i64>>,
}

impl fmt::Debug for SchemaCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Catalogue").finish_non_exhaustive()
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl SchemaCaches {
    pub fn of(&self, login: &str, client: &Client, open: OpenRegistry) -> Arc<SchemaCache> {
        let mut all = locked(&self.0);
        if all.len() >= USERS_MAX && !all.contains_key(login) {
            all.clear();
        }
        let begin = || {
            Arc::new(SchemaCache {
                client: client.clone(),
                open,
                known: AsyncMutex::new(Schemas::new(client)),
                registry: OnceLock::new(),
                registered: Mutex::default(),
            })
        };
        Arc::clone(all.entry(login.to_owned()).or_insert_with(begin))
    }
}

/// How a request identifies a schema. If all fields are `None`, the latest version is used.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SchemaSelector<'a> {
    pub(crate) id: Option<i64>,
    pub(crate) text: Option<&'a str>,
    pub(crate) version: Option<i64>,
}

/// Serialises values with one schema.
#[derive(Clone, Debug)]
pub(crate) struct Writer {
    pub(crate) id: i64,
    schema: Arc<Schema>,
}

/// The format's name in the v3 API.
pub(crate) fn name_of(format: Format) -> &'static str {
    match format {
        Format::Avro => "AVRO",
        Format::Json => "JSONSCHEMA",
        Format::Protobuf => "PROTOBUF",
    }
}

fn refused(fault: SchemaFault) -> RestError {
    match fault {
        SchemaFault::Client(error) => error.into(),
        SchemaFault::Value(reason) => RestError::unprocessable(42205, reason),
    }
}

impl SchemaCache {
    fn registry(&self) -> &Arc<dyn SchemaRegistry> {
        self.registry.get_or_init(|| (self.open)(self.client.env(), self.client.clone()))
    }

    /// Resolves the selected schema. Schema text that is new is registered.
    pub(crate) async fn writer(
        &self,
        subject: &str,
        format: Format,
        selector: SchemaSelector<'_>,
    ) -> Result<Writer, RestError> {
        let id = match selector {
            SchemaSelector { id: Some(id), .. } => id,
            SchemaSelector { text: Some(text), .. } => self.register(subject, format, text).await?,
            SchemaSelector { version: Some(version), .. } => {
                let path = ["subjects", subject, "versions", &version.to_string()];
                self.ask("GET", &path, Value::Null).await?
            }
            SchemaSelector { .. } => {
                let latest = self.known.lock().await.latest(subject).await.map_err(refused)?;
                let missing = || format!("{subject} has no schema: send one, or its id");
                latest.ok_or_else(|| RestError::unprocessable(42205, missing()))?
            }
        };
        let schema = self.known.lock().await.schema(id).await.map_err(refused)?;
        if schema.format() != format {
            let reason = format!("schema {id} is {}, and not {format}", schema.format());
            return Err(RestError::unprocessable(42205, reason));
        }
        Ok(Writer { id, schema })
    }

    async fn register(&self, subject: &str, format: Format, text: &str) -> Result<i64, RestError> {
        let key = (subject.to_owned(), text.to_owned());
        if let Some(id) = locked(&self.registered).get(&key) {
            return Ok(*id);
        }
        let body = json!({ "schema": text, "schemaType": format.name() });
        let id = self.ask("POST", &["subjects", subject, "versions"], body).await?;
        let mut registered = locked(&self.registered);
        if registered.len() >= TEXTS_MAX {
            registered.clear();
        }
        registered.insert(key, id);
        Ok(id)
    }

    /// Calls the registry and returns the `id` of its response.
    async fn ask(
        &self,
        method: &'static str,
        path: &[&str],
        body: Value,
    ) -> Result<i64, RestError> {
        let path = path.iter().map(|part| (*part).to_owned()).collect();
        let call = RegistryCall { method, path, query: Vec::new(), body };
        let answer = self.registry().call(call).await.map_err(|refusal| match refusal.code {
            409 => RestError::new(StatusCode::CONFLICT, 409, refusal.message),
            _ => RestError::unprocessable(42205, refusal.message),
        })?;
        answer["id"].as_i64().ok_or_else(|| RestError::unprocessable(42205, "the schema has no id"))
    }

    /// Deserialises a key or value to JSON, using the schema id in its header.
    pub(crate) async fn read(&self, data: &[u8]) -> Result<Value, RestError> {
        let nameless = || {
            RestError::unprocessable(
                42203,
                "a key or value names no schema: ask for application/vnd.kafka.binary.v2+json",
            )
        };
        let id = Schemas::id_of(data).ok_or_else(nameless)?;
        let payload = data.get(5..).unwrap_or_default();
        let schema = self.known.lock().await.schema(id.into()).await.map_err(refused)?;
        let wrong = |error| RestError::unprocessable(42203, format!("schema {id}: {error}"));
        let text = match &*schema {
            Schema::Avro(schema) => schema.read_named(payload).map_err(wrong)?.to_text(),
            Schema::Json(_) => String::from_utf8_lossy(payload).into_owned(),
            Schema::Protobuf(schema) => {
                let (indexes, payload) = message_indexes(payload).ok_or_else(nameless)?;
                schema.read(&indexes, payload).map_err(wrong)?.to_text()
            }
        };
        serde_json::from_str(&text).map_err(|_| nameless())
    }
}

impl Writer {
    /// Serialises a value in the registry's wire format: magic byte, schema id, payload. Null stays
    /// null.
    pub(crate) fn write(&self, value: Option<&Value>) -> Result<Option<Bytes>, RestError> {
        let Some(value) = value.filter(|value| !value.is_null()) else { return Ok(None) };
        let wrong = |reason: String| {
            RestError::unprocessable(
                42203,
                format!("{value} is not as schema {} has it: {reason}", self.id),
            )
        };
        let read = Json::parse(&value.to_string()).map_err(|error| wrong(error.to_string()))?;
        let data = self.schema.write_data(&read).map_err(|error| wrong(error.to_string()))?;
        let id = i32::try_from(self.id).unwrap_or_default().to_be_bytes();
        Ok(Some([&[0], &id[..], &data].concat().into()))
    }
}
