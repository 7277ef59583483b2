//! Combines the statuses that the nodes report for a pipe.

use keld_pipes::{State, Status};

/// Returns the status that each node reports for the pipe (built-in connector) named `pipe`.
pub(crate) fn statuses<'a>(state: &'a State, pipe: &str) -> Vec<(&'a str, &'a Status)> {
    let from = state.statuses.range((pipe.to_owned(), String::new())..);
    let own = from.take_while(|((name, _), _)| name == pipe);
    own.map(|((_, node), status)| (&**node, status)).collect()
}

/// Returns the overall state of the pipe (built-in connector) `name`, such as `running`, and a
/// description of its problem, if any.
pub(crate) fn overall_state(state: &State, name: &str) -> (&'static str, String) {
    let statuses = statuses(state, name);
    let first = |state: &str| statuses.iter().find(|(_, status)| status.state == state);
    if state.pipes.get(name).is_some_and(|pipe| pipe.is_paused) {
        return ("paused", String::new());
    }
    if let Some(reason) = state.stranded.get(name) {
        return ("failed", reason.clone());
    }
    if let Some((node, status)) = first("failed") {
        return ("failed", format!("{} (node {node})", status.reason));
    }
    let warned: Vec<_> =
        statuses.iter().filter(|(_, it)| it.state == "running" && !it.reason.is_empty()).collect();
    if let Some((node, status)) = warned.first().filter(|_| warned.len() < statuses.len()) {
        return ("running", format!("{} (node {node})", status.reason));
    }
    if let Some((_, status)) = first("running") {
        return ("running", status.reason.clone());
    }
    // A single-node source waits for its leader election after every start.
    let problem = match first("waiting") {
        Some((node, status)) if status.restarts > 0 => {
            format!("restarting after a failure: see the log of node {node}")
        }
        Some(_) => "starting, or waiting for the election of its node".to_owned(),
        None => "no node is running it".to_owned(),
    };
    ("waiting", problem)
}

/// Whether the pipe `name` waits although no node is about to start it.
pub(super) fn has_no_node(state: &State, name: &str) -> bool {
    overall_state(state, name).0 == "waiting"
        && statuses(state, name).iter().all(|(_, status)| status.state != "waiting")
}
