//! `kafka-dump-log`: prints the contents of a partition's files.
//!
//! It only reads the files, so it works next to a running node and on corrupt files. Corruption is
//! reported, not repaired.

mod control_records;
mod decoders;
mod entry;
mod indexes;
mod java_json;
mod json;
mod log_segment;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::options::{OptionSpec, Options, flag, maybe, value};
use keld_ops::command_error::{Failure, Outcome};
use keld_terminal::output::OutputFormat;
use keld_terminal::stdio::Terminal;

use decoders::RecordDecoder;
pub(super) use log_segment::BatchReader;

pub(super) const PURPOSE: &str = "This tool helps to parse a log file and dump its contents to \
    the console, useful for debugging a seemingly corrupt log segment.";

pub(super) const SPECS: &[OptionSpec] = &[
    value("files", "file,file", "REQUIRED: the files to dump."),
    flag("print-data-log", "Show records with keys and values."),
    flag("deep-iteration", "Show records; implied by --print-data-log."),
    flag("skip-record-metadata", "With --print-data-log: only keys and values."),
    flag("verify-index-only", "Check indexes without showing their entries."),
    flag("index-sanity-check", "Run the index check that a broker runs at startup."),
    value("max-message-size", "bytes", "Maximum batch size in bytes (default: 5242880)."),
    value("max-bytes", "bytes", "Maximum bytes to read from each log."),
    flag("cluster-metadata-decoder", "Decode records of __cluster_metadata."),
    flag("offsets-decoder", "Decode records of __consumer_offsets."),
    flag("transaction-log-decoder", "Decode records of __transaction_state."),
    flag("share-group-state-decoder", "Decode records of __share_group_state."),
    flag("remote-log-metadata-decoder", "Decode records of __remote_log_metadata."),
    maybe("key-decoder-class", "class", "Class name of one of Kafka's decoders, for keys."),
    maybe("value-decoder-class", "class", "Class name of one of Kafka's decoders, for values."),
];

/// Options that imply `--print-data-log`.
const DECODERS: [&str; 7] = [
    "cluster-metadata-decoder",
    "offsets-decoder",
    "transaction-log-decoder",
    "share-group-state-decoder",
    "remote-log-metadata-decoder",
    "key-decoder-class",
    "value-decoder-class",
];

/// The inconsistencies that `kafka-dump-log` finds in log and index files. They are printed at the
/// end of the dump.
#[derive(Default)]
struct Findings {
    /// Offset index entries that disagree with the log, by index file: the offset in the index and
    /// the offset in the log.
    mismatches: BTreeMap<PathBuf, Vec<(i64, i64)>>,
    /// Time index entries that disagree with the log, by index file: the timestamp in the index and
    /// the timestamp in the log.
    timestamps: BTreeMap<PathBuf, Vec<(i64, i64)>>,
    /// Time index entries that are out of order, by index file: the entry's timestamp and the
    /// previous entry's.
    disorder: BTreeMap<PathBuf, Vec<(i64, i64)>>,
    /// Time index entries whose offset is not in the log, by index file: the indexed offset and the
    /// last offset of the batch found instead.
    missing: BTreeMap<PathBuf, Vec<(i64, i64)>>,
    /// Non-consecutive offsets, by log file: an offset and the next one found.
    gaps: BTreeMap<PathBuf, Vec<(i64, i64)>>,
}

/// The options of `kafka-dump-log` that control what is checked and printed.
#[derive(Clone, Copy, Debug)]
struct DumpOptions {
    deep: bool,
    contents: bool,
    shown: RecordDecoder,
    skip_metadata: bool,
    verify_only: bool,
    sanity_only: bool,
    bytes_max: u64,
    form: OutputFormat,
}

pub(super) fn run(terminal: &mut Terminal, options: &Options) -> Outcome {
    let files = options.required("files")?;
    let contents =
        options.has("print-data-log") || DECODERS.iter().any(|decoder| options.has(decoder));
    let choice = DumpOptions {
        deep: contents || options.has("deep-iteration"),
        contents,
        shown: RecordDecoder::of(options)?,
        skip_metadata: options.has("skip-record-metadata"),
        verify_only: options.has("verify-index-only"),
        sanity_only: options.has("index-sanity-check"),
        bytes_max: options.number("max-bytes")?.unwrap_or(u64::MAX),
        form: OutputFormat::Table,
    };
    dump(terminal, files.split(','), choice)
}

/// Prints the contents of log segment files, including every record. It implements `keld log dump`.
pub fn dump_files(
    terminal: &mut Terminal,
    files: &[String],
    contents: bool,
    form: OutputFormat,
) -> Outcome {
    let choice = DumpOptions {
        deep: true,
        contents,
        shown: RecordDecoder::STRINGS,
        skip_metadata: false,
        verify_only: false,
        sanity_only: false,
        bytes_max: u64::MAX,
        form,
    };
    dump(terminal, files.iter().map(String::as_str), choice)
}

/// Whether `path` is a broker's copy of truncated records, which has the format of a segment.
fn is_truncated_records(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(".keld-truncated-"))
}

fn dump<'a>(
    terminal: &mut Terminal,
    files: impl Iterator<Item = &'a str>,
    choice: DumpOptions,
) -> Outcome {
    let is_json = matches!(choice.form, OutputFormat::Json);
    let mut findings = Findings::default();
    for file in files {
        if !is_json {
            terminal.line(format!("Dumping {file}"));
        }
        let path = Path::new(file);
        let extension = path.extension().and_then(|suffix| suffix.to_str());
        let outcome = match if is_truncated_records(path) { Some("log") } else { extension } {
            Some("log" | "checkpoint") if is_json => json::dump(terminal, path, choice),
            Some("log" | "checkpoint") => log_segment::dump(terminal, path, choice, &mut findings),
            Some("index") => indexes::offsets(terminal, path, choice, &mut findings),
            Some("timeindex") => indexes::times(terminal, path, choice, &mut findings),
            Some("snapshot") => indexes::producers(terminal, path, choice.form),
            Some("txnindex") => indexes::transactions(terminal, path, choice.form),
            _ => {
                terminal.error(format!("Ignoring unknown file {file}"));
                Ok(())
            }
        };
        outcome.map_err(|failure| failure.with_context(file))?;
    }
    findings.report(terminal);
    Ok(())
}

impl Findings {
    fn report(&self, terminal: &mut Terminal) {
        for (file, pairs) in &self.mismatches {
            terminal.error(format!("Mismatches in :{}", file.display()));
            for (index, log) in pairs.iter().rev() {
                terminal.error(format!("  Index offset: {index}, log offset: {log}"));
            }
        }
        for (file, pairs) in &self.timestamps {
            terminal.error(format!("Found timestamp mismatch in :{}", file.display()));
            for (index, log) in pairs {
                terminal.error(format!("  Index timestamp: {index}, log timestamp: {log}"));
            }
        }
        for (file, pairs) in &self.disorder {
            terminal.error(format!("Found out of order timestamp in :{}", file.display()));
            for (index, before) in pairs {
                terminal.error(format!(
                    "  Index timestamp: {index}, Previously indexed timestamp: {before}"
                ));
            }
        }
        for (file, pairs) in &self.missing {
            terminal.error(format!(
                "The following indexed offsets are not found in :{}",
                file.display()
            ));
            for (index, log) in pairs {
                terminal.error(format!("Indexed offset: {index}, found log offset: {log}"));
            }
        }
        for (file, pairs) in &self.gaps {
            terminal.error(format!("Non-consecutive offsets in {}", file.display()));
            for (offset, next) in pairs {
                terminal.error(format!("  {offset} is followed by {next}"));
            }
        }
    }
}

/// The base offset in a file's name.
fn base_offset(path: &Path) -> Result<i64, Failure> {
    let stem = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let digits = stem.split('.').next().unwrap_or_default();
    digits.parse().map_err(|_| {
        Failure::failed(format!("For input string: \"{digits}\""))
            .with_hint("the name of a segment file must be its base offset")
    })
}

/// The absolute path, which Kafka's tool uses when it reports inconsistencies.
fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_path_buf())
}

#[cfg(test)]
mod tests;
