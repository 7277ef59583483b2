//! Fault profiles in which one of three brokers has a wrong clock or wrong settings, while brokers
//! restart and each gets to lead. Nothing may expire early, and retention must still work at the end.

use super::repair::{tombstones, write};
use super::{Arc, Cluster, ErrorCode, Node, SimDisk, formatted, host, properties, wire};
use crate::tests::simulation::disk_and_clock::Machine;
use crate::tests::simulation::profiles;
use crate::tests::support::topic_on;
use crate::tests::transactions::describe;
use keld_env::sim::SplitMix;

type Settings = &'static [(&'static str, &'static str)];

const DAY_MS: i64 = 86_400_000;

const COMMON: Settings = &[
    ("log.initial.task.delay.ms", "0"),
    ("log.retention.check.interval.ms", "500"),
    ("log.cleaner.backoff.ms", "500"),
    ("log.cleaner.min.cleanable.ratio", "0.01"),
    ("log.cleanup.policy", "compact,delete"),
    ("log.roll.ms", "500"),
    ("offsets.topic.num.partitions", "1"),
    ("offsets.topic.replication.factor", "3"),
    ("offsets.retention.check.interval.ms", "500"),
    ("transaction.state.log.num.partitions", "1"),
    ("transaction.state.log.replication.factor", "3"),
    ("transaction.remove.expired.transaction.cleanup.interval.ms", "500"),
    ("keld.topic.delete.grace.ms", "86400000"),
];

const WRONG: Settings = &[
    ("log.retention.ms", "1"),
    ("log.retention.bytes", "0"),
    ("log.cleaner.delete.retention.ms", "0"),
    ("offsets.retention.minutes", "1"),
    ("transactional.id.expiration.ms", "1"),
    ("keld.topic.delete.grace.ms", "0"),
];

struct World {
    cluster: Cluster,
    odd_broker: i32,
    odd_machine: Arc<Machine>,
    odd_settings: Settings,
    transactional_id: String,
}

impl World {
    fn new(random: &mut SplitMix, odd_settings: Settings) -> Self {
        let odd_broker = 1 + i32::try_from(random.below(3)).unwrap();
        let mut world = Self {
            cluster: Cluster::new(0),
            odd_broker,
            odd_machine: Arc::default(),
            odd_settings,
            transactional_id: String::new(),
        };
        for id in 1..=3 {
            world.start(id, formatted(id));
        }
        world.cluster.wait("all are active", |cluster| cluster.active().len() == 3);
        world.cluster.run_for(1000);
        world
    }

    fn start(&mut self, id: i32, disk: SimDisk) {
        let is_odd = id == self.odd_broker;
        let mut options = properties(id);
        for (name, value) in COMMON.iter().chain(self.odd_settings.iter().filter(|_| is_odd)) {
            options.set(*name, *value);
        }

        let process = self.cluster.simulation.process_on(&host(id), disk);
        let env = if is_odd { self.odd_machine.env(&process) } else { process.env().clone() };
        let node =
            self.cluster.simulation.run(&process, Node::start(options, env)).unwrap().unwrap();
        self.cluster.brokers.insert(id, (process, node));
    }

    /// Creates one of each kind of state that can expire.
    fn fill(&mut self) {
        let cluster = &self.cluster;
        cluster.create_with(&[("message.timestamp.after.max.ms", "9223372036854775807")]);
        write(cluster, "deleted", None);
        cluster.commit_offset(1);
        cluster.create_coordinator(1);
        self.transactional_id = cluster.producer_at(cluster.leader_of("__transaction_state")).name;

        let mut request = topic_on([&[1, 2, 3][..]].into_iter());
        request.topics[0].name = "gone".into();
        assert_eq!(cluster.ask(1, request, 7).topics[0].error_code, ErrorCode::NONE);
        let request = wire::DeleteTopicsRequest {
            topic_names: vec!["gone".into()],
            timeout_ms: 5000,
            ..Default::default()
        };
        assert_eq!(cluster.ask(1, request, 5).responses[0].error_code, ErrorCode::NONE);
    }

    /// Restarts all brokers but `kept`, which then leads every partition.
    fn restart_others(&mut self, kept: i32, random: &mut SplitMix) {
        let mut disks = Vec::new();
        for id in (1..=3).filter(|id| *id != kept) {
            let disk =
                if random.below(2) == 0 { self.cluster.kill(id) } else { self.cluster.stop(id) };
            disks.push((id, disk));
        }
        self.cluster.wait("they are fenced", |cluster| cluster.active() == [kept]);
        self.cluster.run_for(random.below(4000));

        for (id, disk) in disks {
            self.start(id, disk);
        }
        self.cluster.wait_isr(kept, &[1, 2, 3]);
    }

    fn assert_nothing_expires(&self) {
        let cluster = &self.cluster;
        // A tombstone is removed by the second compaction that passes it.
        for _ in 0..4 {
            cluster.run_for(1000);
            write(cluster, "other", Some("value"));
        }

        for id in 1..=3 {
            assert_eq!(cluster.log_start(id), 0, "records expired early on broker {id}");
            assert_eq!(tombstones(cluster, id), [true], "a tombstone expired early on broker {id}");
            assert!(cluster.node(id).logs.keeps_deleted_topics(), "a topic expired early on {id}");
        }
        assert_eq!(cluster.committed_offset(), Ok(Some(1)), "an offset expired early");
        let response = cluster.ask(
            cluster.leader_of("__transaction_state"),
            describe(&self.transactional_id),
            0,
        );
        assert_eq!(
            response.transaction_states[0].error_code,
            ErrorCode::NONE,
            "an ID expired early"
        );
    }

    /// Lets each broker lead, with `fault` before each turn. A healthy one is the last.
    fn run(mut self, random: &mut SplitMix, fault: fn(&Self, &mut SplitMix)) {
        for turn in 0..4 {
            fault(&self, random);
            self.restart_others((self.odd_broker + 1 + turn) % 3 + 1, random);
            self.assert_nothing_expires();
        }

        self.cluster.store_retention_ms("1000");
        self.cluster.wait_until_expired();
    }
}

fn wrong_settings(random: &mut SplitMix) {
    let mut world = World::new(random, WRONG);
    world.fill();
    // The shortest retention of offsets is a minute.
    world.cluster.run_for(60_000);
    world.run(random, |_, _| {});
}

fn step_clock(world: &World, random: &mut SplitMix) {
    let days = [-400, -8, 0, 8, 400][usize::try_from(random.below(5)).unwrap()];
    world.odd_machine.shift_wall(days * DAY_MS);
}

fn wrong_clock(random: &mut SplitMix) {
    let mut world = World::new(random, &[]);
    step_clock(&world, random);
    world.fill();
    world.assert_nothing_expires();

    world.odd_machine.shift_wall(800 * DAY_MS);
    world.assert_nothing_expires();
    world.run(random, step_clock);
}

#[test]
fn one_brokers_settings_expire_nothing() {
    profiles::run(wrong_settings);
}

#[test]
fn one_brokers_clock_expires_nothing() {
    profiles::run(wrong_clock);
}

#[test]
fn a_leader_with_a_late_clock_accepts_records_and_they_do_not_expire() {
    for timestamp_type in ["LogAppendTime", "CreateTime"] {
        let random = &mut SplitMix::new(1);
        let mut world = World::new(random, &[]);
        world.cluster.create_with(&[("message.timestamp.type", timestamp_type)]);
        world.restart_others(world.odd_broker, random);

        world.odd_machine.shift_wall(-30 * DAY_MS);
        write(&world.cluster, "key", Some("value"));
        world.odd_machine.shift_wall(0);
        world.cluster.run_for(5000);
        assert_eq!(world.cluster.log_start(world.odd_broker), 0, "{timestamp_type}");
    }
}

/// Two brokers, of which the first has the odd clock, with a `LogAppendTime` topic on `replicas`.
fn two_brokers(shift_ms: i64, replicas: &[i32]) -> World {
    let mut world = World {
        cluster: Cluster::new(0),
        odd_broker: 1,
        odd_machine: Arc::default(),
        odd_settings: &[],
        transactional_id: String::new(),
    };
    world.odd_machine.shift_wall(shift_ms);
    for id in 1..=2 {
        world.start(id, formatted(id));
    }
    world.cluster.wait("both are active", |cluster| cluster.active().len() == 2);

    let mut request = topic_on([replicas].into_iter());
    request.topics[0].configs = vec![wire::create_topics_request::CreatableTopicConfig {
        name: "message.timestamp.type".into(),
        value: Some("LogAppendTime".into()),
        ..Default::default()
    }];
    assert_eq!(world.cluster.ask(1, request, 7).topics[0].error_code, ErrorCode::NONE);
    world.cluster.run_for(2000);
    world
}

#[test]
fn a_late_leader_of_two_brokers_loses_no_records_before_or_after_its_first_survey() {
    for is_surveyed in [true, false] {
        let mut world = two_brokers(-30 * DAY_MS, &[1]);
        if !is_surveyed {
            world.cluster.stop(2);
            let disk = world.cluster.stop(1);
            world.start(1, disk);
            world.cluster.wait("it is back", |cluster| cluster.active() == [1]);
            world.cluster.run_for(1000);
        }

        write(&world.cluster, "key", Some("value"));
        world.odd_machine.shift_wall(0);
        world.cluster.run_for(5000);
        assert_eq!(world.cluster.log_start(1), 0, "surveyed: {is_surveyed}");
    }
}

#[test]
fn a_leader_ignores_the_other_brokers_clock_if_the_controller_refutes_it() {
    let world = two_brokers(30 * DAY_MS, &[2, 1]);
    write(&world.cluster, "key", Some("value"));
    world.cluster.store_retention_ms("1000");
    world.cluster.wait("the record expires", |cluster| cluster.log_start(2) == 1);
}

#[test]
fn without_a_second_clock_nothing_expires_while_another_broker_runs() {
    let mut world = two_brokers(0, &[1]);
    // The dedicated controller surveys no broker, like one that cannot reach the others.
    let now_ms = |world: &World| world.cluster.controller.1.node_context.expiry().now_ms();
    world.cluster.run_for(40_000);
    assert_eq!(now_ms(&world), 0);

    for id in 1..=2 {
        world.cluster.stop(id);
    }
    world.cluster.wait("the local clock applies", |_| now_ms(&world) > 0);
}

#[cfg(debug_assertions)]
#[test]
fn injected_expiry_bugs_are_detected() {
    use keld_types::InjectedBug;
    profiles::assert_detected(InjectedBug::OwnRetentionTrusted, wrong_settings, "expired early");
    profiles::assert_detected(InjectedBug::OwnClockTrusted, wrong_clock, "expired early");
}
