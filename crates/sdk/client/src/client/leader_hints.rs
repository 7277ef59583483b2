//! Applies the new partition leader that a broker names when it rejects a request (KIP-951), which
//! saves a metadata request and a retry backoff after each leader change.

use super::Client;
use crate::metadata::{BrokerMetadata, broker_id};
use keld_env::Address;
use keld_types::{BrokerId, LeaderEpoch, TopicPartition};
use keld_wire::messages::produce_response::{LeaderIdAndEpoch, NodeEndpoint};
use std::sync::Arc;

/// What the leader named in a rejected request's response means for the retry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LeaderHint {
    /// The client now knows another leader, so it can retry at once.
    Moved,
    /// The broker's metadata is older than the client's, as it is just after its election.
    BrokerIsBehind,
    /// The response names no usable leader, so the client must refresh its metadata.
    Unknown,
}

impl Client {
    /// Updates the cached leader of `partition` from the Produce response of the broker `from`.
    pub(crate) fn apply_leader_hint(
        &self,
        partition: &TopicPartition,
        from: BrokerId,
        hint: &LeaderIdAndEpoch,
        endpoints: &[NodeEndpoint],
    ) -> LeaderHint {
        let epoch = LeaderEpoch::new(hint.leader_epoch);
        let mut state = self.state();
        let known = state.metadata.partition(&partition.topic, partition.partition);
        let (Some(id), Some(known)) = (broker_id(hint.leader_id), known) else {
            return LeaderHint::Unknown;
        };
        if epoch <= known.leader_epoch {
            return match known.leader {
                Some(leader) if leader != from => LeaderHint::Moved,
                Some(_) if epoch < known.leader_epoch => LeaderHint::BrokerIsBehind,
                Some(_) | None => LeaderHint::Unknown,
            };
        }
        let endpoint = endpoints.iter().find(|endpoint| endpoint.node_id == hint.leader_id);
        let Some((endpoint, Ok(port))) = endpoint.map(|it| (it, u16::try_from(it.port))) else {
            return LeaderHint::Unknown;
        };
        let metadata = Arc::make_mut(&mut state.metadata);
        let address = Address { host: endpoint.host.to_string(), port };
        let rack = endpoint.rack.as_ref().map(String::from);
        metadata.brokers.insert(id, BrokerMetadata { id, address, rack });
        let partitions = metadata.topics.get_mut(&partition.topic).map(|it| &mut it.partitions);
        for cached in partitions.into_iter().flatten().filter(|it| it.index == partition.partition)
        {
            (cached.leader, cached.leader_epoch) = (Some(id), epoch);
        }
        LeaderHint::Moved
    }
}
