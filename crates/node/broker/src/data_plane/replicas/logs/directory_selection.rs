//! Chooses the directory in which a replica's log is opened or created.
//!
//! The metadata records each replica's directory id. So an empty directory, such as a replacement
//! disk or an unmounted mount point, is never mistaken for the one with the records.
//!
//! | assigned directory | log found | outcome |
//! |---|---|---|
//! | present | there or in another | opened |
//! | present | nowhere | created there |
//! | not assigned yet | anywhere | opened |
//! | not assigned yet | nowhere | created, unless a directory is offline |
//! | missing | in another | opened as moved by an operator, if no directory is offline and either another broker leads or the last shutdown was clean |
//! | missing | nowhere | created if no directory is offline and another broker leads |
//!
//! In all other cases the replica is offline.

use super::{LogDir, LogDirectories};
use keld_env::DiskSpace;
use keld_log::{DirectoryKind, LogConfig, LogDirectory, LogError, OpenLog, PartitionLog};
use keld_metadata::PartitionRegistration;
use keld_types::{
    BrokerEpoch, BrokerId, DirectoryId, PartitionEpoch, PartitionIndex, TopicId, TopicPartition,
};
use std::path::PathBuf;

/// The maximum number of paths listed in the warning about partition directories that are not
/// assigned to this broker.
const NAMED_MAX: usize = 10;

/// Whether a volume has less than 5% of its space free, so that new replicas should go elsewhere.
pub(crate) fn is_nearly_full(space: DiskSpace) -> bool {
    space.usable_bytes < space.total_bytes / 20
}

/// A request to open a replica's log.
#[derive(Clone, Debug)]
pub(crate) struct OpenRequest {
    pub(crate) partition: TopicPartition,
    pub(crate) topic_id: TopicId,
    /// The log directory that the cluster metadata assigns to the replica, if any.
    pub(crate) assigned: Option<DirectoryId>,
    pub(crate) history: ReplicaHistory,
    pub(crate) config: LogConfig,
}

/// Determines whether an empty log can safely replace a replica's missing log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReplicaHistory {
    /// An empty log is safe, because the replica is new and never had records.
    New,
    /// An empty log is safe, because the replica is an out-of-sync follower that fetches everything
    /// from the leader.
    Follower,
    /// An empty log is unsafe, because this replica may have records that no other replica has.
    Complete,
}

/// The reason why a replica's log cannot be opened or created in any log directory.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PlacementError {
    /// The log directory assigned to the replica is missing.
    #[error("its log directory {0} is missing, or was replaced by an empty one")]
    DirectoryMissing(DirectoryId),
    /// The log directory assigned to the replica is missing, and another log directory has a copy
    /// of unknown age.
    #[error(
        "its log directory {directory} is missing; the copy in {} may be older, and is served only \
         after an unclean election", copy.display()
    )]
    StaleCopy {
        /// The id of the replica's assigned log directory, which is missing.
        directory: DirectoryId,
        /// The log directory that holds the possibly outdated copy of the replica.
        copy: PathBuf,
    },
    /// The replica has no assigned log directory, and its log may be in one that is offline.
    #[error("it may be in an offline log directory")]
    Unknown,
    /// No log directory is available in which to create the replica's log.
    #[error("no log directory is available: all are offline or cordoned")]
    NoDirectory,
    /// Opening the replica's log failed with an error in the log or its log directory.
    #[error(transparent)]
    Log(#[from] LogError),
}

impl PlacementError {
    /// Whether the error means that the replica must stay offline until a missing or offline log
    /// directory is back.
    pub(crate) const fn is_dir_missing(&self) -> bool {
        matches!(self, Self::DirectoryMissing(_) | Self::StaleCopy { .. } | Self::Unknown)
    }
}

impl ReplicaHistory {
    /// Determines whether an empty log can safely replace the missing log of the replica on broker
    /// `local`. `is_older` is set if the replica may have existed before this process started.
    pub(crate) fn of(
        registration: &PartitionRegistration,
        local: BrokerId,
        is_older: bool,
    ) -> Self {
        let leader = registration.leader;
        if leader != BrokerId::NONE && leader != local && !registration.isr.contains(&local) {
            return Self::Follower;
        }
        // Restarting a broker that could have led the partition bumps the partition epoch.
        let is_untouched = registration.partition_epoch == PartitionEpoch::new(0);
        if is_older && !is_untouched { Self::Complete } else { Self::New }
    }
}

/// The index of the log directory in which a replica's log was found or will be created.
enum Placement {
    Found(usize),
    Create(usize),
}

impl LogDirectories {
    /// Opens a partition's log in the log directory where it was found at startup. If none was
    /// found, creates the log. The order of preference is then the directory that
    /// AlterReplicaLogDirs requested, the one assigned in the metadata, and the one with the fewest
    /// partitions among those that are not nearly full. An existing partition directory with the
    /// same name but another topic id is renamed as stray. Blocks.
    pub(crate) fn open_partition(
        &self,
        wanted: &OpenRequest,
    ) -> Result<PartitionLog, PlacementError> {
        let key = (wanted.topic_id, wanted.partition.partition);
        let place = self.place_of(wanted).inspect_err(|error| {
            if error.is_dir_missing() {
                self.state().away.insert(key);
            }
        })?;
        let (Placement::Found(index) | Placement::Create(index)) = place;
        let found = {
            let mut state = self.state();
            state.away.remove(&key);
            state.unopened.remove(&key);
            state.found.remove(&wanted.partition).unwrap_or_default()
        };
        for (other, topic_id) in found {
            if !matches!(place, Placement::Found(kept) if kept == other) {
                self.set_stray(other, &wanted.partition, topic_id);
            }
        }
        let log = self.open_in(index, wanted).inspect_err(|error| {
            if matches!(error, LogError::Unusable { .. } | LogError::InvalidFile { .. }) {
                self.state().unopened.insert(key, (index, wanted.partition.clone()));
            }
        })?;
        if matches!(place, Placement::Create(_)) {
            let mut state = self.state();
            state.preferred.remove(&wanted.partition);
            if let Some(count) = state.counts.get_mut(index) {
                *count += 1;
            }
        }
        Ok(log)
    }

    /// Opens or creates a log in the directory at `index` in [`Self::dirs`]. Blocks.
    pub(super) fn open_in(
        &self,
        index: usize,
        wanted: &OpenRequest,
    ) -> Result<PartitionLog, LogError> {
        self.directory_at(index)?.open_log(OpenLog {
            partition: wanted.partition.clone(),
            kind: DirectoryKind::Current,
            topic_id: Some(wanted.topic_id),
            config: wanted.config.clone(),
            now_ms: self.env.clock.wall_ms(),
        })
    }

    /// Compares the previous process's broker epoch from the metadata with the clean-shutdown
    /// markers, to learn whether that process shut down cleanly. Called once this process's
    /// registration is in the metadata.
    pub(crate) fn note_previous(&self, epoch: Option<BrokerEpoch>) {
        let was_clean = epoch.is_some() && self.previous_broker_epoch() == epoch;
        let mut state = self.state();
        state.was_clean = was_clean;
        state.is_settled = true;
    }

    /// Whether a replica's log directory is missing.
    pub(crate) fn is_dir_missing(&self, topic_id: TopicId, partition: PartitionIndex) -> bool {
        self.state().away.contains(&(topic_id, partition))
    }

    /// The directory at `index` in [`Self::dirs`].
    pub(super) fn directory_at(&self, index: usize) -> Result<&LogDirectory, LogError> {
        let dir = &self.dirs[index];
        dir.directory.as_deref().ok_or_else(|| LogError::Offline { path: dir.path.clone() })
    }

    /// Whether each of [`Self::dirs`] is nearly full. Empty if there is no choice to make. Blocks.
    fn nearly_full(&self, wanted: &OpenRequest) -> Vec<bool> {
        if self.dirs.len() < 2 || wanted.assigned.is_some_and(|id| !id.is_reserved()) {
            return Vec::new();
        }
        let space = |dir: &LogDir| dir.directory.as_ref().filter(|_| dir.is_online())?.space().ok();
        self.dirs.iter().map(|dir| space(dir).is_some_and(is_nearly_full)).collect()
    }

    fn place_of(&self, wanted: &OpenRequest) -> Result<Placement, PlacementError> {
        let nearly_full = self.nearly_full(wanted);
        let state = self.state();
        let found = state.found.get(&wanted.partition).map_or(&[][..], Vec::as_slice);
        let is_offline = |dir: &LogDir| dir.holds_partitions && !dir.is_online();
        let some_offline = self.dirs.iter().any(is_offline);
        let is_named = |id: &DirectoryId| !id.is_reserved() || *id == DirectoryId::LOST;
        let named = wanted.assigned.filter(is_named);
        let here = named
            .and_then(|id| self.dirs.iter().position(|dir| dir.id == id && dir.holds_partitions));
        let away = named.filter(|_| here.is_none());
        let is_own = |topic_id: &Option<TopicId>| topic_id.is_none_or(|id| id == wanted.topic_id);
        let own = found.iter().filter(|(_, topic_id)| is_own(topic_id)).map(|(index, _)| *index);
        let own: Vec<usize> = own.collect();
        // A moved replica was assigned to its new directory before it was served from there.
        let kept = own.iter().find(|index| Some(**index) == here).or(own.first());
        let is_complete = wanted.history == ReplicaHistory::Complete;
        if let Some(id) = away {
            // A local copy may be stale: left by a move, or on a disk that was offline.
            let is_doubtful = kept.is_none() || own.len() > 1 || !state.was_clean;
            if some_offline || (is_complete && is_doubtful) {
                let copy = kept.and_then(|index| self.dirs.get(*index));
                return Err(match copy {
                    Some(dir) => {
                        PlacementError::StaleCopy { directory: id, copy: dir.path.clone() }
                    }
                    None => PlacementError::DirectoryMissing(id),
                });
            }
        }
        if let Some(index) = kept {
            return Ok(Placement::Found(*index));
        }
        if is_complete && named.is_none() && some_offline {
            return Err(PlacementError::Unknown);
        }
        let usable = |dir: &LogDir| dir.holds_partitions && dir.is_online();
        let preferred = state.preferred.get(&wanted.partition);
        let preferred = preferred
            .and_then(|path| self.dirs.iter().position(|dir| usable(dir) && dir.path == *path));
        let fewest = self
            .dirs
            .iter()
            .enumerate()
            .filter(|(_, dir)| usable(dir) && !dir.is_cordoned())
            .min_by_key(|(index, _)| (nearly_full.get(*index), state.counts.get(*index)))
            .map(|(index, _)| index);
        let index = preferred.or(here).or(fewest);
        index.map(Placement::Create).ok_or(PlacementError::NoDirectory)
    }

    /// Whether a partition directory that was found at startup is not opened yet.
    pub(crate) fn has_unclaimed(&self) -> bool {
        !self.state().found.is_empty()
    }

    /// Handles partition directories found at startup that belong to no replica assigned to this
    /// broker. A partition that was reassigned while this broker was down has its directory renamed
    /// as stray. The other directories belong to deleted topics or to lost metadata. They are
    /// logged and kept but not served, until a new topic needs the name.
    pub(crate) fn settle_unclaimed(&self, is_elsewhere: impl Fn(TopicId, PartitionIndex) -> bool) {
        let mut gone = Vec::new();
        self.state().found.retain(|partition, places| {
            places.retain(|(index, topic_id)| {
                let is_gone = topic_id.is_some_and(|id| is_elsewhere(id, partition.partition));
                if is_gone {
                    gone.push((*index, partition.clone(), *topic_id));
                }
                !is_gone
            });
            !places.is_empty()
        });
        for (index, partition, topic_id) in gone {
            self.set_stray(index, &partition, topic_id);
        }
        let state = self.state();
        let paths = state.found.iter().flat_map(|(partition, places)| {
            let dirs = places.iter().filter_map(|(index, _)| self.dirs.get(*index));
            dirs.map(move |dir| dir.path.join(partition.to_string()).display().to_string())
        });
        let paths: Vec<String> = paths.collect();
        if let Some(named) =
            paths.get(..paths.len().min(NAMED_MAX)).filter(|named| !named.is_empty())
        {
            tracing::warn!(
                count = paths.len(),
                first = named.join(", "),
                "found partition directories that the metadata does not assign to this broker; \
                 they are kept but not served"
            );
        }
    }

    pub(super) fn set_stray(
        &self,
        index: usize,
        partition: &TopicPartition,
        topic_id: Option<TopicId>,
    ) {
        let Ok(directory) = self.directory_at(index) else { return };
        let result = directory
            .open_log(OpenLog {
                partition: partition.clone(),
                kind: DirectoryKind::Current,
                topic_id,
                config: LogConfig::default(),
                now_ms: self.env.clock.wall_ms(),
            })
            .and_then(|log| directory.retire(log, DirectoryKind::Stray, &self.unique()));
        match result {
            Ok(renamed) => tracing::warn!(
                %partition, path = %renamed.path.display(),
                "renamed a partition directory that is not assigned to this broker as stray"
            ),
            Err(error) => {
                tracing::error!(%partition, %error, "cannot rename a stray partition directory");
            }
        }
        if let Some(count) = self.state().counts.get_mut(index) {
            *count = count.saturating_sub(1);
        }
    }
}
