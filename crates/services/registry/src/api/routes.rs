//! The routes of the Schema Registry API, each with its access rule.
//!
//! [`dispatch`] authorizes the subject in a route's path before the handler sees it.

use super::responses::{ClusterIdResponse, DeploymentResponse, EmptyObject, ServerVersionResponse};
use super::{ApiRequest, RequestContext, RequestOutcome, ServerInfo};
use crate::error::{RegistryError, RegistryErrorKind};
use crate::state::State;
use crate::subject::{Subject, context};
use keld_http::access::AclOperation::{AlterConfigs, Delete, Describe, Write};
use keld_http::access::Rule::{Authenticated, Cluster, Filtered, Resource};
use keld_http::access::{Identity, Route, Rule};

type Outcome = Result<RequestOutcome, RegistryError>;

/// The handler of a Schema Registry route. The variants differ in the path parameters that the
/// handler takes.
#[derive(Clone, Copy)]
enum Handler {
    /// A handler without path parameters, whose response describes the server.
    Server(fn(&ServerInfo) -> RequestOutcome),
    /// A handler without path parameters, whose response lists only the entries that the caller may
    /// see.
    List(fn(&RequestContext<'_>) -> Outcome),
    /// A handler that takes one string from the request path: a schema ID, a GUID or the name of a
    /// schema context. For an ID or a GUID, the schema lookup does the authorization.
    Key(fn(&RequestContext<'_>, &str) -> Outcome),
    /// A handler that takes the subject from the request path.
    Subject(fn(&RequestContext<'_>, &Subject) -> Outcome),
    /// A handler that takes the subject and the version from the request path.
    Version(fn(&RequestContext<'_>, &Subject, &str) -> Outcome),
    /// A handler for a config or registry mode. It takes the subject or schema context from the
    /// request path, or `None` if the path names neither.
    Scope(fn(&RequestContext<'_>, Option<&str>) -> Outcome),
}

const READ: Rule = Resource(Describe);

/// The access rule for changes that affect every subject. It also covers changes of the registry
/// mode, because `IMPORT` mode lets a client choose schema IDs.
const ADMINISTER: Rule = Cluster(AlterConfigs);

#[rustfmt::skip]
const ROUTES: &[Route<Handler>] = {
    use Handler::{Key, List, Scope, Server, Subject, Version};
    &[
        Route::new("GET", "/", Authenticated, Server(|_| RequestOutcome::read(EmptyObject {}))),
        Route::new("POST", "/", Authenticated, Server(|_| RequestOutcome::read(EmptyObject {}))),
        Route::new("GET", "/schemas", Filtered, List(|r| r.schemas())),
        Route::new("GET", "/schemas/types", Authenticated, Server(schema_types)),
        Route::new("GET", "/schemas/ids/{id}", READ, Key(|r, id| r.schema_by_id(id))),
        Route::new("GET", "/schemas/ids/{id}/schema", READ, Key(|r, id| r.text_by_id(id))),
        Route::new("GET", "/schemas/ids/{id}/subjects", READ, Key(|r, id| r.subjects_of_id(id))),
        Route::new("GET", "/schemas/ids/{id}/versions", READ, Key(|r, id| r.versions_of_id(id))),
        Route::new("GET", "/schemas/guids/{guid}", READ, Key(|r, guid| r.schema_by_guid(guid))),
        Route::new("GET", "/schemas/guids/{guid}/ids", READ, Key(|r, guid| r.ids_of_guid(guid))),
        Route::new("GET", "/subjects", Filtered, List(|r| r.subjects())),
        Route::new("POST", "/subjects/{subject}", READ, Subject(|r, s| r.look_up(s))),
        Route::new("DELETE", "/subjects/{subject}", Resource(Delete), Subject(|r, s| r.delete_subject(s))),
        Route::new("GET", "/subjects/{subject}/metadata", READ, Subject(|r, s| r.version_by_metadata(s))),
        Route::new("GET", "/subjects/{subject}/versions", READ, Subject(|r, s| r.versions(s))),
        Route::new("POST", "/subjects/{subject}/versions", Resource(Write), Subject(|r, s| r.register(s))),
        Route::new("GET", "/subjects/{subject}/versions/{version}", READ, Version(|r, s, v| r.version(s, v))),
        Route::new("GET", "/subjects/{subject}/versions/{version}/schema", READ, Version(|r, s, v| r.text_of_version(s, v))),
        Route::new("GET", "/subjects/{subject}/versions/{version}/referencedby", READ, Version(|r, s, v| r.referenced_by(s, v))),
        Route::new("GET", "/subjects/{subject}/versions/{version}/referencedBy", READ, Version(|r, s, v| r.referenced_by(s, v))),
        Route::new("DELETE", "/subjects/{subject}/versions/{version}", Resource(Delete), Version(|r, s, v| r.delete_version(s, v))),
        Route::new("POST", "/subjects/{subject}/versions/{version}/tags", Resource(Write), Version(|r, s, v| r.tag(s, v))),
        Route::new("POST", "/compatibility/subjects/{subject}/versions", READ, Subject(|r, s| r.check(s, None))),
        Route::new("POST", "/compatibility/subjects/{subject}/versions/{version}", READ, Version(|r, s, v| r.check(s, Some(v)))),
        Route::new("GET", "/config", Authenticated, Scope(|r, of| r.config(of))),
        Route::new("PUT", "/config", ADMINISTER, Scope(|r, of| r.set_config(of))),
        Route::new("DELETE", "/config", ADMINISTER, Scope(|r, of| r.delete_config(of))),
        Route::new("GET", "/config/{subject}", READ, Scope(|r, of| r.config(of))),
        Route::new("PUT", "/config/{subject}", Resource(AlterConfigs), Scope(|r, of| r.set_config(of))),
        Route::new("DELETE", "/config/{subject}", Resource(AlterConfigs), Scope(|r, of| r.delete_config(of))),
        Route::new("GET", "/mode", Authenticated, Scope(|r, of| r.mode(of))),
        Route::new("PUT", "/mode", ADMINISTER, Scope(|r, of| r.set_mode(of))),
        Route::new("DELETE", "/mode", ADMINISTER, Scope(|r, of| r.delete_mode(of))),
        Route::new("GET", "/mode/{subject}", READ, Scope(|r, of| r.mode(of))),
        Route::new("PUT", "/mode/{subject}", ADMINISTER, Scope(|r, of| r.set_mode(of))),
        Route::new("DELETE", "/mode/{subject}", ADMINISTER, Scope(|r, of| r.delete_mode(of))),
        Route::new("GET", "/contexts", Filtered, List(|r| r.contexts())),
        Route::new("DELETE", "/contexts/{context}", ADMINISTER, Key(|r, name| r.delete_context(&context(name)?))),
        Route::new("GET", "/v1/metadata/id", Authenticated, Server(cluster_id)),
        Route::new("GET", "/v1/metadata/version", Authenticated, Server(server_version)),
        Route::new("GET", "/v1/metadata/deployment", Authenticated, Server(deployment)),
    ]
};

/// The routes of the API. Each is also served below `/contexts/NAME`.
pub(crate) fn api_routes() -> impl Iterator<Item = Route> {
    ROUTES.iter().map(Route::description)
}

/// Returns the access rule of the route that matches a request. An unknown route requires
/// authentication, so that only an authenticated caller learns that it does not exist.
pub(crate) fn rule_of(method: &str, path: &[String]) -> Rule {
    Route::find(ROUTES, method, &split_context(path).1)
        .map_or(Authenticated, |(route, _)| route.rule)
}

/// The type and name of the resource that a request changes, for the audit log. `None` if its route
/// changes nothing.
pub(crate) fn changed_resource(method: &str, path: &[String]) -> Option<(&'static str, String)> {
    let (within, path) = split_context(path);
    let (route, parameters) = Route::find(ROUTES, method, &path)?;
    let resource = match parameters.first() {
        Some(name) if route.path.contains("{subject}") => ("SUBJECT", *name),
        Some(name) => ("SCHEMA_CONTEXT", *name),
        None => ("SCHEMA_CONTEXT", within.unwrap_or("*")),
    };
    route.is_change().then(|| (resource.0, resource.1.to_owned()))
}

/// Finds the request's route, authorizes the subject in its path, and runs its handler. If the
/// route requires a cluster ACL, the HTTP layer has already checked it.
pub(super) fn dispatch(
    state: &State,
    call: &ApiRequest,
    about: &ServerInfo,
    caller: Option<&Identity>,
) -> Outcome {
    let (within, path) = split_context(&call.path);
    let within = within.map(context).transpose()?;
    let Some((route, parameters)) = Route::find(ROUTES, &call.method, &path) else {
        let (method, path) = (&call.method, path.join("/"));
        let message = format!("HTTP 404 Not Found: there is no endpoint {method} /{path}");
        return Err(RegistryError::new(RegistryErrorKind::NoSuchPath, message));
    };
    let operation = if let Resource(operation) = route.rule { operation } else { Describe };
    let request = RequestContext { state, call, context: within.as_deref(), caller, operation };
    let parameter = |index: usize| parameters.get(index).copied().unwrap_or_default();
    match route.handler {
        Handler::Server(handler) => Ok(handler(about)),
        Handler::List(handler) => handler(&request),
        Handler::Key(handler) => handler(&request, parameter(0)),
        Handler::Subject(handler) => handler(&request, &request.authorized_subject(parameter(0))?),
        Handler::Version(handler) => {
            handler(&request, &request.authorized_subject(parameter(0))?, parameter(1))
        }
        Handler::Scope(handler) => {
            let name = parameters.first().copied();
            if let Resource(_) = route.rule {
                request.authorize_scope(&request.scope(name)?)?;
            }
            handler(&request, name)
        }
    }
}

/// Splits a path into the schema context of a `/contexts/NAME` prefix, and the rest.
fn split_context(path: &[String]) -> (Option<&str>, Vec<&str>) {
    let (within, rest) = match path {
        [first, name, rest @ ..] if first == "contexts" && !rest.is_empty() => {
            (Some(name.as_str()), rest)
        }
        _ => (None, path),
    };
    (within, rest.iter().map(String::as_str).collect())
}

fn schema_types(_about: &ServerInfo) -> RequestOutcome {
    RequestOutcome::read(["JSON", "PROTOBUF", "AVRO"])
}

fn cluster_id(about: &ServerInfo) -> RequestOutcome {
    RequestOutcome::read(ClusterIdResponse::new(&about.cluster_id))
}

fn server_version(about: &ServerInfo) -> RequestOutcome {
    RequestOutcome::read(ServerVersionResponse { version: &about.version, commit_id: "" })
}

/// Responds to the clients' request for the registry's deployment edition. Keld has only one
/// edition.
fn deployment(_about: &ServerInfo) -> RequestOutcome {
    RequestOutcome::read(DeploymentResponse { attributes: ["opensource"] })
}
