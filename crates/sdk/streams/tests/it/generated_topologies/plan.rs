//! Random topologies and their input. `tests/java/GeneratedTopologies.java` has the same stages.

use super::Output;
use super::operators::{SIZE, SKIPPED, apply, apply_sink, apply_with_topic, key_of};
use crate::kafka_streams_parity::Random;
use bytes::Bytes;
use keld_streams::{ErrorResponse, TestDriver, Topology};
use std::time::Duration;

/// The topics with the results before and after the last stage.
pub(super) const OUTPUTS: [&str; 2] = ["untimed", "timed"];

const SHARED_SIDE: &str = "side";

/// Short enough for partitions to become idle between records.
const IDLE_TIMEOUT: Duration = Duration::from_millis(6);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    Filter,
    Rekey,
    FlatMap,
    Merge,
    Reduce,
    Processor,
    TableLookup,
    TableJoin,
    Regroup,
    WindowJoin,
    Hopping,
    Cogroup,
    ForeignKeyJoin,
    Suppress,
    SuppressUntilClosed,
    OnClose,
    Sessions,
    Sliding,
    OuterJoin,
    Branch,
    Batches,
    Count,
    TableFilter,
    InnerLookup,
    GlobalLookup,
    VersionedLookup,
    InnerTableJoin,
    OuterTableJoin,
    LeftForeignKeyJoin,
    SuppressBounded,
    CogroupWindows,
    SessionsOnClose,
    CogroupSessions,
    SlidingOnClose,
    LeftJoin,
    TryMap,
    Map,
    FlatMapKeys,
    PatternMerge,
    ExtractedMerge,
    Headers,
    PartitionedSink,
    RepartitionInto,
    InnerGlobalLookup,
    TopicLookup,
    RegroupCount,
    HoppingCount,
    SessionCount,
    SuppressUntilClosedBounded,
    Offsets,
    WindowStore,
    StreamTimer,
    TwoTimers,
    PeriodTimer,
    WatermarkWindows,
    ChainedWindows,
    ForgetAfter,
    DynamicSink,
    TimeWindowedSink,
}

/// The stages whose results do not depend on a task's stream time, given ordered input.
const UNTIMED: [Stage; 13] = [
    Stage::Filter,
    Stage::Rekey,
    Stage::FlatMap,
    Stage::Merge,
    Stage::Reduce,
    Stage::Processor,
    Stage::TableLookup,
    Stage::TableJoin,
    Stage::Regroup,
    Stage::WindowJoin,
    Stage::Hopping,
    Stage::Cogroup,
    Stage::ForeignKeyJoin,
];

/// The stages whose results depend on stream time, and so on the keys that share a task.
const TIMED: [Stage; 6] = [
    Stage::Suppress,
    Stage::SuppressUntilClosed,
    Stage::OnClose,
    Stage::Sessions,
    Stage::Sliding,
    Stage::OuterJoin,
];

/// The last stages that only [`Plan::varied`] draws.
const OTHER_TIMED: [Stage; 18] = [
    Stage::SuppressBounded,
    Stage::SuppressUntilClosedBounded,
    Stage::CogroupWindows,
    Stage::SessionsOnClose,
    Stage::SessionCount,
    Stage::CogroupSessions,
    Stage::SlidingOnClose,
    Stage::LeftJoin,
    Stage::Offsets,
    Stage::WindowStore,
    Stage::StreamTimer,
    Stage::TwoTimers,
    Stage::PeriodTimer,
    Stage::WatermarkWindows,
    Stage::ChainedWindows,
    Stage::ForgetAfter,
    Stage::DynamicSink,
    Stage::TimeWindowedSink,
];

impl Stage {
    pub(super) fn all() -> Vec<Self> {
        UNTIMED.into_iter().flat_map(Self::variants).chain(TIMED).chain(OTHER_TIMED).collect()
    }

    /// The stages that can take the place of this untimed one, because they fan out in the same way.
    fn variants(self) -> Vec<Self> {
        let others: &[Self] = match self {
            Self::Filter => &[Self::Branch, Self::TryMap],
            Self::Rekey => &[Self::Batches, Self::Map],
            Self::FlatMap => &[Self::FlatMapKeys],
            Self::Merge => &[Self::PatternMerge, Self::ExtractedMerge],
            Self::Reduce => &[Self::Count, Self::TableFilter],
            Self::Processor => &[Self::Headers, Self::PartitionedSink, Self::RepartitionInto],
            Self::TableLookup => &[
                Self::InnerLookup,
                Self::GlobalLookup,
                Self::InnerGlobalLookup,
                Self::VersionedLookup,
                Self::TopicLookup,
            ],
            Self::TableJoin => &[Self::InnerTableJoin, Self::OuterTableJoin],
            Self::Regroup => &[Self::RegroupCount],
            Self::Hopping => &[Self::HoppingCount],
            Self::ForeignKeyJoin => &[Self::LeftForeignKeyJoin],
            _ => &[],
        };
        [&[self][..], others].concat()
    }

    /// Whether one input record can have several results.
    pub(super) fn fans_out(self) -> bool {
        matches!(
            self,
            Self::FlatMap
                | Self::Regroup
                | Self::WindowJoin
                | Self::Hopping
                | Self::ForeignKeyJoin
                | Self::LeftForeignKeyJoin
                | Self::FlatMapKeys
                | Self::RegroupCount
                | Self::HoppingCount
        )
    }

    pub(super) fn uses_watermarks(self) -> bool {
        matches!(self, Self::WatermarkWindows | Self::ChainedWindows)
    }

    /// Whether a restart changes the results, because timers start anew, as in Kafka Streams.
    pub(super) fn restarts_timers(self) -> bool {
        matches!(self, Self::StreamTimer | Self::TwoTimers)
    }

    /// Whether the stage writes its side topic, and reads it back.
    fn writes_side(self) -> bool {
        matches!(self, Self::PartitionedSink | Self::RepartitionInto)
    }

    /// Whether the stage's side topic can have no other reader.
    fn has_own_topic(self) -> bool {
        self.writes_side()
            || matches!(
                self,
                Self::GlobalLookup
                    | Self::InnerGlobalLookup
                    | Self::TopicLookup
                    | Self::PatternMerge
                    | Self::ExtractedMerge
            )
    }

    fn has_side_input(self) -> bool {
        matches!(
            self,
            Self::Merge
                | Self::TableLookup
                | Self::TableJoin
                | Self::WindowJoin
                | Self::Cogroup
                | Self::ForeignKeyJoin
                | Self::OuterJoin
                | Self::InnerLookup
                | Self::GlobalLookup
                | Self::VersionedLookup
                | Self::InnerTableJoin
                | Self::OuterTableJoin
                | Self::LeftForeignKeyJoin
                | Self::CogroupWindows
                | Self::CogroupSessions
                | Self::LeftJoin
                | Self::InnerGlobalLookup
                | Self::TopicLookup
                | Self::PatternMerge
                | Self::ExtractedMerge
        )
    }
}

/// An input record: its topic, key, value and timestamp.
pub(super) type Input = (String, String, i64, i64);

/// One to three untimed stages, and then a timed one.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) stages: Vec<Stage>,
    /// Whether all stages read the same side topic. A record then takes several paths, in an order
    /// that Kafka Streams does not define.
    pub(super) shares_side: bool,
    /// The start of every topic's and store's name.
    pub(super) prefix: String,
}

impl Plan {
    /// Draws a plan in which no stage follows one that fans out, unless `may_follow` allows it.
    pub(super) fn draw(random: &mut Random, may_follow: fn(Stage) -> bool) -> Self {
        let mut stages: Vec<Stage> = Vec::new();
        for _ in 0..=random.below(3) {
            let stage = pick(random, &UNTIMED);
            if may_follow(stage) || !stages.iter().any(|earlier| earlier.fans_out()) {
                stages.push(stage);
            }
        }
        stages.push(pick(random, &TIMED));
        Self { stages, shares_side: false, prefix: String::new() }
    }

    /// Replaces each untimed stage with one of its variants, and the last with any timed stage that
    /// `may_end` allows.
    pub(super) fn varied(mut self, random: &mut Random, may_end: fn(Stage) -> bool) -> Self {
        let timed: Vec<Stage> =
            TIMED.into_iter().chain(OTHER_TIMED).filter(|stage| may_end(*stage)).collect();
        let last = pick(random, &timed);

        self.stages.pop();
        if last.uses_watermarks() {
            // A topology with watermarks cannot have these.
            self.stages.retain(|it| !matches!(it, Stage::WindowJoin | Stage::ForeignKeyJoin));
        }
        let stages = self.stages.iter().map(|stage| pick(random, &stage.variants()));
        let stages = stages.chain([last]).collect();
        Self { stages, ..self }
    }

    pub(super) fn last(&self) -> Stage {
        *self.stages.last().expect("a timed stage")
    }

    pub(super) fn name(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    pub(super) fn side_topic(&self, index: usize) -> String {
        if self.shares_side && !self.stages[index].has_own_topic() {
            return self.name(SHARED_SIDE);
        }
        self.name(&format!("side-{index}"))
    }

    /// The input topics, of which the first is the main one.
    pub(super) fn inputs(&self) -> Vec<String> {
        let mut topics = vec![self.name("numbers")];
        topics.extend(self.side_topics(Stage::has_side_input));
        topics.dedup();
        topics
    }

    /// The input topics, and those that the topology both writes and reads.
    pub(super) fn read_topics(&self) -> Vec<String> {
        let mut topics = self.inputs();
        topics.extend(self.side_topics(Stage::writes_side));
        topics
    }

    fn side_topics(&self, select: fn(Stage) -> bool) -> Vec<String> {
        let stages = self.stages.iter().enumerate().filter(|(_, stage)| select(**stage));
        stages.map(|(index, _)| self.side_topic(index)).collect()
    }

    /// Returns `count` records, 2 ms apart from `start_ms` on. A third are up to `late_ms` late.
    pub(super) fn records(
        &self,
        random: &mut Random,
        count: i64,
        (start_ms, late_ms): (i64, u64),
    ) -> Vec<Input> {
        let topics = self.inputs();
        let extracted = self.side_topics(|stage| stage == Stage::ExtractedMerge);
        let record = |step: i64| {
            let topic =
                if random.below(3) == 0 { topics[0].clone() } else { pick(random, &topics) };
            let key = key_of(random.below(5).cast_signed());
            let late = if random.below(3) == 0 { random.below(late_ms + 1) } else { 0 };
            let value = random.below(20).cast_signed();
            let time = start_ms + 2 * step - late.cast_signed();
            if extracted.contains(&topic) {
                (topic, key, time, 0)
            } else {
                (topic, key, value, time)
            }
        };
        (0..count).map(record).collect()
    }

    pub(super) fn add_to(&self, topology: &Topology) {
        if self.stages.contains(&Stage::TryMap) {
            topology.on_error(|reason, _| {
                if reason == SKIPPED { ErrorResponse::Skip } else { ErrorResponse::DeadLetter }
            });
        }
        if self.last().uses_watermarks() {
            topology.use_watermarks(IDLE_TIMEOUT);
            topology.chain_windows();
        }

        let shared = self.name(SHARED_SIDE);
        let shared =
            self.inputs().contains(&shared).then(|| topology.stream::<String, i64>(&shared));
        let mut numbers = topology.stream::<String, i64>(&self.name("numbers"));
        for (index, &stage) in self.stages.iter().enumerate() {
            if index + 1 == self.stages.len() {
                numbers.to(&self.name(OUTPUTS[0]));
            }
            let name = self.name(&format!("stage-{index}"));
            let topic = self.side_topic(index);
            if stage == Stage::ForgetAfter {
                topology.forget_after(&name, SIZE);
            }

            if matches!(stage, Stage::DynamicSink | Stage::TimeWindowedSink) {
                apply_sink(stage, &name, &numbers, self.name(OUTPUTS[1]));
                return;
            }
            numbers = if stage.has_own_topic() {
                apply_with_topic(stage, &name, &numbers, (topology, topic.as_str()))
            } else {
                let has_own = stage.has_side_input() && !self.shares_side;
                let own = has_own.then(|| topology.stream::<String, i64>(&topic));
                apply(stage, &name, &numbers, own.as_ref().or(shared.as_ref()))
            };
        }
        numbers.to(&self.name(OUTPUTS[1]));
    }

    /// Reads the topics [`OUTPUTS`].
    pub(super) fn outputs(&self, driver: &mut TestDriver) -> [Output; 2] {
        let untimed: Output = driver.topic(&self.name(OUTPUTS[0])).read();
        let topic = self.name(OUTPUTS[1]);
        if self.last() == Stage::TimeWindowedSink {
            let records = driver.topic::<Bytes, i64>(&topic).read().into_iter();
            let timed = records.map(|(key, sum, time)| (format!("{key:x}"), sum, time));
            return [untimed, timed.collect()];
        }

        let mut timed: Output = driver.topic(&topic).read();
        if self.last() == Stage::DynamicSink {
            timed.extend(driver.topic::<String, i64>(&format!("{topic}-odd")).read());
        }
        if self.last().uses_watermarks() {
            // Partitions and restarts may change when a window closes, but not its result.
            timed.sort();
        }
        [untimed, timed]
    }
}

fn pick<T: Clone>(random: &mut Random, choices: &[T]) -> T {
    choices[usize::try_from(random.below(choices.len() as u64)).expect("an index")].clone()
}
