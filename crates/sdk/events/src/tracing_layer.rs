//! Converts `tracing` events, with the fields of their enclosing spans, to the JSON that pipes
//! accept.

use std::fmt;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Map, Value, json};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};
use tracing_subscriber::registry::LookupSpan;

use crate::queue::Queue;

/// A `tracing` layer that queues events for delivery to Keld. Created by
/// [`Events::layer`](crate::Events::layer).
#[derive(Clone, Debug)]
pub struct EventLayer {
    queue: Arc<Queue>,
    service: Arc<str>,
}

/// The recorded fields of a `tracing` span or event.
#[derive(Default)]
struct Fields(Map<String, Value>);

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.0.insert(field.name().to_owned(), format!("{value:?}").into());
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name().to_owned(), value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.0.insert(field.name().to_owned(), value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.0.insert(field.name().to_owned(), value.into());
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.0.insert(field.name().to_owned(), value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.0.insert(field.name().to_owned(), value.into());
    }
}

impl EventLayer {
    pub(crate) fn new(queue: Arc<Queue>, service: Arc<str>) -> Self {
        Self { queue, service }
    }
}

#[allow(clippy::disallowed_methods, reason = "applications have no `Env`")]
fn now_ns() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for EventLayer {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let mut fields = Fields::default();
        attributes.record(&mut fields);
        if let Some(span) = context.span(id) {
            span.extensions_mut().replace(fields);
        }
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        if let Some(span) = context.span(id)
            && let Some(fields) = span.extensions_mut().get_mut::<Fields>()
        {
            values.record(fields);
        }
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let mut attrs = Map::new();
        for span in context.event_scope(event).into_iter().flat_map(|scope| scope.from_root()) {
            if let Some(Fields(fields)) = span.extensions().get::<Fields>() {
                attrs.extend(fields.clone());
            }
        }
        let mut own = Fields::default();
        event.record(&mut own);
        let msg = own.0.remove("message").unwrap_or_default();
        attrs.extend(own.0);
        let mut json_event = json!({
            "ts": now_ns(),
            "level": event.metadata().level().as_str(),
            "logger": event.metadata().target(),
            "msg": msg,
            "service": &*self.service,
        });
        for name in ["trace_id", "span_id"] {
            if let Some(id) = attrs.remove(name) {
                json_event[name] = id;
            }
        }
        json_event["attrs"] = attrs.into();
        self.queue.put(json_event.to_string(), *event.metadata().level() <= Level::WARN);
    }
}
