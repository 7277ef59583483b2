//! The rename steps that atomically replace a group of segments with its compacted version.
//!
//! 1. The `.cleaned` files are written and synced.
//! 2. Under the lock they are renamed to `.swap`, then the directory is synced. After this point,
//!    startup completes the replacement.
//! 3. Under the lock the old files are renamed to `.deleted` and the log switches to the new ones,
//!    then the directory is synced.
//! 4. Under the lock the new `.log` gets its final name, the directory is synced, and the indexes
//!    follow. The `.log` goes first because startup treats an index next to a `.log.swap` as stale.

use crate::file_names::SegmentFile;
use crate::segment::Segment;
use keld_env::File;
use keld_types::Offset;
use std::sync::Arc;

/// A compacted segment that has been written but not yet renamed into place.
#[derive(Debug)]
pub(crate) struct CleanedSegment {
    pub(crate) segment: Segment,
    pub(crate) kinds: Vec<SegmentFile>,
    pub(crate) replaced: Vec<Offset>,
    /// Open handles of the compacted segment's files, available once they have the `.swap` suffix.
    pub(crate) files: Vec<(SegmentFile, Arc<dyn File>)>,
}

/// One step in the sequence of file renames that replaces old segments with the compacted segment
/// built from them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SwapStep {
    /// The compacted segment's files are renamed from `.cleaned` to `.swap`.
    ToSwap,
    /// The files of the old segments that the compacted segment replaces are renamed with the
    /// `.deleted` suffix.
    Replace,
    /// The compacted segment's `.log.swap` file is renamed to its final `.log` name.
    LogToFinal,
    /// The compacted segment's index files are renamed from `.swap` to their final names.
    RestToFinal,
}
