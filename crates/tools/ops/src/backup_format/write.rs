//! Creates an archive or appends to one.

use std::fs::{File, OpenOptions};
use std::io::{self, BufWriter, Seek, SeekFrom, Write};
use std::path::Path;

use keld_env::os::PageCacheEvictor;
use keld_record::{RecordBatch, crc32c_of_parts};

use super::read::{Contents, survey_heads};
use super::{HEAD, Head, Kind, SavedTopic};

/// The size in bytes of the buffer for writing a topic archive file.
const BUFFER_BYTES: usize = 1 << 20;

/// Appends checksummed frames of records and metadata to a topic archive file.
#[derive(Debug)]
pub(crate) struct Writer {
    file: BufWriter<File>,
    /// The byte position in the archive file at which the next frame will be written.
    at: u64,
    passing: PageCacheEvictor,
}

impl Writer {
    /// Opens a topic archive file for appending, and summarizes what it already contains. An
    /// incomplete last frame is truncated.
    pub(crate) fn open(path: &Path) -> io::Result<(Self, Contents)> {
        let mut file =
            OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)?;
        let contents = survey_heads(&mut file)?;
        if let Some(damage) = contents.damages.first()
            && !damage.is_cut
        {
            return Err(io::Error::other(format!(
                "{damage}: save to another file, and keep this one for the records that it has"
            )));
        }
        let metadata = file.metadata()?;
        if metadata.is_file() && metadata.len() > contents.whole {
            file.set_len(contents.whole)?;
        }
        if metadata.is_file() {
            file.seek(SeekFrom::Start(contents.whole))?;
        }
        let file = BufWriter::with_capacity(BUFFER_BYTES, file);
        Ok((Self { file, at: contents.whole, passing: PageCacheEvictor::default() }, contents))
    }

    pub(crate) fn topic(&mut self, topic: &SavedTopic) -> io::Result<()> {
        let text = topic.to_json().to_string();
        let head = Head {
            kind: Kind::Topic,
            partition: 0,
            first: 0,
            next: 0,
            records: 0,
            length: 0,
            sum: 0,
        };
        self.frame(head, &[text.as_bytes()])
    }

    /// Writes consecutive record batches of a partition to the archive file. `next` is the offset
    /// at which a later backup of the partition resumes.
    pub(crate) fn records(
        &mut self,
        partition: i32,
        batches: &[RecordBatch],
        next: i64,
    ) -> io::Result<()> {
        let first = batches.first().map_or(next, |batch| batch.header().base_offset.get());
        let counts = batches.iter().map(|batch| batch.header().record_count);
        let records = counts.filter_map(|count| u32::try_from(count).ok()).sum();
        let head = Head { kind: Kind::Records, partition, first, next, records, length: 0, sum: 0 };
        let parts: Vec<&[u8]> = batches.iter().map(|batch| &**batch.bytes()).collect();
        self.frame(head, &parts)
    }

    /// Writes the marker for a completed backup run, and syncs the archive file to disk.
    pub(crate) fn end(&mut self) -> io::Result<()> {
        let head = Head {
            kind: Kind::End,
            partition: 0,
            first: 0,
            next: 0,
            records: 0,
            length: 0,
            sum: 0,
        };
        self.frame(head, &[])?;
        self.sync()
    }

    pub(crate) fn sync(&mut self) -> io::Result<()> {
        self.file.flush()?;
        let file = self.file.get_ref();
        if file.metadata()?.is_file() { file.sync_all() } else { Ok(()) }
    }

    fn frame(&mut self, head: Head, parts: &[&[u8]]) -> io::Result<()> {
        let length: usize = parts.iter().map(|part| part.len()).sum();
        let length = u32::try_from(length)
            .map_err(|_| io::Error::other(format!("a batch of {length} bytes is too large")))?;
        let head = Head { length, sum: crc32c_of_parts(parts), ..head };
        self.file.write_all(&head.encode())?;
        parts.iter().try_for_each(|part| self.file.write_all(part))?;
        self.at += HEAD as u64 + u64::from(length);
        self.passing.passed(self.file.get_ref(), self.at);
        Ok(())
    }
}
