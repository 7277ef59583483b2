//! Queries a multi-node cluster for its leaders, ISRs and active controller.

use anyhow::{Context, bail, ensure};
use keld_wire::Response;
use keld_wire::messages::describe_quorum_request::{PartitionData, TopicData};
use keld_wire::messages::metadata_response::MetadataResponsePartition;
use keld_wire::messages::{DescribeQuorumRequest, MetadataRequest, MetadataResponse};

use super::client::Client;
use super::requests::{METADATA_VERSION, text};

const DESCRIBE_QUORUM_VERSION: i16 = 0;

impl Client {
    /// Requests the partition metadata of `topic` from the connected node. The result is empty if
    /// the node does not know the topic.
    fn partitions(&mut self, topic: &str) -> anyhow::Result<Vec<MetadataResponsePartition>> {
        let metadata = self.metadata(&[topic.to_owned()], false)?;
        let found = metadata.topics.into_iter().next().context("no topic in a response")?;
        Ok(if found.error_code.is_none() { found.partitions } else { Vec::new() })
    }

    /// Whether every partition of a topic has a leader and a full ISR.
    pub(crate) fn is_in_sync(&mut self, topic: &str, partitions: u32) -> anyhow::Result<bool> {
        let found = self.partitions(topic)?;
        Ok(found.len() == usize::try_from(partitions)?
            && found
                .iter()
                .all(|one| one.leader_id >= 0 && one.isr_nodes.len() == one.replica_nodes.len()))
    }

    /// The partitions of a topic that a node leads.
    pub(crate) fn led_by(&mut self, topic: &str, node: i32) -> anyhow::Result<Vec<i32>> {
        let found = self.partitions(topic)?;
        let partitions_with_leader = found.iter().filter(|one| one.leader_id == node);
        Ok(partitions_with_leader.map(|one| one.partition_index).collect())
    }

    /// Counts a node's replicas and in-sync replicas over all topics.
    pub(crate) fn replicas_of(&mut self, node: i32) -> anyhow::Result<NodeReplicas> {
        let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
        match self.call(request, METADATA_VERSION)? {
            Response::Metadata(response) => Ok(NodeReplicas::node(&response, node)),
            other => bail!("unexpected response to Metadata: {other:?}"),
        }
    }

    /// The ID of the active controller.
    pub(crate) fn controller(&mut self) -> anyhow::Result<i32> {
        let partition = PartitionData { partition_index: 0, ..PartitionData::default() };
        let topic = TopicData {
            topic_name: text("__cluster_metadata"),
            partitions: vec![partition],
            ..TopicData::default()
        };
        let request =
            DescribeQuorumRequest { topics: vec![topic], ..DescribeQuorumRequest::default() };
        let answer = match self.call(request, DESCRIBE_QUORUM_VERSION)? {
            Response::DescribeQuorum(answer) => answer,
            other => bail!("unexpected response to DescribeQuorum: {other:?}"),
        };
        let quorum = answer
            .topics
            .first()
            .and_then(|topic| topic.partitions.first())
            .with_context(|| format!("no quorum: {:?}", answer.error_code))?;
        ensure!(quorum.error_code.is_none(), "no quorum: {:?}", quorum.error_code);
        ensure!(quorum.leader_id >= 0, "the quorum has no leader");
        Ok(quorum.leader_id)
    }
}

/// The number of partition replicas that a node hosts, and how many of them are in sync.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct NodeReplicas {
    pub(crate) all: usize,
    pub(crate) in_sync: usize,
}

impl NodeReplicas {
    fn node(metadata: &MetadataResponse, node: i32) -> Self {
        let partitions = || metadata.topics.iter().flat_map(|topic| &topic.partitions);
        Self {
            all: partitions().filter(|one| one.replica_nodes.contains(&node)).count(),
            in_sync: partitions().filter(|one| one.isr_nodes.contains(&node)).count(),
        }
    }
}

#[cfg(test)]
mod tests {
    use keld_wire::messages::metadata_response::MetadataResponseTopic;

    use super::*;

    #[test]
    fn replicas_and_in_sync_replicas_are_counted_across_topics() {
        let partition = |replicas: &[i32], isr: &[i32]| MetadataResponsePartition {
            replica_nodes: replicas.to_vec(),
            isr_nodes: isr.to_vec(),
            ..MetadataResponsePartition::default()
        };
        let topic =
            |partitions| MetadataResponseTopic { partitions, ..MetadataResponseTopic::default() };
        let metadata = MetadataResponse {
            topics: vec![
                topic(vec![partition(&[1, 2], &[1]), partition(&[2, 3], &[2, 3])]),
                topic(vec![partition(&[3, 2, 1], &[3, 2])]),
            ],
            ..MetadataResponse::default()
        };
        assert_eq!(NodeReplicas::node(&metadata, 2), NodeReplicas { all: 3, in_sync: 2 });
        assert_eq!(NodeReplicas::node(&metadata, 4), NodeReplicas { all: 0, in_sync: 0 });
    }
}
