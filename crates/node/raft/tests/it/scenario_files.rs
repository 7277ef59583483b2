//! Runs the scenarios in `scenarios/*.txt`, parsed by [`keld_scenario`].
//!
//! Nodes are named by ID and log positions as `epoch@offset`. A command's output lists its events
//! in order (elections, stops, truncations), then each node whose role, epoch or leader changed. A
//! message and a flush each take one millisecond.

mod harness;

use harness::World;
use keld_scenario::{ParsedCommand, Script, check};
use std::path::Path;

#[test]
fn scenario_files_produce_their_expected_output() {
    check(&Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios"), 10, World::default);
}

impl Script for World {
    fn command(&mut self, command: &ParsedCommand<'_>) -> String {
        World::command(self, command)
    }
}

/// Parses the word at index `position` of a scenario command as a node ID.
fn node(command: &ParsedCommand<'_>, position: usize) -> i32 {
    command.words[position].parse().unwrap()
}

/// Parses the scenario command's option `name`, which has the form `epoch@offset`.
fn place_given(command: &ParsedCommand<'_>, name: &str) -> Option<(i32, i64)> {
    let (epoch, offset) = command.option(name)?.split_once('@').unwrap();
    Some((epoch.parse().unwrap(), offset.parse().unwrap()))
}
