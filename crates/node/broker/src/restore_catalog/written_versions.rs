//! Tracks and writes the catalog's versions in the store, and detects those of other writers.

use super::broker_handles::{CatalogParts, cluster_problem};
use super::object_io::{read_newest, store_problem, versions, write_version};
use keld_catalog::{Id, Mark, MarkBuilder, Metadata, Problem, object_keys};
use keld_metadata::ClusterImage;
use std::collections::VecDeque;
use std::sync::Arc;

/// The most old versions of the metadata, and the most old marks, that one update deletes.
const DELETES_MAX: usize = 100;

/// For this many milliseconds, a version with a higher metadata offset proves that the writer's own
/// metadata is outdated. If that is known to be current afterwards, the quorum has lost records.
const OUTDATED_PROOF_MS: i64 = 60_000;

/// The versions of this cluster's catalog that exist in the object store.
#[derive(Debug)]
pub(super) struct WrittenVersions {
    pub(super) id: Id,
    /// The version that counts, if it can be read.
    pub(super) metadata: Option<Metadata>,
    /// Whether a version with a later name is from an outdated writer.
    is_followed_by_outdated: bool,
    pub(super) metadata_times: VecDeque<i64>,
    pub(super) mark_times: VecDeque<i64>,
    /// The highest time that has named a version. Writes that may have failed count too.
    pub(super) last_ms: i64,
    /// When the versions were read, by this broker's clock.
    loaded_ms: i64,
    /// The cluster metadata at the last listing, if this writer has written nothing since.
    listed_with: Option<ClusterImage>,
}

impl WrittenVersions {
    /// Finds the newest versions, so that writing can continue from them.
    pub(super) async fn load(
        parts: &CatalogParts,
        builder: &mut MarkBuilder,
    ) -> Result<Self, Problem> {
        let store = parts.store();
        parts.remote.store.may_write().await.map_err(store_problem)?;
        let id = Id::from(parts.remote.metadata.ensure_topic().await.map_err(cluster_problem)?);
        let (metadata_directory, mark_directory) =
            (object_keys::metadata(id), object_keys::marks(id));
        let metadata_times = versions(store, &metadata_directory).await?;
        let mark_times = versions(store, &mark_directory).await?;

        let newest = read_newest::<Metadata>(store, &metadata_directory, &metadata_times).await?;
        if let Some((_, Ok(mark))) = read_newest(store, &mark_directory, &mark_times).await? {
            builder.resume(mark);
        }
        Ok(Self {
            id,
            is_followed_by_outdated: newest.as_ref().map(|it| &it.0) != metadata_times.last(),
            metadata: newest.and_then(|(_, metadata)| metadata.ok()),
            last_ms: metadata_times.last().max(mark_times.last()).copied().unwrap_or(0),
            metadata_times: metadata_times.into(),
            mark_times: mark_times.into(),
            loaded_ms: parts.now_ms(),
            listed_with: None,
        })
    }

    /// Fails if another writer has stored newer metadata than `image`, which `metadata` describes.
    ///
    /// The store is listed before changed metadata is written, and once after every write. An
    /// outdated writer thus gets at most one update in, which readers pass over.
    pub(super) async fn follow_other_writers(
        &mut self,
        parts: &CatalogParts,
        builder: &mut MarkBuilder,
        image: &ClusterImage,
        metadata: &Metadata,
    ) -> Result<(), Problem> {
        let is_same = |known: &Metadata| {
            let deleted_topics = known.deleted_topics.clone();
            known.has_content_of(&Metadata { deleted_topics, ..metadata.clone() })
        };
        // Another writer may have stored an option that has been changed back since.
        let is_listed =
            self.listed_with.as_ref().is_some_and(|it| Arc::ptr_eq(&it.configs, &image.configs));
        if !is_listed || !self.metadata.as_ref().is_some_and(is_same) {
            let times = versions(parts.store(), &object_keys::metadata(self.id)).await?;
            if times.iter().any(|time_ms| self.metadata_times.binary_search(time_ms).is_err()) {
                let last_ms = self.last_ms;
                *self = Self::load(parts, builder).await?;
                self.last_ms = self.last_ms.max(last_ms);
            }
            self.listed_with = Some(image.clone());
        }

        let current_ms = parts.node_context.image_as_of_ms().min(parts.now_ms());
        if self.metadata_offset() > image.provenance.offset.get()
            && current_ms < self.loaded_ms.saturating_add(OUTDATED_PROOF_MS)
        {
            return Err(cluster_problem(
                "another broker has written the catalog from newer metadata",
            ));
        }
        Ok(())
    }

    /// The metadata offset of the version that counts. 0 if there is none.
    pub(super) fn metadata_offset(&self) -> i64 {
        self.metadata.as_ref().map_or(0, |it| it.metadata_offset)
    }

    /// Whether the last version has the content of `metadata`.
    pub(super) fn ends_with(&self, metadata: &Metadata) -> bool {
        !self.is_followed_by_outdated
            && self.metadata.as_ref().is_some_and(|known| known.has_content_of(metadata))
    }

    pub(super) async fn write_metadata(
        &mut self,
        parts: &CatalogParts,
        time_ms: i64,
        mut metadata: Metadata,
    ) -> Result<(), Problem> {
        metadata.previous_ms = self.metadata_times.back().copied();
        metadata.precedes_marks = self.mark_times.is_empty();
        (self.last_ms, self.listed_with) = (time_ms, None);
        write_version(parts.store(), &object_keys::metadata(self.id), time_ms, &metadata).await?;

        self.metadata_times.push_back(time_ms);
        (self.metadata, self.is_followed_by_outdated) = (Some(metadata), false);
        Ok(())
    }

    pub(super) async fn write_mark(
        &mut self,
        parts: &CatalogParts,
        mark: &Mark,
    ) -> Result<(), Problem> {
        (self.last_ms, self.listed_with) = (mark.time_ms, None);
        write_version(parts.store(), &object_keys::marks(self.id), mark.time_ms, mark).await?;
        self.mark_times.push_back(mark.time_ms);
        Ok(())
    }

    /// Deletes the versions that a newer one has replaced for longer than their retention.
    pub(super) async fn prune(&mut self, parts: &CatalogParts) -> Result<(), Problem> {
        let before_ms = parts.expired_before_ms();
        let directories = [
            (object_keys::marks(self.id), &mut self.mark_times),
            (object_keys::metadata(self.id), &mut self.metadata_times),
        ];
        for (directory, times) in directories {
            for _ in 0..DELETES_MAX {
                if times.get(1).is_none_or(|next_ms| *next_ms > before_ms) {
                    break;
                }
                let key = object_keys::version(&directory, times[0]);
                parts.store().delete(&key).await.map_err(store_problem)?;
                times.pop_front();
            }
        }
        Ok(())
    }
}
