//! Broker-side filtering of a fetch: decides which record batches cannot match the client's search
//! and so need not be sent.
//!
//! The client applies the filter again, so the broker sends every batch that it cannot rule out.
//! That includes batches that are corrupt, too large or partly outside the requested offsets, and
//! transaction markers.

use std::ops::Range;

use bytes::Bytes;
use keld_record::{BatchHeader, HEADER_LENGTH, RecordBatch};
use keld_types::{Offset, TopicPartition};

use crate::condition::RegexOptions;
use crate::record_search::Search;

/// The limit on the total compiled size of a search's regular expressions, in bytes. Matching time
/// per byte of input grows with that size.
const PATTERNS_BYTES_MAX: usize = 128 * 1024;

/// The largest record (key plus value), in bytes, that the broker tests against a client's fetch
/// filter. Parsed as JSON, a record may take forty times its size in memory.
const RECORD_BYTES_MAX: usize = 256 * 1024;

/// Applies a client's untrusted record search to the batches of one partition, so that the broker
/// can omit batches without a match.
#[derive(Debug)]
pub struct BatchFilter {
    search: Search,
    partition: TopicPartition,
    offsets: Range<Offset>,
    scratch: Vec<u8>,
}

impl BatchFilter {
    /// The size limit, in bytes, of a record batch that a broker scans for a fetch filter. It
    /// applies to both the stored and the decompressed size. It is twice the usual maximum size of
    /// a producer's batch.
    pub const BATCH_BYTES_MAX: usize = 2 << 20;

    /// Compiles a filter from regular expressions and conditions. Returns `None` if any is invalid
    /// or a compiled expression exceeds the size limit.
    pub fn new<T: AsRef<str>>(
        (patterns, conditions): (&[T], &[T]),
        ignore_case: bool,
        partition: TopicPartition,
        offsets: Range<Offset>,
    ) -> Option<Self> {
        let within: usize = conditions.iter().map(|text| text.as_ref().matches('~').count()).sum();
        let bytes_max = PATTERNS_BYTES_MAX / (patterns.len() + within).max(1);
        let search =
            Search::new(patterns, conditions, RegexOptions { ignore_case, bytes_max }).ok()?;
        Some(Self { search, partition, offsets, scratch: Vec::new() })
    }

    /// Whether the record batch starts at or after the end of the offset range that the client
    /// asked the broker to filter.
    pub fn is_behind(&self, header: &BatchHeader) -> bool {
        header.base_offset >= self.offsets.end
    }

    /// Tests whether the broker can omit a record batch from a filtered fetch because no record
    /// matches. If so, returns the number of bytes scanned. Returns `None` if the broker must send
    /// the batch.
    pub fn leaves_out(&mut self, header: &BatchHeader, batch: &[u8]) -> Option<usize> {
        let payload = batch.get(HEADER_LENGTH..)?;
        let is_whole =
            self.offsets.start <= header.base_offset && header.next_offset() <= self.offsets.end;
        if !is_whole || header.is_control() || header.compute_crc(payload) != header.crc {
            return None;
        }
        let bytes_max = Self::BATCH_BYTES_MAX as u64;
        let scan_batch =
            self.search.scan_batch((header, payload), &mut self.scratch, bytes_max).ok()?;
        if scan_batch.may_have {
            for record in RecordBatch::parse(&Bytes::copy_from_slice(batch)).ok()?.records().ok()? {
                let record = record.ok()?;
                let length: usize = record.key.iter().chain(&record.value).map(Bytes::len).sum();
                if length > RECORD_BYTES_MAX
                    || self.search.needs_decoding(&record)
                    || self.search.finds(&self.partition, &record)
                    || self.search.undecided().is_some()
                {
                    return None;
                }
            }
        }
        Some(scan_batch.bytes)
    }
}

#[cfg(test)]
mod tests {
    use keld_record::{BatchBuilder, Compression};
    use keld_types::{PartitionIndex, TopicName};

    use super::*;

    fn sieve(patterns: &[&str], conditions: &[&str]) -> Option<BatchFilter> {
        let partition = TopicPartition::new(TopicName::new("t"), PartitionIndex::new(0));
        BatchFilter::new((patterns, conditions), false, partition, Offset::new(10)..Offset::new(20))
    }

    fn batch(first: i64, values: &[&str], codec: Compression) -> Vec<u8> {
        let mut builder = BatchBuilder::new(codec).base_offset(Offset::new(first));
        for value in values {
            builder.append(0, None, Some(value.as_bytes()), &[]).expect("fits");
        }
        builder.finish().expect("records").to_vec()
    }

    fn leaves_out(sieve: &mut BatchFilter, batch: &[u8]) -> bool {
        sieve.leaves_out(&BatchHeader::parse(batch).expect("a batch"), batch).is_some()
    }

    #[test]
    fn only_batches_without_a_matching_record_are_skipped() {
        let values = [r#"{"a":1}"#, "disk failed"];
        for (patterns, conditions, is_left_out) in [
            (&["failed"][..], &[][..], false),
            (&["melted"], &[], true),
            (&["^failed"], &[], true),
            (&["^disk"], &[], false),
            (&["failed", "1"], &[], true),
            (&[], &[".a = 1"], false),
            (&[], &[".a = 2"], true),
        ] {
            let mut sieve = sieve(patterns, conditions).expect("a search");
            for codec in [Compression::None, Compression::Zstd] {
                let batch = batch(10, &values, codec);
                assert_eq!(leaves_out(&mut sieve, &batch), is_left_out, "{patterns:?}");
            }
        }
    }

    #[test]
    fn a_batch_with_a_schema_is_skipped_only_if_the_search_reads_no_data() {
        let prefixed = batch(10, &["text", "\0\0\0\0\x07data"], Compression::Zstd);
        let mut builder = BatchBuilder::new(Compression::None).base_offset(Offset::new(10));
        let headers =
            ["trace", "__value_schema_id"].map(|name| keld_record::Header::new(name, "1"));
        builder.append(0, None, Some(b"data"), &headers).expect("fits");

        for batch in [prefixed, builder.finish().expect("records").to_vec()] {
            for (patterns, conditions, is_left_out) in [
                (&["42"][..], &[][..], false),
                (&[], &[".a = 2"], false),
                (&[], &["offset = 2"], true),
            ] {
                let mut sieve = sieve(patterns, conditions).expect("a search");
                assert_eq!(
                    leaves_out(&mut sieve, &batch),
                    is_left_out,
                    "{patterns:?} {conditions:?}"
                );
            }
        }
    }

    #[test]
    fn corrupt_oversized_and_out_of_range_batches_are_not_skipped() {
        let mut sieve = sieve(&[], &[".a = 2"]).expect("a search");
        let plain = |first| batch(first, &["a", "b"], Compression::None);
        assert!(leaves_out(&mut sieve, &plain(18)));
        let mut damaged = plain(18);
        *damaged.last_mut().expect("bytes") ^= 1;
        let long = "a".repeat(RECORD_BYTES_MAX + 1);
        let large = batch(10, &[&long], Compression::None);
        let bomb = batch(10, &[&long[1..]; 9], Compression::Zstd);
        for batch in [plain(9), plain(19), damaged, large, bomb] {
            assert!(!leaves_out(&mut sieve, &batch));
        }
    }

    #[test]
    fn oversized_and_invalid_patterns_are_rejected() {
        assert!(sieve(&[r"user-\w+"], &[]).is_some());
        assert!(sieve(&[r"\w{50}"], &[]).is_none());
        assert!(sieve(&[], &[&[r"key ~ '\w'"; 20].join(" or ")]).is_none());
        assert!(sieve(&["(a"], &[]).is_none());
    }
}
