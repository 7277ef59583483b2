//! Rule 2: compares settings, replicas, offsets, deleted topics, schemas, users and ACLs.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use serde_json::Value;

use super::check_offset;
use crate::commands::shows_option;
use crate::model::{Model, Topic};
use crate::world::World;

pub(super) fn check(world: &World, model: &Model) -> Result<()> {
    for (name, topic) in &model.topics {
        check_settings(world, name, topic)?;
        check_replicas(world, name, model.nodes)?;
        for (group, offset) in &topic.groups {
            check_offset(world, &world.cluster.bootstrap(), group, name, *offset)?;
        }
    }

    if !model.deleted.is_empty() {
        let kept = world.list(&["topic", "undelete"])?;
        for name in model.deleted.keys() {
            ensure!(kept.iter().any(|row| row["topic"] == *name), "{name} cannot be undeleted");
        }
    }

    for (subject, expected) in &model.subjects {
        let actual = world.list(&["schema", "versions", subject])?.len();
        ensure!(actual == *expected, "{subject} has {actual} versions, not {expected}");
    }

    check_access(world, model)
}

fn check_settings(world: &World, name: &str, topic: &Topic) -> Result<()> {
    let options = world.options_at(&world.cluster.bootstrap(), name)?;
    for (option, is_set) in [
        ("cleanup.policy=compact", topic.is_compacted),
        ("remote.storage.enable=true", topic.is_tiered),
        ("keld.durability=object", topic.is_object),
        ("keld.conditional.append.enable=true", topic.is_conditional),
    ] {
        let verb = if is_set { "lacks" } else { "has" };
        ensure!(shows_option(&options, option) == is_set, "{name} {verb} {option}:\n{options}");
    }
    Ok(())
}

fn check_replicas(world: &World, name: &str, nodes: i32) -> Result<()> {
    let expected = if nodes == 1 { 1 } else { 3 };
    let partitions = world.cluster.partitions(name)?;
    let is_complete = partitions.iter().all(|it| it.replicas.len() == expected);
    ensure!(is_complete, "{name} does not have {expected} replicas: {partitions:?}");
    Ok(())
}

fn check_access(world: &World, model: &Model) -> Result<()> {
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
