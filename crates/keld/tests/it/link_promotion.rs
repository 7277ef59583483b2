//! Promotion, failover and failback of cluster links, between two development brokers.

use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::link_offset_sync::{produce, run, wait_for};
use crate::{Dev, KELD, keld, text};

/// Runs the `keld` command `line`, which must fail, and returns its standard error.
#[track_caller]
pub(crate) fn refused(dev: &Dev, line: &str) -> String {
    let words: Vec<&str> = line.split(' ').chain(["-b", &dev.address]).collect();
    let output = keld(&words);
    assert!(!output.status.success(), "{line}\n{}", text(&output.stdout));
    text(&output.stderr)
}

pub(crate) fn link_json(dev: &Dev, words: &str) -> Value {
    serde_json::from_str(&run(dev, &format!("link {words} -o json"))).expect("JSON")
}

pub(crate) fn values(dev: &Dev, topic: &str) -> Vec<i64> {
    let output = keld(&["consume", topic, "-o", "beginning", "-e", "-b", &dev.address]);
    let mut values: Vec<i64> = text(&output.stdout).lines().flat_map(str::parse).collect();
    values.sort_unstable();
    values
}

/// Starts a source broker with the records 0 to 99 in `orders`, and a second broker that has
/// mirrored them through the cluster link `west`.
pub(crate) fn mirrored(dir: &std::path::Path, source_options: &[&str]) -> (Dev, Dev) {
    let source = Dev::start_with(&dir.join("source"), source_options);
    run(&source, "topic create orders -p 1");
    produce(&source, "orders", 0..100);
    let mirror = Dev::start(&dir.join("mirror"));
    run(&mirror, &format!("link create west --from {} --topics o*", source.address));
    wait_for(&json!(0), || link_json(&mirror, "describe west")["behind_records"].clone());
    (source, mirror)
}

#[test]
fn promote_includes_partitions_and_topics_that_were_just_added_at_the_source() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (source, mirror) = mirrored(dir.path(), &[]);
    run(&mirror, "link pause west");
    run(&source, "topic grow orders -p 3");
    run(&source, "topic create offers -p 1");
    (100..112).for_each(|value| produce(&source, "orders", value..value + 1));
    produce(&source, "offers", 0..5);

    let verified = refused(&mirror, "link verify west");
    assert!(verified.contains("partition count 1 here, 3 at the source"), "{verified}");
    let waited = refused(&mirror, "link promote west --timeout 1");
    assert!(waited.contains("waiting for the link: it is paused"), "{waited}");

    run(&mirror, "link resume west");
    let promoted = link_json(&mirror, "promote west");
    assert_eq!(
        (&promoted[0]["topic"], &promoted[1]["topic"]),
        (&json!("offers"), &json!("orders"))
    );
    assert_eq!(values(&mirror, "orders"), Vec::from_iter(0..112));
    assert_eq!(values(&mirror, "offers"), Vec::from_iter(0..5));
    run(&mirror, "consume orders -p 2 -o beginning -e");
}

#[test]
fn promote_names_a_topic_that_cannot_complete_and_changes_nothing() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (source, mirror) = mirrored(dir.path(), &[]);
    run(&source, "topic delete orders");
    run(&source, "topic create orders -p 1 -c retention.ms=1000");
    let problem = || link_json(&mirror, "describe west")["topics"][0]["what"].to_string();
    wait_for(&true, || problem().contains("delete the mirror to follow the new topic"));

    let waited = refused(&mirror, "link promote west --timeout 1");
    assert!(waited.contains("waiting for topic orders: deleted and recreated"), "{waited}");
    assert_eq!(link_json(&mirror, "describe west")["topics"][0]["partitions"], 1);
    assert_eq!(setting(&mirror, "retention.ms"), "604800000", "not the new topic's");
}

#[test]
fn a_topic_whose_name_is_in_use_blocks_verify_and_promote_but_a_promoted_one_does_not() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (source, mirror) = mirrored(dir.path(), &["message.max.bytes=5000000"]);
    run(&mirror, "topic create offers");
    run(&source, "topic create offers");
    let describe = || link_json(&mirror, "describe west");
    wait_for(&json!("not mirrored"), || describe()["topics"][0]["state"].clone());

    assert_eq!(describe()["behind_records"], Value::Null);
    for line in ["link verify west", "link promote west --timeout 1"] {
        let refusal = refused(&mirror, line);
        assert!(refusal.contains("offers: a writable topic of this cluster has"), "{refusal}");
    }
    assert!(refused(&mirror, "link verify west orders offers").contains("offers is not a mirror"));

    run(&mirror, "topic delete offers");
    wait_for(&json!(0), || describe()["behind_records"].clone());
    run(&mirror, "link promote west orders");
    run(&mirror, "link promote west");
    assert_eq!(setting(&mirror, "max.message.bytes"), "5000000");
}

#[test]
fn promote_waits_for_an_open_transaction_instead_of_aborting_it() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (source, mirror) = mirrored(dir.path(), &[]);
    let mut producer = Command::new(KELD);
    producer.args(["produce", "orders", "--transactional-id", "till", "-b", &source.address]);
    let mut producer = producer.stdin(Stdio::piped()).spawn().expect("keld produce starts");
    let mut input = producer.stdin.take().expect("its input");
    input.write_all(b"100\n").expect("written");
    let uncommitted = "consume orders -o beginning -e -X isolation.level=read_uncommitted";
    wait_for(&101, || crate::record_search::ok(&mirror, uncommitted, "").lines().count());
    let waited = refused(&mirror, "link promote west --timeout 1");
    assert!(waited.contains("the transaction that began at offset 100 is still open"), "{waited}");
    let warnings =
        text(&keld(&["link", "failover", "west", "--dry-run", "-b", &mirror.address]).stderr);
    assert!(
        warnings.contains("orders-0: the transactions that are open from offset 100"),
        "{warnings}"
    );

    drop(input);
    assert!(producer.wait().expect("its end").success());
    run(&mirror, "link promote west");
    assert!(run(&mirror, "consume orders -o beginning -e --read-committed").ends_with("\n100\n"));
}

/// Returns the effective value of the config `name` of the topic `orders`.
fn setting(dev: &Dev, name: &str) -> String {
    let words = ["kafka-configs", "--describe", "--all", "--topic", "orders", "--bootstrap-server"];
    let described = text(&keld(&[&words[..], &[&dev.address]].concat()).stdout);
    let prefix = format!("{name}=");
    let value = described.split_whitespace().find_map(|word| word.strip_prefix(&prefix));
    value.unwrap_or_default().to_owned()
}

#[test]
fn a_mirror_gets_the_retention_that_the_sources_brokers_set() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let defaults = ["log.retention.hours=-1", "log.cleaner.min.compaction.lag.ms=5000"];
    let (source, mirror) = mirrored(dir.path(), &defaults);
    assert_eq!(setting(&mirror, "retention.ms"), "-1");
    assert_eq!(setting(&mirror, "min.compaction.lag.ms"), "5000");

    // Neither a default of this cluster nor a late change at the source shortens it.
    run(&mirror, "config set brokers log.retention.bytes=1 log.cleanup.policy=compact");
    run(&source, "config set brokers log.cleaner.delete.retention.ms=999999999");
    run(&mirror, "link promote west");
    assert_eq!(setting(&mirror, "retention.bytes"), "-1");
    assert_eq!(setting(&mirror, "cleanup.policy"), "delete");
    assert_eq!(setting(&mirror, "delete.retention.ms"), "999999999");
}

#[track_caller]
fn assert_lag_is_unknown(mirror: &Dev) {
    let described = link_json(mirror, "describe west");
    let (listed, dry_run) =
        (link_json(mirror, "list"), link_json(mirror, "failover west --dry-run"));
    for row in [&described, &described["topics"][0], &listed[0]] {
        assert!(row["behind_records"].is_null() && row["behind_s"].is_null(), "{row}");
    }
    assert_eq!(dry_run, json!([{ "topic": "orders", "missing_records": null, "missing_s": null }]));
    assert!(run(mirror, "link describe west").contains("an unknown number of records"));
    let metrics = mirror.get("/metrics");
    assert!(
        metrics.contains("keld_mirror_lag_seconds{link=\"west\",topic=\"orders\"} inf"),
        "{metrics}"
    );
    assert!(!metrics.contains("keld_mirror_lag_records{"), "{metrics}");
}

#[test]
fn lag_is_unknown_while_paused_and_after_a_restart_without_the_source() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (source, mirror) = mirrored(dir.path(), &[]);
    assert!(
        mirror
            .get("/metrics")
            .contains("keld_mirror_lag_records{link=\"west\",topic=\"orders\"} 0")
    );
    run(&mirror, "link pause west");
    produce(&source, "orders", 100..900);
    wait_for(&json!("paused"), || link_json(&mirror, "describe west")["state"].clone());
    assert_lag_is_unknown(&mirror);

    source.stop();
    run(&mirror, "link resume west");
    mirror.stop();
    let mirror = Dev::start(&dir.path().join("mirror"));
    assert_lag_is_unknown(&mirror);
    assert_ne!(link_json(&mirror, "describe west")["state"], "active");
}

#[test]
fn failback_refuses_an_unrelated_topic_and_the_link_does_not_follow_one() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let [source, own] = ["source", "own"].map(|name| Dev::start(&dir.path().join(name)));
    // The local log is shorter than the source's, as long, and longer.
    let topics = [("shorter", 20), ("equal", 30), ("longer", 40)];
    for (topic, count) in topics {
        run(&source, &format!("topic create {topic} -p 1"));
        produce(&source, topic, 1000..1030);
        run(&own, &format!("topic create {topic} -p 1"));
        produce(&own, topic, 0..count);
    }
    run(&own, &format!("link create home --from {}", source.address));
    run(&own, "link pause home");
    let error = refused(&own, "link failback home equal");
    assert!(error.contains("cannot be compared with the source"), "{error}");
    run(&own, "link resume home");
    for (topic, _) in topics {
        let error = refused(&own, &format!("link failback home {topic}"));
        assert!(error.contains("different histories"), "{error}");
        // Any tool can set the option, so the broker checks too.
        run(&own, &format!("config set topic:{topic} keld.mirror.link=home"));
    }
    let conflicts = || link_json(&own, "describe home")["topics"].to_string();
    wait_for(&3, || conflicts().matches("different histories").count());
    assert!(link_json(&own, "describe home")["behind_records"].is_null());
    for (topic, count) in topics {
        assert_eq!(values(&own, topic), Vec::from_iter(0..count));
    }
}

#[test]
fn a_source_that_was_restored_and_written_to_again_is_not_mixed_into_the_mirror() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (source, mirror) = mirrored(dir.path(), &[]);
    let (data, backup) = (dir.path().join("source"), dir.path().join("backup"));
    let restart = |source: Dev, meanwhile: &dyn Fn()| {
        run(&mirror, "link pause west");
        source.stop();
        meanwhile();
        let source = Dev::start(&data);
        run(
            &mirror,
            &format!("config set brokers keld.link.west.bootstrap.servers={}", source.address),
        );
        source
    };
    let source = restart(source, &|| {
        assert!(
            Command::new("cp").arg("-a").args([&data, &backup]).status().expect("cp").success()
        );
    });
    produce(&source, "orders", 100..110);
    run(&mirror, "link resume west");
    wait_for(&110, || values(&mirror, "orders").len());

    // The restored source reaches the same leader epoch, and writes other records at offset 100.
    let source = restart(source, &|| {
        fs::remove_dir_all(&data).expect("removed");
        fs::rename(&backup, &data).expect("restored");
    });
    produce(&source, "orders", 5000..5020);
    run(&mirror, "link resume west");
    wait_for(&true, || {
        link_json(&mirror, "describe west").to_string().contains("different histories")
    });
    assert_eq!(values(&mirror, "orders"), Vec::from_iter(0..110));
}

#[test]
fn an_erasure_reaches_or_names_promoted_mirrors() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (source, mirror) = mirrored(dir.path(), &[]);
    run(&mirror, "link promote west");
    run(&source, "topic rename orders sales --in-place");
    run(&mirror, &format!("link create east --from {} --topics sales", source.address));
    wait_for(&100, || values(&mirror, "sales").len());
    run(&mirror, "link promote east");

    let preview = run(&mirror, "topic erase sales --where value=7 -o json");
    assert!(preview.contains("the records of sales after a copy"), "{preview}");

    // The source remembers both mirrors across a restart, until the user says that they are gone.
    mirror.stop();
    source.stop();
    let source = Dev::start(&dir.path().join("source"));
    let erase = "topic erase sales --key 7 --execute --no-strict";
    assert!(refused(&source, erase).contains("link:west"));
    run(&source, &format!("{erase} --forget-mirror west --confirm-copy link:east"));
    run(&source, "topic delete sales");
    let error = refused(&source, "topic delete sales --purge");
    assert!(error.contains("link:east") && !error.contains("link:west"), "{error}");
}
