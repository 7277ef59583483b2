//! Routes HTTP requests to the static files, the console API (`api/`) and the REST proxy.
//!
//! `/console/` is matched anywhere in the path and the pages use relative URLs, so a reverse proxy
//! can mount the console below any prefix.

mod rest;

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use keld_client::{Admin, Client, ClientConfig};
use keld_config::NodeConfig;
use keld_http::{DRY_RUN_UNSUPPORTED, is_dry_run, pairs, read_body};
use keld_ops::common_reports::Done;
use keld_ops::records::{SchemaEncoding, write_record};
use keld_ops::shutdown_signal::Stop;
use keld_ops::text::shell_quote;
use serde_json::{Map, Value, json};

use crate::assets::ASSETS;
use crate::broker_access::BrokerAccess;
use crate::csrf::{AllowedHosts, TOKEN_HEADER, cookie, refusal};
use crate::endpoint::{Call, Endpoint, Params};
use crate::http_error::HttpError;
use crate::pagination::Pagination;
use crate::rebalance::{self, MOVES_START, MOVES_STOP};
use crate::runtime::ConsoleRuntime;
use crate::sessions::{Session, is_same, secret};
use crate::{endpoints, record_streaming, users};

/// The maximum size of a request body in bytes, large enough to republish a record of several
/// megabytes.
const BODY_BYTES_MAX: usize = 48 << 20;

/// The name of the request parameter that asks an endpoint to validate a change without applying
/// it.
const DRY_RUN: &str = "dry_run";

/// The timeout for the web console's read-only requests to brokers. It is short so that a dead
/// broker does not stall a web page.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout for the web console's broker requests that change something. They may have to wait
/// for a leader election.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(15);

/// Content Security Policy: only same-origin resources, no framing, and no HTML built from strings.
const CSP: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
                      require-trusted-types-for 'script'; trusted-types 'none'";

/// The facts about a node that the web console displays.
#[derive(Clone, Debug)]
pub struct About {
    /// The cluster's id.
    pub cluster_id: String,
    /// Keld's version.
    pub version: &'static str,
}

/// The web console of a node. It starts no threads before the first HTTP request.
#[derive(Debug)]
pub struct Console {
    about: About,
    node: i32,
    broker_access: Result<BrokerAccess, String>,
    names: AllowedHosts,
    runtime: OnceLock<ConsoleRuntime>,
    /// Held while the console's async runtime starts. A failed start is retried at the next
    /// request.
    starting: Mutex<()>,
}

impl Console {
    /// Creates the console. `bound` has the name and bound address of each listener.
    pub fn new(config: &NodeConfig, bound: &[(String, SocketAddr)], about: About) -> Arc<Self> {
        let broker_access = BrokerAccess::find(config, bound);
        if let Err(reason) = &broker_access {
            tracing::info!("no console: {reason}");
        }
        let hosts = config.advertised_listeners.iter().filter_map(|listener| listener.host.clone());
        let names = AllowedHosts(hosts.chain(config.console.hosts.iter().cloned()).collect());
        let node = config.node_id.get();
        Arc::new(Self {
            about,
            node,
            broker_access,
            names,
            runtime: OnceLock::new(),
            starting: Mutex::default(),
        })
    }

    fn broker_access(&self) -> Result<&BrokerAccess, HttpError> {
        self.broker_access.as_ref().map_err(HttpError::unavailable)
    }

    fn runtime(&self) -> Result<&ConsoleRuntime, HttpError> {
        let broker_access = self.broker_access()?;
        let _starting = self.starting.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(runtime) = self.runtime.get() {
            return Ok(runtime);
        }
        let runtime = ConsoleRuntime::start(broker_access).map_err(HttpError::unavailable)?;
        Ok(self.runtime.get_or_init(|| runtime))
    }

    /// Returns the name of the session cookie. It includes the node ID, because browsers do not
    /// separate cookies by port.
    fn cookie_name(&self) -> String {
        let id = self.about.cluster_id.chars().filter(char::is_ascii_alphanumeric).take(8);
        format!("keld_{}_{}", id.collect::<String>(), self.node)
    }

    /// The session of a browser request, or `None` if the user must log in first.
    fn session(&self, headers: &HeaderMap) -> Result<Option<Session>, HttpError> {
        let runtime = self.runtime()?;
        if let Some(anonymous) = &runtime.anonymous {
            return Ok(Some(anonymous.clone()));
        }
        let now = runtime.env.clock.monotonic();
        Ok(cookie(headers, &self.cookie_name())
            .and_then(|cookie| runtime.sessions.find(cookie, now)))
    }

    /// Ends the request's session.
    fn forget(&self, runtime: &ConsoleRuntime, headers: &HeaderMap) {
        if let Some(cookie) = cookie(headers, &self.cookie_name()) {
            runtime.sessions.remove(cookie);
        }
    }
}

/// Serves every path that contains `/console`, the REST proxy, and a redirect from `/`.
pub fn routes(console: Arc<Console>) -> Router {
    Router::new().fallback(serve).with_state(console)
}

async fn serve(State(console): State<Arc<Console>>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let path = head.uri.path().to_owned();
    let place = path.split_once("/console").map(|(_, rest)| rest);
    // A topic or group name may start with `console`.
    let place =
        place.filter(|_| keld_rest_proxy::Route::find(head.method.as_str(), &path).is_err());
    let mut response = match place.map(|rest| rest.strip_prefix('/').ok_or(rest)) {
        // The redirect is relative, so it works behind any proxy prefix.
        None if path == "/" => redirect(),
        None if keld_rest_proxy::is_path(&path) => match rest::serve(&console, head, body).await {
            Ok(response) => return response,
            Err(refusal) => return refusal.response(),
        },
        Some(Err("")) => redirect(),
        None | Some(Err(_)) => StatusCode::NOT_FOUND.into_response(),
        Some(Ok(place)) => match place.strip_prefix("api/") {
            Some(call) => match api(&console, call, head, body).await {
                Ok(response) => response,
                Err(http_error) => {
                    (http_error.status, axum::Json(http_error.json())).into_response()
                }
            },
            None => file(place),
        },
    };
    protect(response.headers_mut());
    response
}

fn redirect() -> Response {
    (StatusCode::TEMPORARY_REDIRECT, [(header::LOCATION, "console/")]).into_response()
}

fn protect(headers: &mut HeaderMap) {
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, CSP),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::X_FRAME_OPTIONS, "DENY"),
        (header::CACHE_CONTROL, "no-store"),
        (header::HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
        (header::HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
}

fn file(name: &str) -> Response {
    let name = if name.is_empty() { "index.html" } else { name };
    match ASSETS.iter().find(|asset| asset.name == name) {
        Some(asset) => ([(header::CONTENT_TYPE, asset.kind)], asset.bytes).into_response(),
        None => StatusCode::NOT_FOUND.into_response(),
    }
}

/// Reads the parameters of a request to the console API path `at`: the query string of a GET, or
/// the JSON body of a POST.
///
/// A dry-run flag becomes the parameter `dry_run` if the endpoint has that parameter. For any other
/// endpoint the flag is an error.
async fn read_params(at: &str, head: &Parts, body: Body) -> Result<Map<String, Value>, HttpError> {
    if head.method == Method::GET {
        let mut params = Map::new();
        for (name, value) in pairs(head.uri.query().unwrap_or_default()) {
            match params.get_mut(&name) {
                None => {
                    params.insert(name, value.into());
                }
                Some(Value::Array(all)) => all.push(value.into()),
                Some(one) => *one = json!([one.take(), value]),
            }
        }
        return Ok(params);
    }
    let bytes = read_body(body, BODY_BYTES_MAX).await;
    let bytes = bytes.map_err(|error| HttpError::new(error.status(), error.to_string()))?;
    let mut params = match serde_json::from_slice(&bytes) {
        Ok(Value::Object(params)) => params,
        Ok(_) => return Err(HttpError::bad_request("the body must be a JSON object")),
        Err(_) if bytes.is_empty() => Map::new(),
        Err(error) => return Err(HttpError::bad_request(format!("the body is not JSON: {error}"))),
    };
    let has_dry_run = endpoints::find(at, true).is_some_and(|endpoint| endpoint.takes(DRY_RUN));
    // Like every switch of a call, `dry_run` may also be the string "true" or "false".
    let is_switch = params.get(DRY_RUN).is_some_and(|value| value == "true" || value == "false");
    let body: &[u8] = if has_dry_run && is_switch { &[] } else { &bytes };
    if is_dry_run(head.uri.query().unwrap_or_default(), body).map_err(HttpError::bad_request)? {
        if !has_dry_run {
            return Err(HttpError::bad_request(DRY_RUN_UNSUPPORTED));
        }
        params.insert(DRY_RUN.to_owned(), true.into());
    }
    Ok(params)
}

async fn api(
    console: &Arc<Console>,
    at: &str,
    head: Parts,
    body: Body,
) -> Result<Response, HttpError> {
    let broker_access = console.broker_access()?;
    let is_change = match head.method {
        Method::GET => false,
        Method::POST => true,
        _ => {
            return Err(HttpError::new(
                StatusCode::METHOD_NOT_ALLOWED,
                "the method must be GET or POST",
            ));
        }
    };
    if let Some(reason) = refusal(&head.headers, &console.names, broker_access.has_login()) {
        return Err(HttpError::new(StatusCode::FORBIDDEN, reason));
    }
    let runtime = console.runtime()?;
    let session = console.session(&head.headers)?;
    match (at, is_change) {
        ("session", false) => return Ok(session_info(console, broker_access, session.as_ref())),
        ("login", true) => {
            let origin = head.headers.get(header::ORIGIN).and_then(|it| it.to_str().ok());
            let is_safe = origin.is_some_and(|origin| origin.starts_with("https://"));
            return log_in(console, read_params(at, &head, body).await?, is_safe).await;
        }
        _ => {}
    }
    let session =
        session.ok_or_else(|| HttpError::new(StatusCode::UNAUTHORIZED, "log in first"))?;
    let token = head.headers.get(TOKEN_HEADER).and_then(|token| token.to_str().ok());
    if !token.is_some_and(|token| is_same(token, &session.token)) {
        let error = format!(
            "the {TOKEN_HEADER} header is missing or wrong: get the token from api/session"
        );
        return Err(HttpError::new(StatusCode::FORBIDDEN, error));
    }
    let params = read_params(at, &head, body).await?;
    let caller = Caller { runtime, broker_access, session };
    let answered = match (at, is_change) {
        ("logout", true) => {
            console.forget(runtime, &head.headers);
            return Ok(StatusCode::NO_CONTENT.into_response());
        }
        ("records", false) => {
            let last = head.headers.get("last-event-id").and_then(|id| id.to_str().ok());
            let request = record_streaming::RecordsRequest::of(
                &params,
                last,
                broker_access.advertised.as_deref(),
            )?;
            return Ok(request.answer(runtime, caller.client()));
        }
        ("record", true) => caller.write(params).await,
        (MOVES_START, true) => caller.start_rebalance(&params),
        ("moves/run", false) => Ok(json!({ "answer": runtime.rebalances.status() })),
        _ => match (endpoints::find(at, is_change), users::UserOperation::find(at, is_change)) {
            (Some(endpoint), _) => caller.handle(endpoint, params).await,
            (None, Some(request)) => caller.handle_user_operation(request, params).await,
            (None, None) => {
                let error = format!("there is no endpoint {} {at}", head.method);
                Err(HttpError::new(StatusCode::NOT_FOUND, error))
            }
        },
    };
    match answered {
        Ok(answer) => Ok(axum::Json(answer).into_response()),
        Err(http_error) if caller.is_still_authenticated().await => Err(http_error),
        Err(_) => {
            // The password was changed, or the user deleted.
            console.forget(runtime, &head.headers);
            Err(HttpError::new(
                StatusCode::UNAUTHORIZED,
                "the brokers no longer accept this session's credentials",
            ))
        }
    }
}

/// Builds the response of `api/session`, which describes the cluster and the logged-in user. The
/// console's web page requests it first.
fn session_info(
    console: &Console,
    broker_access: &BrokerAccess,
    session: Option<&Session>,
) -> Response {
    let bootstrap = broker_access.advertised.clone().unwrap_or_else(|| "localhost:9092".to_owned());
    axum::Json(json!({
        "cluster_id": console.about.cluster_id,
        "node": console.node,
        "version": console.about.version,
        "bootstrap": bootstrap,
        "has_login": broker_access.has_login(),
        "user": session.and_then(|session| session.user.clone()),
        "token": session.map(|session| session.token.clone()),
    }))
    .into_response()
}

async fn log_in(
    console: &Arc<Console>,
    params: Map<String, Value>,
    is_safe: bool,
) -> Result<Response, HttpError> {
    let (runtime, broker_access) = (console.runtime()?, console.broker_access()?.clone());
    let text = |name: &str| params.get(name).and_then(Value::as_str).unwrap_or_default().to_owned();
    let (user, password, env) = (text("user"), text("password"), runtime.env.clone());
    let name = user.clone();
    let known =
        runtime.run(async move { broker_access.log_in(&env, &name, &password).await }).await?;
    let env = known.map_err(|reason| HttpError::new(StatusCode::UNAUTHORIZED, reason))?;
    let token = secret().map_err(HttpError::unavailable)?;
    let session = Session { user: Some(user), env, token };
    let entered = runtime.sessions.create(session, runtime.env.clock.monotonic());
    let cookie = entered.map_err(HttpError::unavailable)?;
    // Without `Path` the cookie applies only to `api/`, behind any proxy prefix.
    let secure = if is_safe { "; Secure" } else { "" };
    let name = console.cookie_name();
    let cookie = format!("{name}={cookie}; HttpOnly; SameSite=Strict{secure}");
    Ok((StatusCode::NO_CONTENT, [(header::SET_COOKIE, cookie)]).into_response())
}

/// The context of an authenticated console API request.
struct Caller<'a> {
    runtime: &'a ConsoleRuntime,
    broker_access: &'a BrokerAccess,
    session: Session,
}

/// A Kafka client that connects as the session's user.
fn client(broker_access: &BrokerAccess, session: &Session, name: &str) -> Client {
    let mut config = ClientConfig::new(vec![broker_access.address.clone()]);
    name.clone_into(&mut config.client_id);
    config.api_timeout = CHANGE_TIMEOUT;
    Client::lazy(session.env.clone(), config)
}

impl Caller<'_> {
    fn client(&self) -> Client {
        client(self.broker_access, &self.session, "keld-console")
    }

    /// Whether the brokers still accept the session's credentials.
    async fn is_still_authenticated(&self) -> bool {
        if self.session.user.is_none() {
            return true;
        }
        let (network, at) =
            (Arc::clone(&self.session.env.network), self.broker_access.address.clone());
        let entered = self.runtime.run(async move { network.connect(at).await.map(drop) }).await;
        // An unreachable broker does not count as a rejection.
        !matches!(entered, Ok(Err(error)) if error.kind() == std::io::ErrorKind::PermissionDenied)
    }

    /// Starts a partition rebalance across brokers in the background. It continues after the HTTP
    /// request has ended.
    fn start_rebalance(&self, params: &Map<String, Value>) -> Result<Value, HttpError> {
        let params = Params::parse(MOVES_START, &[rebalance::THROTTLE], params)?;
        let command = rebalance::command(&params, self.broker_access.advertised.as_deref());
        let (stopper, stop) = Stop::manual();
        let ConsoleRuntime { env, rebalances, .. } = self.runtime;
        let handle = rebalances.begin(env.clock.wall_ms(), self.session.user.clone(), stopper);
        let handle = handle.ok_or_else(|| {
            let error = "a rebalance is already running: stop it or wait for it to finish";
            HttpError::new(StatusCode::CONFLICT, error)
        })?;
        env.spawn.spawn_on(
            0,
            "moves",
            Box::pin(handle.run(Admin::new(self.client()), params, stop)),
        );
        Ok(json!({ "command": command, "answer": Done::new("the rebalance has started") }))
    }

    /// Runs the handler of a console API endpoint, and paginates the result.
    async fn handle(
        &self,
        endpoint: &Endpoint,
        mut params: Map<String, Value>,
    ) -> Result<Value, HttpError> {
        let page = Pagination::of(&mut params).map_err(HttpError::bad_request)?;
        let params = endpoint.parse(&params)?;
        let command = endpoint.command(&params, self.broker_access.advertised.as_deref())?;
        if endpoint.path == MOVES_STOP {
            // Otherwise the console's own rebalance would start the next reassignments.
            self.runtime.rebalances.stop(&self.runtime.env).await;
        }
        let mut config = self.client().config().clone();
        config.api_timeout = if endpoint.is_change { CHANGE_TIMEOUT } else { READ_TIMEOUT };
        let admin = Admin::new(Client::lazy(self.session.env.clone(), config));
        let handler = endpoint.handler;
        // Lists can be long, so they are paginated on the console's thread too.
        let work = async move {
            let reply = handler(Call { admin, params }).await;
            reply.map(|reply| (page.take(reply.report), reply.notes.join("\n")))
        };
        let ((report, total), notes) = self.runtime.run(work).await??;
        Ok(json!({ "command": command, "answer": report, "total": total, "said": notes }))
    }

    async fn handle_user_operation(
        &self,
        request: users::UserOperation,
        params: Map<String, Value>,
    ) -> Result<Value, HttpError> {
        let bootstrap = self.broker_access.advertised.as_deref().unwrap_or("localhost:9092");
        let command = request.command(&params, bootstrap);
        let admin = Admin::new(self.client());
        let answer =
            self.runtime.run(async move { request.answer(&admin, &params).await }).await??;
        Ok(json!({ "command": command, "answer": answer }))
    }

    /// Produces the single record that a console API request describes.
    async fn write(&self, params: Map<String, Value>) -> Result<Value, HttpError> {
        let topic = params.get("topic").and_then(Value::as_str).unwrap_or_default().to_owned();
        let line = params.get("record").unwrap_or(&Value::Null).to_string();
        let bootstrap = self
            .broker_access
            .advertised
            .as_deref()
            .map(|bootstrap| format!(" -b {}", shell_quote(bootstrap)));
        let bootstrap = bootstrap.unwrap_or_default();
        let command = format!(
            "keld produce {} -J{bootstrap} <<< {}",
            shell_quote(&topic),
            shell_quote(&line)
        );
        let is_asked = |name: &str| params.get(name) == Some(&json!(true));
        let encoding =
            SchemaEncoding { key: is_asked("key_by_schema"), value: is_asked("by_schema") };
        let client = self.client();
        let work = async move { write_record(&client, &topic, line.as_bytes(), encoding).await };
        Ok(json!({ "command": command, "answer": self.runtime.run(work).await?? }))
    }
}
