//! The `otlp` source: accepts OpenTelemetry logs over gRPC, and over HTTP in Protobuf or JSON.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use keld_pipes::{Event, Item, Kind, Options, Setting, SettingType, otlp};
use serde_json::json;

use crate::connector_traits::{Source, SourceContext, SourceFuture};
use crate::grpc;
use crate::http_server::{self, Reason, RequestGuard, field, refusal};
use crate::pipe_error::PipeError;

pub(crate) const SOURCE: Source = Source { kind: &KIND, is_single_node: false, sample, run };

const KIND: Kind = Kind {
    name: "otlp",
    about: "Accepts OpenTelemetry logs (OTLP) over gRPC, and over HTTP at /v1/logs.",
    settings: &[
        Setting {
            name: "listen",
            default: Some("127.0.0.1:4318"),
            form: SettingType::Text,
            about: "addresses to listen on, comma separated, each for both gRPC and HTTP; write https://HOST:PORT for TLS",
        },
        http_server::TOKEN,
        http_server::ORIGINS,
        // OTLP recommends 20 MiB, because a client must drop a batch that is refused as too large.
        Setting { default: Some("20971520"), ..http_server::BODY },
    ],
};

const PROTOBUF: &str = "application/x-protobuf";

/// The HTTP path to which OTLP clients send log exports. The constant `CALL` is the gRPC
/// equivalent.
const PATH: &str = "/v1/logs";
const CALL: &str = "/opentelemetry.proto.collector.logs.v1.LogsService/Export";

fn run(ctx: SourceContext) -> SourceFuture {
    http_server::serve(ctx, take)
}

fn items(events: Vec<Event>, now_ns: i64) -> Vec<Item> {
    let now_ms = now_ns.div_euclid(1_000_000);
    events.into_iter().map(|event| event.into_item(now_ms)).collect()
}

fn sample(_options: &Options, body: &[u8], now_ns: i64) -> Result<Vec<Item>, PipeError> {
    Ok(items(otlp::of_json(body, now_ns)?, now_ns))
}

async fn take(guard: Arc<RequestGuard>, request: Request) -> Response {
    let is_call = grpc::is_call(request.headers());
    let is_json = field(request.headers(), header::CONTENT_TYPE).starts_with("application/json");
    let rejected = match export(&guard, request, is_call, is_json).await {
        Ok(rejected) => rejected,
        Err(response) if is_call => return grpc::answer(&response, &[]),
        Err(response) => return with_status_body(response, is_json),
    };
    // An empty response means that all records were accepted.
    let message = format!("the rejected records are in topic {}", guard.ctx().pipe.errors);
    if is_json {
        let partial =
            json!({ "rejectedLogRecords": rejected.to_string(), "errorMessage": message });
        let body = if rejected == 0 { json!({}) } else { json!({ "partialSuccess": partial }) };
        return http_server::answer(StatusCode::OK, &body);
    }
    let body = if rejected == 0 { Vec::new() } else { otlp::partial_success(rejected, &message) };
    if is_call {
        return grpc::answer(&StatusCode::OK.into_response(), &body);
    }
    ([(header::CONTENT_TYPE, PROTOBUF)], body).into_response()
}

/// Gives an error response the `google.rpc.Status` body that OTLP requires, in the request's encoding.
fn with_status_body(mut response: Response, is_json: bool) -> Response {
    let Some(Reason(reason)) = response.extensions().get().cloned() else { return response };
    let code = grpc::status(response.status());
    *response.body_mut() = if is_json {
        // Every source that listens for HTTP has the field `error`.
        Body::from(json!({ "code": code, "message": reason, "error": reason }).to_string())
    } else {
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(PROTOBUF));
        Body::from(otlp::failure_status(code, &reason))
    };
    response
}

/// Writes the log records of an OTLP export request to topics, and returns how many went to the
/// dead-letter topic.
async fn export(
    guard: &RequestGuard,
    request: Request,
    is_call: bool,
    is_json: bool,
) -> Result<u64, Response> {
    if request.uri().path() != if is_call { CALL } else { PATH } {
        let text = "only logs are accepted: use /v1/logs or the gRPC LogsService";
        return Err(refusal(StatusCode::NOT_FOUND, text));
    }
    let (head, mut body) = guard.read(request).await?;
    if is_call {
        body = grpc::message(&head, &body, guard.bytes_max())?;
    }
    let ctx = guard.ctx();
    let now_ns = ctx.now_ns();
    let events =
        if is_json { otlp::of_json(&body, now_ns) } else { otlp::of_protobuf(&body, now_ns) };
    let events = events.map_err(|error| refusal(StatusCode::BAD_REQUEST, &error.to_string()))?;
    let counts = ctx.writer.write(items(events, now_ns)).await;
    let counts = counts.map_err(|error| http_server::later(&error))?;
    Ok(counts.values().map(|counts| counts.errors).sum())
}
