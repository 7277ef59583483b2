//! Tests of both transaction protocols: committed records appear once, and aborted ones never.

use crate::connecting::config;
use crate::fake_broker::{FakeBroker, Fault};
use keld_client::{
    Client, GroupMetadata, OffsetAndMetadata, ProducerConfig, ProducerRecord, TransactionConfig,
    TransactionError, TransactionalProducer,
};
use keld_env::Env;
use keld_env::sim::Simulation;
use keld_types::{
    ErrorCode, GroupId, Offset, PartitionIndex, TopicName, TopicPartition, TransactionalId,
};
use std::collections::BTreeMap;
use std::future::Future;
use std::time::Duration;

/// The `transaction.version` levels to test: one before and one with implicit partition
/// registration (KIP-890).
const LEVELS: [i16; 2] = [0, 2];

fn record(partition: i32, value: String) -> ProducerRecord {
    let mut record = ProducerRecord::new(TopicName::new("t"), value);
    record.partition = Some(PartitionIndex::new(partition));
    record
}

async fn start(client: &Client) -> Result<TransactionalProducer, TransactionError> {
    let config =
        ProducerConfig { batch_bytes: 200, linger: Duration::ZERO, ..ProducerConfig::default() };
    let transactions = TransactionConfig::new(TransactionalId::new("x"));
    TransactionalProducer::init(client, config, transactions).await
}

/// Runs `work` in a simulation against a fake broker with two partitions and the
/// `transaction.version` level `level`. `faults` holds the faults to inject into Produce requests
/// and into coordinator requests. Returns the output of `work`, and the broker for inspection.
fn run<T, F>(level: i16, seed: u64, faults: &[Vec<Fault>; 2], work: fn(Env) -> F) -> (T, FakeBroker)
where
    T: Send + 'static,
    F: Future<Output = T> + Send + 'static,
{
    let mut simulation = Simulation::new(seed);
    let (broker, _process) = FakeBroker::start(&mut simulation, 2);
    let [produce, coordinate] = faults;
    broker.state().transactions.level = level;
    broker.state().faults = produce.clone().into();
    broker.state().transactions.faults = coordinate.clone().into();
    let process = simulation.process("client");
    let done = simulation.run(&process, work(process.env().clone()));
    (done.unwrap_or_else(|stalled| panic!("level {level} seed {seed}: {stalled:?}")), broker)
}

/// Runs ten transactions and aborts every third. Returns the numbers of the committed ones.
async fn ten_transactions(env: Env) -> Vec<usize> {
    let client = Client::connect(env, config()).await.expect("the broker is there");
    let mut producer = start(&client).await.expect("the only one of its name");
    let mut committed = Vec::new();
    for number in 0..10 {
        producer.begin().expect("none is open");
        let mut outcome = write(&producer, number).await;
        if outcome.is_ok() && number % 3 != 2 {
            outcome = producer.commit().await;
            while matches!(outcome, Err(TransactionError::Unanswered(_))) {
                outcome = producer.commit().await;
            }
            if outcome.is_ok() {
                committed.push(number);
                continue;
            }
        }
        if let Err(error) = &outcome {
            assert!(matches!(error, TransactionError::Abortable(_)), "{number}: {error}");
        }
        while let Err(error) = producer.abort().await {
            assert!(matches!(error, TransactionError::Unanswered(_)), "{number}: {error}");
        }
    }
    producer.close(Duration::from_secs(5)).await.expect("nothing is open");
    committed
}

async fn write(producer: &TransactionalProducer, number: usize) -> Result<(), TransactionError> {
    for i in 0..20 {
        producer.send(record(i % 2, format!("{number}"))).await?;
    }
    let offset = OffsetAndMetadata {
        offset: Offset::new(i64::try_from(number).expect("small")),
        metadata: String::new(),
    };
    let input = TopicPartition::new(TopicName::new("input"), PartitionIndex::new(0));
    let group = GroupMetadata::standalone(GroupId::new("g"));
    producer.send_offsets(&BTreeMap::from([(input, offset)]), &group).await
}

fn check(committed: &[usize], broker: &FakeBroker, context: &str) {
    let state = broker.state();
    let expected: Vec<String> =
        committed.iter().flat_map(|number| vec![number.to_string(); 10]).collect();
    for partition in 0..2 {
        let log = &state.logs[&("t".to_owned(), partition)];
        assert_eq!(log.committed_values(), expected, "partition {partition}, {context}");
    }
    let last = committed.last().map(|number| i64::try_from(*number).expect("small"));
    assert_eq!(state.committed.get(&("input".to_owned(), 0)).copied(), last, "{context}");
}

#[test]
fn under_faults_committed_records_appear_once_and_aborted_ones_never() {
    let mut spoilt = 0;
    for (level, seed) in LEVELS.into_iter().flat_map(|level| (0..25).map(move |seed| (level, seed)))
    {
        let mut dice: u64 = seed;
        let mut roll = |of: u64| {
            dice = dice
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (dice >> 33) % of
        };
        let mut faults = [Vec::new(), Vec::new()];
        for _ in 0..10 {
            faults[0].push(match roll(6) {
                0 => Fault::Cut,
                1 => Fault::WriteAndCut,
                2 => Fault::Refuse(ErrorCode::NOT_ENOUGH_REPLICAS),
                3 => Fault::Refuse(ErrorCode::TRANSACTION_ABORTABLE),
                4 => Fault::Refuse(ErrorCode::UNKNOWN_PRODUCER_ID),
                _ => Fault::Delay(Duration::from_millis(1)),
            });
            faults[1].push(match roll(6) {
                0 => Fault::Cut,
                1 => Fault::WriteAndCut,
                2 => Fault::Refuse(ErrorCode::CONCURRENT_TRANSACTIONS),
                3 => Fault::Refuse(ErrorCode::NOT_COORDINATOR),
                _ => Fault::Delay(Duration::from_millis(1)),
            });
        }
        let context = format!("level {level} seed {seed} {faults:?}");
        let (committed, broker) = run(level, seed, &faults, ten_transactions);
        check(&committed, &broker, &context);
        spoilt += 7 - committed.len();
    }
    assert!((50..250).contains(&spoilt), "{spoilt} of 350 transactions were aborted for a fault");
}

#[test]
fn without_faults_every_transaction_commits_unless_explicitly_aborted() {
    for level in LEVELS {
        let (committed, broker) = run(level, 1, &[Vec::new(), Vec::new()], ten_transactions);
        assert_eq!(committed, [0, 1, 3, 4, 6, 7, 9], "level {level}");
        check(&committed, &broker, &format!("level {level}"));
        let introduced =
            broker.state().requests.iter().filter(|api| api.name() == "InitProducerId").count();
        assert_eq!(introduced, 1, "level {level}: an epoch lasts, or comes with the end");
    }
}

#[test]
fn the_older_of_two_producers_is_fenced() {
    for level in LEVELS {
        let work = |env| async move {
            let client = Client::connect(env, config()).await.expect("there");
            let mut older = start(&client).await.expect("the only one");
            older.begin().expect("none is open");
            older.send(record(0, "old".to_owned())).await.expect("taken").await.expect("written");
            let mut newer = start(&client).await.expect("takes over");
            let delivery = older.send(record(0, "late".to_owned())).await;
            if let Ok(delivery) = delivery {
                delivery.await.expect_err("of an older epoch");
            }
            let abort = older.abort().await.expect_err("fenced");
            assert!(matches!(abort, TransactionError::Fenced(_)), "{abort}");
            assert_eq!(older.begin(), Err(abort), "it stays so");
            newer.begin().expect("none is open");
            newer.send(record(0, "new".to_owned())).await.expect("taken");
            newer.commit().await.expect("committed");
        };
        let ((), broker) = run(level, 2, &[Vec::new(), Vec::new()], work);
        let values = broker.state().logs[&("t".to_owned(), 0)].committed_values();
        assert_eq!(values, ["new"], "level {level}");
    }
}

#[test]
fn a_rejected_record_fails_only_its_own_transaction() {
    for level in LEVELS {
        let faults = [vec![Fault::Refuse(ErrorCode::INVALID_RECORD)], Vec::new()];
        let work = |env| async move {
            let client = Client::connect(env, config()).await.expect("there");
            let mut producer = start(&client).await.expect("the only one");
            producer.begin().expect("none is open");
            let refused = producer.send(record(0, "bad".to_owned())).await.expect("taken");
            let commit = producer.commit().await.expect_err("a record is missing");
            assert!(matches!(commit, TransactionError::Abortable(_)), "{commit}");
            assert_eq!(commit.cause(), Some(&refused.await.expect_err("refused")));
            let next = producer.send(record(0, "too late".to_owned())).await;
            assert_eq!(next.expect_err("it has failed"), commit);
            producer.abort().await.expect("aborted");
            producer.begin().expect("none is open");
            producer.send(record(0, "good".to_owned())).await.expect("taken");
            producer.commit().await.expect("committed");
        };
        let ((), broker) = run(level, 3, &faults, work);
        let values = broker.state().logs[&("t".to_owned(), 0)].committed_values();
        assert_eq!(values, ["good"], "level {level}");
    }
}

#[test]
fn calls_in_the_wrong_transaction_state_fail_without_side_effects() {
    let work = |env| async move {
        let client = Client::connect(env, config()).await.expect("there");
        let mut producer = start(&client).await.expect("the only one");
        let misuse = |error: TransactionError| assert!(error.cause().is_none(), "{error}");
        misuse(producer.commit().await.expect_err("nothing to commit"));
        misuse(producer.abort().await.expect_err("nothing to abort"));
        misuse(producer.send(record(0, "1".to_owned())).await.expect_err("no transaction"));
        producer.begin().expect("none is open");
        misuse(producer.begin().expect_err("one is open"));
        producer.commit().await.expect("empty");
        let plain = ProducerConfig { idempotence: false, ..ProducerConfig::default() };
        let transactions = TransactionConfig::new(TransactionalId::new("x"));
        let refused = TransactionalProducer::init(&client, plain, transactions).await;
        misuse(refused.expect_err("needs idempotence"));
    };
    let ((), broker) = run(2, 4, &[Vec::new(), Vec::new()], work);
    let requests = &broker.state().requests;
    assert!(!requests.iter().any(|api| api.name() == "EndTxn"), "nothing had to end");
}
