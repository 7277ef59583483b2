//! The interface between the scenarios, the runner and the report.
//!
//! A [`Scenario`] is a table: its [`Case`]s are the rows and their [`Subject`]s the columns. The
//! runner runs each subject of a case once per round, reversing the order every other round (A B B
//! A). It calls [`Case::run`] with the [`Testbed`], which owns the servers. `run` creates a topic,
//! runs a client process and returns its metrics, to which the testbed adds the server's resource
//! usage:
//!
//! ```text
//! |testbed, subject| {
//!     let topic = testbed.fresh_topic(subject, 1, &[])?;
//!     let client = testbed.tools().client("produce", testbed.address(subject)?, &topic);
//!     testbed.measure(subject, client)        // Metrics
//! }
//! ```
//!
//! A scenario that starts and stops its own servers, such as for startup times, uses `Server`
//! directly.

use crate::metric::Metrics;
use crate::system_under_test::Subject;
use crate::testbed::Testbed;

/// The options that determine how thoroughly the benchmarks measure: volume, repetitions, time
/// budget and case filter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Plan {
    /// Smoke test mode: small volumes, short warm-up and no retries.
    pub(crate) quick: bool,
    /// How often each benchmark case is repeated.
    pub(crate) rounds: u32,
    /// The duration of the soak test in minutes.
    pub(crate) minutes: u32,
    /// The time budget for all benchmarks, in minutes. Retries and further repetitions are skipped
    /// to stay within it.
    pub(crate) within: Option<u32>,
    /// If set, only cases whose name contains this text are run.
    pub(crate) only: Option<&'static str>,
}

impl Plan {
    /// Returns the benchmark cases of `scenario` that these options select to run.
    pub(crate) fn cases(self, scenario: &Scenario) -> Vec<Case> {
        let mut cases = (scenario.cases)(self);
        cases.retain(|case| self.only.is_none_or(|text| case.name.contains(text)));
        cases
    }

    /// Scales a workload size (bytes, records or requests): `full` normally, and a quarter of it in
    /// quick mode.
    pub(crate) fn amount(self, full: u64) -> u64 {
        if self.quick { full / 4 } else { full }
    }

    /// Scales a duration in seconds: `full` normally, and a third of it in quick mode.
    pub(crate) fn seconds(self, full: u64) -> u64 {
        if self.quick { full.div_ceil(3) } else { full }
    }
}

/// A group of related benchmark cases that share one result table. The text above that table in
/// `docs/benchmarks` describes the setup.
#[derive(Clone, Copy)]
pub(crate) struct Scenario {
    /// The benchmark scenario's ID, such as `produce`. It also names the scenario's file of raw
    /// results.
    pub(crate) id: &'static str,
    pub(crate) title: &'static str,
    pub(crate) cases: fn(Plan) -> Vec<Case>,
}

/// Two systems under test whose results are compared as the ratio `ours / theirs` in each round.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Comparison {
    pub(crate) ours: Subject,
    pub(crate) theirs: Subject,
}

/// A target for the ratio of a metric between two systems. It is a minimum if higher values are
/// better, and a maximum otherwise.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Goal {
    /// The index in `Case::comparisons` of the pair of systems that the goal applies to.
    pub(crate) comparison: usize,
    pub(crate) metric: &'static str,
    pub(crate) ratio: f64,
}

/// A performance target that is an absolute value of a metric, as opposed to a ratio between two
/// systems. It applies to the Keld side of the first pair of systems that the benchmark case
/// compares.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Limit {
    pub(crate) metric: &'static str,
    pub(crate) value: f64,
}

/// A function that measures one system under test once and returns the metrics.
pub(crate) type Run = Box<dyn Fn(&mut Testbed, Subject) -> anyhow::Result<Metrics>>;

/// A benchmark case: one workload, the systems that it runs on, and its performance targets.
pub(crate) struct Case {
    /// The case's name, which is unique within its scenario.
    pub(crate) name: String,
    /// The systems under test that this benchmark case measures, in the order of its first
    /// repetition.
    pub(crate) subjects: Vec<Subject>,
    /// The systems that are measured only in the first repetition of this benchmark case. An
    /// example is the stub broker that discards records, which is not compared with any other
    /// system.
    pub(crate) once: Vec<Subject>,
    /// The pairs of systems whose results are compared, such as Keld and Kafka. The two systems of
    /// the first pair have equivalent settings.
    pub(crate) comparisons: Vec<Comparison>,
    /// The keys of the metrics that the result table shows, with the main metric first.
    pub(crate) metrics: &'static [&'static str],
    pub(crate) goals: Vec<Goal>,
    pub(crate) limits: Vec<Limit>,
    /// The minimum number of times that this benchmark case is repeated. It is raised for cases
    /// with noisy results.
    pub(crate) rounds_min: u32,
    /// The maximum number of times that this benchmark case is repeated. It is lowered for cases
    /// that take minutes.
    pub(crate) rounds_max: u32,
    /// The estimated duration of one run of this benchmark case in seconds, used until there are
    /// recorded results.
    pub(crate) run_seconds: u64,
    /// The number of nodes in the Keld and Kafka clusters that this benchmark case runs against.
    /// Those clusters stay running and are shared with other cases.
    pub(crate) nodes: usize,
    /// Whether this benchmark case starts its own servers, instead of using the long-running ones
    /// that other cases share.
    pub(crate) own_servers: bool,
    /// The bytes of page cache that one run of this benchmark case fills. That much memory is
    /// pre-faulted before the run.
    pub(crate) memory_bytes: u64,
    pub(crate) run: Run,
}

/// The two standard pairs of systems to compare. Both pairs include Kafka with its default
/// settings. Keld runs without fsync in the first pair, as Kafka does, and with its default fsync
/// in the second.
pub(crate) const DEFAULTS: [Comparison; 2] = [
    Comparison { ours: Subject::KeldReplicated, theirs: Subject::Kafka },
    Comparison { ours: Subject::KeldFsync, theirs: Subject::Kafka },
];

/// The comparisons for durable writes: Keld and Kafka both with an fsync before every ack, then
/// Keld's default against Kafka's default.
pub(crate) const FLUSHED: [Comparison; 2] = [
    Comparison { ours: Subject::KeldFsync, theirs: Subject::KafkaFlush },
    Comparison { ours: Subject::KeldFsync, theirs: Subject::Kafka },
];

/// Builds a benchmark case that measures the systems in `comparisons`. If `ceiling` is true, the
/// case first runs against the null broker (a stub that discards records), to show the client's own
/// limit.
pub(crate) fn case(
    name: impl Into<String>,
    ceiling: bool,
    comparisons: &[Comparison],
    metrics: &'static [&'static str],
    run: impl Fn(&mut Testbed, Subject) -> anyhow::Result<Metrics> + 'static,
) -> Case {
    let mut subjects = Vec::new();
    if ceiling {
        subjects.push(Subject::NullBroker);
    }
    for subject in comparisons.iter().flat_map(|pair| [pair.ours, pair.theirs]) {
        if !subjects.contains(&subject) {
            subjects.push(subject);
        }
    }
    Case {
        name: name.into(),
        subjects,
        once: vec![Subject::NullBroker],
        comparisons: comparisons.to_vec(),
        metrics,
        goals: Vec::new(),
        limits: Vec::new(),
        rounds_min: 1,
        rounds_max: u32::MAX,
        run_seconds: 5,
        nodes: 1,
        own_servers: false,
        memory_bytes: 1 << 30,
        run: Box::new(run),
    }
}

impl Case {
    /// Adds a performance target: the `ratio` of `metric` that Keld must reach against the other
    /// system. It applies to the first pair of systems that this benchmark case compares.
    pub(crate) fn goal(mut self, metric: &'static str, ratio: f64) -> Self {
        self.goals.push(Goal { comparison: 0, metric, ratio });
        self
    }

    /// Adds a performance target: the `ratio` of `metric` that Keld must reach against the other
    /// system. It applies to the second pair of systems that this benchmark case compares.
    pub(crate) fn second_goal(mut self, metric: &'static str, ratio: f64) -> Self {
        self.goals.push(Goal { comparison: 1, metric, ratio });
        self
    }

    /// Adds a performance target that is an absolute `value` of `metric`, not a ratio. It applies
    /// to the Keld side of the first pair of systems that this benchmark case compares.
    pub(crate) fn limit(mut self, metric: &'static str, value: f64) -> Self {
        self.limits.push(Limit { metric, value });
        self
    }

    /// Makes this benchmark case measure only the system `subject`. Use it for features that have
    /// no counterpart to compare with.
    pub(crate) fn only(mut self, subject: Subject) -> Self {
        self.subjects = vec![subject];
        self
    }

    /// Measures `subject` only in the first repetition of this benchmark case. Use it for a slow
    /// system that no performance target depends on.
    pub(crate) fn once(mut self, subject: Subject) -> Self {
        self.once.push(subject);
        self
    }

    /// Limits how many times this benchmark case is repeated. Use it for slow cases.
    pub(crate) fn rounds_at_most(mut self, rounds: u32) -> Self {
        self.rounds_max = rounds;
        self
    }

    /// Sets how many times this benchmark case is repeated at least. Use it for cases with noisy
    /// results. Quick (smoke test) mode ignores the minimum.
    pub(crate) fn rounds_at_least(mut self, rounds: u32) -> Self {
        self.rounds_min = rounds;
        self
    }

    /// Marks this benchmark case as one of the main published results, so that it is repeated at
    /// least three times.
    pub(crate) fn headline(self) -> Self {
        self.rounds_at_least(3)
    }

    /// The number of times that this benchmark case is repeated: the count that `plan` requests,
    /// clamped to the case's own minimum and maximum. Quick mode ignores the case's minimum.
    pub(crate) fn rounds(&self, plan: Plan) -> u32 {
        let least = if plan.quick { 1 } else { self.rounds_min };
        plan.rounds.min(self.rounds_max).max(least)
    }

    /// Repeats this benchmark case at most half as often as `plan` specifies. Use it for slow cases
    /// and those without a performance target.
    pub(crate) fn half_the_rounds(self, plan: Plan) -> Self {
        self.rounds_at_most(plan.rounds.div_ceil(2))
    }

    /// Sets the estimated duration of one run of this benchmark case, including setup and cleanup.
    pub(crate) fn takes(mut self, seconds: u64) -> Self {
        self.run_seconds = seconds;
        self
    }

    /// Makes this benchmark case run each server program, such as Keld or Kafka, as a cluster of
    /// `nodes` nodes.
    pub(crate) fn with_nodes(mut self, nodes: usize) -> Self {
        self.nodes = nodes;
        self
    }

    /// Declares that the case starts its own servers. The servers that other cases share are
    /// stopped first.
    pub(crate) fn with_own_servers(mut self) -> Self {
        self.own_servers = true;
        self
    }

    /// Declares how many bytes of page cache one run of this benchmark case fills, so that this
    /// much memory is pre-faulted.
    pub(crate) fn memory(mut self, bytes: u64) -> Self {
        self.memory_bytes = bytes;
        self
    }
}
