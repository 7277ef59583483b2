//! Translates committed offsets to a copy of a partition, whose records are renumbered.

use std::collections::BTreeMap;

use keld_record::RecordBatch;

use crate::command_error::{Failure, Outcome};

/// Translates offsets of a partition to the matching offsets in a copy of that partition. The copy
/// starts at offset 0 and has no gaps.
#[derive(Debug, Default)]
pub(super) struct OffsetTranslator {
    /// The original partition's offsets to translate, each with its offset in the copy once that is
    /// known.
    wanted: BTreeMap<i64, Option<i64>>,
    /// The number of records copied so far.
    next: i64,
}

impl OffsetTranslator {
    pub(super) fn new(wanted: impl Iterator<Item = i64>) -> Self {
        Self { wanted: wanted.map(|offset| (offset, None)).collect(), next: 0 }
    }

    /// Processes one copied record batch: translates the requested offsets that fall within it, and
    /// counts its records.
    pub(super) fn pass(&mut self, batch: &RecordBatch) -> Outcome {
        let header = batch.header();
        let (base, end) = (header.base_offset.get(), header.next_offset().get());
        let count = i64::from(header.record_count);
        let is_dense = end - base == count;
        for (offset, translated) in
            self.wanted.range_mut(..end).filter(|(_, translated)| translated.is_none())
        {
            let before = match *offset - base {
                ..=0 => 0,
                before if is_dense => before,
                _ => {
                    let unreadable =
                        |error: keld_record::RecordError| Failure::failed(error.to_string());
                    let mut before = 0;
                    for record in batch.records().map_err(unreadable)? {
                        before += i64::from(record.map_err(unreadable)?.offset.get() < *offset);
                    }
                    before
                }
            };
            *translated = Some(self.next + before);
        }
        self.next += count;
        Ok(())
    }

    /// Returns the mapping from original offsets to offsets in the copied partition. Offsets past
    /// the last copied record map to the end of the copy.
    pub(super) fn finish(self) -> BTreeMap<i64, i64> {
        let cursors = self.wanted.into_iter();
        cursors.map(|(offset, translated)| (offset, translated.unwrap_or(self.next))).collect()
    }
}

#[cfg(test)]
mod tests {
    use keld_record::{BatchBuilder, Compression, Record};
    use keld_types::Offset;

    use super::*;

    fn batch(offsets: &[i64]) -> RecordBatch {
        let mut builder = BatchBuilder::new(Compression::None).base_offset(Offset::new(offsets[0]));
        for offset in offsets {
            let record = Record {
                offset: Offset::new(*offset),
                timestamp: 0,
                key: None,
                value: None,
                headers: Vec::new(),
            };
            builder.append_at(&record).expect("grows");
        }
        builder.finish_batch().expect("records")
    }

    #[test]
    fn committed_offsets_are_translated_across_compaction_gaps() {
        let wanted = [0, 5, 6, 8, 9, 11, 14, 15, 20];
        let mut offsets = OffsetTranslator::new(wanted.into_iter());
        // Compaction removed the offsets before 5, between 7 and 10, and 13.
        for batch in [batch(&[5, 6, 7]), batch(&[10, 11, 12, 14])] {
            offsets.pass(&batch).expect("readable");
        }
        let cursors: Vec<i64> = offsets.finish().into_values().collect();
        assert_eq!(cursors, [0, 0, 1, 3, 3, 4, 6, 7, 7]);
    }
}
