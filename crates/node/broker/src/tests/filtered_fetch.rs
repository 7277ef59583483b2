//! Tests of filtered fetches.

use super::data_path::named;
use super::quotas::{fetch_from, limit_every};
use super::support::{Client, World, batch, batch_of};
use keld_client::{ClientConfig, SharedLog};
use keld_env::{Address, Env};
use keld_record::Compression;
use keld_types::{ErrorCode, IsolationLevel, Offset, PartitionIndex, TopicName, TopicPartition};
use keld_wire::FetchFilter;

/// The record size in bytes for each two-record test batch. Some batches fit in one read of the
/// filter's scan, some span reads, and one is too large to scan.
const LENGTHS: [usize; 10] = [10, 10, 90_000, 90_000, 200_000, 10, 1_100_000, 10, 40_000, 10];

/// The indexes of the test batches that contain the text that the fetch filter searches for.
const HITS: [usize; 3] = [1, 4, 8];

fn world() -> World {
    let world = World::new(&[]);
    world.create("t", 1, &[("max.message.bytes", "4000000")]);
    world.talk(|env| async move {
        let mut client = Client::connect(&env).await;
        for (place, length) in LENGTHS.into_iter().enumerate() {
            let hay = "x".repeat(length);
            let last = format!("{hay}{}", if HITS.contains(&place) { "needle" } else { "" });
            let records = match place {
                7 | 8 => {
                    batch_of(Compression::Lz4, keld_env::sim::WALL_START_MS, None, &[&hay, &last])
                }
                _ => batch(&[&hay, &last]),
            };
            let answer = client.call(named("t", records), 9).await;
            assert_eq!(answer.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
        }
    });
    world
}

/// Fetches the offsets `from..until` with a server-side filter for `pattern` and a response size
/// limit of `bytes`. Returns the indexes of the batches received, and the number of records that
/// the broker skipped.
pub(super) async fn search(
    env: &Env,
    pattern: &str,
    (from, until): (i64, i64),
    bytes: i32,
) -> (Vec<i64>, u64) {
    let config = ClientConfig::new(vec![Address { host: "node".into(), port: 9092 }]);
    let client = keld_client::Client::lazy(env.clone(), config);
    let partition = TopicPartition::new(TopicName::new("t"), PartitionIndex::new(0));
    let log = SharedLog::sharing(&client, partition, bytes);
    let sought = FetchFilter { patterns: vec![pattern.into()], ..FetchFilter::default() };
    let (mut at, until) = (Offset::new(from), Offset::new(until));
    let (mut came, mut left_out) = (Vec::new(), 0);
    while at < until {
        let read = log.sifted_batches(at, IsolationLevel::ReadCommitted, Some((&sought, until)));
        let (read, sifted) = read.await.unwrap();
        let length: usize = read.batches.iter().map(|batch| batch.bytes().len()).sum();
        assert!(read.batches.len() == 1 || length <= bytes as usize, "{length}");
        came.extend(read.batches.iter().map(|batch| batch.header().base_offset.get() / 2));
        left_out += sifted.map_or(0, |sifted| sifted.records);
        assert!(read.next > at);
        at = read.next;
    }
    (came, left_out)
}

#[test]
fn only_batches_that_may_match_the_filter_are_sent() {
    world().talk(|env| async move {
        for bytes in [100, 1 << 20, 8 << 20] {
            assert_eq!(search(&env, "needle", (0, 20), bytes).await, (vec![1, 4, 6, 8], 12));
        }
        // Batches that are only partly in the range are left for the client to filter.
        assert_eq!(search(&env, "needle", (5, 11), 1 << 20).await, (vec![2, 4, 5], 2));
        assert_eq!(search(&env, "nothing", (0, 12), 1 << 20).await, (vec![], 12));
    });
}

#[test]
fn an_invalid_or_too_large_pattern_returns_all_batches() {
    world().talk(|env| async move {
        for pattern in ["(", r"\w{100}", &"long".repeat(300)] {
            assert_eq!(search(&env, pattern, (0, 20), 8 << 20).await, ((0..10).collect(), 0));
        }
    });
}

#[test]
fn filtered_out_bytes_count_against_the_consumers_quota() {
    world().talk(|env| async move {
        limit_every(&env, "client-id", "consumer_byte_rate", 30_000.0).await;
        let mut request = fetch_from(0);
        let sought = FetchFilter { patterns: vec!["nothing".into()], ..FetchFilter::default() };
        request.seek(&sought, Offset::new(12));
        let answer = Client::connect(&env).await.call(request, 12).await;
        assert!(answer.responses[0].partitions[0].records.as_ref().unwrap().is_empty());
        // 760 KB in ten seconds, with a limit of 30 KB per second.
        assert!((10_000..20_000).contains(&answer.throttle_time_ms), "{}", answer.throttle_time_ms);
    });
}
