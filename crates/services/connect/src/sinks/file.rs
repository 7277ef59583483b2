//! The `file` sink: writes each record exactly once as a line, with one file per partition.
//!
//! The file's length is committed with each offset, and before the first write to a file. After a
//! restart the file is truncated to that length. A file that was renamed by log rotation is
//! recreated.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use keld_env::{Disk, File, OpenMode};
use keld_pipes::{Item, Kind, Payload, Setting, SettingType};
use keld_types::TopicPartition;

use super::deletions::deletion;
use crate::connector_traits::{Batch, Sink, SinkContext, SinkFuture, SinkKind, WriteOutcome};
use crate::pipe_error::PipeError;
use crate::term_fence::TermFence;
use crate::worker_context::WorkerContext;

pub(crate) const SINK: SinkKind = SinkKind { kind: &KIND, open };

const KIND: Kind = Kind {
    name: "file",
    about: "Appends each value as a line to TOPIC-PARTITION.jsonl, exactly once.",
    settings: &[Setting {
        name: "folder",
        default: None,
        form: SettingType::Text,
        about: "the output directory, which must exist",
    }],
};

/// A claim lists the IDs of all earlier primaries.
const CLAIM_BYTES_MAX: u64 = 1 << 20;

struct FileSink {
    worker: WorkerContext,
    folder: PathBuf,
    fence: TermFence,
    /// The file with the term of the pipe's cluster, which matters if clusters share the folder.
    claim_path: PathBuf,
    /// Names this node in the notes. Another cluster's node of the same name has another term.
    writer: String,
    open: BTreeMap<TopicPartition, OutputFile>,
}

/// A file that the `file` sink has open, and the length in bytes at which the next write starts.
#[derive(Clone, Debug)]
struct OutputFile {
    path: PathBuf,
    file: Arc<dyn File>,
    length: u64,
}

fn open(ctx: SinkContext) -> SinkFuture {
    Box::pin(async move { Ok(Box::new(FileSink::new(ctx)?) as Box<dyn Sink>) })
}

/// Fails if the sink of `ctx` cannot or must not write its folder.
pub(crate) async fn probe(ctx: SinkContext) -> Result<(), PipeError> {
    FileSink::new(ctx)?.check_claim().await.map(drop)
}

impl FileSink {
    fn new(ctx: SinkContext) -> Result<Self, PipeError> {
        let folder = PathBuf::from(ctx.options.text("folder"));
        ctx.worker.folders.check_output(&folder)?;
        let fence = ctx.origins.fence.clone();
        let claim_path = folder.join(format!(".keld-term-{}", ctx.pipe.name));
        let writer = match fence.term.number {
            0 => ctx.worker.name.clone(),
            term => format!("{}t{term}", ctx.worker.name),
        };
        Ok(Self { worker: ctx.worker, folder, fence, claim_path, writer, open: BTreeMap::new() })
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Disk) -> io::Result<T> + Send + 'static,
    ) -> Result<T, PipeError> {
        let disk = Arc::clone(&self.worker.env.disk);
        let result = self.worker.env.block("write a sink's file", move || work(&*disk)).await;
        Ok(result.unwrap_or_else(|| Err(io::Error::other("internal error in the file sink")))?)
    }

    /// Fails if a successor has claimed the folder. Returns the stored claim, which may be empty.
    async fn check_claim(&self) -> Result<String, PipeError> {
        let path = self.claim_path.clone();
        let read = move |disk: &dyn Disk| match disk.read_file(&path, CLAIM_BYTES_MAX) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            read => read,
        };
        let found = String::from_utf8(self.on_disk(read).await?).unwrap_or_default();
        self.fence.check(&found, || format!("delete {}", self.claim_path.display())).await?;
        Ok(found)
    }

    async fn claim(&self) -> Result<(), PipeError> {
        let Some(claim) = self.fence.claim(&self.check_claim().await?) else { return Ok(()) };
        let path = self.claim_path.clone();
        self.on_disk(move |disk| disk.replace_file(&path, claim.as_bytes())).await
    }

    /// Applies `change` to the file of `partition`, and returns the note with its new length.
    async fn update(
        &mut self,
        partition: &TopicPartition,
        change: impl FnOnce(&dyn Disk, OutputFile) -> io::Result<OutputFile> + Send + 'static,
    ) -> Result<String, PipeError> {
        let file = self.open.get(partition).cloned().ok_or_else(|| {
            PipeError::unavailable(format!("partition {partition} is not assigned to this sink"))
        })?;
        let file = self.on_disk(move |disk| change(disk, file)).await?;

        let note = format!("{} {}", self.writer, file.length);
        self.open.insert(partition.clone(), file);
        Ok(note)
    }
}

impl Sink for FileSink {
    fn begin<'a>(
        &'a mut self,
        partition: &'a TopicPartition,
        note: &'a str,
    ) -> BoxFuture<'a, Result<(), PipeError>> {
        Box::pin(async move {
            let name = format!("{}-{}.jsonl", partition.topic, partition.partition);
            let path = self.folder.join(name);
            // A length committed by another node refers to that node's file.
            let own = note.rsplit_once(' ').filter(|(worker, _)| *worker == self.writer);
            let length = own.and_then(|(_, length)| length.parse::<u64>().ok());
            // The truncation would remove a successor's lines.
            self.claim().await?;
            let opened = self.on_disk(move |disk| cut(disk, path, length)).await?;
            self.open.insert(partition.clone(), opened);
            Ok(())
        })
    }

    fn undo_note<'a>(
        &'a mut self,
        partition: &'a TopicPartition,
    ) -> BoxFuture<'a, Result<Option<String>, PipeError>> {
        Box::pin(async move {
            self.claim().await?;
            self.update(partition, follow_rotation).await.map(Some)
        })
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<WriteOutcome, PipeError>> {
        Box::pin(async move {
            let mut text = Vec::new();
            for item in &batch.items {
                text.extend_from_slice(line(item).as_bytes());
                text.push(b'\n');
            }
            let note = self.update(&batch.partition, move |_, file| append(file, &text)).await?;
            Ok(WriteOutcome { note, ..WriteOutcome::default() })
        })
    }
}

/// Formats a record's value as one line of the output file. A value that contains line breaks is
/// encoded as JSON.
fn line(item: &Item) -> String {
    if let Some(deletion) = deletion(item) {
        return deletion.to_string();
    }
    let text = item.text();
    if !text.contains(['\n', '\r']) {
        return text.into_owned();
    }
    match &item.value {
        Payload::Bytes(bytes) => match serde_json::from_slice::<serde_json::Value>(bytes) {
            Ok(value) => value.to_string(),
            Err(_) => serde_json::Value::from(text).to_string(),
        },
        Payload::Nothing | Payload::Json(_) => text.into_owned(),
    }
}

/// Opens or creates an output file, and truncates it to `length`, its size at the last offset
/// commit, if that is known and the file is longer.
fn cut(disk: &dyn Disk, path: PathBuf, length: Option<u64>) -> io::Result<OutputFile> {
    let file = disk.open(&path, OpenMode::Create)?;
    let found = file.len()?;
    let length = length.unwrap_or(found);
    if length < found {
        file.truncate(length)?;
    }
    // A shorter file is a new one: the committed file was rotated away.
    Ok(OutputFile { path, file, length: length.min(found) })
}

fn follow_rotation(disk: &dyn Disk, mut held: OutputFile) -> io::Result<OutputFile> {
    if !is_at(&*held.file, &held.path) {
        held.file = disk.open(&held.path, OpenMode::Create)?;
        held.length = held.file.len()?;
    }
    Ok(held)
}

fn append(mut held: OutputFile, text: &[u8]) -> io::Result<OutputFile> {
    let written = held.file.write_all_at(&mut [IoSlice::new(text)], held.length);
    if let Err(error) = written.and_then(|()| held.file.sync_data()) {
        // Remove the partial write, which a shorter retry would not overwrite.
        held.file.truncate(held.length).ok();
        let text = format!("cannot write {}: {error}", held.path.display());
        return Err(io::Error::new(error.kind(), text));
    }
    held.length += text.len() as u64;
    Ok(held)
}

/// Whether `path` still refers to the open file.
fn is_at(file: &dyn File, path: &Path) -> bool {
    let Some(descriptor) = file.descriptor() else { return true };
    let id = |stat: rustix::fs::Stat| (stat.st_dev, stat.st_ino);
    let found = rustix::fs::stat(path).map(id);
    found.is_ok() && found.ok() == rustix::fs::fstat(descriptor.as_fd()).map(id).ok()
}

#[cfg(test)]
mod tests {
    use keld_env::os::OsDisk;

    use super::*;

    #[test]
    fn uncommitted_lines_are_truncated_and_rotated_files_are_recreated() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("a-0.jsonl");
        let read = |path: &Path| std::fs::read_to_string(path).expect("there");
        let held = cut(&OsDisk, path.clone(), None).expect("made");
        let held = append(held, b"one\n").expect("written");
        append(held.clone(), b"two\n").expect("written");
        // Simulate a crash before the second line was committed.
        let held = cut(&OsDisk, path.clone(), Some(held.length)).expect("opened");
        assert_eq!(read(&path), "one\n");
        let held = append(held, b"two\n").expect("written");
        let old = folder.path().join("a-0.jsonl.1");
        std::fs::rename(&path, &old).expect("renamed");
        let held = follow_rotation(&OsDisk, held).expect("recreated");
        let held = append(held, b"three\n").expect("written");
        assert_eq!(
            (read(&old), read(&path), held.length),
            ("one\ntwo\n".into(), "three\n".into(), 6)
        );
        let held = cut(&OsDisk, path.clone(), Some(100)).expect("opened");
        assert_eq!(held.length, 6, "the committed file was taken away");
    }

    #[test]
    fn each_value_is_one_line() {
        let of = |text: &'static str| {
            line(&Item { value: Payload::Bytes(text.into()), ..Item::default() })
        };
        assert_eq!(of("plain, \"quoted\""), "plain, \"quoted\"");
        assert_eq!(of("{\n \"a\": 1 }"), "{\"a\":1}");
        assert_eq!(of("two\nlines"), "\"two\\nlines\"");
        assert_eq!(line(&Item::default()), "null");
        let deleted = |key: &'static str| line(&Item { key: Some(key.into()), ..Item::default() });
        assert_eq!(deleted("7"), r#"{"__deleted":true,"__key":"7"}"#);
        assert_eq!(deleted("{\"id\":\n7}"), r#"{"__deleted":true,"__key":{"id":7}}"#);
    }
}
