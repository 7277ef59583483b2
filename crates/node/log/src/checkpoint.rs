//! Kafka's text checkpoint files: a version line, a count line, then one entry per line.
//!
//! ```text
//! 0
//! 2
//! topic-a 0 1234
//! topic-b 3 17
//! ```
//!
//! A checkpoint is replaced atomically: write a temporary file, sync, rename, sync the directory.
//! Decoding returns every entry or an error, never a partial result.

use keld_types::{LeaderEpoch, Offset, PartitionIndex, TopicName, TopicPartition};
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// Size limit in bytes for reading a checkpoint file. It fits a million partitions with
/// maximum-length topic names.
pub(crate) const BYTES_MAX: u64 = 512 << 20;

/// One offset per partition. Each of a log directory's four offset checkpoint files, such as
/// `recovery-point-offset-checkpoint`, stores such a map.
pub(crate) type PartitionOffsets = BTreeMap<TopicPartition, Offset>;

/// Encodes one offset per partition as the text of a Kafka offset checkpoint file.
pub(crate) fn encode_offsets(offsets: &PartitionOffsets) -> String {
    let mut text = format!("0\n{}\n", offsets.len());
    for (partition, offset) in offsets {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{} {} {offset}", partition.topic, partition.partition);
    }
    text
}

/// Parses the text of a Kafka offset checkpoint file into one offset per partition.
pub(crate) fn decode_offsets(content: &[u8]) -> Result<PartitionOffsets, String> {
    let mut offsets = PartitionOffsets::new();
    decode(content, |line| {
        let mut fields = line.split_ascii_whitespace();
        let (topic, partition, offset) = (fields.next()?, fields.next()?, fields.next()?);
        let partition = PartitionIndex::new(partition.parse().ok()?);
        let offset = Offset::new(offset.parse().ok()?);
        if fields.next().is_some() {
            return None;
        }
        offsets.insert(TopicPartition::new(TopicName::new(topic), partition), offset);
        Some(())
    })?;
    Ok(offsets)
}

/// Encodes `leader-epoch-checkpoint`.
pub(crate) fn encode_epochs(entries: &[(LeaderEpoch, Offset)]) -> String {
    let mut text = format!("0\n{}\n", entries.len());
    for (epoch, start) in entries {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{epoch} {start}");
    }
    text
}

/// Reads `leader-epoch-checkpoint`.
pub(crate) fn decode_epochs(content: &[u8]) -> Result<Vec<(LeaderEpoch, Offset)>, String> {
    let mut entries = Vec::new();
    decode(content, |line| {
        let mut fields = line.split_ascii_whitespace();
        let epoch = fields.next()?.parse().ok().filter(|epoch| *epoch >= 0)?;
        let start = fields.next()?.parse().ok().filter(|start| *start >= 0)?;
        if fields.next().is_some() {
            return None;
        }
        entries.push((LeaderEpoch::new(epoch), Offset::new(start)));
        Some(())
    })?;
    Ok(entries)
}

/// Checks the format version and the entry count of a checkpoint file, and passes each entry line
/// to `entry`.
fn decode(content: &[u8], mut entry: impl FnMut(&str) -> Option<()>) -> Result<(), String> {
    let text = std::str::from_utf8(content).map_err(|_| "not UTF-8".to_owned())?;
    if text.is_empty() {
        // Kafka creates the files of a log directory empty, long before the first entry.
        return Ok(());
    }
    let mut lines = text.lines();
    let version = lines.next().unwrap_or_default().trim();
    if version != "0" {
        return Err(format!("unknown version `{version}`"));
    }
    let expected = lines.next().ok_or("missing entry count")?.trim();
    let expected: usize = expected.parse().map_err(|_| format!("bad count `{expected}`"))?;
    let mut found = 0;
    for line in lines.filter(|line| !line.trim().is_empty()) {
        entry(line).ok_or_else(|| format!("malformed line `{line}`"))?;
        found += 1;
    }
    if found != expected {
        return Err(format!("found {found} entries, expected {expected}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_are_written_as_kafka_writes_them() {
        let mut offsets = PartitionOffsets::new();
        let topic = |name: &str, index| {
            TopicPartition::new(TopicName::new(name), PartitionIndex::new(index))
        };
        offsets.insert(topic("b", 3), Offset::new(17));
        offsets.insert(topic("a", 0), Offset::new(1234));
        let text = encode_offsets(&offsets);
        assert_eq!(text, "0\n2\na 0 1234\nb 3 17\n");
        assert_eq!(decode_offsets(text.as_bytes()), Ok(offsets));
    }

    #[test]
    fn a_truncated_or_malformed_checkpoint_is_refused() {
        for bad in ["1\n0\n", "0\n", "0\nx\n", "0\n2\na 0 1\n", "0\n1\na 0\n", "0\n1\na 0 1 2\n"] {
            assert!(decode_offsets(bad.as_bytes()).is_err(), "{bad:?}");
        }
        assert_eq!(decode_offsets(b""), Ok(PartitionOffsets::new()), "as Kafka creates it");
        assert!(decode_offsets(&[0xff, 0xfe]).is_err());
        assert!(decode_epochs(b"0\n1\n-1 4\n").is_err());
    }

    proptest::proptest! {
        #[test]
        fn epochs_round_trip(entries: Vec<(u16, u32)>) {
            let entries: Vec<_> = entries
                .into_iter()
                .map(|(e, o)| (LeaderEpoch::new(e.into()), Offset::new(o.into())))
                .collect();
            let text = encode_epochs(&entries);
            proptest::prop_assert_eq!(decode_epochs(text.as_bytes()), Ok(entries));
        }

        #[test]
        fn garbage_is_an_error_and_never_a_panic(bytes: Vec<u8>) {
            // 0xff is never valid UTF-8, and no entry begins with a line that has only `x`.
            for content in [[&bytes[..], b"\xff"].concat(), [b"0\n1\nx\n", &bytes[..]].concat()] {
                assert!(decode_offsets(&content).is_err());
                assert!(decode_epochs(&content).is_err());
            }
            // Only an empty file or one that starts with version 0 is accepted.
            let may_be_valid = bytes.is_empty() || bytes.contains(&b'0');
            assert!(may_be_valid || decode_offsets(&bytes).is_err());
            assert!(may_be_valid || decode_epochs(&bytes).is_err());
        }
    }
}
