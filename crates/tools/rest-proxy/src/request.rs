//! A parsed REST proxy request, its embedded data formats, and error responses.

use std::sync::Arc;

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use keld_client::{Admin, ApiError, Client, ClientError};
use keld_types::base64;
use keld_types::{ErrorCode, PartitionIndex, TopicName, TopicPartition};
use serde_json::{Value, json};

use crate::schemas::SchemaCache;
use crate::{Call, Consumers};

/// An authenticated request, with a Kafka client that connects as its user.
#[derive(Debug)]
pub struct RestRequest {
    pub client: Client,
    /// The authenticated user. Consumer instances belong to the user who created them.
    pub user: Option<String>,
    pub cluster: String,
    /// The scheme and host that the client used, for links in responses.
    pub base: String,
    /// The path parameters, in order.
    pub parts: Vec<String>,
    pub query: Vec<(String, String)>,
    pub body: Vec<u8>,
    /// The request is a dry run. Set only for routes that support one.
    pub validate_only: bool,
    pub content_type: String,
    pub accept: String,
    pub last_event: Option<String>,
    pub consumers: Arc<Consumers>,
    pub schemas: Arc<SchemaCache>,
}

/// How keys and values are embedded in JSON.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Format {
    /// Base64.
    #[default]
    Binary,
    /// Plain JSON.
    Json,
    /// JSON in the request or response, serialised with a registered schema in the record.
    Schema(keld_schemas::Format),
}

/// An error response in the format of Confluent's REST proxy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RestError {
    pub status: StatusCode,
    code: u32,
    message: String,
}

/// Names and descriptions of the operation's query parameters.
pub(crate) fn query_of(call: Call) -> &'static [(&'static str, &'static str)] {
    match call {
        Call::Records => &[
            ("offset", "the first record"),
            ("timeout", "milliseconds to wait for records"),
            ("max_bytes", "bytes of records, about"),
        ],
        Call::Consume => &[
            ("timeout", "milliseconds to wait for records"),
            ("max_bytes", "bytes of records, about"),
        ],
        Call::Acls | Call::DeleteAcls => &[
            ("resource_type", "TOPIC, GROUP, CLUSTER, TRANSACTIONAL_ID"),
            ("resource_name", "the name of the resource"),
            ("pattern_type", "LITERAL, PREFIXED, MATCH or ANY"),
            ("principal", "such as User:anna"),
            ("host", "an address, or *"),
            ("operation", "such as READ"),
            ("permission", "ALLOW or DENY"),
        ],
        Call::Stream => &[("from", "earliest or latest, where there is no Last-Event-ID")],
        _ => &[],
    }
}

impl Format {
    /// Parses a media type such as `application/vnd.kafka.json.v2+json`.
    pub fn of(media_type: &str) -> Result<Self, RestError> {
        let kind = media_type.split(';').next().unwrap_or_default().trim();
        match kind {
            "application/vnd.kafka.json.v2+json" | "application/json" => Ok(Self::Json),
            "application/vnd.kafka.avro.v2+json" => Ok(Self::Schema(keld_schemas::Format::Avro)),
            "application/vnd.kafka.jsonschema.v2+json" => {
                Ok(Self::Schema(keld_schemas::Format::Json))
            }
            "application/vnd.kafka.protobuf.v2+json" => {
                Ok(Self::Schema(keld_schemas::Format::Protobuf))
            }
            ""
            | "*/*"
            | "application/vnd.kafka.binary.v2+json"
            | "application/vnd.kafka.v2+json"
            | "application/vnd.kafka+json" => Ok(Self::Binary),
            other => Err(RestError::new(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                415,
                format!(
                    "{other} is not spoken here: application/vnd.kafka.FORMAT.v2+json is, with json, binary, avro, jsonschema or protobuf"
                ),
            )),
        }
    }

    /// Parses the `format` setting of a consumer instance.
    pub fn of_consumer(name: Option<&str>) -> Option<Self> {
        Some(match name {
            None | Some("binary") => Self::Binary,
            Some("json") => Self::Json,
            Some("avro") => Self::Schema(keld_schemas::Format::Avro),
            Some("jsonschema") => Self::Schema(keld_schemas::Format::Json),
            Some("protobuf") => Self::Schema(keld_schemas::Format::Protobuf),
            Some(_) => return None,
        })
    }

    /// Converts a key or value without a schema from the request to bytes.
    pub fn read(self, value: Option<&Value>) -> Result<Option<Bytes>, RestError> {
        match (self, value) {
            (_, None | Some(Value::Null)) => Ok(None),
            (Self::Json | Self::Schema(_), Some(value)) => Ok(Some(Bytes::from(value.to_string()))),
            (Self::Binary, Some(Value::String(text))) => {
                let bytes = base64::decode(text);
                let bytes = bytes.ok_or_else(|| RestError::unprocessable(42208, "a key or value is no base64; JSON has the type application/vnd.kafka.json.v2+json"))?;
                Ok(Some(bytes.into()))
            }
            (Self::Binary, Some(_)) => Err(RestError::unprocessable(
                42208,
                "binary keys and values are texts in base64; JSON has the type application/vnd.kafka.json.v2+json",
            )),
        }
    }

    /// Like [`Self::write`], but a key without a schema id is returned as a string. Topics whose
    /// values have schemas mostly have plain keys.
    pub async fn write_key(
        self,
        data: Option<&Bytes>,
        schemas: &SchemaCache,
    ) -> Result<Value, RestError> {
        let text = data.and_then(|data| std::str::from_utf8(data).ok());
        match (self, text) {
            (Self::Schema(_), Some(text))
                if keld_client::Schemas::id_of(text.as_bytes()).is_none() =>
            {
                Ok(json!(text))
            }
            _ => self.write(data, schemas).await,
        }
    }

    /// Converts a key or value to JSON for the response.
    pub async fn write(
        self,
        data: Option<&Bytes>,
        schemas: &SchemaCache,
    ) -> Result<Value, RestError> {
        let Some(data) = data else { return Ok(Value::Null) };
        match self {
            Self::Binary => Ok(json!(base64::encode(data))),
            Self::Json => serde_json::from_slice(data).map_err(|_| {
                RestError::unprocessable(
                    42203,
                    "a key or value is no JSON: ask for application/vnd.kafka.binary.v2+json",
                )
            }),
            Self::Schema(_) => schemas.read(data).await,
        }
    }
}

impl RestError {
    pub fn new(status: StatusCode, code: u32, message: impl Into<String>) -> Self {
        Self { status, code, message: message.into() }
    }

    pub fn unprocessable(code: u32, message: impl Into<String>) -> Self {
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, code, message)
    }

    pub fn missing(code: u32, message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, code, message)
    }

    pub fn json(&self) -> Value {
        json!({ "error_code": self.code, "message": self.message })
    }

    pub fn response(self) -> Response {
        let mut response = (self.status, axum::Json(self.json())).into_response();
        if self.status == StatusCode::UNAUTHORIZED {
            let basic = HeaderValue::from_static("Basic realm=\"keld\"");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, basic);
        }
        response
    }
}

impl From<ApiError> for RestError {
    fn from(error: ApiError) -> Self {
        let message = error.to_string();
        match error.code {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => Self::missing(40401, "Topic not found."),
            ErrorCode::GROUP_ID_NOT_FOUND => Self::missing(40405, "Consumer group not found."),
            ErrorCode::TOPIC_AUTHORIZATION_FAILED
            | ErrorCode::GROUP_AUTHORIZATION_FAILED
            | ErrorCode::CLUSTER_AUTHORIZATION_FAILED => {
                Self::new(StatusCode::FORBIDDEN, 40301, message)
            }
            ErrorCode::TOPIC_ALREADY_EXISTS
            | ErrorCode::INVALID_PARTITIONS
            | ErrorCode::INVALID_REPLICATION_FACTOR
            | ErrorCode::INVALID_TOPIC_EXCEPTION
            | ErrorCode::INVALID_CONFIG
            | ErrorCode::INVALID_REQUEST
            | ErrorCode::POLICY_VIOLATION => Self::new(StatusCode::BAD_REQUEST, 40002, message),
            code if code.is_retriable() => {
                Self::new(StatusCode::INTERNAL_SERVER_ERROR, 50003, message)
            }
            _ => Self::new(StatusCode::INTERNAL_SERVER_ERROR, 50002, message),
        }
    }
}

impl From<ClientError> for RestError {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Api { error, .. } => error.into(),
            ClientError::Topic { .. } => Self::missing(40401, error.to_string()),
            ClientError::Misuse(what) => Self::new(StatusCode::CONFLICT, 40903, what),
            error => Self::new(StatusCode::INTERNAL_SERVER_ERROR, 50002, error.to_string()),
        }
    }
}

impl RestRequest {
    pub fn admin(&self) -> Admin {
        Admin::new(self.client.clone())
    }

    /// The path parameter at `index`.
    pub fn part(&self, index: usize) -> &str {
        self.parts.get(index).map(String::as_str).unwrap_or_default()
    }

    pub fn topic(&self, index: usize) -> Result<TopicName, RestError> {
        let name = self.part(index).parse::<TopicName>();
        name.map_err(|_| RestError::missing(40401, "Topic not found."))
    }

    pub fn partition(&self, topic_index: usize) -> Result<TopicPartition, RestError> {
        let index = self.part(topic_index + 1).parse::<i32>().ok().filter(|index| *index >= 0);
        let index = index.ok_or_else(|| RestError::missing(40402, "Partition not found."))?;
        Ok(TopicPartition::new(self.topic(topic_index)?, PartitionIndex::new(index)))
    }

    /// A non-empty query parameter.
    pub fn text(&self, name: &str) -> Option<&str> {
        let given = self.query.iter().find(|(known, _)| known == name);
        given.map(|(_, text)| text.as_str()).filter(|text| !text.is_empty())
    }

    /// A numeric query parameter.
    pub fn number(&self, name: &str) -> Result<Option<i64>, RestError> {
        let given = self.query.iter().find(|(known, _)| known == name);
        let read = |(name, text): &(String, String)| {
            text.parse().map_err(|_| {
                RestError::new(StatusCode::BAD_REQUEST, 400, format!("`{name}` is a number"))
            })
        };
        given.map(read).transpose()
    }

    pub fn json(&self) -> Result<Value, RestError> {
        if self.body.is_empty() {
            return Ok(json!({}));
        }
        let read = serde_json::from_slice::<Value>(&self.body);
        let read = read.map_err(|error| format!("the body is no JSON: {error}"));
        let object = read.and_then(|value| match value {
            Value::Object(_) => Ok(value),
            _ => Err("the body is a JSON object".to_owned()),
        });
        object.map_err(|reason| RestError::new(StatusCode::BAD_REQUEST, 400, reason))
    }
}
