//! Switches the mode under a stock producer, and takes the object store away.

use super::super::fixture::{await_finding, create_topic, files, findings, keld};
use super::{await_covered, three_racks};
use crate::console::http;
use crate::dashboards::scrape;
use crate::links::shell;
use crate::raw_requests::{batch, produce, produce_first};
use anyhow::ensure;
use keld_testkit::{Client, History, Reader, TestCluster, Workload, eventually};
use keld_types::ErrorCode;
use std::fs;

const PARTITIONS: [i32; 3] = [0, 1, 2];

#[test]
fn the_mode_is_switched_under_load_and_turned_off_in_an_outage() {
    let root = tempfile::tempdir().expect("a directory");
    let store = root.path().join("store");
    let plan = three_racks(&[("keld.remote.location", store.display().to_string())]);
    let cluster = TestCluster::start(plan).expect("a cluster");
    let brokers = cluster.bootstrap();
    create_topic(&brokers, "orders -p 3 -r 3 -c remote.storage.enable=true");
    create_topic(
        &brokers,
        "balances -p 1 -r 3 -c cleanup.policy=compact -c keld.durability=object",
    );
    create_topic(&brokers, "clicks -p 1 -r 3");
    let [_, balances, clicks] = ["orders", "balances", "clicks"]
        .map(|topic| cluster.node(cluster.await_in_sync(topic)[0].leader).bootstrap());
    let client = Client::ConfluentPython;
    let mut load = Workload::start(client, &brokers, "orders", &PARTITIONS, 200).expect("a load");
    let reader =
        Reader::start(client, &brokers, "beside", "orders", &PARTITIONS).expect("a reader");

    for mode in ["object", "fsync", "object"] {
        load.await_progress(&PARTITIONS, 20);
        keld(&brokers, &format!("config set topic:orders keld.durability={mode}"));
        if mode == "object" {
            await_covered(&brokers, "orders");
            load.await_progress(&PARTITIONS, 20);
            assert!(!files(&store.join("keld/rounds"), "").is_empty());
        }
    }
    let described = keld(&brokers, "topic describe orders");
    assert!(described.contains("orders: covered (3 of 3 partitions)"), "{described}");
    await_covered(&brokers, "balances");

    // A dangling link in its place keeps the brokers from creating the directory again.
    let link = root.path().join("gone");
    eventually("the store is replaced", || {
        fs::rename(&store, tempfile::tempdir_in(root.path())?.keep())?;
        std::os::unix::fs::symlink(&link, &store)
    });
    std::thread::scope(|scope| {
        let refused = scope.spawn(|| produce(&balances, "balances", batch(10)).0);
        await_finding(&brokers, &["object topics refuse writes since"]);
        let code = ErrorCode::from_code(refused.join().expect("a response"));
        assert!(code.is_retriable(), "{code:?}");
    });
    let why = keld(&brokers, "why");
    assert!(why.contains("object topics refuse writes"), "{why}");
    assert_eq!(produce_first(&clicks, "clicks", &batch(10)), (0, 0));
    assert!(cluster.partitions("orders").expect("partitions").iter().all(|it| it.isr.len() == 3));

    // The brokers stall one after the other, and the command names the topics of those that have.
    let command = eventually("health gives the command for both topics", || {
        let findings = findings(&brokers)?;
        let critical = findings.iter().filter(|finding| finding["level"] == "critical");
        let mut commands = critical.filter_map(|finding| finding["do"].as_str()?.split('`').nth(1));
        let command = commands.find(|command| command.contains("balances orders"));
        ensure!(command.is_some(), "{findings:#?}");
        Ok(command.unwrap_or_default().to_owned())
    });
    let metrics: String = (1..=3).map(|id| scrape(&http(cluster.node(id)), "/metrics")).collect();
    for sample in [
        format!("keld_object_rounds_stalled{{store=\"{}\"}} 1\n", store.display()),
        "keld_object_uncovered_partitions{topic=\"balances\"} ".to_owned(),
    ] {
        assert!(metrics.contains(&sample), "no {sample} in {metrics}");
    }

    shell(&command, &[("KELD_BOOTSTRAP_SERVERS", &brokers)]);
    load.await_progress(&PARTITIONS, 20);
    eventually("health no longer says that writes are refused", || {
        let findings = findings(&brokers)?;
        ensure!(!format!("{findings:?}").contains("refuse writes"), "{findings:#?}");
        Ok(())
    });

    let mut history = History::default();
    let outcome = load.finish(&mut history).expect("the load ends");
    assert!(outcome.failed.is_empty(), "{outcome:?}");
    reader.finish(&PARTITIONS, &mut history).expect("all is read");
    assert_eq!(history.violations(), []);
}
