//! A pipe stops before the records that were deleted before it read them, and a copy gets a snapshot.

use super::mysql_fixture::eventually;
use super::postgres_copy_fixture::Fixture;
use super::retention_holds::{await_values, pause, run};
use super::{await_status, await_table, create, node, read, try_read};

#[test]
fn a_pipe_stops_before_a_gap_until_it_is_accepted() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = node(directory.path());
    let run = |line: &str, input: &str| run(&node, line, input);
    run("topic create in other --partitions 1", "");
    run("produce -t in", "1\n2\n3\n4\n");
    run("group reset keld-pipe-p in --to 1 --execute", "");
    run("topic trim in --to 3 --execute", "");

    // The other input continues, also after a restart.
    let gap = "offsets 1 to 2 of in-0 were deleted";
    run("pipe create p --no-strict -c from=in,other -c to=out", "");
    await_status(&node, "p", "failed", gap);
    run("pipe pause p", "");
    run("pipe resume p", "");
    run("produce -t other", "a\n");
    await_values(&node, "out", "a");
    await_status(&node, "p", "failed", gap);
    await_table(&node, ("p", "in"), "failed", "--accept-gaps");
    assert_eq!(read(&node, "out", "%s\n"), ["a"]);

    run("pipe resume p --accept-gaps", "");
    await_values(&node, "out", "a 4");
    await_status(&node, "p", "running", r#""what_is_wrong":"""#);

    // A recreated input is a gap only if it had unread records.
    let recreate = |unread: &str, new: &str| {
        pause(&node, "p");
        if !unread.is_empty() {
            run("produce -t in", unread);
        }
        run("topic delete in", "");
        run("topic create in --partitions 1", "");
        run("produce -t in", new);
        run("pipe resume p", "");
    };
    recreate("", "5\n");
    await_values(&node, "out", "a 4 5");
    recreate("lost\n", "6\n");
    await_status(&node, "p", "failed", "topic in was recreated");
    assert_eq!(read(&node, "out", "%s\n"), ["a", "4", "5"]);
    run("pipe resume p --accept-gaps", "");
    await_values(&node, "out", "a 4 5 6");

    // A partition in which the pipe has never committed has gaps too.
    let folder = format!("sink.folder={}", directory.path().display());
    run("topic create idle --partitions 1", "");
    create(&node, "file", &["from=idle", "sink=file", &folder]);
    eventually("the pipe has stored its start", || {
        let keys = try_read(&node, "__keld_pipes", "%k\n")?;
        keys.iter().any(|key| key == "checkpoints/file").then_some(()).ok_or(keys.concat())
    });
    pause(&node, "file");
    run("produce -t idle", "1\n2\n");
    run("topic trim idle --to 1 --execute", "");
    run("pipe resume file", "");
    await_status(&node, "file", "failed", "offsets 0 to 0 of idle-0");
    let written =
        || std::fs::read_to_string(directory.path().join("idle-0.jsonl")).unwrap_or_default();
    assert_eq!(written(), "");
    run("pipe resume file --accept-gaps", "");
    eventually("the file has the rest", || {
        Some(written()).filter(|it| it == "2\n").ok_or_else(written)
    });
}

#[test]
fn a_copy_that_starts_after_retention_gets_a_snapshot_without_the_excluded_parts() {
    let test = Fixture::without_source(
        "SELECT 1",
        "CREATE TABLE users (id int PRIMARY KEY, password text, n int);
         CREATE TABLE sessions (id int PRIMARY KEY); CREATE TABLE unused (id int PRIMARY KEY);
         INSERT INTO users VALUES (1, 'a', 1); INSERT INTO sessions VALUES (1)",
        &[],
    );
    let await_copy = |query: &str, expected: &str| {
        eventually(query, || {
            let rows = test.database.ask_in("copy", query)?;
            (rows == expected).then_some(()).ok_or_else(|| rows + &test.keld(&["pipe", "list"]))
        });
    };
    let settings = [
        "source.snapshot.initial=false",
        "source.exclude.tables=sessions",
        "source.exclude.columns=public.users.pass*",
    ];
    test.database.follow(&test.node, "db", &settings);
    await_table(&test.node, ("db", "public.users"), "current", "earlier rows were not read");
    test.database.sql("INSERT INTO sessions VALUES (2); INSERT INTO users VALUES (2, 'b', 2)");
    eventually("only the change is in the topic", || {
        let events = try_read(&test.node, "db.public.users", "%s\n")?;
        matches!(&events[..], [only] if only.contains(r#"{"id":2,"n":2}"#))
            .then_some(())
            .ok_or(events.concat())
    });

    test.keld(&["topic", "trim", "db.public.users", "--to", "latest", "--execute"]);
    test.copy("copy", &[], &["from=db.public.*", "sink.transactions=false"]);
    await_copy("SELECT *, to_regclass('sessions') FROM users ORDER BY id", "1|1|\n2|2|\n");
    test.database.sql("ALTER TABLE unused ADD note text");
    await_copy("SELECT count(note) FROM unused", "0\n");
    assert_eq!(test.keld(&["pipe", "verify", "copy"]).matches("equal").count(), 2);

    // Without the exclusions, both tables are read again.
    test.database.follow(&test.node, "db", &["--replace"]);
    await_copy(
        "SELECT string_agg(password, '' ORDER BY id) FROM users JOIN sessions USING (id)",
        "ab\n",
    );

    test.database.sql("UPDATE users SET password = '__debezium_unavailable_value'");
    await_copy("SELECT sum(length(password)) FROM users", "56\n");

    // The source creates a deleted topic again, and the copy asks for a snapshot in it.
    test.database.script("copy", "DELETE FROM sessions");
    test.keld(&["topic", "delete", "db.public.sessions"]);
    test.database.sql("INSERT INTO sessions VALUES (3)");
    await_copy("SELECT sum(id) FROM sessions", "6\n");
}
