//! Finds and stores the records that a pipe has lost, and decides whether it must stop before them
//! (`docs/design/retention-holds.md#gaps`).
//!
//! `input_guard` applies that to a consumer. `input_monitor` reports a gap, and asks the topic's source
//! for a snapshot.

mod recreated_topics;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use keld_client::{Admin, Client, OffsetSpec, SharedLog};
use keld_pipes::change_event::SnapshotMark;
use keld_pipes::postgres_upsert::source_key;
use keld_pipes::{Change, GapCause, InputGap, InputStart, InputStarts, Item, PipeProgress};
use keld_transport::timer;
use keld_types::{Offset, TopicId, TopicName, TopicPartition};

use crate::config_store::{PipeStore, StoreError};
use crate::input_tables::InputTables;
use crate::pipe_context::{PipeContext, consumed_item, group_id};
use crate::pipe_error::PipeError;
use crate::sink_progress::list_offsets;

/// The fetch size with which to look at the records after a gap.
const PROBE_BYTES: i32 = 64 << 10;

/// How long a pipe waits for the start offsets of a new topic. An offline partition must not stop its
/// others.
const STARTS_TIMEOUT: Duration = Duration::from_secs(15);

/// An input topic as this attempt of the pipe last saw it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SeenTopic {
    id: TopicId,
    /// Whether this node has committed all records that it knows its partitions to have.
    pub(crate) is_drained: bool,
}

/// The gaps of one attempt of a pipe. An acceptance restarts the pipe, so they only grow.
pub(crate) struct GapRecorder<'a> {
    job: &'a PipeContext,
    store: PipeStore,
    gaps: BTreeMap<String, InputGap>,
    progress: PipeProgress,
    pub(crate) seen: BTreeMap<TopicName, SeenTopic>,
}

/// Stores that compaction removes tombstones among the `offsets` that `pipe` has not read.
pub async fn record_lost_tombstones(
    client: &Client,
    pipe: &str,
    partition: &TopicPartition,
    offsets: Range<Offset>,
) -> Result<(), StoreError> {
    let topic = partition.topic.to_string();
    let table = Box::pin(InputTables::default().current(client, &topic)).await?;
    let gap = InputGap {
        topic_id: client.topic(&partition.topic, false).await?.id.to_string(),
        offsets: [(partition.partition.get(), (offsets.start.get(), offsets.end.get()))].into(),
        snapshot: table.map(|it| it.captured.snapshot),
        cause: GapCause::Compaction,
    };
    PipeStore::without_statuses(client)
        .note(&Change::Gap { pipe: pipe.to_owned(), topic, gap })
        .await
}

/// Says how the user lets the pipe pass a gap in `topic`.
pub(crate) fn acceptance_advice(job: &PipeContext, topic: &str) -> String {
    match job.is_standalone {
        true => format!(
            "to accept that, stop the pipe and run `keld group reset {} {topic} --to earliest --execute`",
            group_id(&job.pipe)
        ),
        false => format!("to accept that, run `keld pipe resume {} --accept-gaps`", job.pipe.name),
    }
}

impl<'a> GapRecorder<'a> {
    pub(crate) fn new(job: &'a PipeContext) -> Self {
        Self {
            job,
            store: PipeStore::without_statuses(&job.worker.client),
            gaps: BTreeMap::new(),
            progress: PipeProgress::default(),
            seen: BTreeMap::new(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.gaps.is_empty() && self.job.report.gaps().is_empty()
    }

    /// Why the pipe must not read `partition` from `position` on, if it must not.
    pub(crate) fn obstacle(&self, partition: &TopicPartition, position: Offset) -> Option<String> {
        let (topic, index) = (partition.topic.as_str(), partition.partition.get());
        let stops = |gap: &&InputGap| {
            let is_repaired = gap.snapshot.is_some() && self.job.pipe.writes_copies();
            let is_of_topic = |seen: &SeenTopic| seen.id.to_string() == gap.topic_id;
            !is_repaired
                && gap.is_ahead_of(index, position.get())
                && self.seen.get(&partition.topic).is_none_or(is_of_topic)
        };

        // A broker or an erasure can have stored a gap since.
        let reported = self.job.report.gaps();
        let gap = self.gaps.get(topic).into_iter().chain(reported.get(topic)).find(stops)?;
        Some(format!("{}: {}", gap.describe(topic), acceptance_advice(self.job, topic)))
    }

    /// Reads the stored starts, gaps and acceptances. The cluster has only starts for `keld pipe run`,
    /// whose user need not have access to them.
    async fn catch_up(&mut self) -> Result<(), PipeError> {
        match Box::pin(self.store.catch_up(Duration::ZERO)).await {
            Err(error) if !(self.job.is_standalone && error.is_topic_denied()) => {
                return Err(error.into());
            }
            _ => {}
        }
        if !self.job.is_standalone {
            let (state, name) = (self.store.state(), &self.job.pipe.name);
            self.gaps = state.gaps.get(name).cloned().unwrap_or_default();
            self.progress = state.progress_of(name);
        }
        Ok(())
    }

    /// Checks the topics of `partitions`, before the pipe reads them. `are_rewound` means that the
    /// consumer has seen them recreated.
    ///
    /// Returns the offset from which the pipe needs each partition that has no committed one. A
    /// partition that is not in the result starts at its earliest record.
    pub(crate) async fn check_topics(
        &mut self,
        partitions: &[TopicPartition],
        are_rewound: bool,
    ) -> Result<BTreeMap<TopicPartition, Offset>, PipeError> {
        let PipeContext { worker, pipe, tables, .. } = self.job;
        let mut names: Vec<TopicName> = partitions.iter().map(|it| it.topic.clone()).collect();
        names.sort();
        names.dedup();
        self.catch_up().await?;
        if pipe.writes_copies() {
            tables.refresh_if_allowed(&worker.client).await?;
        }
        let metadata = worker.client.refresh_topics(names.clone(), false).await?;
        let admin = Admin::new(worker.client.clone());
        let committed = admin.list_group_offsets(&group_id(pipe), None).await?;

        let stored = self.store.state().starts.get(&pipe.name).cloned().unwrap_or_default();
        let mut needed = BTreeMap::new();
        let mut found = InputStarts::new();
        let mut unstarted = Vec::new();
        for name in names {
            let Some(topic) = metadata.topics.get(&name) else { continue };
            let seen =
                self.seen.insert(name.clone(), SeenTopic { id: topic.id, is_drained: false });
            let all = topic.partitions.iter().map(|it| TopicPartition::new(name.clone(), it.index));
            let uncommitted: Vec<_> = all.filter(|it| !committed.contains_key(it)).collect();

            // A copy needs a captured table from offset 0, and a snapshot repairs its recreation.
            if pipe.writes_copies() && tables.known(name.as_str()).is_some() {
                needed.extend(uncommitted.into_iter().map(|it| (it, Offset::ZERO)));
                continue;
            }

            // A restore, a cutover and an undelete change the ID too, but keep the committed offsets.
            let known = stored.get(name.as_str());
            let stored_id = known.and_then(|it| it.topic_id.parse().ok()).map(TopicId::new);
            let earlier = seen.map(|it| it.id).or(stored_id);
            let is_unread = are_rewound || uncommitted.len() == topic.partitions.len();
            let deleted =
                earlier.filter(|id| is_unread && *id != topic.id && !topic.id.continues(*id));
            let new = InputStart { topic_id: topic.id.to_string(), offsets: BTreeMap::new() };
            if let Some(deleted) = deleted {
                let is_drained = seen.is_some_and(|it| it.is_drained);
                Box::pin(self.check_recreation(&name, (deleted, &new.topic_id), is_drained))
                    .await?;
                needed.extend(uncommitted.into_iter().map(|it| (it, Offset::ZERO)));
                // `keld pipe run` stores no gap, so its next run must find the recreation again.
                if self.job.is_standalone && self.gaps.contains_key(name.as_str()) {
                    continue;
                }
            } else if let Some(known) =
                known.filter(|it| it.topic_id == new.topic_id && !self.job.is_standalone)
            {
                needed.extend(uncommitted.into_iter().map(|partition| {
                    let start = known.offsets.get(&partition.partition.get());
                    (partition, Offset::new(start.copied().unwrap_or(0)))
                }));
                continue;
            } else {
                unstarted.extend(uncommitted);
            }
            found.insert(name.to_string(), new);
        }

        // The starts are stored last, so that an interrupted check finds a recreation again.
        Box::pin(self.add_first_offsets(&mut found, &mut needed, unstarted)).await?;
        if self.job.is_standalone {
            let change = Change::StandaloneStarts(pipe.name.clone(), found);
            if let Err(error) = self.store.note(&change).await {
                tracing::debug!(pipe = pipe.name, %error, "cannot store the IDs of the inputs");
            }
        } else if !found.is_empty() {
            let change = Change::Starts(pipe.name.clone(), found);
            self.store.note(&change).await.map_err(PipeError::unavailable)?;
        }
        needed.retain(|partition, _| partitions.contains(partition));
        Ok(needed)
    }

    /// Adds where the pipe begins in the `unstarted` partitions of the topics in `found`. That is the
    /// earliest record, but a copy of change events needs them all.
    async fn add_first_offsets(
        &self,
        found: &mut InputStarts,
        needed: &mut BTreeMap<TopicPartition, Offset>,
        unstarted: Vec<TopicPartition>,
    ) -> Result<(), PipeError> {
        let PipeContext { worker, pipe, .. } = self.job;
        let clock = &*worker.env.clock;
        let listing = list_offsets(&worker.client, unstarted.clone(), OffsetSpec::Earliest);
        let listed = timer::until(clock, clock.monotonic() + STARTS_TIMEOUT, listing).await;
        let listed =
            listed.map_err(|_| PipeError::unavailable("timed out listing the input's offsets"));
        let starts = match listed.and_then(|it| it.map_err(PipeError::from)) {
            Ok(starts) => starts,
            Err(error) if pipe.writes_copies() => return Err(error),
            Err(error) => {
                self.job.log_failure(&error, "cannot store where the pipe begins");
                found.retain(|topic, _| unstarted.iter().all(|it| it.topic.as_str() != topic));
                return Ok(());
            }
        };

        for (partition, start) in starts.into_iter().filter(|(_, start)| *start > Offset::ZERO) {
            if pipe.writes_copies() && self.has_changes(&partition, start).await? {
                needed.insert(partition, Offset::ZERO);
            } else if let Some(topic) = found.get_mut(partition.topic.as_str()) {
                topic.offsets.insert(partition.partition.get(), start.get());
            }
        }
        Ok(())
    }

    async fn has_changes(
        &self,
        partition: &TopicPartition,
        start: Offset,
    ) -> Result<bool, PipeError> {
        let items = self.first_items(partition, start).await?;
        Ok(items.iter().any(|item| source_key(item).is_some()))
    }

    /// Whether a source can make up for a gap in `partition`.
    pub(crate) async fn is_repairable(
        &self,
        partition: &TopicPartition,
    ) -> Result<bool, PipeError> {
        Ok(self.job.pipe.writes_copies() && self.newest_snapshot(partition).await?.is_some())
    }

    /// Stores the `missed` offsets, unless there are none or the user has accepted them.
    pub(crate) async fn record(
        &mut self,
        partition: &TopicPartition,
        missed: Range<Offset>,
    ) -> Result<(), PipeError> {
        if missed.is_empty() {
            return Ok(());
        }

        let PipeContext { worker, pipe, .. } = self.job;
        let snapshot = self.newest_snapshot(partition).await?;
        if let Some(snapshot) = snapshot.filter(|_| pipe.writes_copies()) {
            // The topic may still have a whole snapshot after the gap.
            let items = self.first_items(partition, missed.end).await?;
            if items.first().is_some_and(|it| {
                SnapshotMark::of(&it.headers).is_replaced_by(snapshot, it.timestamp_ms)
            }) {
                return Ok(());
            }
        }

        let topic = partition.topic.to_string();
        let topic_id = worker.client.topic(&partition.topic, false).await?.id.to_string();
        let index = partition.partition.get();
        self.catch_up().await?;
        let is_repairable = snapshot.is_some() && pipe.writes_copies();
        if !is_repairable && self.progress.accepts((&topic, &topic_id), index, missed.end.get()) {
            return Ok(());
        }

        let offsets = [(index, (missed.start.get(), missed.end.get()))].into();
        self.store_gap(topic, InputGap { topic_id, offsets, snapshot, cause: GapCause::Deletion })
            .await
    }

    async fn store_gap(&mut self, topic: String, gap: InputGap) -> Result<(), PipeError> {
        let PipeContext { pipe, report, is_standalone, .. } = self.job;
        tracing::warn!(pipe = pipe.name, "{}", gap.describe(&topic));
        if !is_standalone {
            let change =
                Change::Gap { pipe: pipe.name.clone(), topic: topic.clone(), gap: gap.clone() };
            self.store.note(&change).await.map_err(PipeError::unavailable)?;
        }

        self.gaps.entry(topic.clone()).or_default().add(&gap);
        report.gaps().entry(topic).or_default().add(&gap);
        Ok(())
    }

    async fn newest_snapshot(&self, partition: &TopicPartition) -> Result<Option<i64>, PipeError> {
        self.job.tables.refresh_if_allowed(&self.job.worker.client).await?;
        Ok(self.job.tables.known(partition.topic.as_str()).map(|it| it.captured.snapshot))
    }

    async fn first_items(
        &self,
        partition: &TopicPartition,
        start: Offset,
    ) -> Result<Vec<Item>, PipeError> {
        let log = SharedLog::sharing(&self.job.worker.client, partition.clone(), PROBE_BYTES);
        Ok(log.read(start, Duration::ZERO).await?.records.into_iter().map(consumed_item).collect())
    }
}
