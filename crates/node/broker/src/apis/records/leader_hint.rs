//! Where the leader of a partition is, for clients that came to the wrong broker (KIP-951).

use super::RecordsApi;
use crate::facts::Facts;
use crate::replicas::partitions::PartitionTable;
use keld_types::{BrokerId, LeaderEpoch, PartitionIndex, TopicName};
use keld_wire::messages::{
    fetch_response, produce_response, share_acknowledge_response, share_fetch_response,
};
use std::collections::BTreeMap;

/// Where a client should go instead.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LeaderHint {
    pub(crate) leader: BrokerId,
    pub(crate) epoch: LeaderEpoch,
    /// Its address for this client's listener, if it is alive there.
    pub(crate) endpoint: Option<LeaderEndpoint>,
}

/// How to reach a leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LeaderEndpoint {
    leader: BrokerId,
    host: String,
    port: u16,
    rack: Option<String>,
}

/// The addresses that an answer names, each once.
#[derive(Default)]
pub(crate) struct LeaderEndpoints(BTreeMap<BrokerId, LeaderEndpoint>);

impl LeaderEndpoints {
    /// Names the address that a hint has, and gives the leader as the partition's answer tells it.
    pub(crate) fn tell<L: for<'a> From<&'a LeaderHint>>(&mut self, hint: LeaderHint) -> L {
        let leader = L::from(&hint);
        if let Some(endpoint) = hint.endpoint {
            self.0.entry(hint.leader).or_insert(endpoint);
        }
        leader
    }

    /// In the order of the nodes' ids.
    pub(crate) fn named<E: From<LeaderEndpoint>>(self) -> Vec<E> {
        self.0.into_values().map(E::from).collect()
    }
}

/// Answers have the same two structs, each under types of its own.
macro_rules! told_in {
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

told_in!(produce_response, fetch_response, share_fetch_response, share_acknowledge_response);

impl LeaderHint {
    /// The partition's leader as this node knows it (KIP-951).
    pub(crate) fn of(
        api: &RecordsApi,
        listener: &str,
        topic: &TopicName,
        partition: PartitionIndex,
    ) -> Self {
        Self::find(&api.facts, &api.partitions, listener, (topic, partition))
    }

    /// The same for APIs of another family.
    pub(crate) fn find(
        facts: &Facts,
        partitions: &PartitionTable,
        listener: &str,
        (topic, partition): (&TopicName, PartitionIndex),
    ) -> Self {
        let image = facts.image_now();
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
