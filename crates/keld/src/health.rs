//! The HTTP endpoints `/health/live`, `/health/ready`, `/metrics` and `/metrics/kafka`, and the
//! metrics that clients push (KIP-714) at `/client-metrics` and `/client-metrics/<instance id>`.
//! The console is served on the same port.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, RawQuery, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use keld_broker::{MetricsFormat, Node};
use keld_env::Env;
use keld_http::{ListenError, OPEN_METRICS_TYPE, Site, readiness};
use keld_types::TopicPartition;

use crate::console::console;
use crate::otlp::Exporter;
use crate::pipes::NodePipes;
use crate::process_metrics::{Workers, process_metrics};

/// The content type of the Prometheus text format that preceded OpenMetrics.
const PLAIN_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The last line of an OpenMetrics exposition.
const END: &str = "# EOF\n";

/// Starts the HTTP endpoint for health checks and metrics on every configured address, and returns
/// the bound addresses.
pub(crate) async fn serve(
    node: &Arc<Node>,
    env: &Env,
    pipes: &NodePipes,
    exporter: Exporter,
) -> Result<Vec<SocketAddr>, ListenError> {
    let site = Site {
        name: "health and metrics endpoint",
        option: "keld.http.listeners",
        routes: routes(Arc::clone(node), env, pipes.clone(), exporter)
            .merge(console(node).unwrap_or_default()),
    };
    keld_http::serve(env, &node.config().http, site).await
}

fn routes(node: Arc<Node>, env: &Env, pipes: NodePipes, exporter: Exporter) -> Router {
    let (workers, clock) = (Arc::new(Workers::default()), Arc::clone(&env.clock));
    let kafka_metrics = move |State(node): State<Arc<Node>>, RawQuery(query): RawQuery| {
        let idle = workers.metrics(clock.monotonic());
        std::future::ready(kafka_metrics(&node, query.as_deref(), &idle))
    };
    let metrics = move |State(node): State<Arc<Node>>, headers: HeaderMap| {
        std::future::ready(metrics(&node, &headers, pipes.metrics() + &exporter.metrics()))
    };
    Router::new()
        .route("/health/live", get(async || "live\n"))
        .route("/health/ready", get(ready))
        .route("/metrics", get(metrics))
        .route("/metrics/kafka", get(kafka_metrics))
        .route("/client-metrics", get(client_instances))
        .route("/client-metrics/{instance}", get(client_metrics))
        .with_state(node)
}

async fn ready(State(node): State<Arc<Node>>) -> Response {
    readiness(match node.not_ready() {
        None => Ok(ready_text(&node.troubled_partitions())),
        Some(reason) => Err(reason),
    })
}

/// Formats the body of a successful readiness probe: one line per damaged partition, then `ready`.
/// Damaged partitions do not make a node unready.
fn ready_text(troubled: &[(TopicPartition, String)]) -> String {
    let lines =
        troubled.iter().map(|(partition, reason)| format!("damaged: {partition}: {reason}\n"));
    lines.chain(["ready\n".to_owned()]).collect()
}

/// Responds with the node's metrics. The format is OpenMetrics if the `Accept` header names it or
/// is absent. For any other `Accept` header, it is the Prometheus text format.
fn metrics(node: &Node, headers: &HeaderMap, others: String) -> Response {
    let accepted = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    let (kind, format) = match accepted {
        Some(accepted) if !accepted.contains("application/openmetrics-text") => {
            (PLAIN_TYPE, MetricsFormat::Plain)
        }
        _ => (OPEN_METRICS_TYPE, MetricsFormat::OpenMetrics),
    };
    let text = node.metrics_in(format);
    // `# EOF` must stay the last line.
    let (before, end) = match text.strip_suffix(END) {
        Some(before) => (before, END),
        None => (&*text, ""),
    };
    ([(header::CONTENT_TYPE, kind)], format!("{before}{others}{end}")).into_response()
}

/// Responds with the node's metrics under Apache Kafka's metric names, for existing Kafka
/// dashboards.
fn kafka_metrics(node: &Node, query: Option<&str>, others: &str) -> Response {
    let has_partitions = query != Some("partitions=false");
    let text = node.kafka_metrics(has_partitions) + &process_metrics() + others;
    ([(header::CONTENT_TYPE, PLAIN_TYPE)], text).into_response()
}

/// Lists each client instance that has pushed metrics, with the size of its latest push.
async fn client_instances(State(node): State<Arc<Node>>) -> String {
    let pushes = node.client_metrics();
    pushes.iter().map(|(id, metrics)| format!("{id} {}\n", metrics.len())).collect()
}

/// Responds with the metrics that a client instance pushed last (KIP-714), decompressed, as OTLP
/// `MetricsData` in Protobuf.
async fn client_metrics(State(node): State<Arc<Node>>, Path(instance): Path<String>) -> Response {
    let pushed = node.client_metrics().into_iter().find(|(id, _)| id.to_string() == instance);
    match pushed {
        Some((_, metrics)) => {
            ([(header::CONTENT_TYPE, "application/x-protobuf")], metrics).into_response()
        }
        None => {
            let text =
                format!("client instance {instance} has pushed no metrics; see /client-metrics\n");
            (StatusCode::NOT_FOUND, text).into_response()
        }
    }
}
