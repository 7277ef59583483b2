//! Commands on many objects, which must not take a request or a connection for each.

use std::fs;

use crate::record_search::ok;
use crate::{Dev, WITH_RIGHTS};

/// The number of objects in a test. The node's own services send far fewer requests of one API.
const MANY: usize = 120;

/// Runs the command `line`. Returns its output, and the number of `api` requests during the run.
fn counted(dev: &Dev, api: &str, line: &str) -> (String, usize) {
    let prefix = format!("keld_requests_total{{api=\"{api}\"}} ");
    let total = || -> usize {
        let metrics = dev.get("/metrics");
        let count = metrics.lines().find_map(|line| line.strip_prefix(prefix.as_str()));
        count.expect("a counter").parse().expect("a number")
    };

    let before = total();
    let output = ok(dev, line, "");
    (output, total() - before)
}

/// Names in sorted order.
fn names() -> Vec<String> {
    (0..MANY).map(|index| format!("n{index:03}")).collect()
}

#[test]
fn apply_grants_and_revokes_acls_in_batches() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start_with(&dir.path().join("data"), &WITH_RIGHTS);
    let folder = dir.path().join("cluster");
    let file = folder.join("users/anna.properties");
    fs::create_dir_all(folder.join("users")).expect("created");
    let line = format!("apply -f {} --prune", folder.display());
    let report = |verb: &str, operation: &str| -> String {
        let lines = names().into_iter();
        let lines = lines.map(|name| format!("{verb} ACL User:anna may {operation} topic {name}"));
        Vec::from_iter(lines).join("\n") + "\n"
    };

    let topics = names().join(",topic:");
    fs::write(&file, format!("read=topic:{topics}\n")).expect("written");
    let (output, requests) = counted(&dev, "CreateAcls", &line);
    assert_eq!(output, report("create", "READ"));
    assert!(requests <= 2, "{requests}");

    fs::write(&file, format!("write=topic:{topics}\n")).expect("written");
    let expected = report("create", "WRITE") + report("delete", "READ").as_str();
    let (output, requests) = counted(&dev, "DeleteAcls", &line);
    assert_eq!(output, expected);
    assert!(requests <= 2, "{requests}");
    dev.stop();
}

#[test]
fn apply_declares_all_pipes_over_the_same_connections() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start_with(&dir.path().join("data"), &["keld.pipes.enable=false"]);
    let folder = dir.path().join("cluster");
    fs::create_dir_all(folder.join("pipes")).expect("created");
    for name in names() {
        let settings = format!("edition=5\nfrom={name}\nto={name}-copy\n");
        fs::write(folder.join(format!("pipes/{name}.properties")), settings).expect("written");
    }

    let line = format!("apply -f {}", folder.display());
    let (report, connections) = counted(&dev, "ApiVersions", &line);
    assert_eq!(report.lines().count(), MANY);
    assert!(connections < MANY, "{connections}");
    assert_eq!(ok(&dev, &line, ""), "no changes: the cluster matches the directory\n");
    dev.stop();
}

#[test]
fn a_save_and_a_copy_read_all_partitions_over_a_few_connections() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(&dir.path().join("data"));
    ok(&dev, &format!("topic create wide -p {MANY}"), "");
    let records: Vec<String> = (0..10 * MANY).map(|key| format!("{key}:value\n")).collect();
    ok(&dev, "produce wide -K :", &records.concat());

    let save = format!("topic save wide {}", dir.path().join("wide.bak").display());
    for line in [save.as_str(), "topic copy wide copy"] {
        let (_, connections) = counted(&dev, "ApiVersions", line);
        assert!(connections < MANY / 2, "{line}: {connections}");
    }
    assert_eq!(ok(&dev, "consume copy -o beginning -e", "").lines().count(), records.len());
    dev.stop();
}

#[test]
fn the_readers_of_a_wide_topic_exclude_the_offsets_of_other_topics() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(dir.path());
    ok(&dev, &format!("topic create wide -p {MANY}"), "");
    ok(&dev, "topic create other -p 2", "");
    ok(&dev, "group reset both wide --partition 7 --to earliest --execute", "");
    ok(&dev, "group reset both other --to earliest --execute", "");
    ok(&dev, "group reset elsewhere other --to earliest --execute", "");

    let readers = ok(&dev, "topic readers wide -o json", "");
    let readers: Vec<serde_json::Value> = serde_json::from_str(&readers).expect("JSON");
    assert_eq!(readers.len(), 1);
    assert_eq!(readers[0]["group"], "both");
    assert_eq!(readers[0]["partitions"], 1);
    dev.stop();
}

#[test]
fn groups_that_are_described_together_are_printed_in_order_with_their_own_offsets() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(dir.path());
    ok(&dev, "topic create orders -p 1", "");
    ok(&dev, "produce orders", "1\n2\n");
    let script = format!("kafka-consumer-groups --bootstrap-server {}", dev.address);
    let reset = format!("{script} --reset-offsets --topic orders --execute");
    ok(&dev, &format!("{reset} --to-earliest --group {}", names().join(" --group ")), "");
    ok(&dev, &format!("{reset} --to-latest --group n100"), "");

    let tables = ok(&dev, &format!("{script} --describe --all-groups"), "");
    let rows = tables.lines().filter(|line| line.starts_with('n'));
    let rows = rows.map(|row| Vec::from_iter(row.split_whitespace().take(6)).join(" "));
    let expected = names().into_iter().map(|name| match name.as_str() {
        "n100" => format!("{name} orders 0 2 2 0"),
        _ => format!("{name} orders 0 0 2 2"),
    });
    assert_eq!(Vec::from_iter(rows), Vec::from_iter(expected));
    dev.stop();
}

#[test]
fn the_configs_of_many_topics_share_a_request() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(dir.path());
    let topics = names().join(" ");
    ok(&dev, &format!("topic create {topics} -p 1"), "");
    ok(&dev, "topic create own -p 1 -c retention.ms=86400000", "");

    let (report, requests) =
        counted(&dev, "DescribeConfigs", &format!("topic describe own {topics}"));
    assert_eq!(report.matches("retention.ms").count(), 1);
    assert!(report.contains("own: retention.ms=86400000\n"), "{report}");
    assert!(requests < MANY / 2, "{requests}");

    let line =
        format!("kafka-configs --bootstrap-server {} --describe --entity-type topics", dev.address);
    let (report, requests) = counted(&dev, "DescribeConfigs", &line);
    assert!(report.contains("topic own are:\n  retention.ms=86400000 "), "{report}");
    assert!(requests < MANY / 2, "{requests}");
    dev.stop();
}

#[test]
fn the_verification_of_a_reassignment_describes_its_topics_once() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(&dir.path().join("data"));
    ok(&dev, &format!("topic create wide -p {MANY}"), "");
    let entry = |topic: &str, index: usize| serde_json::json!({ "topic": topic, "partition": index, "replicas": [1] });
    let mut partitions: Vec<_> = (0..MANY).map(|index| entry("wide", index)).collect();
    partitions.push(entry("missing", 0));
    let file = dir.path().join("plan.json");
    let plan = serde_json::json!({ "version": 1, "partitions": partitions });
    fs::write(&file, plan.to_string()).expect("written");

    let script = format!("kafka-reassign-partitions --bootstrap-server {}", dev.address);
    let line = format!(
        "{script} --verify --preserve-throttles --reassignment-json-file {}",
        file.display()
    );
    let (report, requests) = counted(&dev, "DescribeTopicPartitions", &line);
    assert_eq!(report.matches("is completed.").count(), MANY);
    assert!(report.contains("no active reassignment of partition missing-0"), "{report}");
    assert!(requests < MANY / 2, "{requests}");
    dev.stop();
}
