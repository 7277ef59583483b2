//! Generated columns in the replica identity, which PostgreSQL 18 accepts only if it publishes them.

use super::postgres_fixture::Database;
use super::{node, try_read};
use keld_testkit::eventually;
use serde_json::{Value, json};
use std::path::PathBuf;

/// The server publishes stored columns, and the source computes virtual ones.
pub(super) fn check_postgres_18(programs: PathBuf) {
    let [root, data] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let database = Database::start_from(programs, data.path());
    database.sql(
        "CREATE TABLE stored (n int, twice int GENERATED ALWAYS AS (n * 2) STORED);
         ALTER TABLE stored REPLICA IDENTITY FULL; INSERT INTO stored VALUES (1);
         CREATE TABLE virtual (n int PRIMARY KEY, twice int GENERATED ALWAYS AS (n * 2) VIRTUAL);
         INSERT INTO virtual VALUES (1)",
    );
    let node = node(root.path());
    let await_last = |table: &str, n: i32| {
        eventually(&format!("{table} has the row {n}"), || {
            let last = try_read(&node, &format!("db.public.{table}"), "%s\n")?.pop();
            let event: Value = serde_json::from_str(&last.unwrap_or_default()).unwrap_or_default();
            (event["after"] == json!({ "n": n, "twice": n * 2 }))
                .then_some(())
                .ok_or(event.to_string())
        });
    };

    database.follow(&node, "db", &["source.generated.columns=true"]);
    await_last("stored", 1);
    await_last("virtual", 1);
    database.sql("ALTER TABLE stored ALTER n SET DEFAULT 0; UPDATE stored SET n = 2; UPDATE virtual SET n = 2");
    await_last("stored", 2);
    await_last("virtual", 2);

    // This recreates one of the two publications.
    let more = ["source.generated.columns=true", "source.tables=public.stored", "--replace"];
    database.follow(&node, "db", &more);
    eventually("the publication lists its table", || {
        let all = database.sql("SELECT bool_or(puballtables) FROM pg_publication");
        (all == "f\n").then_some(()).ok_or(all)
    });
    database.sql("UPDATE stored SET n = 3");
    await_last("stored", 3);
}
