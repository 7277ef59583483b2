//! Copies of PostgreSQL tables through migrations, foreign keys, key changes and restores. Each
//! copy must end equal to its source, or its pipe must name the table and the reason.

use super::postgres_fixture::{Database, PASSWORD};
use super::postgres_to_iceberg::read_tables;
use super::{create, node, read, try_read};
use crate::transactions::commands::keld;
use keld_testkit::{TestNode, eventually, setup};
use serde_json::Value;
use std::path::PathBuf;
use std::process::Command;
use tempfile::TempDir;

struct Fixture {
    node: TestNode,
    database: Database,
    root: TempDir,
    _data: TempDir,
}

impl Fixture {
    /// Starts the source `postgres` with `schema` and `rows`, and the database `copy` with `schema`.
    /// The topics of the tables `spread` have three partitions.
    fn start(schema: &str, rows: &str, spread: &[&str]) -> Self {
        let [root, data] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
        let database = Database::start(data.path());
        database.sql("CREATE DATABASE copy");
        database.script("copy", schema);
        database.script("postgres", &format!("{schema}; {rows}"));

        let test = Self { node: node(root.path()), database, root, _data: data };
        for table in spread {
            test.keld(&["topic", "create", &format!("db.public.{table}"), "--partitions", "3"]);
        }
        test.database.follow(&test.node, "db", &[]);
        test
    }

    #[track_caller]
    fn keld(&self, words: &[&str]) -> String {
        keld(&self.node, words, "").unwrap_or_else(|error| panic!("{words:?}: {error}"))
    }

    /// Creates a sink for `tables` once their topics exist.
    fn sink(&self, name: &str, tables: &[&str], settings: &[&str]) {
        let topics: Vec<String> = tables.iter().map(|table| format!("db.public.{table}")).collect();
        eventually("the topics exist", || {
            let list = self.keld(&["topic", "list"]);
            topics.iter().all(|topic| list.contains(topic)).then_some(()).ok_or(list)
        });
        create(&self.node, name, &[settings, &[&format!("from={}", topics.join(","))]].concat());
    }

    fn copy(&self, name: &str, tables: &[&str], more: &[&str]) {
        let sink = self.database.sink_settings("copy");
        self.sink(name, tables, &[&sink.each_ref().map(String::as_str)[..], more].concat());
    }

    fn lake(&self, tables: &[&str]) {
        let location = format!("sink.location={}", self.root.path().display());
        let settings = ["sink.mode=upsert", "sink.interval.ms=200", "sink.latest.file=false"];
        self.sink("lake", tables, &[&settings[..], &["sink=table", &location]].concat());
    }

    fn in_both(&self, sql: &str) {
        self.database.script("copy", sql);
        self.database.script("postgres", sql);
    }

    #[track_caller]
    fn await_copies(&self, tables: &[&str]) {
        for table in tables {
            let query = format!("SELECT t::text FROM {table} t ORDER BY 1");
            let expected = self.database.sql(&query);
            eventually(&format!("{table} is copied"), || {
                let copy = self.database.ask_in("copy", &query)?;
                let status = || self.keld(&["pipe", "list"]);
                (copy == expected).then_some(()).ok_or_else(|| format!("{copy}{}", status()))
            });
        }
    }

    fn directory(&self, table: &str) -> PathBuf {
        self.root.path().join(format!("db.public.{table}"))
    }

    /// Waits until each Iceberg table has its source's rows, in the source's columns. Returns the
    /// tables' directories.
    #[track_caller]
    fn await_lake(&self, tables: &[&str]) -> Vec<PathBuf> {
        let source = |table: &&str| -> Vec<Value> {
            let rows = self.database.sql(&format!("SELECT json_agg(t) FROM {table} t"));
            serde_json::from_str(&rows).unwrap_or_default()
        };
        let expected: Vec<Vec<Value>> = tables.iter().map(source).collect();
        let directories: Vec<PathBuf> = tables.iter().map(|table| self.directory(table)).collect();

        eventually("the Iceberg tables equal their sources", || {
            for (response, expected) in read_tables(&directories).iter().zip(&expected) {
                let parsed: Value = serde_json::from_str(response).expect("JSON");
                let names =
                    expected.first().and_then(Value::as_object).cloned().unwrap_or_default();
                let texts = |rows: &[Value]| {
                    let text =
                        |row: &Value| names.keys().map(|it| format!("{} ", row[it])).collect();
                    let mut texts: Vec<String> = rows.iter().map(text).collect();
                    texts.sort_unstable();
                    texts
                };
                if parsed["rows"].as_array().map(|rows| texts(rows)) != Some(texts(expected)) {
                    return Err(format!("{response:.600}\n{}", self.keld(&["pipe", "list"])));
                }
            }
            Ok(())
        });
        directories
    }

    #[track_caller]
    fn await_status(&self, pipe: &str, state: &str, reason: &str) {
        eventually(&format!("{pipe} is {state}: {reason}"), || {
            let list = self.keld(&["pipe", "list", "-o", "json"]);
            let rows: Vec<Value> = serde_json::from_str(&list).expect("JSON");
            let row = rows.iter().find(|row| row["pipe"] == pipe).expect("the pipe");
            (row["state"] == state && row.to_string().contains(reason)).then_some(()).ok_or(list)
        });
    }

    fn assert_no_dead_letters(&self) {
        let topics = self.keld(&["topic", "list"]);
        let errors = topics.split_whitespace().find(|topic| topic.ends_with("-errors"));
        assert_eq!(errors.map(|topic| try_read(&self.node, topic, "%h\n")), None);
    }
}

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
    for table in ["rekeyed", "narrow"] {
        // A restart ends the backoff.
        test.keld(&["pipe", "pause", table]);
        test.keld(&["pipe", "resume", table]);
    }
    test.await_copies(&["rekeyed", "kept", "narrow"]);
    test.await_status("kept", "running", "");
    test.assert_no_dead_letters();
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

    test.keld(&["topic", "trim", "db.public.lines", "--to", "1", "--execute"]);
    test.database.script("copy", restore);
    test.await_status("lines", "failed", "but the topic starts at offset 1");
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
    let verify = |more: &[&str]| {
        let (is_ok, out, err) = run(&[&["pipe", "verify", "copy", "-o", "json"], more].concat());
        let reports: Vec<Value> = serde_json::from_str(&out).unwrap_or_else(|_| panic!("{err}"));
        assert_eq!(is_ok, reports.iter().all(|it| it["result"] == "equal"), "{out}");
        let fields = ["result", "rows", "missing", "extra", "changed"];
        let line = |report: &Value| fields.map(|name| report[name].to_string()).join(" ");
        reports.iter().map(line).collect::<Vec<_>>()
    };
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
    test.keld(&["pipe", "resync", "public.items"]);
    test.await_copies(&tables);
    assert_eq!(test.database.ask_in("copy", "SELECT id FROM deleted"), Ok("99\n".to_owned()));
    assert_eq!(read(&test.node, "db.public.keyless", "%o\n").len(), 2, "it was not read again");

    test.lake(&["keyless"]);
    for (words, reason) in [
        (["verify", "lake"], "it has sink=table"),
        (["verify", "db"], "it is a source"),
        (["verify", "cpoy"], "it does not exist"),
        (["resync", "itmes"], "has captured a table itmes"),
    ] {
        let (is_ok, _, err) = run(&[&["pipe"][..], &words].concat());
        assert!(!is_ok && err.contains(reason), "{err}");
    }
}

#[test]
fn empty_arrays_are_copied_and_uncapturable_columns_and_keys_are_named() {
    let test = Fixture::start(
        "CREATE TABLE lists (id int PRIMARY KEY, tags text[], counts int[]);
         CREATE TABLE sums (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) STORED);
         CREATE TABLE ranks (id int PRIMARY KEY DEFERRABLE); ALTER TABLE ranks REPLICA IDENTITY FULL",
        "INSERT INTO lists VALUES (1, '{}', '{}'), (2, NULL, '{}')",
        &[],
    );
    test.lake(&["lists"]);
    test.await_lake(&["lists"]);

    test.await_status("db", "running", "changes have no values for public.sums.twice (generated)");
    test.await_status("db", "running", "copies can lose rows of public.ranks when");
}

#[test]
fn a_new_table_joins_a_sink_whose_pattern_matches_it() {
    let test = Fixture::start(
        "CREATE TABLE shop_a (id int PRIMARY KEY); CREATE TABLE other (id int PRIMARY KEY)",
        "INSERT INTO shop_a VALUES (1); INSERT INTO other VALUES (1)",
        &[],
    );
    let sink = test.database.sink_settings("copy");
    let more = ["from=db.*.shop_*", "sink.auto.create=true"];
    create(&test.node, "copy", &[&sink.each_ref().map(String::as_str)[..], &more].concat());
    test.await_copies(&["shop_a"]);

    test.database.sql("CREATE TABLE shop_b (id int PRIMARY KEY); INSERT INTO shop_b VALUES (2)");
    test.await_copies(&["shop_b"]);
    assert_eq!(test.database.ask_in("copy", "SELECT * FROM other"), Ok(String::new()));
    assert_eq!(test.keld(&["pipe", "verify", "copy"]).matches("equal").count(), 2);
}
