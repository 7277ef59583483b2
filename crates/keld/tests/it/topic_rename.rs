//! `keld topic rename` of topics that have been in use.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::Dev;
use crate::record_search::{ok, refused, run};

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
    assert!(refused(&dev, "topic rename orders taken").contains("taken-value already has other"));
    assert!(!ok(&dev, "topic list", "").contains("taken"));

    ok(&dev, "topic rename orders purchases", "");
    ok(&dev, "produce purchases --value-format avro", "{\"id\":3}\n");
    assert!(!run(&dev, &["produce", "purchases"], b"plain\n").status.success());
    let all = ok(&dev, "consume purchases -o beginning -e --value-format auto", "");
    assert_eq!(all, "older than the schema\n{\"id\":1}\n{\"id\":2}\n{\"id\":3}\n");
    assert_eq!(
        ok(&dev, "consume purchases -g billing -c 1 --value-format auto", ""),
        "{\"id\":2}\n"
    );
    assert!(ok(&dev, "config get topic:purchases", "").contains("5000000"));

    // The old topic was deleted while it refused writes.
    ok(&dev, "topic undelete orders", "");
    ok(&dev, "produce orders --value-format avro", "{\"id\":4}\n");

    ok(&dev, "config set topic:orders max.message.bytes=0", "");
    assert!(!run(&dev, &["produce", "orders", "-Z"], b"\n").status.success());
    assert!(refused(&dev, "topic rename orders again").contains("an interrupted rename"));
}

#[test]
fn no_acknowledged_record_is_lost_to_a_concurrent_rename() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start_with(dir.path(), &["auto.create.topics.enable=false"]);
    for round in 0..5 {
        let topic = format!("old-{round}");
        ok(&dev, &format!("topic create {topic}"), "");
        let is_done = AtomicBool::new(false);
        let write = || {
            let timeouts = ["-X", "delivery.timeout.ms=1000", "-X", "request.timeout.ms=900"];
            let words = [&["produce", &topic, "-X", "max.block.ms=500"][..], &timeouts].concat();
            let mut acknowledged = 0;
            while !is_done.load(Ordering::Relaxed) {
                acknowledged += usize::from(run(&dev, &words, b"record\n").status.success());
            }
            acknowledged
        };

        let (acknowledged, is_renamed) = std::thread::scope(|scope| {
            let writer = scope.spawn(write);
            let renamed = run(&dev, &["topic", "rename", &topic, &format!("new-{round}")], b"");
            is_done.store(true, Ordering::Relaxed);
            (writer.join().expect("no panic"), renamed.status.success())
        });

        let name = if is_renamed { format!("new-{round}") } else { topic };
        ok(&dev, &format!("produce {name}"), "last\n");
        let records = ok(&dev, &format!("consume {name} -o beginning -e"), "");
        assert!(records.matches("record").count() >= acknowledged, "{acknowledged}: {records}");
    }
}
