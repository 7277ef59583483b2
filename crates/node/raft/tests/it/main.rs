//! Tests of the Raft state machine: fault simulation, text scenarios and single rules.

#![allow(clippy::unwrap_used, reason = "a test stops at the first surprise")]

mod scenario_files;
mod simulation;
mod single_node_rules;
