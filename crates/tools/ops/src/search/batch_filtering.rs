//! Filters whole batches. Records are decoded only in batches that may contain a match.

use std::ops::Range;

use keld_client::ConsumerRecord;
use keld_record::{DECOMPRESSED_BYTES_MAX, RecordBatch};
use keld_types::TopicPartition;

use super::Search;

/// The result of scanning record batches for records that match a search filter.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ScanResult {
    /// The matching records.
    pub found: Vec<ConsumerRecord>,
    /// The number of records scanned.
    pub records: u64,
    /// The number of bytes scanned.
    pub bytes: u64,
}

impl Search {
    /// Scans a partition's batches for matching records within `offsets`.
    pub fn look(
        &self,
        partition: &TopicPartition,
        batches: &[RecordBatch],
        offsets: &Range<i64>,
    ) -> Result<ScanResult, String> {
        let mut looked = ScanResult::default();
        let mut scratch = Vec::new();
        for batch in batches {
            self.look_through(partition, batch, offsets, (&mut looked, &mut scratch))?;
        }
        Ok(looked)
    }

    fn look_through(
        &self,
        partition: &TopicPartition,
        batch: &RecordBatch,
        offsets: &Range<i64>,
        (looked, scratch): (&mut ScanResult, &mut Vec<u8>),
    ) -> Result<(), String> {
        let header = batch.header();
        let payload = batch.payload();
        let is_whole =
            offsets.start <= header.base_offset.get() && header.next_offset().get() <= offsets.end;
        let unreadable = |reason: &dyn std::fmt::Display| {
            format!("{partition} at offset {}: {reason}", header.base_offset)
        };
        if self.tests.has_plain_patterns() {
            let scan_batch =
                self.tests.scan_batch((header, &payload), scratch, DECOMPRESSED_BYTES_MAX);
            let scan_batch = scan_batch.map_err(|error| unreadable(&error))?;
            looked.bytes += scan_batch.bytes as u64;
            if is_whole && !scan_batch.may_have {
                looked.records += u64::try_from(header.record_count).unwrap_or(0);
                return Ok(());
            }
        } else {
            looked.bytes += payload.len() as u64;
        }
        for record in batch.records().map_err(|error| unreadable(&error))? {
            let record = record.map_err(|error| unreadable(&error))?;
            if !offsets.contains(&record.offset.get()) {
                continue;
            }
            looked.records += 1;
            let is_encoded = self.returns_encoded && self.tests.needs_decoding(&record);
            if !is_encoded && !self.tests.finds(partition, &record) {
                continue;
            }
            looked.found.push(ConsumerRecord {
                partition: partition.clone(),
                offset: record.offset,
                leader_epoch: header.partition_leader_epoch,
                timestamp: record.timestamp,
                timestamp_type: header.timestamp_type(),
                key: record.key,
                value: record.value,
                headers: record.headers,
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use keld_record::{BatchBuilder, Compression, Header};
    use keld_types::{Offset, PartitionIndex, TopicName};

    use super::*;

    fn batch(first: i64, values: &[&str], codec: Compression) -> RecordBatch {
        let mut builder = BatchBuilder::new(codec).base_offset(Offset::new(first));
        for value in values {
            let headers = [Header::new("from", "web")];
            builder.append(0, None, Some(value.as_bytes()), &headers).expect("fits");
        }
        builder.finish_batch().expect("records")
    }

    #[test]
    fn batch_filtering_matches_per_record_filtering() {
        let partition = TopicPartition::new(TopicName::new("t"), PartitionIndex::new(0));
        let batches = [
            batch(0, &["disk failed", "all is well"], Compression::None),
            batch(2, &["nothing", "nothing either"], Compression::Zstd),
            batch(4, &["a disk is full", "the disk failed"], Compression::Lz4),
        ];
        for (patterns, conditions, offsets, wanted) in [
            (&["failed"][..], &[][..], 0..6, &[0, 5][..]),
            (&["^all"], &[], 0..6, &[1]),
            (&["disk", "failed$"], &[], 0..6, &[0, 5]),
            (&["disk"], &[], 1..5, &[4]),
            (&["web"], &["offset > 2"], 0..6, &[3, 4, 5]),
            (&["weber"], &[], 0..6, &[]),
            (&[], &["value ~ nothing"], 0..6, &[2, 3]),
        ] {
            let words =
                |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();
            let search = Search::new(&words(patterns), false, &words(conditions));
            let search = search.expect("valid").expect("something to look for");
            let looked = search.look(&partition, &batches, &offsets).expect("readable");
            let found: Vec<i64> = looked.found.iter().map(|record| record.offset.get()).collect();
            assert_eq!(found, wanted, "{patterns:?} {conditions:?}");
            assert_eq!(looked.records, u64::try_from(offsets.end - offsets.start).expect("some"));
        }
    }
}
