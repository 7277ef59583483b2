//! The floor's only topic: one segment file per partition, and the journal.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, ensure};

use super::journal::Journal;

/// The topic config that acknowledges from the page cache, without the journal.
pub(crate) const UNSYNCED: (&str, &str) = (MODE, "unsynced");

/// The topic config that collects a partition's batches, and appends them after their acks.
pub(crate) const BUFFERED: (&str, &str) = (MODE, "buffered");

pub(super) const MODE: &str = "floor.mode";

/// A buffered partition is written once it has collected this much.
const BUFFER_BYTES: usize = 256 << 10;

pub(super) struct Storage {
    directory: PathBuf,
    journal: Journal,
    topic: String,
    mode: Mode,
    /// Empty if there is no topic.
    partitions: Vec<Partition>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Mode {
    Journaled,
    Buffered,
    Unsynced,
}

struct Partition {
    segment: Arc<File>,
    /// The batches that are not in the segment yet.
    buffer: Vec<u8>,
    next_offset: i64,
}

impl Storage {
    pub(super) fn create(directory: PathBuf, journal_half_bytes: usize) -> anyhow::Result<Self> {
        fs::create_dir_all(&directory)?;
        let journal = Journal::create(&directory.join("journal"), journal_half_bytes)?;
        let mode = Mode::Journaled;
        Ok(Self { directory, journal, topic: String::new(), mode, partitions: Vec::new() })
    }

    /// The name of the topic and its number of partitions.
    pub(super) fn topic(&self) -> Option<(&str, usize)> {
        (!self.partitions.is_empty()).then_some((&self.topic, self.partitions.len()))
    }

    /// `mode` is the value of the topic config [`MODE`].
    pub(super) fn create_topic(
        &mut self,
        name: &str,
        partitions: i32,
        mode: Option<&str>,
    ) -> anyhow::Result<()> {
        ensure!(self.partitions.is_empty(), "topic {} still exists", self.topic);
        ensure!(!name.contains('/'), "invalid topic name {name}");
        self.mode = match mode.map(|value| (MODE, value)) {
            None => Mode::Journaled,
            Some(BUFFERED) => Mode::Buffered,
            Some(UNSYNCED) => Mode::Unsynced,
            Some((_, value)) => anyhow::bail!("unknown {MODE} {value}"),
        };
        name.clone_into(&mut self.topic);

        for index in 0..usize::try_from(partitions)? {
            let segment = Arc::new(File::create(self.segment_path(index))?);
            self.partitions.push(Partition { segment, buffer: Vec::new(), next_offset: 0 });
        }
        Ok(())
    }

    pub(super) fn delete_topic(&mut self) -> anyhow::Result<()> {
        let count = std::mem::take(&mut self.partitions).len();
        Ok((0..count).try_for_each(|index| fs::remove_file(self.segment_path(index)))?)
    }

    /// Whether the current round can take `bytes` more.
    pub(super) fn has_room(&self, bytes: usize) -> bool {
        self.journal.has_room(bytes)
    }

    /// Appends `bytes`, which hold `records` records, and returns the offset of the first. They are
    /// durable after [`Self::commit`].
    pub(super) fn append(&mut self, index: i32, bytes: &[u8], records: i32) -> anyhow::Result<i64> {
        let partition = self.partitions.get_mut(usize::try_from(index)?);
        let partition = partition.with_context(|| format!("unknown partition {index}"))?;
        match self.mode {
            Mode::Buffered => partition.buffer.extend_from_slice(bytes),
            Mode::Journaled | Mode::Unsynced => partition.segment.write_all(bytes)?,
        }
        if self.mode != Mode::Unsynced {
            self.journal.add(bytes);
        }

        let base_offset = partition.next_offset;
        partition.next_offset += i64::from(records);
        Ok(base_offset)
    }

    /// Writes the round to the journal.
    pub(super) fn commit(&mut self) -> anyhow::Result<()> {
        if !self.journal.round_fits_in_half() {
            self.write_buffers(1)?;
            let segments = self.partitions.iter().map(|partition| Arc::clone(&partition.segment));
            self.journal.switch_half(segments.collect())?;
        }
        self.journal.write_round()
    }

    pub(super) fn write_full_buffers(&mut self) -> anyhow::Result<()> {
        if self.mode == Mode::Buffered { self.write_buffers(BUFFER_BYTES) } else { Ok(()) }
    }

    fn write_buffers(&mut self, bytes_min: usize) -> anyhow::Result<()> {
        for partition in self.partitions.iter_mut().filter(|it| it.buffer.len() >= bytes_min) {
            partition.segment.write_all(&partition.buffer)?;
            partition.buffer.clear();
        }
        Ok(())
    }

    fn segment_path(&self, index: usize) -> PathBuf {
        self.directory.join(format!("{}-{index}.log", self.topic))
    }
}
