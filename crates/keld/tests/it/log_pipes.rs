//! File pipes in use: changing and compressed files, topic configs, status, reset, and the shop
//! example.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::link_offset_sync::wait_for;
use crate::record_search::{ok, refused, run};
use crate::{Dev, KELD, text};

pub(crate) fn start(root: &Path) -> Dev {
    Dev::start_with(&root.join("data"), &[&format!("keld.pipes.folders={}", root.display())])
}

/// Creates a pipe, and returns its notes and warnings.
fn create(dev: &Dev, name: &str, settings: &[&str]) -> String {
    let settings = settings.iter().flat_map(|setting| ["-c", setting]);
    let output =
        run(dev, &Vec::from_iter(["pipe", "create", name].into_iter().chain(settings)), b"");
    assert!(output.status.success(), "{}", text(&output.stderr));
    text(&output.stderr)
}

pub(crate) fn follow(dev: &Dev, name: &str, paths: &Path, settings: &[&str]) -> String {
    let paths = format!("source.paths={}", paths.display());
    create(dev, name, &[&["source=file", &paths], settings].concat())
}

/// The field at `pointer` of each record. A missing topic has none.
pub(crate) fn fields(dev: &Dev, topic: &str, pointer: &str) -> Vec<Value> {
    let output = run(dev, &["consume", topic, "-o", "beginning", "-e", "--read-committed"], b"");
    let field = |line: &str| json!(line.parse::<Value>().expect("JSON").pointer(pointer));
    text(&output.stdout).lines().map(field).collect()
}

fn report(dev: &Dev, command: &str) -> Value {
    ok(dev, &format!("{command} --json"), "").parse().expect("JSON")
}

pub(crate) fn append(path: &Path, line: &str) {
    let mut file = fs::File::options().create(true).append(true).open(path).expect("opened");
    file.write_all(format!("{line}\n").as_bytes()).expect("written");
}

pub(crate) fn pause(dev: &Dev, pipe: &str) {
    ok(dev, &format!("pipe pause {pipe}"), "");
    wait_for(&json!([]), || report(dev, &format!("pipe explain {pipe}"))["nodes"].clone());
}

#[test]
fn a_class_changes_only_its_own_topic_configs() {
    let root = tempfile::tempdir().expect("a directory");
    let dev = start(root.path());
    let log = root.path().join("a.log");
    let retention = |topic: &str| {
        let configs = ok(&dev, &format!("config get topic:{topic}"), "");
        let mut words = configs.split_whitespace().skip_while(|word| *word != "retention.ms");
        words.nth(1).expect("a retention").to_owned()
    };
    ok(&dev, "topic create events-critical -c retention.ms=-1", "");
    append(&log, "ERROR a\nINFO b\nDEBUG c");
    follow(&dev, "logs", &log, &[]);
    follow(&dev, "mixed", &log, &["to=mixed", "class=debug", "step.1=class critical if .msg = x"]);
    wait_for(&[3, 3], || ["events-*", "mixed"].map(|topic| fields(&dev, topic, "").len()));
    assert_eq!(retention("mixed"), "31536000000");

    // The user's value for `debug` is the built-in one, which the class has left by then.
    for (records, value) in [(6, "900000000"), (9, "800000000")] {
        pause(&dev, "logs");
        let classes = root.path().join("classes");
        fs::write(&classes, format!("normal.retention.ms={value}\ndebug.retention.ms={value}"))
            .expect("written");
        ok(&dev, &format!("pipe classes {}", classes.display()), "");
        append(&log, "ERROR a\nINFO b\nDEBUG c");
        ok(&dev, "pipe resume logs", "");
        wait_for(&records, || fields(&dev, "events-*", "").len());

        let debug = if records == 6 { value } else { "86400000" };
        assert_eq!(
            ["events-critical", "events-normal", "events-debug"].map(retention),
            ["-1", value, debug]
        );
        ok(&dev, "config set topic:events-debug retention.ms=86400000", "");
    }
    wait_for(&true, || {
        ok(&dev, "pipe list", "").contains("events-debug has retention.ms=86400000")
    });
}

#[test]
fn overwritten_and_compressed_files_give_only_their_own_records() {
    let root = tempfile::tempdir().expect("a directory");
    let dev = start(root.path());

    // The change is beyond the first bytes, and neither export is shorter than the last.
    let table = root.path().join("stock.csv");
    let export = |price: &str| {
        let mut file = fs::File::options()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&table)
            .expect("opened");
        file.write_all(format!("item,price\n{},{price}\n", "x".repeat(300)).as_bytes())
            .expect("written");
    };
    export("10");
    follow(&dev, "stock", &table, &["to=stock", "source.format=csv", "source.infer.types=true"]);
    wait_for(&json!([10]), || fields(&dev, "stock", "/price").into());
    export("20");
    wait_for(&json!([10, 20]), || fields(&dev, "stock", "/price").into());
    pause(&dev, "stock");
    export("3000");
    ok(&dev, "pipe resume stock", "");
    wait_for(&json!([10, 20, 3000]), || fields(&dev, "stock", "/price").into());

    let log = root.path().join("a.log");
    let compress = |suffix: &str| {
        assert!(
            Command::new("gzip").args(["-S", suffix]).arg(&log).status().expect("gzip").success()
        );
    };
    let await_lines = |all: &str| {
        wait_for(&Value::from_iter(all.split(' ')), || fields(&dev, "lines", "/msg").into())
    };
    fs::write(&log, "old").expect("written");
    compress(".1.gz");
    follow(&dev, "lines", &root.path().join("a.log*"), &["to=lines", "source.gzip=all"]);
    await_lines("old");
    append(&log, "read");
    await_lines("old read");
    compress(".2.gz");
    append(&log, "next");
    await_lines("old read next");

    pause(&dev, "lines");
    append(&log, "unread");
    compress(".3.gz");
    ok(&dev, "pipe resume lines", "");
    await_lines("old read next unread");
    append(&log, "last");
    await_lines("old read next unread last");
}

#[test]
fn the_copy_of_a_truncated_log_gives_only_its_unread_lines_and_a_loss_fails_health() {
    let root = tempfile::tempdir().expect("a directory");
    let dev = start(root.path());
    let log = root.path().join("a.log");
    let rotate = |suffix: &str, copy: &str| {
        fs::write(log.with_extension(suffix), copy).expect("written");
        fs::write(&log, "").expect("truncated");
    };
    let mut expected = Vec::new();
    let mut await_lines = |lines: &[&str]| {
        expected.extend(lines.iter().map(|line| json!(line)));
        wait_for(&expected, || fields(&dev, "lines", "/msg"));
    };
    // It fills the fingerprint, so only the checksum tells the files apart.
    let banner = "x".repeat(300);

    append(&log, "a");
    follow(&dev, "lines", &root.path().join("a.log*"), &["to=lines"]);
    await_lines(&["a"]);
    rotate("log.1", "a\nunread\n");
    await_lines(&["unread"]);

    append(&log, "b");
    await_lines(&["b"]);
    pause(&dev, "lines");
    rotate("log.2", "b\npaused\n");
    ok(&dev, "pipe resume lines", "");
    await_lines(&["paused"]);

    append(&log, &banner);
    await_lines(&[&banner]);
    append(&log, "after the copy");
    await_lines(&["after the copy"]);
    rotate("log.3", &format!("{banner}\n"));
    append(&log, "successor");
    await_lines(&["successor"]);
    rotate("log.5", "successor\nshort\n");
    await_lines(&["short"]);

    append(&log, &format!("{banner}\nc"));
    await_lines(&[&banner, "c"]);
    rotate("log.4", &format!("{banner}\nno copy\n"));
    await_lines(&[&banner, "no copy"]);

    append(&log, "d");
    await_lines(&["d"]);
    pause(&dev, "lines");
    fs::write(&log, "after a loss\n").expect("written");
    ok(&dev, "pipe resume lines", "");
    await_lines(&["after a loss"]);
    let is_reported = || {
        let health = run(&dev, &["cluster", "health"], b"");
        !health.status.success() && text(&health.stdout).contains("a.log was replaced")
    };
    wait_for(&true, is_reported);
    ok(&dev, "pipe resume lines --accept-gaps", "");
    wait_for(&false, is_reported);
}

#[test]
fn csv_rows_that_are_not_data_are_not_written() {
    let root = tempfile::tempdir().expect("a directory");
    let dev = start(root.path());
    let pipe = root.path().join("p.properties");
    fs::write(&pipe, "source=file\nsource.paths=/a.csv\nsource.format=csv\nto=a").expect("written");
    let notes = |table: &str| {
        text(&run(&dev, &["pipe", "test", pipe.to_str().expect("text")], table.as_bytes()).stderr)
    };
    let two_headers = "Item,Stock\nname,count\nlamp,2\n";

    for (table, warning) in [
        (two_headers, "source.header.rows=2"),
        (
            "Item,,Shop\nname,colour,city\nlamp,red,Rome\n",
            "line 2: the row looks like a second header",
        ),
        ("name,weight\n,kg\nlamp,2\n", "line 2 is skipped as a row of units"),
        ("name,count\nlamp,2\ndesk,3\nTotal,5\n", "line 4: the row has the totals"),
    ] {
        assert!(notes(table).contains(warning), "{table}");
    }
    assert!(!notes("name,count\nlamp,n/a\ndesk,3\n").contains("line 2"));

    let table = root.path().join("stock.csv");
    fs::write(&table, "name\tweight\n\tkg\n\"lamp\tNA\ndesk\t2\nrug\t3\nTotal\t5\n")
        .expect("written");
    follow(&dev, "stock", &table, &["to=stock", "source.format=tsv", "source.infer.types=true"]);
    wait_for(&true, || ok(&dev, "pipe list", "").contains("stock.csv: line 2 is skipped"));
    wait_for(&json!([null, 2, 3]), || fields(&dev, "stock", "/weight").into());
    let errors = || run(&dev, &["consume", "stock-errors", "-o", "beginning", "-e"], b"").stdout;
    wait_for(&true, || errors() == b"Total\t5\n");
}

#[test]
fn a_pipe_reports_why_it_does_nothing_and_can_be_reset() {
    let root = tempfile::tempdir().expect("a directory");
    let dev = start(root.path());
    let log = root.path().join("a.log");
    follow(&dev, "logs", &log, &["to=lines", "step.1=parse access"]);
    wait_for(&true, || ok(&dev, "pipe list", "").contains("no file matches"));

    append(&log, &["no request"; 10].join("\n"));
    wait_for(&json!([1, 10, 10, 10, 0]), || {
        let activity = &report(&dev, "pipe explain logs")["activity"];
        json!(
            ["/files", "/records_out", "/unparsed", "/steps/0/misses", "/lag_bytes"]
                .map(|it| activity.pointer(it))
        )
    });
    let list = ok(&dev, "pipe list", "");
    assert!(list.contains("has matched no line") && !list.contains("no file"), "{list}");

    assert_eq!(create(&dev, "copy", &["from=lines", "to=first"]), "");
    wait_for(&json!(0), || report(&dev, "pipe explain copy")["activity"]["lag"].clone());
    ok(&dev, "pipe delete copy", "");
    let note = create(&dev, "copy", &["from=lines", "to=first"]);
    assert!(note.contains("resumes lines-0 at offset"), "{note}");
    ok(&dev, "pipe delete copy", "");
    let note = create(&dev, "copy", &["from=lines", "to=second"]);
    assert!(note.contains("has another target"), "{note}");
    wait_for(&10, || fields(&dev, "second", "").len());
    assert_eq!(fields(&dev, "first", "").len(), 10);
    ok(&dev, "pipe reset copy --execute", "");
    wait_for(&20, || fields(&dev, "second", "").len());
    ok(&dev, "pipe delete copy", "");

    assert_eq!(report(&dev, "pipe reset logs")[0]["position"], 110);
    ok(&dev, "pipe reset logs --execute", "");
    wait_for(&20, || fields(&dev, "lines", "").len());
    assert!(refused(&dev, "pipe reset lgos").contains("there is no pipe"));
}

#[test]
fn a_pattern_also_consumes_topics_that_are_created_later() {
    let root = tempfile::tempdir().expect("a directory");
    let dev = start(root.path());
    assert!(refused(&dev, "consume a-*").contains("no topic matches"));
    ok(&dev, "produce a-1", "one\n");
    ok(&dev, "produce b-1", "other\n");

    let words = ["120", KELD, "consume", "a-*", "-o", "beginning", "-c", "2", "-b", &dev.address];
    let mut consumer =
        Command::new("timeout").args(words).stdout(Stdio::piped()).spawn().expect("keld runs");
    let mut lines =
        BufReader::new(consumer.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
    assert_eq!(lines.next().as_deref(), Some("one"));
    ok(&dev, "produce a-2", "two\n");
    assert_eq!(lines.next().as_deref(), Some("two"));
    assert!(consumer.wait().expect("its end").success());
}

#[test]
fn the_shop_example_runs_and_pruning_keeps_its_topics() {
    let root = tempfile::tempdir().expect("a directory");
    let dev = start(root.path());
    let shell = |script: &str| {
        let mut command = Command::new("sh");
        command
            .args(["-ec", script, KELD])
            .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/shop"));
        let output = command
            .env("SHOP", root.path())
            .env("KELD_BOOTSTRAP_SERVERS", &dev.address)
            .output()
            .expect("sh runs");
        assert!(output.status.success(), "{}", text(&output.stderr));
        text(&output.stdout)
    };
    shell("cp -r cluster $SHOP; sed -i s,/tmp/keld-shop,$SHOP, $SHOP/cluster/pipes/*");
    shell("rm -r $SHOP/cluster/views; mkdir $SHOP/history; $0 apply -f $SHOP/cluster");
    shell("$0 produce products --format csv --infer-types --key-column sku -f products.csv");
    // A pipe loads its lookup topics before it starts, and later follows them with a delay.
    pause(&dev, "pricing");
    shell("python3 generate.py $SHOP --visits 20; $0 pipe resume pricing");

    for (topic, records) in
        [("sales", 18), ("app-critical", 3), ("app-normal", 18), ("app-debug", 20), ("access", 20)]
    {
        wait_for(&records, || fields(&dev, topic, "").len());
    }
    assert!(fields(&dev, "sales", "/cents").contains(&json!(29_800)));
    assert_eq!(fields(&dev, "access", "/attrs/status").iter().filter(|it| **it == 502).count(), 2);
    wait_for(&true, || root.path().join("history/sales/metadata/version-hint.text").exists());

    assert_eq!(report(&dev, "topic usage sales --over 0 --count")[0]["records"], 18);

    let flow = report(&dev, "flow products");
    let ids = Vec::from_iter(flow["nodes"].as_object().expect("nodes").keys());
    assert_eq!(
        ids,
        ["pipe:history", "pipe:pricing", "sink:history", "topic:products", "topic:sales"]
    );

    ok(&dev, "topic create stray", "");
    shell(
        "cd $SHOP/cluster; rm topics/products.*; echo partitions=1 >topics/app-critical.properties",
    );
    shell("echo 'topic:*' >$SHOP/cluster/owned");
    assert_eq!(shell("$0 apply -f $SHOP/cluster --prune"), "delete topic stray\n");
}
