//! Compares the cluster with the model. Each error starts with the rule that is broken.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::Value;

use crate::clients::Traffic;
use crate::model::{Derived, Kind, Log, Model, Observed, TOPICS};
use crate::world::World;

/// The time that the cluster gets to reach the model's state.
const TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// One slow attempt can use up [`TIMEOUT`], so a failure also takes this many attempts.
const ATTEMPTS_MIN: u32 = 5;

pub(crate) const RECORDS: &str = "rule 1 (nothing is lost)";
pub(crate) const COMMANDS: &str = "rule 2 (a command does what it says, or nothing)";
pub(crate) const COPIES: &str = "rule 3 (every copy equals its source)";
pub(crate) const HEALTH: &str = "rule 4 (health is true)";

/// Repeats `check` until it passes. Returns its last error after the timeout.
pub(crate) fn eventually<T>(mut check: impl FnMut() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    let mut attempts = 0;
    loop {
        let result = check();
        attempts += 1;
        if result.is_ok() || (attempts >= ATTEMPTS_MIN && start.elapsed() > TIMEOUT) {
            return result;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Checks all rules once. Returns the model with the offsets that the consumers have seen.
pub(crate) fn state(world: &mut World, model: &Model) -> Result<Model> {
    let mut model = model.clone();
    let snapshot = world.clients.read(&world.cluster.bootstrap(), TOPICS).context(RECORDS)?;

    for name in TOPICS {
        let expected = model.topics.get(*name).map(|topic| topic.partitions.len());
        let actual = snapshot.partitions.get(*name).copied();
        if expected != actual {
            let error = anyhow!("{name} has {actual:?} partitions, not {expected:?}");
            return Err(error.context(COMMANDS));
        }
    }
    for (name, topic) in &mut model.topics {
        check_logs(name, &mut topic.partitions, &snapshot.records).context(RECORDS)?;
        for copy in &mut topic.copies {
            check_copy(world, name, copy).context(COPIES)?;
        }
    }

    check_metadata(world, &model).context(COMMANDS)?;
    world.health().context(HEALTH)?;
    Ok(model)
}

/// Checks the records that the consumer received while an operation ran on `before`.
pub(crate) fn traffic(before: &Model, traffic: &Traffic) -> Result<()> {
    let mut model = before.clone();
    model.append(&traffic.sent, before);

    for (name, topic) in &mut model.topics {
        for (partition, log) in topic.partitions.iter_mut().enumerate() {
            log.check_order(&select(&traffic.received, name, partition))
                .with_context(|| format!("the running consumer of {name}-{partition}"))
                .context(RECORDS)?;
        }
    }
    Ok(())
}

fn select(records: &[Observed], topic: &str, partition: usize) -> Vec<Observed> {
    let matches = |record: &&Observed| record.topic == topic && record.partition == partition;
    records.iter().filter(matches).cloned().collect()
}

fn check_logs(topic: &str, logs: &mut [Log], records: &[Observed]) -> Result<()> {
    for (partition, log) in logs.iter_mut().enumerate() {
        log.check(&select(records, topic, partition))
            .with_context(|| format!("{topic}, records of partition {partition}"))?;
    }
    Ok(())
}

fn check_copy(world: &mut World, source: &str, copy: &mut Derived) -> Result<()> {
    let name = copy.name.as_str();
    match copy.kind {
        Kind::Pipe => {
            let mut records = world.clients.read(&world.cluster.bootstrap(), &[name])?.records;
            for record in &mut records {
                record.offset = None;
            }
            check_logs(name, &mut copy.partitions, &records)
        }
        Kind::Mirror => {
            let mirror = format!("{name}.{source}");
            let bootstrap = world.second_cluster()?;
            let snapshot = world.clients.read(&bootstrap, &[mirror.as_str()])?;
            ensure!(snapshot.partitions.contains_key(&mirror), "{mirror} does not exist");
            check_logs(&mirror, &mut copy.partitions, &snapshot.records)
        }
        Kind::View => {
            let query = format!("select records from {name}");
            let output = world.keld_at(&world.cluster.bootstrap(), &["sql", "--json", &query])?;
            let row: Option<Value> = output.lines().next().map(serde_json::from_str).transpose()?;
            let count = row.map_or(Some(0), |row| row["records"].as_u64());
            let count = usize::try_from(count.with_context(|| format!("{name} has {output}"))?)?;

            let records = copy.partitions.iter().flat_map(|log| &log.0);
            let expected =
                records.clone().filter(|record| record.is_required).count()..=records.count();
            ensure!(expected.contains(&count), "{name} counts {count} records, not {expected:?}");
            Ok(())
        }
    }
}

fn check_metadata(world: &World, model: &Model) -> Result<()> {
    for (name, topic) in &model.topics {
        for (group, offset) in &topic.groups {
            let rows = world.list(&["group", "lag", group])?;
            let row = rows.iter().find(|row| row["topic"] == *name && row["partition"] == 0);
            let committed = row.and_then(|row| row["committed"].as_u64());
            ensure!(committed == Some(*offset), "{group} is at {committed:?}, not at {offset}");
        }
    }

    for (subject, expected) in &model.subjects {
        let actual = world.list(&["schema", "versions", subject])?.len();
        ensure!(actual == *expected, "{subject} has {actual} versions, not {expected}");
    }

    let text = |row: &Value, field: &str| row[field].as_str().unwrap_or_default().to_owned();
    let users: BTreeSet<String> =
        world.list(&["user", "list"])?.iter().map(|row| text(row, "user")).collect();
    ensure!(users == model.users, "the users are {users:?}, not {:?}", model.users);

    if model.has_acls {
        let rows = world.list(&["acl", "list"])?;
        let acls: BTreeSet<(String, String)> =
            rows.iter().map(|row| (text(row, "principal"), text(row, "name"))).collect();
        ensure!(acls == model.acls, "the ACLs are {acls:?}, not {:?}", model.acls);
    }
    Ok(())
}
