//! Describes pipes as Kafka Connect describes connectors: their configuration, status and tasks.

use keld_pipes::{Pipe, PipeDirection, State, Status};
use serde_json::{Map, Value, json};

use super::error::RestError;
use super::plugins::{class_of, end_of, name_there};
use super::secrets;
use crate::connector_types::KINDS;
use crate::status::PipeState;

pub(super) fn pipe(state: &State, name: &str) -> Result<Pipe, RestError> {
    let declared = state.pipes.get(name).ok_or_else(|| RestError::missing(name))?;
    declared.parse(name, KINDS).map_err(RestError::internal)
}

fn is_source(pipe: &Pipe) -> bool {
    matches!(pipe.way, PipeDirection::In { .. })
}

/// The pipe's status on each node. A stopped pipe has none.
pub(super) fn nodes<'a>(state: &'a State, name: &str) -> Vec<(&'a str, &'a Status)> {
    let from = state.statuses.range((name.to_owned(), String::new())..);
    let own = from.take_while(|((pipe, _), _)| pipe == name && !state.stopped.contains(name));
    own.map(|((_, node), status)| (node.as_str(), status)).collect()
}

pub(super) fn info(state: &State, name: &str) -> Result<Value, RestError> {
    let pipe = pipe(state, name)?;
    let mut config = Map::new();
    config.insert("name".to_owned(), name.into());
    config.insert("connector.class".to_owned(), class_of(pipe.kind(), is_source(&pipe)).into());
    for (key, value) in secrets::shown(&pipe) {
        // `connector.class` replaces these settings.
        if !matches!(key.as_str(), "source" | "sink") {
            config.insert(name_there(&key).to_owned(), value.into());
        }
    }
    let tasks = 0..nodes(state, name).len();
    Ok(json!({
        "name": name,
        "config": config,
        "tasks": tasks.map(|id| json!({ "connector": name, "task": id })).collect::<Value>(),
        "type": end_of(is_source(&pipe)),
    }))
}

pub(super) fn status(state: &State, name: &str) -> Result<Value, RestError> {
    let pipe = pipe(state, name)?;
    let is_paused = state.pipes.get(name).is_some_and(|pipe| pipe.is_paused);
    let nodes = nodes(state, name);
    let of = |status: &Status| match PipeState::of(status) {
        _ if is_paused => "PAUSED",
        Some(PipeState::Failed) => "FAILED",
        // A node that is waiting on standby also counts as running.
        _ => "RUNNING",
    };
    let all = match nodes.iter().map(|(_, status)| of(status)).max() {
        _ if state.stopped.contains(name) => "STOPPED",
        _ if is_paused => "PAUSED",
        Some(state) => state,
        None => "UNASSIGNED",
    };
    let tasks = nodes.iter().enumerate().map(|(id, (node, status))| {
        let mut task = json!({ "id": id, "state": of(status), "worker_id": node });
        if !status.reason.is_empty() && of(status) == "FAILED" {
            task["trace"] = pipe.redact(&status.reason).into();
        }
        task
    });
    Ok(json!({
        "name": name,
        "connector": { "state": all, "worker_id": nodes.first().map_or("", |(node, _)| node) },
        "tasks": tasks.collect::<Value>(),
        "type": end_of(is_source(&pipe)),
    }))
}

/// The response to `GET /connectors`: the names, or the details requested with `expand`.
pub(super) fn listed(state: &State, query: &str) -> Value {
    let pairs = form_urlencoded::parse(query.as_bytes()).into_owned();
    let wanted: Vec<String> =
        pairs.filter(|(name, _)| name == "expand").map(|(_, what)| what).collect();
    // Skip pipes that only a newer release can parse.
    let known = state.pipes.keys().filter(|name| pipe(state, name).is_ok());
    if wanted.is_empty() {
        return known.map(|name| Value::from(name.as_str())).collect();
    }
    let expanded = known.map(|name| {
        let mut parts = Map::new();
        for what in &wanted {
            let part = match what.as_str() {
                "status" => status(state, name),
                "info" => info(state, name),
                _ => continue,
            };
            parts.extend(part.ok().map(|part| (what.clone(), part)));
        }
        (name.clone(), Value::from(parts))
    });
    Value::Object(expanded.collect())
}
