//! Queries a node for the brokers, leaders, ISRs and active controller.

use anyhow::{Context, bail, ensure};
use keld_wire::Response;
use keld_wire::messages::describe_quorum_request::{PartitionData, TopicData};
use keld_wire::messages::{DescribeQuorumRequest, MetadataResponse};

use super::client::Client;
use super::requests::{self, text};

const DESCRIBE_QUORUM_VERSION: i16 = 0;

impl Client {
    /// The metadata of `topics`, or of all topics if it is `None`.
    pub(super) fn metadata(&mut self, topics: Option<&[&str]>) -> anyhow::Result<MetadataResponse> {
        match self.call(requests::metadata(topics), requests::METADATA_VERSION)? {
            Response::Metadata(response) => Ok(response),
            other => bail!("unexpected response to Metadata: {other:?}"),
        }
    }

    /// The number of brokers that the node knows.
    pub(crate) fn brokers(&mut self) -> anyhow::Result<usize> {
        Ok(self.metadata(Some(&[]))?.brokers.len())
    }

    /// Whether the connected node, whose ID is `node`, sees a leader and a full ISR for all
    /// `partitions` of a topic, and serves those that it leads.
    pub(crate) fn is_ready(
        &mut self,
        topic: &str,
        partitions: usize,
        node: i32,
    ) -> anyhow::Result<bool> {
        let metadata = self.metadata(Some(&[topic]))?;
        let found = &metadata.topics.first().context("no topic in a response")?.partitions;
        let is_in_sync = found
            .iter()
            .all(|one| one.leader_id >= 0 && one.isr_nodes.len() == one.replica_nodes.len());
        if found.len() != partitions || !is_in_sync {
            return Ok(false);
        }

        let led = found.iter().filter(|one| one.leader_id == node);
        let led: Vec<i32> = led.map(|one| one.partition_index).collect();
        match self.call(requests::list_offsets(topic, &led), requests::LIST_OFFSETS_VERSION)? {
            Response::ListOffsets(response) => {
                let listed = response.topics.iter().flat_map(|topic| &topic.partitions);
                Ok(listed.filter(|one| one.error_code.is_none()).count() == led.len())
            }
            other => bail!("unexpected response to ListOffsets: {other:?}"),
        }
    }

    /// Counts a node's replicas and in-sync replicas over all topics.
    pub(crate) fn replicas_of(&mut self, node: i32) -> anyhow::Result<NodeReplicas> {
        Ok(NodeReplicas::node(&self.metadata(None)?, node))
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
    use keld_wire::messages::metadata_response::{
        MetadataResponsePartition, MetadataResponseTopic,
    };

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
