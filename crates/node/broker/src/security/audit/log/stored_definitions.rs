//! Audit events for pipes, schemas and SQL definitions, which clients change by producing to a
//! topic. The events name what changed but omit its settings, which may hold secrets.

use super::AuditLog;
use crate::security::audit::event::{Caller, Event};
use keld_definitions::{PIPES_TOPIC, sql};
use keld_record::{Record, RecordBatch};
use keld_types::TopicName;
use serde_json::{Value, json};

/// The maximum decompressed size of a batch whose records are described one by one.
const BATCH_BYTES_MAX: u64 = 16 << 20;

impl AuditLog {
    /// Writes an event for each definition in `batch`, which a client has appended to `topic`.
    pub(crate) fn produced(
        &self,
        who: &Caller<'_>,
        client_id: &str,
        topic: &TopicName,
        batch: &RecordBatch,
    ) {
        let describe = match topic.as_str() {
            PIPES_TOPIC if self.config.changes => pipe_event,
            "_schemas" if self.config.changes => schema_event,
            sql::TOPIC if self.config.changes => sql_event,
            _ => return,
        };

        let described = batch.records_bounded(BATCH_BYTES_MAX).ok().and_then(|records| {
            let events = records.map(|record| record.ok().map(|record| describe(&record)));
            events.collect::<Option<Vec<_>>>()
        });
        let unreadable = || vec![event("TOPIC", topic.as_str(), "records", "written")];
        let events: Vec<Event> =
            described.map_or_else(unreadable, |all| all.into_iter().flatten().collect());
        self.changed(who, client_id, events);
    }
}

fn event(resource_type: &str, resource: &str, part: &str, outcome: &str) -> Event {
    json!({
        "resource_type": resource_type, "resource": resource, "allowed": true,
        "changes": [{ "name": part, "before": null, "after": outcome }],
    })
}

/// Describes a record of `__keld_pipes`. The statuses that nodes publish are not changes.
fn pipe_event(record: &Record) -> Option<Event> {
    let key = std::str::from_utf8(record.key.as_deref()?).ok()?;
    let value = record.value.as_deref().map(json_of);
    let outcome = match value {
        None => "deleted",
        Some(value) if value["stopped"] == true => "stopped",
        Some(value) if value["paused"] == true => "paused",
        Some(_) => "written",
    };
    match key.split_once('/').unwrap_or((key, "")) {
        ("pipe", name) => Some(event("PIPE", name, "definition", outcome)),
        ("resync", request) if record.value.is_some() => {
            let (name, topic) = request.split_once('/')?;
            Some(event("PIPE", name, &format!("resync of {topic}"), "requested"))
        }
        ("classes", _) => Some(event("EVENT_CLASSES", "*", "definition", outcome)),
        _status => None,
    }
}

/// Describes a record of `_schemas`.
fn schema_event(record: &Record) -> Option<Event> {
    let key = json_of(record.key.as_deref()?);
    let value = record.value.as_deref().map(json_of);
    let outcome = match &value {
        None => "deleted",
        Some(value) if value["deleted"] == true => "soft-deleted",
        Some(_) => "written",
    };
    let (part, outcome) = match key["keytype"].as_str()? {
        "NOOP" => return None,
        "SCHEMA" => (format!("version {}", key["version"]), outcome),
        "DELETE_SUBJECT" if value.is_some() => ("subject".to_owned(), "soft-deleted"),
        other => (other.to_lowercase(), outcome),
    };
    Some(event("SUBJECT", key["subject"].as_str().unwrap_or("*"), &part, outcome))
}

/// Describes a record of `_keld_sql`. `DROP` stops a view before it deletes the definition.
fn sql_event(record: &Record) -> Option<Event> {
    let name = String::from_utf8_lossy(record.key.as_deref().unwrap_or_default());
    let outcome = match record.value.as_deref().map(json_of) {
        None => "deleted",
        Some(value) if value["view"]["is_dropped"] == true => "stopped",
        Some(_) => "written",
    };
    Some(event("SQL_DEFINITION", &name, "definition", outcome))
}

fn json_of(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes).unwrap_or_default()
}
