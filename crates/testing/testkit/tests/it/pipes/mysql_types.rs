//! Every column type has the same value in a snapshot and in the binlog, and reaches the sinks.

use super::create;
use super::mysql_fixture::{Change, Fixture, Flavor, eventually};
use super::postgres_fixture::Database;
use super::postgres_to_iceberg::read_tables;
use serde_json::Value;

/// A column type, a value in SQL, and that value in a change event.
pub(super) type Sample = (&'static str, &'static str, &'static str);

/// The types that Debezium encodes in the same way.
pub(super) const LIKE_DEBEZIUM: &[Sample] = &[
    ("tinyint", "-128", "-128"),
    ("year", "2155", "2155"),
    ("tinyint unsigned", "255", "255"),
    ("smallint", "-32768", "-32768"),
    ("mediumint", "-8388608", "-8388608"),
    ("mediumint unsigned", "16777215", "16777215"),
    ("int unsigned", "4294967295", "4294967295"),
    ("bigint", "-9007199254740993", "-9007199254740993"),
    ("float", "1.5", "1.5"),
    ("double", "0.1234567890123", "0.1234567890123"),
    ("decimal(9,2)", "-19.9", r#""-19.90""#),
    ("decimal(30,12)", "123456789012345678.000000000012", r#""123456789012345678.000000000012""#),
    ("decimal(4,4)", "0.05", r#""0.0500""#),
    ("bit(1)", "1", "true"),
    ("bit(12)", "258", r#""AgE=""#),
    ("date", "'9999-12-31'", "2932896"),
    ("time(6)", "'12:30:01.000002'", "45001000002"),
    ("time", "'838:59:59'", "3020399000000"),
    ("datetime", "'1969-12-31 23:59:59'", "-1000"),
    ("datetime(3)", "'1970-01-01 00:00:01.5'", "1500"),
    ("datetime(6)", "'2026-12-24 12:00:00.123456'", "1798113600123456"),
    ("timestamp NULL", "FROM_UNIXTIME(86400)", r#""1970-01-02T00:00:00Z""#),
    ("timestamp(3) NULL", "FROM_UNIXTIME(86400.125)", r#""1970-01-02T00:00:00.125Z""#),
    (
        "point",
        "POINT(1, 2)",
        r#"{"x":1.0,"y":2.0,"wkb":"AQEAAAAAAAAAAADwPwAAAAAAAABA","srid":null}"#,
    ),
    (
        "geometry",
        "POINT(1, 2)",
        r#"{"wkb":"AQEAAAAAAAAAAADwPwAAAAAAAABA","srid":null,"extensions":null}"#,
    ),
    ("char(100)", "'żółw '", r#""żółw""#),
    ("varchar(300)", "'🐢 \"a\"'", r#""🐢 \"a\"""#),
    ("varchar(5) CHARSET latin1", "'é€'", r#""é€""#),
    ("text CHARSET cp1251", "'да'", r#""да""#),
    ("enum('a','b')", "'b'", r#""b""#),
    ("set('x','y','z')", "'z,x'", r#""x,z""#),
    ("binary(3)", "'a'", r#""YQAA""#),
    ("varbinary(9)", "x'00ff'", r#""AP8=""#),
    ("longblob", "'hi'", r#""aGk=""#),
];

const OTHERS: &[Sample] = &[
    ("bigint unsigned", "18446744073709551615", "18446744073709551615"),
    ("timestamp(3) NULL", "FROM_UNIXTIME(86400.5)", r#""1970-01-02T00:00:00.500Z""#),
    ("float", "1.2345678", "1.2345678"),
    ("decimal(5,2) zerofill", "1.5", r#""1.50""#),
    ("time(2)", "'-00:00:01.01'", "-1010000"),
    ("time(4)", "'-100:00:00.0001'", "-360000000100"),
    ("time(6)", "'-00:00:00.000001'", "-1"),
    ("enum('a','é') CHARSET latin1", "'é'", r#""é""#),
    ("varchar(5) CHARSET utf16", "'🐢'", r#""🐢""#),
    ("varchar(5) CHARSET gbk", "'乌龟'", r#""乌龟""#),
    ("int INVISIBLE", "7", "7"),
    ("date", "'0000-00-00'", "null"),
    ("datetime", "'2026-00-15'", "null"),
    ("timestamp NULL", "0", "null"),
    ("date NOT NULL", "'0000-00-00'", "null"),
];

const OF_MYSQL: &[Sample] = &[
    ("vector(2)", "STRING_TO_VECTOR('[1.5,0.1]')", "[1.5,0.1]"),
    (
        "json",
        r#"'{"b":[1,-70000,2.0,1e100,null,true,18446744073709551615],"aa":{"é\\n":""}}'"#,
        r#""{\"b\": [1, -70000, 2.0, 1e100, null, true, 18446744073709551615], \"aa\": {\"é\\n\": \"\"}}""#,
    ),
    (
        "json",
        "JSON_ARRAY(1.50, DATE '2026-01-02', TIME '-30:00:01', TIMESTAMP '2026-01-02 03:04:05.6', x'01')",
        r#""[1.50, \"2026-01-02\", \"-30:00:01.000000\", \"2026-01-02 03:04:05.600000\", \"base64:type15:AQ==\"]""#,
    ),
];

const OF_MARIADB: &[Sample] = &[
    ("uuid", "'123e4567-e89b-12d3-a456-426655440000'", r#""123e4567-e89b-12d3-a456-426655440000""#),
    ("inet6", "'2001:db8::'", r#""2001:db8::""#),
    ("inet4", "'10.0.0.0'", r#""10.0.0.0""#),
    ("text COLLATE utf8mb4_uca1400_ai_ci UNIQUE", "NULL", "null"),
    ("json", "'[1,  2]'", r#""[1,  2]""#),
];

/// The statement that creates the table `typed` with a column for each sample.
pub(super) fn create_table(samples: &[Sample]) -> String {
    let columns = samples.iter().enumerate().map(|(at, (of, ..))| format!(", c{at} {of}"));
    format!("CREATE TABLE typed (id int PRIMARY KEY{});", columns.collect::<String>())
}

pub(super) fn insert(samples: &[Sample], id: u32) -> String {
    let values = samples.iter().enumerate().map(|(at, (_, sql, _))| format!(", c{at} = {sql}"));
    format!("SET sql_mode = ''; INSERT INTO typed SET id = {id}{};", values.collect::<String>())
}

/// Checks a row of the snapshot, and then one of the binlog.
pub(super) fn check_types(test: &Fixture) {
    let own = if test.server.flavor == Flavor::MySql { OF_MYSQL } else { OF_MARIADB };
    let samples = [LIKE_DEBEZIUM, OTHERS, own].concat();
    // The table appears together with its row, or the snapshot could come between the two.
    test.server.sql(&format!(
        "CREATE DATABASE staging CHARSET utf8mb4; USE staging; {} {} RENAME TABLE typed TO shop.typed",
        create_table(&samples),
        insert(&samples, 1)
    ));
    test.await_changes("typed", 1);
    test.server.sql(&insert(&samples, 2));

    let mut differences = Vec::new();
    for (change, op) in test.await_changes("typed", 2).iter().zip(["r", "c"]) {
        assert_eq!(change.value["op"], op);
        let row = change.value["after"].as_object().expect("a row");
        assert_eq!(row.len(), samples.len() + 1, "{row:?}");
        for ((of, _, expected), found) in samples.iter().zip(row.values().skip(1)) {
            if *found != serde_json::from_str::<Value>(expected).expect("JSON") {
                differences.push(format!("{op} {of}: {found} instead of {expected}"));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    test.await_status("table shop.typed has zero or invalid dates in column");

    // `verify` has its own conversion for each of these types.
    let location = format!("sink.location={}", test.root().display());
    let lake =
        ["from=db.shop.typed", "sink=table", "sink.mode=upsert", "sink.interval.ms=200", &location];
    create(&test.node, "lake", &lake);
    eventually("the table exists", || {
        test.root()
            .join("db.shop.typed/metadata/version-hint.text")
            .metadata()
            .map_err(|it| it.to_string())
    });
    assert_eq!(test.keld(&["pipe", "verify", "lake"]).matches("equal").count(), 1);
    test.keld(&["pipe", "delete", "lake"]);
}

/// `keld pipe verify` accepts equal tables, and counts each kind of difference.
fn check_verify(test: &Fixture, copy: &Database) {
    assert_eq!(test.keld(&["pipe", "verify", "copy"]).matches("equal").count(), 3);

    copy.sql(
        "DELETE FROM names WHERE n IN (1, 600); UPDATE names SET n = 0 WHERE n = 300;
         INSERT INTO names SELECT n, upper(name), raw FROM names WHERE n IN (3, 5, 7)",
    );
    let output = std::process::Command::new(keld_testkit::setup::keld_binary().expect("built"))
        .args(["pipe", "verify", "copy", "--table", "names", "-o", "json"])
        .args(["-b", &test.node.bootstrap()])
        .output()
        .expect("keld runs");
    let reports: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let counts = ["rows", "missing", "changed", "extra"].map(|name| reports[0][name].as_u64());
    assert_eq!(counts, [600, 2, 1, 3].map(Some), "{reports}");
    assert!(!output.status.success());
}

#[test]
fn postgres_iceberg_and_sql_copy_a_table_through_a_migration() {
    let test = Fixture::start(Flavor::MariaDb);
    let data = tempfile::tempdir().expect("a directory");
    let copy = Database::start(data.path());
    let row = |id: u32| {
        format!(
            "INSERT INTO orders VALUES ({id}, 18446744073709551615, {id}.5, '2026-01-02 03:04:05.000006', \
             '-30:00:00', x'00ff');"
        )
    };
    test.server.sql(
        "CREATE TABLE orders (id int PRIMARY KEY, big bigint unsigned, total decimal(9,2), \
         at datetime(6), took time, raw blob)",
    );
    test.server.sql(&[1, 2, 3].map(row).concat());
    // More than one page of rows, whose keys the two databases sort differently.
    test.server.sql(
        "CREATE TABLE names (n int, name varchar(9), raw varbinary(2), PRIMARY KEY (name, raw));
         INSERT INTO names WITH RECURSIVE s (n) AS (SELECT 1 UNION SELECT n + 1 FROM s WHERE n < 600)
         SELECT n, concat(IF(n % 2, 'a', 'B'), n % 7), unhex(hex(n + 4096)) FROM s;
         CREATE TABLE keyless AS SELECT n % 7 AS n, DATE '1000-01-01' AS day, POINT(1, 2) AS place,
         TIMESTAMP '1969-12-31 23:59:59.999' AS ms, TIMESTAMP '9999-12-31 23:59:59.999999' AS us
         FROM names",
    );
    test.keld(&["topic", "create", "db.shop.orders", "--partitions", "3"]);
    test.follow(&["source.transactions=true", "source.snapshot.rows=400"]);
    test.await_changes("orders", 3);
    let rows = test.await_changes("names", 600);
    let read_at = |row: &Change| row.value["ts_ms"].as_i64();
    assert_ne!(rows.iter().map(read_at).min(), rows.iter().map(read_at).max(), "two parts");
    assert_eq!(rows.len(), 600);

    let sink = copy.sink_settings("postgres");
    let more = [
        "from=db.shop.orders,db.shop.names,db.shop.keyless",
        "sink.auto.create=true",
        "sink.snapshot.delete=true",
        "sink.transactions=true",
    ];
    create(&test.node, "copy", &[&sink.each_ref().map(String::as_str)[..], &more[..]].concat());
    let location = format!("sink.location={}", test.root().display());
    let lake =
        ["from=db.shop.*", "sink=table", "sink.mode=upsert", "sink.interval.ms=200", &location];
    create(&test.node, "lake", &lake);
    let await_copy = |columns: &str, expected: &str| {
        eventually("PostgreSQL has the rows", || {
            let rows = copy.ask(&format!("SELECT {columns} FROM orders ORDER BY id"))?;
            (rows == expected).then_some(()).ok_or_else(|| rows + &test.status())
        });
    };

    test.server
        .sql(&(row(4) + "DELETE FROM orders WHERE id < 3; UPDATE orders SET id = 5 WHERE id = 3"));
    let same = "18446744073709551615|2026-01-02 03:04:05.000006|-30:00:00|\\x00ff";
    await_copy("id, total, big, at, took, raw", &format!("4|4.50|{same}\n5|3.50|{same}\n"));
    test.server.sql("ALTER TABLE orders ADD n int DEFAULT 7; DELETE FROM orders WHERE id = 4");
    await_copy("id, n", "5|7\n");

    // A repeated snapshot of two parts keeps the rows of both.
    test.server.sql("SET sql_log_bin = 0; INSERT INTO orders (id) SELECT n + 5 FROM names");
    test.keld(&["pipe", "resync", "orders"]);
    await_copy("id", &(5..=605).map(|id| format!("{id}\n")).collect::<String>());
    test.server.sql("DELETE FROM orders WHERE id > 5");
    await_copy("id", "5\n");
    check_verify(&test, &copy);

    eventually("Iceberg has the rows", || {
        let response = read_tables(&[test.root().join("db.shop.orders")]).concat();
        let parsed: Value = serde_json::from_str(&response).expect("JSON");
        let text =
            |row: &Value| ["id", "n", "total", "big"].map(|it| row[it].to_string()).join(" ");
        let rows: Vec<String> = parsed["rows"].as_array().into_iter().flatten().map(text).collect();
        let is_equal = rows.concat().replace('"', "") == "5 7 3.50 18446744073709551615";
        is_equal.then_some(()).ok_or_else(|| response + &test.status())
    });
    assert_eq!(test.keld(&["pipe", "verify", "lake"]).matches("equal").count(), 3);
    let query = "SELECT concat_ws('/', id, n, total * 2, big, extract(year FROM at)) AS line \
                 FROM latest(\"db.shop.orders\")";
    let rows = test.keld(&["sql", "-o", "csv", query]);
    assert_eq!(
        rows.lines().skip(1).collect::<Vec<_>>(),
        ["\"5/7/7.00/18446744073709551615/2026\""]
    );

    // The row 6 shows that the sink has the snapshot without the column.
    test.server.sql("SET sql_log_bin = 0; INSERT INTO orders (id) VALUES (6)");
    test.server.sql("ALTER TABLE orders DROP n, MODIFY total decimal(6,1)");
    await_copy("id, to_jsonb(orders) ? 'n'", "5|f\n6|f\n");
    test.server.sql("ALTER TABLE orders ADD n int");
    await_copy("id, n, total = 3.5", "5||t\n6||\n");
    test.keld(&["pipe", "verify", "copy", "--table", "orders"]);

    test.server.sql("ALTER TABLE orders ADD note text; UPDATE orders SET note = char(0)");
    test.await_status("a row for table orders has a NUL character");
}
