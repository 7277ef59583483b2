//! The ways in which a cluster link could lose or leak data, between two development brokers.

use std::path::{Path, PathBuf};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::link_offset_sync::{offset, produce, run, set_offset, wait_for};
use crate::link_promotion::{link_json, mirrored, refused, values};
use crate::record_search::ok;
use crate::{Dev, WITH_RIGHTS, keld, text};

#[track_caller]
fn wait_for_loss(mirror: &Dev, words: &str) {
    keld_testkit::eventually(words, || {
        let described = link_json(mirror, "describe west");
        if described["losses"].to_string().contains(words) { Ok(()) } else { Err(described) }
    });
}

/// The copies of truncated records of `orders-0` in the directory `data`.
fn saved_files(data: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(data.join("orders-0")).expect("the partition's directory");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    paths.filter(|path| path.to_string_lossy().contains(".keld-truncated-")).collect()
}

fn dump(file: &Path) -> String {
    let output = keld(&["log", "dump", "--print", &file.to_string_lossy()]);
    assert!(output.status.success(), "{}", text(&output.stderr));
    text(&output.stdout)
}

#[test]
fn failback_saves_all_that_it_truncates_and_leaves_the_cluster_healthy() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (first, second) = mirrored(dir.path(), &[]);
    run(&second, "link failover west");
    produce(&second, "orders", 1000..1010);
    // More than the 64 MiB that a follower keeps.
    let large = format!("{}\n", "x".repeat(900_000)).repeat(80);
    ok(&first, "produce orders -X compression.type=none", &format!("{large}only-here\n"));

    run(&first, &format!("link create home --from {} --topics orders", second.address));
    run(&first, "link failback home orders");
    wait_for(&json!(110), || link_json(&first, "describe home")["partitions"][0]["end"].clone());

    let files = saved_files(&dir.path().join("source"));
    let [file] = &files[..] else { panic!("{files:?}") };
    assert!(file.metadata().expect("the file").len() > 72_000_000);
    assert!(dump(file).trim_end().ends_with("only-here"));
    // The status also depends on this machine's free space.
    let health = text(&keld(&["cluster", "health", "-b", &first.address]).stdout);
    let finding = health.lines().find(|line| line.contains("failback truncated"));
    assert!(finding.is_some_and(|it| it.starts_with("note")), "{health}");
    assert!(!health.contains("truncated committed records"), "{health}");
    assert!(health.contains("orders-0 (offsets 100 to 180, kept in"), "{health}");
}

#[test]
fn failback_saves_a_log_that_ends_before_the_sources_start() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (first, second) = mirrored(dir.path(), &[]);
    run(&second, "link failover west");
    ok(&first, "produce orders", "only-here\n");
    produce(&second, "orders", 1000..1010);
    run(&second, "topic trim orders --to 105 --execute");

    run(&first, &format!("link create home --from {} --topics orders", second.address));
    run(&first, "link failback home orders");
    wait_for(&Vec::from_iter(1005..1010), || values(&first, "orders"));
    let files = saved_files(&dir.path().join("source"));
    assert!(files.iter().any(|file| dump(file).contains("only-here")), "{files:?}");
}

#[test]
fn a_log_that_is_empty_at_its_failback_gets_all_records_of_the_source() {
    // The source's log ends before the empty one, or after it.
    for end in [110, 130] {
        let dir = tempfile::tempdir().expect("temporary directory");
        let (first, second) = mirrored(dir.path(), &[]);
        run(&second, "link failover west");
        produce(&second, "orders", 100..end);
        produce(&first, "orders", 1000..1020);
        run(&first, "topic trim orders --to 120 --execute");
        first.stop();
        let first = Dev::start(&dir.path().join("source"));

        run(&first, &format!("link create home --from {} --topics orders", second.address));
        run(&first, "link failback home orders");
        wait_for(&true, || values(&first, "orders").ends_with(&Vec::from_iter(100..end)));
    }
}

#[test]
fn failback_saves_a_log_that_ends_at_the_sources_start() {
    // The source starts inside a batch, or between two.
    for batches in [&["1000\n1001\n"][..], &["1000\n", "1001\n"]] {
        let dir = tempfile::tempdir().expect("temporary directory");
        let (first, second) = mirrored(dir.path(), &[]);
        run(&second, "link failover west");
        ok(&first, "produce orders", "only-here\n");
        for batch in batches {
            ok(&second, "produce orders -X linger.ms=1000", batch);
        }
        run(&second, "topic trim orders --to 101 --execute");

        run(&first, &format!("link create home --from {} --topics orders", second.address));
        run(&first, "link failback home orders");
        wait_for(&vec![1001], || values(&first, "orders"));
        let files = saved_files(&dir.path().join("source"));
        assert!(files.iter().any(|file| dump(file).contains("only-here")), "{files:?}");
    }
}

#[test]
fn a_trim_after_a_failback_leaves_no_copy() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (first, second) = mirrored(dir.path(), &[]);
    run(&second, "link failover west");
    run(&first, &format!("link create home --from {} --topics orders", second.address));
    run(&first, "link failback home orders");
    let confirmed = || link_json(&first, "describe home")["partitions"][0]["confirmed"].clone();
    wait_for(&json!(true), confirmed);

    run(&second, "topic trim orders --to 100 --execute");
    wait_for(&vec![], || values(&first, "orders"));
    assert_eq!(saved_files(&dir.path().join("source")), [] as [PathBuf; 0]);
}

#[test]
fn a_failback_to_the_same_source_lowers_every_local_group_to_the_divergence() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (source, mirror) = mirrored(dir.path(), &[]);
    run(&mirror, "config set brokers keld.link.west.groups.exclude=excluded");
    run(&mirror, "link failover west");
    produce(&mirror, "orders", 1000..1020);
    set_offset(&mirror, "local", 115);
    set_offset(&mirror, "excluded", 110);
    set_offset(&mirror, "earlier", 50);
    produce(&source, "orders", 100..150);

    run(&mirror, "link failback west orders");
    wait_for(&Vec::from_iter(0..150), || values(&mirror, "orders"));
    let offsets = || ["local", "excluded", "earlier"].map(|group| offset(&mirror, group));
    wait_for(&[Some(100), Some(100), Some(50)], offsets);
    assert_eq!(saved_files(&dir.path().join("mirror")).len(), 1);
}

#[test]
fn a_failback_reports_keys_that_were_compacted_for_truncated_records() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (source, mirror) = mirrored(dir.path(), &[]);
    run(&source, "topic create owners -p 1 -c cleanup.policy=compact");
    ok(&source, "produce owners -K :", "anna:1\n");
    wait_for(&vec![1], || values(&mirror, "owners"));
    run(&mirror, "link failover west");
    ok(&mirror, "produce owners -K :", "anna:2\n");
    run(&mirror, "topic compact owners");
    ok(&source, "produce owners -K :", "bob:3\n");

    run(&mirror, "link failback west owners");
    wait_for_loss(&mirror, "owners-0 may lack keys");
    run(&mirror, "topic delete owners");
    wait_for(&vec![1, 3], || values(&mirror, "owners"));
}

#[test]
fn a_failover_after_an_abandoned_one_reuses_no_schema_id() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let [source, mirror] = ["source", "mirror"].map(|name| Dev::start(&dir.path().join(name)));
    let register = |dev: &Dev, name: &str| {
        let schema = format!(r#"{{"type":"record","name":"{name}","fields":[]}}"#);
        ok(dev, &format!("schema register {name} - --format avro"), &schema);
        let stored = run(dev, &format!("schema get {name} -o json"));
        serde_json::from_str::<Value>(&stored).expect("JSON")["id"].as_i64().expect("an ID")
    };
    let subjects = || text(&keld(&["schema", "list", "-b", &mirror.address]).stdout);
    register(&source, "first");
    run(&mirror, &format!("link create west --from {}", source.address));
    wait_for(&true, || subjects().contains("first"));
    run(&mirror, "link failover west");
    let abandoned = ["second", "third"].map(|name| register(&mirror, name));

    register(&source, "fourth");
    run(&mirror, "link failback west _schemas");
    wait_for(&true, || subjects().contains("fourth"));
    run(&mirror, "link failover west");
    assert!(register(&mirror, "fifth") > abandoned[1], "{abandoned:?}");
}

#[test]
fn records_that_expired_unread_block_promote_until_the_loss_is_accepted() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (source, mirror) = mirrored(dir.path(), &[]);
    // An application trims such a topic as soon as it has read it.
    run(&source, "topic create order-repartition -p 1 -c retention.ms=-1");
    produce(&source, "order-repartition", 0..100);
    wait_for(&100, || values(&mirror, "order-repartition").len());
    run(&mirror, "link pause west");
    for topic in ["orders", "order-repartition"] {
        produce(&source, topic, 100..110);
        produce(&source, topic, 110..120);
        run(&source, &format!("topic trim {topic} --to 110 --execute"));
    }
    run(&mirror, "link resume west");
    wait_for(&Vec::from_iter(110..120), || values(&mirror, "orders"));

    mirror.stop();
    let mirror = Dev::start(&dir.path().join("mirror"));
    let error = refused(&mirror, "link promote west");
    assert!(error.contains("orders-0 never got offsets 100 to 109"), "{error}");
    assert!(
        error.contains("--accept-loss") && !error.contains("order-repartition-0 never"),
        "{error}"
    );
    run(&mirror, "link promote west --accept-loss");
    assert!(!run(&mirror, "config get topic:orders --all").contains("expired:"));
}

#[test]
fn a_mirror_that_may_have_missed_a_tombstone_is_reported_until_it_is_copied_again() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (source, mirror) = mirrored(dir.path(), &[]);
    let topics = [("owners", "1"), ("origins", "1"), ("offers", "86400000")];
    let keys = |dev: &Dev, topic: &str| {
        text(
            &keld(&["consume", topic, "-o", "beginning", "-e", "-f", "%k ", "-b", &dev.address])
                .stdout,
        )
    };
    for (topic, retention) in topics {
        let configs = format!("-c cleanup.policy=compact -c delete.retention.ms={retention}");
        run(&source, &format!("topic create {topic} -p 1 {configs}"));
        ok(&source, &format!("produce {topic} -K :"), "anna:1\n");
    }
    topics.iter().for_each(|(topic, _)| wait_for(&"anna ".to_owned(), || keys(&mirror, topic)));

    run(&mirror, "link pause west");
    for (topic, _) in topics {
        ok(&source, &format!("produce {topic} -K : -Z"), "anna:\nbob:1\n");
        ok(&source, &format!("produce {topic} -K :"), "bob:2\n");
        run(&source, &format!("topic compact {topic}"));
    }
    run(&mirror, "link resume west");
    wait_for_loss(&mirror, "owners-0 may keep deleted keys");
    wait_for_loss(&mirror, "origins-0 may keep deleted keys");
    topics.iter().for_each(|(topic, _)| wait_for(&true, || keys(&mirror, topic).contains("bob")));
    assert!(!link_json(&mirror, "describe west")["losses"].to_string().contains("offers"));

    run(&mirror, "config unset topic:origins keld.mirror.losses");
    run(&source, "config set topic:owners delete.retention.ms=86400000");
    run(&mirror, "topic delete owners");
    wait_for(&keys(&source, "owners"), || keys(&mirror, "owners"));
    assert_eq!(link_json(&mirror, "describe west")["losses"], json!([]));
}

#[test]
fn promote_fails_for_a_moved_group_that_has_since_committed_at_the_source() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (source, mirror) = mirrored(dir.path(), &[]);
    for group in ["tested", "moved"] {
        set_offset(&source, group, 40);
    }
    for group in ["tested", "moved"] {
        wait_for(&Some(40), || offset(&mirror, group));
        run(&mirror, &format!("consume orders -g {group} -c 5"));
        run(&mirror, &format!("consume orders -g {group} -e"));
    }
    set_offset(&source, "tested", 60);

    let error = refused(&mirror, "link promote west");
    assert!(error.contains("group tested") && error.contains("60 there, 100 here"), "{error}");
    assert!(!error.contains("group moved"), "{error}");
    run(&mirror, "group delete tested");
    run(&mirror, "link promote west");
    assert_eq!((offset(&mirror, "tested"), offset(&mirror, "moved")), (Some(60), Some(100)));
}

#[test]
fn promote_fails_if_the_source_may_hide_groups_unless_they_are_named() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (source, mirror) =
        mirrored(dir.path(), &[WITH_RIGHTS[0], "allow.everyone.if.no.acl.found=true"]);
    // An ACL for another user closes a resource to everyone else.
    run(&source, "acl add auditor describe -g accounts");
    run(&source, "acl add auditor describe --cluster");
    set_offset(&source, "shipping", 5);

    let error = refused(&mirror, "link promote west");
    assert!(error.contains("the source hides the groups"), "{error}");
    run(&mirror, "config set brokers keld.link.west.groups=shipping,accounts");
    let unsynced = || link_json(&mirror, "describe west")["unsynced_groups"][0]["group"].clone();
    wait_for(&json!("accounts"), unsynced);
    run(&mirror, "config set brokers keld.link.west.groups=shipping");
    run(&mirror, "link promote west");
    assert_eq!(offset(&mirror, "shipping"), Some(5));
}

#[test]
fn promote_fails_for_a_former_mirror_that_lacks_the_sources_later_records() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (source, mirror) = mirrored(dir.path(), &[]);
    run(&source, "topic create offers -p 1");
    produce(&source, "offers", 0..5);
    wait_for(&5, || values(&mirror, "offers").len());
    run(&mirror, "config unset topic:orders keld.mirror.link");
    produce(&mirror, "orders", 1000..1050);
    produce(&source, "orders", 100..103);

    let error = refused(&mirror, "link promote west");
    let lack = "orders-0 is no longer mirrored, and lacks the source's offsets 100 to 102";
    assert!(error.contains(lack), "{error}");
    run(&mirror, "link promote west offers");
}

#[test]
fn a_mirror_does_not_exist_before_the_sources_denial_applies() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let [source, mirror] =
        ["source", "mirror"].map(|name| Dev::start_with(&dir.path().join(name), &WITH_RIGHTS));
    run(&source, "topic create orders offers -p 1");
    run(&source, "acl add eve read -t orders --deny");
    run(&source, "acl add mallory read -t offers --deny");
    run(&mirror, "acl add eve read -t *");

    run(&mirror, &format!("link create west --from {} --topics o*", source.address));
    let topics = link_json(&mirror, "describe west")["topics"].clone();
    assert_eq!(
        (&topics[0]["state"], &topics[1]["state"]),
        (&json!("mirrored"), &json!("not mirrored"))
    );
    assert!(topics[1]["what"].to_string().contains("the source denies User:eve"), "{topics}");

    run(&mirror, "config set brokers keld.link.west.acls=User:*");
    wait_for(&true, || run(&mirror, "topic list").contains("orders"));
    mirror.stop();
    let segment = dir.path().join("mirror/__cluster_metadata-0/00000000000000000000.log");
    let metadata = std::fs::read(segment).expect("the metadata log");
    let find =
        |text: &[u8], from| (from..metadata.len()).find(|at| metadata[*at..].starts_with(text));
    let first_mention = find(b"orders", 0).expect("the topic's name");
    let principal = find(b"User:eve", first_mention).expect("the denial");
    assert!(principal < first_mention + 16, "the first record with the name is the ACL");
}

#[test]
fn a_failover_does_not_report_zero_records_of_loss_while_the_source_is_silent() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (source, mirror) = mirrored(dir.path(), &[]);
    let missing = || link_json(&mirror, "failover west --dry-run")[0]["missing_records"].clone();
    wait_for(&json!(0), missing);

    // A frozen source closes no connection, as after a network cut.
    let id = i32::try_from(source.child.id()).ok().and_then(Pid::from_raw).expect("an id");
    kill_process(id, Signal::STOP).expect("the signal is sent");
    assert_eq!(missing(), Value::Null);
}
