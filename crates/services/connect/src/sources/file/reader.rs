//! Reads one open file, and notices when content that was read has been replaced.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use flate2::Crc;
use keld_env::Monotonic;

use super::content::{Content, READ_BYTES, START_BYTES, Stat, index, slice};
use super::decoder::{Decoder, Supply};
use super::fingerprint::{Comparison, Fingerprint, HEAD_BYTES, SAMPLE_BYTES, whole_crc};
use super::position::FilePosition;
use super::record_format::RecordFormat;

/// The most content that is kept for checksums. Only a hole in a sparse file needs more.
const WINDOW_BYTES_MAX: usize = 8 << 20;

/// A changing table is compared with its checksum at no more than this many bytes per millisecond.
const CHECKED_BYTES_PER_MS: u64 = 10_000;

pub(super) struct Reader {
    /// `None` once the file has other content. The decoder may still hold some of the former.
    pub(super) content: Option<Content>,
    pub(super) decoder: Decoder,
    pub(super) opened_at: Monotonic,
    /// The content that was read last, from a sample's length before the position on.
    window: Vec<u8>,
    /// The byte position at which `window` starts.
    first: u64,
    /// The file's metadata when it last had the content.
    stat: Stat,
    /// The length of the content at the last poll.
    length: u64,
    /// Whether all `length` bytes have been read.
    is_at_end: bool,
    /// Whether the decoder may hold complete records. Reading pauses until they are written.
    pub(super) is_behind: bool,
    /// Whether the decoder takes no more bytes, or has not seen a whole byte-order mark.
    pub(super) is_spent: bool,
    /// The zeros before this byte position are known to be followed by content.
    hole_end: u64,
    /// The checksum of a table's content before the position.
    whole: Option<Crc>,
    /// When all of a table was last compared with `whole`, and whether it has changed since.
    checked: (Monotonic, bool),
}

/// The result of [`Reader::poll`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Change {
    None,
    Modified,
    /// The file may no longer have the content that was read.
    Replaced,
}

impl Reader {
    /// A reader that resumes at `position`. Returns `None` if `content` does not match it.
    pub(super) fn open(
        mut content: Content,
        position: &mut FilePosition,
        format: &Arc<RecordFormat>,
        now: Monotonic,
    ) -> io::Result<Option<Self>> {
        let reach = position.reach();
        content.allow(position.length());
        let length = content.length()?;
        if position.print.compare(&mut content, reach)? != Comparison::Covers {
            return Ok(None);
        }

        let start = content.read(0, START_BYTES)?;
        let decoder = Decoder::new(format, &start, &position.cursor);
        let resume = decoder.read_position();
        let is_table = format.rows.is_some() && !content.is_archive();
        let whole = is_table.then(|| whole_crc(&mut content, resume)).transpose()?;
        let sums = whole.as_ref().map(Crc::sum).zip(position.print.whole);
        if resume == reach && sums.is_some_and(|(found, stored)| found != stored) {
            return Ok(None);
        }

        position.cursor = decoder.cursor();
        if position.print.head == 0 && length > 0 || !position.print.is_complete(position.reach()) {
            position.print = Fingerprint::of(&mut content, position.reach())?;
        }
        position.print.whole = whole.as_ref().map(Crc::sum);
        let first = resume.saturating_sub(SAMPLE_BYTES);
        Ok(Some(Self {
            window: content.read(first, resume)?,
            stat: content.stat,
            content: Some(content),
            decoder,
            opened_at: now,
            first,
            length,
            is_at_end: resume >= length,
            is_behind: false,
            is_spent: start.len() < 3,
            hole_end: 0,
            whole,
            checked: (now, false),
        }))
    }

    /// The byte position after the content that has been read.
    pub(super) fn fetched(&self) -> u64 {
        self.first + self.window.len() as u64
    }

    pub(super) fn has_more(&self) -> bool {
        !self.is_at_end
    }

    /// Closes the file, which has other content now.
    pub(super) fn detach(&mut self) {
        (self.content, self.is_at_end) = (None, true);
    }

    /// Whether the file still has the first and the last bytes that were read.
    fn is_intact(&mut self, print: &Fingerprint) -> io::Result<bool> {
        let (end, first) = (self.decoder.read_position(), self.first);
        let from = end.saturating_sub(SAMPLE_BYTES).max(first);
        let Some(content) = &mut self.content else { return Ok(false) };
        Ok(content.read(from, end)? == slice(&self.window, from - first, end.saturating_sub(first))
            && print.has_head(&content.read(0, HEAD_BYTES)?))
    }

    /// Looks whether the file has changed. Reads stop at the length that this call finds.
    pub(super) fn poll(&mut self, position: &FilePosition, now: Monotonic) -> io::Result<Change> {
        let Some(content) = &mut self.content else { return Ok(Change::None) };
        let is_modified = content.refresh()?;
        let (stat, size) = (content.stat, content.stat.size);
        if is_modified && content.is_archive() {
            return Ok(Change::Replaced);
        }

        self.checked.1 |= is_modified;
        let interval = Duration::from_millis(size / CHECKED_BYTES_PER_MS);
        if let Some(stored) = position.print.whole
            && self.checked.1
            && now >= self.checked.0 + interval
        {
            self.checked = (now, false);
            if whole_crc(content, position.reach())?.sum() != stored {
                return Ok(Change::Replaced);
            }
        }
        if !is_modified {
            return Ok(Change::None);
        }
        if !self.is_intact(&position.print)? {
            return Ok(Change::Replaced);
        }

        self.window.truncate(index(self.decoder.read_position().saturating_sub(self.first)));
        (self.stat, self.length) = (stat, size);
        self.is_at_end = self.fetched() >= size;
        Ok(Change::Modified)
    }

    /// Passes the next bytes to the decoder, and returns how many. Returns `None` if the file may
    /// have been replaced.
    pub(super) fn fetch(
        &mut self,
        print: &Fingerprint,
        changed_at: Monotonic,
    ) -> io::Result<Option<usize>> {
        let from = self.fetched();
        let Some(content) = self.content.as_mut().filter(|_| !self.is_at_end && !self.is_behind)
        else {
            return Ok(Some(0));
        };
        let end = self.length.min(from + READ_BYTES);
        let mut bytes = content.read(from, end)?;
        if from + bytes.len() as u64 != end {
            return Ok(None);
        }

        // A writer may fill space that it has reserved, so zeros at the end are not read.
        let (is_plain, modified) = (!content.is_archive(), content.stat.modified);
        let is_ascii = self.decoder.encoding.is_ascii_compatible();
        if is_plain && is_ascii && bytes.last() == Some(&0) && end > self.hole_end {
            if let Some(text) = next_text(content, end, self.length)? {
                self.hole_end = text;
            } else {
                bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 1));
                self.length = from + bytes.len() as u64;
            }
        }
        // Last, so that new bytes are never taken from a file that was replaced during the read.
        if is_plain && !self.is_intact(print)? {
            return Ok(None);
        }

        if !bytes.is_empty() {
            self.decoder.push(&self.window, &bytes, changed_at, modified);
            self.window.extend_from_slice(&bytes);
            self.is_behind = true;
            if let Some(content) = &mut self.content {
                self.decoder.consult(content, self.length)?;
            }
        }
        self.is_at_end = self.fetched() >= self.length;
        Ok(Some(bytes.len()))
    }

    /// Whether the decoder holds content that is not written yet.
    pub(super) fn has_pending(&self) -> bool {
        let cursor = self.decoder.cursor();
        let (end, read) = (cursor.end(), self.decoder.read_position());
        let Some(from) = end.checked_sub(self.first) else { return true };
        let pending = slice(&self.window, from, read.saturating_sub(self.first));
        if cursor.has_rows() { pending.iter().any(|it| *it > b' ') } else { !pending.is_empty() }
    }

    /// Updates `position` after the decoder has emitted records with this `supply`. Returns whether
    /// it has changed.
    pub(super) fn store(&mut self, position: &mut FilePosition, supply: Supply) -> bool {
        let before = (position.unread, position.stat);
        let cursor = self.decoder.cursor();
        let (end, reach, former) = (cursor.end(), cursor.reach(), position.cursor.end());
        let has_moved = cursor != position.cursor;
        if has_moved {
            position.print.advance(&self.window, self.first, reach);
            if cursor.has_rows() {
                position.print.lines = Vec::new();
            }
            self.whole = self.whole.take().filter(|_| former >= self.first);
            if let Some(whole) = &mut self.whole {
                let from = former - self.first;
                whole.update(slice(&self.window, from, end.saturating_sub(self.first)));
            }
            position.print.whole = self.whole.as_ref().map(Crc::sum);
            position.cursor = cursor;
        }

        let is_drained = !self.is_behind && (supply == Supply::Ended || !self.has_pending());
        position.unread = self.length.saturating_sub(if is_drained { self.fetched() } else { end });
        position.stat = self.stat;

        let needed = index(end.saturating_sub(SAMPLE_BYTES).saturating_sub(self.first));
        let dropped = match self.window.len() > WINDOW_BYTES_MAX {
            true => needed.max(WINDOW_BYTES_MAX / 2),
            false => needed,
        };
        let dropped = dropped.min(self.window.len());
        self.window.drain(..dropped);
        self.first += dropped as u64;
        has_moved || before != (position.unread, position.stat)
    }
}

/// The start of the first block between `from` and `end` that has more than zeros.
fn next_text(content: &mut Content, from: u64, end: u64) -> io::Result<Option<u64>> {
    let zeros = vec![0; index(READ_BYTES)];
    for block in (from..end).step_by(zeros.len()) {
        if !zeros.starts_with(&content.read(block, end.min(block + READ_BYTES))?) {
            return Ok(Some(block));
        }
    }
    Ok(None)
}
