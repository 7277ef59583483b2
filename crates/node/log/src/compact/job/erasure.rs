//! The two passes of a compaction that erases listed records. The first finds the segments that
//! still have one, and the second rewrites each of them alone.

use super::{Compaction, Stage};
use crate::compact::batch_retention::FilterError;
use crate::compact::erase::{may_hold_erased, write_without_erased};
use crate::compact::error::CompactError;
use crate::compact::options::Step;
use crate::compact::plan::SourceSegment;
use crate::compact::segment_writer::SegmentWriter;
use keld_record::BatchHeader;
use keld_types::ErasedOffsets;

impl Compaction {
    /// Whether this compaction erases listed records instead of replaced ones.
    pub(crate) fn is_erasure(&self) -> bool {
        self.plan.erased.is_some()
    }

    /// Runs one step of the first pass.
    pub(super) fn find_erased(&mut self, offsets: &ErasedOffsets) -> Result<Step, CompactError> {
        let mut bytes = 0;
        while bytes < self.step_bytes {
            let index = self.reader.source();
            let Some(source) = self.plan.sources.get(index).copied() else {
                self.stats.bytes_read += bytes;
                return self.begin_group(0);
            };
            let Some(header) = self.reader.header(&self.plan, &source)? else {
                self.reader.seek(index + 1);
                continue;
            };

            let is_affected = self.erase_in(&source, &header, offsets, &mut Vec::new())?.is_some();
            bytes += self.reader.take_read();
            if is_affected {
                self.groups.push(index..index + 1);
                self.reader.seek(index + 1);
            } else {
                self.reader.pass(&header);
            }
        }

        self.stats.bytes_read += bytes;
        self.stage = Stage::Map;
        Ok(Step::Worked { bytes })
    }

    /// Writes one batch to `output`, without its listed records.
    pub(super) fn erase_batch(
        &mut self,
        source: &SourceSegment,
        header: &BatchHeader,
        offsets: &ErasedOffsets,
        output: &mut SegmentWriter,
    ) -> Result<(), CompactError> {
        let rewritten = self.erase_in(source, header, offsets, output.buffer())?;
        if rewritten.is_none() {
            let batch = self.reader.batch(&self.plan, source, header)?;
            output.buffer().extend_from_slice(batch);
        }
        self.push(rewritten.as_ref().unwrap_or(header), output)
    }

    fn erase_in(
        &mut self,
        source: &SourceSegment,
        header: &BatchHeader,
        offsets: &ErasedOffsets,
        output: &mut Vec<u8>,
    ) -> Result<Option<BatchHeader>, CompactError> {
        if !may_hold_erased(header, offsets) {
            return Ok(None);
        }

        let spot = self.reader.spot(source);
        let records = self.reader.records(&self.plan, source, header)?.bytes;
        write_without_erased(header, records, offsets, output).map_err(|error| match error {
            FilterError::Records => self.plan.bad_records(spot),
            FilterError::Build(reason) => self.plan.corrupt(spot, &reason),
        })
    }
}
