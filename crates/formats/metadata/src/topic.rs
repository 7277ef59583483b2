//! Topics and their partitions.

use crate::metadata_version::MetadataVersion;
use crate::record::{MetadataRecord, VersionedRecord};
use keld_types::{
    BrokerId, DirectoryId, LeaderEpoch, PartitionEpoch, PartitionIndex, TopicId, TopicName,
};
use keld_wire::metadata_records::{PartitionChangeRecord, PartitionRecord};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Whether a partition's leader is recovering from an unclean election.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeaderRecoveryState {
    /// Leader recovery state 0: the leader was elected cleanly or has finished recovery.
    Recovered,
    /// Leader recovery state 1: the leader was elected uncleanly and has not finished recovery.
    Recovering,
}

impl LeaderRecoveryState {
    /// Returns the number that represents this leader recovery state in metadata records.
    pub const fn id(self) -> i8 {
        match self {
            Self::Recovered => 0,
            Self::Recovering => 1,
        }
    }

    /// Converts the number stored in a metadata record to a leader recovery state. Anything but 1
    /// counts as recovered.
    pub const fn from_id(id: i8) -> Self {
        if id == 1 { Self::Recovering } else { Self::Recovered }
    }
}

/// A partition's state in the cluster metadata.
///
/// Invariants: `directories` is as long as `replicas`. The ISR and ELR are disjoint subsets of
/// `replicas`. `leader` is in the ISR or is [`BrokerId::NONE`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionRegistration {
    /// Assigned replicas, the preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// The log directory of each replica.
    pub directories: Vec<DirectoryId>,
    /// In-sync replicas.
    pub isr: Vec<BrokerId>,
    /// Replicas that a reassignment is removing.
    pub removing_replicas: Vec<BrokerId>,
    /// Replicas that a reassignment is adding.
    pub adding_replicas: Vec<BrokerId>,
    /// Eligible leader replicas: outside the ISR, but with all committed records.
    pub elr: Vec<BrokerId>,
    /// The last known eligible leader replicas. While the partition has no leader, this holds its
    /// last leader.
    pub last_known_elr: Vec<BrokerId>,
    /// The leader, or [`BrokerId::NONE`].
    pub leader: BrokerId,
    /// Whether the leader is recovering from an unclean election.
    pub leader_recovery_state: LeaderRecoveryState,
    /// The leader epoch, which is incremented by every change that sets the partition's leader.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch, which is incremented by every change of the partition.
    pub partition_epoch: PartitionEpoch,
}

impl PartitionRegistration {
    pub(crate) fn from_record(record: &PartitionRecord) -> Self {
        let replicas = broker_ids(&record.replicas);
        Self {
            directories: directories(Some(&record.directories), replicas.len()),
            replicas,
            isr: broker_ids(&record.isr),
            removing_replicas: broker_ids(&record.removing_replicas),
            adding_replicas: broker_ids(&record.adding_replicas),
            elr: record.eligible_leader_replicas.as_deref().map(broker_ids).unwrap_or_default(),
            last_known_elr: record.last_known_elr.as_deref().map(broker_ids).unwrap_or_default(),
            leader: BrokerId::new(record.leader),
            leader_recovery_state: LeaderRecoveryState::from_id(record.leader_recovery_state),
            leader_epoch: LeaderEpoch::new(record.leader_epoch),
            partition_epoch: PartitionEpoch::new(record.partition_epoch),
        }
    }

    /// Returns the partition with `record` applied. Setting the leader, even the same one, bumps
    /// the leader epoch.
    pub fn changed(&self, record: &PartitionChangeRecord) -> Self {
        let ids = |new: &Option<Vec<i32>>, old: &Vec<BrokerId>| {
            new.as_deref().map_or_else(|| old.clone(), broker_ids)
        };
        let replicas = ids(&record.replicas, &self.replicas);
        let directories = match &record.directories {
            Some(new) => directories(Some(new), replicas.len()),
            None if self.directories.len() == replicas.len() => self.directories.clone(),
            None => directories(None, replicas.len()),
        };
        let names_leader = record.leader != NO_LEADER_CHANGE;
        Self {
            directories,
            replicas,
            isr: ids(&record.isr, &self.isr),
            removing_replicas: ids(&record.removing_replicas, &self.removing_replicas),
            adding_replicas: ids(&record.adding_replicas, &self.adding_replicas),
            elr: ids(&record.eligible_leader_replicas, &self.elr),
            last_known_elr: ids(&record.last_known_elr, &self.last_known_elr),
            leader: if names_leader { BrokerId::new(record.leader) } else { self.leader },
            leader_recovery_state: if record.leader_recovery_state == NO_RECOVERY_CHANGE {
                self.leader_recovery_state
            } else {
                LeaderRecoveryState::from_id(record.leader_recovery_state)
            },
            leader_epoch: LeaderEpoch::new(
                self.leader_epoch.get().saturating_add(i32::from(names_leader)),
            ),
            partition_epoch: PartitionEpoch::new(self.partition_epoch.get().saturating_add(1)),
        }
    }

    /// Converts the partition to a `PartitionRecord` for metadata `version`.
    pub fn to_record(
        &self,
        topic_id: TopicId,
        partition: PartitionIndex,
        version: MetadataVersion,
        elr_enabled: bool,
    ) -> VersionedRecord {
        let with_elr = elr_enabled && version.has_elr();
        let some_ids = |ids: &[BrokerId]| (with_elr && !ids.is_empty()).then(|| plain_ids(ids));
        let record = PartitionRecord {
            partition_id: partition.get(),
            topic_id: topic_id.uuid(),
            replicas: plain_ids(&self.replicas),
            isr: plain_ids(&self.isr),
            removing_replicas: plain_ids(&self.removing_replicas),
            adding_replicas: plain_ids(&self.adding_replicas),
            leader: self.leader.get(),
            leader_recovery_state: self.leader_recovery_state.id(),
            leader_epoch: self.leader_epoch.get(),
            partition_epoch: self.partition_epoch.get(),
            directories: if version.has_directories() {
                self.directories.iter().map(|id| id.uuid()).collect()
            } else {
                Vec::new()
            },
            eligible_leader_replicas: some_ids(&self.elr),
            last_known_elr: some_ids(&self.last_known_elr),
            ..PartitionRecord::default()
        };
        MetadataRecord::from(record).at(version.partition_version())
    }

    /// The log directory of the replica on `broker`.
    pub fn directory(&self, broker: BrokerId) -> Option<DirectoryId> {
        let position = self.replicas.iter().position(|replica| *replica == broker)?;
        self.directories.get(position).copied()
    }

    pub(crate) fn without_elr(&self) -> Self {
        Self { elr: Vec::new(), last_known_elr: Vec::new(), ..self.clone() }
    }
}

const NO_LEADER_CHANGE: i32 = -2;
const NO_RECOVERY_CHANGE: i8 = -1;

fn broker_ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId::new).collect()
}

fn plain_ids(ids: &[BrokerId]) -> Vec<i32> {
    ids.iter().map(|id| id.get()).collect()
}

/// Returns the log directory ID of each of a partition's replicas. Replicas that were created
/// before log directories had IDs get the ID `MIGRATING`.
fn directories(ids: Option<&Vec<keld_types::Uuid>>, replicas: usize) -> Vec<DirectoryId> {
    match ids {
        Some(ids) if ids.len() == replicas => ids.iter().copied().map(DirectoryId::new).collect(),
        Some(_) | None => vec![DirectoryId::MIGRATING; replicas],
    }
}

/// A topic in the metadata image.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicImage {
    /// The topic name.
    pub name: TopicName,
    /// The topic ID.
    pub id: TopicId,
    /// The topic's partitions by index.
    pub partitions: Arc<BTreeMap<PartitionIndex, Arc<PartitionRegistration>>>,
}

impl TopicImage {
    /// Looks up a partition by index.
    pub fn partition(&self, index: PartitionIndex) -> Option<&Arc<PartitionRegistration>> {
        self.partitions.get(&index)
    }
}
