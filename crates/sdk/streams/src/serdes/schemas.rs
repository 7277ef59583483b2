//! Serialization with Schema Registry schemas, in the Confluent wire format.
//!
//! ```text
//! 0  4-byte schema ID  [Protobuf: message indexes]  value
//! ```
//!
//! A value is read with the schema that its prefix or a record header names. Each schema is fetched
//! once, which blocks the thread that needs it.

use super::BadData;
use keld_config::{Edition, Secret, SslOptions};
use keld_env::Env;
use keld_env::os::OsRuntime;
use keld_schemas::avro::Promotion;
use keld_schemas::decimal;
use keld_schemas::json::Json;
use keld_schemas::protobuf::AbsentFields;
use keld_schemas::{
    Format, Framed, JsonForm, Schema, SchemaId, TypedValue, UnexecutedRule, VALIDATE_FORMATS,
};
use keld_transport::https::{Endpoint, HttpResponse, Request};
use keld_types::percent_encode;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Duration;

/// The timeout of a registry request.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum size of a Schema Registry response, in bytes. It is a multiple of the maximum schema
/// size, because JSON escaping can expand each byte of a schema to several.
const RESPONSE_BYTES_MAX: usize = 4 * keld_schemas::TEXT_BYTES_MAX;

/// A separate runtime for Schema Registry requests. Worker threads block while they wait for these
/// requests, so the requests cannot run on the workers' own runtime.
static RUNTIME: LazyLock<io::Result<OsRuntime>> = LazyLock::new(|| OsRuntime::start(1, 1));

/// The schema with which a [`Json`](crate::Json) type is serialized, and its registry and subject.
///
/// ```no_run
/// use keld_streams::{Json, Registered};
/// use std::sync::LazyLock;
///
/// #[derive(Clone)]
/// struct Order {
///     id: i64,
/// }
/// # impl serde::Serialize for Order {
/// #     fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
/// #         serde_json::json!({ "id": self.id }).serialize(to)
/// #     }
/// # }
/// # impl<'d> serde::Deserialize<'d> for Order {
/// #     fn deserialize<D: serde::Deserializer<'d>>(from: D) -> Result<Self, D::Error> {
/// #         let order = serde_json::Value::deserialize(from)?;
/// #         Ok(Self { id: order["id"].as_i64().unwrap_or_default() })
/// #     }
/// # }
///
/// static ORDER: LazyLock<Registered> = LazyLock::new(|| {
///     let schema = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}"#;
///     Registered::avro("http://localhost:8081", "orders-value", schema)
/// });
///
/// impl Json for Order {
///     fn schema() -> Option<&'static Registered> {
///         Some(&ORDER)
///     }
/// }
/// ```
#[derive(Debug)]
pub struct Registered {
    registry: String,
    /// The value of the `Authorization` header.
    authorization: Option<Secret>,
    subject: String,
    format: Format,
    text: String,
    /// The schema that this application writes values with, and its Schema Registry ID. Set once
    /// the schema has been registered.
    own: OnceLock<(i32, Arc<Schema>)>,
    /// Whether values that are read get the defaults and renamed fields of this schema.
    resolves: bool,
    /// Whether the string for an Avro decimal is a numeral.
    has_numerals: bool,
    /// The same schema for reading, which needs no registration. `None` if it is invalid.
    reader: OnceLock<Option<Schema>>,
    known: Mutex<BTreeMap<SchemaId, Arc<Schema>>>,
}

impl Registered {
    /// Uses an Avro schema. It is registered under `subject`, such as `orders-value`, when the
    /// first value is written. `registry` is the registry's base URL.
    pub fn avro(registry: &str, subject: &str, schema: &str) -> Self {
        Self::new(Format::Avro, registry, subject, schema)
    }

    /// Like [`avro`](Self::avro), with a JSON Schema.
    pub fn json(registry: &str, subject: &str, schema: &str) -> Self {
        Self::new(Format::Json, registry, subject, schema)
    }

    /// Like [`avro`](Self::avro), with a Protobuf file. Values use the file's first message.
    pub fn protobuf(registry: &str, subject: &str, schema: &str) -> Self {
        Self::new(Format::Protobuf, registry, subject, schema)
    }

    /// Authenticates to the registry with HTTP Basic, as `basic.auth.user.info` does in Confluent's
    /// serializers. By default no credentials are sent.
    #[must_use]
    pub fn with_basic_auth(self, user: &str, password: &str) -> Self {
        let login = keld_types::base64::encode(format!("{user}:{password}").as_bytes());
        Self { authorization: Some(format!("Basic {login}").as_str().into()), ..self }
    }

    /// Whether each value is read as this schema sees it: with Protobuf's zero values, and with the
    /// defaults and renamed fields that an older record lacks. With `false`, a value has only the
    /// fields that were written. Default: `true`.
    #[must_use]
    pub fn resolution(self, resolves: bool) -> Self {
        Self { resolves, ..self }
    }

    /// The same as [`resolution(true)`](Self::resolution).
    #[doc(hidden)]
    #[must_use]
    pub fn with_resolution(self) -> Self {
        self.resolution(true)
    }

    /// Whether an Avro decimal is read and written as a numeral such as `"19.99"`, as decimal
    /// libraries do. With `false`, its string has one character for each byte. Default: `true`.
    #[must_use]
    pub fn decimal_numerals(self, has_numerals: bool) -> Self {
        Self { has_numerals, ..self }
    }

    /// Has no effect.
    #[doc(hidden)]
    #[must_use]
    pub fn edition(self, _: Edition) -> Self {
        self
    }

    fn new(format: Format, registry: &str, subject: &str, schema: &str) -> Self {
        Self {
            registry: registry.trim_end_matches('/').to_owned(),
            authorization: None,
            subject: subject.to_owned(),
            format,
            text: schema.to_owned(),
            own: OnceLock::new(),
            resolves: true,
            has_numerals: true,
            reader: OnceLock::new(),
            known: Mutex::default(),
        }
    }

    /// Encodes JSON text with the writer schema and appends it to `bytes`.
    pub(crate) fn write(&self, value: &str, bytes: &mut Vec<u8>) -> Result<(), BadData> {
        let (id, schema) = match self.own.get() {
            Some(own) => own,
            None => {
                let own = self.register()?;
                self.own.get_or_init(|| own)
            }
        };
        let value = Json::parse(value).map_err(BadData::new)?;
        let data = match &**schema {
            Schema::Avro(avro) => avro.write_with(&value, self.has_numerals),
            other => other.write_data(&value),
        };
        let data = data.map_err(|error| BadData::new(format_args!("{}: {error}", self.subject)))?;
        bytes.push(0);
        bytes.extend_from_slice(&id.to_be_bytes());
        bytes.extend_from_slice(&data);
        Ok(())
    }

    /// Deserializes a value. A type that does not accept the fields that resolution adds, such as
    /// one with `deny_unknown_fields`, gets the value as it was written.
    pub(crate) fn deserialize<T: DeserializeOwned>(
        &self,
        bytes: &[u8],
        header: Option<&[u8]>,
    ) -> Result<T, BadData> {
        if !self.resolves {
            return serde_json::from_str(&self.read(bytes, header)?).map_err(BadData::new);
        }

        serde_json::from_str(&self.read_as(bytes, header, true)?).or_else(|error| {
            serde_json::from_str(&self.read(bytes, header)?).map_err(|_| BadData::new(error))
        })
    }

    /// Decodes a value to JSON text, with the schema that `header` or else its prefix names. The
    /// prefix also applies if the header does not describe the value.
    fn read(&self, bytes: &[u8], header: Option<&[u8]>) -> Result<String, BadData> {
        self.read_as(bytes, header, false)
    }

    fn read_as(
        &self,
        bytes: &[u8],
        header: Option<&[u8]>,
        resolves: bool,
    ) -> Result<String, BadData> {
        let mut attempts = Framed::attempts(bytes, header, |error: &BadData| !error.is_transient());
        loop {
            let result = self.read_framed(bytes, attempts.header(), resolves);
            if let Some(result) = attempts.finish(result) {
                return result;
            }
        }
    }

    fn read_framed(
        &self,
        bytes: &[u8],
        header: Option<&[u8]>,
        resolves: bool,
    ) -> Result<String, BadData> {
        let framed = Framed::split(bytes, header).map_err(BadData::new)?;
        let id = framed.id;
        let parse = || Schema::parse_stored(self.format, &self.text, &[]).ok();
        let is_own = self.own.get().is_some_and(|(own, _)| id == SchemaId::Id(*own));
        let reader = (!is_own).then(|| self.reader.get_or_init(parse).as_ref()).flatten();
        let promotion = if self.has_numerals { Promotion::Times } else { Promotion::Decimals };

        let text = match &*self.known(id)? {
            // Parsing finds invalid JSON, which means that a header is stale.
            schema @ Schema::Json(_) => schema.read_data(framed.payload).map(|it| it.to_text()),
            Schema::Avro(writer) => writer.decode(framed.payload).and_then(|mut value| {
                if let Some(Schema::Avro(reader)) = reader {
                    reader.promote(writer, &mut value, promotion)?;
                    if resolves {
                        reader.resolve(writer, &mut value);
                    }
                }
                Ok(value.to_json_text(if self.has_numerals { numeral } else { |_| None }))
            }),
            schema if resolves => {
                let json = framed.to_resolved_json(schema, reader);
                json.map(|json| String::from_utf8_lossy(&json).into_owned())
            }
            schema => framed
                .to_json(schema, JsonForm::Plain(AbsentFields::Omitted))
                .map(|json| String::from_utf8_lossy(&json).into_owned()),
        };
        text.map_err(|error| BadData::new(format_args!("schema {id}: {error}")))
    }

    fn known(&self, id: SchemaId) -> Result<Arc<Schema>, BadData> {
        let known = || self.known.lock();
        if let Some(schema) = known().get(&id) {
            return Ok(Arc::clone(schema));
        }
        let path = match id {
            SchemaId::Id(_) => format!("/schemas/ids/{id}"),
            SchemaId::Guid(_) => format!("/schemas/guids/{id}"),
        };
        let found = self.ask("GET", &path, &Value::Null)?;
        let found = found.map_err(|reason| {
            BadData::new(format_args!("{} has no schema {id}: {reason}", self.registry))
        })?;
        let schema = Arc::new(self.parse(&found)?);
        known().insert(id, Arc::clone(&schema));
        Ok(schema)
    }

    /// Registers the writer schema, or gets its ID if it already exists.
    fn register(&self) -> Result<(i32, Arc<Schema>), BadData> {
        let Self { registry, subject, format, text, .. } = self;
        let schema = Schema::parse(*format, text, &[]);
        let schema = schema.map_err(|error| {
            BadData::transient(format_args!("the schema of {subject}: {error}"))
        })?;
        let body = json!({ "schema": text, "schemaType": format.name() });
        let path = format!("/subjects/{}/versions", percent_encode(subject));
        // A rejected schema is not the record's fault, since no record could be written.
        let refused = |reason| {
            BadData::transient(format_args!(
                "{registry} rejected the schema of {subject}: {reason}"
            ))
        };
        let answer = self.ask("POST", &path, &body)?.map_err(refused)?;
        let id = answer["id"].as_i64().and_then(|id| i32::try_from(id).ok());
        let id = id.ok_or_else(|| refused("the response has no schema ID".to_owned()))?;

        // The registry adds the subject's rules to a schema. A writer that may register but not read
        // schemas sees only the response.
        let found = self.ask("GET", &format!("/schemas/ids/{id}"), &Value::Null);
        let found = found.ok().and_then(Result::ok).unwrap_or(answer);
        UnexecutedRule::check(&found)
            .map_err(|error| BadData::transient(format_args!("{subject}: {error}")))?;
        let ignores_formats = found[VALIDATE_FORMATS] == false;
        Ok((id, Arc::new(schema.with_format_assertions(!ignores_formats))))
    }

    /// Parses a schema from a registry response, fetching its references.
    fn parse(&self, found: &Value) -> Result<Schema, BadData> {
        let find = |subject: &str, version: i64| -> Result<Option<Value>, BadData> {
            let path = format!("/subjects/{}/versions/{version}", percent_encode(subject));
            self.ask("GET", &path, &Value::Null)?.map(Some).map_err(BadData::new)
        };
        Schema::of_registry_record(found, find)?.map_err(BadData::new)
    }

    /// Sends a Schema Registry request. The inner error is the registry's message in a 4xx
    /// response. The outer error is a transient failure.
    fn ask(
        &self,
        method: &'static str,
        path: &str,
        body: &Value,
    ) -> Result<Result<Value, String>, BadData> {
        let url = format!("{}{path}", self.registry);
        let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
        let failed = |error: &dyn Display| {
            BadData::transient(format_args!(
                "cannot reach the schema registry at {}: {error}",
                self.registry
            ))
        };
        let runtime = RUNTIME.as_ref().map_err(|error| failed(error))?;
        let env = runtime.env();
        let mut head = "Accept: application/json\r\nContent-Type: application/json\r\n".to_owned();
        if let Some(authorization) = &self.authorization {
            head.push_str(&format!("Authorization: {}\r\n", authorization.reveal()));
        }
        let asked = runtime.block_on(async move { ask(&env, &url, method, &head, &body).await });
        let answer = asked
            .ok_or_else(|| failed(&"the request panicked"))?
            .map_err(|error| failed(&error))?;
        let said: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        let reason = said["message"].as_str().unwrap_or("no reason given").to_owned();
        match answer.status {
            200..300 => Ok(Ok(said)),
            // The record is not at fault, so it must not be skipped.
            401 | 403 | 429 => Err(BadData::transient(format_args!(
                "the schema registry at {} denied the request: {reason}",
                self.registry
            ))),
            400..500 => Ok(Err(reason)),
            status => Err(failed(&format_args!("status {status}"))),
        }
    }
}

fn numeral(value: &TypedValue<'_>) -> Option<Json> {
    let TypedValue::Decimal(bytes, scale) = value else { return None };
    decimal::text(bytes, *scale).map(Json::String)
}

async fn ask(
    env: &Env,
    url: &str,
    method: &str,
    head: &str,
    body: &[u8],
) -> io::Result<HttpResponse> {
    let endpoint = Endpoint::new(env, url, &SslOptions::default()).map_err(io::Error::other)?;
    let answer_bytes_max = RESPONSE_BYTES_MAX;
    endpoint.ask(Request { method, head, body, answer_bytes_max, timeout: REGISTRY_TIMEOUT }).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_numeral_is_a_decimal_or_is_refused() {
        let text = r#"["null",{"type":"bytes","logicalType":"decimal","precision":12,"scale":2}]"#;
        let schema = Arc::new(Schema::parse(Format::Avro, text, &[]).expect("a schema"));
        let written = |registered: Registered, value: &str| {
            registered.own.get_or_init(|| (1, Arc::clone(&schema)));
            registered.known.lock().insert(SchemaId::Id(1), Arc::clone(&schema));
            let mut bytes = Vec::new();
            registered.write(value, &mut bytes).map_err(|error| error.to_string())?;
            assert_eq!(registered.read(&bytes, None).expect("readable"), value);
            Ok::<_, String>(bytes.split_off(7))
        };

        let new = || Registered::avro("", "", text);
        let price = r#""19.99""#;
        assert_eq!(written(new(), price), Ok(1999_i16.to_be_bytes().to_vec()));
        assert!(written(new(), r#""N/A""#).is_err());
        assert_eq!(written(new().decimal_numerals(false), price), Ok(b"19.99".to_vec()));
        let named = new().decimal_numerals(false).edition(Edition::E5);
        assert_eq!(written(named, price), Ok(b"19.99".to_vec()));
    }

    #[test]
    fn an_unreachable_registry_is_a_transient_error() {
        let nowhere = Registered::avro("http://127.0.0.1:1", "a/b", r#""int""#);
        let error = nowhere.write("1", &mut Vec::new()).expect_err("nobody is there");
        assert!(error.is_transient() && error.to_string().contains("127.0.0.1:1"), "{error}");
        assert!(
            nowhere.read(&[0, 0, 0, 0, 1, 2], None).expect_err("nobody is there").is_transient()
        );
        assert!(!nowhere.read(b"text", None).expect_err("no id").is_transient());
        let broken = Registered::avro("http://127.0.0.1:1", "a/b", "no schema");
        let error = broken.write("1", &mut Vec::new()).expect_err("it is no schema");
        assert!(error.to_string().contains("the schema of a/b"), "{error}");
    }

    #[test]
    fn basic_credentials_are_sent_and_an_authentication_failure_is_transient() {
        use keld_testkit::{Broker, NodeOptions, TestNode, free_port};
        let (sasl, http) = (free_port().expect("a port"), free_port().expect("a port"));
        let mut node = TestNode::formatted(Broker::Keld, NodeOptions::default()).expect("a node");
        let clients = format!("PLAINTEXT://{},SASL://127.0.0.1:{sasl}", node.bootstrap());
        let protocols = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL:SASL_PLAINTEXT";
        let users =
            "org.apache.kafka.common.security.plain.PlainLoginModule required user_a=\"b\";";
        for (name, value) in [
            ("listeners", &*format!("{clients},CONTROLLER://{}", node.controller())),
            ("advertised.listeners", &clients),
            ("listener.security.protocol.map", protocols),
            ("sasl.enabled.mechanisms", "PLAIN"),
            ("listener.name.sasl.plain.sasl.jaas.config", users),
            ("keld.registry.listeners", &format!("http://127.0.0.1:{http}")),
        ] {
            node.set_property(name, value).expect("written");
        }
        node.start().expect("started");
        let schema = || Registered::avro(&format!("http://127.0.0.1:{http}"), "a", r#""int""#);
        let (writer, mut bytes) = (schema().with_basic_auth("a", "b"), Vec::new());
        keld_testkit::eventually("the schema is registered", || writer.write("7", &mut bytes));
        assert_eq!(schema().with_basic_auth("a", "b").read(&bytes, None).expect("readable"), "7");
        let guid = 0xef52_4ea1_b91e_7317_3d93_8ade_36c1_db32_u128.to_be_bytes();
        for header in [&bytes[..5], &[&[1], &guid[..]].concat()] {
            assert_eq!(writer.read(&bytes[5..], Some(header)).expect("readable"), "7");
        }
        for stale in [&bytes[..5], &[0, 0, 0, 0, 99], b"malformed"] {
            assert_eq!(writer.read(&bytes, Some(stale)).expect("read by its prefix"), "7");
        }
        let error = schema().read(&bytes, None).expect_err("no credentials");
        assert!(error.is_transient() && error.to_string().contains("authentication"), "{error}");
    }
}
