//! Results that depend on restarts, fetch order, partitions or record sizes, on a real node.

use crate::crash_recovery::Instance;
use crate::fixture::{StringNode, await_read, keyed, topic};
use crate::support::RECORD_TIMEOUT;
use keld_client::{
    Admin, ProducerConfig, ProducerRecord, TransactionConfig, TransactionalProducer,
};
use keld_streams::{Application, Topology, Windows};
use keld_testkit::{eventually_within, now_ms, setup};
use keld_types::{GroupId, TransactionalId};
use std::process::Command;
use std::time::Duration;

pub(crate) const SUPPRESSING_APPLICATION: &str = "suppressing";

/// Joins the letters of each window of 10 hours, which has a grace period of 5 hours.
pub(crate) fn suppressing_topology() -> Topology {
    let topology = Topology::new();
    let windows =
        Windows::Tumbling { size: Duration::from_hours(10), grace: Duration::from_hours(5) };
    let letters = topology.stream::<String, String>("letters").group_by_key().windowed(windows);
    let words = letters.reduce("words", |word, letter| word.push_str(letter));
    words.suppress_until_closed("held").to_stream().map(|_, word| ((), word.clone())).to("words");
    topology
}

#[test]
fn a_suppressed_window_is_emitted_once_across_a_kill() {
    const HOUR_MS: i64 = 3_600_000;
    let node = StringNode::start(vec![topic("letters", 1)]);
    // Hour 100 begins the current window, whose end is usually further ahead than brokers accept.
    let start_ms = (now_ms() / (10 * HOUR_MS) - 10) * 10 * HOUR_MS;
    let letter = |(letter, hour): (&str, i64)| ProducerRecord {
        timestamp: Some(start_ms + hour * HOUR_MS),
        ..keyed("letters", "key", letter)
    };

    let directory = tempfile::tempdir().expect("a directory");
    let instance = Instance::start(&node.bootstrap(), SUPPRESSING_APPLICATION, directory.path());
    node.produce([("a", 1), ("b", 12)].map(letter));
    eventually_within("both records are committed", RECORD_TIMEOUT, || {
        let offsets = node.run(|client| async move {
            let group = GroupId::new(SUPPRESSING_APPLICATION);
            Admin::new(client).list_group_offsets(&group, None).await
        });
        let offsets = offsets.map_err(|error| error.to_string())?;
        let is_committed = offsets.values().flatten().any(|it| it.offset.get() == 2);
        is_committed.then_some(()).ok_or_else(|| format!("{offsets:?}"))
    });
    // This sends `SIGKILL`.
    drop(instance);

    let application = node.application(SUPPRESSING_APPLICATION, suppressing_topology());
    let application = application.expect("it starts");
    node.produce([("c", 13), ("d", 8), ("e", 100)].map(letter));
    await_read(&application, 3);
    assert_eq!(node.read("words", 2), ["ad", "bc"]);
    application.stop().expect("it stops");
}

#[test]
fn a_running_join_sees_the_rows_that_were_committed_before_an_event() {
    const ROWS: usize = 20_000;
    let node = StringNode::start(vec![topic("customers", 2), topic("orders", 2)]);
    let topology = Topology::new();
    let customers = topology.table::<String, String>("customers");
    let orders = topology.stream::<String, String>("orders");
    orders
        .left_join_table("named", &customers, |_, _, name| name.is_some().to_string())
        .to("named");
    let application = node.application("join", topology).expect("it starts");
    node.produce([keyed("customers", "first", "name")]);
    await_read(&application, 1);

    let _producer_with_an_open_transaction = node.run(|client| async move {
        let config = TransactionConfig::new(TransactionalId::new("load"));
        let producer =
            TransactionalProducer::init(&client, ProducerConfig::default(), config).await;
        let mut producer = producer.expect("a producer");
        producer.begin().expect("a transaction");
        for row in 0..ROWS {
            producer
                .send(keyed("customers", &row.to_string(), "x".repeat(200)))
                .await
                .expect("accepted");
        }
        producer.commit().await.expect("committed");

        // An open transaction must not stall the join. Its writes also follow the commit's markers.
        producer.begin().expect("a transaction");
        for row in 0..10 {
            let sent = producer.send(keyed("customers", &format!("open-{row}"), "name")).await;
            sent.expect("accepted").await.expect("written");
        }
        producer
    });
    node.produce((0..1000).map(|order| keyed("orders", &(ROWS - 1 - order).to_string(), "order")));

    let missed = node.read("named", 1000).into_iter().filter(|matched| matched != "true").count();
    assert_eq!(missed, 0);
    application.stop().expect("it stops");
}

#[test]
fn a_backfill_joins_the_rows_that_have_yet_to_pass_a_repartition_topic() {
    const ROWS: usize = 10_000;
    let node = StringNode::start(vec![topic("customers", 3), topic("orders", 3)]);
    let start_ms = now_ms();
    let record = |topic: &str, key: usize, age_ms: i64| ProducerRecord {
        timestamp: Some(start_ms - age_ms),
        ..keyed(topic, &key.to_string(), "x")
    };
    node.produce((0..ROWS).map(|row| record("customers", row, 1000)));
    node.produce((ROWS - 100..ROWS).map(|order| record("orders", order, 0)));

    for name in ["table", "both"] {
        let topology = Topology::new();
        let customers = topology.stream::<String, String>("customers").repartition("customers");
        let mut orders = topology.stream::<String, String>("orders");
        if name == "both" {
            orders = orders.repartition("orders");
        }
        let is_named = |_: &String, _: &String, row: Option<&String>| row.is_some().to_string();
        orders.left_join_table("named", &customers.to_table("rows"), is_named).to(name);

        let application = node.application(name, topology).expect("it starts");
        assert_eq!(node.read(name, 100), ["true"; 100], "{name}");
        application.stop().expect("it stops");
    }
}

#[test]
fn a_foreign_key_join_of_two_regrouped_tables_runs() {
    let node = StringNode::start(vec![topic("orders", 3), topic("visits", 2)]);
    let topology = Topology::new();
    let orders = topology.stream::<String, String>("orders").group_by(|_, item| item.clone());
    let visits = topology.stream::<String, String>("visits").group_by(|_, page| page.clone());
    let page = |item: &String, _: &u64| format!("/{item}");
    let describe = |item: &String, sold: &u64, seen: &u64| format!("{item} {sold} {seen}");
    orders.count("sold").join_by("joined", page, &visits.count("seen"), describe).to("joined");
    let application = node.application("cycle", topology).expect("it starts");

    node.produce([keyed("visits", "ann", "/pen"), keyed("orders", "ann", "pen")]);
    assert_eq!(node.read("joined", 1).last().map(String::as_str), Some("pen 1 1"));
    application.stop().expect("it stops");
}

#[test]
fn large_records_pass_through_internal_topics_and_dead_letters() {
    let roomy = |name| topic(name, 1).with_config("max.message.bytes", "5000000");
    let node = StringNode::start(vec![roomy("documents"), roomy("newest")]);
    let topology = Topology::new();
    let documents =
        topology.stream::<String, String>("documents").group_by(|_, _| "all".to_owned());
    documents.reduce("newest", String::clone_from).to("newest");
    let settings =
        node.settings("large").record_bytes_max(2_000_000).build().expect("valid settings");
    let application = Application::start(topology, settings).expect("it starts");

    // Without a key, a record cannot be deserialized.
    let undecodable =
        ProducerRecord { key: None, ..keyed("documents", "", "a".repeat((1 << 20) - 100)) };
    let excessive = keyed("documents", "key", "b".repeat(3_000_000));
    node.produce([undecodable, excessive, keyed("documents", "key", "c".repeat(1_500_000))]);

    let lengths =
        |topic, count| node.read(topic, count).iter().map(String::len).collect::<Vec<_>>();
    assert_eq!(lengths("newest", 1), [1_500_000]);
    assert_eq!(lengths("large-dead-letters", 2), [0, (1 << 20) - 100]);
    application.stop().expect("it stops");
}

#[test]
fn a_store_with_another_type_is_refused_until_the_advised_reset() {
    // The last two topics belong to the application `typed-eu`.
    let topics = ["visits", "typed-eu-__manifest-changelog", "typed-eu-total-changelog"];
    let node = StringNode::start(topics.map(|name| topic(name, 1)).to_vec());
    let counts = Topology::new();
    counts.stream::<String, String>("visits").group_by_key().count("total");
    let application = node.application("typed", counts).expect("it starts");
    node.produce([keyed("visits", "ann", "a"), keyed("visits", "ann", "b")]);
    await_read(&application, 2);
    application.stop().expect("it stops");

    let windowed = Topology::new();
    let hours = Windows::Tumbling { size: Duration::from_hours(1), grace: Duration::ZERO };
    windowed.stream::<String, String>("visits").group_by_key().windowed(hours).count("total");
    let refused = node.application("typed", windowed).expect_err("a refusal").to_string();
    assert!(refused.contains("a key-value store, but the topology declares a window"), "{refused}");

    let floats = || {
        let topology = Topology::new();
        let visits = topology.stream::<String, String>("visits").group_by_key();
        visits.aggregate("total", || 0.0, |_, _, total: &mut f64| *total += 1.5);
        node.application("typed", topology)
    };
    let refused = floats().expect_err("a refusal").to_string();
    assert!(refused.contains("(string, u64)") && refused.contains("(string, f64)"), "{refused}");

    let command = refused.split('`').find_map(|quoted| quoted.strip_prefix("keld "));
    let command = command.expect("the error has a command");
    let run = |command: &str| {
        let mut keld = Command::new(setup::keld_binary().expect("keld"));
        let output = keld.args(command.split(' ')).output().expect("keld runs");
        assert!(output.status.success(), "{output:?}");
        [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("text"))
    };
    let [_, warnings] = run(&command.replace("--input-topics visits", "--dry-run"));
    assert!(warnings.contains("has also read [visits]"), "{warnings}");
    let [done, warnings] = run(command);
    assert!(done.contains("[typed-__manifest-changelog, typed-total-changelog]"), "{done}");
    assert!(warnings.contains("typed-eu-total-changelog], which belong"), "{warnings}");
    assert!(!warnings.contains("has also read"), "{warnings}");

    let application = eventually_within("the deletion reaches the broker", RECORD_TIMEOUT, floats);
    await_read(&application, 2);
    assert_eq!(application.get("total", &"ann".to_owned()).expect("a total"), Some(3.0_f64));
    application.stop().expect("it stops");
}
