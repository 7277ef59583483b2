//! A source deletes the rows that a repeated snapshot lacks, so consumers need not know of snapshots.

use super::mysql_fixture::{self, Flavor};
use super::postgres_copy_fixture::Fixture;
use super::removals::{await_equal, create_with, emails};
use super::try_read;

#[test]
fn the_consumers_of_a_postgres_table_lose_the_rows_that_were_deleted_without_an_event() {
    let schema = "CREATE TABLE users (id int PRIMARY KEY, email text)";
    let rows = "INSERT INTO users SELECT n, 'm' || n FROM generate_series(1, 6) n";
    let test = Fixture::without_source(schema, rows, &["users"]);
    let node = &test.node;
    test.database.script("copy", "DROP TABLE users");
    test.database.follow(node, "db", &[]);
    test.database.follow(node, "keyed", &["step.1=key .after.email"]);
    test.database.follow(node, "split", &["step.1=route high if key.id > 2"]);
    create_with(node, "by-email", &["from=db.public.users", "to=by-email"], &["key .after.email"]);
    let folder = format!("sink.folder={}", test.root.path().display());
    create_with(node, "file", &["from=db.public.users", "sink=file", &folder], &[]);
    test.copy("copy", &["users"], &[]);

    let compare = |is_split: bool| {
        let topics = ["db.public.users", "keyed.public.users", "by-email"].map(|it| (it, "true"));
        let parts = [("high", "id > 2"), ("split.public.users", "id <= 2")];
        for (topic, condition) in topics.into_iter().chain(parts.into_iter().filter(|_| is_split)) {
            let rows =
                test.database.sql(&format!("SELECT email FROM users WHERE {condition} ORDER BY 1"));
            let expected: Vec<String> = rows.lines().map(str::to_owned).collect();
            await_equal(topic, &expected, || emails(node, topic));
        }
        test.await_copies(&["users"]);
    };
    compare(true);

    // A rewrite of the table sends no events. Row 7 takes over the address of row 3.
    let rewrite = |change: &str| test.database.sql(&format!("ALTER TABLE users ALTER id {change}"));
    rewrite("TYPE int USING CASE id WHEN 3 THEN 7 WHEN 1 THEN 8 ELSE id END");
    await_equal("the file", &2, || {
        let files =
            (0..3).map(|index| test.root.path().join(format!("db.public.users-{index}.jsonl")));
        let text: String = files.filter_map(|file| std::fs::read_to_string(file).ok()).collect();
        Ok(text.matches(r#""op":"d""#).count())
    });
    compare(true);

    // No record shows that the addresses have changed.
    test.database.sql("ALTER TABLE users ALTER email TYPE text USING email || '!'");
    compare(true);

    // The old keys equal the new ones by value, and must not delete them in the copy.
    test.keld(&["pipe", "pause", "split"]);
    rewrite("TYPE text, ALTER email TYPE text USING 'n' || id");
    compare(false);
    test.assert_no_dead_letters();
}

#[test]
fn a_mysql_source_deletes_the_rows_that_were_deleted_without_a_binlog_event() {
    let test = mysql_fixture::Fixture::start(Flavor::MariaDb);
    test.server.sql("CREATE TABLE users (id int PRIMARY KEY, email text)");
    test.server.sql("INSERT INTO users VALUES (1, 'a'), (2, 'b'), (3, 'c')");
    test.follow(&[]);
    let await_emails = |expected: &[&str]| {
        let expected: Vec<String> = expected.iter().map(|it| (*it).to_owned()).collect();
        await_equal("the topic", &expected, || emails(&test.node, "db.shop.users"));
    };
    await_emails(&["a", "b", "c"]);

    for (id, expected) in [(2, &["a", "c"][..]), (1, &["c"])] {
        test.server.sql(&format!("SET sql_log_bin = 0; DELETE FROM users WHERE id = {id}"));
        test.keld(&["pipe", "resync", "users"]);
        await_emails(expected);
    }
    let sizes = try_read(&test.node, "db.shop.users", "%S\n").expect("read");
    assert_eq!(sizes.iter().filter(|size| *size == "-1").count(), 2, "one tombstone for each row");
}
