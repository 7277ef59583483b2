//! Finds the aborted transactions of a remote read.
//!
//! A transaction is indexed in the segment with its abort marker, which can be a later remote segment
//! or a local one. The search ends at the first segment whose producer snapshot shows that no
//! transaction of the read is still open, which is usually the read's own.

use super::download::Span;
use super::error::Blocked;
use super::handle::{RemoteReader, lineage_of};
use keld_log::AbortedTransaction;
use keld_replication::{Partition, RemoteView};
use keld_types::Offset;
use std::borrow::Cow;
use std::ops::Range;

impl RemoteReader {
    /// The aborted transactions that overlap `offsets`, a range within the remote segment `span`.
    pub(super) fn aborted(
        &self,
        partition: &Partition,
        view: &RemoteView,
        span: &Span,
        offsets: Range<Offset>,
    ) -> Result<Vec<AbortedTransaction>, Blocked> {
        let mut found = Vec::new();
        let (mut span, mut from) = (Cow::Borrowed(span), offsets.start);
        loop {
            let layout = self.cache.layout(&span)?;
            let end = span.end.min(view.local_start);
            let first = layout.aborted.partition_point(|entry| entry.last_offset < from);
            // Markers from `end` on belong to another history, or are found again locally.
            for entry in layout.aborted.iter().skip(first).take_while(|it| it.last_offset < end) {
                if entry.first_offset < offsets.end {
                    let (producer_id, first_offset) = (entry.producer_id, entry.first_offset);
                    found.push(AbortedTransaction { producer_id, first_offset });
                }
                if entry.last_stable_offset >= offsets.end {
                    return Ok(found);
                }
            }
            if end == layout.end() && layout.first_open.is_none_or(|open| open >= offsets.end) {
                return Ok(found);
            }
            from = end;
            if from >= view.local_start {
                let local = partition.locally_aborted(from, offsets.end);
                found.extend(local.map_err(|error| self.local_error(error))?);
                return Ok(found);
            }
            span = Cow::Owned(self.span(partition, lineage_of(view), from)?);
        }
    }
}
