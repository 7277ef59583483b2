//! Unit tests of the accumulator: batching, retries and the sticky partitioner.

use super::accumulator::{Accumulator, Outcome};
use super::batch::ProducerIdentity;
use super::*;
use crate::error::ApiError;
use crate::metadata::{PartitionMetadata, TopicMetadata};
use keld_types::{BrokerId, ErrorCode, ProducerEpoch, ProducerId, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::LazyLock;
use std::task::Context;

/// The semaphore that stands in for the producer's `buffer.memory` in these tests. All records must
/// share one semaphore, as in a producer, because a batch merges its records' permits.
static MEMORY: LazyLock<Arc<Semaphore>> = LazyLock::new(|| Arc::new(Semaphore::new(100_000)));

fn topic(leaders: &[Option<i32>]) -> TopicMetadata {
    let partitions = leaders.iter().zip(0..).map(|(leader, index)| PartitionMetadata {
        index: PartitionIndex::new(index),
        leader: leader.map(BrokerId::new),
        leader_epoch: keld_types::LeaderEpoch::new(0),
        replicas: Vec::new(),
        isr: Vec::new(),
        offline: Vec::new(),
    });
    TopicMetadata {
        name: TopicName::new("t"),
        id: TopicId::ZERO,
        is_internal: false,
        partitions: partitions.collect(),
    }
}

fn record(value: &'static str) -> ProducerRecord {
    ProducerRecord::new(TopicName::new("t"), value)
}

fn tp(index: i32) -> TopicPartition {
    TopicPartition::new(TopicName::new("t"), PartitionIndex::new(index))
}

fn append(accumulator: &mut Accumulator, now_ms: u64) -> bool {
    let memory = Arc::clone(&MEMORY).try_acquire_many_owned(50).expect("there is room");
    let now = || Duration::from_millis(now_ms);
    accumulator.append(tp(0), &record("0123456789"), 0, memory, now).expect("open").1
}

fn config() -> ProducerConfig {
    ProducerConfig { idempotence: false, batch_bytes: 200, ..ProducerConfig::default() }
}

#[test]
fn keyless_records_stay_with_a_partition_for_a_batch_and_avoid_those_without_a_leader() {
    let mut accumulator = Accumulator::new(&config());
    let topic = topic(&[Some(1), None, Some(1)]);
    let mut chosen = Vec::new();
    for _ in 0..60 {
        let choice = accumulator.choose_partition(&topic, &record("0123456789"), |bound| bound / 2);
        chosen.push(choice.expect("a partition").partition.get());
    }
    chosen.dedup();
    assert!(chosen.len() > 5 && chosen.len() < 20, "{chosen:?}");
    assert_eq!(chosen.iter().copied().collect::<BTreeSet<_>>(), [0, 2].into());
}

#[test]
fn a_batch_waits_for_linger_or_until_it_is_full() {
    let mut accumulator = Accumulator::new(&config());
    let ms = Duration::from_millis;
    assert!(append(&mut accumulator, 0), "a new batch is news");
    assert!(!append(&mut accumulator, 1), "one more record is not");
    assert!(accumulator.ready(ms(4)).is_empty());
    assert_eq!(accumulator.next_deadline(), Some(ms(5)));
    assert_eq!(accumulator.ready(ms(5)), [tp(0)]);
    let batch = accumulator.take(&tp(0)).expect("it is ready");
    for _ in 0..9 {
        append(&mut accumulator, 5);
    }
    assert_eq!(accumulator.ready(ms(5)), [tp(0)], "full before linger is over");
    let written = Outcome::Written { base_offset: Offset::ZERO, log_append_time: None };
    accumulator.finish(&tp(0), batch, written, ms(6));
    assert!(!accumulator.is_done_until(2));
    assert!(accumulator.is_done_until(1));
}

#[test]
fn later_batches_do_not_overtake_a_batch_awaiting_retry() {
    let mut accumulator = Accumulator::new(&config());
    let ms = Duration::from_millis;
    for _ in 0..30 {
        append(&mut accumulator, 0);
    }
    accumulator.flush();
    let take = |accumulator: &mut Accumulator| {
        assert_eq!(accumulator.ready(ms(1)), [tp(0)]);
        accumulator.take(&tp(0)).expect("ready")
    };
    let (first, second) = (take(&mut accumulator), take(&mut accumulator));
    let lost = Outcome::Lost(ClientError::Timeout { what: String::new(), after: ms(1) });
    accumulator.finish(&tp(0), first, lost.clone(), ms(50));
    assert!(accumulator.ready(ms(100)).is_empty(), "the second is still in flight");
    accumulator.finish(&tp(0), second, lost, ms(50));
    assert!(accumulator.ready(ms(49)).is_empty(), "a pause comes first");
    assert_eq!(accumulator.ready(ms(50)), [tp(0)]);
    assert_eq!(accumulator.take(&tp(0)).map(|batch| batch.attempts()), Some(2));
}

/// An idempotent accumulator with a producer ID and several batches that are ready to send.
fn idempotent_with_batches() -> Accumulator {
    let mut accumulator = Accumulator::new(&ProducerConfig { idempotence: true, ..config() });
    for _ in 0..40 {
        append(&mut accumulator, 0);
    }
    accumulator.flush();
    let (id, epoch) = (ProducerId::new(1), ProducerEpoch::new(0));
    accumulator.set_identity(ProducerIdentity { id, epoch });
    accumulator
}

#[test]
fn only_one_batch_is_in_flight_until_the_broker_has_acknowledged_one() {
    let (mut accumulator, now) = (idempotent_with_batches(), Duration::from_millis(1));
    let error = ApiError { code: ErrorCode::NOT_LEADER_OR_FOLLOWER, message: None };
    let refused = Outcome::Refused { error, record_errors: BTreeMap::new() };
    let written = Outcome::Written { base_offset: Offset::ZERO, log_append_time: None };
    for outcome in [refused, written] {
        assert_eq!(accumulator.ready(now), [tp(0)]);
        let first = accumulator.take(&tp(0)).expect("ready");
        assert_eq!(first.sequence, Some(0));
        assert_eq!(accumulator.ready(now), [], "the second batch could overtake the first");
        accumulator.finish(&tp(0), first, outcome, now);
    }
    for _ in 0..2 {
        assert_eq!(accumulator.ready(now), [tp(0)]);
        accumulator.take(&tp(0)).expect("ready");
    }
}

/// Checks that a batch keeps its sequence number if it reaches the broker before a batch that was
/// sent earlier. This can happen if the two requests use different connections.
#[test]
fn a_batch_that_overtook_another_keeps_its_sequence() {
    let mut accumulator = idempotent_with_batches();
    let ms = Duration::from_millis;
    let written = Outcome::Written { base_offset: Offset::ZERO, log_append_time: None };
    let acknowledged = accumulator.take(&tp(0)).expect("ready");
    accumulator.finish(&tp(0), acknowledged, written.clone(), ms(1));
    let mut take = || {
        assert_eq!(accumulator.ready(ms(1)), [tp(0)]);
        accumulator.take(&tp(0)).expect("ready")
    };
    let (first, second) = (take(), take());
    let sequence = second.sequence;
    let error = ApiError { code: ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER, message: None };
    let refused = Outcome::Refused { error, record_errors: BTreeMap::new() };
    accumulator.finish(&tp(0), second, refused, ms(1));
    accumulator.finish(&tp(0), first, written, ms(1));
    assert!(!accumulator.needs_identity());
    assert_eq!(accumulator.ready(ms(1)), [tp(0)]);
    assert_eq!(accumulator.take(&tp(0)).expect("ready").sequence, sequence);
}

#[test]
fn a_closed_producer_rejects_new_records() {
    let mut accumulator = Accumulator::new(&config());
    append(&mut accumulator, 0);
    accumulator.close();
    assert!(!accumulator.is_finished(), "one batch is left");
    accumulator.fail_all(&ClientError::Closed);
    assert!(accumulator.is_finished());
    let memory = Arc::new(Semaphore::new(1)).try_acquire_owned().expect("there is room");
    let refused = accumulator.append(tp(0), &record("x"), 0, memory, || Duration::ZERO);
    assert_eq!(refused.map(|_| ()), Err(ClientError::Closed));
}

/// Returns the outcome of each completed `Delivery`: the record's offset, or the error message.
fn told(deliveries: Vec<Delivery>) -> Vec<Result<i64, String>> {
    let told = deliveries.into_iter().map(|delivery| {
        let told = futures_util::FutureExt::now_or_never(delivery).expect("it is known");
        told.map(|at| at.offset.get()).map_err(|error| error.to_string())
    });
    told.collect()
}

#[test]
fn each_record_gets_its_own_offset_or_error() {
    let mut accumulator = Accumulator::new(&ProducerConfig { batch_bytes: 9_999, ..config() });
    let send = |accumulator: &mut Accumulator| -> Vec<Delivery> {
        let one = |_| {
            let memory = Arc::clone(&MEMORY).try_acquire_many_owned(50).expect("there is room");
            let appended = accumulator.append(tp(0), &record("x"), 7, memory, || Duration::ZERO);
            appended.expect("open").0
        };
        (0..4).map(one).collect()
    };
    let refuse = |code, words: &[(usize, &str)]| {
        let error = ApiError { code, message: None };
        let words = words.iter().map(|(place, words)| (*place, (*words).to_owned()));
        Outcome::Refused { error, record_errors: words.collect() }
    };
    let written = |base| Outcome::Written { base_offset: Offset::new(base), log_append_time: None };
    let later = Duration::from_secs(1);
    let next = |accumulator: &mut Accumulator| {
        accumulator.flush();
        assert_eq!(accumulator.ready(later), [tp(0)]);
        let mut batch = accumulator.take(&tp(0)).expect("ready");
        batch.encode(None).expect("encodes");
        batch
    };
    // The batch is too large and is split. The second half completes first.
    let mut sent = send(&mut accumulator);
    let whole = next(&mut accumulator);
    accumulator.finish(&tp(0), whole, refuse(ErrorCode::MESSAGE_TOO_LARGE, &[]), later);
    let (first, second) = (next(&mut accumulator), next(&mut accumulator));
    let mut context = Context::from_waker(std::task::Waker::noop());
    assert!(Pin::new(&mut sent[0]).poll(&mut context).is_pending());
    accumulator.finish(&tp(0), second, written(12), later);
    assert!(Pin::new(&mut sent[0]).poll(&mut context).is_pending());
    accumulator.finish(&tp(0), first, written(10), later);
    assert_eq!(told(sent), [Ok(10), Ok(11), Ok(12), Ok(13)]);

    let sent = send(&mut accumulator);
    let batch = next(&mut accumulator);
    let refused = refuse(ErrorCode::INVALID_RECORD, &[(1, "no key")]);
    accumulator.finish(&tp(0), batch, refused, later);
    let told_of = told(sent);
    let says =
        |place: usize, words: &str| told_of[place].as_ref().expect_err("refused").contains(words);
    assert!(says(1, "no key") && says(0, "other records") && says(3, "other records"));

    let sent = send(&mut accumulator);
    drop(accumulator);
    assert!(told(sent).iter().all(|told| *told == Err(ClientError::Closed.to_string())));
}
