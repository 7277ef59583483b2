//! A pipe's positions name their log and their target, also those that a destination stores.

use super::create;
use super::mysql_fixture::eventually;
use super::postgres_fixture::Database;
use super::retention_holds::{await_values, pause, run};
use keld_testkit::{Broker, ClusterPlan, NodePlan, Roles, TestCluster, TestNode, setup};
use serde_json::json;
use std::path::Path;
use std::process::Command;

/// The sorted lines of the `.jsonl` files below `directory`, joined by spaces.
fn lines_below(directory: &Path) -> String {
    let mut lines = Vec::new();
    let mut pending = vec![directory.to_owned()];
    while let Some(path) = pending.pop() {
        pending
            .extend(std::fs::read_dir(&path).into_iter().flatten().flatten().map(|it| it.path()));
        if path.extension().is_some_and(|extension| extension == "jsonl") {
            lines.extend(
                std::fs::read_to_string(path).unwrap_or_default().lines().map(str::to_owned),
            );
        }
    }
    lines.sort();
    lines.join(" ")
}

fn records(numbers: &[u32], separator: &str) -> String {
    numbers.iter().map(|n| format!(r#"{{"n":{n}}}"#)).collect::<Vec<_>>().join(separator)
}

/// Moves the only partition of each of `topics` to the brokers 2 and 3.
fn move_away(node: &TestNode, topics: &[&str], file: &Path) {
    let moves = topics.iter().map(|it| json!({ "topic": it, "partition": 0, "replicas": [2, 3] }));
    let plan = json!({ "version": 1, "partitions": moves.collect::<Vec<_>>() });
    std::fs::write(file, plan.to_string()).expect("written");

    let mut command = Command::new(setup::keld_binary().expect("the binary"));
    command.args([
        "kafka-reassign-partitions",
        "--bootstrap-server",
        &node.bootstrap(),
        "--execute",
    ]);
    let output = command.args(["--additional", "--reassignment-json-file"]).arg(file).output();
    assert!(output.as_ref().is_ok_and(|it| it.status.success()), "{output:?}");
}

#[test]
fn pipes_follow_a_truncation_a_rename_a_reset_and_another_target() {
    let [root, data] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let database = Database::start(data.path());
    database.sql("CREATE DATABASE copy");
    database.sql("CREATE TABLE items (n int PRIMARY KEY)");
    database.script("copy", "CREATE TABLE orders (n int); CREATE TABLE other (n int)");

    // Node 1 runs the pipes, and has every topic apart from their inputs.
    let mut plan = ClusterPlan::keld(1)
        .with_node_option(1, "keld.pipes.enable", "true")
        .with_node_option(1, "keld.pipes.folders", &root.path().display().to_string());
    for name in [
        "default.replication.factor",
        "min.insync.replicas",
        "offsets.topic.replication.factor",
        "transaction.state.log.replication.factor",
        "transaction.state.log.min.isr",
        "transaction.state.log.num.partitions",
    ] {
        plan = plan.with(name, "1");
    }
    let mut cluster = TestCluster::start(plan).unwrap_or_else(|error| panic!("{error:#}"));
    let inputs = ["orders", "db.public.items"];
    for topic in inputs {
        run(
            cluster.node(1),
            &format!("topic create {topic} -p 1 -c unclean.leader.election.enable=true"),
            "",
        );
    }

    let send = |node: &TestNode, topic: &str, numbers: &[u32]| {
        run(node, &format!("produce -t {topic}"), &(records(numbers, "\n") + "\n"));
    };
    let insert = |numbers: &[u32]| {
        for n in numbers {
            database.sql(&format!("INSERT INTO items VALUES ({n})"));
        }
    };
    let await_rows = |table: &str, numbers: &[u32]| {
        let expected: String = numbers.iter().map(|n| format!("{n}\n")).collect();
        eventually(&format!("{table} has {numbers:?}"), || {
            let rows = database.ask_in("copy", &format!("SELECT n FROM {table} ORDER BY n"))?;
            (rows == expected).then_some(()).ok_or(rows)
        });
    };
    let await_objects = |numbers: &[u32]| {
        eventually(&format!("the objects have {numbers:?}"), || {
            let lines = lines_below(root.path());
            (lines == records(numbers, " ")).then_some(()).ok_or(lines)
        });
    };
    let await_all = |node: &TestNode, numbers: &[u32]| {
        await_values(node, "copied", &records(numbers, " "));
        await_rows("orders", numbers);
        await_objects(numbers);
    };

    let sink = database.sink_settings("copy");
    let sink = sink.each_ref().map(String::as_str);
    let location = format!("sink.location={}", root.path().display());
    let objects =
        ["from=orders", "sink=objects", "sink.partition=none", "sink.interval.ms=100", &location];
    let node = cluster.node(1);
    create(node, "topic", &["from=orders", "to=copied"]);
    create(node, "rows", &[&sink[..], &["from=orders"]].concat());
    create(node, "objects", &objects);
    send(node, "orders", &[1]);
    insert(&[1]);
    database.follow(node, "db", &[]);
    create(
        node,
        "ordered",
        &[&sink[..], &["from=db.public.items", "sink.transactions=true"]].concat(),
    );
    await_all(node, &[1]);
    await_rows("items", &[1]);

    run(node, "topic create events-critical -p 1", "");
    create(node, "web", &["source=http", "source.listen=127.0.0.1:0"]);

    // Only broker 2 gets the records 2 to 4, which the pipes read.
    for _ in 0..2 {
        cluster.add_node(&NodePlan::new(Broker::Keld, Roles::Broker));
    }
    cluster.await_brokers(&[1, 2, 3]);
    move_away(cluster.node(1), &inputs, &data.path().join("moves.json"));
    for topic in inputs {
        cluster.await_partitions("moved", topic, |it| it.replicas == [2, 3] && it.is_in_sync());
    }
    cluster
        .await_partitions("the class topic has grown", "events-critical", |it| it.isr.len() == 3);
    cluster.stop(3);
    for topic in inputs {
        cluster.await_partitions("one is in sync", topic, |it| it.isr == [2]);
    }
    send(cluster.node(1), "orders", &[2, 3, 4]);
    insert(&[2, 3, 4]);
    await_all(cluster.node(1), &[1, 2, 3, 4]);
    await_rows("items", &[1, 2, 3, 4]);

    // Two pipes are paused during the election, and two run. The new log is the shorter one.
    pause(cluster.node(1), "topic");
    pause(cluster.node(1), "objects");
    cluster.kill(2);
    cluster.restart(3);
    for topic in inputs {
        cluster.await_leader(topic, 0, Some(2));
    }
    let node = cluster.node(1);
    send(node, "orders", &[5, 6]);
    insert(&[5, 6]);
    run(node, "pipe resume topic", "");
    run(node, "pipe resume objects", "");
    await_all(node, &[1, 2, 3, 4, 5, 6]);
    await_rows("items", &[1, 2, 3, 4, 5, 6]);

    // Running pipes follow a rename, and keep their table.
    cluster.restart(2);
    cluster.await_in_sync("orders");
    let node = cluster.node(1);
    run(node, "topic rename orders sales", "");
    send(node, "sales", &[7]);
    await_all(node, &[1, 2, 3, 4, 5, 6, 7]);

    // A reset and another table get all that the topic has.
    run(node, "pipe reset rows --execute", "");
    run(node, "pipe reset objects --execute", "");
    await_rows("orders", &[1, 1, 2, 3, 4, 5, 5, 6, 6, 7, 7]);
    await_objects(&[1, 1, 2, 3, 4, 5, 5, 6, 6, 7, 7]);
    run(node, "pipe delete rows", "");
    create(node, "rows", &[&sink[..], &["from=sales", "sink.table=other"]].concat());
    await_rows("other", &[1, 5, 6, 7]);
}
