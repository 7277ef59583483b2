//! In which directory a replica's log is opened, or begun.
//!
//! The metadata names the directory of each replica by its id, so that an empty directory is never
//! taken for the one that has the records: not a new disk for a lost one, not the folder under the
//! mount point of a disk that is missing.
//!
//! | directory named | log found | outcome |
//! |---|---|---|
//! | is here | there or in another | opened |
//! | is here | nowhere | begun there |
//! | not known yet | anywhere | opened |
//! | not known yet | nowhere | begun, unless a directory is offline |
//! | is not here | in another | opened if no directory is offline, and others lead or the last stop was clean: somebody moved it |
//! | is not here | nowhere | begun if no directory is offline and others lead |
//!
//! In all other cases the replica is offline.

use super::{LogDir, LogDirectories};
use keld_log::{DirectoryKind, LogConfig, LogDirectory, LogError, OpenLog, PartitionLog};
use keld_metadata::PartitionRegistration;
use keld_types::{
    BrokerEpoch, BrokerId, DirectoryId, PartitionEpoch, PartitionIndex, TopicId, TopicPartition,
};
use std::path::PathBuf;

/// How many of the partitions that nobody claims are named.
const NAMED_MAX: usize = 10;

/// A log that is to be opened.
#[derive(Clone, Debug)]
pub(crate) struct Wanted {
    pub(crate) partition: TopicPartition,
    pub(crate) topic_id: TopicId,
    /// The directory that the metadata names.
    pub(crate) assigned: Option<DirectoryId>,
    pub(crate) standing: Standing,
    pub(crate) config: LogConfig,
}

/// What an empty log would be in the place of a replica's own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Standing {
    /// All there ever was: the replica is new.
    New,
    /// A follower that has everything to fetch, from another that leads.
    Follower,
    /// Maybe the loss of all records: others may have fewer, or none.
    Complete,
}

/// A log cannot be opened.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PlaceError {
    /// It lies in a directory that is not here.
    #[error("its log directory {0} is missing, or was replaced by an empty one")]
    Away(DirectoryId),
    /// So it does, and there is a copy elsewhere.
    #[error(
        "its log directory {directory} is missing; the copy in {} may be older, and is served only \
         after an unclean election", copy.display()
    )]
    Doubtful {
        /// The directory that is missing.
        directory: DirectoryId,
        /// Where the copy is.
        copy: PathBuf,
    },
    /// It may lie in a directory that is offline: the metadata does not name one.
    #[error("it may lie in a log directory that is offline")]
    Unknown,
    /// It would begin here, and nowhere is room for it.
    #[error("no log directory takes it: each is offline or cordoned")]
    NoDirectory,
    /// The log or its directory fails.
    #[error(transparent)]
    Log(#[from] LogError),
}

impl PlaceError {
    /// Whether the replica waits for its directory.
    pub(crate) const fn is_away(&self) -> bool {
        matches!(self, Self::Away(_) | Self::Doubtful { .. } | Self::Unknown)
    }
}

impl Standing {
    /// What a registration makes of the replica of `local`; `is_older`: it may be older than this
    /// process.
    pub(crate) fn of(
        registration: &PartitionRegistration,
        local: BrokerId,
        is_older: bool,
    ) -> Self {
        let leader = registration.leader;
        if leader != BrokerId::NONE && leader != local && !registration.isr.contains(&local) {
            return Self::Follower;
        }
        // The restart of a broker that could have led it is a change of the partition.
        let is_untouched = registration.partition_epoch == PartitionEpoch::new(0);
        if is_older && !is_untouched { Self::Complete } else { Self::New }
    }
}

/// Where a log is.
enum Place {
    Found(usize),
    Nowhere(usize),
}

impl LogDirectories {
    /// Opens the log of a partition where it was found, or creates it: in the directory that was
    /// asked for, else in the one the metadata names, else in the one with the fewest partitions.
    /// A directory of that name with another topic's id is set aside as stray. Blocks.
    pub(crate) fn open_partition(&self, wanted: &Wanted) -> Result<PartitionLog, PlaceError> {
        let key = (wanted.topic_id, wanted.partition.partition);
        let place = self.place_of(wanted).inspect_err(|error| {
            if error.is_away() {
                self.state().away.insert(key);
            }
        })?;
        let (Place::Found(index) | Place::Nowhere(index)) = place;
        let found = {
            let mut state = self.state();
            state.away.remove(&key);
            state.found.remove(&wanted.partition).unwrap_or_default()
        };
        for (other, topic_id) in found {
            if !matches!(place, Place::Found(kept) if kept == other) {
                self.set_stray(other, &wanted.partition, topic_id);
            }
        }
        let log = self.directory_at(index)?.open_log(OpenLog {
            partition: wanted.partition.clone(),
            kind: DirectoryKind::Current,
            topic_id: Some(wanted.topic_id),
            config: wanted.config.clone(),
            now_ms: self.env.clock.wall_ms(),
        })?;
        if matches!(place, Place::Nowhere(_)) {
            let mut state = self.state();
            state.preferred.remove(&wanted.partition);
            if let Some(count) = state.counts.get_mut(index) {
                *count += 1;
            }
        }
        Ok(log)
    }

    /// The metadata has this process, and before it had one of this epoch.
    pub(crate) fn note_previous(&self, epoch: Option<BrokerEpoch>) {
        let was_clean = epoch.is_some() && self.previous_broker_epoch() == epoch;
        let mut state = self.state();
        state.was_clean = was_clean;
        state.is_settled = true;
    }

    /// Whether a replica lies in a directory that is not here.
    pub(crate) fn is_away(&self, topic_id: TopicId, partition: PartitionIndex) -> bool {
        self.state().away.contains(&(topic_id, partition))
    }

    /// The directory at a place of [`Self::dirs`].
    fn directory_at(&self, index: usize) -> Result<&LogDirectory, LogError> {
        let dir = &self.dirs[index];
        dir.directory.as_deref().ok_or_else(|| LogError::Offline { path: dir.path.clone() })
    }

    fn place_of(&self, wanted: &Wanted) -> Result<Place, PlaceError> {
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
        // A replica that moved was assigned to its new directory before it was served from there.
        let kept = own.iter().find(|index| Some(**index) == here).or(own.first());
        let is_complete = wanted.standing == Standing::Complete;
        if let Some(id) = away {
            // A copy that is here may be of any age: what a move left, or a disk that was away.
            let is_doubtful = kept.is_none() || own.len() > 1 || !state.was_clean;
            if some_offline || (is_complete && is_doubtful) {
                let copy = kept.and_then(|index| self.dirs.get(*index));
                return Err(match copy {
                    Some(dir) => PlaceError::Doubtful { directory: id, copy: dir.path.clone() },
                    None => PlaceError::Away(id),
                });
            }
        }
        if let Some(index) = kept {
            return Ok(Place::Found(*index));
        }
        if is_complete && named.is_none() && some_offline {
            return Err(PlaceError::Unknown);
        }
        let usable = |dir: &LogDir| dir.holds_partitions && dir.is_online();
        let preferred = state.preferred.get(&wanted.partition);
        let preferred = preferred
            .and_then(|path| self.dirs.iter().position(|dir| usable(dir) && dir.path == *path));
        let fewest = self
            .dirs
            .iter()
            .enumerate()
            .filter(|(_, dir)| usable(dir) && !dir.is_cordoned)
            .min_by_key(|(index, _)| state.counts.get(*index).copied().unwrap_or(0))
            .map(|(index, _)| index);
        let index = preferred.or(here).or(fewest);
        index.map(Place::Nowhere).ok_or(PlaceError::NoDirectory)
    }

    /// What becomes of partitions that were found at the start and that no replica of this broker
    /// claims. One that the cluster has on other brokers left this one while it was away, and is set
    /// aside. Of the others the topics were deleted, or the metadata that knew them was lost: they
    /// stay as they are, are told of and not served; one whose name a new topic needs is set aside
    /// then.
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
                "partitions on the disks that the cluster does not have here; kept and not served"
            );
        }
    }

    fn set_stray(&self, index: usize, partition: &TopicPartition, topic_id: Option<TopicId>) {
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
                "partition that this broker does not have set aside as stray"
            ),
            Err(error) => {
                tracing::error!(%partition, %error, "stray partition cannot be set aside");
            }
        }
        if let Some(count) = self.state().counts.get_mut(index) {
            *count = count.saturating_sub(1);
        }
    }
}
