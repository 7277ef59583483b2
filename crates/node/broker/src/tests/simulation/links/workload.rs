//! The simulated clients of one cluster: a producer, a consumer group that commits the offsets of
//! the produced records, and a consumer.

use super::super::nodes::host;
use super::oracle::{Acknowledged, Oracle, Side, TOPIC};
use crate::tests::support::batch;
use bytes::Bytes;
use keld_client::{
    Admin, Client, ClientConfig, Election, GroupOffset, PartitionMetadata, SharedLog,
};
use keld_env::{Address, Env};
use keld_transport::timer;
use keld_types::{
    BrokerId, GroupId, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, TopicName,
    TopicPartition,
};
use keld_wire::messages::ProduceRequest;
use keld_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// The consumer group that commits offsets in whichever cluster the producer writes to.
pub(super) const FOLLOWING_GROUP: &str = "billing";
/// The timeout of one request. Short, so that clients soon leave a broker that is cut off.
const TIMEOUT: Duration = Duration::from_millis(1200);
/// The last Produce version that identifies topics by name.
const PRODUCE_VERSION: i16 = 12;

/// A client of one cluster. Each method tries once and returns an error as text.
#[derive(Clone)]
pub(super) struct Cluster {
    pub(super) side: Side,
    pub(super) admin: Admin,
}

fn partition(index: i32) -> TopicPartition {
    TopicPartition::new(TopicName::new(TOPIC), PartitionIndex::new(index))
}

impl Cluster {
    pub(super) fn new(env: &Env, side: Side) -> Self {
        let bootstrap = side.nodes().map(|id| Address { host: host(id), port: 9092 });
        let config = ClientConfig {
            api_timeout: TIMEOUT * 2,
            request_timeout: TIMEOUT,
            connect_timeout: TIMEOUT / 2,
            ..ClientConfig::new(bootstrap.collect())
        };
        Self { side, admin: Admin::new(Client::lazy(env.clone(), config)) }
    }

    /// The topic's partitions, according to some broker.
    pub(super) async fn partitions(&self) -> Result<Vec<PartitionMetadata>, String> {
        let name = TopicName::new(TOPIC);
        let metadata = self.admin.client().refresh_topics([name.clone()], false).await;
        let metadata = metadata.map_err(|error| error.to_string())?;
        Ok(metadata.topics.get(&name).ok_or("no such topic")?.partitions.clone())
    }

    /// Produces to random partitions and commits a group offset for the records in partition 0,
    /// until `stop` is cancelled.
    pub(super) async fn produce(&self, oracle: &Oracle, stop: CancellationToken) {
        let env = self.admin.client().env();
        let mut partitions = Vec::new();
        for number in (0..).take_while(|_| !stop.is_cancelled()) {
            timer::sleep(&*env.clock, Duration::from_millis(50 + env.random.next_u64() % 400))
                .await;
            if partitions.is_empty() || number % 4 == 0 {
                partitions = self.partitions().await.unwrap_or_default();
            }
            let at = env.random.next_u64() as usize % partitions.len().max(1);
            let Some(target) = partitions.get(at) else { continue };
            let (index, value) = (target.index.get(), format!("{:?} {number}", self.side));
            let Some(offset) = self.send(target, &value).await else {
                partitions.clear();
                continue;
            };
            let record =
                Acknowledged { partition: index, offset, value: value.into(), at: oracle.now() };
            oracle.state().acknowledged.push(record);
            if index == 0
                && number % 2 == 0
                && self.commit(FOLLOWING_GROUP, offset + 1).await.is_ok()
            {
                oracle.state().committed = Some(offset + 1);
            }
        }
    }

    /// Writes one record to the newest of the topic's `count` partitions.
    pub(super) async fn produce_to_newest(
        &self,
        oracle: &Oracle,
        count: usize,
    ) -> Result<(), String> {
        let partitions = self.partitions().await?;
        let target = partitions.get(count - 1).ok_or("the partition is not known yet")?;
        let value = Bytes::from_static(b"first");
        let offset = self.send(target, "first").await.ok_or("not acknowledged")?;
        let record =
            Acknowledged { partition: target.index.get(), offset, value, at: oracle.now() };
        oracle.state().acknowledged.push(record);
        Ok(())
    }

    /// Takes a step towards making `leader` lead every partition, with `replicas` replicas each.
    /// Fails until it does.
    pub(super) async fn gather_leaders(&self, leader: i32, replicas: usize) -> Result<(), String> {
        let partitions = self.partitions().await?;
        let is_done = |it: &PartitionMetadata| {
            it.leader == Some(BrokerId::new(leader)) && it.isr.len() == replicas
        };
        if partitions.iter().all(is_done) {
            return Ok(());
        }

        let others = self.side.nodes().filter(|id| *id != leader);
        let target: Vec<BrokerId> =
            [leader].into_iter().chain(others).take(replicas).map(BrokerId::new).collect();
        let names: Vec<_> = partitions.iter().map(|it| partition(it.index.get())).collect();
        let targets = names.iter().map(|name| (name.clone(), Some(target.clone()))).collect();
        self.admin.alter_reassignments(&targets).await.map_err(|error| error.to_string())?;
        let elected = self.admin.elect_leaders(Election::Preferred, Some(&names)).await;
        Err(format!("other brokers lead: {elected:?}"))
    }

    /// Sends one record with `acks=all`, and returns its offset if it is acknowledged.
    async fn send(&self, target: &PartitionMetadata, value: &str) -> Option<i64> {
        let data = PartitionProduceData {
            index: target.index.get(),
            records: Some(batch(&[value]).into()),
            ..Default::default()
        };
        let topic = TopicProduceData {
            name: TOPIC.into(),
            partition_data: vec![data],
            ..Default::default()
        };
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: 800,
            topic_data: vec![topic],
            ..Default::default()
        };
        let response =
            self.admin.client().call_broker(target.leader?, request, PRODUCE_VERSION, TIMEOUT);
        let mut topics = response.await.ok()?.responses.into_iter();
        let result = topics.next()?.partition_responses.into_iter().next()?;
        result.error_code.is_none().then_some(result.base_offset)
    }

    /// Commits `offset` of partition 0 for `group`.
    pub(super) async fn commit(&self, group: &str, offset: i64) -> Result<(), String> {
        let offset = GroupOffset {
            offset: Offset::new(offset),
            leader_epoch: LeaderEpoch::NONE,
            metadata: String::new(),
        };
        let offsets = BTreeMap::from([(partition(0), offset)]);
        let results = self.admin.alter_group_offsets(&GroupId::new(group), &offsets).await;
        let result = results.map_err(|error| error.to_string())?.into_values().next();
        result.ok_or("no result")?.map_err(|error| error.to_string())
    }

    /// The committed offset of `group` on partition 0.
    pub(super) async fn committed(&self, group: &str) -> Result<Option<i64>, String> {
        let offsets = self.admin.list_group_offsets(&GroupId::new(group), None).await;
        let offset = offsets.map_err(|error| error.to_string())?.remove(&partition(0));
        Ok(offset.transpose().map_err(|error| error.to_string())?.map(|it| it.offset.get()))
    }

    /// The high watermark of partition 0.
    pub(super) async fn end(&self) -> Result<i64, String> {
        let end = SharedLog::new(self.admin.client(), partition(0)).end().await;
        Ok(end.map_err(|error| error.to_string())?.get())
    }

    /// Every committed record, by partition and offset.
    pub(super) async fn records(&self) -> Result<BTreeMap<(i32, i64), Bytes>, String> {
        let mut records = BTreeMap::new();
        for index in self.partitions().await?.iter().map(|it| it.index.get()) {
            let log = SharedLog::new(self.admin.client(), partition(index));
            let end = log.end().await.map_err(|error| error.to_string())?;
            let mut next = Offset::ZERO;
            while next < end {
                let read = log.stored_batches_for(next, IsolationLevel::ReadUncommitted).await;
                let read = read.map_err(|error| error.to_string())?;
                if read.next <= next {
                    return Err(format!("partition {index} ends at {next}, not {end}"));
                }
                next = read.next;
                for record in read.batches.iter().flat_map(|batch| batch.records().unwrap()) {
                    let record = record.unwrap();
                    records.insert((index, record.offset.get()), record.value.unwrap_or_default());
                }
            }
        }
        Ok(records)
    }
}
