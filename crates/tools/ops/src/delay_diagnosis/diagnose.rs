//! Derives the causes of delay from the nodes' samples.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::TopicDescription;
use keld_diagnostics::{ClientProfile, QuotaProfile};
use keld_types::TopicPartition;

use super::cause::Cause;
use super::hot_keys::HotKey;
use super::live_sampling::{Samples, topic_partition};
use super::metric_history::Histories;
use super::store_waits;
use crate::groups::OpenTransaction;
use crate::text_formatting::{plural, shell_arguments};

/// A partition is reported as delaying its producers only if at least this percentage of its
/// samples show a producer waiting for its records to be committed.
const AWAITED_PERCENT_MIN: i64 = 5;

/// If no single key dominates a partition, it counts as hot only if its lifetime record count is
/// also this many times the mean of the other partitions.
///
/// Producers send keyless records to one partition at a time, so a short sample alone would make
/// that partition look hot.
const HOT_LIFETIME_TIMES: i64 = 2;

/// The threshold for blaming a disk or a follower for producer delay. It must have been behind in
/// at least this percentage of the samples that show a waiting producer.
const REASON_PERCENT_MIN: i64 = 50;

/// An open transaction is reported as blocking consumers only if it has been idle for at least this
/// many milliseconds.
const SILENT_MS_MIN: i64 = 3_000;

/// A disk at its limit is reported for the whole cluster if group commits take at least this long.
const SLOW_ROUND_US_MIN: u64 = 3_000;

/// The usage percentage at which a quota counts as exhausted.
const QUOTA_PERCENT_MIN: f64 = 100.0;

/// The observations of a topic from which the causes of its delay are diagnosed.
pub(super) struct TopicEvidence<'a> {
    pub(super) topic: &'a TopicDescription,
    pub(super) samples: &'a Samples,
    pub(super) open: &'a BTreeMap<TopicPartition, OpenTransaction>,
    pub(super) key: Option<&'a HotKey>,
    pub(super) wall_ms: i64,
    pub(super) cluster: &'a Histories,
}

/// Returns all causes of delay for a topic, most severe first.
pub(super) fn topic(evidence: &TopicEvidence<'_>) -> Vec<Cause> {
    let mut causes = Vec::new();
    causes.extend(leaderless(evidence.topic));
    causes.extend(rejections(evidence.samples));
    causes.extend(store_waits::small_batches(evidence.samples));
    causes.extend(waits(evidence));
    causes.extend(quotas(evidence.samples, &Histories::default()));
    causes.extend(hot(evidence));
    causes.extend(transactions(evidence));
    causes.extend(out_of_sync(evidence));
    causes
}

fn leaderless(topic: &TopicDescription) -> Option<Cause> {
    let count = topic.partitions.iter().filter(|partition| partition.leader.is_none()).count();
    (count > 0).then(|| Cause {
        kind: "leader",
        what: format!(
            "no leader for {count} of {}: reads and writes fail there",
            plural(topic.partitions.len(), "partition")
        ),
        next: "`keld cluster health` shows which broker has their records".to_owned(),
        since_ms: None,
    })
}

/// Reports the Produce requests that brokers rejected, once for each error.
pub(super) fn rejections(samples: &Samples) -> Vec<Cause> {
    let mut by_error: BTreeMap<&str, (u64, BTreeSet<&str>)> = BTreeMap::new();
    for client in &samples.clients {
        let (Some(error), Some(topic)) = (&client.rejection, &client.topic) else { continue };
        let (requests, topics) = by_error.entry(error).or_default();
        *requests += client.rejected;
        topics.insert(topic);
    }

    let cause = |(error, (requests, topics)): (&str, (u64, BTreeSet<&str>))| {
        let mut target = format!("topic {}", topics.first().copied().unwrap_or_default());
        if topics.len() > 1 {
            target = format!("{target} and {}", plural(topics.len() - 1, "other topic"));
        }
        let next = match error {
            "KAFKA_STORAGE_ERROR" => {
                "a disk is full or has failed, or a replica is corrupt: `keld cluster health` shows which"
            }
            "NOT_ENOUGH_REPLICAS" | "NOT_ENOUGH_REPLICAS_AFTER_APPEND" | "REQUEST_TIMED_OUT" => {
                "`keld cluster health` shows the cause"
            }
            _ => "the producer's log has the details",
        };
        Cause {
            kind: "rejected",
            what: format!(
                "writes to {target} are rejected with {error}: {} in {} ms",
                plural(requests, "request"),
                samples.watched_ms
            ),
            next: next.to_owned(),
            since_ms: None,
        }
    };
    by_error.into_iter().map(cause).collect()
}

/// Reports the slow disks, lagging followers and object store that delay the acknowledgement of a
/// topic's produce requests.
fn waits(evidence: &TopicEvidence<'_>) -> Vec<Cause> {
    let samples = evidence.samples;
    let looks = samples.profiles().map(|it| i64::from(it.samples)).max().unwrap_or_default();
    let busiest = samples.profiles().map(|it| i64::from(it.awaited)).max().unwrap_or_default();
    let awaited: i64 = samples.profiles().map(|it| i64::from(it.awaited)).sum();
    if busiest * 100 < looks * AWAITED_PERCENT_MIN || awaited == 0 {
        return Vec::new();
    }
    let (mut disks, mut replicas) = (BTreeMap::<i32, i64>::new(), BTreeMap::<i32, i64>::new());
    for (leader, partition) in &samples.partitions {
        *disks.entry(*leader).or_default() += i64::from(partition.disk);
        for (id, looks) in &partition.replicas {
            *replicas.entry(*id).or_default() += i64::from(*looks);
        }
    }
    let part = |looks: i64| looks * 100 / awaited;
    let mut causes = Vec::new();
    let store: i64 = samples.profiles().map(|it| i64::from(it.store)).sum();
    if part(store) >= REASON_PERCENT_MIN {
        causes.push((store, store_waits::store(samples, part(store))));
    }
    replicas.retain(|_, looks| part(*looks) >= REASON_PERCENT_MIN);
    if let Some(looks) = replicas.values().copied().min() {
        let brokers = replicas.keys().map(|id| format!("broker {id}"));
        let brokers = brokers.collect::<Vec<_>>().join(" and ");
        let whose = if replicas.len() == 1 { "its replica was" } else { "their replicas were" };
        let percent = part(looks).min(100);
        let downloads = match store_waits::is_object_topic(samples) {
            true => ", and how fast followers in other racks download from the object store",
            false => "",
        };
        causes.push((
            looks,
            Cause {
                kind: "follower",
                what: format!(
                    "producers wait for {brokers}: {whose} behind in {percent} % of the waits"
                ),
                next: format!(
                    "run `keld cluster health`, and check the disk, network and load of {brokers}{downloads}"
                ),
                since_ms: None,
            },
        ));
    }
    disks.retain(|_, looks| part(*looks) >= REASON_PERCENT_MIN);
    disks.retain(|id, _| {
        !store_waits::hides_sync(samples, samples.disks.get(id).copied().unwrap_or(0))
    });
    for (&id, &looks) in &disks {
        let round_us = samples.disks.get(&id).copied().unwrap_or_default();
        let slow = evidence.cluster.last("sync_us");
        causes.push((looks, Cause {
            kind: "disk",
            what: format!(
                "producers wait for the disk of broker {id}, where an fsync takes {}.{} ms: {} % of the waits",
                round_us / 1_000, round_us % 1_000 / 100, part(looks).min(100)
            ),
            next: "produce larger batches (`linger.ms`, `batch.size`) or use a faster disk; `keld.durability=replicated` waits for replication instead of fsync".to_owned(),
            since_ms: evidence.cluster.since("sync_us", |us| us > 0 && us * 2 >= slow),
        }));
    }
    causes.sort_by_key(|(looks, _)| -looks);

    let is_awaited = |id: &i32| disks.contains_key(id) || replicas.contains_key(id);
    let limits = samples.disk_limits.iter().filter(|(id, _)| is_awaited(id));
    causes
        .into_iter()
        .map(|(_, cause)| cause)
        .chain(limits.map(|(_, limit)| limit.clone()))
        .collect()
}

/// Reports throttled clients and exhausted topic quotas.
pub(super) fn quotas(samples: &Samples, history: &Histories) -> Vec<Cause> {
    let since_ms = history.since("quota_percent", |percent| percent >= 100);
    let mut throttled: BTreeMap<(&str, &str, &str, u64), u64> = BTreeMap::new();
    for ClientProfile { client, user, throttled_ms, quota, limit, .. } in &samples.clients {
        *throttled.entry((client, user, quota, *limit)).or_default() += throttled_ms;
    }
    let mut causes = Vec::new();
    for ((client, user, quota, limit), ms) in throttled.into_iter().filter(|(_, ms)| *ms > 0) {
        causes.push(Cause {
            kind: "quota",
            what: format!(
                "client {client} ({user}) has reached its quota {quota}={limit}: it was throttled for {ms} ms in {} ms",
                samples.watched_ms
            ),
            next: "`keld kafka-configs --bootstrap-server HOST:PORT --describe --entity-type clients --entity-type users` shows quotas".to_owned(),
            since_ms,
        });
    }
    let of_topics = exhausted(samples).filter_map(|quota| Some((quota, quota.topic.as_ref()?)));
    for (QuotaProfile { quota, limit, .. }, topic) in of_topics {
        causes.push(Cause {
            kind: "quota",
            what: format!(
                "topic {topic} has reached its {quota} of {limit} bytes per second per broker"
            ),
            next: format!("`keld config get topic:{topic}` shows the limit"),
            since_ms: None,
        });
    }
    causes
}

/// Iterates over the exhausted quotas. Every broker reports the same quota, so duplicates are
/// removed.
fn exhausted(samples: &Samples) -> impl Iterator<Item = &QuotaProfile> {
    let mut seen = BTreeSet::new();
    let exhausted = samples.quotas.iter().filter(|quota| quota.percent >= QUOTA_PERCENT_MIN);
    exhausted.filter(move |it| seen.insert((&it.quota, &it.user, &it.client, &it.topic)))
}

fn hot(evidence: &TopicEvidence<'_>) -> Option<Cause> {
    let (samples, partitions) = (evidence.samples, evidence.topic.partitions.len());
    let hot = samples.hot()?;
    let others = samples.profiles().map(|it| it.end).sum::<i64>() - hot.end;
    let mean = others / i64::try_from(samples.partitions.len() - 1).ok()?;
    if evidence.key.is_none() && hot.end < mean.saturating_mul(HOT_LIFETIME_TIMES) {
        return None;
    }
    let percent = hot.written * 100 / samples.written().max(1);
    let name = topic_partition(&evidence.topic.name, hot);
    let (kind, by_key) = match evidence.key {
        Some(HotKey { key, percent }) => ("key", format!("; {percent} % have the key “{key}”")),
        None => ("partition", String::new()),
    };
    Some(Cause {
        kind,
        what: format!("{name}, one of {partitions}, gets {percent} % of all records{by_key}"),
        next: match evidence.key {
            Some(_) => {
                "records with the same key always go to one partition: use a more specific key"
                    .to_owned()
            }
            None => format!(
                "`keld consume {} -p {} --last 100 -f '%k\\n'` shows their keys",
                name.topic, hot.partition
            ),
        },
        since_ms: None,
    })
}

fn transactions(evidence: &TopicEvidence<'_>) -> Vec<Cause> {
    let silent =
        |open: &&OpenTransaction| open.hangs || evidence.wall_ms - open.last_ms >= SILENT_MS_MIN;
    let mut seen = BTreeSet::new();
    let open = evidence.open.iter().filter(|(_, open)| silent(open) && seen.insert(open.producer));
    open.map(|(partition, open)| {
        let (whose, next) = match &open.id {
            Some(id) => (
                format!("the producer {id}"),
                format!("`keld transaction describe {0}`; `keld transaction abort {0}` ends it", shell_arguments(id.as_str(), &[])),
            ),
            None => (
                format!("producer id {}", open.producer),
                format!(
                    "`keld transaction abort -t {} -p {} --start-offset {}`",
                    partition.topic, partition.partition, open.start
                ),
            ),
        };
        Cause {
            kind: "transaction",
            what: format!("{partition}: read_committed consumers wait for a transaction of {whose}, open from offset {}", open.start),
            next,
            since_ms: Some(open.last_ms),
        }
    })
    .collect()
}

fn out_of_sync(evidence: &TopicEvidence<'_>) -> Vec<Cause> {
    let mut behind: BTreeMap<i32, (usize, Option<i64>)> = BTreeMap::new();
    for (id, ms) in evidence.samples.profiles().flat_map(|partition| &partition.out_of_sync) {
        let (count, longest) = behind.entry(*id).or_default();
        *count += 1;
        *longest = (*longest).max(*ms);
    }
    behind
        .into_iter()
        .map(|(id, (partitions, ms))| Cause {
            kind: "out-of-sync",
            what: format!(
                "broker {id} is out of sync with {}: writes do not wait for it, but fault tolerance is reduced",
                plural(partitions, "partition")
            ),
            next: "`keld cluster health` shows the cause".to_owned(),
            since_ms: ms.map(|ms| evidence.wall_ms - ms),
        })
        .collect()
}

/// Returns the cluster-wide causes of delay that the metrics show.
pub(super) fn cluster(samples: &Samples, history: &Histories) -> Vec<Cause> {
    let mut causes = rejections(samples);
    let out_of_sync = history.of("out_of_sync").and_then(|day| day.values.last().copied());
    if let Some(partitions) = out_of_sync.filter(|partitions| *partitions > 0) {
        causes.push(Cause {
            kind: "out-of-sync",
            what: format!(
                "{} under-replicated",
                match partitions {
                    1 => "1 partition is".to_owned(),
                    partitions => format!("{partitions} partitions are"),
                }
            ),
            next: "`keld cluster health` shows the cause".to_owned(),
            since_ms: history.since("out_of_sync", |partitions| partitions > 0),
        });
    }
    // Another process may keep a disk busy that the broker does not need.
    let is_delayed = |id: &i32| samples.disks.get(id).is_some_and(|us| *us >= SLOW_ROUND_US_MIN);
    let limits = samples.disk_limits.iter().filter(|(id, _)| is_delayed(id));
    causes.extend(limits.map(|(_, limit)| limit.clone()));
    for quota in exhausted(samples) {
        let QuotaProfile { quota: name, user, client, topic, limit, .. } = quota;
        let whose = match topic {
            Some(topic) => format!("topic {topic}"),
            None => format!("client {client} {user}").trim().to_owned(),
        };
        causes.push(Cause {
            kind: "quota",
            what: format!("{whose} has reached its quota {name}={limit}"),
            next: format!(
                "`keld why {}`",
                shell_arguments(
                    topic.as_deref().unwrap_or(if client.is_empty() { user } else { client }),
                    &[]
                )
            ),
            since_ms: None,
        });
    }
    causes
}

/// Formats a sentence that says how many records were written in the last minute, and what could
/// not be checked.
pub(super) fn traffic(samples: &Samples, history: &Histories) -> String {
    let unchecked = match samples.watched_ms {
        0 => "; no samples were taken, so disks, quotas and rejected writes were not checked",
        _ => "",
    };
    format!("{} written in the last minute{unchecked}", plural(history.last("written"), "record"))
}

/// Formats a summary of produce throughput and latency, which is shown when no cause of delay is
/// found.
pub(super) fn writing(samples: &Samples) -> String {
    match (samples.produce_latency_ms(), samples.watched_ms) {
        (_, 0) => "no samples were taken".to_owned(),
        (None, ms) => format!("no writes in {ms} ms"),
        (Some(latency), ms) => format!(
            "{} written in {ms} ms, with a mean produce latency of {latency} ms",
            plural(samples.written(), "record")
        ),
    }
}
