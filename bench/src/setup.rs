//! The servers that a case needs, and how thoroughly it measures.

use crate::cluster::Cluster;
use crate::external_programs::Tools;
use crate::system_under_test::Program;

/// How thoroughly the benchmarks measure.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Plan {
    /// Smoke test mode: small volumes, a short warm-up and no second attempts.
    pub(crate) quick: bool,
    pub(crate) rounds: u32,
    pub(crate) soak_minutes: u32,
}

impl Plan {
    /// Scales a number of records: `full` normally, and a quarter of it in quick mode.
    pub(crate) fn amount(self, full: u64) -> u64 {
        if self.quick { full / 4 } else { full }
    }

    /// Scales a duration in seconds: `full` normally, and a third of it in quick mode.
    pub(crate) fn seconds(self, full: u64) -> u64 {
        if self.quick { full.div_ceil(3) } else { full }
    }
}

/// The servers of a case. Consecutive cases with the same setup share them.
#[derive(Debug)]
pub(crate) struct Setup {
    pub(crate) name: &'static str,
    /// The estimated time to start the servers of all programs, on two 2 GHz cores.
    pub(crate) seconds: f64,
    /// Starts and warms up the servers of one program.
    pub(crate) start: fn(Program, &Tools, Plan) -> anyhow::Result<Cluster>,
}
