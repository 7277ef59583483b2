//! Keld's extension to Fetch: the consumer sends a filter, and the broker skips the batches that
//! have no matching record.
//!
//! The filter and the result are tagged fields, from version 12. A broker that does not support
//! them or is too busy responds as usual without the field. The consumer always filters the records
//! itself as well.
//!
//! ```text
//! request     until int64 | ignore case bool | patterns, conditions: compact arrays of strings
//! partition   next int64 | records int64 | bytes int64
//! ```

use crate::messages::FetchRequest;
use crate::messages::fetch_response::PartitionData;
use crate::{DecodeError, Decoder, EncodeError, Encoder, Str};
use keld_types::Offset;

/// The number of the tagged field that carries Keld's fetch filter extension. It is far above
/// Kafka's own tags, which count up from 0.
const TAG: u32 = 27_500;

/// The size limit of a fetch filter in bytes, above which the broker ignores the filter. It is
/// enough for hand-typed filters and bounds what a broker compiles.
const FILTER_BYTES_MAX: usize = 1024;

/// A broker-side fetch filter, in the syntax of `keld consume --grep` and `--where`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FetchFilter {
    /// The regular expressions that must all match a record for it to pass the fetch filter.
    pub patterns: Vec<Str>,
    /// Conditions that a matching record must all satisfy.
    pub conditions: Vec<Str>,
    /// Whether matching is case-insensitive.
    pub ignore_case: bool,
}

/// The records that a broker skipped in a filtered fetch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SkippedRecords {
    /// The offset that the consumer should fetch next. Every earlier record was either returned or
    /// skipped because it does not match the fetch filter.
    pub next: Offset,
    /// The number of skipped records.
    pub records: u64,
    /// The size of the skipped records in bytes.
    pub bytes: u64,
}

impl FetchRequest {
    /// Attaches a filter to the Fetch request, which allows the broker to skip non-matching records
    /// below offset `until`.
    pub fn seek(&mut self, sought: &FetchFilter, until: Offset) {
        let encode = || {
            let mut out = Encoder::new();
            out.i64(until.get());
            out.bool(sought.ignore_case);
            out.strings(&sought.patterns, true, "patterns")?;
            out.strings(&sought.conditions, true, "conditions")?;
            out.finish_bytes()
        };
        let encoded: Result<_, EncodeError> = encode();
        // If the filter cannot be encoded, only the consumer applies it.
        if let Ok(value) = encoded {
            self.unknown_tagged_fields.insert(TAG, value);
        }
    }

    /// Returns the Fetch request's record filter and the offset below which the broker may apply
    /// it. Returns `None` if the filter is absent or invalid.
    pub fn sought(&self) -> Option<(FetchFilter, Offset)> {
        let value = self.unknown_tagged_fields.get(TAG)?;
        let mut input = (value.len() <= FILTER_BYTES_MAX).then(|| Decoder::new(value.clone()))?;
        let mut decode = || -> Result<_, DecodeError> {
            let (until, ignore_case) = (Offset::new(input.i64()?), input.bool()?);
            let patterns = input.strings(true, "patterns")?;
            let conditions = input.strings(true, "conditions")?;
            Ok((FetchFilter { patterns, conditions, ignore_case }, until))
        };
        // Trailing bytes from a later release could change the filter's meaning, so ignore it then.
        decode().ok().filter(|_| input.remaining() == 0)
    }
}

impl PartitionData {
    /// Adds to this partition's Fetch response a summary of the records that the broker skipped
    /// because they do not match the fetch filter.
    pub fn set_skipped_records(&mut self, sifted: SkippedRecords) {
        let SkippedRecords { next, records, bytes } = sifted;
        let words = [next.get().to_be_bytes(), records.to_be_bytes(), bytes.to_be_bytes()];
        self.unknown_tagged_fields.insert(TAG, words.concat().into());
    }

    /// Returns a summary of the records that the broker skipped in this partition, if it applied
    /// the request's fetch filter.
    pub fn sifted(&self) -> Option<SkippedRecords> {
        let (words, _) = self.unknown_tagged_fields.get(TAG)?.as_chunks::<8>();
        let [next, records, bytes] = *words.first_chunk()?;
        Some(SkippedRecords {
            next: Offset::new(i64::from_be_bytes(next)),
            records: u64::from_be_bytes(records),
            bytes: u64::from_be_bytes(bytes),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_round_trips_and_malformed_or_oversized_filters_are_ignored() {
        let sought = |pattern: &str| FetchFilter {
            patterns: vec![Str::from(pattern), Str::from("☃")],
            conditions: vec![Str::from(".a = 1")],
            ignore_case: true,
        };
        let mut request = FetchRequest::default();
        assert_eq!(request.sought(), None);
        request.seek(&sought("a"), Offset::new(7));
        assert_eq!(request.sought(), Some((sought("a"), Offset::new(7))));
        let whole = request.unknown_tagged_fields.get(TAG).expect("it is there").clone();
        let cut = (0..whole.len()).map(|length| whole.slice(..length));
        for value in cut.chain([[&whole[..], &[0]].concat().into()]) {
            request.unknown_tagged_fields.insert(TAG, value);
            assert_eq!(request.sought(), None);
        }
        request.seek(&sought(&"a".repeat(FILTER_BYTES_MAX)), Offset::new(7));
        assert_eq!(request.sought(), None);
    }

    #[test]
    fn skipped_records_field_round_trips() {
        let sifted = SkippedRecords { next: Offset::new(9), records: 8, bytes: 1 << 40 };
        let mut data = PartitionData::default();
        assert_eq!(data.sifted(), None);
        data.set_skipped_records(sifted);
        assert_eq!(data.sifted(), Some(sifted));
    }
}
