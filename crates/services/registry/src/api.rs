//! The Schema Registry REST API, without I/O. A request and the current state produce a response,
//! plus any records that must be written first. Only those records change the state.

mod authorization;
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
mod routes;
mod rules;
mod tags;

pub(crate) use compatibility::compare;
pub(crate) use routes::{api_routes, changed_resource, rule_of};

use crate::error::{RegistryError, RegistryErrorKind};
use crate::record::Record;
use crate::schema_contents::Content;
use crate::state::State;
use crate::subject::Subject;
use keld_http::access::{AclOperation, Identity};
use keld_schemas::Schema;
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
    routes::dispatch(state, call, about, None)
}

/// Like [`handle`], for a caller to whom the ACLs of subjects apply.
pub(crate) fn handle_as(
    state: &State,
    call: &ApiRequest,
    about: &ServerInfo,
    caller: Option<&Identity>,
) -> Result<RequestOutcome, RegistryError> {
    routes::dispatch(state, call, about, caller)
}

/// A Schema Registry request together with the registry state that it is evaluated against.
struct RequestContext<'a> {
    state: &'a State,
    call: &'a ApiRequest,
    /// The schema context from a `/contexts/NAME` path prefix.
    context: Option<&'a str>,
    /// The caller of an HTTP request. `None` for an in-process caller, whom the ACLs of `_schemas`
    /// restrict instead.
    caller: Option<&'a Identity>,
    /// The operation that the route requires on subjects.
    operation: AclOperation,
}

impl<'a> RequestContext<'a> {
    /// The context of an in-process request in the default schema context.
    fn new(state: &'a State, call: &'a ApiRequest) -> Self {
        Self { state, call, context: None, caller: None, operation: AclOperation::Describe }
    }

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

    /// Returns the page of `all` that the `offset` and `limit` query parameters select. The page
    /// has at most `most` entries, whatever the limit.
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
    let call = ApiRequest::default();
    let request = RequestContext::new(state, &call);
    let subject = request.subject(subject).ok();
    let versions = subject.and_then(|subject| state.versions(&subject));
    versions.into_iter().flatten().any(|(_, version)| version.id == id)
}

/// Parses a registered schema that belongs to the default schema context.
pub(crate) fn stored_schema(state: &State, content: &Content) -> Result<Schema, RegistryError> {
    let call = ApiRequest::default();
    let request = RequestContext::new(state, &call);
    request.parse_stored(content, request.context())
}

fn to_json(response: &impl Serialize) -> Value {
    serde_json::to_value(response).expect("responses have only string keys")
}
