//! Collects live samples from the nodes.

use std::collections::BTreeMap;

use keld_client::Admin;
use keld_diagnostics::{DiagnosticsQuery, Subject};
use keld_types::{BrokerId, ErrorCode, PartitionIndex, TopicName, TopicPartition};
use serde_json::Value;

use crate::diagnostics;
use crate::failure::Failure;

/// A hot partition has at least this percentage of the writes, and `HOT_TIMES` times the mean of
/// the others.
const MOST_PERCENT: i64 = 50;
const HOT_TIMES: i64 = 4;
/// The minimum number of records needed to detect a hot partition.
const RECORDS_MIN: i64 = 50;

/// A leader's samples of one partition.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct PartitionSample {
    pub(super) index: i32,
    pub(super) leader: i32,
    pub(super) written: i64,
    /// How many times the leader sampled the partition's state. `awaited` counts the samples in
    /// which a producer was waiting for a commit.
    pub(super) looks: i64,
    pub(super) awaited: i64,
    /// The number of samples in which a producer was waiting and the leader's disk was behind.
    /// `replicas` counts the same for each follower.
    pub(super) disk: i64,
    pub(super) replicas: BTreeMap<i32, i64>,
    /// Out-of-sync replicas, with the duration in milliseconds if known.
    pub(super) out_of_sync: BTreeMap<i32, Option<i64>>,
    /// Whether the last stable offset is below the high watermark.
    pub(super) is_held: bool,
}

/// One client's request statistics for one API.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct ClientSample {
    pub(super) client: String,
    pub(super) user: String,
    pub(super) host: String,
    pub(super) api: String,
    pub(super) topic: Option<String>,
    pub(super) requests: i64,
    pub(super) bytes: i64,
    pub(super) took_ms: i64,
    /// How long the client was throttled, in milliseconds. `quota` and `limit` identify the quota
    /// that caused it.
    pub(super) paused_ms: i64,
    pub(super) quota: String,
    pub(super) limit: i64,
}

/// A quota with high usage.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct QuotaSample {
    pub(super) quota: String,
    pub(super) user: String,
    pub(super) client: String,
    pub(super) topic: Option<String>,
    pub(super) limit: i64,
    pub(super) percent: i64,
}

/// The merged samples of all nodes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Samples {
    pub(super) watched_ms: i64,
    pub(super) partitions: Vec<PartitionSample>,
    pub(super) clients: Vec<ClientSample>,
    pub(super) quotas: Vec<QuotaSample>,
    /// The duration of an fsync round on each broker's slowest disk, in microseconds.
    pub(super) disks: BTreeMap<i32, i64>,
}

impl Samples {
    pub(super) async fn take(
        admin: &Admin,
        about: &Subject,
        seconds: u32,
    ) -> Result<Self, Failure> {
        let question = DiagnosticsQuery::Watch { subject: about.clone(), ms: seconds * 1_000 };
        let mut samples = Self::default();
        for (broker, lines) in diagnostics::ask(admin, &question).await {
            match lines {
                Ok(lines) => lines.iter().for_each(|line| samples.add(broker, line)),
                Err(error) if error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => {
                    return Err(diagnostics::unauthorized());
                }
                // `keld cluster health` reports unreachable nodes.
                Err(_) => {}
            }
        }
        Ok(samples)
    }

    pub(super) fn add(&mut self, broker: BrokerId, line: &Value) {
        let number = |name: &str| line[name].as_i64().unwrap_or_default();
        let text = |name: &str| line[name].as_str().unwrap_or_default().to_owned();
        let by_broker = |name: &str| {
            let members = line[name].as_object().into_iter().flatten();
            members.filter_map(|(id, value)| Some((id.parse::<i32>().ok()?, value.as_i64())))
        };
        if line["partition"].is_i64() {
            self.partitions.push(PartitionSample {
                index: i32::try_from(number("partition")).unwrap_or_default(),
                leader: broker.get(),
                written: number("written"),
                looks: number("looks"),
                awaited: number("awaited"),
                disk: number("disk"),
                replicas: by_broker("replicas")
                    .map(|(id, looks)| (id, looks.unwrap_or_default()))
                    .collect(),
                out_of_sync: by_broker("out_of_sync").collect(),
                is_held: number("stable") < number("committed"),
            });
        } else if line["api"].is_string() {
            self.clients.push(ClientSample {
                client: text("client"),
                user: text("user"),
                host: text("host"),
                api: text("api"),
                topic: line["topic"].as_str().map(str::to_owned),
                requests: number("requests"),
                bytes: number("bytes"),
                took_ms: number("took_ms"),
                paused_ms: number("paused_ms"),
                quota: text("quota"),
                limit: number("limit"),
            });
        } else if line["quota"].is_string() {
            let whole = |name: &str| line[name].as_f64().unwrap_or_default() as i64;
            self.quotas.push(QuotaSample {
                quota: text("quota"),
                user: text("user"),
                client: text("of_client"),
                topic: line["of_topic"].as_str().map(str::to_owned),
                limit: whole("limit"),
                percent: whole("percent"),
            });
        } else if line["disk"].is_string() {
            let slowest = self.disks.entry(broker.get()).or_default();
            *slowest = (*slowest).max(number("round_us"));
        } else {
            self.watched_ms = self.watched_ms.max(number("watched_ms"));
        }
    }

    /// Partitions in which an open transaction holds back `read_committed` consumers.
    pub(super) fn held(&self, topic: &TopicName) -> Vec<TopicPartition> {
        self.partitions.iter().filter(|it| it.is_held).map(|it| it.of(topic)).collect()
    }

    /// The number of records written during sampling.
    pub(super) fn written(&self) -> i64 {
        self.partitions.iter().map(|partition| partition.written).sum()
    }

    /// The hot partition, if one of several receives most of the records.
    pub(super) fn hot(&self) -> Option<&PartitionSample> {
        let all = self.written();
        let others = i64::try_from(self.partitions.len()).ok()? - 1;
        let hot = self.partitions.iter().max_by_key(|partition| partition.written)?;
        let is_hot = others > 0
            && all >= RECORDS_MIN
            && hot.written * 100 >= all * MOST_PERCENT
            && hot.written >= (all - hot.written) * HOT_TIMES / others;
        is_hot.then_some(hot)
    }

    /// The topic whose producers waited longest.
    pub(super) fn slowest_topic(&self) -> Option<String> {
        let writes = self.clients.iter().filter(|client| client.api == "Produce");
        writes.max_by_key(|client| client.took_ms)?.topic.clone()
    }
}

impl PartitionSample {
    pub(super) fn of(&self, topic: &TopicName) -> TopicPartition {
        TopicPartition::new(topic.clone(), PartitionIndex::new(self.index))
    }
}
