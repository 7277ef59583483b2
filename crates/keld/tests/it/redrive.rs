//! A redrive produces each dead-letter record once, also when runs overlap or fail.

use std::process::{Command, Stdio};

use keld_testkit::ask;
use keld_wire::messages::describe_producers_request::TopicRequest;
use keld_wire::messages::{DescribeProducersRequest, KeldNodeRequest};
use serde_json::{Value, json};

use crate::link_offset_sync::{produce, run, wait_for};
use crate::record_search::{self, ok};
use crate::{Dev, KELD, keld, text};

const REDRIVE: &str = "group redrive workers --to-source";

fn broker(dir: &std::path::Path) -> Dev {
    let dev = Dev::start(dir);
    run(&dev, "topic create jobs -p 1");
    run(&dev, "topic create dlq.jobs -p 1 -c errors.deadletterqueue.group.enable=true");
    run(
        &dev,
        "config set group:workers share.auto.offset.reset=earliest \
         errors.deadletterqueue.topic.name=dlq.jobs errors.deadletterqueue.copy.record.enable=true",
    );
    dev
}

fn values(dev: &Dev, topic: &str) -> Vec<String> {
    let output = run(dev, &format!("consume {topic} -o beginning -e"));
    output.lines().map(str::to_owned).collect()
}

/// Produces `count` records to `topic`, and rejects them all as a share group consumer.
fn reject(dev: &Dev, topic: &str, count: usize) {
    let before = values(dev, "dlq.jobs").len();
    produce(dev, topic, 0..i64::try_from(count).expect("a small number"));
    consume_and_reject(dev, topic, count);
    wait_for(&(before + count), || values(dev, "dlq.jobs").len());
}

fn consume_and_reject(dev: &Dev, topic: &str, count: usize) {
    let line = format!(
        "kafka-console-share-consumer --bootstrap-server {} --topic {topic} --group workers --reject \
         --max-messages {count}",
        dev.address
    );
    let output = keld(&line.split(' ').collect::<Vec<_>>());
    assert!(output.status.success(), "{}", text(&output.stderr));
}

#[test]
fn concurrent_runs_produce_each_record_once() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = broker(dir.path());
    reject(&dev, "jobs", 1200);
    let start = |_| {
        let mut command = Command::new(KELD);
        command.args(REDRIVE.split(' ')).args(["-b", &dev.address]).stdout(Stdio::null());
        command.spawn().expect("keld starts")
    };
    for mut child in [0, 1, 2].map(start) {
        assert!(child.wait().expect("its end").success());
    }
    assert_eq!(values(&dev, "jobs").len(), 2400);
}

#[test]
fn a_run_that_failed_halfway_is_completed_without_duplicates() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = broker(dir.path());
    run(&dev, "topic create mail -p 1");
    run(&dev, "topic create stamped -p 1 -c message.timestamp.type=LogAppendTime");
    reject(&dev, "jobs", 3);
    reject(&dev, "stamped", 2);
    reject(&dev, "mail", 1);
    let health = text(&keld(&["cluster", "health", "--json", "-b", &dev.address]).stdout);
    assert!(health.contains(&format!("`keld {REDRIVE}`")), "{health}");
    run(&dev, "config set topic:mail max.message.bytes=10");
    let words: Vec<&str> = REDRIVE.split(' ').chain(["-b", &dev.address]).collect();
    assert!(!keld(&words).status.success(), "`mail` refuses its record");
    assert_eq!(values(&dev, "jobs").len(), 6);

    run(&dev, "config set topic:mail max.message.bytes=100000");
    assert_eq!(run(&dev, REDRIVE), "republished 1 record to mail\n");
    assert_eq!(values(&dev, "jobs"), ["0", "1", "2", "0", "1", "2"]);
    assert_eq!(values(&dev, "stamped"), ["0", "1", "0", "1"]);
    assert_eq!(values(&dev, "mail"), ["0", "0"]);

    // Both runs were one producer, so the leader would refuse a late write of the first.
    let newest_producer = |topic: &str| {
        let topic =
            TopicRequest { name: topic.into(), partition_indexes: vec![0], ..Default::default() };
        let request = DescribeProducersRequest { topics: vec![topic], ..Default::default() };
        let response = ask(&dev.address, request).expect("described");
        response.topics[0].partitions[0].active_producers.iter().map(|it| it.producer_id).max()
    };
    assert_eq!(newest_producer("mail"), newest_producer("jobs"));

    // Erased dead letters do not wait for a redrive.
    reject(&dev, "stamped", 2);
    run(&dev, "topic delete stamped --purge");
    let queues: Value =
        serde_json::from_str(&run(&dev, "group dead-letters -o json")).expect("JSON");
    assert_eq!((&queues[0]["letters"], &queues[0]["waiting"]), (&json!(4), &json!(0)), "{queues}");
}

#[test]
fn an_interrupted_rename_keeps_a_large_delivery_state() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = broker(dir.path());
    let call = |body: Value| -> Value {
        let request =
            KeldNodeRequest { node_id: 1, body: body.to_string().into(), ..Default::default() };
        serde_json::from_slice(&ask(&dev.address, request).expect("a response").body).expect("JSON")
    };
    let deliveries = |topic: &str| {
        call(
            json!({ "describe_deliveries": { "group": "workers", "topic": topic, "partition": 0 } }),
        )
    };
    produce(&dev, "jobs", 0..1);
    run(&dev, "consume jobs --share workers -c 1");
    produce(&dev, "jobs", 1..6_000);
    let ranges = Vec::from_iter((1..3_000).map(|it| format!("{0}-{0}:2:1", it * 2))).join(",");
    call(json!({ "restore_deliveries": {
        "group": "workers", "topic": "jobs", "partition": 0, "ranges": ranges,
    } }));
    let before = deliveries("jobs");
    assert!(before.to_string().len() > 33_000, "{before}");

    // A member on another topic keeps the command from setting the group's new start offsets.
    run(&dev, "topic create mail -p 1");
    let mut member = Command::new(KELD);
    member.args(["consume", "mail", "--share", "workers", "-c", "1", "-b", &dev.address]);
    let mut member = member.stdout(Stdio::null()).spawn().expect("keld starts");
    wait_for(&true, || run(&dev, "group members workers").contains("mail"));
    let rename = "topic rename jobs tasks --in-place --no-strict";
    assert!(record_search::refused(&dev, rename).contains("jobs is now tasks"));
    produce(&dev, "mail", 0..1);
    assert!(member.wait().expect("its end").success());

    run(&dev, rename);
    assert_eq!(deliveries("tasks"), before);
    assert!(!run(&dev, "config get topic:tasks --all").contains("keld.write.fence.0"));
}

#[test]
fn a_record_that_the_dead_letter_topic_refuses_stays_pending() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = broker(dir.path());
    let large = "x".repeat(5_000);
    run(&dev, "config set topic:dlq.jobs max.message.bytes=2000");
    ok(&dev, "produce jobs", &format!("a\n{large}\nb\nc\n"));
    consume_and_reject(&dev, "jobs", 4);
    wait_for(&json!(["a", "b", "c"]), || json!(values(&dev, "dlq.jobs")));
    let await_failing_health = |dev: &Dev, partition: &str| {
        let problem = format!("cannot write 1 record of {partition} to its dead-letter topic");
        wait_for(&true, || {
            let health = keld(&["cluster", "health", "-b", &dev.address]);
            !health.status.success() && text(&health.stdout).contains(&problem)
        });
    };
    await_failing_health(&dev, "jobs-0");

    // The pending record holds the start offset, so only the delivery state has the later ones.
    run(&dev, "topic rename jobs tasks --in-place --no-strict");
    await_failing_health(&dev, "tasks-0");
    run(&dev, "topic delete tasks");
    run(&dev, "topic undelete tasks");
    await_failing_health(&dev, "tasks-0");

    // No member makes the restarted broker load the group's state.
    drop(dev);
    let dev = Dev::start(dir.path());
    await_failing_health(&dev, "tasks-0");
    run(&dev, "config unset topic:dlq.jobs max.message.bytes");
    wait_for(&json!(["a", "b", "c", large]), || json!(values(&dev, "dlq.jobs")));
    ok(&dev, "produce tasks", "new\n");
    assert_eq!(run(&dev, "consume tasks --share workers -c 1"), "new\n");
}

#[test]
fn a_redrive_follows_a_renamed_topic_and_skips_a_recreated_one() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = broker(dir.path());
    run(&dev, "config set group:workers errors.deadletterqueue.copy.record.enable=false");
    run(&dev, "topic create mail -p 1");
    reject(&dev, "jobs", 2);
    reject(&dev, "mail", 1);

    run(&dev, "topic rename mail post --in-place");
    run(&dev, "topic delete jobs");
    run(&dev, "topic create jobs -p 1");
    produce(&dev, "jobs", 7..9);
    let output = record_search::run(&dev, &REDRIVE.split(' ').collect::<Vec<_>>(), b"");
    assert_eq!(text(&output.stdout), "republished 1 record to post\n");
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stderr).contains("skipped 2 records that the source topics no longer"));
    assert_eq!(values(&dev, "jobs"), ["7", "8"]);
    assert_eq!(values(&dev, "post"), ["0", "0"]);
}

#[test]
fn dead_letters_of_pipes_connect_and_spring_return_to_their_partitions_once() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(dir.path());
    ok(&dev, "topic create orders failed -p 2", "");
    ok(&dev, "produce orders -p 1", "original\n");
    ok(&dev, "group reset audit orders --to latest --execute", "");

    let connector = |topic: &str| {
        let headers = [format!("topic={topic}"), "partition=1".to_owned(), "offset=0".to_owned()];
        let headers = headers.map(|header| format!("-H __connect.errors.{header}")).join(" ");
        format!("produce failed -p 0 {headers}")
    };
    ok(&dev, &connector("orders"), "transformed by a pipe\n");
    ok(&dev, &format!("{} -H __connect.errors.task.id=0", connector("orders")), "connect\n");
    ok(&dev, &connector("deleted"), "lost\n");
    let spring = serde_json::json!({ "value": "spring", "headers": [
        { "key": "trace", "value": "7" },
        { "key": "kafka_dlt-original-topic", "value": "orders" },
        { "key": "kafka_dlt-original-partition", "value_hex": "00000001" },
        { "key": "kafka_dlt-original-offset", "value_hex": "0000000000000000" },
        { "key": "kafka_dlt-exception-message", "value": "failed" },
    ] });
    ok(&dev, "produce failed -p 0 -J", &spring.to_string());
    ok(&dev, "produce failed -p 0", "no headers\n");

    let preview = record_search::run(&dev, &["topic", "redrive", "failed"], b"");
    let notes = text(&preview.stderr);
    assert_eq!(text(&preview.stdout), "would republish 3 records to orders\n", "{notes}");
    assert!(notes.contains("1 record that the source topics no longer have, and 1 record without"));
    assert!(notes.contains("receive the records again: audit\n"), "{notes}");
    assert_eq!(values(&dev, "orders"), ["original"]);

    let redrive = "topic redrive failed --execute";
    let with_skips = || {
        let output = record_search::run(&dev, &redrive.split(' ').collect::<Vec<_>>(), b"");
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert!(text(&output.stderr).contains("is incomplete: skipped 1 record"), "{output:?}");
        text(&output.stdout)
    };
    assert_eq!(with_skips(), "republished 3 records to orders\n");
    assert_eq!(ok(&dev, redrive, ""), "no new dead-letter records in failed\n");
    assert_eq!(
        ok(&dev, "consume orders -p 1 -o beginning -e -f %s(%h)", ""),
        "original()original()connect()spring(trace=7)"
    );
    assert!(!ok(&dev, "topic list", "").contains("deleted"));

    // This letter is older than the record at its offset, as after the topic was recreated.
    ok(&dev, &format!("{} -J", connector("orders")), r#"{"value":"stale","timestamp":1000}"#);
    assert_eq!(with_skips(), "republished no records from failed\n");

    ok(&dev, &format!("{} -H __connect.errors.task.id=0", connector("later")), "waiting\n");
    let error = record_search::refused(&dev, redrive);
    assert!(error.contains("partition 1 of topic later, which does not exist"), "{error}");
    ok(&dev, "topic create later -p 2", "");
    assert_eq!(ok(&dev, redrive, ""), "republished 1 record to later\n");
}

#[test]
fn a_pipe_gets_its_rejected_record_again_as_it_was_before_the_transforms() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let allowed = format!("keld.pipes.folders={}", dir.path().display());
    let data = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start_with(data.path(), &[&allowed]);
    ok(&dev, "topic create orders -p 1", "");
    let record = r#"{"count":0,"price":4}"#;
    ok(&dev, "produce orders", record);

    let folder = format!("sink.folder={}", dir.path().display());
    let mut create = vec!["pipe", "create", "totals"];
    for setting in [
        "from=orders",
        "sink=file",
        folder.as_str(),
        "step.1=compute .price = .price * 100",
        "step.2=route elsewhere",
        "step.3=compute .each = .price / .count",
    ] {
        create.extend(["-c", setting]);
    }
    let created = record_search::run(&dev, &create, b"");
    assert!(created.status.success(), "{}", text(&created.stderr));

    let preview =
        || text(&record_search::run(&dev, &["topic", "redrive", "totals-errors"], b"").stdout);
    wait_for(&"pipe totals would get 1 record again\n".to_owned(), preview);
    let redrive = "topic redrive totals-errors --execute";
    assert!(record_search::refused(&dev, redrive).contains("pipe totals rejected 1 record again"));
    assert_eq!(values(&dev, "totals-errors"), [r#"{"count":0,"price":400}"#; 2]);

    ok(&dev, "pipe pause totals", "");
    assert!(record_search::refused(&dev, redrive).contains("keld pipe resume totals"));
    ok(&dev, "pipe delete totals", "");
    assert!(record_search::refused(&dev, redrive).contains("pipe totals, which does not exist"));
    assert_eq!(values(&dev, "orders"), [record]);
    assert_eq!(ok(&dev, &format!("{redrive} --force"), ""), "republished 1 record to orders\n");
    assert_eq!(values(&dev, "orders"), [record, record]);
}
