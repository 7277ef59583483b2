//! Fills one partition of a restored or undeleted topic, on its leader. Every step can be repeated,
//! also by another leader.
//!
//! Remote segments are adopted: their objects are not copied, and only their metadata is published
//! under the new topic id. The local log then starts at the offset where the restore ends, which
//! may lie within the last segment. Records are downloaded into the log only for a compacted
//! partition, and from the rounds of an object partition.

use super::broker_handles::{CatalogParts, cluster_problem, overrides};
use super::copy_objects;

use super::segment_listing::{ListedSegment, Listing};
use crate::tiering::planner_input::topic_config;
use bytes::{Bytes, BytesMut};
use futures_util::TryStreamExt;
use keld_catalog::{Generation, Problem, RoundHistory, generation_for, generations, object_keys};
use keld_links::{MirrorOptions, Origins};
use keld_metadata::ClusterImage;
use keld_record::stored_batches;
use keld_replication::{Fetched, MirrorPosition, Partition};
use keld_tiering::{Lineage, RemotePartition, RemoteSegment};
use keld_types::{InjectedBug, LeaderEpoch, Offset, TopicId};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

/// Builds the error for a restore that finds an object in the store missing or damaged after it has
/// already created the topic.
fn lost(message: impl Into<String>) -> Problem {
    Problem::new(
        message,
        "put the object back and run the same command again, or delete the topic and restore it to \
         an earlier time with --at",
    )
}

/// The leader epoch of a tail's batches. It is above those of the source, so that the rest of an
/// adopted segment is outside the partition's lineage. It is below the cluster's own, so that the
/// transactions that are open in the tail are aborted like all inherited ones.
pub(super) fn tail_epoch(image: &ClusterImage, replica: &Partition) -> LeaderEpoch {
    let options = MirrorOptions::of(overrides(image, &replica.topic_partition().topic));
    LeaderEpoch::new(options.epoch_min.get() - 1)
}

/// Fills a restored or undeleted partition, which this broker leads, with the original topic's
/// records.
pub(super) struct Replay<'a> {
    pub(super) parts: &'a CatalogParts,
    pub(super) partition: &'a Arc<Partition>,
    pub(super) origins: &'a Origins,
}

impl Replay<'_> {
    pub(super) async fn run(&self) -> Result<(), Problem> {
        let Some(origin) = self.origins.0.last() else { return Ok(()) };
        let Some(range) = origin.range(self.partition.id().partition) else { return Ok(()) };
        if origin.ranges.is_none() {
            return self.undelete().await;
        }
        if range.is_empty() {
            return self.start_at(range.start).await;
        }
        let node_context = &self.parts.node_context;
        let topic = &self.partition.topic_partition().topic;
        let is_tiered = topic_config(node_context, &node_context.image(), topic).tiering.enabled;
        match is_tiered {
            true => self.restore_segments(origin.id, range.clone()).await?,
            false => self.restore_copy(origin.id, range.clone()).await?,
        }
        self.partition.start_flush();
        self.trim_first_batch(range.start).await?;
        // Compaction can have removed a copy's last batches before the end.
        match self.position()?.fetch_offset {
            // A tail and the markers of noted transactions follow the end, in later epochs.
            end if end > range.end && self.has_own_records() => Ok(()),
            end if end == range.end || (end < range.end && !is_tiered) => Ok(()),
            end => Err(Problem::new(
                format!("its log ends at offset {end} instead of {}", range.end),
                "delete the topic, and run the same command again",
            )),
        }
    }

    /// Registers a deleted topic's remote segments as those of this undeleted partition. Only the
    /// segments below the partition's local log are needed, because the broker kept that log.
    async fn undelete(&self) -> Result<(), Problem> {
        let (id, metadata, partition) =
            (self.partition.id(), &self.parts.remote.metadata, Arc::clone(self.partition));
        let state = self.parts.on_log(move || partition.tier_state()).await?;
        let Some(state) = state.filter(|it| it.log_start < it.local_start) else { return Ok(()) };
        metadata.catch_up(id).await.map_err(cluster_problem)?;
        let lineage = Lineage { epochs: &state.epochs, log_end: state.log_end };
        let covered = metadata.with_index(id, |index| index.covered_end(state.log_start, lineage));
        if covered.is_ok_and(|end| end >= state.local_start) {
            return Ok(());
        }
        let listing =
            Listing::read(self.parts.store(), self.origins, id.partition, i64::MAX).await?;
        self.adopt(&listing, state.log_start).await?;
        match listing.missing(state.log_start.get()..state.local_start.get()).first() {
            Some(gap) => Err(lost(listing.explain(gap))),
            None => Ok(()),
        }
    }

    /// Registers the stored segments of all origins that end after `start`.
    pub(super) async fn adopt_all(&self, start: Offset) -> Result<(), Problem> {
        let index = self.partition.id().partition;
        let listing = Listing::read(self.parts.store(), self.origins, index, i64::MAX).await?;
        self.adopt(&listing, start).await.map(drop)
    }

    async fn restore_segments(&self, topic: TopicId, range: Range<Offset>) -> Result<(), Problem> {
        let (store, index) = (self.parts.store(), self.partition.id().partition);
        let listing = Listing::read(store, self.origins, index, range.end.get()).await?;
        let Some(gap) = listing.missing(range.start.get()..range.end.get()).first().cloned() else {
            return self.continue_segments(&listing, range).await;
        };
        if gap.end < range.end.get() {
            return Err(lost(listing.explain(&gap)));
        }

        self.start_at(range.start).await?;
        if gap.start > range.start.get() {
            self.continue_segments(&listing, range.start..Offset::new(gap.start)).await?;
        }
        match self.append_rounds(topic, &range).await? {
            true => Ok(()),
            false => Err(lost(listing.explain(&gap))),
        }
    }

    /// Adopts the listed segments, which have all of `range`, and starts the log at its end.
    async fn continue_segments(
        &self,
        listing: &Listing,
        range: Range<Offset>,
    ) -> Result<(), Problem> {
        let adopted = self.adopt(listing, range.start).await?;
        let Some(last) = adopted.last() else { return Ok(()) };
        // A running source has swept the rounds from which an earlier attempt filled the log.
        let offsets = self.partition.offsets();
        if offsets.is_some_and(|it| it.log_start < it.log_end && it.log_end < range.end) {
            self.start_at(range.end + -1).await?;
        }
        let is_injected = InjectedBug::RestoreEndsWithSegment.is_injected();
        let end = if is_injected { last.end_offset.next() } else { range.end };
        let state = self.parts.reader.state_at(self.partition, last, range.start, end).await;
        let (state, partition) =
            (state.map_err(|error| lost(error.to_string()))?, Arc::clone(self.partition));
        self.parts.on_log(move || partition.restore_from_remote(&state)).await?;
        Ok(())
    }

    /// Appends the rest of `range` from the rounds of `topic`. Returns `false` if they lack some.
    async fn append_rounds(&self, topic: TopicId, range: &Range<Offset>) -> Result<bool, Problem> {
        let rounds = &self.parts.stored_rounds;
        let key = (topic.into(), self.partition.id().partition.get());
        let position = self.position()?;
        if position.fetch_offset >= range.end {
            return Ok(true);
        }

        let wanted = position.fetch_offset.get()..range.end.get();
        let last_epoch = position.last_fetched_epoch.map(|epoch| epoch.get());
        for is_cached in [true, false] {
            let index = if is_cached { rounds.read_cached().await? } else { rounds.read().await? };
            let history = RoundHistory::new(index.ranges(key));
            let pieces =
                history.map(|it| it.pieces(wanted.clone(), last_epoch)).unwrap_or_default();
            if pieces.last().is_some_and(|last| last.offsets.end == wanted.end) {
                let mut downloads = rounds.download(&pieces);
                while let Some(batches) = downloads.try_next().await? {
                    let hint = "put the object back and run the same command again, or delete every \
                                topic that this restore has created, and add --salvage";
                    let batches = batches.map_err(|message| Problem::new(message, hint))?;
                    self.append(batches, range, "a round").await?;
                }
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Registers the listed remote segments that end after `start` as this partition's own in
    /// `__remote_log_metadata`, and returns them.
    async fn adopt(&self, listing: &Listing, start: Offset) -> Result<Vec<RemoteSegment>, Problem> {
        let metadata = &self.parts.remote.metadata;
        let listed =
            || listing.chain.iter().filter(|it| it.offsets.end > start.get()).map(|it| &it.item);
        for owner in listed().map(|it| it.owner.id).collect::<BTreeSet<_>>() {
            metadata.catch_up(owner).await.map_err(cluster_problem)?;
        }
        let adopt = |ListedSegment { owner, segment, .. }: &ListedSegment| match metadata
            .with_index(owner.id, |index| index.get_same(segment).is_some())
        {
            _ if owner.id == self.partition.id() => segment.clone(),
            Ok(true) => segment.adopted_from(owner),
            Ok(false) | Err(_) => segment.borrowed_from(owner),
        };
        let segments: Vec<RemoteSegment> = listed().map(adopt).collect();
        let topic = self.partition.topic_partition().topic.clone();
        let target = RemotePartition { topic, id: self.partition.id() };
        metadata.adopt(&target, segments.clone()).await.map_err(cluster_problem)?;
        Ok(segments)
    }

    /// Finds a copy that reaches `end`: that of the restore's source, or else one that the plan has
    /// put in its place. Without one, finds the longest. Returns it with its directory.
    async fn find_copy(&self, end: Offset) -> Result<Option<(String, Generation)>, Problem> {
        let mut longest: Option<(String, Generation)> = None;
        let store = self.parts.store();
        let index = self.partition.id().partition;
        for origin in self.origins.0.iter().rev() {
            let Some(common) = origin.range(index).filter(|_| origin.ranges.is_some()) else {
                continue;
            };
            let key = (origin.id.into(), index.get());
            let all = generations(copy_objects::list(store, key).await?);
            if let Some(generation) = generation_for(&all, end.get()).filter(|_| common.end >= end)
            {
                return Ok(Some((object_keys::copies(key), generation.clone())));
            }

            let known_end = longest.as_ref().map_or(0, |(_, it)| it.offsets.end);
            let is_longer =
                |it: &&Generation| (known_end + 1..=common.end.get()).contains(&it.offsets.end);
            if let Some(generation) = copy_objects::newest(&all).filter(is_longer) {
                longest = Some((object_keys::copies(key), generation.clone()));
            }
        }
        Ok(longest)
    }

    async fn restore_copy(&self, topic: TopicId, range: Range<Offset>) -> Result<(), Problem> {
        let store = self.parts.store();
        let copy = self.find_copy(range.end).await?;
        self.start_at(range.start).await?;
        if let Some((directory, generation)) = &copy {
            self.append_copy(directory, generation, &range).await?;
        }

        let is_whole =
            copy.is_some_and(|(_, generation)| generation.offsets.end >= range.end.get());
        if is_whole || self.append_rounds(topic, &range).await? {
            return Ok(());
        }
        let key = (topic.into(), self.partition.id().partition.get());
        let location = store.location(&object_keys::copies(key));
        Err(lost(format!("{location} has no copy that reaches offset {}", range.end)))
    }

    async fn append_copy(
        &self,
        directory: &str,
        generation: &Generation,
        range: &Range<Offset>,
    ) -> Result<(), Problem> {
        let store = self.parts.store();
        for chunk in generation.chunks.iter().filter(|chunk| chunk.start < range.end.get()) {
            if chunk.end <= self.position()?.fetch_offset.get() {
                continue;
            }
            let bytes = copy_objects::read_chunk(store, directory, chunk).await?.map_err(lost)?;
            self.append(bytes, range, &store.location(&format!("{directory}/{}", chunk.name())))
                .await?;
        }
        Ok(())
    }

    /// Moves the log start to `start`, if that lies within the first batch that was appended.
    async fn trim_first_batch(&self, start: Offset) -> Result<(), Problem> {
        let position = self.position()?;
        if position.log_start >= start {
            return Ok(());
        }
        // The log start cannot pass the high watermark.
        let epoch = position.leader_epoch;
        self.partition.committed(position.fetch_offset, epoch).await.map_err(cluster_problem)?;
        let partition = Arc::clone(self.partition);
        self.parts.on_log(move || partition.advance_log_start(start, epoch)).await.map(drop)
    }

    fn has_own_records(&self) -> bool {
        let own_epoch = tail_epoch(&self.parts.node_context.image(), self.partition);
        self.position().is_ok_and(|it| it.last_fetched_epoch >= Some(own_epoch))
    }

    fn position(&self) -> Result<MirrorPosition, Problem> {
        self.partition
            .mirror_position()
            .ok_or_else(|| cluster_problem("the partition's leader changed"))
    }

    /// Restarts the restored partition's empty log at offset `start`.
    async fn start_at(&self, start: Offset) -> Result<(), Problem> {
        let (position, partition) = (self.position()?, Arc::clone(self.partition));
        if start > position.fetch_offset {
            self.parts.on_log(move || partition.restart_mirror(&position, start)).await?;
        }
        Ok(())
    }

    /// Appends those batches in `bytes` that lie within `offsets` and are not in the restored
    /// partition's log yet.
    async fn append(
        &self,
        bytes: Bytes,
        offsets: &Range<Offset>,
        location: &str,
    ) -> Result<(), Problem> {
        let (position, partition) = (self.position()?, Arc::clone(self.partition));
        let (mut records, mut next) = (BytesMut::new(), None);
        for batch in stored_batches(bytes) {
            let batch = batch.and_then(|batch| batch.verify_crc().map(|()| batch));
            let batch = batch.map_err(|error| lost(format!("{location} is damaged: {error}")))?;
            let header = batch.header();
            // The checksum does not cover a batch's offset.
            if next.replace(header.next_offset()).is_some_and(|next| header.base_offset < next) {
                return Err(lost(format!("{location} is damaged: its offsets are out of order")));
            }
            if header.next_offset() > position.fetch_offset && header.base_offset < offsets.end {
                records.extend_from_slice(batch.bytes());
            }
        }
        let fetched = Fetched {
            records: records.freeze(),
            high_watermark: offsets.end,
            log_start: offsets.start,
        };
        let appended =
            self.parts.on_log(move || partition.append_mirrored(&position, &fetched)).await?;
        appended.ok_or_else(|| cluster_problem("the partition's leader changed"))?;
        Ok(())
    }
}
