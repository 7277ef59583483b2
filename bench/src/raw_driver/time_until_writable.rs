//! Measures how long it takes until every partition of a topic accepts writes. It sends Produce
//! requests to every node that may be a partition's leader.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use bytes::Bytes;
use keld_wire::Response;
use keld_wire::messages::ProduceResponse;

use super::client::Client;
use super::requests::{self, PRODUCE_VERSION};
use crate::server_process::pause;

/// A node's ID and address.
pub(crate) type NodeAddress = (i32, SocketAddr);

/// Detects when partitions accept writes, by retrying one record per partition until each is
/// acknowledged with `acks=all`.
#[derive(Debug)]
pub(crate) struct WriteProbe {
    topic: String,
    batch: Bytes,
    pending: BTreeSet<i32>,
}

impl WriteProbe {
    pub(crate) fn of(topic: &str, partitions: i32) -> anyhow::Result<Self> {
        Ok(Self {
            topic: topic.to_owned(),
            batch: requests::record_batch(1, 100, 1)?,
            pending: (0..partitions).collect(),
        })
    }

    /// Sends until every partition has acknowledged a record, and returns the time since `began`.
    /// Unreachable nodes are retried.
    pub(crate) fn wait(
        mut self,
        nodes: &[NodeAddress],
        began: Instant,
        timeout: Duration,
    ) -> anyhow::Result<Duration> {
        loop {
            let mut refusal = None;
            for node in nodes {
                match self.ask(*node) {
                    Ok(accepted) => self.pending.retain(|one| !accepted.contains(one)),
                    Err(error) => refusal = Some(error),
                }
            }
            if self.pending.is_empty() {
                return Ok(began.elapsed());
            }
            ensure!(
                began.elapsed() < timeout,
                "{} partitions of {} are not writable after {timeout:?}: {refusal:?}",
                self.pending.len(),
                self.topic
            );
            pause(Duration::from_millis(1));
        }
    }

    /// Sends a record to each partition that node `id` leads and that has not acknowledged one yet.
    /// Returns the partitions that acknowledged.
    fn ask(&self, (id, address): NodeAddress) -> anyhow::Result<BTreeSet<i32>> {
        let mut client = Client::connect(address)?;
        let mut partitions = client.led_by(&self.topic, id)?;
        partitions.retain(|one| self.pending.contains(one));
        if partitions.is_empty() {
            return Ok(BTreeSet::new());
        }
        let request = requests::produce_each(&self.topic, &partitions, &self.batch);
        match client.call(request, PRODUCE_VERSION)? {
            Response::Produce(response) => Ok(accepted(&response)),
            other => bail!("unexpected response to Produce: {other:?}"),
        }
    }
}

fn accepted(response: &ProduceResponse) -> BTreeSet<i32> {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    partitions.filter(|one| one.error_code.is_none()).map(|one| one.index).collect()
}

#[cfg(test)]
mod tests {
    use keld_types::ErrorCode;
    use keld_wire::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};

    use super::*;

    #[test]
    fn partitions_with_a_produce_error_do_not_count_as_accepted() {
        let partition = |index, code| PartitionProduceResponse {
            index,
            error_code: ErrorCode::from_code(code),
            ..PartitionProduceResponse::default()
        };
        let topic = TopicProduceResponse {
            partition_responses: vec![partition(3, 0), partition(4, 6), partition(7, 0)],
            ..TopicProduceResponse::default()
        };
        let response = ProduceResponse { responses: vec![topic], ..ProduceResponse::default() };
        assert_eq!(accepted(&response), BTreeSet::from([3, 7]));
    }
}
