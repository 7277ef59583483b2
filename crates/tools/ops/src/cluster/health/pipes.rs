//! The health check of pipes, which reports those that fail or make no progress.

use keld_client::Admin;
use keld_pipes::{State, TOPIC, TableState, TableStatuses};
use keld_types::TopicName;

use super::finding::Finding;
use crate::cluster::state_snapshot::ClusterSnapshot;
use crate::pipes::{Pipes, owner_command, ownerless, statuses};
use crate::severity::Severity;
use crate::text_formatting::shell_quote;

/// Reads the pipes' statuses. They are empty if the cluster has no pipes, or if the user may not
/// describe their topic.
pub(super) async fn state(admin: &Admin, snapshot: &ClusterSnapshot) -> Result<State, Finding> {
    if !snapshot.topics.contains_key(&TopicName::new(TOPIC)) {
        return Ok(State::default());
    }
    let mut state = Pipes::of(admin).state().await.map_err(|error| {
        Finding::skipped(
            format!("cannot check the pipes: {error}"),
            format!("run `keld pipe list` as a user who may read topic {TOPIC}"),
        )
    })?;

    let live = snapshot.brokers.iter().filter(|(_, broker)| !broker.is_fenced);
    state.keep_live(&live.map(|(id, _)| id.to_string()).collect());
    Ok(state)
}

/// Reports the pipes that have the node's permissions although the cluster has an authorizer.
pub(super) async fn without_owner(admin: &Admin, state: &State) -> Vec<Finding> {
    let finding = |name: &str| {
        Finding::new(
            Severity::Critical,
            format!("pipe {name} has no owner, so no ACL limits it"),
            format!("as an administrator, run `{}`", owner_command(name)),
        )
    };
    ownerless(admin, state).await.into_iter().map(finding).collect()
}

/// Whether the pipe is paused or failing.
pub(super) fn is_stopped(state: &State, name: &str) -> bool {
    state.pipes.get(name).is_some_and(|pipe| pipe.is_paused)
        || state.stranded.contains_key(name)
        || statuses(state, name).into_iter().any(|(_, status)| status.state == "failed")
}

/// Names the failed tables of a pipe, and its input topics with a gap.
fn failed_tables(state: &State, name: &str) -> Option<Finding> {
    let mut tables = TableStatuses::default();
    statuses(state, name).into_iter().for_each(|(_, status)| tables.merge(&status.tables));
    tables.0.retain(|_, table| table.state == TableState::Failed);

    let (topic, first) = tables.0.first_key_value()?;
    let others = match tables.0.len() - 1 {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    Some(Finding::new(
        Severity::Warning,
        format!("pipe {name} is incomplete for {topic}{others}: {}", first.reason),
        format!("`keld pipe explain {}` has the state of each table", shell_quote(name)),
    ))
}

/// Reports a pipe that waits for an input topic. One that it has never read may be created later.
fn missing_input(state: &State, name: &str, snapshot: &ClusterSnapshot) -> Option<Finding> {
    let (_, status) = statuses(state, name).into_iter().find(|(_, it)| !it.reason.is_empty())?;
    let pipe = state.pipes.get(name)?.parse(name, keld_connect::KINDS).ok()?;
    let is_missing = |topic: &&str| !snapshot.topics.contains_key(&TopicName::new(*topic));
    let topic = pipe.consumed_topics().find(is_missing)?;

    let has_read = status.counts.contains_key(topic)
        || state.starts.get(name).is_some_and(|it| it.contains_key(topic));
    Some(Finding::new(
        if has_read { Severity::Warning } else { Severity::Note },
        format!("pipe {name} waits for its input: {}", status.reason),
        format!("create the topic, or run `keld pipe pause {}`", shell_quote(name)),
    ))
}

pub(super) fn diagnose(state: &State, snapshot: &ClusterSnapshot) -> Vec<Finding> {
    let (mut findings, mut not_running) = (Vec::new(), Vec::new());
    if let Some(reason) = &state.deposed
        && state.pipes.values().any(|pipe| pipe.is_paused)
    {
        // A standby that has been failed back is meant to be in this state.
        let is_standby = snapshot.topics.contains_key(&TopicName::new(keld_links::MIRRORED_PIPES));
        findings.push(Finding::new(
            if is_standby { Severity::Note } else { Severity::Critical },
            format!("the pipes were paused, because {reason}"),
            "send the clients to the other cluster, and mirror it here with a link",
        ));
    }
    for (name, _) in state.pipes.iter().filter(|(_, pipe)| !pipe.is_paused) {
        if let Some(reason) = state.stranded.get(name) {
            findings.push(Finding::new(
                Severity::Warning,
                format!("pipe {name} has no node: {reason}"),
                format!("`keld pipe explain {}` shows its settings", shell_quote(name)),
            ));
            continue;
        }

        let mut statuses = statuses(state, name).into_iter().peekable();
        if statuses.peek().is_none() {
            not_running.push(name.as_str());
        }
        if let Some((node, status)) = statuses.find(|(_, status)| status.state == "failed") {
            let quoted = shell_quote(name);
            findings.push(Finding::new(
                Severity::Warning,
                format!("pipe {name} is failing on node {node}: {}", status.reason),
                format!(
                    "remove the cause, and the pipe continues; or run `keld pipe pause {quoted}`"
                ),
            ));
        } else {
            let failed = failed_tables(state, name);
            findings.extend(failed.or_else(|| missing_input(state, name, snapshot)));
        }
    }
    if !not_running.is_empty() {
        let noun = if not_running.len() == 1 { "pipe" } else { "pipes" };
        let what = format!("no node is running {noun} {}", not_running.join(", "));
        findings.push(Finding::new(Severity::Note, what, "set keld.pipes.enable=true on a broker"));
    }
    findings
}
