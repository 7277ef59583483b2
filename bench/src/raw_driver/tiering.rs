//! The Kafka requests that the tiered storage benchmark sends.

use std::time::Duration;

use anyhow::{Context, bail, ensure};
use keld_record::{BatchBuilder, Compression};
use keld_types::Uuid;
use keld_wire::Response;
use keld_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use keld_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use keld_wire::messages::metadata_request::MetadataRequestTopic;
use keld_wire::messages::{FetchRequest, ListOffsetsRequest, MetadataRequest};

use super::client::Client;
use super::requests::{self, text};
use crate::server_process::{now, pause};

/// The ListOffsets timestamp that asks for the first local offset.
const LOCAL_START: i64 = -4;

const TIMEOUT: Duration = Duration::from_mins(3);

impl Client {
    /// The first offset of partition 0 that is on the leader's disk.
    pub(crate) fn local_start(&mut self, topic: &str) -> anyhow::Result<i64> {
        let partitions =
            vec![ListOffsetsPartition { timestamp: LOCAL_START, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: text(topic), partitions, ..Default::default() }];
        match self.call(ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }, 8)? {
            Response::ListOffsets(response) => {
                let partition = response.topics.first().and_then(|it| it.partitions.first());
                Ok(partition.context("no partition")?.offset)
            }
            other => bail!("unexpected response to ListOffsets: {other:?}"),
        }
    }

    /// Fetches offset 0 of partition 0 until a record arrives.
    pub(crate) fn wait_for_first_record(&mut self, topic: &str) -> anyhow::Result<()> {
        let partitions =
            vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
        let topics = vec![FetchTopic { topic: text(topic), partitions, ..Default::default() }];
        let request = FetchRequest { max_wait_ms: 500, min_bytes: 1, topics, ..Default::default() };
        let began = now();
        loop {
            let Response::Fetch(response) = self.call(request.clone(), 12)? else {
                bail!("unexpected response to Fetch");
            };
            let mut partitions = response.responses.iter().flat_map(|it| &it.partitions);
            if partitions.any(|it| it.records.as_ref().is_some_and(|records| !records.is_empty())) {
                return Ok(());
            }
            ensure!(began.elapsed() < TIMEOUT, "no record of {topic}: {response:?}");
            pause(Duration::from_millis(1));
        }
    }

    pub(crate) fn topic_id(&mut self, topic: &str) -> anyhow::Result<Uuid> {
        let topics =
            Some(vec![MetadataRequestTopic { name: Some(text(topic)), ..Default::default() }]);
        match self.call(MetadataRequest { topics, ..Default::default() }, 12)? {
            Response::Metadata(response) => {
                Ok(response.topics.first().context("no topic")?.topic_id)
            }
            other => bail!("unexpected response to Metadata: {other:?}"),
        }
    }

    /// Writes one batch of `values` to partition 0.
    pub(crate) fn produce_values(&mut self, topic: &str, values: &[Vec<u8>]) -> anyhow::Result<()> {
        let mut builder = BatchBuilder::new(Compression::None);
        for value in values {
            builder.append(0, None, Some(value), &[])?;
        }
        let (error, _) = self.produce(&requests::produce(topic, 0, -1, &builder.finish()?)?)?;
        ensure!(error == 0, "produce to {topic}: error {error}");
        Ok(())
    }
}
