//! A replay that cannot be right changes nothing, and says why. One that ends incomplete says so.

use keld_testkit::TestNode;

use super::{
    Days, ORDERS_PER_DAY, PRICING, await_idle, declare, records, replay, replay_until, table_rows,
};
use crate::pipes::postgres_fixture::Database;
use crate::pipes::retention_holds::run;
use crate::pipes::{await_status, node};

/// Runs a replay that must fail for `reason`, and must leave `sales` as it is.
#[track_caller]
fn assert_refused(node: &TestNode, arguments: &str, reason: &str) {
    let before = records(node, "sales");
    let refused = replay(node, &format!("{arguments} --execute"));
    assert!(refused.as_ref().is_err_and(|it| it.contains(reason)), "{reason}: {refused:?}");
    assert_eq!(records(node, "sales"), before);
    assert!(replay(node, "pricing --execute").is_err_and(|it| it.contains("no unfinished replay")));
}

#[test]
fn a_replay_that_would_lose_or_misplace_records_is_refused() {
    let [folder, data] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let database = Database::start(data.path());
    let node = node(folder.path());
    let days = Days::new();
    run(&node, "topic create orders other -p 1", "");
    (0..3).for_each(|day| days.produce(&node, day, ORDERS_PER_DAY, |it| it % 7));
    declare(&node, ("", "pricing"), "from=orders to=sales", &PRICING);
    await_idle(&node, "pricing");
    let second = format!("pricing {}", days.second());

    assert_refused(&node, &format!("prizing {}", days.second()), "found no pipe or stream prizing");
    let postgres = format!("from=sales {}", database.sink_settings("postgres").join(" "));
    database.sql("CREATE TABLE keyless (id int, price int, count int, total int)");
    let files = format!("from=sales sink=file sink.folder={}", folder.path().display());
    for (name, settings, step, reason) in [
        ("writer", "from=other to=sales", None, "pipe writer also writes sales"),
        ("merger", "from=sales,other to=all", None, "pipe merger also reads other"),
        ("parser", "from=sales to=parsed", Some("parse regex '(?<all>.*)'"), "changes timestamps"),
        (
            "joiner",
            "from=orders to=joined",
            Some("enrich sales by .id as .sale"),
            "--accept lookup:joiner",
        ),
        ("files", &files, None, "--accept sink:files"),
        ("keyless", &format!("{postgres} sink.table=keyless"), None, "--accept sink:keyless"),
        ("keyed", &postgres, None, "later records of 7 keys"),
    ] {
        declare(&node, ("", name), settings, step.as_slice());
        assert_refused(&node, &second, reason);
        run(&node, &format!("pipe delete {name}"), "");
    }

    // The deleted writer may have left records, and so may any producer.
    assert_refused(&node, &second, "pipe writer has earlier copied other to sales");
    let second = format!("{second} --accept writer:sales");
    run(&node, "pipe pause pricing", "");
    assert_refused(&node, &second, "pipe pricing is paused");
    run(&node, "pipe resume pricing", "");
    run(&node, "config set topic:sales message.timestamp.type=LogAppendTime", "");
    assert_refused(&node, &second, "message.timestamp.type=LogAppendTime");
    run(&node, "config set topic:sales message.timestamp.type=CreateTime", "");

    // An unfinished replay keeps others away until it is abandoned.
    drop(replay_until(&node, &format!("{second} --execute"), 2).expect("it begins"));
    let other = replay(&node, &format!("pricing --since {} --execute", days.start(0)));
    assert!(other.as_ref().is_err_and(|it| it.contains("has an unfinished replay")), "{other:?}");
    run(&node, "replay pricing --abandon", "");
    await_status(&node, "pricing", "running", "");
    run(&node, &format!("replay {second} --execute"), "");
    assert_eq!(records(&node, "sales").expect("the records").len(), 72);

    let at = |day: i64, ms: i64| days.start_ms + day * super::DAY_MS + ms;
    run(&node, "produce sales -J", &format!(r#"{{"value":"{{}}","timestamp":{}}}"#, at(1, 1)));
    assert_refused(&node, &second, "1 record in the range without an input record");
    assert_refused(&node, &format!("pricing {}", days.second()), "no pipe or stream has written");
    run(
        &node,
        "produce orders -J",
        &format!(r#"{{"key":"1","value":null,"timestamp":{}}}"#, at(1, 2)),
    );
    await_idle(&node, "pricing");
    assert_refused(&node, &second, "orders has change events or tombstones");
    run(&node, "topic trim orders --to 35 --execute", "");
    assert_refused(&node, &second, "orders-0 starts at offset 35");
}

#[test]
fn accepted_risks_are_taken_and_a_rejected_correction_is_reported() {
    let [folder, data] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let database = Database::start(data.path());
    let node = node(folder.path());
    run(&node, "topic create orders -p 1", "");
    run(&node, "topic create sales -p 1 -c cleanup.policy=compact", "");
    database.sql(
        "CREATE TABLE sales (id int PRIMARY KEY, price int, count int, total int CHECK \
         (total < 200))",
    );
    let days = Days::new();
    days.produce(&node, 0, 5, |it| it);
    let postgres = format!("from=sales {}", database.sink_settings("postgres").join(" "));
    let files = format!("from=sales sink=file sink.folder={}", folder.path().display());
    declare(&node, ("", "pricing"), "from=orders to=sales", &["compute .total = .price"]);
    declare(&node, ("", "table"), &postgres, &[]);
    declare(&node, ("", "files"), &files, &[]);
    await_idle(&node, "pricing");
    declare(&node, ("", "pricing"), "from=orders to=sales", &PRICING);

    // Order 0 is dropped now, and compaction may have removed an earlier value of its key.
    let arguments = format!("pricing --since {} --accept sink:files", days.start(0));
    assert_refused(&node, &arguments, "--accept keys:sales");
    let ended = replay(&node, &format!("{arguments} --accept keys:sales --execute"));
    assert!(
        ended.as_ref().is_err_and(|it| it.contains("rejected 1 corrected record")),
        "{ended:?}"
    );
    assert_eq!(records(&node, "sales").expect("the records").len(), 4);
    await_idle(&node, "files");
    let lines = std::fs::read_to_string(folder.path().join("sales-0.jsonl")).expect("the file");
    assert_eq!(lines.lines().count(), 9, "{lines}");

    database.sql("ALTER TABLE sales DROP CONSTRAINT sales_total_check");
    run(&node, "topic redrive table-errors --execute", "");
    let rows = table_rows(&database, "sales").expect("the rows");
    assert_eq!(rows, ["1|24|24", "2|36|72", "3|48|144", "4|60|240"]);

    super::avro::assert_replayed(&node);
}
