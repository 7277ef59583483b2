//! Leader hints for clients that contacted the wrong broker (KIP-951).

use super::RecordsApi;
use crate::common::node_context::NodeContext;
use crate::data_plane::replicas::partitions::PartitionTable;
use keld_types::{BrokerId, LeaderEpoch, PartitionIndex, TopicName};
use keld_wire::messages::{
    fetch_response, produce_response, share_acknowledge_response, share_fetch_response,
};
use std::collections::BTreeMap;

/// The current leader of a partition, as reported in an error response so that the client can
/// switch to it (KIP-951).
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LeaderHint {
    pub(crate) leader: BrokerId,
    pub(crate) epoch: LeaderEpoch,
    /// The leader's endpoint on the client's listener, if it is live and has one.
    pub(crate) endpoint: Option<LeaderEndpoint>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LeaderEndpoint {
    leader: BrokerId,
    host: String,
    port: u16,
    rack: Option<String>,
}

/// The endpoints of the partition leaders that one response redirects the client to (KIP-951), with
/// each broker listed once.
#[derive(Default)]
pub(crate) struct LeaderEndpoints(BTreeMap<BrokerId, LeaderEndpoint>);

impl LeaderEndpoints {
    /// Adds the endpoint of the leader in `hint` to those listed in the response (KIP-951). Returns
    /// the value for the partition's `current_leader` field.
    pub(crate) fn add_hint<L: for<'a> From<&'a LeaderHint>>(&mut self, hint: LeaderHint) -> L {
        let leader = L::from(&hint);
        if let Some(endpoint) = hint.endpoint {
            self.0.entry(hint.leader).or_insert(endpoint);
        }
        leader
    }

    /// Returns the collected endpoints of partition leaders for a response, sorted by node id.
    pub(crate) fn named<E: From<LeaderEndpoint>>(self) -> Vec<E> {
        self.0.into_values().map(E::from).collect()
    }
}

/// Implements the conversions to `LeaderIdAndEpoch` and `NodeEndpoint` for each listed response
/// type, because each has its own copy of these two structs.
macro_rules! impl_leader_hint {
    ($($response:ident),+) => {$(
        impl From<&LeaderHint> for $response::LeaderIdAndEpoch {
            fn from(hint: &LeaderHint) -> Self {
                Self {
                    leader_id: hint.leader.get(),
                    leader_epoch: hint.epoch.get(),
                    ..Self::default()
                }
            }
        }

        impl From<LeaderEndpoint> for $response::NodeEndpoint {
            fn from(endpoint: LeaderEndpoint) -> Self {
                Self {
                    node_id: endpoint.leader.get(),
                    host: endpoint.host.into(),
                    port: i32::from(endpoint.port),
                    rack: endpoint.rack.map(Into::into),
                    ..Self::default()
                }
            }
        }
    )+};
}

impl_leader_hint!(
    produce_response,
    fetch_response,
    share_fetch_response,
    share_acknowledge_response
);

impl LeaderHint {
    /// The partition's leader as this node knows it (KIP-951).
    pub(crate) fn of(
        api: &RecordsApi,
        listener: &str,
        topic: &TopicName,
        partition: PartitionIndex,
    ) -> Self {
        Self::find(&api.node_context, &api.partitions, listener, (topic, partition))
    }

    /// Looks up a partition's current leader for a leader hint (KIP-951), like [`Self::of`], for
    /// handlers that have no [`RecordsApi`].
    pub(crate) fn find(
        node_context: &NodeContext,
        partitions: &PartitionTable,
        listener: &str,
        (topic, partition): (&TopicName, PartitionIndex),
    ) -> Self {
        let image = node_context.image_now();
        let (leader, epoch) = match partitions.partition(topic.as_str(), partition) {
            Some(held) => held.leader_and_epoch(),
            None => image
                .partition_of(topic, partition)
                .map_or((BrokerId::NONE, LeaderEpoch::NONE), |registration| {
                    (registration.leader, registration.leader_epoch)
                }),
        };
        let endpoint = image.broker(leader).filter(|broker| !broker.fenced).and_then(|broker| {
            let endpoint = broker.endpoint(listener)?;
            Some(LeaderEndpoint {
                leader,
                host: endpoint.host.clone(),
                port: endpoint.port,
                rack: broker.rack.clone(),
            })
        });
        Self { leader, epoch, endpoint }
    }
}
