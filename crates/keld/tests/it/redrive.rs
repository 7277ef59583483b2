//! `keld group redrive` produces each dead-letter record once, also when runs overlap or fail.

use std::process::{Command, Stdio};

use crate::link_offset_sync::{produce, run, wait_for};
use crate::{Dev, KELD, keld, text};

const REDRIVE: &str = "group redrive workers --to-source";

fn broker(dir: &std::path::Path) -> Dev {
    let dev = Dev::start(dir);
    run(&dev, "topic create jobs -p 1");
    run(&dev, "topic create dlq.jobs -p 1 -c errors.deadletterqueue.group.enable=true");
    run(
        &dev,
        "config set group:workers share.auto.offset.reset=earliest \
         errors.deadletterqueue.topic.name=dlq.jobs errors.deadletterqueue.copy.record.enable=true",
    );
    dev
}

fn values(dev: &Dev, topic: &str) -> Vec<String> {
    let output = run(dev, &format!("consume {topic} -o beginning -e"));
    output.lines().map(str::to_owned).collect()
}

/// Produces `count` records to `topic`, and rejects them all as a share group consumer.
fn reject(dev: &Dev, topic: &str, count: usize) {
    let before = values(dev, "dlq.jobs").len();
    produce(dev, topic, 0..i64::try_from(count).expect("a small number"));
    let line = format!(
        "kafka-console-share-consumer --bootstrap-server {} --topic {topic} --group workers --reject \
         --max-messages {count}",
        dev.address
    );
    let output = keld(&line.split(' ').collect::<Vec<_>>());
    assert!(output.status.success(), "{}", text(&output.stderr));
    wait_for(&(before + count), || values(dev, "dlq.jobs").len());
}

#[test]
fn concurrent_runs_produce_each_record_once() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = broker(dir.path());
    reject(&dev, "jobs", 1200);
    let start = |_| {
        let mut command = Command::new(KELD);
        command.args(REDRIVE.split(' ')).args(["-b", &dev.address]).stdout(Stdio::null());
        command.spawn().expect("keld starts")
    };
    for mut child in [0, 1, 2].map(start) {
        assert!(child.wait().expect("its end").success());
    }
    assert_eq!(values(&dev, "jobs").len(), 2400);
}

#[test]
fn a_run_that_failed_halfway_is_completed_without_duplicates() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = broker(dir.path());
    run(&dev, "topic create mail -p 1");
    reject(&dev, "jobs", 3);
    reject(&dev, "mail", 1);
    let health = text(&keld(&["cluster", "health", "--json", "-b", &dev.address]).stdout);
    assert!(health.contains(&format!("`keld {REDRIVE}`")), "{health}");
    run(&dev, "config set topic:mail max.message.bytes=10");
    let words: Vec<&str> = REDRIVE.split(' ').chain(["-b", &dev.address]).collect();
    assert!(!keld(&words).status.success(), "`mail` refuses its record");
    assert_eq!(values(&dev, "jobs").len(), 6);

    run(&dev, "config set topic:mail max.message.bytes=100000");
    assert_eq!(run(&dev, REDRIVE), "republished 1 record to mail\n");
    assert_eq!(values(&dev, "jobs"), ["0", "1", "2", "0", "1", "2"]);
    assert_eq!(values(&dev, "mail"), ["0", "0"]);
}
