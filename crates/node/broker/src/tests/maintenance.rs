//! Tests that maintenance runs on time for idle logs and skips logs with nothing due.

use super::data_path::{named, produce};
use super::support::{Client, World, batch, batch_of, dir, format};
use keld_controller::{Command, Reply};
use keld_env::sim::{DiskFault, DiskOperation, FaultEffect, SimDisk, WALL_START_MS};
use keld_env::{BoxFuture, Disk, Env, Spawn, Wakeup};
use keld_log::PartitionLog;
use keld_record::{BatchProducer, Compression};
use keld_types::{ErrorCode, Offset, PartitionIndex, ProducerEpoch, ProducerId, TopicId};
use keld_wire::messages::delete_topics_request::DeleteTopicState;
use keld_wire::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use keld_wire::messages::{DeleteTopicsRequest, IncrementalAlterConfigsRequest, ProduceRequest};
use std::sync::Arc;
use std::time::Duration;

const MINUTE: Duration = Duration::from_mins(1);
const HOUR: Duration = Duration::from_hours(1);

/// Sends a produce request and checks that it succeeds.
fn write(world: &World, request: ProduceRequest) {
    assert_eq!(try_write(world, request), ErrorCode::NONE);
}

fn try_write(world: &World, request: ProduceRequest) -> ErrorCode {
    world.talk(|env| async move {
        let mut client = Client::connect(&env).await;
        let response = client.call(request, 9).await;
        response.responses[0].partition_responses[0].error_code
    })
}

/// Inspects the log of `t-0` without marking the partition as changed.
fn look<T>(world: &World, look: impl FnOnce(&mut PartitionLog) -> T) -> T {
    let partition = world.node.partitions.partition("t", PartitionIndex::new(0)).unwrap();
    partition.keep(look).unwrap()
}

fn log_start(world: &World) -> Offset {
    look(world, |log| log.log_start_offset())
}

/// The number of files in the directory of `t-0` with this suffix.
fn files(world: &World, suffix: &str) -> usize {
    let entries = world.process.disk().list(&dir("/data/t-0")).unwrap();
    entries.iter().filter(|entry| entry.name.ends_with(suffix)).count()
}

/// Sets a config of `topic`, or a default for all brokers if `topic` is empty.
fn set_option(world: &World, topic: &str, name: &str, value: &str) {
    let config = AlterableConfig {
        name: name.into(),
        config_operation: 0,
        value: Some(value.into()),
        ..AlterableConfig::default()
    };
    let resource = AlterConfigsResource {
        resource_type: if topic.is_empty() { 4 } else { 2 },
        resource_name: topic.into(),
        configs: vec![config],
        ..AlterConfigsResource::default()
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let asked = world.node.quorum.submit(Command::IncrementalAlterConfigs(request));
    match world.simulation.run(&world.process, asked).unwrap() {
        Reply::IncrementalAlterConfigs(response) => {
            let outcome = &response.responses[0];
            assert_eq!(outcome.error_code, ErrorCode::NONE, "{:?}", outcome.error_message);
        }
        reply => panic!("{reply:?}"),
    }
}

#[test]
fn idle_segments_expire_by_retention_and_their_files_are_removed_after_the_delay() {
    let world = World::new(&[("log.retention.check.interval.ms", "60000")]);
    let options = [("retention.ms", "3600000"), ("file.delete.delay.ms", "300000")];
    world.create("t", 1, &options);
    write(&world, named("t", batch(&["old"])));
    world.run_for(59 * MINUTE);
    assert_eq!(log_start(&world), Offset::ZERO);
    world.run_for(3 * MINUTE);
    assert_eq!(log_start(&world), Offset::new(1));
    assert_eq!(files(&world, ".log.deleted"), 1);
    world.run_for(6 * MINUTE);
    assert_eq!(files(&world, ".log.deleted"), 0);
    assert_eq!(files(&world, "00000000000000000000.log"), 0);
}

/// A task spawner that reports opened partitions two maintenance rounds late, as when the last
/// partition of a large topic is slow to open.
#[derive(Debug)]
struct SlowOpening(Env);

impl Spawn for SlowOpening {
    fn workers(&self) -> usize {
        self.0.spawn.workers()
    }

    fn spawn(&self, name: &'static str, task: BoxFuture<()>) {
        self.0.spawn.spawn(name, task);
    }

    fn spawn_on(&self, worker: usize, name: &'static str, task: BoxFuture<()>) {
        self.0.spawn.spawn_on(worker, name, task);
    }

    fn blocking(&self, name: &'static str, work: Box<dyn FnOnce() + Send>) -> BoxFuture<()> {
        let job = self.0.spawn.blocking(name, work);
        if name != "open" {
            return job;
        }

        let timer = self.0.clock.sleep_until(self.0.clock.monotonic() + Duration::from_secs(2));
        Box::pin(async move {
            job.await;
            timer.await;
        })
    }

    fn urgent(&self, name: &'static str, work: Box<dyn FnOnce() + Send>) {
        self.0.spawn.urgent(name, work);
    }

    fn pause(&self, duration: Duration) {
        self.0.spawn.pause(duration);
    }

    fn bell(&self) -> Arc<dyn Wakeup> {
        self.0.spawn.bell()
    }
}

#[test]
fn a_partition_that_opens_during_a_round_gets_retention() {
    let disk = SimDisk::new();
    format(&disk, &["/data"]);
    let options = [("log.retention.check.interval.ms", "10000")];
    let slow = |env: &Env| Env { spawn: Arc::new(SlowOpening(env.clone())), ..env.clone() };
    let world = World::try_in(disk, &["/data"], &options, slow).unwrap();

    world.create("t", 1, &[("retention.ms", "1000")]);
    world.run_for(Duration::from_secs(3));
    write(&world, named("t", batch(&["old"])));
    world.run_for(2 * MINUTE);
    assert_eq!(log_start(&world), Offset::new(1));
}

#[test]
fn a_shorter_retention_takes_effect_on_idle_logs() {
    for (resource, name) in [("t", "retention.ms"), ("", "log.retention.ms")] {
        let world = World::new(&[]);
        world.create("t", 1, &[]);
        write(&world, named("t", batch(&["old"])));
        world.run_for(HOUR);
        assert_eq!(log_start(&world), Offset::ZERO, "{name}");
        set_option(&world, resource, name, "1000");
        world.run_for(6 * MINUTE);
        assert_eq!(log_start(&world), Offset::new(1), "{name}");
        // A much longer retention keeps the records written afterwards.
        set_option(&world, resource, name, "36000000");
        write(&world, named("t", batch(&["kept"])));
        world.run_for(HOUR);
        assert_eq!(log_start(&world), Offset::new(1), "{name}");
    }
}

#[test]
fn a_log_above_retention_bytes_is_trimmed_at_the_next_check() {
    let world = World::new(&[]);
    world.create("t", 1, &[("retention.bytes", "1500000"), ("segment.bytes", "1048576")]);
    world.run_for(11 * MINUTE);
    let large = "x".repeat(700_000);
    for _ in 0..4 {
        write(&world, named("t", batch(&[&large])));
    }
    world.run_for(6 * MINUTE);
    assert_eq!(log_start(&world), Offset::new(1));
}

#[test]
fn idle_producer_ids_expire() {
    let options = [
        ("producer.id.expiration.ms", "3600000"),
        ("producer.id.expiration.check.interval.ms", "60000"),
    ];
    let world = World::new(&options);
    world.create("t", 1, &[]);
    let producer =
        BatchProducer { id: ProducerId::new(7), epoch: ProducerEpoch::new(0), base_sequence: 0 };
    let records = batch_of(Compression::None, WALL_START_MS, Some(producer), &["x"]);
    write(&world, produce("t", TopicId::ZERO, 0, records, -1));
    world.run_for(59 * MINUTE);
    assert_eq!(look(&world, |log| log.producers().len()), 1);
    world.run_for(3 * MINUTE);
    assert_eq!(look(&world, |log| log.producers().len()), 0);
}

#[test]
fn unsynced_records_are_flushed_after_flush_ms() {
    let world = World::new(&[]);
    world.create("t", 1, &[("keld.durability", "replicated"), ("flush.ms", "600000")]);
    write(&world, named("t", batch(&["x"])));
    world.run_for(9 * MINUTE);
    assert_eq!(look(&world, |log| log.durable_offset()), Offset::ZERO);
    world.run_for(2 * MINUTE);
    assert_eq!(look(&world, |log| log.durable_offset()), Offset::new(1));
}

#[test]
fn an_idle_partition_holds_no_descriptor() {
    let world = World::new(&[]);
    world.create("t", 1, &[]);
    write(&world, named("t", batch(&["opens it"])));
    world.process.disk().inject(DiskFault {
        operation: Some(DiskOperation::Open),
        path_contains: "/data/t-0/00000000000000000000.log".to_owned(),
        skip: 0,
        times: u64::MAX,
        effect: FaultEffect::Error(std::io::ErrorKind::Other),
    });
    write(&world, named("t", batch(&["has it"])));
    world.run_for(Duration::from_secs(16));
    let code = try_write(&world, named("t", batch(&["has to open it"])));
    assert_eq!(code, ErrorCode::KAFKA_STORAGE_ERROR);
}

#[test]
fn an_idle_node_visits_no_partition() {
    let world = World::new(&[]);
    world.create("t", 50, &[]);
    let gone = world.create("gone", 50, &[]);
    write(&world, named("t", batch(&["x"])));
    write(&world, named("gone", batch(&["x"])));
    world.run_for(11 * MINUTE);
    let request = DeleteTopicsRequest {
        topics: vec![DeleteTopicState { topic_id: gone.uuid(), ..DeleteTopicState::default() }],
        timeout_ms: 1000,
        ..DeleteTopicsRequest::default()
    };
    let asked = world.node.quorum.submit(Command::DeleteTopics(request, 6));
    let reply = world.simulation.run(&world.process, asked).unwrap();
    assert!(matches!(reply, Reply::DeleteTopics(_)), "{reply:?}");
    world.run_for(5 * MINUTE);
    let maintenance = &world.node.maintenance;
    for second in 0..700 {
        assert!(
            maintenance.touched().is_empty(),
            "{:?} after {second} s",
            maintenance.touched().take()
        );
        world.run_for(Duration::from_secs(1));
    }
    assert_eq!(maintenance.visits_due(world.process.env().clock.wall_ms()), 0);
    // Only the log with a record is scheduled, for its retention time.
    assert_eq!(maintenance.visits_due(i64::MAX), 1);
}
