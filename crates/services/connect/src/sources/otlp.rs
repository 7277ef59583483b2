//! The `otlp` source: accepts OpenTelemetry logs over gRPC, and over HTTP in Protobuf or JSON.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use keld_pipes::{Event, Form, Item, Kind, Options, Setting, otlp};

use crate::grpc;
use crate::http_server::{self, RequestGuard, field, refusal};
use crate::interface::{Source, SourceContext, SourceFuture};

pub(crate) const SOURCE: Source = Source { kind: &KIND, is_single_node: false, sample, run };

const KIND: Kind = Kind {
    name: "otlp",
    about: "Accepts OpenTelemetry logs (OTLP) over gRPC, and over HTTP at /v1/logs.",
    settings: &[
        Setting {
            name: "listen",
            default: Some("127.0.0.1:4318"),
            form: Form::Text,
            about: "addresses to listen on, comma separated, each for both gRPC and HTTP; write https://HOST:PORT for TLS",
        },
        http_server::TOKEN,
        http_server::ORIGINS,
        http_server::BODY,
    ],
};

const PROTOBUF: &str = "application/x-protobuf";

/// The HTTP path of OTLP log exports. `CALL` is the gRPC method.
const PATH: &str = "/v1/logs";
const CALL: &str = "/opentelemetry.proto.collector.logs.v1.LogsService/Export";

fn run(flow: SourceContext) -> SourceFuture {
    http_server::serve(flow, take)
}

fn items(events: Vec<Event>, now_ns: i64) -> Vec<Item> {
    let now_ms = now_ns.div_euclid(1_000_000);
    events.into_iter().map(|event| event.into_item(now_ms)).collect()
}

fn sample(_options: &Options, body: &[u8], now_ns: i64) -> Result<Vec<Item>, String> {
    Ok(items(otlp::of_json(body, now_ns)?, now_ns))
}

async fn take(gate: Arc<RequestGuard>, request: Request) -> Response {
    let is_call = grpc::is_call(request.headers());
    let response = taken(&gate, request, is_call).await.unwrap_or_else(|refused| refused);
    if is_call { grpc::answer(&response) } else { response }
}

async fn taken(gate: &RequestGuard, request: Request, is_call: bool) -> Result<Response, Response> {
    if request.uri().path() != if is_call { CALL } else { PATH } {
        let text = "only logs are accepted: use /v1/logs or the gRPC LogsService";
        return Err(refusal(StatusCode::NOT_FOUND, text));
    }
    let (headers, mut body) = gate.read(request).await?;
    if is_call {
        body = grpc::message(&headers, &body, gate.bytes_max())?;
    }
    let flow = gate.flow();
    let now_ns = flow.now_ns();
    let is_json = field(&headers, header::CONTENT_TYPE).starts_with("application/json");
    let events = match is_json {
        true => otlp::of_json(&body, now_ns),
        false => otlp::of_protobuf(&body, now_ns),
    };
    let events = events.map_err(|error| refusal(StatusCode::BAD_REQUEST, &error.to_string()))?;
    flow.writer
        .write(items(events, now_ns))
        .await
        .map_err(|refused| http_server::later(&refused))?;
    // An empty response means that all records were accepted.
    if is_json {
        return Ok(http_server::answer(StatusCode::OK, &serde_json::json!({})));
    }
    let kind = HeaderValue::from_static(PROTOBUF);
    Ok((StatusCode::OK, [(header::CONTENT_TYPE, kind)]).into_response())
}
