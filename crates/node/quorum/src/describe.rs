//! Builds the quorum's status and identifies the leader and the active controller.

use crate::active_controller::ActiveController;
use crate::driver_state::{Core, millis};
use crate::status::{QuorumStatus, ReplicaStatus};
use keld_env::Address;
use keld_raft::{Millis, ReplicaKey, RoleName};
use keld_types::{BrokerId, DirectoryId, Offset};

impl Core {
    pub(crate) fn status(&self) -> QuorumStatus {
        let known = self.voters.latest();
        let voters = self.raft.voters();
        QuorumStatus {
            leader: self.raft.leader(),
            epoch: self.raft.epoch(),
            is_leader: self.raft.role() == RoleName::Leader,
            has_working_leader: self.raft.has_working_leader(),
            high_watermark: self.raft.high_watermark(),
            log_end: self.log.log_end_offset(),
            local: (self.local.id, self.local.directory_id),
            kraft_version: known.kraft_version,
            voters: known.record.clone(),
            tally: self.tally,
            voter_states: voters.iter().map(|voter| self.replica_status(voter)).collect(),
            observer_states: self
                .raft
                .replicas()
                .into_iter()
                .filter(|replica| !voters.contains(*replica) && replica.id >= BrokerId::new(0))
                .map(|replica| self.replica_status(replica))
                .collect(),
        }
    }

    fn replica_status(&self, replica: ReplicaKey) -> ReplicaStatus {
        let (now, now_ms) = (millis(&self.env), self.env.clock.wall_ms());
        if replica.matches(self.local) {
            let log_end = self.log.log_end_offset();
            let key = ReplicaKey::new(replica.id, self.directory_of(replica));
            return ReplicaStatus { key, log_end, fetched_ms: now_ms, caught_up_ms: now_ms };
        }
        let wall = |at: Option<Millis>| {
            at.map_or(-1, |at| {
                let ago = now.get().saturating_sub(at.get());
                now_ms.saturating_sub(i64::try_from(ago).unwrap_or(i64::MAX))
            })
        };
        let (end, fetched, caught_up) = self.raft.progress(replica).unwrap_or((None, None, None));
        ReplicaStatus {
            key: replica,
            log_end: end.unwrap_or(Offset::NONE),
            fetched_ms: wall(fetched),
            caught_up_ms: wall(caught_up),
        }
    }

    /// The directory ID to report for this node. A static quorum does not track directory IDs.
    fn directory_of(&self, replica: ReplicaKey) -> DirectoryId {
        if self.voters.latest().kraft_version > 0 {
            self.local.directory_id
        } else {
            replica.directory_id
        }
    }

    /// The active controller, as far as this node knows.
    pub(crate) fn active_controller(&mut self) -> ActiveController {
        if let Some(epoch) = self.active {
            return ActiveController::Local(epoch);
        }
        let leader = self.raft.leader().filter(|id| *id != self.local.id);
        match leader.and_then(|id| Some((id, self.addresses.controller(id)?))) {
            Some((id, (peer, forwarding))) => {
                ActiveController::Remote { id, epoch: self.raft.epoch(), peer, forwarding }
            }
            None => ActiveController::Unknown,
        }
    }

    /// The leader's address on `listener`. The sender of a request adopts it, and could not speak
    /// the security protocol of another listener.
    pub(crate) fn leader_address(&self, listener: &str) -> Option<Address> {
        let leader = self.raft.leader()?;
        if leader == self.local.id {
            let own = self.identity().listeners.iter().find(|(name, _)| name == listener);
            return own.map(|(_, address)| address.clone());
        }
        if self.config.controller_listener_names.first()?.as_str() == listener {
            return self.addresses.address(leader).cloned();
        }

        let record = self.voters.latest().record.as_ref()?;
        let voter = record.voters.iter().find(|voter| voter.voter_id == leader.get())?;
        let endpoint = voter.endpoints.iter().find(|endpoint| &*endpoint.name == listener)?;
        Some(Address { host: endpoint.host.as_str().to_owned(), port: endpoint.port })
    }
}
