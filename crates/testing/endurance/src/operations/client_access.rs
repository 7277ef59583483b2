//! Reads and writes a topic with a stock client, as a user who is not a super user. The read
//! needs the user and its ACL, and the write is never allowed.

use anyhow::{Result, ensure};

use super::{Operation, Step};
use crate::model::{Model, TOPICS};
use crate::rules::{self, COMMANDS};
use crate::world::World;

const USER: &str = "shop";

pub(super) const OPERATION: Operation = Operation {
    name: "client-access",
    arguments: &[("topic", TOPICS)],
    stops_clients: false,
    precondition,
    action,
    effect: |_, _| {},
};

fn has_acl(model: &Model, step: &Step) -> bool {
    model.acls.contains(&(format!("User:{USER}"), step.topic().to_owned()))
}

fn precondition(model: &Model, step: &Step) -> bool {
    model.has_acls
        && model.topics.contains_key(step.topic())
        && (model.users.contains(USER) || has_acl(model, step))
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let expected = match (model.users.contains(USER), has_acl(model, step)) {
        (false, _) => ["unauthenticated"; 2],
        (true, false) => ["denied"; 2],
        (true, true) => ["allowed", "denied"],
    };
    rules::require(COMMANDS, || {
        let actual = world.clients.access(&world.sasl_bootstrap(), USER, step.topic())?;
        ensure!(actual == expected, "a read and a write are {actual:?}, not {expected:?}");
        Ok(())
    })
}
