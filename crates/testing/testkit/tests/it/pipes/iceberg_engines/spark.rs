//! Apache Spark reads and maintains tables while pipes write them.
//!
//! Spark is large and slow to start, so the test runs only with the feature `spark`:
//! `cargo test -p keld-testkit --features spark spark::`.

use keld_testkit::{eventually, setup};
use serde_json::json;

use super::fixture::{Lake, LineProcess};
use super::{BEARER, UNCHANGED, change, start_released_table};

fn spark(lake: &Lake) -> LineProcess {
    let jars = setup::spark_jars().unwrap_or_else(|error| panic!("{error:#}"));
    let mut command = keld_testkit::java(1024, jars.join("*"));
    let settings = [
        "master=local[1]",
        "ui.enabled=false",
        "driver.host=127.0.0.1",
        "log.level=ERROR",
        "sql.shuffle.partitions=1",
        "sql.extensions=org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions",
        "sql.catalog.lake=org.apache.iceberg.spark.SparkCatalog",
        "sql.catalog.lake.type=rest",
        "sql.catalog.lake.cache-enabled=false",
        &format!("sql.catalog.lake.uri={}", lake.catalog),
    ];
    command.args(settings.map(|setting| format!("-Dspark.{setting}")));
    let packages = [
        "sun.nio.ch",
        "java.nio",
        "java.lang",
        "java.lang.invoke",
        "java.util",
        "sun.util.calendar",
    ];
    command.args(packages.map(|package| format!("--add-opens=java.base/{package}=ALL-UNNAMED")));
    command.arg(setup::tests_directory().join("java/SparkSql.java"));
    LineProcess::start(
        command.env("SPARK_LOCAL_IP", "127.0.0.1").current_dir(lake.directory.path()),
    )
}

#[cfg_attr(feature = "spark", test)]
#[cfg_attr(not(feature = "spark"), expect(dead_code, reason = "`cargo xtask scenarios` runs it"))]
fn spark_reads_compacts_and_expires_tables_between_commits() {
    let mut lake = Lake::start();
    let mut spark = spark(&lake);
    lake.keld(&["topic", "create", "orders"], "");
    let catalog = format!("{}|{BEARER}|sink.partition=day", lake.through_gateway());
    lake.pipe("log", "orders", &format!("{catalog}|sink.catalog.table=log"));
    lake.pipe("current", "orders", &format!("{catalog}|sink.mode=upsert"));
    let mut count = 0;
    let mut apply = |lake: &mut Lake, changes: &[String], rows| {
        lake.produce("orders", &changes.concat());
        count += changes.len();
        lake.expect("keld.log", "select count(*) from events", &json!([[count]]));
        lake.expect("keld.orders", "select id, total, note from events order by id", &rows);
    };
    let inserts = [1, 2, 3].map(|id| change("c", id, 1, "a"));
    apply(&mut lake, &inserts, json!([[1, "0.01", "a"], [2, "0.01", "a"], [3, "0.01", "a"]]));
    let changes = [change("u", 1, 2, "b"), change("d", 2, 0, "")];
    apply(&mut lake, &changes, json!([[1, "0.02", "b"], [3, "0.01", "a"]]));
    for (table, rows) in [("keld.log", 5), ("keld.orders", 2)] {
        assert_eq!(
            spark.ask(format!("select * from lake.{table}")).as_array().map(Vec::len),
            Some(rows)
        );
        let call = |procedure: &str, more: &str| {
            format!("call lake.system.{procedure}(table => '{table}'{more})")
        };
        let rewritten =
            spark.ask(call("rewrite_data_files", ", options => map('rewrite-all', 'true')"));
        assert_eq!(rewritten[0]["rewritten_data_files_count"], 2, "{rewritten}");
        spark.ask(call("rewrite_manifests", ""));
        spark.ask(call("expire_snapshots", ", older_than => timestamp '2999-01-01 00:00:00'"));
        assert_eq!(lake.ask(table, json!({}))["snapshots"], 1);
    }
    // The pipes read the topic again, and only the offsets in the tables prevent duplicates.
    for pipe in ["log", "current"] {
        lake.keld(&["pipe", "pause", pipe], "");
        let group = format!("keld-pipe-{pipe}");
        eventually("the group is deleted", || {
            super::keld(&lake.node, &["group", "delete", &group], "")
        });
        lake.keld(&["pipe", "resume", pipe], "");
    }
    apply(&mut lake, &[change("u", 3, 9, UNCHANGED)], json!([[1, "0.02", "b"], [3, "0.09", "a"]]));
    apply(&mut lake, &[change("d", 1, 0, "")], json!([[3, "0.09", "a"]]));
    assert_eq!(
        spark.ask("select id, total, note from lake.keld.orders"),
        json!([{ "id": 3, "total": 0.09, "note": "a" }])
    );
    assert_eq!(
        spark.ask("select count(payload.after.id) as n from lake.keld.log"),
        json!([{ "n": 5 }])
    );
    a_renamed_table_of_an_earlier_release_is_read_and_compacted(&mut lake, &mut spark);
}

fn a_renamed_table_of_an_earlier_release_is_read_and_compacted(
    lake: &mut Lake,
    spark: &mut LineProcess,
) {
    let root = start_released_table(lake);
    for turn in 1..=2 {
        lake.produce("old", &format!("k\t{{\"turn\":{turn}}}\n"));
        lake.expect("old", "select count(_partition) from events", &json!([[turn]]));
    }
    lake.keld(&["pipe", "rename-column", "history"], "");
    let metadata = root.join("metadata/latest.metadata.json");
    lake.act("keld.old", &json!({ "action": "register", "metadata": metadata }));
    let rewritten = spark.ask(
        "call lake.system.rewrite_data_files(table => 'keld.old', options => map('rewrite-all', 'true'))",
    );
    assert_eq!(rewritten[0]["rewritten_data_files_count"], 2, "{rewritten}");
    let rows = spark.ask("select * from lake.keld.old order by turn");
    assert_eq!((&rows[1]["_topic_partition"], &rows[1]["turn"]), (&json!(0), &json!(2)), "{rows}");
}
