//! The interface between the scenarios, the runner and the report.
//!
//! A [`Scenario`] is a table: its [`Case`]s are the rows and its [`Subject`]s the columns. The
//! runner runs each subject of a case once per round, reversing the order every other round (A B B
//! A). It calls [`Case::run`] with the [`Testbed`], which owns the servers of the case's [`Setup`].
//! `run` creates a topic, runs a client process and returns its metrics, to which the testbed adds
//! the server's CPU time:
//!
//! ```text
//! |testbed, subject| {
//!     let topic = testbed.fresh_topic(subject, 1, &[])?;
//!     let client = testbed.librdkafka(subject, "produce", &topic)?;
//!     testbed.measure(subject, client)        // Metrics
//! }
//! ```

use crate::metric::{Metric, Metrics};
use crate::setup::Setup;
use crate::system_under_test::Subject;
use crate::testbed::Testbed;

/// The default number of rounds. A table cell with another number of valid runs shows it.
pub(crate) const ROUNDS: u32 = 5;

/// The cases of one result table in `docs/benchmarks/README.md`.
#[derive(Debug)]
pub(crate) struct Scenario {
    /// Names the scenario on the command line, its file of raw results and its generated block.
    pub(crate) id: &'static str,
    /// In the order of the first round.
    pub(crate) subjects: &'static [Subject],
    pub(crate) cases: &'static [Case],
    /// A soak test lasts `Plan::soak_minutes`, and has one round with one attempt.
    pub(crate) is_soak: bool,
}

/// Measures one subject once.
pub(crate) type Run = fn(&mut Testbed, Subject) -> anyhow::Result<Metrics>;

/// One workload.
#[derive(Debug)]
pub(crate) struct Case {
    /// Unique within the scenario.
    pub(crate) name: &'static str,
    /// The subjects that only this case has. They run after the scenario's.
    pub(crate) extra_subjects: &'static [Subject],
    /// The published metrics, with the main one first. A table of the baseline beside one of Kafka
    /// has only the first and the last.
    pub(crate) metrics: &'static [Metric],
    /// How many of the first `metrics` the project's README shows.
    pub(crate) headlines: usize,
    /// How long Kafka runs the case unmeasured, if the warm-up of `setup` leaves its code cold.
    pub(crate) jit_seconds: u64,
    /// `None` if each run starts its own server, and has the machine to itself.
    pub(crate) setup: Option<&'static Setup>,
    /// The estimated time of one run with its cleanup, as a mean over the subjects, on two 2 GHz
    /// cores.
    pub(crate) seconds: f64,
    pub(crate) run: Run,
}
