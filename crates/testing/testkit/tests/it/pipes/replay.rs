//! `keld replay` gives a spoilt day the results of a run without the bug, or refuses.
//!
//! Each test runs its application twice, under the prefixes [`RIGHT`] and [`FIXED`]. Only the
//! second has the bug, on the second of three days.

mod avro;
mod opensearch;
mod refusals;

use std::cell::RefCell;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use keld_testkit::{TestNode, eventually, now_ms, setup};
use serde_json::{Value, json};

use super::iceberg_sink::Reader;
use super::postgres_fixture::Database;
use super::retention_holds::run;
use super::{Killed, node, try_read};
use crate::transactions::commands::keld;

const RIGHT: &str = "right_";
const FIXED: &str = "fixed_";

const DAY_MS: i64 = 86_400_000;
const ORDERS_PER_DAY: i64 = 30;

const PRICING: [&str; 2] = ["filter .count > 0", "compute .total = .price * .count"];

/// It drops orders, keeps cancelled ones, fails on others, and miscalculates the rest.
const BUGGY_PRICING: [&str; 2] = ["filter .count != 3", "compute .total = .price / (.count - 1)"];

/// Reads the sorted rows of one destination of the application with a prefix.
type Destination<'a> = (&'a str, &'a dyn Fn(&str) -> Result<Vec<String>, String>);

/// Three days that end before now, and within the default retention.
struct Days {
    start_ms: i64,
}

impl Days {
    fn new() -> Self {
        Self { start_ms: now_ms() - 4 * DAY_MS }
    }

    /// The start of `day`, which counts from 0.
    fn start(&self, day: i64) -> String {
        (self.start_ms + day * DAY_MS).to_string()
    }

    /// The arguments that replay the second day.
    fn second(&self) -> String {
        format!("--since {} --until {}", self.start(1), self.start(2))
    }

    /// Produces `count` orders of `day`. `key` gets an order's number.
    fn produce(&self, node: &TestNode, day: i64, count: i64, key: fn(i64) -> i64) {
        let order = |index: i64| {
            let number = day * count + index;
            let value =
                json!({ "id": key(number), "price": 12 * (number + 1), "count": number % 5 });
            let timestamp = self.start_ms + day * DAY_MS + index * 1000;
            let key = key(number).to_string();
            format!(
                "{}\n",
                json!({ "key": key, "value": value.to_string(), "timestamp": timestamp })
            )
        };
        run(node, "produce orders -J", &(0..count).map(order).collect::<String>());
    }
}

/// Creates or replaces a pipe. `settings` are separated by spaces, and `@` stands for `prefix`.
#[track_caller]
fn declare(node: &TestNode, (prefix, name): (&str, &str), settings: &str, steps: &[&str]) {
    let steps = (1..).zip(steps).map(|(number, step)| format!("step.{number}={step}"));
    let settings = settings.split(' ').map(str::to_owned).chain(steps);
    let settings: Vec<String> = settings.map(|it| it.replace('@', prefix)).collect();
    let name = format!("{prefix}{name}");
    let mut words = vec!["pipe", "create", &name, "--replace", "--no-strict"];
    words.extend(settings.iter().flat_map(|it| ["-c", it]));
    keld(node, &words, "").expect(&name);
}

/// Waits until the pipe has processed all its input, with the definition that it has now.
#[track_caller]
fn await_idle(node: &TestNode, pipe: &str) {
    eventually(&format!("{pipe} has no lag"), || {
        let text = run(node, &format!("pipe explain {pipe} -o json"), "");
        let report: Value = serde_json::from_str(&text).expect("JSON");
        (report["activity"]["lag"] == 0).then_some(()).ok_or(text)
    });
}

/// Gives the pipes `names` of [`FIXED`] the bug for the second day only. `define` gets a prefix,
/// and whether it must declare the bug.
fn spoil_second_day(
    node: &TestNode,
    names: &[&str],
    define: &dyn Fn(&str, bool),
    produce: &dyn Fn(i64),
) {
    define(RIGHT, false);
    for day in 0..3 {
        define(FIXED, day == 1);
        produce(day);
        names.iter().for_each(|name| await_idle(node, &format!("{FIXED}{name}")));
    }
    names.iter().for_each(|name| await_idle(node, &format!("{RIGHT}{name}")));
}

fn sorted<'a>(lines: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let mut lines: Vec<String> = lines.into_iter().map(str::to_owned).collect();
    lines.sort_unstable();
    lines
}

/// The timestamp, key and value of each committed record, as kcat reads them.
fn records(node: &TestNode, topic: &str) -> Result<Vec<String>, String> {
    Ok(sorted(try_read(node, topic, "%T %k %s\n")?.iter().map(String::as_str)))
}

fn table_rows(database: &Database, table: &str) -> Result<Vec<String>, String> {
    Ok(sorted(database.ask(&format!("SELECT id, price, total FROM {table}"))?.lines()))
}

/// The settings of an Iceberg sink in the store of `reader`, which PyIceberg reads with its
/// deletes.
fn lake(reader: &RefCell<Reader>, mode: &str) -> String {
    format!(
        "sink=table sink.mode={mode} sink.location=s3://lake/@{mode} sink.interval.ms=100 \
         sink.column.total=double sink.s3.key=keld sink.s3.secret=very-secret sink.s3.endpoint={}",
        reader.borrow().endpoint
    )
}

fn lake_rows(reader: &RefCell<Reader>, table: &str) -> Result<Vec<String>, String> {
    let sql = "select id, price, total from events order by all";
    let found = reader.borrow_mut().ask(&format!("s3://lake/{table}"), sql)?;
    Ok(found["rows"].as_array().into_iter().flatten().map(Value::to_string).collect())
}

fn start_sql_server(node: &TestNode, directory: &std::path::Path) -> Killed {
    let mut command = Command::new(setup::keld_binary().expect("the binary"));
    command.args(["sql", "--serve", "--listen", "none", "-b", &node.bootstrap(), "--state-dir"]);
    Killed(command.arg(directory).stdout(Stdio::null()).spawn().expect("it starts"))
}

#[track_caller]
fn sql(node: &TestNode, statement: &str) -> String {
    keld(node, &["sql", statement], "").expect(statement)
}

fn replay(node: &TestNode, arguments: &str) -> Result<String, String> {
    keld(node, &format!("replay {arguments}").split(' ').collect::<Vec<_>>(), "")
}

/// Starts a replay, and returns it once it has begun the step `number`. `None` if it ends before.
fn replay_until(node: &TestNode, arguments: &str, number: usize) -> Option<Killed> {
    let mut command = Command::new(setup::keld_binary().expect("the binary"));
    command.arg("replay").args(arguments.split(' ')).args(["-b", &node.bootstrap()]);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = Killed(command.spawn().expect("it starts"));

    // Every wait of the command has a deadline.
    let mut printed = String::new();
    let output = child.0.stderr.as_mut().expect("piped");
    for line in BufReader::new(output).lines().map_while(Result::ok) {
        if line.starts_with(&format!("step {number} of ")) {
            return Some(child);
        }
        printed += &format!("{line}\n");
    }
    assert!(child.0.wait().expect("it ends").success(), "{printed}");
    None
}

/// Waits until the bug shows in every destination.
#[track_caller]
fn await_spoilt(destinations: &[Destination<'_>]) {
    for (name, read) in destinations {
        eventually(&format!("{name} differs"), || {
            let rows = read(FIXED)?;
            (rows != read(RIGHT)?).then_some(()).ok_or(format!("{rows:?}"))
        });
    }
}

/// A replay that has ended has done everything, so this does not wait.
#[track_caller]
fn assert_corrected(destinations: &[Destination<'_>]) {
    for (name, read) in destinations {
        let expected = read(RIGHT).expect(name);
        assert!(expected.len() > 2, "{name}: {expected:?}");
        assert_eq!(read(FIXED).expect(name), expected, "{name}");
    }
}

#[test]
fn a_spoilt_day_gets_the_results_of_a_run_without_the_bug() {
    let [folder, data, state] = [(); 3].map(|()| tempfile::tempdir().expect("a directory"));
    let database = Database::start(data.path());
    let reader = RefCell::new(Reader::start());
    let node = node(folder.path());
    let _server = start_sql_server(&node, state.path());
    let days = Days::new();
    run(&node, "topic create orders -p 3", "");

    let define = |prefix: &str, has_bug: bool| {
        let route = ["route @lost if .count = 4"];
        let steps = if has_bug { [&BUGGY_PRICING[..], &route].concat() } else { PRICING.to_vec() };
        declare(&node, (prefix, "pricing"), "from=orders to=@sales", &steps);
    };
    spoil_second_day(&node, &["pricing"], &define, &|day| {
        days.produce(&node, day, ORDERS_PER_DAY, |it| it)
    });

    let postgres = format!("from=@sales {}", database.sink_settings("postgres").join(" "));
    for prefix in [RIGHT, FIXED] {
        database.sql(&format!(
            "CREATE TABLE {prefix}sales (id int PRIMARY KEY, price int, count int, total float8)"
        ));
        declare(&node, (prefix, "large"), "from=@sales to=@large", &["filter .total > 400"]);
        declare(&node, (prefix, "table"), &postgres, &[]);
        await_idle(&node, &format!("{prefix}large"));
        declare(
            &node,
            (prefix, "append"),
            &format!("from=@large {}", lake(&reader, "append")),
            &[],
        );
        declare(
            &node,
            (prefix, "upsert"),
            &format!("from=@sales {}", lake(&reader, "upsert")),
            &[],
        );
        sql(
            &node,
            &format!(
                "create stream {prefix}odd as select id, price from {prefix}sales where id % 2 = 1"
            ),
        );
        let query = format!(
            "select id % 3 as shop, count(*) as sales, sum(price) as prices from {prefix}odd \
             group by 1"
        );
        sql(&node, &format!("create materialized view {prefix}revenue as {query}"));
    }
    ["table", "append", "upsert"].iter().for_each(|it| await_idle(&node, &format!("{RIGHT}{it}")));
    let destinations: [Destination<'_>; 7] = [
        ("the target", &|prefix| records(&node, &format!("{prefix}sales"))),
        ("the next pipe's target", &|prefix| records(&node, &format!("{prefix}large"))),
        ("the stream", &|prefix| records(&node, &format!("{prefix}odd"))),
        ("the view", &|prefix| {
            Ok(sorted(sql(&node, &format!("select * from {prefix}revenue")).lines()))
        }),
        ("PostgreSQL", &|prefix| table_rows(&database, &format!("{prefix}sales"))),
        ("the appended table", &|prefix| {
            lake_rows(&reader, &format!("{prefix}append/{prefix}large"))
        }),
        ("the upserted table", &|prefix| {
            lake_rows(&reader, &format!("{prefix}upsert/{prefix}sales"))
        }),
    ];
    await_spoilt(&destinations);
    let counts =
        || ["fixed_lost", "fixed_pricing-errors"].map(|it| records(&node, it).expect(it).len());
    assert_eq!(counts(), [6, 6]);

    // Each count from 0 to 4 is in six orders. Only those with 0 and 2 have reached the target.
    let arguments = format!("fixed_pricing {}", days.second());
    let before = records(&node, "fixed_sales");
    let preview = replay(&node, &format!("{arguments} -o json")).expect("a preview");
    let preview: Value = serde_json::from_str(&preview).expect("JSON");
    let objects = preview["objects"].as_array().expect("a list");
    let sales = objects.iter().find(|it| it["object"] == "topic fixed_sales").expect("the target");
    assert_eq!(["records", "changed", "added", "removed"].map(|it| &sales[it]), [12, 6, 18, 6]);
    assert_eq!(records(&node, "fixed_sales"), before);

    // The command is killed in each of its steps.
    let execute = format!("{arguments} --execute");
    let kills = (1..).take_while(|step| replay_until(&node, &execute, *step).is_some()).count();
    assert!(kills > 10, "{kills}");
    assert_corrected(&destinations);
    assert_eq!(counts(), [0, 0]);

    replay(&node, &execute).expect("it is repeated");
    assert_corrected(&destinations);

    // Everything runs again.
    days.produce(&node, 3, ORDERS_PER_DAY, |it| it);
    eventually("both tables have the last day", || {
        let rows = table_rows(&database, "fixed_sales")?;
        (rows.len() == 96 && rows == table_rows(&database, "right_sales")?)
            .then_some(())
            .ok_or(format!("{rows:?}"))
    });
}

/// The key of an order. Some have records on other days too, and some only on their own.
fn shared_key(number: i64) -> i64 {
    match number % 3 {
        0 => number,
        1 => number % 40,
        _ => number % 7,
    }
}

#[test]
fn a_bug_in_the_steps_of_a_sink_is_replayed_without_overriding_later_rows() {
    let [folder, data] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let database = Database::start(data.path());
    let reader = RefCell::new(Reader::start());
    let node = node(folder.path());
    let days = Days::new();
    run(&node, "topic create orders -p 3", "");
    for prefix in [RIGHT, FIXED] {
        database.sql(&format!(
            "CREATE TABLE {prefix}sales (id int PRIMARY KEY, price int, count int, total float8)"
        ));
    }

    let postgres = format!("sink.table=@sales {}", database.sink_settings("postgres").join(" "));
    let sinks = [
        ("table", postgres),
        ("append", lake(&reader, "append")),
        ("upsert", lake(&reader, "upsert")),
    ];
    let define = |prefix: &str, has_bug: bool| {
        for (name, sink) in &sinks {
            let steps = if has_bug { &BUGGY_PRICING } else { &PRICING };
            declare(&node, (prefix, name), &format!("from=orders {sink}"), steps);
        }
    };
    let names = sinks.each_ref().map(|it| it.0);
    spoil_second_day(&node, &names, &define, &|day| {
        days.produce(&node, day, ORDERS_PER_DAY, shared_key)
    });
    let destinations: [Destination<'_>; 3] = [
        ("PostgreSQL", &|prefix| table_rows(&database, &format!("{prefix}sales"))),
        ("the appended table", &|prefix| lake_rows(&reader, &format!("{prefix}append/orders"))),
        ("the upserted table", &|prefix| lake_rows(&reader, &format!("{prefix}upsert/orders"))),
    ];
    await_spoilt(&destinations);

    for _ in 0..2 {
        for name in names {
            replay(&node, &format!("{FIXED}{name} {} --execute", days.second())).expect(name);
            assert_eq!(records(&node, &format!("{FIXED}{name}-errors")), Ok(Vec::new()));
        }
        assert_corrected(&destinations);
    }
}

#[test]
fn a_corrected_stream_is_replayed_up_to_now() {
    let [folder, data, state] = [(); 3].map(|()| tempfile::tempdir().expect("a directory"));
    let database = Database::start(data.path());
    let node = node(folder.path());
    let _server = start_sql_server(&node, state.path());
    let days = Days::new();
    run(&node, "topic create orders -p 3", "");
    days.produce(&node, 0, ORDERS_PER_DAY, shared_key);

    let define = |prefix: &str, rest: &str| {
        sql(
            &node,
            &format!("create or replace stream {prefix}sales as select id, price, price {rest}"),
        );
    };
    let (right, buggy) =
        ("* count as total from orders where count > 0", "+ count as total from orders");
    let postgres = format!("from=@sales {}", database.sink_settings("postgres").join(" "));
    for prefix in [RIGHT, FIXED] {
        database
            .sql(&format!("CREATE TABLE {prefix}sales (id int PRIMARY KEY, price int, total int)"));
        define(prefix, right);
        declare(&node, (prefix, "table"), &postgres, &[]);
    }
    for (day, query) in [(1, buggy), (2, right)] {
        sql(&node, "wait for fixed_sales");
        define(FIXED, query);
        days.produce(&node, day, ORDERS_PER_DAY, shared_key);
    }
    sql(&node, "wait for right_sales");
    await_idle(&node, "right_table");
    let destinations: [Destination<'_>; 2] = [
        ("the stream", &|prefix| records(&node, &format!("{prefix}sales"))),
        ("PostgreSQL", &|prefix| table_rows(&database, &format!("{prefix}sales"))),
    ];
    await_spoilt(&destinations);

    let bounded = replay(&node, &format!("fixed_sales {} --execute", days.second()));
    assert!(bounded.as_ref().is_err_and(|it| it.contains("omit --until")), "{bounded:?}");
    let execute = format!("fixed_sales --since {} --execute", days.start(1));
    let kills = (1..).take_while(|step| replay_until(&node, &execute, *step).is_some()).count();
    assert!(kills > 4, "{kills}");
    assert_corrected(&destinations);

    sql(&node, "create materialized view total as select count(*) as sales from right_sales");
    let window = "tumble(right_sales, _time, interval '1 hour') group by 1";
    sql(
        &node,
        &format!("create stream hourly as select window_start, count(*) as sales from {window}"),
    );
    for (name, reason) in [("total", "needs no replay"), ("right_sales", "stream hourly has state")]
    {
        let refused = replay(&node, &format!("{name} --since {} --execute", days.start(1)));
        assert!(refused.as_ref().is_err_and(|it| it.contains(reason)), "{refused:?}");
    }
}

#[test]
fn a_node_that_is_killed_in_a_replay_writes_each_corrected_record_once() {
    const COUNT: i64 = 50_000;
    let folder = tempfile::tempdir().expect("a directory");
    let mut node = node(folder.path());
    let days = Days::new();
    run(&node, "topic create orders -p 3", "");
    days.produce(&node, 1, COUNT, |it| it);
    declare(&node, (RIGHT, "pricing"), "from=orders to=@sales", &PRICING);
    declare(&node, (FIXED, "pricing"), "from=orders to=@sales", &["filter .id = 1"]);
    await_idle(&node, "fixed_pricing");
    declare(&node, (FIXED, "pricing"), "from=orders to=@sales", &PRICING);
    await_idle(&node, "right_pricing");

    let command = replay_until(&node, &format!("fixed_pricing {} --execute", days.second()), 2);
    eventually("the pipe has committed a round", || {
        let first =
            ["consume", "fixed_sales", "-o", "beginning", "-e", "-c", "2", "--read-committed"];
        let found = keld(&node, &first, "")?;
        (found.lines().count() == 2).then_some(()).ok_or(found)
    });
    node.kill();
    drop(command);
    node.start().expect("started");

    replay(&node, "fixed_pricing --execute").expect("it continues");
    assert_corrected(&[("the target", &|prefix| records(&node, &format!("{prefix}sales")))]);

    drop(replay_until(&node, &format!("fixed_pricing {} --execute", days.second()), 2));
    declare(&node, (FIXED, "pricing"), "from=orders to=@sales", &PRICING[..1]);
    let error = replay(&node, "fixed_pricing --execute").expect_err("the output is outdated");
    assert!(error.contains("has changed since the replay began"), "{error}");
}
