//! Looks up a frontier with the end offsets that cover it, and decides which records precede it.

use crate::application::changelog_reader;
use crate::application::instance_state::Process;
use crate::boundary::{Frontier, unit_of};
use crate::topology_graph::Topic;
use keld_client::{Client, ConsumerRecord};
use keld_types::{IsolationLevel, Offset, TopicPartition};
use std::collections::BTreeMap;

pub(super) type Offsets = BTreeMap<TopicPartition, Offset>;

/// A frontier, and where to find its records.
#[derive(Debug)]
pub(super) struct Cut {
    pub(super) frontier: Frontier,
    /// Every record before the frontier is below these offsets.
    ends: Offsets,
    /// The consumer's positions before the lookup.
    seen: Offsets,
}

/// The next record of a partition, as far as a cut is concerned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Head {
    /// The consumer has yet to fetch it.
    Unknown,
    /// It precedes the frontier, and has this unit.
    Before(Option<i64>),
    /// The partition has no further record before the frontier.
    End,
}

impl Cut {
    /// The first cut of a task's owner also covers the repartition topics, in which a run without
    /// boundaries may have left records.
    pub(super) async fn find(
        client: &Client,
        process: &Process,
        seen: Offsets,
        run: u64,
        is_first: bool,
    ) -> Option<Self> {
        let layout = &process.layout;
        let frontier = (layout.plan.boundaries.as_ref()?.find)(run).await?;

        // A commit reaches its partitions at different times, so only the high watermark is sure
        // to cover a complete unit. In other inputs, nothing needs to wait for an open transaction.
        let mut written = Vec::new();
        let mut stable = Vec::new();
        for reader in &layout.subtopologies {
            for (topic, partition) in (0..reader.partitions).flat_map(|it| reader.inputs(it)) {
                match topic {
                    Topic::Repartition(_) => written.extend(is_first.then_some(partition)),
                    _ if frontier.limits.contains_key(&partition.topic) => written.push(partition),
                    Topic::External(_) => stable.push(partition),
                }
            }
        }

        let mut ends = Offsets::new();
        for (partitions, isolation) in
            [(written, IsolationLevel::ReadUncommitted), (stable, IsolationLevel::ReadCommitted)]
        {
            if !partitions.is_empty() {
                let listed =
                    changelog_reader::ends(client, partitions.into_iter(), isolation).await;
                let listed = listed.inspect_err(|error| {
                    tracing::warn!(%error, "results wait: cannot look up the end offsets");
                });
                ends.extend(listed.ok()?);
            }
        }
        Some(Self { frontier, ends, seen })
    }

    /// Returns a function that classifies the first queued record of `partition`. `position` is the
    /// consumer's, and `step` limits the units further than the frontier does.
    pub(super) fn heads(
        &self,
        partition: &TopicPartition,
        position: Option<Offset>,
        step: Option<i64>,
    ) -> impl Fn(Option<&ConsumerRecord>) -> Head + use<> {
        let end = self.ends.get(partition).copied().unwrap_or(Offset::ZERO);
        let seen = self.seen.get(partition).copied().unwrap_or(Offset::ZERO);
        let limit = self.frontier.limits.get(&partition.topic).copied();

        move |record| {
            let Some(record) = record else {
                let is_read = position.unwrap_or(Offset::ZERO) >= end;
                return if is_read { Head::End } else { Head::Unknown };
            };
            if record.offset >= end {
                return Head::End;
            }
            let Some(limit) = limit else { return Head::Before(None) };

            match unit_of(&record.headers) {
                Some(unit) if unit > limit.newest && record.offset < seen => Head::Before(None),
                Some(unit) if unit >= step.unwrap_or(limit.open) => Head::End,
                unit => Head::Before(unit),
            }
        }
    }
}
