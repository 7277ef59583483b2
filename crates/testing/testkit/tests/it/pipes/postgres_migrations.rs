//! Copies of PostgreSQL tables through migrations, foreign keys, key changes and restores. Each
//! copy must end equal to its source, or its pipe must name the table and the reason.

use super::postgres_copy_fixture::Fixture;
use super::postgres_fixture::PASSWORD;
use super::postgres_to_iceberg::read_tables;
use super::postgres_types::{PRELUDE, TYPES};
use super::{await_table, create, read, try_read};
use crate::transactions::commands::keld;
use keld_testkit::{eventually, setup};
use serde_json::{Value, json};
use std::process::Command;

#[test]
fn copies_follow_migrations() {
    let tables = ["filled", "renamed", "converted", "widened", "replaced", "emptied", "keyless"];
    let both = |table| format!("CREATE TABLE {table} (id int PRIMARY KEY, n int UNIQUE);");
    let schema = [&tables[..6], &["rekeyed", "kept"]].concat().into_iter().map(both);
    let schema = schema.collect::<String>()
        + "CREATE TABLE keyless (id int, n int);
           CREATE TABLE times (id int PRIMARY KEY, at timestamp(3));
           CREATE TABLE narrow (id int PRIMARY KEY, rate numeric(10,2))";
    let rows = [&tables[..], &["rekeyed", "kept"]].concat().into_iter();
    let rows = rows.map(|it| format!("INSERT INTO {it} SELECT n, n FROM generate_series(1, 9) n;"));
    let rows = rows.collect::<String>()
        + "INSERT INTO times VALUES (1, '2026-03-01 10:00:00.5'); INSERT INTO narrow VALUES (1, 1.25)";
    let test = Fixture::start(&schema, &rows, &["converted", "replaced", "emptied"]);

    let copied = [&tables[..], &["times"]].concat();
    test.copy("copy", &copied, &["sink.snapshot.delete=true", "sink.auto.create=true"]);
    for table in ["rekeyed", "kept", "narrow"] {
        test.copy(table, &[table], &["sink.exact=true"]);
    }
    let lake = [&tables[..], &["rekeyed"]].concat();
    test.lake(&lake);
    test.await_copies(&[&copied[..], &["rekeyed", "kept", "narrow"]].concat());

    // The sink adds and widens columns itself. Only the rename is repeated in the copy.
    test.in_both("ALTER TABLE renamed RENAME n TO total");
    test.database.sql(
        "ALTER TABLE filled ADD currency text NOT NULL DEFAULT 'EUR'; INSERT INTO filled VALUES (10);
         ALTER TABLE converted ALTER id TYPE int USING id + 5, ALTER n TYPE int USING n * 100;
         ALTER TABLE widened ALTER id TYPE bigint; INSERT INTO widened VALUES (3000000000);
         ALTER TABLE times ALTER at TYPE timestamp(6);
         INSERT INTO times VALUES (2, '2026-03-01 10:00:00.123456');
         ALTER TABLE keyless ADD flag boolean DEFAULT true;
         CREATE TABLE fresh (LIKE replaced INCLUDING ALL); INSERT INTO fresh VALUES (1, 2), (20, 3);
         DROP TABLE replaced; ALTER TABLE fresh RENAME TO replaced;
         DROP TABLE emptied; CREATE TABLE emptied (id int PRIMARY KEY, n int);
         DROP TABLE kept; CREATE TABLE kept (id int PRIMARY KEY, n int); INSERT INTO kept VALUES (1, 1);
         ALTER TABLE rekeyed DROP CONSTRAINT rekeyed_pkey, ADD PRIMARY KEY (id, n);
         INSERT INTO rekeyed VALUES (1, 50);
         ALTER TABLE narrow ALTER rate TYPE numeric(12,4); INSERT INTO narrow VALUES (2, 1.2345)",
    );
    test.await_copies(&copied);
    for directory in test.await_lake(&lake) {
        assert!(!directory.join("metadata/latest.metadata.json").exists());
    }

    // These sinks may neither alter a table nor delete its rows, so they say what to do.
    test.await_status("kept", "failed", "table kept has rows that the newest snapshot");
    test.await_status("rekeyed", "failed", "table rekeyed has the new key (id, n)");
    test.await_status("narrow", "failed", "column rate of table narrow is numeric(10,2)");
    test.database.script(
        "copy",
        "DELETE FROM kept WHERE id > 1; ALTER TABLE narrow ALTER rate TYPE numeric(12,4);
         ALTER TABLE rekeyed DROP CONSTRAINT rekeyed_pkey, ADD PRIMARY KEY (id, n)",
    );
    test.restart("rekeyed");
    test.restart("narrow");
    test.await_copies(&["rekeyed", "kept", "narrow"]);
    test.await_status("kept", "running", "");
    test.assert_no_dead_letters();
}

#[test]
fn a_new_type_or_key_is_followed_with_auto_alter_and_otherwise_named() {
    let test = Fixture::start(
        "CREATE TYPE mood AS ENUM ('sad'); CREATE TABLE moods (id int PRIMARY KEY, mood mood);
         CREATE TABLE retyped (id int PRIMARY KEY, n int, day text);
         CREATE TABLE rekeyed (id int PRIMARY KEY, n int); CREATE TABLE keyed (id int);
         CREATE TABLE rates (id int PRIMARY KEY, rate numeric(10,2));
         CREATE TABLE spread (n int); ALTER TABLE spread REPLICA IDENTITY FULL",
        "INSERT INTO moods VALUES (1, 'sad'); INSERT INTO retyped VALUES (1, 1, '2026-01-02');
         INSERT INTO rekeyed VALUES (1, 1); INSERT INTO keyed VALUES (1);
         INSERT INTO rates VALUES (1, 1); INSERT INTO spread VALUES (1)",
        &["spread"],
    );
    let tables = ["moods", "retyped", "rekeyed", "keyed", "rates"];
    let owning = ["sink.auto.create=true", "sink.snapshot.delete=true"];
    test.database
        .script("copy", "DROP TABLE moods; CREATE TABLE plain (LIKE retyped INCLUDING ALL)");
    test.copy("copy", &tables, &[&owning[..], &["sink.auto.alter=true"]].concat());
    test.copy("plain", &["retyped"], &[&owning[..], &["sink.table=plain"]].concat());
    test.copy("spread", &["spread"], &[]);
    test.lake(&["retyped"]);
    test.await_copies(&[&tables[..], &["spread"]].concat());
    test.await_lake(&["retyped"]);
    let plain = || test.database.ask_in("copy", "SELECT n FROM plain");
    eventually("plain has its row", || (plain()? == "1\n").then_some(()).ok_or(String::new()));

    test.database.sql(
        "ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'; UPDATE spread SET n = 2;
         ALTER TABLE retyped ALTER n TYPE text USING 'n' || n, ALTER day TYPE date USING day::date;
         ALTER TABLE rekeyed DROP id, ADD code int GENERATED BY DEFAULT AS IDENTITY PRIMARY KEY;
         ALTER TABLE keyed ADD PRIMARY KEY (id);
         ALTER TABLE rates ALTER rate TYPE numeric; INSERT INTO rates VALUES (2, 1.2345)",
    );
    test.await_copies(&tables);
    test.await_copies(&["spread"]);
    eventually("the text column is replaced by one for a count of days", || {
        let response = read_tables(&[test.directory("retyped")]).remove(0);
        let table: Value = serde_json::from_str(&response).expect("JSON");
        (table["rows"][0]["day"] == 20_455).then_some(()).ok_or(response)
    });
    test.await_status("plain", "failed", "column day of table plain is text, but has another type");
    assert_eq!(plain(), Ok("1\n".to_owned()), "a rejected row is not stale");
}

#[test]
fn copies_do_not_depend_on_the_order_of_partitions_and_survive_a_restore() {
    let test = Fixture::start(
        "CREATE TABLE orders (id int PRIMARY KEY, code int UNIQUE);
         CREATE TABLE lines (id int PRIMARY KEY, of_order int REFERENCES orders ON DELETE CASCADE);
         CREATE TABLE notes (id int PRIMARY KEY, body text);
         ALTER TABLE notes ALTER body SET STORAGE EXTERNAL",
        "INSERT INTO orders VALUES (1, 1), (2, 2); INSERT INTO lines VALUES (1, 1), (2, 2);
         INSERT INTO notes SELECT n, repeat(md5(n::text), 70) FROM generate_series(1, 1500) n",
        &["notes"],
    );
    test.copy("orders", &["orders"], &[]);
    test.await_copies(&["orders"]);
    test.copy("lines", &["lines"], &[]);
    test.await_copies(&["lines"]);

    // The new line arrives before the delete of its order, which must not cascade to it.
    test.keld(&["pipe", "pause", "orders"]);
    test.await_status("orders", "paused", "");
    test.database.sql(
        "DELETE FROM orders WHERE id = 1; INSERT INTO orders VALUES (1, 10); INSERT INTO lines VALUES (3, 1)",
    );
    test.await_copies(&["lines"]);
    test.keld(&["pipe", "resume", "orders"]);
    test.await_copies(&["orders", "lines"]);

    // A deleted order waits for its line, and so does the order that takes its unique value.
    test.keld(&["pipe", "pause", "lines"]);
    test.await_status("lines", "paused", "");
    test.database.sql("DELETE FROM orders WHERE id = 2; INSERT INTO orders VALUES (3, 2)");
    test.await_status("orders", "running", "violates unique constraint");
    test.keld(&["pipe", "resume", "lines"]);
    test.await_copies(&["orders", "lines"]);

    // The sink starts behind the renumbering, so key changes can arrive before the rows themselves.
    eventually("the notes are in their topic", || {
        let count = try_read(&test.node, "db.public.notes", "%o\n")?.len();
        (count == 1500).then_some(()).ok_or(count.to_string())
    });
    test.database.sql("UPDATE notes SET id = id + 10000");
    test.lake(&["notes"]);
    let directory = test.await_lake(&["notes"]).remove(0);

    // Both destinations go back to an earlier state, and no new record reveals it.
    let backup = test.root.path().join("backup");
    let copied = Command::new("cp").arg("-a").args([&directory, &backup]).status();
    assert!(copied.expect("cp runs").success());
    test.database.sql("DELETE FROM notes WHERE id > 10005");
    test.await_lake(&["notes"]);
    test.keld(&["pipe", "pause", "lake"]);
    test.await_status("lake", "paused", "");
    std::fs::rename(&directory, test.root.path().join("lost")).expect("moved");
    std::fs::rename(&backup, &directory).expect("restored");
    test.keld(&["pipe", "resume", "lake"]);
    let restore = "BEGIN; DELETE FROM lines; DELETE FROM keld_offsets WHERE pipe = 'lines'; COMMIT";
    test.database.script("copy", restore);
    test.await_copies(&["lines"]);
    test.await_lake(&["notes"]);
    test.assert_no_dead_letters();

    // The topic lacks the lost records now, so the sink asks for a snapshot.
    test.keld(&["topic", "trim", "db.public.lines", "--to", "1", "--execute"]);
    test.database.script("copy", restore);
    test.await_copies(&["lines"]);
}

#[test]
fn verify_accepts_an_iceberg_copy_of_every_type() {
    let columns = TYPES.iter().enumerate().map(|(at, of)| format!(", c{at} {}", of.sql));
    let row = |id: usize| {
        let values =
            TYPES.iter().map(|of| format!(", ({})::{}", of.samples[id % of.samples.len()], of.sql));
        format!("INSERT INTO typed VALUES ({id}{});", values.collect::<String>())
    };
    let count = TYPES.iter().map(|of| of.samples.len()).max().expect("a type");
    let rows: String = (0..count).map(row).collect();
    let test = Fixture::start(
        &format!(
            "{PRELUDE} CREATE TABLE typed (id int PRIMARY KEY{})",
            columns.collect::<String>()
        ),
        &rows
            .replace("$n", "12345")
            .replace("$long", "-9007199254740993")
            .replace("$double", "1e100"),
        &[],
    );

    test.lake(&["typed"]);
    eventually("the table exists", || {
        test.directory("typed")
            .join("metadata/version-hint.text")
            .metadata()
            .map_err(|it| it.to_string())
    });
    assert_eq!(test.keld(&["pipe", "verify", "lake"]).matches("equal").count(), 1);
}

#[test]
fn verify_finds_differences_and_resync_repairs_them() {
    let test = Fixture::start(
        "CREATE TABLE items (id int, part text, note text, PRIMARY KEY (part, id));
         CREATE TABLE small (id int PRIMARY KEY, n int); CREATE TABLE keyless (n int)",
        "INSERT INTO items SELECT n, 'it''s ' || n % 3, 'private' FROM generate_series(1, 5200) n;
         INSERT INTO small SELECT n, 0 FROM generate_series(1, 30) n; INSERT INTO keyless VALUES (1), (1)",
        &["small"],
    );
    let tables = ["items", "small", "keyless"];
    test.copy("copy", &tables, &["sink.snapshot.delete=true"]);
    test.await_copies(&tables);
    let run = |words: &[&str]| {
        let mut command = Command::new(setup::keld_binary().expect("the binary"));
        let output =
            command.args(words).args(["-b", &test.node.bootstrap()]).output().expect("runs");
        let [out, err] =
            [output.stdout, output.stderr].map(|it| String::from_utf8(it).expect("text"));
        assert!(![PASSWORD, "private"].iter().any(|it| out.contains(it) || err.contains(it)));
        (output.status.success(), out, err)
    };
    let verify_sink = |sink: &str, more: &[&str]| {
        let (is_ok, out, err) = run(&[&["pipe", "verify", sink, "-o", "json"], more].concat());
        let reports: Vec<Value> = serde_json::from_str(&out).unwrap_or_else(|_| panic!("{err}"));
        assert_eq!(is_ok, reports.iter().all(|it| it["result"] == "equal"), "{out}");
        let fields = ["result", "rows", "missing", "extra", "changed"];
        let line = |report: &Value| fields.map(|name| report[name].to_string()).join(" ");
        reports.iter().map(line).collect::<Vec<_>>()
    };
    let verify = |more: &[&str]| verify_sink("copy", more);
    assert_eq!(verify(&[]), [r#""equal" 5200 0 0 0"#, r#""equal" 30 0 0 0"#, r#""equal" 2 0 0 0"#]);

    // The changes in flight do not count.
    test.database.script(
        "copy",
        "DELETE FROM items WHERE id IN (3, 5198); UPDATE items SET note = NULL WHERE id = 7;
         INSERT INTO items VALUES (1, 'z', 'private'); INSERT INTO small VALUES (99, 0)",
    );
    test.database.sql("UPDATE items SET note = 'new' WHERE id BETWEEN 100 AND 900");
    assert_eq!(verify(&["--table", "items"]), [r#""differs" 5200 2 1 1"#]);

    // One partition stalls at row 1, while the others deliver the end of the snapshot.
    test.database.script(
        "copy",
        "CREATE TABLE gate AS SELECT 1 AS id; CREATE TABLE deleted (id int);
         CREATE FUNCTION watch() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
           IF tg_op = 'DELETE' THEN INSERT INTO deleted VALUES (old.id);
           ELSIF new.id IN (SELECT id FROM gate) THEN RAISE foreign_key_violation; END IF;
           RETURN NULL; END $$;
         CREATE TRIGGER watch AFTER UPDATE OR DELETE ON small FOR EACH ROW EXECUTE FUNCTION watch()",
    );
    assert!(test.keld(&["pipe", "resync", "small"]).contains("has read public.small again"));
    test.database.sql("UPDATE small SET n = 1");
    eventually("the other partitions are past the snapshot", || {
        let count = test.database.ask_in("copy", "SELECT count(*) FROM small WHERE n = 1")?;
        (count.trim() != "0").then_some(()).ok_or(count)
    });
    assert_eq!(verify(&["--table", "small", "--wait", "2"]), [r#""unknown" 30 null null null"#]);
    test.database.script("copy", "DELETE FROM gate");
    // Without a wait, the command ends as if it were killed after its only changing step.
    let (is_ok, _, err) = run(&["pipe", "resync", "public.items", "--wait", "0"]);
    assert!(is_ok || err.contains("the request stays valid"), "{err}");
    test.keld(&["pipe", "resync", "public.items"]);
    test.await_copies(&tables);
    assert_eq!(test.database.ask_in("copy", "SELECT id FROM deleted"), Ok("99\n".to_owned()));
    assert_eq!(read(&test.node, "db.public.keyless", "%o\n").len(), 2, "it was not read again");

    // These records bypass the source.
    test.lake(&["small", "keyless"]);
    test.await_lake(&["small", "keyless"]);
    assert_eq!(verify_sink("lake", &[]), [r#""equal" 30 0 0 0"#, r#""equal" 2 0 0 0"#]);
    test.keld(&["pipe", "pause", "copy"]);
    test.await_status("copy", "paused", "");
    let update = json!({ "op": "u", "before": { "n": 1 }, "after": { "n": 2 } });
    keld(&test.node, &["produce", "db.public.keyless"], &format!("{update}\n")).expect("produced");
    let deletion = json!({ "op": "d", "before": { "id": 1 }, "after": null });
    let values =
        [(3, json!([])), (1, deletion), (2, json!({ "id": 2 })), (77, json!({ "id": 77 }))];
    let records = values.map(|(id, value)| format!("{}\t{value}\n", json!({ "id": id })));
    let produce = ["produce", "db.public.small", "--key-delimiter", "\t"];
    keld(&test.node, &produce, &records.concat()).expect("produced");
    eventually("the table has the records", || {
        let reports = verify_sink("lake", &["--table", "small"]);
        (reports == [r#""differs" 30 1 1 1"#]).then_some(()).ok_or(reports.concat())
    });
    assert_eq!(verify_sink("lake", &["--table", "keyless"]), [r#""differs" 2 1 1 0"#]);

    assert_eq!(read(&test.node, "lake-errors", "%s\n"), ["[]"], "it is no change of a row");
    test.keld(&["pipe", "resync", "small"]);
    assert_eq!(verify_sink("lake", &["--table", "small"]), [r#""equal" 30 0 0 0"#]);

    for (words, reason) in [
        (["verify", "db"], "it is a source"),
        (["verify", "cpoy"], "it does not exist"),
        (["resync", "itmes"], "has captured a table itmes"),
    ] {
        let (is_ok, _, err) = run(&[&["pipe"][..], &words].concat());
        assert!(!is_ok && err.contains(reason), "{err}");
    }
}

#[test]
fn empty_arrays_and_generated_columns_are_copied_and_what_cannot_be_is_named() {
    let test = Fixture::start(
        "CREATE TABLE lists (id int PRIMARY KEY, tags text[], counts int[]);
         CREATE TABLE times (id int PRIMARY KEY, day date, at timestamp);
         CREATE FUNCTION own(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1';
         CREATE TABLE sums (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) STORED);
         CREATE TABLE texts (id int PRIMARY KEY, body text, tags text,
             size int GENERATED ALWAYS AS (length(body)) STORED,
             tag text GENERATED ALWAYS AS (upper(tags)) STORED);
         ALTER TABLE texts ALTER body SET STORAGE EXTERNAL;
         CREATE TABLE odd (id int PRIMARY KEY, body text, custom int GENERATED ALWAYS AS (own(id)) STORED,
             mixed int GENERATED ALWAYS AS (id + length(body)) STORED);
         ALTER TABLE odd ALTER body SET STORAGE EXTERNAL;
         CREATE TABLE ranks (id int PRIMARY KEY DEFERRABLE); ALTER TABLE ranks REPLICA IDENTITY FULL",
        "INSERT INTO lists VALUES (1, '{}', '{}'), (2, NULL, '{}'); INSERT INTO sums VALUES (1);
         INSERT INTO times VALUES (1, '2026-03-01', '2026-03-01 10:00:00.123456');
         INSERT INTO texts VALUES (1, repeat('a', 5000)); INSERT INTO odd VALUES (1, repeat('a', 5000))",
        &[],
    );
    let tables = ["lists", "sums", "texts"];
    test.lake_with(&[&tables[..], &["times"]].concat(), &["sink.source.times=true"]);

    test.await_status(
        "db",
        "running",
        "public.sums.twice, public.texts.size, public.texts.tag (generated)",
    );
    let more = ["source.snapshot.migrations=false", "source.generated.columns=true", "--replace"];
    test.database.follow(&test.node, "db", &more);
    test.database.sql("INSERT INTO ranks VALUES (1), (2); UPDATE ranks SET id = 3 - id");
    await_table(&test.node, ("db", "public.ranks"), "failed", "shifted a deferrable key");

    test.database.sql(
        "INSERT INTO sums VALUES (2); UPDATE sums SET id = 3 WHERE id = 1; UPDATE odd SET id = id;
           UPDATE texts SET tags = 'b'; INSERT INTO texts VALUES (2, 'abc')",
    );
    test.await_status("db", "running", "column mixed in db.public.odd may be outdated");
    test.await_lake(&tables);

    eventually("PyIceberg reads a date and a timestamp", || {
        let response = read_tables(&[test.directory("times")]).remove(0);
        let table: Value = serde_json::from_str(&response).expect("JSON");
        let found = ["day", "at"].map(|name| json!([table["types"][name], table["rows"][0][name]]));
        let expected =
            [json!(["date", "2026-03-01"]), json!(["timestamp", "2026-03-01 10:00:00.123456"])];
        (found == expected).then_some(()).ok_or(response)
    });

    // This variable names the directory of that version's programs.
    if let Some(programs) = std::env::var_os("KELD_TEST_POSTGRES_18") {
        super::postgres_generated_columns::check_postgres_18(programs.into());
    }
}

#[test]
fn a_new_table_joins_a_sink_whose_pattern_matches_it() {
    let test = Fixture::start(
        "CREATE TABLE shop_a (id int PRIMARY KEY); CREATE TABLE other (id int PRIMARY KEY)",
        "INSERT INTO shop_a VALUES (1); INSERT INTO other VALUES (1)",
        &[],
    );
    test.copy("copy", &[], &["from=db.*.shop_*", "sink.auto.create=true"]);
    test.await_copies(&["shop_a"]);

    test.database.sql("CREATE TABLE shop_b (id int PRIMARY KEY); INSERT INTO shop_b VALUES (2)");
    test.await_copies(&["shop_b"]);
    assert_eq!(test.database.ask_in("copy", "SELECT * FROM other"), Ok(String::new()));
    assert_eq!(test.keld(&["pipe", "verify", "copy"]).matches("equal").count(), 2);

    // Without `sink.truncate=true`, this change is rejected.
    test.database.sql("TRUNCATE shop_b");
    test.await_status("copy", "failed", "the source table was truncated");
    test.database.script("copy", "DELETE FROM shop_b");
    test.keld(&["pipe", "resync", "shop_b"]);
    test.await_status("copy", "running", "");

    test.database.sql("DROP TABLE shop_b");
    await_table(&test.node, ("db", "public.shop_b"), "behind", "it is dropped");
    test.keld(&["topic", "delete", "db.public.shop_b"]);
    assert_eq!(test.keld(&["pipe", "verify", "copy"]).matches("equal").count(), 1);

    // A table that exists is compared even without its topic.
    test.keld(&["topic", "delete", "db.public.shop_a"]);
    await_table(&test.node, ("copy", "public.shop_a"), "failed", "was deleted");
    assert_eq!(test.keld(&["pipe", "verify", "copy"]).matches("equal").count(), 1);

    // A resync creates a table that has no rows.
    test.database.sql("CREATE TABLE shop_c (id int PRIMARY KEY); INSERT INTO shop_c VALUES (3)");
    test.await_copies(&["shop_c"]);
    test.database.script("copy", "DROP TABLE shop_c");
    test.database.sql("DELETE FROM shop_c");
    test.keld(&["pipe", "resync", "shop_c"]);
    eventually("the empty table exists", || test.database.ask_in("copy", "SELECT id FROM shop_c"));

    // Only the WAL ever shows the column's first name.
    test.database.sql(
        "BEGIN; ALTER TABLE shop_c ADD first text; INSERT INTO shop_c VALUES (4, 'kept');
         ALTER TABLE shop_c RENAME first TO last; COMMIT",
    );
    eventually("the renamed column has its value", || {
        let values = test.database.ask_in("copy", "SELECT last FROM shop_c")?;
        (values == "kept\n").then_some(()).ok_or(values)
    });
}

#[test]
fn a_migration_that_rejects_no_record_is_followed_or_named() {
    let test = Fixture::start(
        "CREATE TABLE days (id int PRIMARY KEY, day date)",
        "INSERT INTO days VALUES (1, '2026-01-02')",
        &[],
    );
    test.lake_with(&["days"], &["sink.source.times=true"]);
    let hint = test.directory("days").join("metadata/version-hint.text");
    eventually("the table exists", || hint.metadata().map_err(|it| it.to_string()));

    // The values stay the same, so only the column's type shows that the copy is outdated.
    test.keld(&["pipe", "pause", "lake"]);
    test.await_status("lake", "paused", "");
    test.database.sql("ALTER TABLE days ALTER day TYPE int USING 20455");
    test.keld(&["pipe", "resync", "days"]);
    let mut verify = Command::new(setup::keld_binary().expect("the binary"));
    verify.args(["pipe", "verify", "lake", "--wait", "1", "-o", "json"]);
    let output = verify.args(["-b", &test.node.bootstrap()]).output().expect("runs");
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains("column day of the copy"), "{output:?}");
    test.keld(&["pipe", "resume", "lake"]);
    test.await_lake(&["days"]);
    await_table(&test.node, ("lake", "public.days"), "current", "");

    test.database.sql("CREATE TABLE items (id int PRIMARY KEY); INSERT INTO items VALUES (1)");
    let sink = test.database.sink_settings("copy");
    let more = ["from=db.public.item*", "sink.auto.create=true", "sink.isolate.tables=true"];
    create(&test.node, "copy", &[&sink.each_ref().map(String::as_str)[..], &more].concat());
    test.await_copies(&["items"]);
    await_table(&test.node, ("db", "public.items"), "current", "");

    // Only the WAL ever shows the table's other name.
    test.database.sql(
        "BEGIN; ALTER TABLE items RENAME TO away; INSERT INTO away VALUES (2);
         ALTER TABLE away RENAME TO items; COMMIT",
    );
    test.await_copies(&["items"]);

    test.database.sql("CREATE TABLE item_notes (id int PRIMARY KEY)");
    test.await_copies(&["item_notes"]);

    // A new column of the source is no loss.
    test.database.sql("ALTER TABLE items ADD n int; UPDATE items SET n = id");
    test.await_copies(&["items"]);
    await_table(&test.node, ("copy", "public.items"), "current", "");

    for (id, loss) in [(3, "DROP TABLE items"), (4, "ALTER TABLE items DROP n")] {
        test.database.script("copy", loss);
        test.database.sql(&format!("INSERT INTO items VALUES ({id}, 0)"));
        await_table(&test.node, ("copy", "public.items"), "failed", "lacks its earlier values");
        test.keld(&["pipe", "resync", "items"]);
        test.await_copies(&["items"]);
        await_table(&test.node, ("copy", "public.items"), "current", "");
    }

    // The topic is deleted with an unread change, and no later change reveals that.
    test.keld(&["pipe", "pause", "copy"]);
    test.await_status("copy", "paused", "");
    test.database.sql("DROP TABLE item_notes; INSERT INTO items VALUES (777, 0)");
    eventually("the change is in the topic", || {
        let keys = try_read(&test.node, "db.public.items", "%k\n")?.concat();
        keys.contains("777").then_some(()).ok_or(keys)
    });
    test.keld(&["topic", "delete", "db.public.items"]);
    test.keld(&["pipe", "resume", "copy"]);
    test.await_copies(&["items"]);

    for pipe in ["db", "copy"] {
        eventually("the dropped empty table is retired", || {
            let text = test.keld(&["pipe", "describe", pipe, "-o", "json"]);
            let report: Value = serde_json::from_str(&text).expect("JSON");
            let tables = report["tables"].to_string();
            (tables.contains("items") && !tables.contains("item_notes")).then_some(()).ok_or(text)
        });
    }
}

#[test]
fn resync_retypes_the_key_and_the_partition_column_of_an_iceberg_table() {
    let test = Fixture::without_source(
        "CREATE TABLE visits (id int PRIMARY KEY, day date)",
        "INSERT INTO visits VALUES (1, '2026-01-02'), (2, '2026-01-03')",
        &[],
    );
    test.database.follow(&test.node, "db", &["source.transactions=true"]);

    // Only other engines create identifier fields and sort orders.
    let directory = test.directory("visits");
    let id = json!({ "id": 1, "name": "id", "type": "long", "required": true });
    let order = json!({
        "source-id": 1, "transform": "identity", "direction": "asc", "null-order": "nulls-first",
    });
    let metadata = json!({
        "format-version": 2, "table-uuid": "00000000-0000-0000-0000-000000000001",
        "location": directory, "last-column-id": 1, "last-partition-id": 999,
        "schemas": [{ "type": "struct", "fields": [id], "identifier-field-ids": [1] }],
        "partition-specs": [{ "spec-id": 0, "fields": [] }],
        "sort-orders": [{ "order-id": 1, "fields": [order] }], "default-sort-order-id": 1,
    });
    std::fs::create_dir_all(directory.join("metadata")).expect("created");
    std::fs::write(directory.join("metadata/v1.metadata.json"), metadata.to_string())
        .expect("written");

    let location = format!("sink.location={}", test.root.path().display());
    let configure = |more: &str| {
        let common = "from=db.public.visits sink=table sink.mode=upsert sink.interval.ms=200 \
                      sink.transactions=true sink.source.times=true";
        let mut words = vec!["pipe", "create", "lake", "--replace", "-c", &location];
        words.extend(common.split(' ').chain(more.split(' ')).flat_map(|it| ["-c", it]));
        test.keld(&words);
    };
    await_table(&test.node, ("db", "public.visits"), "current", "");
    configure("sink.column.day=date sink.partition=day sink.partition.column=day");
    test.await_lake(&["visits"]);

    // The number would fit a date column, as a count of days.
    test.database.sql("ALTER TABLE visits ALTER day TYPE int USING 202601");
    test.keld(&["pipe", "resync", "visits"]);
    await_table(&test.node, ("lake", "public.visits"), "failed", "from a time to a number");

    test.database.sql(
        "ALTER TABLE visits ALTER id TYPE text USING 'v' || id, ALTER day TYPE text USING 'soon'",
    );
    test.keld(&["pipe", "resync", "visits"]);
    test.await_status("lake", "failed", "change sink.column.day and sink.partition.column");

    configure("sink.column.day=text");
    test.keld(&["pipe", "resync", "visits"]);
    test.await_lake(&["visits"]);
    test.await_status("lake", "running", "");
}
