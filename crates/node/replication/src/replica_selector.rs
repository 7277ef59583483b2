//! Rack-aware replica selection for follower fetching (KIP-392). The leader redirects a consumer to
//! a nearby replica, which serves the records it knows to be committed.

use crate::delayed_fetch::ObservedState;
use crate::error::PartitionError;
use crate::partition::Partition;
use crate::partition_state::Role;
use crate::read::{Read, ReadRequest, offsets_of};
use crate::throttle::Throttled;
use keld_types::BrokerId;

/// The preferred read replica, which the leader returns instead of records.
#[derive(Clone, Debug)]
pub struct PreferredReplica {
    /// The broker to fetch from.
    pub id: BrokerId,
    /// The read result to send to a consumer that is redirected to another replica. It has the
    /// leader's high watermark and other log offsets, but no records.
    pub read: Read,
}

impl Partition {
    /// Selects the follower that a consumer should read from (KIP-392). The candidates are the ISR
    /// members that are near the consumer and have the fetch offset. The candidate with the highest
    /// log end offset wins, and on a tie the one that caught up most recently.
    ///
    /// Returns `None` if there is no candidate, if this node is not the leader, or if the leader is
    /// itself near the consumer.
    ///
    /// Out-of-sync replicas are never selected, because a consumer that fell behind on one would be
    /// redirected to it forever.
    pub fn select_read_replica(
        &self,
        request: &ReadRequest,
        is_near: impl Fn(BrokerId) -> bool,
    ) -> Result<Option<PreferredReplica>, PartitionError> {
        let mut state = self.state_now();
        let Role::Leader(leadership) = &state.role else { return Ok(None) };
        if state.followers.is_empty() || is_near(state.local) {
            return Ok(None);
        }
        let offset = request.offset;
        let candidates = state.followers.replicas().iter().filter(|replica| {
            leadership.isr.contains(&replica.id)
                && (replica.log_start..=replica.log_end).contains(&offset)
                && is_near(replica.id)
        });
        let best = candidates
            .max_by_key(|replica| (replica.log_end, replica.last_caught_up_ms, replica.id));
        let Some(id) = best.map(|replica| replica.id) else { return Ok(None) };
        let (log, leadership) = state.leader(request.current_leader_epoch)?;
        let offsets = offsets_of(log);
        let seen = ObservedState { end: offsets.high_watermark, leader_epoch: leadership.epoch };
        let read = Read { offsets, seen, data: None, diverging: None, throttled: Throttled::No };
        Ok(Some(PreferredReplica { id, read }))
    }
}
