//! Rule 1 on disk: searches files and objects for the values of erased and purged records.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::model::{Record, Topic};
use crate::rules::{self, RECORDS};
use crate::world::World;

/// The exit status of `grep` if it has read every file and found nothing.
const NO_MATCH: i32 = 1;

/// Waits until no journal and no replica of `topic`, live or deleted, has a record for which
/// `is_removed` holds, given its partition. A copy keeps its records, so other topics are not
/// searched, and the object store only if there is no copy.
pub(crate) fn require_absent(
    world: &World,
    name: &str,
    topic: &Topic,
    is_removed: impl Fn(usize, &Record) -> bool,
) -> Result<()> {
    let mut values = Vec::new();
    for (partition, log) in topic.partitions.iter().enumerate() {
        for Record { number, .. } in log.0.iter().filter(|record| is_removed(partition, record)) {
            values.push(format!("{{\"n\": {number}, \n{{\"n\":{number},\n"));
        }
    }
    let patterns = world.write_file("removed.txt", &values.concat())?;

    rules::require(RECORDS, || {
        let mut grep = Command::new("grep");
        grep.args(["-rlF", "-f", &patterns]).env("LC_ALL", "C");
        grep.args((!topic.is_duplicated).then(|| world.path("store")));
        for node in world.cluster.ids() {
            for entry in fs::read_dir(world.cluster.node(node).log_dir())? {
                let entry = entry?;
                let file = entry.file_name().display().to_string();
                if entry.file_type()?.is_file() || file.starts_with(&format!("{name}-")) {
                    grep.arg(entry.path());
                }
            }
        }

        let output = grep.output()?;
        let files = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        ensure!(output.status.code() == Some(NO_MATCH), "removed records are still in {files}");
        Ok(())
    })
}
