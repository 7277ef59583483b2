//! `keld topic rename` of topics that have been in use. `KELD_TEST_RENAMES` is the number of
//! renames of each kind under a running producer.

use std::io::Write as _;
use std::process::{Command, Stdio};

use keld_testkit::setup;

use crate::link_offset_sync::wait_for;
use crate::record_search::{ok, refused, run};
use crate::{Dev, KELD, WITH_RIGHTS, free_port, text};

#[test]
fn a_trimmed_and_validated_topic_keeps_its_records_schemas_and_groups() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(dir.path());
    ok(&dev, "topic create orders -c max.message.bytes=5MB", "");
    ok(&dev, "produce orders -z zstd", "deleted\ndeleted\nolder than the schema\n");
    ok(&dev, "config set topic:orders keld.schema.validation=structure", "");
    let register = |kind: &str| {
        let fields = format!(r#"[{{"name":"id","type":"{kind}"}}]"#);
        let schema = format!(r#"{{"type":"record","name":"Order","fields":{fields}}}"#);
        ok(&dev, "schema register orders-value - --format avro", &schema);
    };
    register("int");
    ok(&dev, "produce orders --value-format avro", "{\"id\":1}\n");
    register("long");
    ok(&dev, "produce orders --value-format avro", "{\"id\":2}\n");
    ok(&dev, "group reset billing orders --to 4 --execute", "");
    ok(&dev, "topic trim orders --to 2 --execute", "");

    ok(&dev, "schema register taken-value - --format avro", "\"string\"");
    for line in ["topic rename orders taken", "topic rename orders taken --by-copy"] {
        assert!(refused(&dev, line).contains("taken-value already has other"), "{line}");
        assert!(!ok(&dev, "topic list", "").contains("taken"));
    }

    ok(&dev, "topic rename orders moved --allow-old-name", "");
    assert_eq!(ok(&dev, "consume moved -o beginning -e -f %o,", ""), "2,3,4,");
    assert!(!ok(&dev, "config get brokers", "").contains("orders"));
    assert!(refused(&dev, "topic rename orders moved --in-place").contains("renamed it already"));
    ok(&dev, "topic rename moved orders --in-place", "");

    ok(&dev, "topic rename orders purchases --by-copy", "");
    assert_eq!(ok(&dev, "consume purchases -o beginning -e -f %o,", ""), "0,1,2,");
    ok(&dev, "produce purchases --value-format avro", "{\"id\":3}\n");
    assert!(!run(&dev, &["produce", "purchases"], b"plain\n").status.success());
    let all = ok(&dev, "consume purchases -o beginning -e --value-format auto", "");
    assert_eq!(all, "older than the schema\n{\"id\":1}\n{\"id\":2}\n{\"id\":3}\n");
    assert_eq!(
        ok(&dev, "consume purchases -g billing -c 1 --value-format auto", ""),
        "{\"id\":2}\n"
    );
    assert!(ok(&dev, "config get topic:purchases", "").contains("5000000"));

    // `%S` is the length of the value as it is printed.
    let length = |format: &str| {
        ok(&dev, &format!("consume purchases -o 1 -c 1 --value-format {format} -f %S"), "")
    };
    assert_eq!([length("auto"), length("raw")], ["8", "6"]);

    // The old topic was deleted while it refused writes.
    ok(&dev, "topic undelete orders", "");
    ok(&dev, "produce orders --value-format avro", "{\"id\":4}\n");

    ok(&dev, "config set topic:orders max.message.bytes=0", "");
    assert!(!run(&dev, &["produce", "orders", "-Z"], b"\n").status.success());
    assert!(refused(&dev, "topic rename orders again").contains("an interrupted rename"));
}

#[test]
fn a_rename_moves_share_groups_and_reports_what_keeps_the_old_name() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start_with(dir.path(), &WITH_RIGHTS);
    ok(&dev, "topic create orders input -p 1", "");
    ok(&dev, "config set group:workers share.auto.offset.reset=earliest", "");
    ok(&dev, "produce orders", "done\n");
    ok(&dev, "consume orders --share workers -c 1", "");
    ok(&dev, "produce orders", "waiting\n");
    ok(&dev, "acl add anna read -t orders", "");
    // A pipe does not follow a topic that one of its transforms names.
    let feed = ["pipe", "create", "feed", "-c", "from=input", "-c", "to=rest"];
    let steps = ["-c", "step.1=route orders if .a == 1", "-c", "step.2=route dlq.jobs if .a == 2"];
    let created = run(&dev, &[&feed[..], &steps].concat(), b"");
    assert!(created.status.success(), "{}", text(&created.stderr));

    let error = refused(&dev, "topic rename orders purchases");
    assert!(error.contains("User:anna has other ACLs on purchases than on orders"), "{error}");
    assert!(error.contains("pipe feed still names orders"), "{error}");

    ok(&dev, "topic create dlq.jobs -p 1 -c errors.deadletterqueue.group.enable=true", "");
    ok(&dev, "config set group:workers errors.deadletterqueue.topic.name=dlq.jobs", "");
    let link = format!("link create west --from 127.0.0.1:{} --topics dlq.* --unseen", free_port());
    ok(&dev, &link, "");
    let error = refused(&dev, "topic rename dlq.jobs dlq.other");
    assert!(error.contains("group workers still sends dead letters to dlq.jobs"), "{error}");
    assert!(error.contains("pipe feed still names dlq.jobs"), "{error}");
    assert!(error.contains("link west creates dlq.jobs again"), "{error}");

    assert!(refused(&dev, "topic rename orders purchases --no-strict").contains("other ACLs"));
    let error = refused(&dev, "topic rename orders purchases --allow-other-acls");
    assert!(error.contains("pipe feed") && !error.contains("User:anna"), "{error}");

    let line = "topic rename orders purchases --allow-other-acls --no-strict";
    let output = run(&dev, &line.split(' ').collect::<Vec<_>>(), b"");
    let notes = text(&output.stderr);
    assert!(output.status.success() && notes.contains("warning: pipe feed"), "{notes}");
    assert_eq!(ok(&dev, "consume purchases --share workers -c 1", ""), "waiting\n");

    let forgotten = ["produce", "orders", "-X", "max.block.ms=500"];
    let output = run(&dev, &forgotten, b"lost\n");
    let errors = text(&output.stderr);
    assert!(!output.status.success() && errors.contains("may have been renamed"), "{errors}");
    assert!(!ok(&dev, "topic list", "").contains("orders"));
}

#[test]
fn a_tenants_rename_is_refused_only_if_a_hidden_group_would_lose_its_offsets() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start_with(dir.path(), &[WITH_RIGHTS[0], "allow.everyone.if.no.acl.found=true"]);
    let schema = dir.path().join("order.avsc");
    std::fs::write(&schema, "\"string\"").expect("written");
    ok(&dev, &format!("schema register typed-value {}", schema.display()), "");
    ok(&dev, "acl add ANONYMOUS read -t _schemas", "");
    ok(&dev, "topic create orders unread typed -p 1", "");
    ok(&dev, "produce orders", "first\n");
    ok(&dev, "group reset billing orders --to latest --execute", "");
    ok(&dev, "acl add anna read -g *", "");
    ok(&dev, "acl add ANONYMOUS cluster-action --cluster", "");

    let error = refused(&dev, "topic rename orders purchases --by-copy");
    assert!(error.contains("lose the offsets of 1 group that this user may not"), "{error}");
    assert!(refused(&dev, "topic rename orders purchases").contains("needs ALTER"));
    assert!(!ok(&dev, "topic list", "").contains("purchases"));

    let output =
        run(&dev, &["topic", "rename", "unread", "renamed", "--by-copy", "--no-strict"], b"");
    let notes = text(&output.stderr);
    assert!(output.status.success() && !notes.contains("may not describe"), "{notes}");
    ok(&dev, "topic rename orders purchases --allow-lost-offsets --no-strict", "");

    // This user may read the schemas, but not register them under the new name.
    let output =
        run(&dev, &["topic", "rename", "typed", "retyped", "--by-copy", "--no-strict"], b"");
    let notes = text(&output.stderr);
    assert!(output.status.success() && notes.contains("not authorized to register"), "{notes}");
}

#[test]
fn an_open_transaction_commits_behind_the_fence() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(dir.path());
    ok(&dev, "topic create orders -p 1", "");
    let mut producer = Command::new(KELD)
        .args(["produce", "orders", "--sync", "--transactional-id", "load", "-b", &dev.address])
        .stdin(Stdio::piped())
        .spawn()
        .expect("keld starts");
    let mut input = producer.stdin.take().expect("its input");
    input.write_all(b"in a transaction\n").expect("written");
    wait_for(&true, || ok(&dev, "topic describe orders --json", "").contains("\"end\": 1"));

    std::thread::scope(|scope| {
        scope.spawn(|| ok(&dev, "topic rename orders purchases --in-place", ""));
        wait_for(&true, || ok(&dev, "config get topic:orders --all", "").contains("being renamed"));
        let late = text(&run(&dev, &["produce", "orders"], b"late\n").stderr);
        drop(input);
        assert!(producer.wait().expect("its end").success());
        assert!(late.contains("being renamed from orders to purchases"), "{late}");
    });
    let committed = ok(&dev, "consume purchases -o beginning -e --read-committed", "");
    assert_eq!(committed, "in a transaction\n");
}

#[test]
fn no_acknowledged_record_is_lost_to_a_concurrent_rename() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let options = ["auto.create.topics.enable=false", "keld.topic.delete.grace.ms=0"];
    let dev = Dev::start_with(dir.path(), &options);
    let rounds = std::env::var("KELD_TEST_RENAMES").unwrap_or_else(|_| "3".to_owned());

    for mode in ["in-place", "copy"] {
        let status = Command::new(setup::python().expect("Python with confluent-kafka"))
            .arg("-B")
            .arg(setup::tests_directory().join("python/concurrent_rename.py"))
            .args([KELD, dev.address.as_str(), mode, rounds.as_str()])
            .status()
            .expect("Python runs");
        assert!(status.success(), "{mode}");
    }
}
