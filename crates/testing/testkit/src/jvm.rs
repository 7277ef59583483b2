//! Builds commands for small JVMs that start quickly.

use crate::setup;
use anyhow::Result;
use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

/// A `java` command with `heap_mb` MB of heap. The caller adds the class or source file.
pub fn java(heap_mb: u32, class_path: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("java");
    command.args(setup::SHORT_LIVED).arg(format!("-Xmx{heap_mb}m")).arg("-cp").arg(class_path);
    command
}

/// Like [`java`], with Apache Kafka's jars followed by `others` on the class path.
pub fn java_with_kafka(heap_mb: u32, others: &[&Path]) -> Result<Command> {
    let jars = setup::kafka_jars()?.join("*");
    // The class data archive applies only if the class path starts as it did at creation.
    let mut command = java(heap_mb, std::env::join_paths([&[&*jars], others].concat())?);
    command.arg(format!("-XX:SharedArchiveFile={}", setup::kafka_classes()?.display()));
    Ok(command)
}
