//! Kills all brokers under exactly-once load, wipes their disks, and restores from an S3 server.
//!
//! `KELD_TEST_WIPES` sets the number of runs, and `KELD_TEST_SEED` the first run's seed. The restored
//! cluster is the next run's source, and its applications continue at their groups' offsets.

use super::super::fixture::{create_topic, keld, start_s3_server};
use super::{OBJECT, three_racks};
use crate::seeded_random::Seeded;
use anyhow::ensure;
use keld_testkit::{
    Client, Driver, SeaweedFs, TestCluster, eventually, now_ms, start_exactly_once,
};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The number of runs after which a new prefix is used, so that a run's work does not grow.
const CHAIN_RUNS: u64 = 5;

/// The most records that an application writes between its first commit and the kill. It writes 100
/// per second.
const RECORDS_MAX: usize = 300;

/// The applications' names, which are also their groups. Each has one partition of `input`.
const NAMES: [&str; 2] = ["java", "librdkafka"];

/// Only rounds have the records of `input`, while `orders` uploads segments and `balances` compacts.
const TOPICS: [(&str, &str); 3] = [
    ("input", "-c remote.storage.enable=true"),
    ("orders", "-c remote.storage.enable=true -c keld.remote.roll.ms=1500"),
    ("balances", "-c cleanup.policy=compact -c segment.ms=1000 -c min.cleanable.dirty.ratio=0.01"),
];

/// Values by topic, partition and offset.
type Records = BTreeMap<(String, i32, i64), String>;

/// A cluster with its predecessors on one prefix.
struct Chain {
    cluster: TestCluster,
    /// The records that were acknowledged, or that a consumer has read after a restore.
    promised: Records,
    /// The offset that each application's last acknowledged transaction committed.
    consumed: [i64; 2],
}

#[test]
fn nothing_acknowledged_is_lost_repeated_or_torn_when_all_disks_are_wiped() {
    let Some(store) = start_s3_server() else { return };
    let number = |name| std::env::var(name).ok().map(|it| it.parse::<u64>().expect(name));
    let first_seed = number("KELD_TEST_SEED").unwrap_or(now_ms().unsigned_abs());
    let runs = number("KELD_TEST_WIPES").unwrap_or(1);

    let mut java = start_exactly_once(Client::Java).expect("the Java application");
    for first in (0..runs).step_by(CHAIN_RUNS as usize) {
        let mut chain = Chain::start(&store, first_seed + first);
        for run in first..runs.min(first + CHAIN_RUNS) {
            let start_ms = now_ms();
            let seed = first_seed + run;
            println!("run {} of {runs}, seed {seed}", run + 1);
            chain.load_and_kill(&mut java, seed);
            let killed_ms = now_ms();
            chain.restore();
            let restored_ms = now_ms();
            chain.check();
            println!(
                "{} records are intact; load {} ms, restore {} ms, check {} ms",
                chain.promised.len(),
                killed_ms - start_ms,
                restored_ms - killed_ms,
                now_ms() - restored_ms
            );
        }
    }
}

impl Chain {
    fn start(store: &SeaweedFs, seed: u64) -> Self {
        // With the short interval, marks and sweeps happen within a run.
        let mut random = Seeded::of("cluster", seed);
        let interval_ms = ["1000", "60000"][random.below(2)];
        let round_ms = ["50", "250"][random.below(2)];
        println!("a new cluster: catalog interval {interval_ms} ms, rounds of {round_ms} ms");
        let plan = three_racks(&store.options(&format!("chain-{seed}")))
            .with("keld.remote.catalog.interval.ms", interval_ms)
            .with("keld.remote.round.ms", round_ms)
            .with("remote.log.manager.task.interval.ms", "500")
            .with("log.cleaner.backoff.ms", "500");

        let cluster = TestCluster::start(plan).expect("a cluster");
        for (topic, configs) in TOPICS {
            create_topic(&cluster.bootstrap(), &format!("{topic} -p 3 -r 3 {OBJECT} {configs}"));
        }
        Self { cluster, promised: Records::new(), consumed: [0; 2] }
    }

    fn python(&self) -> Driver {
        let mut driver = start_exactly_once(Client::ConfluentPython).expect("an application");
        driver.call("connect", json!({ "bootstrap": self.cluster.bootstrap() }));
        driver
    }

    fn load_and_kill(&mut self, java: &mut Driver, seed: u64) {
        for (topic, _) in TOPICS {
            self.cluster.await_in_sync(topic);
        }
        java.call("connect", json!({ "bootstrap": self.cluster.bootstrap() }));
        let mut python = self.python();
        let mut applications = [java, &mut python];
        for (index, application) in applications.iter_mut().enumerate() {
            let run = seed % 1_000_000;
            application
                .call("start", json!({ "name": NAMES[index], "partition": index, "run": run }));
        }

        // The writes are paced by time, so the kill is not aligned with a round or a commit.
        let sent = await_count(&mut applications, "commits", 1);
        await_count(
            &mut applications,
            "sent",
            sent + Seeded::of("kill", seed).below(RECORDS_MAX) as u64,
        );
        let ids = self.cluster.ids();
        for id in &ids {
            self.cluster.node(*id).signal(Signal::KILL).expect("the broker was running");
        }
        ids.iter().for_each(|id| self.cluster.kill(*id));

        for (application, consumed) in applications.iter_mut().zip(&mut self.consumed) {
            let mut notes = application.call("stop", json!({}));
            *consumed = notes["consumed"].as_i64().expect("an offset");
            for (place, value) in records(notes["acknowledged"].take()) {
                let earlier = self.promised.insert(place.clone(), value);
                assert_eq!(earlier, None, "{place:?} was given out twice");
            }
        }
    }

    fn restore(&mut self) {
        let ids = self.cluster.ids();
        ids.iter().for_each(|id| self.cluster.wipe(*id));
        self.cluster.restart_all(&ids);
        self.cluster.await_brokers(&ids);

        let brokers = self.cluster.bootstrap();
        print!("{}", keld(&brokers, "restore --take-over"));
        for (topic, _) in TOPICS {
            self.cluster.await_in_sync(topic);
            let configs = keld(&brokers, &format!("topic describe {topic}"));
            assert!(configs.contains("keld.durability=object"), "{configs}");
        }
    }

    fn check(&mut self) {
        let mut reader = self.python();
        let mut found = records(reader.call("read", json!({ "topics": TOPICS.map(|it| it.0) })));
        let lost: Vec<_> = self
            .promised
            .iter()
            .filter(|(place, value)| found.get(*place) != Some(value))
            .collect();
        assert!(
            lost.is_empty(),
            "{} are lost, such as {:?}",
            lost.len(),
            &lost[..lost.len().min(9)]
        );
        check_plain_writes(&found);

        for (index, name) in NAMES.into_iter().enumerate() {
            let offset = reader.call("committed", json!({ "group": name, "partition": index }));
            let offset = offset.as_i64().expect("an offset");
            assert!(offset >= self.consumed[index], "{name} is at {offset}: {:?}", self.consumed);
            let last_input = ("input".to_owned(), index as i32, offset - 1);
            assert!(found.contains_key(&last_input), "{name} is beyond its input, at {offset}");
            check_transactions(&found, name, offset);
        }

        // Compaction may remove the earlier totals.
        found.retain(|_, value| !value.contains(" total "));
        self.promised = found;
    }
}

/// Waits until `field` of every application's status is at least `count`, and returns the most
/// records that one has sent.
#[track_caller]
fn await_count(applications: &mut [&mut Driver; 2], field: &str, count: u64) -> u64 {
    eventually(&format!("the applications have {count} {field}"), || {
        let statuses = applications.each_mut().map(|it| it.call("status", json!({})));
        assert!(statuses.iter().all(|status| status["failure"].is_null()), "{statuses:?}");
        ensure!(statuses.iter().all(|it| it[field].as_u64() >= Some(count)), "{statuses:?}");
        Ok(statuses.iter().filter_map(|status| status["sent"].as_u64()).max().unwrap_or(0))
    })
}

fn records(rows: Value) -> Records {
    let rows: Vec<(String, i32, i64, String)> = serde_json::from_value(rows).expect("rows");
    rows.into_iter().map(|(topic, index, offset, value)| ((topic, index, offset), value)).collect()
}

/// Each topic must have the first writes of each idempotent producer, in order and once.
fn check_plain_writes(found: &Records) {
    let mut next = BTreeMap::new();
    for (place, value) in found.iter().filter(|(_, value)| value.contains(" plain ")) {
        let (producer, number) = value.rsplit_once(' ').expect("a number");
        let expected = next.entry((&place.0, producer)).or_insert(0);
        assert_eq!(number, expected.to_string(), "{value} at {place:?}");
        *expected += 1;
    }
}

/// Both outputs must have exactly one copy of each input record below the group's `offset`.
fn check_transactions(found: &Records, name: &str, offset: i64) {
    let numbers = |topic: &str, kind: &str| -> Vec<i64> {
        let prefix = format!("{name} {kind} ");
        let values = found.iter().filter(|(place, _)| place.0 == topic);
        values.filter_map(|(_, value)| value.strip_prefix(&prefix)?.parse().ok()).collect()
    };
    for topic in ["orders", "balances"] {
        let copies = numbers(topic, "copy");
        let distinct = BTreeSet::from_iter(copies.iter().copied());
        assert_eq!(copies.len(), distinct.len(), "{topic} repeats records of {name}");
        let expected = BTreeSet::from_iter(0..offset);
        let torn = Vec::from_iter(distinct.symmetric_difference(&expected));
        assert!(torn.is_empty(), "{name} is at {offset}, but {topic} differs in {torn:?}");
    }
    assert_eq!(numbers("balances", "total").last(), Some(&offset), "the total of {name}");
}
