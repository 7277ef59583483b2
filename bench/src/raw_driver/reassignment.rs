//! Partition reassignment requests.

use anyhow::{Context, bail, ensure};
use keld_wire::Response;
use keld_wire::messages::AlterPartitionReassignmentsRequest;
use keld_wire::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};

use super::client::{Client, check};
use super::requests::text;

const VERSION: i16 = 0;

impl Client {
    /// Starts to give every partition of `topic` a replica on each of `nodes`. Leaders stay.
    pub(crate) fn add_replicas(&mut self, topic: &str, nodes: &[i32]) -> anyhow::Result<()> {
        let current =
            self.metadata(Some(&[topic]))?.topics.pop().context("no topic in metadata")?;
        let partitions = current.partitions.iter().map(|partition| {
            let mut replicas = nodes.to_vec();
            replicas.sort_by_key(|id| *id != partition.leader_id);
            ReassignablePartition {
                partition_index: partition.partition_index,
                replicas: Some(replicas),
                ..ReassignablePartition::default()
            }
        });
        let partitions = partitions.collect();
        let topics =
            vec![ReassignableTopic { name: text(topic), partitions, ..Default::default() }];

        let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
        match self.call(request, VERSION)? {
            Response::AlterPartitionReassignments(response) => {
                let code = response.error_code;
                ensure!(code.is_none(), "cannot reassign topic {topic}: {code:?}");
                let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
                check("reassign", topic, partitions.map(|partition| partition.error_code))
            }
            other => bail!("unexpected response to AlterPartitionReassignments: {other:?}"),
        }
    }

    /// The number of in-sync replicas of `topic`, over all its partitions.
    pub(crate) fn in_sync_replicas(&mut self, topic: &str) -> anyhow::Result<usize> {
        let topics = self.metadata(Some(&[topic]))?.topics;
        Ok(topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.isr_nodes.len()).sum())
    }
}
