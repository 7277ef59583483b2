//! Runs `scenarios/*.txt` with [`keld_scenario`].
//!
//! Each command is followed by its reply and everything it changed. A broker prints as
//! `broker 2 epoch=7 fenced` and a partition as `t-0 leader=2 epochs=1.3 replicas=1,2,3 isr=2,3`,
//! with the leader epoch and partition epoch. Directories are named by broker and letter: `2b` is
//! the second directory of broker 2.

mod harness;

use harness::World;
use keld_scenario::{ParsedCommand, Script, check};
use std::path::Path;

#[test]
fn scenario_files_produce_their_expected_output() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios");
    check(&folder, 40, || Controllers(World::new(&ParsedCommand::parse("cluster"))));
}

/// The scenario's current cluster. The `cluster` command replaces it.
struct Controllers(World);

impl Script for Controllers {
    fn command(&mut self, command: &ParsedCommand<'_>) -> String {
        if command.verb == "cluster" {
            self.0 = World::new(command);
            return String::new();
        }
        self.0.command(command)
    }
}
