//! Partition state taken from Metadata responses.

use anyhow::{Context, Result, ensure};
use keld_wire::messages::metadata_request::MetadataRequestTopic;
use keld_wire::messages::{MetadataRequest, MetadataResponse};

/// A partition's state according to a Metadata response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionState {
    /// The partition index.
    pub index: i32,
    /// The leader, or -1 if there is none.
    pub leader: i32,
    /// The leader epoch.
    pub leader_epoch: i32,
    /// The replicas, with the preferred leader first.
    pub replicas: Vec<i32>,
    /// The in-sync replicas, sorted.
    pub isr: Vec<i32>,
}

impl PartitionState {
    /// Whether the partition has a leader and all replicas are in sync.
    pub fn is_in_sync(&self) -> bool {
        self.leader >= 0 && self.isr.len() == self.replicas.len()
    }
}

/// A Metadata request for one topic.
pub(super) fn metadata_of(topic: &str) -> MetadataRequest {
    let topic =
        MetadataRequestTopic { name: Some(topic.into()), ..MetadataRequestTopic::default() };
    MetadataRequest {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    }
}

/// Extracts a topic's partitions from a response, sorted by index.
pub(super) fn states(answer: MetadataResponse, topic: &str) -> Result<Vec<PartitionState>> {
    let found = answer.topics.into_iter().find(|one| one.name.as_deref() == Some(topic));
    let found = found.with_context(|| format!("the response lacks topic {topic}"))?;
    ensure!(!found.partitions.is_empty(), "{topic}: {}", found.error_code);
    let mut states: Vec<PartitionState> = found
        .partitions
        .into_iter()
        .map(|one| {
            let mut isr = one.isr_nodes;
            isr.sort_unstable();
            PartitionState {
                index: one.partition_index,
                leader: one.leader_id,
                leader_epoch: one.leader_epoch,
                replicas: one.replica_nodes,
                isr,
            }
        })
        .collect();
    states.sort_by_key(|state| state.index);
    Ok(states)
}
