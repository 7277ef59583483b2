//! `keld link list` and `keld link describe`. An unknown figure is `null` in JSON and `-` in a table.

use std::collections::BTreeSet;
use std::time::Duration;

use keld_client::Admin;
use keld_links::{LinkState, LinkStatus, PartitionReport, ProblemKind, seconds};
use serde_json::{Value, json};

use super::super::Shown;
use super::query;
use keld_ops::failure::Outcome;
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows};

/// Topics that became writable within this time belong to one failover.
const SAME_FAILOVER: Duration = Duration::from_secs(60);

pub(super) async fn list(console: &mut Terminal, admin: &Admin, shown: &Shown) -> Outcome {
    let mut rows =
        Rows::new(&["link", "source", "state", "topics", "behind_records", "behind_s", "what"]);
    let links = query::links(admin).await?;
    let mirrors =
        if links.is_empty() { query::Mirrors::new() } else { query::mirrors(admin).await? };
    for (name, options) in links {
        let status = query::status(admin, &name, &mirrors).await?;
        let lag = status.lag();
        let problem = match status.problem.as_str() {
            "" => first_problem(&status).unwrap_or_default(),
            problem => problem.to_owned(),
        };
        rows.push(vec![
            json!(name),
            json!(options.get("bootstrap.servers")),
            json!(status.state.to_string()),
            json!(status.mirrors.len()),
            json!(lag.records),
            json!(lag.seconds()),
            json!(problem),
        ]);
    }
    rows.print(console, shown.form());
    Ok(())
}

/// One reason why a link that has not failed as a whole is still incomplete.
fn first_problem(status: &LinkStatus) -> Option<String> {
    let topics = status.topic_problems.iter().filter(|(_, it)| it.kind == ProblemKind::Failed);
    let topics = topics.map(|(name, it)| format!("{name}: {}", it.message));
    let partitions = status.partitions().filter(|it| is_stalled(it));
    let partitions = partitions.map(|it| format!("{}-{}: {}", it.topic, it.index, it.problem));
    let groups = status.group_problems.iter().map(|(name, why)| format!("group {name}: {why}"));
    topics.chain(partitions).chain(groups).next()
}

fn is_stalled(partition: &PartitionReport) -> bool {
    partition.confirmation_age.is_none() && !partition.problem.is_empty()
}

pub(super) async fn describe(
    console: &mut Terminal,
    admin: &Admin,
    name: &str,
    form: Form,
) -> Outcome {
    let options = query::link(admin, name).await?;
    let status = query::status(admin, name, &query::mirrors(admin).await?).await?;
    let source = options.get("bootstrap.servers").map_or("", String::as_str);
    if form == Form::Json {
        console.json(as_json(name, source, &status));
        return Ok(());
    }
    console.line(format!("{name} is {}: {source}, cluster {}", status.state, status.cluster_id));
    if !status.problem.is_empty() {
        console.line(&status.problem);
    }
    for (id, reason) in &status.silent_brokers {
        console.line(format!("broker {id} sent no report: {reason}"));
    }
    console.line(format!("lost if the source were lost now: {}", status.lag()));
    console.line(match status.groups_age {
        None => "group offsets: not synced yet".to_owned(),
        Some(age) => format!("group offsets: synced {} s ago", seconds(age)),
    });
    for (group, problem) in &status.group_problems {
        console.line(format!("  except group {group}: {problem}"));
    }
    if let Some((age, downtime)) = last_failover(&status) {
        console.line(format!(
            "last failover: {} s ago; writable here {} s after the source last answered",
            seconds(age),
            seconds(downtime)
        ));
    }
    let topics = topics(&status);
    if topics.is_empty() {
        let wanted = options.get("topics").map_or("*", String::as_str);
        console.line(format!("no mirrors yet of {wanted}"));
        return Ok(());
    }
    console.line("");
    topics.print(console, form);
    Ok(())
}

fn as_json(name: &str, source: &str, status: &LinkStatus) -> Value {
    let partitions = status.partitions().map(|it| {
        json!({
            "topic": it.topic, "partition": it.index, "source_end": it.source_end, "end": it.end,
            "behind_ms": it.lag.and_then(|lag| u64::try_from(lag.as_millis()).ok()),
            "confirmed": it.confirmation_age.is_some(), "bytes": it.bytes, "what": it.problem,
        })
    });
    let failovers = status.failovers.iter().map(|(topic, it)| {
        json!({ "topic": topic, "ago_s": seconds(it.age), "took_s": seconds(it.downtime) })
    });
    let groups = status
        .group_problems
        .iter()
        .map(|(group, why)| json!({ "group": group, "what": why.message }));
    let lag = status.lag();
    json!({
        "link": name,
        "state": status.state.to_string(),
        "what": status.problem,
        "source": source,
        "source_cluster_id": status.cluster_id,
        "behind_records": lag.records,
        "behind_records_min": lag.records_min,
        "behind_s": lag.seconds(),
        "groups_s": status.groups_age.map(seconds),
        "unsynced_groups": groups.collect::<Vec<Value>>(),
        "silent_brokers": status.silent_brokers.keys().map(|id| id.get()).collect::<Vec<i32>>(),
        "topics": topics(status).json(),
        "failovers": failovers.collect::<Vec<Value>>(),
        "partitions": partitions.collect::<Vec<Value>>(),
    })
}

/// The age of the last failover, and the longest downtime of its topics.
fn last_failover(status: &LinkStatus) -> Option<(Duration, Duration)> {
    let age = status.failovers.values().map(|it| it.age).min()?;
    let of_last = status.failovers.values().filter(|it| it.age - age < SAME_FAILOVER);
    Some((age, of_last.map(|it| it.downtime).max()?))
}

/// A row for each mirror, and for each topic that could not become one.
fn topics(status: &LinkStatus) -> Rows {
    let mut rows =
        Rows::new(&["topic", "state", "partitions", "behind_records", "behind_s", "what"]);
    let names: BTreeSet<&String> =
        status.mirrors.keys().chain(status.topic_problems.keys()).collect();
    for name in names {
        let mirror = status.mirrors.get(name);
        let partitions = || mirror.into_iter().flat_map(|partitions| partitions.values());
        let reported = partitions().filter(|it| !it.problem.is_empty());
        let problem = reported.min_by_key(|it| !is_stalled(it)).map(|it| &it.problem);
        let problem = status.topic_problems.get(name).map(|it| &it.message).or(problem);
        let state = match status.state {
            _ if mirror.is_none() => "not mirrored",
            LinkState::Paused => "paused",
            _ if partitions().any(|it| it.source_end.is_none() || is_stalled(it)) => "waiting",
            _ => "mirrored",
        };
        let lag = status.topic_lag(name);
        rows.push(vec![
            json!(name),
            json!(state),
            json!(partitions().count()),
            json!(lag.records),
            json!(lag.seconds()),
            json!(problem),
        ]);
    }
    rows
}
