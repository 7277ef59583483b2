//! `keld pipe list` and `keld pipe explain`: pipe status.

use keld_client::Admin;
use keld_pipes::{Counts, Kind, Pipe, State, Status};
use serde_json::json;

use keld_ops::failure::{Failure, Outcome};
use keld_ops::moment;
use keld_ops::pipes::Pipes;
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows};

/// The hint for a pipe that no node is running.
pub(super) const NOBODY: &str = "hint: no node has taken it up yet; nodes with keld.pipes.enable=true run pipes, and \
     `keld pipe run` does so here";

/// A pipe's status on each node.
pub(super) fn statuses<'a>(state: &'a State, pipe: &str) -> Vec<(&'a str, &'a Status)> {
    let own = state.statuses.iter().filter(|((name, _), _)| name == pipe);
    own.map(|((_, node), status)| (&**node, status)).collect()
}

/// Returns the pipe state without the statuses of nodes that have left the cluster.
async fn living(pipes: &Pipes, admin: &Admin) -> Result<State, Failure> {
    let mut state = pipes.state().await?;
    let brokers = admin.describe_cluster(false).await?.brokers;
    let is_there = |node: &str| brokers.iter().any(|broker| broker.broker_id.to_string() == node);
    state.statuses.retain(|(_, node), _| is_there(node));
    Ok(state)
}

fn sum<'a>(statuses: impl IntoIterator<Item = &'a Status>) -> Counts {
    let mut all = Counts::default();
    let counts = statuses.into_iter().flat_map(|status| status.counts.values());
    counts.for_each(|counts| all.add(*counts));
    all
}

/// A pipe's overall state and the reason for any problem.
fn word(state: &State, name: &str) -> (&'static str, String) {
    let statuses = statuses(state, name);
    let first = |state: &str| statuses.iter().find(|(_, status)| status.state == state);
    if state.pipes.get(name).is_some_and(|pipe| pipe.is_paused) {
        return ("paused", String::new());
    }
    if let Some((node, status)) = first("failed") {
        return ("failed", format!("{} (node {node})", status.reason));
    }
    match first("running") {
        Some((_, status)) => ("running", status.reason.clone()),
        None => ("waiting", "no node runs it".to_owned()),
    }
}

/// A pipe's source and destination.
fn way(pipe: &Pipe) -> (String, String) {
    match &pipe.way {
        keld_pipes::PipeDirection::In { kind, to, .. } => (kind.name.to_owned(), to.clone()),
        keld_pipes::PipeDirection::Out { from, kind, .. } => (from.join(","), kind.name.to_owned()),
    }
}

pub(super) async fn list(
    console: &mut Terminal,
    pipes: &Pipes,
    admin: &Admin,
    form: Form,
) -> Outcome {
    let state = living(pipes, admin).await?;
    let columns = ["pipe", "from", "to", "state", "written", "shed", "errors", "what_is_wrong"];
    let mut rows = Rows::new(&columns);
    for (name, declared) in &state.pipes {
        let parsed = Pipe::parse(name, &declared.settings, pipes.kinds());
        let (from, to) = parsed.as_ref().map(way).unwrap_or_default();
        let all = sum(statuses(&state, name).into_iter().map(|(_, status)| status));
        let (word, reason) = word(&state, name);
        rows.push(vec![
            json!(name),
            json!(from),
            json!(to),
            json!(word),
            json!(all.written),
            json!(all.shed + all.sampled),
            json!(all.errors),
            json!(reason),
        ]);
    }
    if rows.is_empty() && form == Form::Table {
        console.line("there are no pipes; `keld pipe create --help` says how to make one");
        return Ok(());
    }
    rows.print(console, form);
    Ok(())
}

/// Event counts by pipe, node and class.
pub(super) fn counts(state: &State) -> Rows {
    let names = Counts::default().named().map(|(name, _)| name);
    let columns: Vec<&'static str> = ["pipe", "node", "class"].into_iter().chain(names).collect();
    let mut rows = Rows::new(&columns);
    for ((pipe, node), status) in &state.statuses {
        for (class, counts) in &status.counts {
            let counts = counts.named().map(|(_, count)| json!(count));
            rows.push([json!(pipe), json!(node), json!(class)].into_iter().chain(counts).collect());
        }
    }
    rows
}

pub(super) async fn explain(
    console: &mut Terminal,
    pipes: &Pipes,
    admin: &Admin,
    name: &str,
    form: Form,
) -> Outcome {
    let kinds = pipes.kinds();
    let mut state = living(pipes, admin).await?;
    let Some(declared) = state.pipes.get(name) else {
        let sources = kinds.sources.iter().map(|kind| ("source", kind));
        let sinks = kinds.sinks.iter().map(|kind| ("sink", kind));
        let both: Vec<(&str, &&Kind)> = sources.chain(sinks).collect();
        let found: Vec<_> = both.iter().filter(|(_, kind)| kind.name == name).collect();
        if found.is_empty() {
            let names = state.pipes.keys().map(String::as_str);
            let names = names.chain(both.iter().map(|(_, kind)| kind.name));
            let near =
                keld_config::nearest(name, names).map(|near| format!("did you mean {near}?"));
            let failure = Failure::failed(format!("there is no pipe, source or sink {name}"));
            return Err(
                failure.with_hint(near.unwrap_or_else(|| "`keld pipe list` shows them".into()))
            );
        }
        found.into_iter().for_each(|(what, kind)| of_kind(console, what, kind, form));
        return Ok(());
    };
    let pipe = Pipe::parse(name, &declared.settings, kinds).map_err(Failure::failed)?;
    let (word, reason) = word(&state, name);
    state.statuses.retain(|(of, _), _| of == name);
    let statuses = statuses(&state, name);
    if form == Form::Json {
        let nodes = statuses.iter().map(|(node, status)| {
            json!({
                "node": node, "state": status.state, "reason": status.reason, "since": status.since_ms,
                "restarts": status.restarts, "at": status.at,
            })
        });
        let nodes: Vec<_> = nodes.collect();
        console.json(json!({
            "pipe": name, "state": word, "what_is_wrong": reason, "settings": pipe.shown(),
            "errors_topic": pipe.errors, "nodes": nodes, "counts": counts(&state).json(),
        }));
        return Ok(());
    }
    let (from, to) = way(&pipe);
    console.line(format!("{name} is {word}: from {from} to {to}"));
    if !reason.is_empty() {
        console.line(format!("what is wrong: {reason}"));
    }
    let mut nodes = Rows::new(&["node", "state", "since", "restarts", "listens_at"]);
    let now = moment::now(admin.client().env().clock.wall_ms());
    for (node, status) in &statuses {
        nodes.push(vec![
            json!(node),
            json!(status.state),
            json!(moment::shown(status.since_ms, &now)),
            json!(status.restarts),
            json!(status.at),
        ]);
    }
    let counted = counts(&state);
    for rows in [nodes, counted] {
        if !rows.is_empty() {
            console.line("");
            rows.print(console, form);
        }
    }
    if word == "waiting" {
        console.error(NOBODY);
    }
    console.line("");
    for (key, value) in pipe.shown() {
        console.line(format!("{key}={value}"));
    }
    console.line(format!("\nWhat cannot go on is in the topic {}.", pipe.errors));
    Ok(())
}

/// Prints the settings of a source or sink type.
fn of_kind(console: &mut Terminal, what: &str, kind: &Kind, form: Form) {
    let mut rows = Rows::new(&["setting", "default", "what_it_is"]);
    for setting in kind.settings {
        let name = match setting.name.ends_with('.') {
            true => format!("{what}.{}NAME", setting.name),
            false => format!("{what}.{}", setting.name),
        };
        rows.push(vec![json!(name), json!(setting.default), json!(setting.about)]);
    }
    if form == Form::Table {
        console.line(format!("{what}={}: {}\n", kind.name, kind.about));
    }
    rows.print(console, form);
}
