//! The registry's REST interface without its HTTP: a call and a state give an answer, or records that
//! must be written first. Nothing here waits, and nothing is changed but by records.

mod compatibility;
mod configs;
mod lookups;
mod registering;
mod removing;
mod rules;
mod tagging;

pub(crate) use compatibility::compare;

use crate::content::Content;
use crate::record::Record;
use crate::refusal::{Reason, Refusal};
use crate::state::State;
use crate::subject::{Subject, context};
use keld_schemas::Schema;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// What a client asks.
#[derive(Clone, Debug, Default)]
pub struct Call {
    /// `GET`, `POST`, `PUT` or `DELETE`.
    pub method: String,
    /// The parts of the path, decoded.
    pub path: Vec<String>,
    /// What stands behind the path, decoded; the last of equal names counts.
    pub query: BTreeMap<String, String>,
    /// The body.
    pub body: Vec<u8>,
}

/// What is to be done.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// To be appended together, and only if nothing was written since the state was read.
    pub records: Vec<Record>,
    /// To be given when they are there.
    pub answer: Answer,
}

/// The body of an answer.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// JSON.
    Json(Value),
    /// A schema as it is.
    Text(String),
    /// Nothing, in so many words (204).
    Empty,
}

/// What the server says of itself.
#[derive(Clone, Debug, Default)]
pub struct About {
    /// The cluster's id.
    pub cluster_id: String,
    /// The release.
    pub version: String,
}

/// Most entries of a list of whole schemas.
const SCHEMAS_MAX: usize = 1000;

impl Plan {
    fn read(value: Value) -> Self {
        Self { records: Vec::new(), answer: Answer::Json(value) }
    }

    fn write(records: Vec<Record>, value: Value) -> Self {
        Self { records, answer: Answer::Json(value) }
    }
}

/// Decides what a call does to a state.
pub fn handle(state: &State, call: &Call, about: &About) -> Result<Plan, Refusal> {
    let path: Vec<&str> = call.path.iter().map(String::as_str).collect();
    let (within, path) = match &*path {
        ["contexts", name, rest @ ..] if !rest.is_empty() => (Some(context(name)?), rest.to_vec()),
        _ => (None, path),
    };
    let asked = Asked { state, call, context: within.as_deref() };
    let subject = |name: &str| asked.subject(name);
    match (call.method.as_str(), &*path) {
        ("GET" | "POST", []) => Ok(Plan::read(json!({}))),
        ("GET", ["schemas"]) => asked.schemas(),
        ("GET", ["schemas", "types"]) => Ok(Plan::read(json!(["JSON", "PROTOBUF", "AVRO"]))),
        ("GET", ["schemas", "ids", id]) => asked.schema_by_id(id),
        ("GET", ["schemas", "ids", id, "schema"]) => asked.text_by_id(id),
        ("GET", ["schemas", "ids", id, "subjects"]) => asked.subjects_of_id(id),
        ("GET", ["schemas", "ids", id, "versions"]) => asked.versions_of_id(id),
        ("GET", ["schemas", "guids", guid]) => asked.schema_by_guid(guid),
        ("GET", ["schemas", "guids", guid, "ids"]) => asked.ids_of_guid(guid),
        ("GET", ["subjects"]) => asked.subjects(),
        ("POST", ["subjects", name]) => asked.look_up(&subject(name)?),
        ("DELETE", ["subjects", name]) => asked.delete_subject(&subject(name)?),
        ("GET", ["subjects", name, "metadata"]) => asked.version_by_metadata(&subject(name)?),
        ("GET", ["subjects", name, "versions"]) => asked.versions(&subject(name)?),
        ("POST", ["subjects", name, "versions"]) => asked.register(&subject(name)?),
        ("GET", ["subjects", name, "versions", version]) => asked.version(&subject(name)?, version),
        ("GET", ["subjects", name, "versions", version, "schema"]) => {
            asked.text_of_version(&subject(name)?, version)
        }
        ("GET", ["subjects", name, "versions", version, "referencedby" | "referencedBy"]) => {
            asked.referenced_by(&subject(name)?, version)
        }
        ("DELETE", ["subjects", name, "versions", version]) => {
            asked.delete_version(&subject(name)?, version)
        }
        ("POST", ["subjects", name, "versions", version, "tags"]) => {
            asked.tag(&subject(name)?, version)
        }
        ("POST", ["compatibility", "subjects", name, "versions"]) => {
            asked.check_all(&subject(name)?)
        }
        ("POST", ["compatibility", "subjects", name, "versions", version]) => {
            asked.check_one(&subject(name)?, version)
        }
        ("GET", ["config", of @ ..]) if of.len() <= 1 => asked.config(of.first().copied()),
        ("PUT", ["config", of @ ..]) if of.len() <= 1 => asked.set_config(of.first().copied()),
        ("DELETE", ["config", of @ ..]) if of.len() <= 1 => {
            asked.delete_config(of.first().copied())
        }
        ("GET", ["mode", of @ ..]) if of.len() <= 1 => asked.mode(of.first().copied()),
        ("PUT", ["mode", of @ ..]) if of.len() <= 1 => asked.set_mode(of.first().copied()),
        ("DELETE", ["mode", of @ ..]) if of.len() <= 1 => asked.delete_mode(of.first().copied()),
        ("GET", ["contexts"]) => {
            let prefix = asked.text("contextPrefix").unwrap_or_default();
            let all: Vec<&str> =
                state.contexts().filter(|context| context.starts_with(prefix)).collect();
            Ok(Plan::read(json!(asked.page(all, usize::MAX)?)))
        }
        ("DELETE", ["contexts", name]) => asked.delete_context(&context(name)?),
        ("GET", ["v1", "metadata", "id"]) => Ok(Plan::read(json!({
            "scope": { "path": [], "clusters": {
                "kafka-cluster": about.cluster_id, "schema-registry-cluster": "schema-registry"
            } },
            "id": ""
        }))),
        ("GET", ["v1", "metadata", "version"]) => {
            Ok(Plan::read(json!({ "version": about.version, "commitId": "" })))
        }
        // Which of several editions this is; there is one.
        ("GET", ["v1", "metadata", "deployment"]) => {
            Ok(Plan::read(json!({ "attributes": ["opensource"] })))
        }
        (method, path) => {
            let message = format!("there is nothing for {method} at /{}", path.join("/"));
            Err(Refusal::new(Reason::NoSuchPath, message))
        }
    }
}

/// A call with what it is about.
struct Asked<'a> {
    state: &'a State,
    call: &'a Call,
    /// The context that the path names.
    context: Option<&'a str>,
}

impl Asked<'_> {
    /// A subject, or the one that its configuration says it is another name of.
    fn subject(&self, name: &str) -> Result<Subject, Refusal> {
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

    /// Whether something is asked for: `deleted=true`.
    fn is_asked(&self, name: &str) -> bool {
        self.text(name).is_some_and(|text| text.eq_ignore_ascii_case("true"))
    }

    /// The part of a list that `offset` and `limit` leave.
    fn page<T>(&self, all: Vec<T>, most: usize) -> Result<Vec<T>, Refusal> {
        let number = |name: &str, default: i64| match self.text(name) {
            None => Ok(default),
            Some(text) => text.parse::<i64>().map_err(|_| {
                Refusal::new(Reason::BadRequest, format!("{name} is no number: {text}"))
            }),
        };
        let offset = usize::try_from(number("offset", 0)?).unwrap_or(0);
        // A negative limit is none.
        let limit = usize::try_from(number("limit", -1)?).unwrap_or(usize::MAX);
        Ok(all.into_iter().skip(offset).take(limit.min(most)).collect())
    }

    /// The body, which must be an object.
    fn body(&self) -> Result<Map<String, Value>, Refusal> {
        let refused = |reason: String| Refusal::new(Reason::BadRequest, reason);
        match serde_json::from_slice(&self.call.body) {
            Ok(Value::Object(members)) => Ok(members),
            Ok(_) => Err(refused("the body must be a JSON object".to_owned())),
            Err(error) => Err(refused(format!("the body is not JSON: {error}"))),
        }
    }
}

/// Whether a subject, or the one that it is another name of, has an id, also in deleted versions.
pub(crate) fn has_id(state: &State, subject: &str, id: i32) -> bool {
    let asked = Asked { state, call: &Call::default(), context: None };
    let subject = asked.subject(subject).ok();
    let versions = subject.and_then(|subject| state.versions(&subject));
    versions.into_iter().flatten().any(|(_, version)| version.id == id)
}

/// Reads a schema of the default context that was registered.
pub(crate) fn stored_schema(state: &State, content: &Content) -> Result<Schema, Refusal> {
    let asked = Asked { state, call: &Call::default(), context: None };
    asked.parse_stored(content, asked.context())
}

/// A member that may be absent or null.
fn given<'a>(members: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    members.get(name).filter(|value| !value.is_null())
}
