//! Encodes metrics and spans as OTLP protobuf, for OpenTelemetry collectors over HTTP.
//!
//! Only the fields that a node sends are implemented. Field numbers follow `opentelemetry-proto`
//! 1.x.

mod metrics;
mod spans;

use keld_schemas::protobuf::wire::Writer;

pub use metrics::metrics;
pub use spans::{Span, SpanId, TraceParent, spans};

/// The OpenTelemetry resource attributes that identify the sender of metrics or spans, as name and
/// value pairs.
pub type Resource = [(String, String)];

/// Writes an attribute to `out` as an OTLP `KeyValue` message with an `AnyValue`.
fn attribute(out: &mut Writer, field: u32, name: &str, value: &Value<'_>) {
    let (mut pair, mut any) = (Writer::default(), Writer::default());
    match value {
        Value::Text(text) => any.bytes(1, text.as_bytes()),
        Value::Real(number) => any.fixed(4, &number.to_le_bytes()),
    }
    pair.bytes(1, name.as_bytes());
    pair.bytes(2, &any.0);
    out.bytes(field, &pair.0);
}

/// The value of an OpenTelemetry attribute.
enum Value<'a> {
    Text(&'a str),
    Real(f64),
}

/// Wraps encoded metrics or spans in an export request, with the resource and instrumentation
/// scope.
fn request(resource: &Resource, items: &[Writer]) -> Vec<u8> {
    let (mut own, mut scope, mut scoped) =
        (Writer::default(), Writer::default(), Writer::default());
    for (name, value) in resource {
        attribute(&mut own, 1, name, &Value::Text(value));
    }
    scope.bytes(1, b"keld");
    scoped.bytes(1, &scope.0);
    items.iter().for_each(|one| scoped.bytes(2, &one.0));
    let (mut of_resource, mut request) = (Writer::default(), Writer::default());
    of_resource.bytes(1, &own.0);
    of_resource.bytes(2, &scoped.0);
    request.bytes(1, &of_resource.0);
    request.0
}
