//! All scenarios.

mod cdc;
mod cloud;
mod defaults;
mod failover;
mod logs;
mod node;
mod object;
mod partitions;
mod pipes;
mod soak;
mod steady;
mod tiering;

use crate::scenario::Scenario;

/// In execution order. `failover` follows `defaults`, whose last cases leave it warm clusters.
pub(crate) const ALL: &[Scenario] = &[
    defaults::SCENARIO,
    failover::SCENARIO,
    steady::SCENARIO,
    partitions::SCENARIO,
    cloud::SCENARIO,
    node::SCENARIO,
    tiering::SCENARIO,
    object::SCENARIO,
    pipes::SCENARIO,
    logs::SCENARIO,
    cdc::SCENARIO,
    soak::SCENARIO,
];
