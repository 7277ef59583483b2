//! `kafka-replica-verification`: checks that all replicas of a partition have the same records.
//!
//! Each round fetches from every broker's local replicas at the same offsets and compares batch
//! checksums up to the high watermark.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use keld_client::{Admin, OffsetSpec, ReplicaPart};
use keld_env::Env;
use keld_types::{BrokerId, IsolationLevel, Offset, TopicName, TopicPartition};

use super::hidden_topics;
use crate::options::{OptionSpec, Options, value};
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::kafka_error_messages::kafka_message;
use keld_ops::shared_arguments::{admin, client_config, properties, topic_pattern};
use keld_ops::shutdown_signal::Stop;
use keld_ops::time_spec;
use keld_terminal::stdio::Terminal;

pub(super) const PURPOSE: &str =
    "Validate that all replicas for a set of topics have the same data.";

pub(super) const SPECS: &[OptionSpec] = &[
    value("broker-list", "host:port,...", "REQUIRED: the brokers to connect to."),
    value("command-config", "file", "Properties file with client configs."),
    value("fetch-size", "bytes", "Maximum bytes per partition in a fetch (default: 1048576)."),
    value("max-wait-ms", "ms", "Maximum fetch wait in milliseconds (default: 1000)."),
    value("topics-include", "pattern", "Pattern of the topics to verify (default: .*)."),
    value("time", "time", "Start position: a timestamp, -1 (latest, default) or -2 (earliest)."),
    value("report-interval-ms", "ms", "Reporting interval in milliseconds (default: 30000)."),
];

/// One partition's fetch results, by broker.
type ReplicaFetches = BTreeMap<BrokerId, ReplicaPart>;

/// The largest replica lag that the replica verification has seen, with its partition and offset.
struct Lag {
    records: i64,
    partition: TopicPartition,
    offset: Offset,
}

pub(super) async fn run(terminal: &mut Terminal, env: &Env, options: &Options) -> Outcome {
    let bootstrap = options.required("broker-list")?;
    let bytes_max: i32 = options.number("fetch-size")?.unwrap_or(1 << 20);
    let wait: u64 = options.number("max-wait-ms")?.unwrap_or(1_000);
    let interval: i64 = options.number("report-interval-ms")?.unwrap_or(30_000);
    let pattern = topic_pattern(options.get("topics-include").unwrap_or(".*"))?;
    let begin = match options.number("time")?.unwrap_or(-1) {
        -1 => OffsetSpec::Latest,
        -2 => OffsetSpec::Earliest,
        timestamp => OffsetSpec::Timestamp(timestamp),
    };
    let file = properties(options.get("command-config"))?;
    let admin = admin(env, client_config(bootstrap, &file, "ReplicaVerification")?);
    let listed = admin.list_topics(true).await?.into_iter().map(|topic| topic.name);
    let topics: Vec<TopicName> = listed.filter(|name| pattern.is_match(name.as_str())).collect();
    hidden_topics::warn(terminal, &admin, options.get("topics-include")).await?;
    let mut replicas: BTreeMap<BrokerId, Vec<TopicPartition>> = BTreeMap::new();
    let mut counts: BTreeMap<TopicPartition, usize> = BTreeMap::new();
    for (name, described) in admin.describe_topics(&topics).await? {
        let described = described.map_err(|error| Failure::failed(kafka_message(&error)))?;
        for partition in described.partitions {
            let place = TopicPartition::new(name.clone(), partition.index);
            counts.insert(place.clone(), partition.replicas.len());
            for broker in partition.replicas {
                replicas.entry(broker).or_default().push(place.clone());
            }
        }
    }
    if counts.is_empty() {
        return Err(Failure::failed(
            "No topics found. topics-include if specified, is either filtering out all topics or \
             there is no topic.",
        ));
    }
    let wanted = counts.keys().map(|partition| (partition.clone(), begin)).collect();
    let mut offsets = BTreeMap::new();
    for (place, found) in admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await? {
        let found = found
            .map_err(|error| Failure::failed(format!("{place}: {}", kafka_message(&error))))?;
        offsets.insert(place, Offset::new(found.offset.get().max(0)));
    }
    let time = || {
        let now_ms = env.clock.wall_ms();
        let now = time_spec::now(now_ms);
        format!("{},{:03}", now.strftime("%Y-%m-%d %H:%M:%S"), now_ms.rem_euclid(1000))
    };
    terminal.line(format!("{}: verification process is started", time()));
    terminal.flush();
    let mut stop = Stop::on_signals(env)?;
    let mut told_ms = env.clock.wall_ms();
    loop {
        let wait = Duration::from_millis(wait);
        let parts = tokio::select! {
            biased;
            () = stop.requested() => return Ok(()),
            parts = round(&admin, &replicas, &offsets, (bytes_max, wait)) => parts,
        };
        let mut furthest: Option<Lag> = None;
        for (place, parts) in parts {
            let Some(offset) = offsets.get_mut(&place) else { continue };
            let all = counts.get(&place).copied().unwrap_or_default();
            let found = compare(&parts, all, offset).map_err(|failure| {
                Failure::failed(format!("{}: partition {place}: {}", time(), failure.message()))
            });
            for difference in found? {
                terminal.line(format!("{}: partition {place}{difference}", time()));
            }
            let end = parts.values().map(|part| part.high_watermark).max().unwrap_or(*offset);
            let records = end.get() - offset.get();
            if furthest.as_ref().is_none_or(|known| records > known.records) {
                furthest = Some(Lag { records, partition: place, offset: *offset });
            }
        }
        if env.clock.wall_ms() - told_ms > interval
            && let Some(Lag { records, partition, offset }) = furthest
        {
            let among = counts.len();
            terminal.line(format!(
                "{}: max lag is {records} for partition {partition} at offset {offset} among {among} \
                 partitions",
                time()
            ));
            told_ms = env.clock.wall_ms();
        }
        terminal.flush();
        if terminal.is_closed {
            return Ok(());
        }
    }
}

/// Runs one round of replica verification, which fetches once from every broker. A broker whose
/// fetch fails is left out of the round.
async fn round(
    admin: &Admin,
    replicas: &BTreeMap<BrokerId, Vec<TopicPartition>>,
    offsets: &BTreeMap<TopicPartition, Offset>,
    (bytes_max, wait): (i32, Duration),
) -> BTreeMap<TopicPartition, ReplicaFetches> {
    let asked = replicas.iter().map(|(broker, partitions)| async move {
        let from = partitions.iter().filter_map(|it| Some((it.clone(), *offsets.get(it)?)));
        let read = admin.read_replicas(*broker, &from.collect(), bytes_max, wait).await;
        if read.is_err() {
            // Back off. The broker may be back for the next round.
            let clock = &admin.client().env().clock;
            clock.sleep_until(clock.monotonic() + wait).await;
        }
        (*broker, read)
    });
    let mut parts: BTreeMap<TopicPartition, ReplicaFetches> =
        offsets.keys().map(|place| (place.clone(), ReplicaFetches::new())).collect();
    for (broker, read) in join_all(asked).await {
        for (place, part) in read.into_iter().flatten() {
            if let (Some(parts), Ok(part)) = (parts.get_mut(&place), part) {
                parts.insert(broker, part);
            }
        }
    }
    parts
}

/// Compares the fetched batches of one partition across its replicas, and advances `offset` past
/// the compared batches. Stops once a replica has no further batch below its high watermark.
/// Returns each checksum mismatch as text to append to the partition name.
fn compare(
    parts: &ReplicaFetches,
    replicas: usize,
    offset: &mut Offset,
) -> Result<Vec<String>, Failure> {
    let mut differences = Vec::new();
    if parts.len() < replicas {
        return Ok(differences);
    }
    for at in 0.. {
        let mut first = None;
        for (broker, part) in parts {
            let batch = part.batches.get(at).filter(|it| it.last_offset < part.high_watermark);
            let Some(batch) = batch else { return Ok(differences) };
            match first {
                None => first = Some((broker, batch)),
                Some((other, known)) if known.last_offset != batch.last_offset => {
                    return Err(Failure::failed(format!(
                        "replica {other}'s offset {} doesn't match replica {broker}'s offset {}",
                        known.last_offset, batch.last_offset
                    )));
                }
                Some((other, known)) if known.crc != batch.crc => differences.push(format!(
                    " has unmatched checksum at offset {}; replica {other}'s checksum {}; replica \
                     {broker}'s checksum {}",
                    batch.last_offset, known.crc, batch.crc
                )),
                Some(_) => {}
            }
        }
        let Some((_, batch)) = first else { break };
        *offset = batch.last_offset.next();
    }
    Ok(differences)
}

#[cfg(test)]
mod tests {
    use keld_client::StoredBatch;

    use super::*;

    fn part(high_watermark: i64, batches: &[(i64, u32)]) -> ReplicaPart {
        let batches = batches
            .iter()
            .map(|(last, crc)| StoredBatch { last_offset: Offset::new(*last), crc: *crc });
        ReplicaPart { batches: batches.collect(), high_watermark: Offset::new(high_watermark) }
    }

    #[test]
    fn replicas_are_compared_up_to_the_lowest_high_watermark() {
        let id = BrokerId::new;
        let mut offset = Offset::ZERO;
        let parts = ReplicaFetches::from([
            (id(1), part(9, &[(2, 5), (5, 6), (8, 7)])),
            (id(2), part(6, &[(2, 5), (5, 4)])),
        ]);
        assert_eq!(compare(&parts, 3, &mut offset).expect("valid"), [""; 0]);
        assert_eq!(offset, Offset::ZERO, "one replica did not answer");
        let found = compare(&parts, 2, &mut offset).expect("valid");
        assert_eq!(
            found,
            [" has unmatched checksum at offset 5; replica 1's checksum 6; replica 2's checksum 4"]
        );
        assert_eq!(offset, Offset::new(6));
        let other =
            ReplicaFetches::from([(id(1), part(9, &[(2, 5)])), (id(2), part(9, &[(3, 5)]))]);
        let failure = compare(&other, 2, &mut offset).expect_err("other batches");
        assert!(
            failure.message().contains("replica 1's offset 2 doesn't match replica 2's offset 3")
        );
    }
}
