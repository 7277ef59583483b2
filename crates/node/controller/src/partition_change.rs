//! Builds the record that changes a partition's ISR, ELR, replicas and leader.

use keld_metadata::{LeaderRecoveryState, MetadataVersion, PartitionRegistration};
use keld_types::{BrokerId, DirectoryId, InjectedBug, PartitionIndex, TopicId};
use keld_wire::metadata_records::PartitionChangeRecord;

/// The cluster and topic settings that govern a partition change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ChangeRules {
    pub(crate) version: MetadataVersion,
    /// Whether eligible leader replicas (KIP-966) are enabled.
    pub(crate) elr_enabled: bool,
    /// `min.insync.replicas`, capped at the number of replicas.
    pub(crate) min_isr: usize,
    /// Whether an out-of-sync replica may become the leader (`unclean.leader.election.enable`).
    pub(crate) unclean_election: bool,
    /// Whether the last known ELR lists the restarted replicas, whose logs decide the election
    /// (`log_election`). Otherwise it holds only the last leader, as in Apache Kafka.
    pub(crate) compares_logs: bool,
}

impl ChangeRules {
    /// Returns the leader election policy for partition changes that do not request one explicitly.
    pub(crate) const fn election(self) -> Election {
        if self.unclean_election { Election::Unclean } else { Election::Online }
    }
}

/// The policy for choosing a partition's leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Election {
    /// Elects the preferred replica if it is eligible, and otherwise follows the `Online` policy.
    Preferred,
    /// Keeps the current leader if it is eligible. Otherwise elects another ISR member or, if the
    /// ISR is empty, one of the eligible leader replicas (ELR).
    Online,
    /// Follows the `Online` policy, but elects any live replica if no in-sync or eligible one is
    /// available.
    Unclean,
}

/// A partition whose leader, ISR or replicas the controller is about to change, with the settings
/// that apply to it.
#[derive(Clone, Copy)]
pub(crate) struct PartitionContext<'a> {
    pub(crate) topic_id: TopicId,
    pub(crate) index: PartitionIndex,
    pub(crate) partition: &'a PartitionRegistration,
    pub(crate) rules: ChangeRules,
}

/// A pending change to a partition's ISR, replicas and leader, described by the state that the
/// partition should reach. A new leader is elected if the current one is no longer eligible, and a
/// reassignment completes once the new ISR allows it.
pub(crate) struct PartitionChange<'a> {
    pub(crate) subject: PartitionContext<'a>,
    pub(crate) election: Election,
    /// The ISR that the partition should have after this change.
    pub(crate) isr: Vec<BrokerId>,
    /// The replicas that the partition should have after this change, including those that a
    /// reassignment is adding or removing.
    pub(crate) replicas: Vec<BrokerId>,
    /// Replicas that a reassignment is removing.
    pub(crate) removing: Vec<BrokerId>,
    /// Replicas that a reassignment is adding.
    pub(crate) adding: Vec<BrokerId>,
    /// The broker, if any, whose replica may have lost acknowledged records, and so must not be an
    /// eligible leader replica (ELR). It has restarted, or, with `directory`, lost its log.
    pub(crate) unclean_replica: Option<BrokerId>,
    /// The broker whose replica this partition change assigns to another log directory, and the id
    /// of that directory.
    pub(crate) directory: Option<(BrokerId, DirectoryId)>,
    pub(crate) recovery_state: LeaderRecoveryState,
}

impl<'a> PartitionChange<'a> {
    /// Creates a partition change that keeps the partition's current replicas and ISR until the
    /// caller sets other ones. Applied as it is, it only replaces a leader that is no longer
    /// eligible.
    pub(crate) fn new(subject: PartitionContext<'a>, election: Election) -> Self {
        let partition = subject.partition;
        Self {
            subject,
            election,
            isr: partition.isr.clone(),
            replicas: partition.replicas.clone(),
            removing: partition.removing_replicas.clone(),
            adding: partition.adding_replicas.clone(),
            unclean_replica: None,
            directory: None,
            recovery_state: partition.leader_recovery_state,
        }
    }

    /// Builds the `PartitionChangeRecord` for this change, or returns `None` if nothing changes.
    /// `is_acceptable` says whether a broker is live and its replica's log directory is online.
    /// `default_directory` returns the log directory for a new replica.
    pub(crate) fn build(
        mut self,
        is_acceptable: &dyn Fn(BrokerId) -> bool,
        default_directory: &dyn Fn(BrokerId) -> DirectoryId,
    ) -> Option<PartitionChangeRecord> {
        let PartitionContext { topic_id, index, partition, rules } = self.subject;
        let unchanged = PartitionChangeRecord {
            partition_id: index.get(),
            topic_id: topic_id.uuid(),
            ..PartitionChangeRecord::default()
        };
        let mut record = unchanged.clone();
        self.complete_reassignment();
        let mut elr = self.target_elr();
        let (leader, unclean) = self.elect(&elr, is_acceptable);
        if leader != partition.leader {
            if elr.contains(&leader) {
                // Only reachable with an empty ISR, so the new leader becomes its only member.
                self.isr = vec![leader];
                elr.retain(|replica| *replica != leader);
            }
            record.leader = leader.get();
            if unclean {
                record.isr = Some(vec![leader.get()]);
                if partition.leader_recovery_state != LeaderRecoveryState::Recovering {
                    record.leader_recovery_state = LeaderRecoveryState::Recovering.id();
                }
            }
        }
        let loses_replica = partition.replicas.iter().any(|id| !self.replicas.contains(id));
        if record.leader == NO_LEADER_CHANGE && loses_replica {
            // Bump the leader epoch, so that a removed replica is not mistaken for a follower.
            record.leader = partition.leader.get();
        }
        if unclean || !rules.elr_enabled {
            elr.clear();
        }
        if elr != partition.elr {
            record.eligible_leader_replicas = Some(plain(&elr));
        }
        if record.isr.is_none()
            && (!self.isr.is_empty() || rules.elr_enabled)
            && self.isr != partition.isr
        {
            record.isr = Some(plain(&self.isr));
        }
        let shrinks = record
            .isr
            .as_ref()
            .is_some_and(|new| partition.isr.iter().any(|old| !new.contains(&old.get())));
        if rules.version.bumps_leader_epoch_on_shrink()
            && shrinks
            && record.leader == NO_LEADER_CHANGE
        {
            record.leader = partition.leader.get();
        }
        if rules.compares_logs {
            let last_known = self.target_last_known(leader, &elr, unclean);
            if last_known != partition.last_known_elr {
                record.last_known_elr = Some(plain(&last_known));
            }
        } else {
            self.note_last_leader(&mut record, leader);
        }
        self.assign(&mut record, default_directory);
        if self.recovery_state != partition.leader_recovery_state {
            record.leader_recovery_state = self.recovery_state.id();
        }
        (record != unchanged).then_some(record)
    }

    /// Completes a partition reassignment (KIP-455) once the added replicas are in sync. A
    /// reassignment that lowers the replication factor waits until all remaining replicas are in
    /// sync, to avoid shrinking the ISR more than needed.
    fn complete_reassignment(&mut self) {
        if self.removing.is_empty() && self.adding.is_empty() {
            return;
        }
        let stays = |id: &&BrokerId| !self.removing.contains(id);
        let isr: Vec<BrokerId> = self.isr.iter().filter(stays).copied().collect();
        let replicas: Vec<BrokerId> = self.replicas.iter().filter(stays).copied().collect();
        if !self.removing.is_empty() && (isr.is_empty() || replicas.is_empty()) {
            return;
        }
        let has_all = |needed: &[BrokerId]| needed.iter().all(|id| isr.contains(id));
        if !has_all(&self.adding)
            || (self.adding.len() < self.removing.len() && !has_all(&replicas))
        {
            return;
        }
        self.isr = isr;
        self.replicas = replicas;
        self.removing.clear();
        self.adding.clear();
    }

    /// Computes the partition's eligible leader replicas (ELR, KIP-966). While the ISR is below
    /// `min.insync.replicas`, replicas that leave it stay eligible unless they may have lost data.
    fn target_elr(&self) -> Vec<BrokerId> {
        let PartitionContext { partition, rules, .. } = self.subject;
        if !rules.elr_enabled {
            return partition.elr.clone();
        }
        if self.isr.len() >= rules.min_isr {
            return Vec::new();
        }
        let mut elr: Vec<BrokerId> = partition.elr.iter().chain(&partition.isr).copied().collect();
        elr.sort_unstable();
        elr.dedup();
        // Drop replicas that a reassignment has removed. Kafka keeps them in the ELR.
        elr.retain(|id| {
            self.replicas.contains(id)
                && !self.isr.contains(id)
                && Some(*id) != self.unclean_replica
        });
        elr
    }

    /// Returns the new leader, or [`BrokerId::NONE`], and whether the election is unclean.
    fn elect(
        &self,
        elr: &[BrokerId],
        is_acceptable: &dyn Fn(BrokerId) -> bool,
    ) -> (BrokerId, bool) {
        let partition = self.subject.partition;
        let is_valid = |id: BrokerId| {
            let is_complete = self.isr.contains(&id) || (self.isr.is_empty() && elr.contains(&id));
            (is_complete || InjectedBug::AnyReplicaElected.is_injected()) && is_acceptable(id)
        };
        let preferred = self.replicas.first().filter(|_| self.election == Election::Preferred);
        let clean = preferred.into_iter().chain([&partition.leader]).chain(&self.replicas);
        if let Some(id) = clean.copied().find(|id| is_valid(*id)) {
            return (id, false);
        }
        if self.subject.rules.elr_enabled
            && !self.subject.rules.compares_logs
            && elr.is_empty()
            && self.isr.is_empty()
            && let [last, ..] = partition.last_known_elr[..]
            && is_acceptable(last)
        {
            return (last, true);
        }
        let last_known = partition.last_known_elr.iter().filter(|id| self.replicas.contains(id));
        let last_known = last_known.filter(|_| self.subject.rules.compares_logs);
        let any = || last_known.chain(&self.replicas).copied().find(|id| is_acceptable(*id));
        match (self.election == Election::Unclean).then(any).flatten() {
            Some(id) => (id, true),
            None => (BrokerId::NONE, false),
        }
    }

    /// Computes the last known ELR: the last leader while there is none, and the replicas that left
    /// the ISR or ELR through an unclean restart after the high watermark had stopped.
    fn target_last_known(
        &self,
        leader: BrokerId,
        elr: &[BrokerId],
        is_unclean_election: bool,
    ) -> Vec<BrokerId> {
        let PartitionContext { partition, rules, .. } = self.subject;
        if is_unclean_election || self.isr.len() >= rules.min_isr {
            return Vec::new();
        }

        let has_leader = leader != BrokerId::NONE;
        let last_leader = (!has_leader).then_some(partition.leader);
        let was_eligible = |id: &BrokerId| partition.isr.contains(id) || partition.elr.contains(id);
        let restarted = self.unclean_replica.filter(was_eligible);
        let emptied = self.unclean_replica.filter(|_| self.directory.is_some());

        let mut last_known = Vec::new();
        for id in last_leader.iter().chain(&partition.last_known_elr).chain(&restarted) {
            let is_listed =
                last_known.contains(id) || self.isr.contains(id) || has_leader && elr.contains(id);
            if self.replicas.contains(id) && !is_listed && Some(*id) != emptied {
                last_known.push(*id);
            }
        }
        last_known
    }

    fn note_last_leader(&self, record: &mut PartitionChangeRecord, leader: BrokerId) {
        let PartitionContext { partition, rules, .. } = self.subject;
        if !rules.elr_enabled {
            return;
        }
        let is_news = partition.last_known_elr.is_empty() || partition.leader != BrokerId::NONE;
        if record.leader == BrokerId::NONE.get() && is_news {
            record.last_known_elr = Some(vec![partition.leader.get()]);
        } else if leader != BrokerId::NONE && !partition.last_known_elr.is_empty() {
            record.last_known_elr = Some(Vec::new());
        }
    }

    fn assign(
        &self,
        record: &mut PartitionChangeRecord,
        default_directory: &dyn Fn(BrokerId) -> DirectoryId,
    ) {
        let partition = self.subject.partition;
        if self.subject.rules.version.has_directories() {
            let directories: Vec<DirectoryId> = self
                .replicas
                .iter()
                .map(|id| match self.directory {
                    Some((moved, directory)) if moved == *id => directory,
                    _ => partition.directory(*id).unwrap_or_else(|| default_directory(*id)),
                })
                .collect();
            if directories != partition.directories {
                record.directories = Some(directories.iter().map(|id| id.uuid()).collect());
            }
        }
        if self.replicas != partition.replicas {
            record.replicas = Some(plain(&self.replicas));
        }
        if self.removing != partition.removing_replicas {
            record.removing_replicas = Some(plain(&self.removing));
        }
        if self.adding != partition.adding_replicas {
            record.adding_replicas = Some(plain(&self.adding));
        }
    }
}

/// The `leader` value of a change record that keeps the leader and leader epoch.
pub(crate) const NO_LEADER_CHANGE: i32 = -2;

pub(crate) fn plain(ids: &[BrokerId]) -> Vec<i32> {
    ids.iter().map(|id| id.get()).collect()
}
