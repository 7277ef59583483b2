//! Writes journaled segments back in small steps.
//!
//! Otherwise their delayed sync sends a whole second of appends to the disk at once, and journal
//! writes wait behind it. Write-back makes nothing durable, so no guarantee depends on it.

use super::entry::Entry;
use super::{Journal, locked};
use keld_env::File;
use std::ops::Range;
use std::sync::{Arc, Mutex, Weak};

/// A segment is written back whenever it has grown past a multiple of this size.
const STEP_BYTES: u64 = 256 << 10;

/// The ranges of segments whose write-back has yet to be started. The journal's size bounds them,
/// because recycling a journal file clears them.
#[derive(Debug, Default)]
pub(super) struct Writeback(Mutex<Queue>);

#[derive(Debug, Default)]
struct Queue {
    ranges: Vec<(Weak<dyn File>, Range<u64>)>,
    is_running: bool,
}

impl Writeback {
    pub(super) fn note_journaled(&self, segment: &Arc<dyn File>, entry: &Entry) {
        let rounded = |position: u64| position - position % STEP_BYTES;
        let range = rounded(entry.position)..rounded(entry.position + u64::from(entry.length));
        if !range.is_empty() {
            locked(&self.0).ranges.push((Arc::downgrade(segment), range));
        }
    }

    /// Forgets the queued ranges, because their segments are about to be synced.
    pub(super) fn clear(&self) {
        locked(&self.0).ranges.clear();
    }
}

impl Journal {
    /// Returns `true` if the caller must run [`write_back`](Self::write_back) in the background.
    /// Until that ends, further calls return `false`.
    pub fn start_writeback(&self) -> bool {
        let mut queue = locked(&self.writeback.0);
        let is_due = !queue.ranges.is_empty() && !queue.is_running;
        queue.is_running |= is_due;
        is_due
    }

    /// Sends the full steps of journaled segments to the disk. May block on I/O.
    pub fn write_back(&self) {
        let ranges = std::mem::take(&mut locked(&self.writeback.0).ranges);
        for (segment, range) in ranges {
            if let Some(segment) = segment.upgrade() {
                segment.write_back(range);
            }
        }
        locked(&self.writeback.0).is_running = false;
    }
}
