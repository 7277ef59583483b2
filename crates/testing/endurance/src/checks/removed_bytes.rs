//! Rule 1 on disk: searches the brokers' files for the values of erased and purged records.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::model::Record;
use crate::rules::{self, RECORDS};
use crate::world::World;

/// The exit status of `grep` if it has read every file and found nothing.
const NO_MATCH: i32 = 1;

/// Waits until no journal and no replica of `topic`, live or deleted, has one of `records`. Other
/// topics are not searched, because a copy keeps its records.
pub(crate) fn require_absent<'a>(
    world: &World,
    topic: &str,
    records: impl Iterator<Item = &'a Record>,
) -> Result<()> {
    let values: Vec<String> = records.map(|it| format!("{{\"n\": {}, \n", it.number)).collect();
    let patterns = world.write_file("removed.txt", &values.concat())?;

    rules::require(RECORDS, || {
        let mut grep = Command::new("grep");
        grep.args(["-rlF", "-f", &patterns]).env("LC_ALL", "C");
        for node in world.cluster.ids() {
            for entry in fs::read_dir(world.cluster.node(node).log_dir())? {
                let entry = entry?;
                let name = entry.file_name().display().to_string();
                if entry.file_type()?.is_file() || name.starts_with(&format!("{topic}-")) {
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
