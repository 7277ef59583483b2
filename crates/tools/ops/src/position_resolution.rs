//! Resolves the position of `group reset --to` and `topic trim --to` to an offset in each partition,
//! and reports how it was understood.

use std::collections::BTreeMap;

use keld_client::{Admin, OffsetSpec};
use keld_types::{IsolationLevel, TopicPartition};

use crate::command_error::Failure;
use crate::kafka_error_messages::kafka_message;
use crate::start_positions::{Start, out_of_range, within};
use crate::time_spec;

/// The smallest number that may be a time in epoch seconds. Smaller ones were before 2001.
const EPOCH_SECONDS_MIN: i64 = 1_000_000_000;

/// How far ahead a time may be and still count as now, because clocks differ.
const CLOCK_SKEW_MAX_MS: i64 = 60_000;

type Offsets = BTreeMap<TopicPartition, i64>;

/// A position, as an offset in each partition.
#[derive(Debug)]
pub(crate) struct ResolvedPosition {
    pub(crate) offsets: Offsets,
    /// The log start offsets.
    pub(crate) starts: Offsets,
    /// The time that the position stands for, and warnings about it.
    pub(crate) notes: Vec<String>,
    /// Why the position is after the end of every partition, if it is.
    pub(crate) beyond_end: Option<String>,
}

/// Resolves `text`. Fails if a partition is unavailable, so that none is silently left out.
pub(crate) async fn resolve(
    admin: &Admin,
    partitions: &[TopicPartition],
    text: &str,
) -> Result<ResolvedPosition, Failure> {
    let now_ms = admin.client().env().clock.wall_ms();
    let now = time_spec::now(now_ms);
    if text == "stored" {
        return Err(Failure::usage("`stored` is not a valid target: use earliest or latest"));
    }
    let position = Start::parse(text, &now)?;

    let starts = list_offsets(admin, partitions, OffsetSpec::Earliest).await?;
    let mut offsets = list_offsets(admin, partitions, OffsetSpec::Latest).await?;
    let mut notes = Vec::new();
    let mut beyond_end = None;
    match position {
        Start::End => {}
        Start::Beginning => offsets.clone_from(&starts),
        Start::At(number) | Start::FromEnd(number) => {
            let highest = offsets.values().copied().max().unwrap_or(0);
            if number > highest {
                let reason = format!("offset {number} is after the highest end offset, {highest}");
                if number >= EPOCH_SECONDS_MIN {
                    return Err(Failure::failed(reason).with_hint(
                        "nothing was changed; write a time in epoch milliseconds as s@MILLISECONDS",
                    ));
                }
                beyond_end = Some(reason);
            }
            if text.starts_with('+') {
                notes.push(format!("warning: `{text}` is offset {number}, not a step forward"));
            }
            if number >= 0 {
                let bounds = offsets.iter().zip(starts.values());
                let bounds = bounds.map(|((partition, end), start)| (partition, (*start, *end)));
                notes.extend(out_of_range(number, bounds));
            }
            for (end, start) in offsets.values_mut().zip(starts.values()) {
                *end = within(number, (*start, *end));
            }
        }
        Start::Timestamp(ms) => {
            // In ListOffsets, negative times select other offsets, such as the end.
            let ms = ms.max(0);
            let time = time_spec::shown(ms, &now);
            let mut found = list_offsets(admin, partitions, OffsetSpec::Timestamp(ms)).await?;
            found.retain(|_, offset| *offset >= 0);
            if found.is_empty() && ms > now_ms.saturating_add(CLOCK_SKEW_MAX_MS) {
                let reason = format!("`{text}` is in the future");
                notes.push(format!("warning: {reason}; the end offsets are used instead"));
                beyond_end = Some(reason);
            } else {
                notes.push(format!("`{text}` is {time}"));
            }
            offsets.extend(found);
        }
    }
    Ok(ResolvedPosition { offsets, starts, notes, beyond_end })
}

async fn list_offsets(
    admin: &Admin,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> Result<Offsets, Failure> {
    let wanted: BTreeMap<_, _> = partitions.iter().map(|it| (it.clone(), spec)).collect();
    let found = admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await?;
    let offset_of = |partition: TopicPartition| {
        let cause = match found.get(&partition) {
            Some(Ok(listed)) => return Ok((partition, listed.offset.get())),
            Some(Err(error)) => kafka_message(error),
            None => "the broker's response omits it".to_owned(),
        };
        Err(Failure::failed(format!("cannot list the offsets of {partition}: {cause}"))
            .with_hint("nothing was changed; see `keld cluster health`"))
    };
    wanted.into_keys().map(offset_of).collect()
}
