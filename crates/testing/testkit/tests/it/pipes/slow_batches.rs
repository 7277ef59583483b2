//! A pipe stays in its consumer group while it transforms a batch.

use super::mysql_fixture::eventually;
use super::{await_status, node, try_read};
use crate::transactions::commands::keld;

const RECORDS: usize = 1000;

/// With this many transforms, an unoptimized build needs longer for one batch than a session lasts.
const STEPS: usize = 15;

#[test]
fn a_batch_may_outlast_the_session_timeout() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = node(directory.path());
    let line = format!("{{\"a\":\"{}\"}}\n", "é x".repeat(150));
    keld(&node, &["topic", "create", "in", "--partitions", "1"], "").expect("created");
    keld(&node, &["produce", "in"], &line.repeat(RECORDS)).expect("produced");

    let steps: Vec<String> = (1..=STEPS).map(|it| format!("step.{it}=mask .a '[éx*]'")).collect();
    let mut settings = vec!["from=in", "to=out", "sink.batch=1000"];
    settings.extend(steps.iter().map(String::as_str));
    // Every mask after the first changes nothing, which is a warning.
    let mut create = vec!["pipe", "create", "slow", "--no-strict"];
    create.extend(settings.into_iter().flat_map(|setting| ["-c", setting]));
    keld(&node, &create, "").expect("created");

    eventually("the batch is committed", || {
        let count = try_read(&node, "out", "%o\n")?.len();
        (count == RECORDS).then_some(()).ok_or(format!("{count} records"))
    });
    await_status(&node, "slow", "running", "");
}
