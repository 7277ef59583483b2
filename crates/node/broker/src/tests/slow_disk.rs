//! Tests that cache misses are read off the worker threads and do not delay other requests.

use super::data_path::{fetch, named, partition, values};
use super::groups::{commit, found};
use super::support::{Client, World, batch, format};
use keld_env::Clock;
use keld_env::sim::{SimDisk, SlowReads, WALL_START_MS};
use keld_types::ErrorCode;
use keld_wire::messages::ListOffsetsRequest;
use keld_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use keld_wire::{
    ApiKey, messages::FetchResponse, messages::ListOffsetsResponse, messages::ProduceResponse,
};
use std::time::Duration;

const LATENCY: Duration = Duration::from_secs(2);

#[test]
fn cold_reads_and_lookups_do_not_block_other_clients() {
    let disk = SimDisk::new();
    format(&disk, &["/data"]);
    let mut made = None;
    let world = World::try_in(disk, &["/data"], &[], |env| {
        let (env, slow) = SlowReads::wrap(env, "/t-0/", LATENCY);
        made = Some(slow);
        env
    });
    let (world, slow) = (world.unwrap(), made.unwrap());
    world.create("t", 1, &[("segment.bytes", "1048576")]);
    // Some segments, most of them sealed, with their indexes in files.
    let value = "x".repeat(100_000);
    world.talk(|env| async move {
        let mut client = Client::connect(&env).await;
        for _ in 0..40 {
            client.call(named("t", batch(&[&value])), 9).await;
        }
    });
    slow.chill();
    let clock = world.simulation.clock().clone();
    let (quick, took, cold, at_time) = world.talk(|env| async move {
        let (mut reader, mut asker) = (Client::connect(&env).await, Client::connect(&env).await);
        let (mut tail, mut producer) = (Client::connect(&env).await, Client::connect(&env).await);
        let start = clock.monotonic();
        reader.send(&fetch("t", vec![partition(0, 3)]), 11).await;
        let by_time = ListOffsetsRequest {
            replica_id: -1,
            topics: vec![ListOffsetsTopic {
                name: "t".into(),
                partitions: vec![ListOffsetsPartition {
                    timestamp: WALL_START_MS,
                    current_leader_epoch: -1,
                    ..ListOffsetsPartition::default()
                }],
                ..ListOffsetsTopic::default()
            }],
            ..ListOffsetsRequest::default()
        };
        asker.send(&by_time, 5).await;
        tail.send(&fetch("t", vec![partition(0, 40)]), 11).await;
        producer.call(named("t", batch(&["new"])), 9).await;
        let (_, newest): (i32, FetchResponse) = tail.receive(ApiKey::Fetch, 11).await.unwrap();
        assert_eq!(values(&newest, 0, 0), ["new"]);
        let quick = clock.monotonic() - start;
        let (_, cold): (i32, FetchResponse) = reader.receive(ApiKey::Fetch, 11).await.unwrap();
        let took = clock.monotonic() - start;
        let answer = asker.receive(ApiKey::ListOffsets, 5).await;
        let (_, at_time): (i32, ListOffsetsResponse) = answer.unwrap();
        (quick, took, cold, at_time)
    });
    assert!(quick < Duration::from_millis(100), "{quick:?} at the end of the partition");
    assert!(took >= LATENCY, "{took:?} from the disk");
    assert!(values(&cold, 0, 0).iter().all(|value| value.len() == 100_000));
    let found = &at_time.topics[0].partitions[0];
    assert_eq!((found.error_code, found.offset), (ErrorCode::NONE, 0));
    let reads = world.talk(|env| async move { super::slow_requests::slowest(&env, "Fetch").await });
    let [read] = &reads[..] else { panic!("one was slow: {reads:?}") };
    assert!(read["spent_ms"]["disk"].as_f64() >= Some(2_000.0), "{read}");
    assert_eq!(slow.stalls(), 0, "no read of the worker waited");
    assert!(slow.cold_reads() > 2);
}

/// Pipelines one request per value, and returns the offsets that they get.
fn pipeline(world: &World, values: &[&str]) -> Vec<i64> {
    let requests: Vec<_> = values.iter().map(|value| named("t", batch(&[value]))).collect();
    world.talk(|env| async move {
        let mut client = Client::connect(&env).await;
        client.send_together(&requests, 9).await;
        let mut offsets = Vec::new();
        for _ in 0..requests.len() {
            let (_, response): (i32, ProduceResponse) =
                client.receive(ApiKey::Produce, 9).await.unwrap();
            offsets.push(response.responses[0].partition_responses[0].base_offset);
        }
        offsets
    })
}

#[test]
fn first_appends_after_a_cold_restart_block_no_worker_and_keep_their_order() {
    let world = World::new(&[]);
    world.create("t", 1, &[]);
    pipeline(&world, &["x".repeat(50_000).as_str(); 10]);
    let mut made = None;
    let restarted = World::try_in(world.stopped(), &["/data"], &[], |env| {
        let (env, slow) = SlowReads::wrap(env, "/t-0/", Duration::from_millis(20));
        made = Some(slow);
        env
    });
    let world = restarted.unwrap();
    let slow = made.unwrap();
    world.run_for(Duration::from_secs(1));
    slow.chill();
    world.process.disk().take_worker_wait();

    assert_eq!(pipeline(&world, &["a", "b", "c"]), [10, 11, 12]);

    assert_eq!(slow.stalls(), 0);
    assert!(slow.cold_reads() >= 3, "both indexes and the segment");
    assert_eq!(world.process.disk().take_worker_wait(), None);
}

#[test]
fn no_worker_waits_for_the_syncs_of_a_roll() {
    let value = "x".repeat(600_000);
    for durability in ["fsync", "replicated", "memory"] {
        let world = World::new(&[]);
        world.create("t", 1, &[("segment.bytes", "1048576"), ("keld.durability", durability)]);
        world.process.disk().take_worker_wait();

        for offset in 0..8 {
            assert_eq!(pipeline(&world, &[&value]), [offset]);
        }

        assert_eq!(world.process.disk().take_worker_wait(), None, "{durability}");
    }
}

#[test]
fn no_worker_waits_for_the_syncs_of_a_coordinators_roll() {
    for durability in ["fsync", "replicated", "memory"] {
        let world = World::new(&[
            ("offsets.topic.num.partitions", "1"),
            ("log.roll.ms", "1000"),
            ("keld.durability", durability),
        ]);
        let id = world.create("t", 1, &[]);
        world.talk(|env| async move { found(&mut Client::connect(&env).await, "g").await });
        world.process.disk().take_worker_wait();

        for offset in 0..3 {
            world.talk(move |env| async move {
                Client::connect(&env).await.call(commit("g", "t", id, offset), 10).await;
            });
            world.run_for(Duration::from_secs(2));
        }

        let disk = world.process.disk();
        assert_eq!(disk.take_worker_wait(), None, "{durability}");
        let third = std::path::Path::new("/data/__consumer_offsets-0/00000000000000000002.log");
        assert!(!disk.content(third).unwrap().is_empty());
    }
}

#[test]
fn a_small_batch_does_not_overtake_one_that_another_thread_recompresses() {
    let disk = SimDisk::new();
    format(&disk, &["/data"]);
    let slow_threads = |env: &keld_env::Env| SlowReads::wrap(env, "/t-0/", LATENCY).0;
    let world = World::try_in(disk, &["/data"], &[], slow_threads).unwrap();
    world.create("t", 1, &[("compression.type", "zstd")]);
    pipeline(&world, &["creates the files"]);
    let began = world.simulation.clock().monotonic();

    assert_eq!(pipeline(&world, &["a", &"x".repeat(100_000), "b", "c"]), [1, 2, 3, 4]);

    assert!(world.simulation.clock().monotonic() - began >= LATENCY, "it ran on the worker");
}

#[test]
fn only_the_appends_that_create_files_run_on_another_thread() {
    let disk = SimDisk::new();
    format(&disk, &["/data"]);
    let slow_threads = |env: &keld_env::Env| SlowReads::wrap(env, "/t-0/", LATENCY).0;
    let world = World::try_in(disk, &["/data"], &[], slow_threads).unwrap();
    world.create("t", 1, &[("segment.bytes", "1048576"), ("keld.durability", "fsync")]);
    let value = "x".repeat(400_000);

    let used_thread = [0, 1, 2, 3].map(|offset: i64| {
        let began = world.simulation.clock().monotonic();
        assert_eq!(pipeline(&world, &[&value]), [offset]);
        world.simulation.clock().monotonic() - began >= LATENCY
    });

    assert_eq!(used_thread, [true, false, true, false], "the first append and the roll");
}

#[test]
fn the_simulator_reports_a_sync_on_a_worker() {
    let world = World::new(&[]);
    world.talk(|env| async move { env.disk.sync_dir("/".as_ref()).unwrap() });
    let wait = world.client.disk().take_worker_wait();
    assert_eq!(wait.as_deref(), Some("task `run` waited for SyncDir of /"));
}
