//! The application's HTTP server: state queries, metrics and the topology description.
//!
//! | path | response |
//! |---|---|
//! | `/` | the topology, as text |
//! | `/state` | the store names |
//! | `/state/NAME/KEY` | the key's value as JSON, or a list for a window store |
//! | `/state/NAME?from=&to=&count=` | a range of entries, in byte order of the keys |
//! | `/metrics` | Prometheus metrics |
//! | `/tasks/...` | queries between instances |
//!
//! All but `/metrics` need `Settings::serve_token`, or else a listener on loopback.

use super::ApplicationError;
use super::instance_state::{KeySelection, QueryRow};
use super::queries::{QueryError, QueryRouter, QueryTarget};
use super::topic_layout::{SubtopologyLayout, TaskId};
use crate::serdes::BadData;
use crate::task_state::StoreId;
use crate::topology_graph::Types;
use axum::Router;
use axum::extract::{Path, Query, Request, State};
use axum::http::StatusCode;
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, WWW_AUTHENTICATE};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Json, Response};
use axum::routing::get;
use keld_config::{HostPort, HttpConfig, HttpListener, PortInUse, Secret};
use keld_env::Address;
use keld_http::access::foreign_host;
use keld_http::{OPEN_METRICS_TYPE, Site, serve};
use keld_metrics::{Labels, MetricFamily};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

/// The maximum number of state store entries in the HTTP response to a range query.
const COUNT_MAX: usize = 1_000;

type QueryParameters = Query<BTreeMap<String, String>>;

const NO_TOKEN: &str =
    "state is served only at a loopback address: set `serve_token` to serve it at this one";

/// The conditions for reading state.
struct StateAccess {
    token: Option<Secret>,
    /// Known once the listener is bound, because `serve_at` can have a host name.
    is_loopback: OnceLock<bool>,
}

/// Starts the HTTP server for state queries and metrics, and returns its address.
pub(super) async fn open(router: QueryRouter, at: &Address) -> Result<String, ApplicationError> {
    let env = router.process.env.clone();
    let token = router.process.settings.serve_token.clone();
    let access = Arc::new(StateAccess { token, is_loopback: OnceLock::new() });
    let routes = Router::new()
        .route("/", get(topology))
        .route("/state", get(names))
        .route("/state/{name}", get(range))
        .route("/state/{name}/{key}", get(one))
        .route("/tasks/{store}/{partition}", get(task))
        .route_layer(from_fn_with_state(Arc::clone(&access), authenticate))
        .route("/metrics", get(metrics))
        .layer(from_fn(check_host))
        .with_state(router);
    let host_port = HostPort { host: at.host.clone(), port: at.port };
    let listeners = vec![HttpListener { at: host_port, ssl: None }];
    let config = HttpConfig { listeners, on_port_in_use: PortInUse::Fail };
    let site = Site { name: "interactive queries", option: "serve_at", routes };
    let listening = serve(&env, &config, site).await;
    let listening = listening.map_err(|error| ApplicationError::Listen(error.to_string()))?;
    let is_loopback = || listening.iter().all(|address| address.ip().is_loopback());
    if !*access.is_loopback.get_or_init(is_loopback) && access.token.is_none() {
        tracing::warn!(%at, "{NO_TOKEN}");
    }

    let port = listening.first().map_or(at.port, std::net::SocketAddr::port);
    Ok(Address { host: at.host.clone(), port }.to_string())
}

async fn authenticate(
    State(access): State<Arc<StateAccess>>,
    request: Request,
    next: Next,
) -> Response {
    let header = request.headers().get(AUTHORIZATION).and_then(|value| value.to_str().ok());
    let sent = header.and_then(|value| value.split_once(' '));
    let sent = sent.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("Bearer"));
    let refusal = match &access.token {
        Some(token) if !sent.is_some_and(|(_, sent)| is_token(sent, token)) => {
            let text = "authentication required: send `Authorization: Bearer` with `serve_token`\n";
            Some((StatusCode::UNAUTHORIZED, [(WWW_AUTHENTICATE, "Bearer")], text).into_response())
        }
        None if access.is_loopback.get() != Some(&true) => {
            Some((StatusCode::FORBIDDEN, format!("{NO_TOKEN}\n")).into_response())
        }
        Some(_) | None => None,
    };
    match refusal {
        Some(refusal) => refusal,
        None => next.run(request).await,
    }
}

/// Takes the same time wherever the two differ.
fn is_token(sent: &str, token: &Secret) -> bool {
    let pairs = sent.bytes().zip(token.reveal().bytes());
    let difference = pairs.fold(0, |difference, (one, other)| difference | (one ^ other));
    sent.len() == token.reveal().len() && std::hint::black_box(difference) == 0
}

/// Stops DNS rebinding, by which a web page could read the state stores.
async fn check_host(request: Request, next: Next) -> Response {
    let (head, body) = request.into_parts();
    if let Some(name) = foreign_host(&head) {
        let text = format!("host name {name} is not allowed: use localhost or an IP address\n");
        return (StatusCode::FORBIDDEN, text).into_response();
    }
    next.run(Request::from_parts(head, body)).await
}

impl IntoResponse for QueryError {
    fn into_response(self) -> Response {
        let status = match &self {
            Self::Unknown(_) => StatusCode::NOT_FOUND,
            Self::Data(_) => StatusCode::BAD_REQUEST,
            Self::NotNow(_) | Self::Client(_) => StatusCode::SERVICE_UNAVAILABLE,
        };
        (status, format!("{self}\n")).into_response()
    }
}

async fn topology(State(router): State<QueryRouter>) -> String {
    router.process.description.clone()
}

async fn names(State(router): State<QueryRouter>) -> Json<Value> {
    let plan = &router.process.layout.plan;
    let stores = plan.stores.iter().map(|store| &store.name);
    let names = stores.chain(plan.globals.iter().map(|global| &global.topic));
    Json(names.map(|name| Value::from(&**name)).collect())
}

fn types(router: &QueryRouter, kept: QueryTarget) -> Types {
    let plan = &router.process.layout.plan;
    match kept {
        QueryTarget::Store(store) => plan.stores[store.0].types,
        QueryTarget::Global(global) => plan.globals[global.0].types,
    }
}

/// Converts a state store key given as text in a query URL to the key's serialized bytes. The text
/// is tried as a plain string first, then as JSON.
fn key_of(types: Types, text: &str) -> Result<Vec<u8>, BadData> {
    let as_text = (types.of_key)(&Value::from(text));
    as_text.or_else(|reason| match serde_json::from_str(text) {
        Ok(json) => (types.of_key)(&json),
        Err(_) => Err(reason),
    })
}

async fn one(
    State(router): State<QueryRouter>,
    Path((name, text)): Path<(String, String)>,
) -> Result<Response, QueryError> {
    let kept = router.find(&name)?;
    let types = types(&router, kept);
    let key = key_of(types, &text)?;
    if let Some(windows) = router.windows(kept, &key).await? {
        return Ok(Json(rows(types, windows)?).into_response());
    }
    match router.get(kept, &key).await? {
        Some(value) => Ok(Json((types.value)(&value)?).into_response()),
        None => {
            let what = format!("state store `{name}` has no key `{text}`\n");
            Ok((StatusCode::NOT_FOUND, what).into_response())
        }
    }
}

fn rows(types: Types, found: Vec<QueryRow>) -> Result<Value, BadData> {
    let row = |QueryRow { key, value }: QueryRow| {
        Ok(json!({ "key": (types.key)(&key)?, "value": (types.value)(&value)? }))
    };
    found.into_iter().map(row).collect()
}

fn count_of(parameters: &BTreeMap<String, String>) -> Result<usize, BadData> {
    let count = parameters.get("count").map(|count| count.parse::<usize>());
    count
        .transpose()
        .map_err(|_| BadData::new("`count` must be a non-negative integer"))
        .map(|it| it.unwrap_or(100))
}

async fn range(
    State(router): State<QueryRouter>,
    Path(name): Path<String>,
    Query(parameters): QueryParameters,
) -> Result<Json<Value>, QueryError> {
    let kept = router.find(&name)?;
    let types = types(&router, kept);
    let end = |name: &str| parameters.get(name).map(|text| key_of(types, text)).transpose();
    let (from, to) = (end("from")?.unwrap_or_default(), end("to")?);
    let found = router.range(kept, (from, to), count_of(&parameters)?.min(COUNT_MAX)).await?;
    Ok(Json(rows(types, found)?))
}

/// Handles an HTTP request in which another instance of the application queries a state store of
/// one of this process's stream tasks.
async fn task(
    State(router): State<QueryRouter>,
    Path((store, partition)): Path<(usize, i32)>,
    Query(parameters): QueryParameters,
) -> Result<Json<Vec<(String, String)>>, QueryError> {
    let layout = &router.process.layout;
    let store = StoreId(store);
    let is_known = store.0 < layout.plan.stores.len();
    let place = is_known.then(|| layout.subtopology_of(store)).flatten();
    let place = place.ok_or_else(|| QueryError::Unknown(store.0.to_string()))?;
    let bytes = |name: &str| {
        let bytes = parameters.get(name).and_then(|text| hex::decode(text).ok());
        bytes.ok_or_else(|| BadData::new(format_args!("`{name}` is missing or is not hexadecimal")))
    };
    let wanted = match bytes("key") {
        Ok(key) => KeySelection::Key(key),
        Err(_) => {
            let (from, to) = (bytes("from")?, bytes("to")?);
            KeySelection::Range { from, to, count_max: count_of(&parameters)? }
        }
    };
    let found = router.ask_here(TaskId { place, partition }, store, wanted).await;
    let found = found
        .ok_or_else(|| QueryError::NotNow("the task is not running on this instance".to_owned()))?;
    let row = |found: QueryRow| (hex::encode(&*found.key), hex::encode(&*found.value));
    Ok(Json(found.into_iter().map(row).collect()))
}

async fn metrics(State(router): State<QueryRouter>) -> Response {
    let process = &router.process;
    let counts = process.counts();
    let totals = [
        ("read", "Records read from topics.", counts.read),
        ("late", "Records that arrived after their window closed.", counts.late),
        ("dead", "Records sent to the dead-letter topic.", counts.dead),
        ("skipped", "Failed records that the error handler skipped.", counts.skipped),
    ]
    .map(|(name, help, value)| {
        MetricFamily::counter(&format!("keld_streams_{name}_records"), help).with_value(value)
    });

    let mut emitted =
        MetricFamily::counter("keld_streams_step_records", "Records emitted by an operator.");
    let steps = process.steps();
    let subtopologies = &process.layout.subtopologies;
    for (part, place) in (1..).zip(subtopologies) {
        for node in &place.part.nodes {
            let step = format!("{} {}", node.0 + 1, process.layout.plan.nodes[node.0].name);
            emitted.add(Labels::of("part", part).and("step", step), steps[node.0]);
        }
    }

    let mut lags = MetricFamily::gauge(
        "keld_streams_lag_records",
        "Consumer lag of a partition, by subtopology.",
    );
    for (partition, lag) in process.lags() {
        let (topic, index) = (&partition.topic, partition.partition);
        let reads =
            |place: &SubtopologyLayout| place.topics.iter().any(|(_, name, _)| name == topic);
        let part = subtopologies.iter().position(reads).map_or(0, |place| place + 1);
        lags.add(Labels::of("topic", topic).and("partition", index).and("part", part), lag);
    }

    let state = MetricFamily::gauge("keld_streams_state_bytes", "Memory used by state stores.")
        .with_value(process.state_bytes());
    let text = keld_metrics::encode_open_metrics(totals.into_iter().chain([emitted, lags, state]));
    ([(CONTENT_TYPE, OPEN_METRICS_TYPE)], text).into_response()
}
