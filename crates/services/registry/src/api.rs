//! The Schema Registry REST API, without I/O. A request and the current state produce a response,
//! plus any records that must be written first. Only those records change the state.

mod compatibility;
mod configs;
mod data_contract;
mod delete;
mod find_version;
mod lookups;
mod modes;
mod references;
mod register;
mod requests;
mod responses;
mod rules;
mod tags;

pub(crate) use compatibility::compare;

use crate::error::{RegistryError, RegistryErrorKind};
use crate::record::Record;
use crate::schema_contents::Content;
use crate::state::State;
use crate::subject::{Subject, context};
use keld_schemas::Schema;
use responses::{ClusterIdResponse, DeploymentResponse, EmptyObject, ServerVersionResponse};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeMap;

/// A REST request, independent of the HTTP server.
#[derive(Clone, Debug, Default)]
pub struct ApiRequest {
    /// `GET`, `POST`, `PUT` or `DELETE`.
    pub method: String,
    /// The percent-decoded path segments.
    pub path: Vec<String>,
    /// The decoded query parameters. The HTTP layer joins repeated values with newlines.
    pub query: BTreeMap<String, String>,
    /// The request body.
    pub body: Vec<u8>,
}

/// The result of handling a Schema Registry request: the records to write to `_schemas` and the
/// response to send.
#[derive(Clone, Debug, PartialEq)]
pub struct RequestOutcome {
    /// The records to append to `_schemas` atomically. They may be appended only if the topic has
    /// not changed since the request was evaluated.
    pub records: Vec<Record>,
    /// The response to send to the client once the request's `_schemas` records are written.
    pub answer: ResponseBody,
}

/// The body of a successful response.
#[derive(Clone, Debug, PartialEq)]
pub enum ResponseBody {
    /// A JSON body.
    Json(Value),
    /// Raw schema text.
    Text(String),
    /// No content (HTTP 204).
    Empty,
}

/// The server metadata that `/v1/metadata` returns.
#[derive(Clone, Debug, Default)]
pub struct ServerInfo {
    /// The cluster's id.
    pub cluster_id: String,
    /// The Keld version.
    pub version: String,
}

/// The maximum page size of `GET /schemas`.
const SCHEMAS_MAX: usize = 1000;

impl RequestOutcome {
    fn read(response: impl Serialize) -> Self {
        Self::write(Vec::new(), response)
    }

    fn write(records: Vec<Record>, response: impl Serialize) -> Self {
        Self { records, answer: ResponseBody::Json(to_json(&response)) }
    }
}

/// Routes a Schema Registry request and evaluates it against `state`. It changes nothing itself,
/// but returns the records to write and the response.
pub fn handle(
    state: &State,
    call: &ApiRequest,
    about: &ServerInfo,
) -> Result<RequestOutcome, RegistryError> {
    let path: Vec<&str> = call.path.iter().map(String::as_str).collect();
    let (within, path) = match &*path {
        ["contexts", name, rest @ ..] if !rest.is_empty() => (Some(context(name)?), rest.to_vec()),
        _ => (None, path),
    };
    let request = RequestContext { state, call, context: within.as_deref() };
    let subject = |name: &str| request.subject(name);
    match (call.method.as_str(), &*path) {
        ("GET" | "POST", []) => Ok(RequestOutcome::read(EmptyObject {})),
        ("GET", ["schemas"]) => request.schemas(),
        ("GET", ["schemas", "types"]) => Ok(RequestOutcome::read(["JSON", "PROTOBUF", "AVRO"])),
        ("GET", ["schemas", "ids", id]) => request.schema_by_id(id),
        ("GET", ["schemas", "ids", id, "schema"]) => request.text_by_id(id),
        ("GET", ["schemas", "ids", id, "subjects"]) => request.subjects_of_id(id),
        ("GET", ["schemas", "ids", id, "versions"]) => request.versions_of_id(id),
        ("GET", ["schemas", "guids", guid]) => request.schema_by_guid(guid),
        ("GET", ["schemas", "guids", guid, "ids"]) => request.ids_of_guid(guid),
        ("GET", ["subjects"]) => request.subjects(),
        ("POST", ["subjects", name]) => request.look_up(&subject(name)?),
        ("DELETE", ["subjects", name]) => request.delete_subject(&subject(name)?),
        ("GET", ["subjects", name, "metadata"]) => request.version_by_metadata(&subject(name)?),
        ("GET", ["subjects", name, "versions"]) => request.versions(&subject(name)?),
        ("POST", ["subjects", name, "versions"]) => request.register(&subject(name)?),
        ("GET", ["subjects", name, "versions", version]) => {
            request.version(&subject(name)?, version)
        }
        ("GET", ["subjects", name, "versions", version, "schema"]) => {
            request.text_of_version(&subject(name)?, version)
        }
        ("GET", ["subjects", name, "versions", version, "referencedby" | "referencedBy"]) => {
            request.referenced_by(&subject(name)?, version)
        }
        ("DELETE", ["subjects", name, "versions", version]) => {
            request.delete_version(&subject(name)?, version)
        }
        ("POST", ["subjects", name, "versions", version, "tags"]) => {
            request.tag(&subject(name)?, version)
        }
        ("POST", ["compatibility", "subjects", name, "versions"]) => {
            request.check(&subject(name)?, None)
        }
        ("POST", ["compatibility", "subjects", name, "versions", version]) => {
            request.check(&subject(name)?, Some(version))
        }
        ("GET", ["config", of @ ..]) if of.len() <= 1 => request.config(of.first().copied()),
        ("PUT", ["config", of @ ..]) if of.len() <= 1 => request.set_config(of.first().copied()),
        ("DELETE", ["config", of @ ..]) if of.len() <= 1 => {
            request.delete_config(of.first().copied())
        }
        ("GET", ["mode", of @ ..]) if of.len() <= 1 => request.mode(of.first().copied()),
        ("PUT", ["mode", of @ ..]) if of.len() <= 1 => request.set_mode(of.first().copied()),
        ("DELETE", ["mode", of @ ..]) if of.len() <= 1 => request.delete_mode(of.first().copied()),
        ("GET", ["contexts"]) => {
            let prefix = request.text("contextPrefix").unwrap_or_default();
            let all: Vec<&str> =
                state.contexts().filter(|context| context.starts_with(prefix)).collect();
            Ok(RequestOutcome::read(request.page(all, usize::MAX)?))
        }
        ("DELETE", ["contexts", name]) => request.delete_context(&context(name)?),
        ("GET", ["v1", "metadata", "id"]) => {
            Ok(RequestOutcome::read(ClusterIdResponse::new(&about.cluster_id)))
        }
        ("GET", ["v1", "metadata", "version"]) => Ok(RequestOutcome::read(ServerVersionResponse {
            version: &about.version,
            commit_id: "",
        })),
        // Clients ask for the edition. Keld has only one.
        ("GET", ["v1", "metadata", "deployment"]) => {
            Ok(RequestOutcome::read(DeploymentResponse { attributes: ["opensource"] }))
        }
        (method, path) => {
            let message =
                format!("HTTP 404 Not Found: there is no endpoint {method} /{}", path.join("/"));
            Err(RegistryError::new(RegistryErrorKind::NoSuchPath, message))
        }
    }
}

/// A Schema Registry request together with the registry state that it is evaluated against.
struct RequestContext<'a> {
    state: &'a State,
    call: &'a ApiRequest,
    /// The schema context from a `/contexts/NAME` path prefix.
    context: Option<&'a str>,
}

impl RequestContext<'_> {
    /// Parses a subject name and follows its configured alias, if any.
    fn subject(&self, name: &str) -> Result<Subject, RegistryError> {
        let subject = Subject::parse(name, self.context)?;
        let config = self.state.config(&subject.key());
        let alias = config.and_then(|config| config.get("alias")).and_then(Value::as_str);
        match alias.filter(|alias| !alias.is_empty()) {
            Some(alias) => Subject::parse(alias, Some(subject.context())),
            None => Ok(subject),
        }
    }

    fn context(&self) -> &str {
        self.context.unwrap_or(crate::subject::DEFAULT_CONTEXT)
    }

    fn text(&self, name: &str) -> Option<&str> {
        self.call.query.get(name).map(String::as_str).filter(|text| !text.is_empty())
    }

    /// The values of a query parameter that may repeat.
    fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.text(name).into_iter().flat_map(|values| values.split('\n'))
    }

    /// Whether a boolean query parameter is set, as in `deleted=true`.
    fn flag(&self, name: &str) -> bool {
        self.text(name).is_some_and(|text| text.eq_ignore_ascii_case("true"))
    }

    /// Applies the `offset` and `limit` query parameters to a list.
    fn page<T>(&self, all: Vec<T>, most: usize) -> Result<Vec<T>, RegistryError> {
        let number = |name: &str, default: i64| match self.text(name) {
            None => Ok(default),
            Some(text) => text.parse::<i64>().map_err(|_| {
                RegistryError::new(
                    RegistryErrorKind::BadRequest,
                    format!("the parameter {name} must be an integer, not {text}"),
                )
            }),
        };
        let offset = usize::try_from(number("offset", 0)?).unwrap_or(0);
        // A negative limit means no limit.
        let limit = usize::try_from(number("limit", -1)?).unwrap_or(usize::MAX);
        Ok(all.into_iter().skip(offset).take(limit.min(most)).collect())
    }

    /// Parses the JSON request body. `kind` is the error to return if the body is an object with
    /// invalid fields.
    fn body<T: DeserializeOwned>(&self, kind: RegistryErrorKind) -> Result<T, RegistryError> {
        let body = &self.call.body;
        if !body.trim_ascii_start().starts_with(b"{") {
            return Err(RegistryError::new(
                RegistryErrorKind::BadRequest,
                "the request body must be a JSON object",
            ));
        }
        // Parsing to a `Value` first lets the last of duplicate fields win.
        let value: Value = serde_json::from_slice(body).map_err(|error| {
            RegistryError::new(
                RegistryErrorKind::BadRequest,
                format!("the request body is not valid JSON: {error}"),
            )
        })?;
        serde_json::from_str(&value.to_string()).map_err(|error| {
            let message = error.to_string();
            let reason = message.rsplit_once(" at line ").map_or(&*message, |(reason, _)| reason);
            RegistryError::new(kind, format!("invalid request body: {reason}"))
        })
    }
}

/// Whether any version of a subject (or its alias target), even a soft-deleted one, has schema ID
/// `id`.
pub(crate) fn has_id(state: &State, subject: &str, id: i32) -> bool {
    let request = RequestContext { state, call: &ApiRequest::default(), context: None };
    let subject = request.subject(subject).ok();
    let versions = subject.and_then(|subject| state.versions(&subject));
    versions.into_iter().flatten().any(|(_, version)| version.id == id)
}

/// Parses a registered schema that belongs to the default schema context.
pub(crate) fn stored_schema(state: &State, content: &Content) -> Result<Schema, RegistryError> {
    let request = RequestContext { state, call: &ApiRequest::default(), context: None };
    request.parse_stored(content, request.context())
}

fn to_json(response: &impl Serialize) -> Value {
    serde_json::to_value(response).expect("responses have only string keys")
}
