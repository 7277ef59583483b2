//! Resolves the schema that a request selects, and converts between JSON and the Schema Registry
//! wire format.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::http::StatusCode;
use bytes::Bytes;
use keld_client::{
    Client, RegistryCallError, RegistryRequest, SchemaFault, SchemaLookupError, Schemas,
};
use keld_http::access::{AclOperation, Identity, on_topic};
use keld_registry::RegistryClient;
use keld_schemas::json::Json;
use keld_schemas::{Format, Framed, FramingError, JsonForm, Schema};
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::sync::Mutex as AsyncMutex;

use crate::error::{RestError, Result};
use crate::json::compact;

/// The maximum number of REST proxy sessions, each a distinct set of credentials, for which a
/// schema cache is kept.
const SESSIONS_MAX: usize = 100;

/// The maximum number of schema registrations whose IDs are cached for one REST proxy session.
const REGISTRATIONS_MAX: usize = 1_000;

/// The schema cache of each REST proxy session, that is, of each set of credentials. Each cache has
/// its own Kafka client, so a changed password gets new connections.
#[derive(Debug, Default)]
pub(crate) struct SchemaCaches(Mutex<BTreeMap<CacheKey, Arc<SchemaCache>>>);

/// The key of a schema cache: the session's identifier, and whether its user may read and write
/// `_schemas`. A user who loses a permission gets a new key and so an empty cache, which makes the
/// brokers authorize the user again.
type CacheKey = (String, [bool; 2]);

/// The schemas from the `_schemas` topic, cached for the REST requests that use one set of
/// credentials.
#[derive(Debug)]
pub(crate) struct SchemaCache {
    schemas: AsyncMutex<Schemas>,
    registry: RegistryClient,
    /// Schema IDs by subject, format and schema text.
    registered: Mutex<BTreeMap<(String, Format, String), i32>>,
}

/// How a response spells Protobuf as JSON.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ProtobufJson {
    /// Protobuf's standard JSON mapping.
    Standard,
    /// As `keld consume` prints it: the names of the `.proto` file, and no default values.
    Legacy,
}

/// Serializes keys or values with one registered schema.
#[derive(Clone, Debug)]
pub(crate) struct Serializer {
    /// The rule that forbids writing with the schema.
    rule: Option<keld_schemas::UnexecutedRule>,
    pub(crate) id: i32,
    pub(crate) schema: Arc<Schema>,
}

#[derive(Deserialize)]
struct SchemaId {
    id: i32,
}

#[derive(Deserialize)]
struct SubjectVersion {
    subject: String,
    version: i32,
}

/// The error for a schema that is invalid, unknown or of the wrong format.
pub(crate) fn invalid_schema(message: impl Into<String>) -> RestError {
    RestError::unprocessable(42205, message)
}

fn lookup_error(error: SchemaLookupError) -> RestError {
    match error {
        SchemaLookupError::Denied(reason) => denied(reason),
        SchemaLookupError::Failed(SchemaFault::Client(error)) => error.into(),
        other => invalid_schema(other.to_string()),
    }
}

fn denied(message: impl Into<String>) -> RestError {
    RestError::new(StatusCode::FORBIDDEN, 40301, message)
}

impl SchemaCaches {
    /// Returns the session's cache, and creates it if necessary.
    pub(crate) fn for_session(
        &self,
        session: &str,
        identity: &Identity,
        client: &Client,
    ) -> Arc<SchemaCache> {
        let operations = [AclOperation::Read, AclOperation::Write];
        let key =
            (session.to_owned(), operations.map(|it| identity.allows(on_topic(it, "_schemas"))));
        let mut caches = self.0.lock();
        if caches.len() >= SESSIONS_MAX && !caches.contains_key(&key) {
            caches.clear();
        }
        let create = || {
            Arc::new(SchemaCache {
                schemas: AsyncMutex::new(Schemas::new(client)),
                registry: RegistryClient::new(client),
                registered: Mutex::default(),
            })
        };
        Arc::clone(caches.entry(key).or_insert_with(create))
    }
}

impl SchemaCache {
    /// Returns a serializer for the registered schema with the ID `id`.
    pub(crate) async fn by_id(&self, id: i32) -> Result<Serializer> {
        let mut schemas = self.schemas.lock().await;
        let schema = schemas.try_schema(id.into()).await.map_err(lookup_error)?;
        Ok(Serializer { id, schema, rule: schemas.check_writable(id.into()).err() })
    }

    /// Returns a serializer for the schema registered as `version` of `subject`.
    pub(crate) async fn by_version(&self, subject: &str, version: i32) -> Result<Serializer> {
        let path = ["subjects", subject, "versions", &version.to_string()];
        let SchemaId { id } = self.look_up(&path).await?;
        self.by_id(id).await
    }

    /// Returns a serializer for the schema that is currently the latest version of `subject`, or
    /// `None` if the user can see no version of it.
    pub(crate) async fn latest(&self, subject: &str) -> Result<Option<Serializer>> {
        let id = {
            let mut schemas = self.schemas.lock().await;
            schemas.catch_up().await?;
            schemas.try_latest(subject).await.map_err(lookup_error)?
        };
        match id.and_then(|id| i32::try_from(id).ok()) {
            Some(id) => self.by_id(id).await.map(Some),
            None => Ok(None),
        }
    }

    /// Registers a schema, unless the subject already has it.
    pub(crate) async fn register(
        &self,
        subject: &str,
        format: Format,
        text: &str,
    ) -> Result<Serializer> {
        let key = (subject.to_owned(), format, text.to_owned());
        let cached = self.registered.lock().get(&key).copied();
        if let Some(id) = cached {
            return self.by_id(id).await;
        }
        let body = json!({ "schema": text, "schemaType": format.name() });
        let path = ["subjects", subject, "versions"];
        let request = RegistryRequest { method: "POST", path: &path, query: &[], body: &body };
        let id = match parse_response(self.registry.send(request).await) {
            Ok(SchemaId { id }) => id,
            // Not cached, so that the subject's ACLs apply to each request.
            Err(error) if error.is_denied() => return self.find(subject, format, text).await,
            Err(error) => return Err(error),
        };
        {
            let mut registered = self.registered.lock();
            if registered.len() >= REGISTRATIONS_MAX {
                registered.clear();
            }
            registered.insert(key, id);
        }
        self.by_id(id).await
    }

    /// Returns the version number under which the schema `id` is registered in `subject`, or `None`
    /// if it is not registered there.
    pub(crate) async fn version(&self, subject: &str, id: i32) -> Option<i32> {
        let path = ["schemas", "ids", &id.to_string(), "versions"];
        // The version is only reported to the client, so a failure must not stop the record.
        let uses: Vec<SubjectVersion> = self.look_up(&path).await.ok()?;
        uses.iter().filter(|used| used.subject == subject).map(|used| used.version).max()
    }

    /// Finds a schema among the versions of `subject`, for a user who may not register one.
    async fn find(&self, subject: &str, format: Format, text: &str) -> Result<Serializer> {
        let wanted = Schema::parse(format, text, &[]).map(|schema| schema.equivalence_key());
        let wanted = wanted.map_err(|error| invalid_schema(error.to_string()))?;
        let versions: Vec<i32> = match self.look_up(&["subjects", subject, "versions"]).await {
            Err(error) if error.is_unprocessable() => Vec::new(),
            listed => listed?,
        };

        for version in versions.into_iter().rev() {
            let found = self.by_version(subject, version).await?;
            if found.schema.format() == format && found.schema.equivalence_key() == wanted {
                return Ok(found);
            }
        }
        Err(denied(format!(
            "not authorized to register a new schema of subject {subject}: register it through \
             the Schema Registry's API first"
        )))
    }

    /// Gets a resource of the registry. For a user who may not read `_schemas`, a broker answers by
    /// the ACLs of the subject.
    async fn look_up<T: DeserializeOwned>(&self, path: &[&str]) -> Result<T> {
        parse_response(self.registry.look_up(path).await)
    }

    /// Converts a record's key or value from the Schema Registry wire format to JSON text.
    /// `header` is the record header that names its schema, if there is one. If it does not
    /// describe the data, a prefix applies.
    pub(crate) async fn deserialize(
        &self,
        data: &[u8],
        header: Option<&[u8]>,
        protobuf: ProtobufJson,
    ) -> Result<Vec<u8>> {
        let mut attempts = Framed::attempts(data, header, RestError::is_unprocessable);
        loop {
            let result = self.deserialize_framed(data, attempts.header(), protobuf).await;
            if let Some(result) = attempts.finish(result) {
                return result;
            }
        }
    }

    async fn deserialize_framed(
        &self,
        data: &[u8],
        header: Option<&[u8]>,
        protobuf: ProtobufJson,
    ) -> Result<Vec<u8>> {
        let framed = Framed::detect(data, header).map_err(|error| {
            let reason = match error {
                FramingError::NoSchemaId => "the data has no schema ID".to_owned(),
                FramingError::MalformedHeader => error.to_string(),
            };
            RestError::unprocessable(42203, format!("{reason}: consume it in the binary format"))
        })?;
        let id = self.schemas.lock().await.try_numeric_id(framed.id).await.map_err(lookup_error)?;

        let form = match protobuf == ProtobufJson::Legacy {
            true => JsonForm::NamedBranches,
            false => JsonForm::Standard,
        };
        let json = framed.to_json(&self.by_id(id).await?.schema, form);
        Ok(json.map_err(|error| mismatch(id, &error))?.into_owned())
    }
}

fn parse_response<T: DeserializeOwned>(
    response: std::result::Result<Value, RegistryCallError>,
) -> Result<T> {
    let found = response.map_err(|error| match error {
        RegistryCallError::Rejected { status: 403, message, .. } => denied(message),
        RegistryCallError::Rejected { status: 409, message, .. } => {
            RestError::from_status(StatusCode::CONFLICT, message)
        }
        other => invalid_schema(other.to_string()),
    })?;
    serde_json::from_value(found)
        .map_err(|_| invalid_schema("unexpected response from the Schema Registry"))
}

fn mismatch(id: i32, reason: &dyn std::fmt::Display) -> RestError {
    RestError::unprocessable(42203, format!("the data does not match schema {id}: {reason}"))
}

impl Serializer {
    /// Fails unless this serializer's schema has the `expected` format, such as Avro, which the
    /// REST request named.
    pub(crate) fn require_format(self, expected: Format) -> Result<Self> {
        let (id, format) = (self.id, self.schema.format());
        if format != expected {
            let message = format!("schema {id} has type {format}, but the request is {expected}");
            return Err(invalid_schema(message));
        }
        Ok(self)
    }

    /// Converts JSON to the wire format: a zero byte, the schema ID and the payload.
    pub(crate) fn serialize(&self, data: &RawValue) -> Result<Bytes> {
        if let Some(rule) = &self.rule {
            return Err(invalid_schema(rule.to_string()));
        }
        let json = Json::parse(data.get()).map_err(|error| mismatch(self.id, &error))?;
        let mut payload =
            self.schema.write_data(&json).map_err(|error| mismatch(self.id, &error))?;
        if self.schema.format() == Format::Json {
            // The data is valid. Store the client's numbers instead of their nearest doubles.
            payload = compact(data).into_bytes();
        }
        Ok([&[0], &self.id.to_be_bytes()[..], &payload].concat().into())
    }
}
