//! Consumer tests, with manual assignment and with groups.

use crate::connecting::config;
use crate::fake_broker::FakeBroker;
use keld_client::{
    Assignor, Client, ClientError, Consumer, ConsumerConfig, OffsetReset, OffsetSpec,
    RebalanceEvent, SharedLog,
};
use keld_env::sim::{Process, Simulation};
use keld_record::{BatchBuilder, Compression};
use keld_types::{ErrorCode, GroupId, Offset, PartitionIndex, TopicName, TopicPartition};
use std::time::Duration;

pub(crate) fn tp(partition: i32) -> TopicPartition {
    TopicPartition::new(TopicName::new("t"), PartitionIndex::new(partition))
}

/// Sets up a simulation with a fake broker that has `count` records in each of two partitions, in
/// batches of three.
pub(crate) fn world(seed: u64, count: i64) -> (Simulation, FakeBroker, Process, Process) {
    let mut simulation = Simulation::new(seed);
    let (broker, process) = FakeBroker::start(&mut simulation, 2);
    for partition in 0..2 {
        fill(&broker, partition, count);
    }
    let client = simulation.process("client");
    (simulation, broker, process, client)
}

/// Appends batches of three records to a partition of the fake broker, until it has at least
/// `count` records.
fn fill(broker: &FakeBroker, partition: i32, count: i64) {
    let mut state = broker.state();
    let log = state.logs.entry(("t".to_owned(), partition)).or_default();
    while log.end() < count {
        let mut builder = BatchBuilder::new(Compression::Lz4);
        for _ in 0..3 {
            builder.append(1, Some(b"k"), Some(b"v"), &[]).expect("fits");
        }
        log.append(&builder.finish_batch().expect("three records"));
    }
}

fn group_config() -> ConsumerConfig {
    ConsumerConfig {
        group: Some(GroupId::new("g")),
        offset_reset: OffsetReset::Earliest,
        ..ConsumerConfig::default()
    }
}

const POLL: Duration = Duration::from_millis(300);

/// Polls until `count` records have arrived and returns their offsets by partition.
async fn read(consumer: &mut Consumer, count: usize) -> Result<[Vec<i64>; 2], ClientError> {
    let mut offsets = [Vec::new(), Vec::new()];
    let mut polls = 0;
    while offsets.iter().map(Vec::len).sum::<usize>() < count {
        for record in consumer.poll(POLL).await? {
            let place = usize::try_from(record.partition.partition.get()).expect("0 or 1");
            offsets[place].push(record.offset.get());
        }
        polls += 1;
        assert!(polls < 1_000, "only {offsets:?}");
    }
    Ok(offsets)
}

#[test]
fn assigned_partitions_are_read_from_the_seek_position() {
    let (simulation, _broker, _server, process) = world(1, 30);
    let env = process.env().clone();
    simulation
        .run(&process, async move {
            let client = Client::connect(env, config()).await?;
            let mut consumer = Consumer::new(&client, ConsumerConfig::default())?;
            assert!(consumer.poll(POLL).await.is_err(), "nothing to read yet");
            assert!(consumer.subscribe([TopicName::new("t")]).is_err(), "no group");
            consumer.assign([tp(0), tp(1)])?;
            // In the middle of a batch, and in the last one.
            consumer.seek(&tp(0), Offset::new(4))?;
            consumer.seek(&tp(1), Offset::new(28))?;
            let offsets = read(&mut consumer, 28).await?;
            assert_eq!(offsets, [(4..30).collect::<Vec<_>>(), vec![28, 29]]);
            assert_eq!(consumer.lag(&tp(0)), Some(0));
            consumer.seek_to(&tp(0), OffsetSpec::Earliest)?;
            consumer.pause(&[tp(1)])?;
            assert_eq!(consumer.position(&tp(0)).await?, Offset::ZERO);
            assert_eq!(read(&mut consumer, 30).await?, [(0..30).collect(), Vec::new()]);
            consumer.seek_to(&tp(0), OffsetSpec::Latest)?;
            assert_eq!(consumer.position(&tp(0)).await?, Offset::new(30));
            assert!(consumer.seek(&tp(7), Offset::ZERO).is_err(), "not assigned");
            Ok::<_, ClientError>(())
        })
        .expect("ends")
        .expect("works");
}

#[test]
fn poll_returns_at_most_max_poll_records() {
    let (simulation, _broker, _server, process) = world(2, 30);
    let env = process.env().clone();
    simulation
        .run(&process, async move {
            let client = Client::connect(env, config()).await?;
            let limited = ConsumerConfig { poll_records_max: 4, ..group_config() };
            let mut consumer = Consumer::new(&client, limited)?;
            consumer.assign([tp(0)])?;
            let mut count = 0;
            while count < 30 {
                let records = consumer.poll(POLL).await?;
                assert!(records.len() <= 4);
                count += records.len();
            }
            Ok::<_, ClientError>(())
        })
        .expect("ends")
        .expect("works");
}

#[test]
fn an_out_of_range_offset_is_reset_and_no_offset_without_reset_is_an_error() {
    let (simulation, broker, _server, process) = world(3, 30);
    for partition in 0..2 {
        let mut state = broker.state();
        let log = state.logs.get_mut(&("t".to_owned(), partition)).expect("there");
        log.start = 15;
        log.batches.drain(..5);
    }
    let env = process.env().clone();
    simulation
        .run(&process, async move {
            let client = Client::connect(env, config()).await?;
            let mut consumer = Consumer::new(&client, group_config())?;
            consumer.assign([tp(0)])?;
            consumer.seek(&tp(0), Offset::new(2))?;
            let error = consumer.poll(POLL).await.expect_err("unread records are gone");
            assert!(error.to_string().contains("the log has no offset 2"), "{error}");
            let mut consumer = consumer.continuing_after_data_loss();
            assert_eq!(read(&mut consumer, 15).await?[0], (15..30).collect::<Vec<_>>());

            // A start that moves between its lookup and the first fetch is no loss.
            let mut consumer = Consumer::new(&client, group_config())?;
            consumer.assign([tp(0)])?;
            assert_eq!(consumer.position(&tp(0)).await?, Offset::new(15));
            {
                let mut state = broker.state();
                let log = state.logs.get_mut(&("t".to_owned(), 0)).expect("there");
                log.start = 18;
                log.batches.drain(..1);
            }
            assert_eq!(read(&mut consumer, 12).await?[0], (18..30).collect::<Vec<_>>());

            let strict = ConsumerConfig { offset_reset: OffsetReset::None, ..group_config() };
            let mut consumer = Consumer::new(&client, strict)?;
            consumer.assign([tp(0)])?;
            let error = consumer.poll(POLL).await.expect_err("no position");
            assert_eq!(error, ClientError::NoOffset { partition: tp(0) });
            assert!(error.advice().is_some());
            Ok::<_, ClientError>(())
        })
        .expect("ends")
        .expect("works");
}

#[test]
fn a_new_group_member_resumes_from_the_committed_offsets() {
    let (simulation, broker, _server, process) = world(4, 30);
    let env = process.env().clone();
    simulation
        .run(&process, async move {
            let client = Client::connect(env, config()).await?;
            let mut consumer = Consumer::new(&client, group_config())?;
            consumer.subscribe([TopicName::new("t")])?;
            read(&mut consumer, 60).await?;
            assert_eq!(consumer.member_id().as_deref(), Some("member-1"));
            assert_eq!(consumer.take_events(), [RebalanceEvent::Assigned(vec![tp(0), tp(1)])]);
            consumer.close(Duration::from_secs(5)).await?;
            let mut next = Consumer::new(&client, group_config())?;
            next.subscribe([TopicName::new("t")])?;
            assert!(next.poll(Duration::from_secs(2)).await?.is_empty());
            assert_eq!(next.position(&tp(0)).await?, Offset::new(30));
            Ok::<_, ClientError>(())
        })
        .expect("ends")
        .expect("works");
    let state = broker.state();
    assert_eq!(state.committed.values().copied().collect::<Vec<_>>(), [30, 30]);
    assert!(state.requests.iter().any(|api| api.name() == "LeaveGroup"));
}

#[test]
fn a_rebalance_reports_revoked_partitions_and_an_eviction_reports_lost_ones() {
    let (simulation, broker, _server, process) = world(5, 30);
    let env = process.env().clone();
    let told = broker.clone();
    let events = simulation
        .run(&process, async move {
            let client = Client::connect(env, config()).await?;
            let mut consumer = Consumer::new(&client, group_config())?;
            consumer.subscribe([TopicName::new("t")])?;
            read(&mut consumer, 60).await?;
            told.state().heartbeats = [ErrorCode::REBALANCE_IN_PROGRESS].into();
            consumer.poll(Duration::from_secs(5)).await?;
            told.state().heartbeats = [ErrorCode::UNKNOWN_MEMBER_ID].into();
            consumer.poll(Duration::from_secs(5)).await?;
            Ok::<_, ClientError>(consumer.take_events())
        })
        .expect("ends")
        .expect("works");
    let both = vec![tp(0), tp(1)];
    assert_eq!(
        events,
        [
            RebalanceEvent::Assigned(both.clone()),
            RebalanceEvent::Revoked(both.clone()),
            RebalanceEvent::Assigned(both.clone()),
            RebalanceEvent::Lost(both.clone()),
            RebalanceEvent::Assigned(both),
        ]
    );
}

#[test]
fn a_consumer_leaves_the_group_after_max_poll_interval() {
    let (simulation, broker, _server, process) = world(6, 3);
    let env = process.env().clone();
    let events = simulation
        .run(&process, async move {
            let client = Client::connect(env.clone(), config()).await?;
            let idle =
                ConsumerConfig { poll_interval_max: Duration::from_secs(10), ..group_config() };
            let mut consumer = Consumer::new(&client, idle)?;
            consumer.subscribe([TopicName::new("t")])?;
            read(&mut consumer, 6).await?;
            let pause = env.clock.monotonic() + Duration::from_secs(60);
            env.clock.sleep_until(pause).await;
            consumer.poll(Duration::from_secs(1)).await?;
            Ok::<_, ClientError>(consumer.take_events())
        })
        .expect("ends")
        .expect("works");
    assert!(matches!(events[1], RebalanceEvent::Lost(_)), "{events:?}");
    assert!(broker.state().requests.iter().any(|api| api.name() == "LeaveGroup"));
}

#[test]
fn a_corrupt_batch_fails_the_poll_after_earlier_records_are_returned() {
    let (simulation, broker, _server, process) = world(7, 6);
    {
        let mut state = broker.state();
        let log = state.logs.get_mut(&("t".to_owned(), 0)).expect("there");
        let mut bytes = log.batches[1].bytes().to_vec();
        let last = bytes.len() - 1;
        bytes[last] ^= 1;
        log.batches[1] = keld_record::RecordBatch::parse(&bytes.into()).expect("a whole frame");
    }
    let env = process.env().clone();
    simulation
        .run(&process, async move {
            let client = Client::connect(env, config()).await?;
            let mut consumer = Consumer::new(&client, group_config())?;
            consumer.assign([tp(0)])?;
            assert_eq!(read(&mut consumer, 3).await?[0], [0, 1, 2]);
            for _ in 0..2 {
                let error = consumer.poll(Duration::from_secs(2)).await.expect_err("damaged");
                let told = error.to_string();
                assert!(told.starts_with("records of t-0 at offset 3 cannot be read"), "{told}");
            }
            Ok::<_, ClientError>(())
        })
        .expect("ends")
        .expect("works");
}

/// Assigns `partitions` to a consumer, and measures how long it takes to read the 300 records of
/// partition 0. The other partitions are empty.
fn time_to_read(partitions: &'static [i32]) -> Duration {
    let (simulation, broker, _server, process) = world(8, 0);
    fill(&broker, 0, 300);
    let env = process.env().clone();
    simulation
        .run(&process, async move {
            let client = Client::connect(env.clone(), config()).await?;
            let mut consumer = Consumer::new(&client, group_config())?;
            consumer.assign(partitions.iter().copied().map(tp))?;
            let began = env.clock.monotonic();
            assert_eq!(read(&mut consumer, 300).await?[0], (0..300).collect::<Vec<_>>());
            Ok::<_, ClientError>(env.clock.monotonic() - began)
        })
        .expect("ends")
        .expect("works")
}

#[test]
fn an_idle_partition_does_not_slow_down_a_busy_one() {
    let (alone, beside) = (time_to_read(&[0]), time_to_read(&[0, 1]));
    assert!(beside < alone * 2, "{beside:?} instead of {alone:?}");
}

/// Measures how long the consumer takes to get a partition's records while an earlier Fetch request
/// is still waiting at the broker. The callback `wanted_anew` makes the consumer need those
/// records, by resuming the partition or seeking in it.
fn time_behind_a_held_fetch(wanted_anew: fn(&mut Consumer) -> Result<(), ClientError>) -> Duration {
    let (simulation, broker, _server, process) = world(9, 30);
    let env = process.env().clone();
    simulation
        .run(&process, async move {
            let client = Client::connect(env.clone(), config()).await?;
            let mut consumer = Consumer::new(&client, group_config())?;
            consumer.assign([tp(0), tp(1)])?;
            read(&mut consumer, 60).await?;
            consumer.pause(&[tp(0)])?;
            broker.state().fetch_hold = Duration::from_secs(10);
            fill(&broker, 0, 60);
            assert!(consumer.poll(POLL).await?.is_empty(), "paused, and nothing in the other");
            wanted_anew(&mut consumer)?;
            let began = env.clock.monotonic();
            assert_eq!(read(&mut consumer, 30).await?.map(|offsets| offsets.len()), [30, 0]);
            Ok::<_, ClientError>(env.clock.monotonic() - began)
        })
        .expect("ends")
        .expect("works")
}

#[test]
fn resume_and_seek_do_not_wait_for_a_pending_fetch() {
    let resumed = time_behind_a_held_fetch(|consumer| consumer.resume(&[tp(0)]));
    assert!(resumed < Duration::from_secs(1), "{resumed:?}");
    let sought = time_behind_a_held_fetch(|consumer| {
        consumer.resume(&[tp(0)])?;
        consumer.seek(&tp(0), Offset::new(30))
    });
    assert!(sought < Duration::from_secs(1), "{sought:?}");
}

#[test]
fn an_evicted_member_cannot_commit_offsets() {
    let (simulation, broker, _server, process) = world(10, 30);
    let env = process.env().clone();
    let told = broker.clone();
    simulation
        .run(&process, async move {
            let client = Client::connect(env.clone(), config()).await?;
            let mut consumer = Consumer::new(&client, group_config())?;
            consumer.subscribe([TopicName::new("t")])?;
            read(&mut consumer, 60).await?;
            consumer.commit().await?;
            told.state().heartbeats = [ErrorCode::UNKNOWN_MEMBER_ID].into();
            let next_heartbeat = env.clock.monotonic() + Duration::from_secs(4);
            env.clock.sleep_until(next_heartbeat).await;
            // Another member has consumed further, committed and left, so the group is empty.
            told.state().committed.values_mut().for_each(|offset| *offset = 45);
            let error = consumer.commit().await.expect_err("no member any more");
            assert_eq!(error.code(), Some(ErrorCode::UNKNOWN_MEMBER_ID), "{error}");
            consumer.close(Duration::from_secs(5)).await?;
            Ok::<_, ClientError>(())
        })
        .expect("ends")
        .expect("works");
    assert_eq!(broker.state().committed.values().copied().collect::<Vec<_>>(), [45, 45]);
}

#[test]
fn a_member_evicted_during_a_rejoin_gets_its_assignment_back() {
    let (simulation, broker, _server, process) = world(11, 30);
    let env = process.env().clone();
    let told = broker.clone();
    simulation
        .run(&process, async move {
            let client = Client::connect(env, config()).await?;
            let cooperative =
                ConsumerConfig { assignors: vec![Assignor::CooperativeSticky], ..group_config() };
            let mut consumer = Consumer::new(&client, cooperative)?;
            consumer.subscribe([TopicName::new("t")])?;
            read(&mut consumer, 60).await?;
            told.state().heartbeats = [ErrorCode::REBALANCE_IN_PROGRESS].into();
            told.state().join_refusals = [ErrorCode::UNKNOWN_MEMBER_ID].into();
            consumer.poll(Duration::from_secs(10)).await?;
            assert_eq!(consumer.assignment(), [tp(0), tp(1)]);
            Ok::<_, ClientError>(())
        })
        .expect("ends")
        .expect("works");
    assert!(broker.state().join_refusals.is_empty());
}

#[test]
fn a_dropped_consumer_closes_its_fetch_connections() {
    let (simulation, broker, _broker_process, process) = world(1, 3);
    let env = process.env().clone();
    let counts = simulation.run(&process, async move {
        let open = || std::sync::Arc::strong_count(&broker.state().fetch_connections) - 1;
        let client = Client::connect(env.clone(), config()).await.expect("the broker is there");
        let mut consumer = Consumer::new(&client, ConsumerConfig::default()).expect("valid");
        consumer.assign([tp(0)]).expect("no subscription");
        consumer.seek(&tp(0), Offset::new(0)).expect("assigned");
        read(&mut consumer, 3).await.expect("readable");
        let before = open();

        drop(consumer);
        // Simulated time, in which the broker ends a held fetch and sees the connection close.
        env.clock.sleep_until(env.clock.monotonic() + Duration::from_secs(5)).await;
        (before, open())
    });
    let (before, after) = counts.expect("ends");
    assert!(before > 0);
    assert_eq!(after, 0);
}

#[test]
fn the_last_clone_of_a_shared_log_closes_its_connections() {
    let (simulation, broker, _broker_process, process) = world(1, 3);
    let env = process.env().clone();
    let counts = simulation.run(&process, async move {
        let client = Client::connect(env.clone(), config()).await.expect("the broker is there");
        let log = SharedLog::new(&client, tp(0));
        log.read(Offset::new(0), Duration::ZERO).await.expect("readable");

        let mut counts = Vec::new();
        for handle in [log.clone(), log] {
            drop(handle);
            // Simulated time, in which the broker sees a connection close.
            env.clock.sleep_until(env.clock.monotonic() + Duration::from_secs(5)).await;
            counts.push(std::sync::Arc::strong_count(&broker.state().fetch_connections) - 1);
        }
        counts
    });
    assert_eq!(counts.expect("ends"), [1, 0]);
}
