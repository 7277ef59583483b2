//! Random topologies and their input. `tests/java/GeneratedTopologies.java` has the same stages.
//!
//! Every stage maps a `Stream<String, i64>` to another, so each operator is compiled once.

use crate::kafka_streams_parity::Random;
use keld_streams::{
    BatchOutput, Context, JoinWindows, ProcessError, Processor, Record, Sessions, Stream, Table,
    Topology, Windowed, Windows,
};
use std::time::Duration;

type Numbers<'t> = Stream<'t, String, i64>;

pub(super) const SIZE: Duration = Duration::from_millis(10);
pub(super) const GRACE: Duration = Duration::from_millis(4);
pub(super) const JOIN: JoinWindows = JoinWindows { before: GRACE, after: GRACE, grace: GRACE };

/// The topics with the results before and after the last stage.
pub(super) const OUTPUTS: [&str; 2] = ["untimed", "timed"];

const SHARED_SIDE: &str = "side";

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

impl Stage {
    /// The stages that can take the place of this one, because they fan out and depend on stream
    /// time in the same way.
    fn variants(self) -> Vec<Self> {
        let others: &[Self] = match self {
            Self::Filter => &[Self::Branch],
            Self::Rekey => &[Self::Batches],
            Self::Reduce => &[Self::Count, Self::TableFilter],
            Self::TableLookup => &[Self::InnerLookup, Self::GlobalLookup, Self::VersionedLookup],
            Self::TableJoin => &[Self::InnerTableJoin, Self::OuterTableJoin],
            Self::ForeignKeyJoin => &[Self::LeftForeignKeyJoin],
            Self::Suppress => &[Self::SuppressBounded],
            Self::OnClose => &[Self::CogroupWindows],
            Self::Sessions => &[Self::SessionsOnClose, Self::CogroupSessions],
            Self::Sliding => &[Self::SlidingOnClose],
            Self::OuterJoin => &[Self::LeftJoin],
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

    /// Replaces each stage with one of its variants, or with itself.
    pub(super) fn varied(self, random: &mut Random) -> Self {
        let stages = self.stages.iter().map(|stage| pick(random, &stage.variants())).collect();
        Self { stages, ..self }
    }

    pub(super) fn name(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    pub(super) fn side_topic(&self, index: usize) -> String {
        // The topic of a global table can have no other reader.
        if self.shares_side && self.stages[index] != Stage::GlobalLookup {
            return self.name(SHARED_SIDE);
        }
        self.name(&format!("side-{index}"))
    }

    /// The input topics, of which the first is the main one.
    pub(super) fn inputs(&self) -> Vec<String> {
        let stages = self.stages.iter().enumerate().filter(|(_, stage)| stage.has_side_input());
        let mut topics = vec![self.name("numbers")];
        topics.extend(stages.map(|(index, _)| self.side_topic(index)));
        topics.dedup();
        topics
    }

    /// Returns `count` records, 2 ms apart from `start_ms` on. A third are up to `late_ms` late.
    pub(super) fn records(
        &self,
        random: &mut Random,
        count: i64,
        (start_ms, late_ms): (i64, u64),
    ) -> Vec<Input> {
        let topics = self.inputs();
        let record = |step: i64| {
            let topic =
                if random.below(3) == 0 { topics[0].clone() } else { pick(random, &topics) };
            let key = key_of(random.below(5).cast_signed());
            let late = if random.below(3) == 0 { random.below(late_ms + 1) } else { 0 };
            (topic, key, random.below(20).cast_signed(), start_ms + 2 * step - late.cast_signed())
        };
        (0..count).map(record).collect()
    }

    pub(super) fn add_to(&self, topology: &Topology) {
        let shared = self.name(SHARED_SIDE);
        let shared =
            self.inputs().contains(&shared).then(|| topology.stream::<String, i64>(&shared));
        let mut numbers = topology.stream::<String, i64>(&self.name("numbers"));
        for (index, stage) in self.stages.iter().enumerate() {
            if index + 1 == self.stages.len() {
                numbers.to(&self.name(OUTPUTS[0]));
            }
            if *stage == Stage::GlobalLookup {
                let rows = topology.global_table::<String, i64>(&self.side_topic(index));
                let sum = |_: &String, number: &i64, row: Option<&i64>| number + row.unwrap_or(&0);
                numbers = numbers.left_join_global(&rows, |_, number| key_of(*number), sum);
                continue;
            }

            let has_own = stage.has_side_input() && !self.shares_side;
            let own = has_own.then(|| topology.stream::<String, i64>(&self.side_topic(index)));
            let name = self.name(&format!("stage-{index}"));
            numbers = apply(*stage, &name, &numbers, own.as_ref().or(shared.as_ref()));
        }
        numbers.to(&self.name(OUTPUTS[1]));
    }
}

fn pick<T: Clone>(random: &mut Random, choices: &[T]) -> T {
    choices[usize::try_from(random.below(choices.len() as u64)).expect("an index")].clone()
}

/// Emits the difference from the key's previous value.
pub(super) struct Differences;

impl Processor for Differences {
    type Key = String;
    type Value = i64;
    type StateKey = String;
    type StateValue = i64;
    type OutKey = String;
    type OutValue = i64;

    fn process(
        &self,
        record: Record<'_, String, i64>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let difference = record.value - context.get(record.key)?.unwrap_or(0);
        context.put(record.key, record.value)?;
        context.forward(Record { value: &difference, ..record })
    }
}

fn key_of(number: i64) -> String {
    format!("key-{}", number.rem_euclid(5))
}

pub(super) fn add(sum: &mut i64, number: &i64) {
    *sum += number;
}

fn updates<'t>(table: &Table<'t, String, i64>) -> Numbers<'t> {
    table.to_stream().map_values(|_, value| value.unwrap_or(-1))
}

pub(super) fn window_updates<'t>(table: &Table<'t, Windowed<String>, i64>) -> Numbers<'t> {
    table.to_stream().map(|key, sum| (key.key.clone(), sum.unwrap_or(-1) + 100 * key.window.start))
}

fn apply<'t>(
    stage: Stage,
    name: &str,
    input: &Numbers<'t>,
    side: Option<&Numbers<'t>>,
) -> Numbers<'t> {
    let other = || side.expect("the stage has a side input");
    let rows = || other().to_table(&format!("{name}-rows"));
    let sums = || input.group_by_key().reduce(&format!("{name}-sums"), add);
    let windowed = |windows: Windows| input.group_by_key().windowed(windows);
    let tumbling = Windows::Tumbling { size: SIZE, grace: GRACE };
    let sessions = Sessions { gap: GRACE, grace: GRACE };
    let sliding = Windows::Sliding { difference: SIZE, grace: GRACE };
    let cogrouped = || {
        let both = input.group_by_key().cogroup(|_, number, sum: &mut i64| *sum += number);
        both.cogroup(&other().group_by_key(), |_, number, sum| *sum -= number)
    };
    let held = format!("{name}-held");
    match stage {
        Stage::Filter => input.filter(|_, number| number % 7 != 0),
        Stage::Rekey => input.select_key(|_, number| key_of(*number)),
        Stage::FlatMap => input.flat_map_values(|_, number| [*number, number + 1]),
        Stage::Merge => input.merge(other()),
        Stage::Reduce => updates(&sums()),
        Stage::Processor => input.repartition(name).process(name, Differences),
        Stage::TableLookup => {
            input.left_join_table(name, &rows(), |_, number, row| number + row.unwrap_or(&0))
        }
        Stage::TableJoin => {
            updates(&sums().left_join(&rows(), |_, sum, row| sum - row.unwrap_or(&0)))
        }
        Stage::Regroup => {
            let regrouped = sums().group_by(|_, sum| (key_of(*sum), *sum));
            updates(&regrouped.reduce(name, add, |sum, number| *sum -= number))
        }
        Stage::WindowJoin => input.join(name, other(), JOIN, |_, left, right| left + right),
        Stage::Hopping => {
            let windows = Windows::Hopping { size: SIZE, advance: SIZE / 2, grace: SIZE };
            window_updates(&windowed(windows).reduce(name, add))
        }
        Stage::Cogroup => updates(&cogrouped().aggregate(name, || 0)),
        Stage::ForeignKeyJoin => {
            updates(&sums().join_by(name, |_, sum| key_of(*sum), &rows(), |_, sum, row| sum + row))
        }
        Stage::Suppress => updates(&sums().suppress(&held, SIZE)),
        Stage::SuppressUntilClosed => {
            window_updates(&windowed(tumbling).reduce(name, add).suppress_until_closed(&held))
        }
        Stage::OnClose => window_updates(&windowed(tumbling).on_close().reduce(name, add)),
        Stage::Sessions => {
            window_updates(&input.group_by_key().sessions(sessions).reduce(name, add))
        }
        Stage::Sliding => window_updates(&windowed(sliding).reduce(name, add)),
        Stage::OuterJoin => input.outer_join(name, other(), JOIN, |_, left, right| {
            left.unwrap_or(&100) + right.unwrap_or(&200)
        }),
        Stage::Branch => {
            let [even, odd] = input.branch(|_, number| usize::from(number % 2 != 0));
            even.merge(&odd.map_values(|_, number| number + 2))
        }
        Stage::Batches => rekeyed_in_batches(input),
        Stage::Count => {
            let counts = input.group_by(|_, number| key_of(*number)).count(name);
            updates(&counts.map_values(|_, count| count.cast_signed()))
        }
        Stage::TableFilter => updates(&sums().filter(|_, sum| sum % 3 != 0)),
        Stage::InnerLookup => input.join_table(name, &rows(), |_, number, row| number + row),
        Stage::GlobalLookup => unreachable!("it has no side stream"),
        Stage::VersionedLookup => {
            let rows = other().map_values(|_, row| Some(*row));
            let rows = rows.to_versioned_table(&held, Duration::from_hours(24));
            input.join_versioned(name, &rows, |_, number, row| number + row.unwrap_or(&0))
        }
        Stage::InnerTableJoin => updates(&sums().join(&rows(), |_, sum, row| sum - row)),
        Stage::OuterTableJoin => updates(
            &sums().outer_join(&rows(), |_, sum, row| sum.unwrap_or(&100) - row.unwrap_or(&0)),
        ),
        Stage::LeftForeignKeyJoin => {
            let total = |_: &String, sum: &i64, row: Option<&i64>| sum + row.unwrap_or(&0);
            updates(&sums().left_join_by(name, |_, sum| key_of(*sum), &rows(), total))
        }
        Stage::SuppressBounded => updates(&sums().suppress_bounded(&held, SIZE, 2)),
        Stage::CogroupWindows => {
            window_updates(&cogrouped().windowed(tumbling).aggregate(name, || 0))
        }
        Stage::SessionsOnClose => {
            window_updates(&input.group_by_key().sessions(sessions).on_close().reduce(name, add))
        }
        Stage::CogroupSessions => {
            let merge = |_: &String, sum: &mut i64, other: i64| *sum += other;
            window_updates(&cogrouped().sessions(sessions).aggregate(name, || 0, merge))
        }
        Stage::SlidingOnClose => window_updates(&windowed(sliding).on_close().reduce(name, add)),
        Stage::LeftJoin => {
            input.left_join(name, other(), JOIN, |_, left, right| left + right.unwrap_or(&200))
        }
    }
}

fn rekeyed_in_batches<'t>(input: &Numbers<'t>) -> Numbers<'t> {
    input.flat_map_batches(3, |records| {
        let outputs = records.iter().enumerate().map(|(input, record)| BatchOutput {
            input,
            key: key_of(record.value),
            value: record.value,
            timestamp: record.timestamp,
        });
        Ok(outputs.collect())
    })
}
