//! Upgrades three secured nodes from the last release one by one, and rolls them back, under
//! transactions, a consumer group, tiering and two database copies.

mod secured_nodes;

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::Stdio;
use std::thread;

use keld_testkit::{eventually_within, last_release, setup};
use serde_json::Value;

use self::secured_nodes::{SecuredNodes, TIMEOUT};
use super::Killed;
use super::mysql_fixture::{self, Flavor, GRANTS, Server};
use super::postgres_fixture::{Database, PASSWORD};

/// Each source pipe, with its table and that table's topic.
const SOURCES: [[&str; 3]; 2] =
    [["pg", "carts", "pg.public.carts"], ["my", "stock", "my.shop.stock"]];

struct Databases {
    postgres: Database,
    mysql: Server,
    /// The number of rows in each source table. Their IDs start at 1.
    rows: usize,
}

impl Databases {
    fn start(directory: &Path) -> Self {
        let postgres = Database::start(directory);
        postgres
            .script("postgres", "CREATE DATABASE copy; CREATE TABLE carts (id int PRIMARY KEY)");
        let mysql = Server::start(Flavor::MySql, &[]);
        mysql.sql(&format!("{GRANTS} CREATE TABLE stock (id int PRIMARY KEY)"));
        Self { postgres, mysql, rows: 0 }
    }

    fn insert(&mut self) {
        self.rows += 1;
        self.postgres.sql(&format!("INSERT INTO carts VALUES ({})", self.rows));
        self.mysql.sql(&format!("INSERT INTO stock VALUES ({})", self.rows));
    }

    fn create_pipes(&self, nodes: &SecuredNodes, binary: &Path) {
        let servers = [
            ["postgres", "postgres", &self.postgres.port, PASSWORD],
            ["mysql", "shop", &self.mysql.port.to_string(), mysql_fixture::PASSWORD],
        ];
        let sink = self.postgres.sink_settings("copy").join(" -c ");
        for ([name, _, topic], [kind, database, port, password]) in SOURCES.iter().zip(servers) {
            let source = format!(
                "pipe create {name} -c source={kind} -c source.database={database} \
                 -c source.port={port} -c source.user=keld -c source.password={password} \
                 -c source.transactions=true"
            );
            nodes.admin(binary, &source).expect("the source is created");

            // One sink writes whole transactions, and the other single partitions.
            let is_ordered = kind == "postgres";
            let sink = format!(
                "pipe create {name}-copy -c from={topic} -c {sink} -c sink.auto.create=true \
                 -c sink.transactions={is_ordered}"
            );
            nodes.admin(binary, &sink).expect("the sink is created");
        }
    }

    fn await_copies(&self) {
        for [_, table, _] in SOURCES {
            eventually_within(&format!("{table} is copied"), TIMEOUT, || {
                let query = format!("SELECT count(*), max(id) FROM {table}");
                let found = self.postgres.ask_in("copy", &query)?;
                (found == format!("{0}|{0}\n", self.rows)).then_some(()).ok_or(found)
            });
        }
    }

    /// Each topic must have the first row from the only snapshot, and every later row once.
    fn check_topics(&self, nodes: &SecuredNodes, binary: &Path) {
        let expected = (1..=self.rows).map(|id| format!("{}{id}", if id == 1 { "r" } else { "c" }));
        let expected: Vec<String> = expected.collect();
        for [.., topic] in SOURCES {
            let consume =
                format!("consume {topic} -o beginning -e -X isolation.level=read_committed");
            let change = |line: &str| {
                let event: Value = serde_json::from_str(line).expect("JSON");
                format!("{}{}", event["op"].as_str().expect("an operation"), event["after"]["id"])
            };
            let lines = nodes.admin(binary, &consume).expect("read");
            assert_eq!(lines.lines().map(change).collect::<Vec<_>>(), expected, "{topic}");
        }
    }
}

/// Starts the librdkafka clients. The result sends them a command, and waits until it is done.
fn start_clients(nodes: &SecuredNodes) -> impl FnMut(&str) + use<> {
    let mut command = nodes.command(&setup::python().expect("installed"));
    command.arg(setup::tests_directory().join("python/upgrade_traffic.py"));
    let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    let mut child = Killed(child.expect("Python runs"));
    let mut responses = BufReader::new(child.0.stdout.take().expect("piped")).lines();

    move |word| {
        let Killed(process) = &mut child;
        writeln!(process.stdin.as_mut().expect("piped"), "{word}").expect("written");
        let response = responses.next().expect("the clients succeed").expect("a line");
        assert_eq!(response, "ok");
    }
}

/// Gives one node edition 5, and undoes that as the rollback check says.
fn try_edition(nodes: &mut SecuredNodes, new: &Path) {
    let text = fs::read_to_string(nodes.file(0)).expect("read");
    fs::write(nodes.file(0), text + "keld.edition=5\n").expect("written");
    nodes.restart(0, new);
    let report = nodes.admin(new, "edition check --json").expect("checked");
    assert_eq!(serde_json::from_str::<Value>(&report).expect("JSON")["nodes_disagree"], true);

    let check = "cluster rollback-check --to 0.4";
    let refusal = nodes.admin(new, check).expect_err("an obstacle");
    assert!(refusal.contains("keld.edition=5"), "{refusal}");
    nodes.run(new, "edition expand 0.properties").expect("expanded");
    nodes.restart(0, new);
    eventually_within("nothing is left to undo", TIMEOUT, || nodes.admin(new, check));
}

#[test]
fn an_upgrade_and_its_rollback_lose_and_repeat_nothing() {
    let old = last_release().unwrap_or_else(|error| panic!("{error:#}"));
    let new = setup::keld_binary().expect("built");
    let directory = tempfile::tempdir().expect("a directory");
    let mut databases = Databases::start(directory.path());
    let mut nodes = SecuredNodes::start(&old);
    assert!(nodes.run(&old, "--version").expect("it runs").starts_with("keld 0.4.0"));

    let topics = "topic create orders receipts -p 3 -c remote.storage.enable=true \
                  -c local.retention.ms=1000";
    nodes.admin(&old, topics).expect("created");
    databases.insert();
    databases.create_pipes(&nodes, &old);
    databases.await_copies();
    let mut clients = start_clients(&nodes);
    clients("step");

    let mut under_load = |change: &mut (dyn FnMut() + Send)| {
        thread::scope(|scope| {
            let changing = scope.spawn(change);
            let mut is_last = false;
            while !is_last {
                is_last = changing.is_finished();
                databases.insert();
                clients("step");
            }
        });
        databases.await_copies();
    };
    for id in [0, 1, 2] {
        under_load(&mut || nodes.restart(id, &new));
    }
    under_load(&mut || try_edition(&mut nodes, &new));
    for id in [1, 0, 2] {
        under_load(&mut || nodes.restart(id, &old));
    }

    // The final check must read the first records from the object store.
    eventually_within("the first segments are only remote", TIMEOUT, || {
        let logs = [0, 1, 2].map(|id| nodes.directory.path().join(format!("data-{id}/orders-0")));
        let is_remote = |log: &Path| log.is_dir() && !log.join(format!("{:020}.log", 0)).exists();
        logs.iter().all(|log| is_remote(log)).then_some(()).ok_or("still local")
    });
    clients("check");
    databases.check_topics(&nodes, &old);
}
