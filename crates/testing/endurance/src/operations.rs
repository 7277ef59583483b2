//! The operations of users and operators, one per file.

mod acl_toggle;
mod cluster_rebalance;
mod conditional_append;
mod group_reset;
mod group_skip;
mod key_delete;
mod link_create;
mod link_failover;
mod node_add;
mod node_drain;
mod node_replace;
mod node_restart;
mod pipe_create;
mod pipe_mask;
mod record_load;
mod schema_evolve;
mod topic_cleanup;
mod topic_compact;
mod topic_copy;
mod topic_create;
mod topic_delete;
mod topic_erase;
mod topic_grow;
mod topic_redrive;
mod topic_rename;
mod topic_repartition;
mod topic_restore;
mod topic_tier;
mod topic_trim;
mod topic_undelete;
mod user_toggle;
mod view_create;

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use anyhow::{Context, Result, ensure};
use keld_scenario::ParsedCommand;

use crate::model::Model;
use crate::world::World;

pub(crate) static ALL: &[Operation] = &[
    acl_toggle::OPERATION,
    cluster_rebalance::OPERATION,
    conditional_append::OPERATION,
    group_reset::OPERATION,
    group_skip::OPERATION,
    key_delete::OPERATION,
    link_create::OPERATION,
    link_failover::OPERATION,
    node_add::OPERATION,
    node_drain::OPERATION,
    node_replace::OPERATION,
    node_restart::OPERATION,
    pipe_create::OPERATION,
    pipe_mask::OPERATION,
    record_load::OPERATION,
    schema_evolve::OPERATION,
    topic_cleanup::OPERATION,
    topic_compact::OPERATION,
    topic_copy::OPERATION,
    topic_create::OPERATION,
    topic_delete::OPERATION,
    topic_erase::OPERATION,
    topic_grow::OPERATION,
    topic_redrive::OPERATION,
    topic_rename::OPERATION,
    topic_repartition::OPERATION,
    topic_restore::OPERATION,
    topic_tier::OPERATION,
    topic_trim::OPERATION,
    topic_undelete::OPERATION,
    user_toggle::OPERATION,
    view_create::OPERATION,
];

pub(crate) struct Operation {
    /// The first word of the operation's line in a scenario file.
    pub(crate) name: &'static str,
    /// Each argument's name, and the values that the generator chooses from.
    pub(crate) arguments: &'static [(&'static str, &'static [&'static str])],
    /// Whether the clients leave the topic in the argument `topic` alone during the action.
    pub(crate) stops_clients: bool,
    pub(crate) precondition: fn(&Model, &Step) -> bool,
    /// Operates the cluster. A `CommandFailed` error is a refusal, and any other error is a fault.
    pub(crate) action: fn(&mut World, &Model, &Step) -> Result<()>,
    /// Changes the model that the action saw. Records written during the action are added later.
    pub(crate) effect: fn(&mut Model, &Step),
}

/// The arguments of one occurrence of an operation.
#[derive(Debug)]
pub(crate) struct Step(pub(crate) BTreeMap<&'static str, &'static str>);

impl Step {
    /// Returns an argument, or the empty string if the operation has none of that name.
    pub(crate) fn text(&self, name: &str) -> &'static str {
        self.0.get(name).copied().unwrap_or_default()
    }

    pub(crate) fn topic(&self) -> &'static str {
        self.text("topic")
    }

    /// Returns a numeric argument. Panics if the operation declares other values for it.
    pub(crate) fn number<T: FromStr>(&self, name: &str) -> T {
        self.text(name).parse().unwrap_or_else(|_| panic!("`{name}` is not a number"))
    }
}

impl fmt::Display for Step {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(name, value)| write!(formatter, " {name}={value}"))
    }
}

/// Finds the operation of a line, and checks that it has exactly the declared arguments.
pub(crate) fn parse(command: &ParsedCommand<'_>) -> Result<(&'static Operation, Step)> {
    let verb = command.verb;
    let operation = ALL.iter().find(|operation| operation.name == verb);
    let operation = operation.with_context(|| format!("unknown operation `{verb}`"))?;

    let mut arguments = BTreeMap::new();
    for &(name, values) in operation.arguments {
        let value = values.iter().copied().find(|&value| command.option(name) == Some(value));
        let value = value.with_context(|| format!("`{verb}` needs `{name}`, one of {values:?}"))?;
        arguments.insert(name, value);
    }

    let is_complete = command.words.is_empty() && command.options.len() == arguments.len();
    ensure!(is_complete, "`{verb}` takes only {:?}", arguments.keys());
    Ok((operation, Step(arguments)))
}
