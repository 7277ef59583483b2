//! Keld's own addition to Fetch: a reader says what he seeks, and the broker leaves out batches that
//! have none of it.
//!
//! Both ways it is a tagged field, from version 12 on. A broker that does not know it, or has no time,
//! answers as ever and without its field: the reader looks at all that he gets in any case.
//!
//! ```text
//! of the request     until int64 | ignore case bool | patterns, conditions: compact arrays of strings
//! of the partition   next int64 | records int64 | bytes int64
//! ```

use crate::messages::FetchRequest;
use crate::messages::fetch_response::PartitionData;
use crate::{DecodeError, Decoder, EncodeError, Encoder, Str};
use keld_types::Offset;

/// Far from the tags that Kafka gives out from 0 up.
const TAG: u32 = 27_500;

/// What is longer is not read: more than people type, and a bound on what a broker compiles.
const SOUGHT_BYTES_MAX: usize = 1024;

/// What a reader seeks, in the words of `keld consume --grep` and `--where`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Sought {
    /// All of them are in a record that is sought.
    pub patterns: Vec<Str>,
    /// All of them hold of it.
    pub conditions: Vec<Str>,
    /// Whether capital and small letters are the same.
    pub ignore_case: bool,
}

/// What a broker has left out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sifted {
    /// Where to read on: all before it was sent or has nothing that is sought.
    pub next: Offset,
    /// Records that were left out.
    pub records: u64,
    /// Their bytes.
    pub bytes: u64,
}

impl FetchRequest {
    /// Lets the broker leave out what is not sought, of the offsets below `until`.
    pub fn seek(&mut self, sought: &Sought, until: Offset) {
        let encode = || {
            let mut out = Encoder::new();
            out.i64(until.get());
            out.bool(sought.ignore_case);
            out.strings(&sought.patterns, true, "patterns")?;
            out.strings(&sought.conditions, true, "conditions")?;
            out.finish_bytes()
        };
        let encoded: Result<_, EncodeError> = encode();
        // What cannot be said is looked for by the reader.
        if let Ok(value) = encoded {
            self.unknown_tagged_fields.insert(TAG, value);
        }
    }

    /// What the reader seeks and below which offset, if he has said so in a way that can be read.
    pub fn sought(&self) -> Option<(Sought, Offset)> {
        let value = self.unknown_tagged_fields.get(TAG)?;
        let mut input = (value.len() <= SOUGHT_BYTES_MAX).then(|| Decoder::new(value.clone()))?;
        let mut decode = || -> Result<_, DecodeError> {
            let (until, ignore_case) = (Offset::new(input.i64()?), input.bool()?);
            let patterns = input.strings(true, "patterns")?;
            let conditions = input.strings(true, "conditions")?;
            Ok((Sought { patterns, conditions, ignore_case }, until))
        };
        // More may follow in a later release, and may change what is sought.
        decode().ok().filter(|_| input.remaining() == 0)
    }
}

impl PartitionData {
    /// Tells the reader what was left out.
    pub fn tell_sifted(&mut self, sifted: Sifted) {
        let Sifted { next, records, bytes } = sifted;
        let words = [next.get().to_be_bytes(), records.to_be_bytes(), bytes.to_be_bytes()];
        self.unknown_tagged_fields.insert(TAG, words.concat().into());
    }

    /// What the broker has left out, if it has looked.
    pub fn sifted(&self) -> Option<Sifted> {
        let (words, _) = self.unknown_tagged_fields.get(TAG)?.as_chunks::<8>();
        let [next, records, bytes] = *words.first_chunk()?;
        Some(Sifted {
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
    fn what_is_sought_is_read_as_it_was_written_or_not_at_all() {
        let sought = |pattern: &str| Sought {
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
        request.seek(&sought(&"a".repeat(SOUGHT_BYTES_MAX)), Offset::new(7));
        assert_eq!(request.sought(), None);
    }

    #[test]
    fn what_was_left_out_is_read_as_it_was_told() {
        let sifted = Sifted { next: Offset::new(9), records: 8, bytes: 1 << 40 };
        let mut data = PartitionData::default();
        assert_eq!(data.sifted(), None);
        data.tell_sifted(sifted);
        assert_eq!(data.sifted(), Some(sifted));
    }
}
