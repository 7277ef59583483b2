//! The table of the console API's routes. A request reaches a handler only through an entry, and
//! every entry has an access rule.

use std::sync::LazyLock;

use keld_http::access::{AclOperation, Route, Rule};

use crate::endpoint_definition::Endpoint;
use crate::endpoints;
use crate::rebalance::MOVES_START;
use crate::users::UserOperation;

const API_PREFIX: &str = "/console/api/";

/// The handler of a route.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Handler {
    /// Handles a step of the login, which needs no session.
    Login(LoginStep),
    /// Ends the caller's session.
    Logout,
    /// A handler that runs only after the caller has been authenticated and has passed the route's
    /// access rule.
    Call(CallHandler),
}

/// A login request, which the web UI sends before it has a session.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LoginStep {
    Describe,
    Password,
    StartSingleSignOn,
    FinishSingleSignOn,
}

/// The handler of a route that needs a session.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CallHandler {
    Records,
    Sql,
    WriteRecord,
    StartRebalance,
    RebalanceStatus,
    Users(UserOperation),
    Operation(&'static Endpoint),
}

const fn login(method: &'static str, path: &'static str, step: LoginStep) -> Route<Handler> {
    Route::new(method, path, Rule::Public, Handler::Login(step))
}

const fn call(
    method: &'static str,
    path: &'static str,
    rule: Rule,
    handler: CallHandler,
) -> Route<Handler> {
    Route::new(method, path, rule, Handler::Call(handler))
}

const fn users(method: &'static str, path: &'static str, what: UserOperation) -> Route<Handler> {
    call(method, path, Rule::Forwarded, CallHandler::Users(what))
}

/// The routes below `api/` that are not listed in `endpoints`.
///
/// The console itself holds the state of a running rebalance, so no broker authorizes access to it.
/// The rebalance routes therefore require the same ACLs that Kafka requires for reassignments.
const OWN_ROUTES: &[Route<Handler>] = &[
    login("GET", "session", LoginStep::Describe),
    login("POST", "login", LoginStep::Password),
    login("POST", "sso-start", LoginStep::StartSingleSignOn),
    login("POST", "sso-finish", LoginStep::FinishSingleSignOn),
    Route::new("POST", "logout", Rule::Authenticated, Handler::Logout),
    call("GET", "records", Rule::Forwarded, CallHandler::Records),
    call("GET", "sql", Rule::Forwarded, CallHandler::Sql),
    call("POST", "record", Rule::Forwarded, CallHandler::WriteRecord),
    call("POST", MOVES_START, Rule::Cluster(AclOperation::Alter), CallHandler::StartRebalance),
    call("GET", "moves/run", Rule::Cluster(AclOperation::Describe), CallHandler::RebalanceStatus),
    users("GET", "users", UserOperation::Users),
    users("POST", "users/password", UserOperation::SetPassword),
    users("POST", "users/delete", UserOperation::DeleteUser),
    users("GET", "quotas", UserOperation::Quotas),
    users("POST", "quotas/set", UserOperation::SetQuota),
];

/// The routes outside the API: the redirects to the console, and its static files.
const PAGES: [&str; 4] = ["/", "/console", "/console/", "/console/{file}"];

fn api_routes() -> impl Iterator<Item = Route<Handler>> {
    let operations = endpoints::all().map(|endpoint| {
        let method = if endpoint.is_change { "POST" } else { "GET" };
        call(method, endpoint.path, endpoint.rule, CallHandler::Operation(endpoint))
    });
    OWN_ROUTES.iter().copied().chain(operations)
}

/// Finds the route of a path below `api/`.
pub(crate) fn find(method: &str, path: &str) -> Option<Route<Handler>> {
    api_routes().find(|route| route.method == method && route.path == path)
}

/// Every route of the console, with its full path and its access rule.
pub fn route_table() -> Vec<Route> {
    static PATHS: LazyLock<Vec<String>> =
        LazyLock::new(|| api_routes().map(|route| format!("{API_PREFIX}{}", route.path)).collect());
    let pages = PAGES.map(|path| Route::new("GET", path, Rule::Public, ()));
    let api = api_routes().zip(PATHS.iter());
    let api = api.map(|(route, path)| Route::new(route.method, path.as_str(), route.rule, ()));
    pages.into_iter().chain(api).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn routes_are_unique_and_only_login_routes_are_public() {
        let table = route_table();
        let unique: BTreeSet<_> = table.iter().map(|route| (route.method, route.path)).collect();
        assert_eq!(unique.len(), table.len());
        for route in api_routes() {
            let is_login = matches!(route.handler, Handler::Login(_));
            assert_eq!(route.rule == Rule::Public, is_login, "{}", route.path);
        }
    }
}
