//! The state of each table of a pipe. That of a copy is the worst of its sink's, its source's and its
//! lag's.

use keld_client::Admin;
use keld_pipes::{Pipe, PipeDirection, State, TableState, TableStatus, TableStatuses};
use keld_types::TopicName;
use serde::Serialize;

use super::node_states::{overall_state, statuses};
use super::progress::{group, in_time};
use crate::group_backlog::backlog_by_topic;
use crate::text_formatting::plural;

/// A table that a pipe captures or copies, or an input topic with a gap.
#[derive(Clone, Debug, Serialize)]
pub struct PipeTable {
    /// The source table as `SCHEMA.TABLE`, or else the topic.
    table: String,
    topic: String,
    state: TableState,
    reason: String,
}

/// The tables that the nodes report for the pipe `name`.
fn reported(state: &State, name: &str) -> TableStatuses {
    let mut tables = TableStatuses::default();
    statuses(state, name).into_iter().for_each(|(_, status)| tables.merge(&status.tables));
    tables
}

/// Marks the table of `topic` as behind, unless the pipe `source` is running.
fn follow_source(tables: &mut TableStatuses, topic: &str, state: &State, source: &str) {
    let reason = match overall_state(state, source).0 {
        "running" => return,
        _ if !state.pipes.contains_key(source) => {
            format!("pipe {source} is deleted or runs outside the cluster")
        }
        "failed" => format!("pipe {source} has failed"),
        other => format!("pipe {source} is {other}"),
    };
    tables.raise(topic, TableState::Behind, &reason);
}

/// The tables of `pipe`, the worst first.
pub(super) async fn of_pipe(admin: &Admin, state: &State, pipe: &Pipe) -> Vec<PipeTable> {
    let mut tables = reported(state, &pipe.name);
    let is_source = matches!(pipe.way, PipeDirection::In { .. });
    for (topic, status) in tables.0.clone() {
        if is_source || !status.source.is_empty() {
            follow_source(
                &mut tables,
                &topic,
                state,
                if is_source { &pipe.name } else { &status.source },
            );
        }
    }

    if pipe.writes_copies() {
        for (name, _) in state.pipes.iter().filter(|(_, it)| it.settings.contains_key("source")) {
            let mut captured = reported(state, name);
            captured.0.retain(|topic, _| pipe.consumes(topic));
            tables.merge(&captured);
        }
        add_lag(admin, pipe, &mut tables).await;
    }

    let row = |(topic, status): (String, TableStatus)| {
        let table = if status.table.is_empty() { topic.clone() } else { status.table };
        PipeTable { table, topic, state: status.state, reason: status.reason }
    };
    let mut rows: Vec<PipeTable> = tables.0.into_iter().map(row).collect();
    rows.sort_by_key(|row| std::cmp::Reverse(row.state));
    rows
}

async fn add_lag(admin: &Admin, pipe: &Pipe, tables: &mut TableStatuses) {
    if tables.is_empty() {
        return;
    }
    let names: Vec<String> = tables.0.keys().cloned().collect();
    let topics = names.iter().map(|name| TopicName::new(name.as_str())).collect();
    let lags =
        in_time(admin, Box::pin(backlog_by_topic(admin, &group(&pipe.name), topics, &names))).await;

    for name in &names {
        let reason =
            match lags.as_ref().map(|lags| lags.get(&TopicName::new(name.as_str())).copied()) {
                Ok(None | Some(0)) => continue,
                Ok(Some(lag)) => format!(
                    "its lag is {}",
                    plural(usize::try_from(lag).unwrap_or(usize::MAX), "offset")
                ),
                Err(error) => format!("its lag is unknown: {error}"),
            };
        tables.raise(name, TableState::Behind, &reason);
    }
}
