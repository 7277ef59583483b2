//! Group workloads: many members joining one group, a share group consuming a topic, and many
//! groups committing offsets.

use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::Args;
use keld_types::{ErrorCode, Uuid};
use keld_wire::messages::offset_fetch_request::OffsetFetchRequestGroup;
use keld_wire::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use keld_wire::messages::{
    ConsumerGroupHeartbeatRequest, OffsetFetchRequest, ShareFetchRequest, ShareFetchResponse,
    ShareGroupHeartbeatRequest, consumer_group_heartbeat_request,
    consumer_group_heartbeat_response,
};
use keld_wire::{Response, Str};
use serde_json::{Map, Value, json};

use super::client::Client;
use super::latency_histogram::Latencies;
use super::requests::{self, CoordinatorKey};
use super::resolve;
use crate::server_process::{now, pause};

/// Timeout for each workload in this module.
const TIMEOUT: Duration = Duration::from_mins(3);

/// `keld-bench raw members`: measures the time until every member of a new group has a partition.
#[derive(Clone, Debug, Args)]
pub(super) struct Members {
    #[arg(long)]
    bootstrap: String,
    /// A topic with one partition per member.
    #[arg(long)]
    topic: String,
    #[arg(long)]
    members: usize,
}

/// `keld-bench raw shares`: a share group acquires and accepts all records of a topic.
#[derive(Clone, Debug, Args)]
pub(super) struct Shares {
    #[arg(long)]
    bootstrap: String,
    #[arg(long)]
    topic: String,
    /// Number of members, each with its own connection and one request in flight.
    #[arg(long, default_value_t = 8)]
    members: usize,
    /// Number of records in the topic.
    #[arg(long)]
    records: u64,
    /// Size of a record's value in bytes.
    #[arg(long, default_value_t = 1024)]
    record_size: u64,
}

/// `keld-bench raw groups`: commits one offset for each of many groups.
#[derive(Clone, Debug, Args)]
pub(super) struct Groups {
    #[arg(long)]
    bootstrap: String,
    #[arg(long)]
    topic: String,
    #[arg(long)]
    groups: usize,
    #[arg(long, default_value_t = 16)]
    connections: usize,
}

type Owned = Vec<consumer_group_heartbeat_request::TopicPartitions>;

#[derive(Debug)]
struct Member {
    id: Str,
    epoch: i32,
    /// A new partition assignment that this consumer group member has received, but not yet
    /// acknowledged in a heartbeat.
    news: Option<Owned>,
    partitions: usize,
}

impl Member {
    /// Builds the next ConsumerGroupHeartbeat request of this group member.
    fn heartbeat(&mut self, group: &str, topic: &str) -> ConsumerGroupHeartbeatRequest {
        let base = ConsumerGroupHeartbeatRequest {
            group_id: group.into(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            ..ConsumerGroupHeartbeatRequest::default()
        };
        if self.epoch == 0 {
            return ConsumerGroupHeartbeatRequest {
                rebalance_timeout_ms: 60_000,
                subscribed_topic_names: Some(vec![topic.into()]),
                topic_partitions: Some(Vec::new()),
                ..base
            };
        }
        ConsumerGroupHeartbeatRequest { topic_partitions: self.news.take(), ..base }
    }

    fn take(&mut self, assignment: &consumer_group_heartbeat_response::Assignment) {
        let topics = &assignment.topic_partitions;
        self.partitions = topics.iter().map(|topic| topic.partitions.len()).sum();
        let owned = topics.iter().map(|topic| consumer_group_heartbeat_request::TopicPartitions {
            topic_id: topic.topic_id,
            partitions: topic.partitions.clone(),
            ..consumer_group_heartbeat_request::TopicPartitions::default()
        });
        self.news = Some(owned.collect());
    }
}

impl Members {
    pub(super) fn run(&self) -> anyhow::Result<Map<String, Value>> {
        let mut client = Client::connect(resolve(&self.bootstrap)?)?;
        let group = format!("{}-members", self.topic);
        client.wait_for_coordinator(CoordinatorKey::Group(&group), TIMEOUT)?;
        let member = |number| Member {
            id: format!("member-{number:05}").as_str().into(),
            epoch: 0,
            news: None,
            partitions: 0,
        };
        let mut members: Vec<Member> = (0..self.members).map(member).collect();
        let (mut latencies, began) = (Latencies::new(), now());
        while members.iter().any(|member| member.partitions != 1) {
            ensure!(began.elapsed() < TIMEOUT, "{group} is not assigned after {TIMEOUT:?}");
            for member in &mut members {
                let request = member.heartbeat(&group, &self.topic);
                let asked = now();
                let response = match client.call(request, 0)? {
                    Response::ConsumerGroupHeartbeat(response) => response,
                    other => bail!("unexpected response to a heartbeat: {other:?}"),
                };
                latencies.record(asked.elapsed());
                match response.error_code {
                    ErrorCode::NONE => member.epoch = response.member_epoch,
                    ErrorCode::COORDINATOR_LOAD_IN_PROGRESS | ErrorCode::NOT_COORDINATOR => {}
                    code => bail!("{}: {code} {:?}", member.id.as_str(), response.error_message),
                }
                if let Some(assignment) = &response.assignment {
                    member.take(assignment);
                }
            }
        }
        let seconds = began.elapsed().as_secs_f64();
        for member in &members {
            let leaves = ConsumerGroupHeartbeatRequest {
                group_id: group.as_str().into(),
                member_id: member.id.clone(),
                member_epoch: -1,
                ..ConsumerGroupHeartbeatRequest::default()
            };
            client.call(leaves, 0)?;
        }
        let mut line = Map::new();
        line.insert("requests".to_owned(), json!(latencies.count()));
        line.insert("operations".to_owned(), json!(self.members));
        line.insert("seconds".to_owned(), json!(seconds));
        latencies.describe(&mut line);
        Ok(line)
    }
}

/// A share group member with its own connection.
struct ShareMember {
    client: Client,
    group: String,
    id: Str,
    topic: Uuid,
    partitions: Vec<i32>,
}

/// A member's acquired records, as `(partition, first offset, last offset)`.
type AcquiredRanges = Vec<(i32, i64, i64)>;

impl ShareMember {
    /// Creates share group member number `number`, joins `group` and waits for an assignment.
    fn join(
        address: SocketAddr,
        group: &str,
        number: usize,
        topic: &str,
    ) -> anyhow::Result<(Self, i32)> {
        let mut client = Client::connect(address)?;
        let id: Str = format!("member-{number:04}").as_str().into();
        let (mut epoch, began) = (0, now());
        loop {
            let request = ShareGroupHeartbeatRequest {
                group_id: group.into(),
                member_id: id.clone(),
                member_epoch: epoch,
                subscribed_topic_names: (epoch == 0).then(|| vec![topic.into()]),
                ..ShareGroupHeartbeatRequest::default()
            };
            let response = match client.call(request, 1)? {
                Response::ShareGroupHeartbeat(response) => response,
                other => bail!("unexpected response to a heartbeat: {other:?}"),
            };
            if response.error_code.is_none() {
                epoch = response.member_epoch;
            }
            let assigned = response.assignment.into_iter().flat_map(|it| it.topic_partitions);
            if let Some(topic) = assigned.into_iter().find(|topic| !topic.partitions.is_empty()) {
                let (topic, partitions) = (topic.topic_id, topic.partitions);
                let group = group.to_owned();
                return Ok((Self { client, group, id, topic, partitions }, epoch));
            }
            ensure!(began.elapsed() < TIMEOUT, "no partitions: {:?}", response.error_code);
            pause(Duration::from_millis(50));
        }
    }

    /// Sends a ShareFetch request that acknowledges the previously acquired records in `held` as
    /// accepted, and acquires more.
    fn fetch(
        &mut self,
        session_epoch: i32,
        held: &AcquiredRanges,
    ) -> anyhow::Result<ShareFetchResponse> {
        const ACCEPT: i8 = 1;
        let accepted = |partition: i32| -> Vec<AcknowledgementBatch> {
            let own = held.iter().filter(|(of, _, _)| *of == partition);
            own.map(|(_, first, last)| AcknowledgementBatch {
                first_offset: *first,
                last_offset: *last,
                acknowledge_types: vec![ACCEPT],
                ..AcknowledgementBatch::default()
            })
            .collect()
        };
        let partitions = self.partitions.iter().map(|partition| FetchPartition {
            partition_index: *partition,
            acknowledgement_batches: accepted(*partition),
            ..FetchPartition::default()
        });
        let topic = FetchTopic {
            topic_id: self.topic,
            partitions: partitions.collect(),
            ..FetchTopic::default()
        };
        let request = ShareFetchRequest {
            group_id: Some(self.group.as_str().into()),
            member_id: Some(self.id.clone()),
            share_session_epoch: session_epoch,
            max_wait_ms: 100,
            min_bytes: 1,
            max_bytes: 50 << 20,
            // The Java share consumer's defaults.
            max_records: 500,
            batch_size: 500,
            topics: vec![topic],
            ..ShareFetchRequest::default()
        };
        match self.client.call(request, 2)? {
            Response::ShareFetch(response) => Ok(response),
            other => bail!("unexpected response to ShareFetch: {other:?}"),
        }
    }
}

/// Returns the records that a fetch acquired, or its error.
fn taken(response: &ShareFetchResponse) -> anyhow::Result<AcquiredRanges> {
    ensure!(response.error_code.is_none(), "{} {:?}", response.error_code, response.error_message);
    let mut held = AcquiredRanges::new();
    for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
        let codes = [partition.error_code, partition.acknowledge_error_code];
        if let Some(code) = codes.into_iter().find(|code| !code.is_none()) {
            bail!("partition {}: {code}", partition.partition_index);
        }
        let acquired = partition.acquired_records.iter();
        held.extend(
            acquired.map(|it| (partition.partition_index, it.first_offset, it.last_offset)),
        );
    }
    Ok(held)
}

fn count(held: &AcquiredRanges) -> u64 {
    held.iter().map(|(_, first, last)| u64::try_from(last - first + 1).unwrap_or_default()).sum()
}

impl Shares {
    pub(super) fn run(&self) -> anyhow::Result<Map<String, Value>> {
        use std::sync::atomic::{AtomicU64, Ordering};
        let address = resolve(&self.bootstrap)?;
        let group = format!("{}-shared", self.topic);
        let mut client = Client::connect(address)?;
        client.wait_for_coordinator(CoordinatorKey::Group(&group), TIMEOUT)?;
        client.alter_group(&group, &[("share.auto.offset.reset", "earliest")])?;
        let mut members = Vec::new();
        for number in 0..self.members {
            members.push(ShareMember::join(address, &group, number, &self.topic)?.0);
        }
        let (accepted, began) = (AtomicU64::new(0), now());
        let accepted = &accepted;
        let work = |mut member: ShareMember| -> anyhow::Result<u64> {
            let (mut epoch, mut held, mut requests) = (0, AcquiredRanges::new(), 0);
            while accepted.load(Ordering::Relaxed) < self.records {
                ensure!(began.elapsed() < TIMEOUT, "the topic was not consumed within {TIMEOUT:?}");
                let response = member.fetch(epoch, &held)?;
                accepted.fetch_add(count(&held), Ordering::Relaxed);
                held = taken(&response)?;
                epoch += 1;
                requests += 1;
            }
            Ok(requests)
        };
        let requests = thread::scope(|scope| {
            let workers: Vec<_> =
                members.into_iter().map(|member| scope.spawn(move || work(member))).collect();
            workers.into_iter().try_fold(0, |all, worker| {
                anyhow::Ok(all + worker.join().ok().context("a member panicked")??)
            })
        })?;
        let mut line = Map::new();
        line.insert("requests".to_owned(), json!(requests));
        line.insert("records".to_owned(), json!(self.records));
        line.insert("bytes".to_owned(), json!(self.records * self.record_size));
        line.insert("seconds".to_owned(), json!(began.elapsed().as_secs_f64()));
        Ok(line)
    }
}

fn group_name(number: usize) -> String {
    format!("kept-{number:06}")
}

impl Groups {
    pub(super) fn run(&self) -> anyhow::Result<Map<String, Value>> {
        let address = resolve(&self.bootstrap)?;
        let mut client = Client::connect(address)?;
        client.wait_for_coordinator(CoordinatorKey::Group("kept"), TIMEOUT)?;
        let began = now();
        let work = |worker: usize| -> anyhow::Result<()> {
            let mut client = Client::connect(address)?;
            for number in (worker..self.groups).step_by(self.connections.max(1)) {
                let mut commit = requests::offset_commit(&group_name(number), &self.topic, 0)?;
                commit.set_offset(i64::try_from(number)?);
                client.wait_for_commit(&commit.bytes, TIMEOUT)?;
            }
            Ok(())
        };
        thread::scope(|scope| {
            let workers: Vec<_> =
                (0..self.connections).map(|worker| scope.spawn(move || work(worker))).collect();
            workers
                .into_iter()
                .try_for_each(|worker| worker.join().ok().context("a client panicked")?)
        })?;
        let mut line = Map::new();
        line.insert("operations".to_owned(), json!(self.groups));
        line.insert("seconds".to_owned(), json!(began.elapsed().as_secs_f64()));
        Ok(line)
    }
}

/// Polls a starting node until it returns committed offsets for a sample of the `groups` groups,
/// spread over all partitions of the offsets topic.
pub(crate) fn wait_for_groups(address: SocketAddr, groups: usize) -> anyhow::Result<()> {
    let began = now();
    let asked = |number: usize| OffsetFetchRequestGroup {
        group_id: group_name(number).as_str().into(),
        // All topics.
        topics: None,
        ..OffsetFetchRequestGroup::default()
    };
    let wanted: Vec<_> = (0..groups).step_by((groups / 1_000).max(1)).map(asked).collect();
    while began.elapsed() < TIMEOUT {
        let request =
            OffsetFetchRequest { groups: wanted.clone(), ..OffsetFetchRequest::default() };
        let answer = Client::connect(address).and_then(|mut client| client.call(request, 8));
        if let Ok(Response::OffsetFetch(answer)) = answer
            && answer.groups.iter().all(|group| group.error_code.is_none())
        {
            let has_offset = answer.groups.iter().filter(|group| !group.topics.is_empty()).count();
            ensure!(
                has_offset == wanted.len(),
                "only {has_offset} groups still have their offsets"
            );
            return Ok(());
        }
        pause(Duration::from_millis(2));
    }
    bail!("groups are not loaded after {TIMEOUT:?}")
}
