//! JVMs as tests want them: small, and quick to start.

use crate::setup;
use anyhow::Result;
use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

/// A JVM with so many MB of heap; a class or a source file is still to be named.
pub fn java(heap_mb: u32, class_path: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("java");
    command.args(setup::SHORT_LIVED).arg(format!("-Xmx{heap_mb}m")).arg("-cp").arg(class_path);
    command
}

/// The same with Apache Kafka's jars, and these entries of the class path behind them.
pub fn java_with_kafka(heap_mb: u32, others: &[&Path]) -> Result<Command> {
    let jars = setup::kafka_jars()?.join("*");
    // Classes that were kept count only where the path begins as it did then.
    let mut command = java(heap_mb, std::env::join_paths([&[&*jars], others].concat())?);
    command.arg(format!("-XX:SharedArchiveFile={}", setup::kafka_classes()?.display()));
    Ok(command)
}
