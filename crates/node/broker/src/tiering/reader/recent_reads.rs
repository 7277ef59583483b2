//! Recognizes sequential readers, for read-ahead.

use keld_types::{Offset, TopicIdPartition};
use std::collections::VecDeque;

/// The number of recent remote reads that are remembered in order to detect sequential readers.
const RECENT_READS_MAX: usize = 512;

/// The offset ranges that were last served from remote storage.
#[derive(Debug, Default)]
pub(super) struct RecentReads(VecDeque<(TopicIdPartition, Offset, Offset)>);

impl RecentReads {
    /// Whether a remote read at `offset` continues an earlier one. `next` is the offset after the
    /// records that this read returned, if any, and is remembered for later calls.
    pub(super) fn continues(
        &mut self,
        id: TopicIdPartition,
        offset: Offset,
        next: Option<Offset>,
    ) -> bool {
        let mut earlier = self.0.iter().rev();
        let continues = earlier.any(|(it, from, to)| *it == id && *from < offset && offset <= *to);
        if let Some(next) = next.filter(|next| *next > offset) {
            if self.0.len() == RECENT_READS_MAX {
                self.0.pop_front();
            }
            self.0.push_back((id, offset, next));
        }
        continues
    }
}
