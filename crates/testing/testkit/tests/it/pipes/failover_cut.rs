//! An application under load fails over to a standby of three nodes, and returns home.

use super::postgres_fixture::Database;
use super::sinks::serve;
use super::{await_status, create, try_read};
use crate::links::{alone_with, link};
use crate::transactions::commands::keld;
use keld_testkit::{ClusterPlan, NodeOptions, TestCluster, TestNode, eventually};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::mpsc::{self, Receiver, TryRecvError};

const PIPES: [&str; 4] = ["pricing", "taxing", "stock", "mail"];

#[track_caller]
fn run(node: &TestNode, words: &str, stdin: &str) -> String {
    let words: Vec<&str> = words.split(' ').collect();
    keld(node, &words, stdin).unwrap_or_else(|error| panic!("{words:?}: {error}"))
}

fn sorted_ids<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<i64> {
    let id = |line| serde_json::from_str::<Value>(line).ok()?["id"].as_i64();
    let mut ids: Vec<i64> = lines.filter_map(id).collect();
    ids.sort_unstable();
    ids
}

fn ids(node: &TestNode, topic: &str) -> Result<Vec<i64>, String> {
    Ok(sorted_ids(try_read(node, topic, "%s\n")?.iter().map(String::as_str)))
}

/// Like [`ids`], for a topic that grows. kcat might never reach its end.
fn ids_so_far(node: &TestNode, topic: &str) -> Result<Vec<i64>, String> {
    let words = ["consume", topic, "-o", "beginning", "-e", "--read-committed"];
    Ok(sorted_ids(keld(node, &words, "")?.lines()))
}

/// Adds the order `last`, and checks that every order has become one invoice when that one has.
#[track_caller]
fn assert_each_order_once(node: &TestNode, last: i64) {
    run(node, "produce orders", &format!("{{\"id\":{last}}}"));
    let orders = ids(node, "orders").expect("the orders");
    let invoices = eventually("all orders have an invoice", || {
        let invoices = ids(node, "invoices")?;
        let lacks = orders.iter().find(|id| invoices.binary_search(id).is_err());
        lacks.map_or(Ok(invoices), |id| Err(format!("{id} has none")))
    });
    assert_eq!(invoices, orders);
    assert_eq!(ids(node, "sales"), Ok(orders));
}

#[track_caller]
fn set_stock(node: &TestNode, database: &Database, units: u32) {
    run(node, "produce stock -K |", &format!(r#"{{"id":1}}|{{"id":1,"units":{units}}}"#));
    eventually("the table has the stock", || {
        let found = database.sql("SELECT units FROM stock");
        (found == format!("{units}\n")).then_some(()).ok_or(found)
    });
}

/// Starts a receiver of CloudEvents, and returns its URL.
fn receive_events() -> (String, Receiver<Value>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let (sender, events) = mpsc::channel();
    #[expect(clippy::disallowed_methods, reason = "the receiver ends with the test's process")]
    std::thread::spawn(move || {
        let requests =
            listener.incoming().flatten().filter_map(|it| serve(it, |_| "200 OK".into()));
        requests.flat_map(|(_, events)| events).try_for_each(|event| sender.send(event)).ok();
    });
    (url, events)
}

/// Registers a schema for `subject`, and returns its ID.
#[track_caller]
fn register(node: &TestNode, subject: &str) -> i64 {
    let schema = format!(r#"{{"type":"record","name":"{subject}","fields":[]}}"#);
    let registered =
        run(node, &format!("schema register {subject} - --format avro -o json"), &schema);
    serde_json::from_str::<Value>(&registered).expect("JSON")["id"].as_i64().expect("an ID")
}

/// Waits until `node` has a cut with some invoices.
#[track_caller]
fn await_cut(node: &TestNode, name: &str) {
    eventually("the link has a cut", || {
        let described = link(node, &format!("describe {name}"));
        let has_cut = described["cut"]["age_s"].is_number();
        let is_ready = has_cut && !ids_so_far(node, "invoices")?.is_empty();
        is_ready.then_some(()).ok_or(described.to_string())
    });
}

#[test]
fn pipes_continue_at_the_cut_and_the_former_primary_stops() {
    let folder = tempfile::tempdir().expect("a directory");
    let database = Database::start(folder.path());
    database.sql(
        "CREATE TABLE stock (id int PRIMARY KEY, units int); CREATE TABLE writes (n serial, units int);
         CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS
             'BEGIN INSERT INTO writes (units) VALUES (new.units); RETURN new; END';
         CREATE TRIGGER note AFTER INSERT OR UPDATE ON stock FOR EACH ROW EXECUTE FUNCTION note();
         ALTER TABLE stock ENABLE ALWAYS TRIGGER note",
    );
    let options = NodeOptions::default().with("keld.pipes.enable", "true");
    let mut primary = alone_with("cGlwZXMtcHJpbWFyeS0wMQ", options);
    let plan = ClusterPlan::keld(3).with("keld.pipes.enable", "true");
    let mut standby = TestCluster::start(plan.with("transaction.state.log.num.partitions", "3"))
        .expect("a cluster");

    let classes = folder.path().join("classes.properties");
    std::fs::write(&classes, "audit.levels=audit\naudit.retention.ms=315360000000\n")
        .expect("written");
    run(&primary, &format!("pipe classes {}", classes.display()), "");
    run(&primary, "topic create orders sales invoices -p 2", "");
    run(&primary, "topic create stock -p 1", "");
    create(&primary, "pricing", &["from=orders", "to=sales"]);
    create(&primary, "taxing", &["from=sales", "to=invoices"]);
    let sink = database.sink_settings("postgres");
    create(
        &primary,
        "stock",
        &[&["from=stock"], &sink.each_ref().map(String::as_str)[..]].concat(),
    );
    create(&primary, "former", &["from=stock", "to=former"]);
    let (url, events) = receive_events();
    let sink =
        ["from=invoices", "sink=http", "sink.format=cloudevents", &format!("sink.url={url}")];
    create(&primary, "mail", &sink);
    set_stock(&primary, &database, 100);
    assert_eq!(register(&primary, "first"), 1);

    run(standby.node(1), &format!("link create west --from {} --pipes", primary.bootstrap()), "");
    std::thread::scope(|scope| {
        // The orders end with this block, also after a failure.
        let (_open, shop) = mpsc::channel::<()>();
        let primary = &primary;
        scope.spawn(move || {
            for id in (0..10_000).take_while(|_| shop.try_recv() == Err(TryRecvError::Empty)) {
                run(primary, "produce orders", &format!("{{\"id\":{id}}}"));
            }
        });
        await_cut(standby.node(1), "west");

        // The mirror of a deleted topic is in no mark, and must keep its transactions.
        let has_former = || ids(standby.node(1), "former")?.pop().ok_or("no record".to_owned());
        eventually("the standby has the topic", has_former);
        run(primary, "pipe delete former", "");
        run(primary, "topic delete former", "");
        let last = ids_so_far(primary, "orders").expect("the orders").pop().unwrap_or(0) + 1;
        eventually("the cut is newer than the deletion", || {
            let invoices = ids_so_far(standby.node(1), "invoices")?;
            invoices.contains(&(last + 1)).then_some(()).ok_or(format!("{invoices:?}"))
        });
    });
    primary.kill();

    // The broker that has found the cut need not be the one that applies it.
    standby.stop(1);
    standby.restart(1);
    standby.await_in_sync("invoices");
    let second = standby.node(2);
    run(second, "link failover west", "");
    assert_each_order_once(second, 20_000);
    assert_eq!(ids(second, "former"), Ok(vec![1]));
    assert!(run(second, "pipe classes", "").contains("audit"));
    set_stock(second, &database, 7);
    assert_eq!(register(second, "second"), 10_002);
    let mut orders_by_event = BTreeMap::new();
    let last = eventually("the receiver has the last order", || {
        for event in events.try_iter() {
            let order = event["data"]["id"].as_i64();
            assert_eq!(
                *orders_by_event.entry(event["id"].to_string()).or_insert(order),
                order,
                "{event}"
            );
        }
        let last = orders_by_event.iter().find(|(_, order)| **order == Some(20_000));
        last.map(|(id, _)| id.clone()).ok_or("not yet")
    });
    assert!(last.ends_with("t1\""), "{last}");

    primary.start().expect("started");
    for pipe in PIPES {
        await_status(&primary, pipe, "paused", "");
    }
    let health = format!("keld cluster health -b {} || true", primary.bootstrap());
    assert!(crate::links::shell(&health, &[]).contains("has taken over pipe"));
    set_stock(second, &database, 6);

    run(&primary, &format!("link create east --from {} --pipes", second.bootstrap()), "");
    eventually("the topics are failed back", || {
        keld(
            &primary,
            &["link", "failback", "east", "orders", "sales", "invoices", "stock", "_schemas"],
            "",
        )
    });
    for pipe in PIPES {
        run(second, &format!("pipe pause {pipe}"), "");
    }
    run(&primary, "link promote east --timeout 120", "");
    for pipe in PIPES {
        run(&primary, &format!("pipe resume {pipe}"), "");
    }
    assert_each_order_once(&primary, 20_001);
    set_stock(&primary, &database, 5);
    assert_eq!(
        database.sql("SELECT string_agg(units::text, ' ' ORDER BY n) FROM writes"),
        "100 7 6 5\n"
    );
}
