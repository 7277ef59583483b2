//! The floor's journal: a preallocated file whose two halves are written in turn.

use std::fs::File;
use std::io::{self, IoSlice};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use anyhow::{Context, ensure};
use rustix::fs::{Mode, OFlags};
use rustix::io::{ReadWriteFlags, pwritev2};

/// Direct I/O needs this alignment of its memory, offset and length.
const BLOCK_BYTES: usize = 4096;

/// The limit of a round. A half must be a multiple of it.
pub(super) const ROUND_BYTES_MAX: usize = 8 << 20;

pub(super) struct Journal {
    file: File,
    half_bytes: usize,
    /// The offset of the next write.
    position: usize,
    /// The end of the current half.
    half_end: usize,
    /// Holds the round in `round_start..round_end`, which starts at an aligned address.
    buffer: Vec<u8>,
    round_start: usize,
    round_end: usize,
    /// Syncs the segments whose bytes are in the other half.
    segment_sync: Option<JoinHandle<io::Result<()>>>,
}

impl Journal {
    /// Writes every block, so that no later write has to allocate one.
    pub(super) fn create(path: &Path, half_bytes: usize) -> anyhow::Result<Self> {
        let flags = OFlags::CREATE | OFlags::WRONLY | OFlags::DIRECT | OFlags::CLOEXEC;
        let file = rustix::fs::open(path, flags, Mode::RUSR | Mode::WUSR)
            .with_context(|| format!("open {} for direct I/O", path.display()))?;
        let file = File::from(file);

        // Not zeros, which a virtual disk may not store.
        let buffer = vec![1_u8; ROUND_BYTES_MAX + BLOCK_BYTES];
        let start = buffer.as_ptr().align_offset(BLOCK_BYTES);
        for offset in (0..2 * half_bytes).step_by(ROUND_BYTES_MAX) {
            file.write_all_at(&buffer[start..][..ROUND_BYTES_MAX], offset as u64)?;
        }
        file.sync_all()?;

        Ok(Self {
            file,
            half_bytes,
            position: 0,
            half_end: half_bytes,
            buffer,
            round_start: start,
            round_end: start,
            segment_sync: None,
        })
    }

    pub(super) fn has_room(&self, bytes: usize) -> bool {
        self.round_end - self.round_start + bytes <= ROUND_BYTES_MAX
    }

    /// Adds `bytes` to the round, which must have room for them.
    pub(super) fn add(&mut self, bytes: &[u8]) {
        self.buffer[self.round_end..][..bytes.len()].copy_from_slice(bytes);
        self.round_end += bytes.len();
    }

    pub(super) fn round_fits_in_half(&self) -> bool {
        self.position + self.write_bytes() <= self.half_end
    }

    /// Continues in the other half once its segments are synced, and starts to sync `segments`,
    /// which must hold all bytes of the current half.
    pub(super) fn switch_half(&mut self, segments: Vec<Arc<File>>) -> anyhow::Result<()> {
        if let Some(previous) = self.segment_sync.take() {
            previous.join().ok().context("the segment sync panicked")??;
        }
        let sync = move || segments.iter().try_for_each(|segment| segment.sync_data());
        self.segment_sync = Some(thread::Builder::new().spawn(sync)?);

        self.position = self.half_end % (2 * self.half_bytes);
        self.half_end = self.position + self.half_bytes;
        Ok(())
    }

    /// Makes the round durable with one write, and starts the next round.
    pub(super) fn write_round(&mut self) -> anyhow::Result<()> {
        let length = self.write_bytes();
        if length == 0 {
            return Ok(());
        }

        // This equals `O_DSYNC`. rustix's `OFlags::DSYNC` is `O_SYNC`, which also syncs the inode.
        let round = [IoSlice::new(&self.buffer[self.round_start..][..length])];
        let written = pwritev2(&self.file, &round, self.position as u64, ReadWriteFlags::DSYNC)?;
        ensure!(written == length, "a journal write ended after {written} of {length} bytes");

        self.position += length;
        self.round_end = self.round_start;
        Ok(())
    }

    fn write_bytes(&self) -> usize {
        (self.round_end - self.round_start).next_multiple_of(BLOCK_BYTES)
    }
}
