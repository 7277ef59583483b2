//! The operators of each stage. `tests/java/GeneratedTopologies.java` has those of Kafka Streams.
//!
//! Every stage but a sink maps a `Stream<String, i64>` to another, so each is compiled once.

use super::plan::Stage;
use super::processors::{Differences, Metadata, RecentSums, TimedSums};
use keld_streams::{
    BatchOutput, JoinWindows, Sessions, Stream, Table, Topology, Windowed, Windows,
};
use std::time::Duration;

type Numbers<'t> = Stream<'t, String, i64>;

pub(super) const SIZE_MS: i64 = 10;
pub(super) const SIZE: Duration = Duration::from_millis(SIZE_MS.unsigned_abs());
pub(super) const GRACE: Duration = Duration::from_millis(4);
pub(super) const JOIN: JoinWindows = JoinWindows { before: GRACE, after: GRACE, grace: GRACE };

/// The error of `Stage::TryMap`, which the error handler skips.
pub(super) const SKIPPED: &str = "a multiple of 7";

pub(super) fn key_of(number: i64) -> String {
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

/// Adds a stage that reads `topic` in its own way, or that writes it and reads it back.
pub(super) fn apply_with_topic<'t>(
    stage: Stage,
    name: &str,
    input: &Numbers<'t>,
    (topology, topic): (&'t Topology, &str),
) -> Numbers<'t> {
    let stream = || topology.stream::<String, i64>(topic);
    let global = || topology.global_table::<String, i64>(topic);
    let foreign_key = |_: &String, number: &i64| key_of(*number);
    let sum = |_: &String, number: &i64, row: Option<&i64>| number + row.unwrap_or(&0);
    match stage {
        Stage::GlobalLookup => input.left_join_global(&global(), foreign_key, sum),
        Stage::InnerGlobalLookup => {
            input.join_global(&global(), foreign_key, |_, number, row| number + row)
        }
        Stage::TopicLookup => {
            input.left_join_table(name, &topology.table::<String, i64>(topic), sum)
        }
        Stage::PatternMerge => input.merge(&topology.stream_matching(&format!("{topic}*"))),
        Stage::ExtractedMerge => {
            topology.extract_timestamps(topic, |_: &String, time: &i64| Some(*time));
            input.merge(&stream())
        }
        Stage::PartitionedSink => {
            // Only the partitioner brings the records of a new key to one task.
            let digit = |number: i64| u32::try_from(number.rem_euclid(5)).expect("a digit");
            input.to_partitioned(topic, move |_, number| digit(*number));
            stream().select_key(foreign_key).process(name, Differences)
        }
        Stage::RepartitionInto => {
            input.repartition_into(name, 2).process(name, Differences).to(topic);
            stream()
        }
        _ => unreachable!("{stage:?} has no topic of its own"),
    }
}

/// Adds a sink to `topic`. A dynamic one writes odd numbers to `<topic>-odd`.
pub(super) fn apply_sink(stage: Stage, name: &str, input: &Numbers<'_>, topic: String) {
    if stage == Stage::DynamicSink {
        input.to_dynamic(
            move |_, number| {
                if number % 2 == 0 { topic.clone() } else { format!("{topic}-odd") }
            },
        );
        return;
    }

    let windows = input.group_by_key().windowed(Windows::Tumbling { size: SIZE, grace: GRACE });
    windows.reduce(name, add).to_stream().to_time_windowed(&topic);
}

pub(super) fn apply<'t>(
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
    let hopping = Windows::Hopping { size: SIZE, advance: SIZE / 2, grace: SIZE };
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
        Stage::Hopping => window_updates(&windowed(hopping).reduce(name, add)),
        Stage::Cogroup => updates(&cogrouped().aggregate(name, || 0)),
        Stage::ForeignKeyJoin => {
            updates(&sums().join_by(name, |_, sum| key_of(*sum), &rows(), |_, sum, row| sum + row))
        }
        Stage::Suppress => updates(&sums().suppress(&held, SIZE)),
        Stage::SuppressUntilClosed => {
            window_updates(&windowed(tumbling).reduce(name, add).suppress_until_closed(&held))
        }
        Stage::OnClose | Stage::WatermarkWindows => {
            window_updates(&windowed(tumbling).on_close().reduce(name, add))
        }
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
        Stage::TryMap => input.peek(|_, _| {}).try_map_values(|_, number| {
            if number % 7 == 0 { Err(SKIPPED) } else { Ok(number + 1) }
        }),
        Stage::Map => input.map(|_, number| (key_of(*number), number + 1)),
        Stage::FlatMapKeys => {
            input.flat_map(|_, number| [*number, number + 1].map(|it| (key_of(it), it)))
        }
        Stage::Headers => {
            let moved = input.process(&held, Metadata::ToHeader);
            moved.repartition(name).process(name, Metadata::FromHeader)
        }
        Stage::RegroupCount => {
            let counts = sums().group_by(|_, sum| (key_of(*sum), *sum)).count(name);
            updates(&counts.map_values(|_, count| count.cast_signed()))
        }
        Stage::HoppingCount => window_counts(&windowed(hopping).count(name)),
        Stage::SessionCount => window_counts(&input.group_by_key().sessions(sessions).count(name)),
        Stage::SuppressUntilClosedBounded => {
            let windows = windowed(tumbling).reduce(name, add);
            window_updates(&windows.suppress_until_closed_bounded(&held, 1000))
        }
        Stage::Offsets => input.repartition(name).process(name, Metadata::AddOffset),
        Stage::WindowStore => {
            input.repartition(name).process_with_stores(name, |it| RecentSums::new(it, &held))
        }
        Stage::StreamTimer => input.repartition(name).process(name, TimedSums::StreamTime),
        Stage::TwoTimers => {
            input.repartition(name).process(name, TimedSums::StreamTimeAndWallClock)
        }
        Stage::PeriodTimer => input
            .repartition(name)
            .process_with_stores(name, |it| TimedSums::OncePerPeriod(it.key_value(&held))),
        Stage::ChainedWindows => {
            let first = window_updates(&windowed(tumbling).on_close().reduce(name, add));
            let longer = Windows::Tumbling { size: 2 * SIZE, grace: 2 * SIZE };
            window_updates(&first.group_by_key().windowed(longer).on_close().reduce(&held, add))
        }
        Stage::ForgetAfter => updates(&input.group_by_key().reduce(name, add)),
        Stage::GlobalLookup
        | Stage::InnerGlobalLookup
        | Stage::TopicLookup
        | Stage::PatternMerge
        | Stage::ExtractedMerge
        | Stage::PartitionedSink
        | Stage::RepartitionInto
        | Stage::DynamicSink
        | Stage::TimeWindowedSink => unreachable!("{stage:?} needs a topic"),
    }
}

fn window_counts<'t>(table: &Table<'t, Windowed<String>, u64>) -> Numbers<'t> {
    window_updates(&table.map_values(|_, count| count.cast_signed()))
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
