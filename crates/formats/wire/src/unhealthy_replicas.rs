//! Keld's extension to DescribeLogDirs: the replicas in a directory that cannot be fully served,
//! with the reasons. It is a tagged field, which other implementations ignore.

use crate::messages::describe_log_dirs_response::DescribeLogDirsResult;
use bytes::Bytes;

/// The number of the tagged field that lists a log directory's unhealthy replicas. It is far above
/// Kafka's own tags, which count up from 0.
const TAG: u32 = 10_000;

impl DescribeLogDirsResult {
    /// Adds to a DescribeLogDirs result the log directory's replicas that the broker cannot fully
    /// serve, as pairs of partition and reason.
    pub fn set_troubled(&mut self, troubled: &[(String, String)]) {
        if troubled.is_empty() {
            return;
        }
        let line = |(partition, reason): &(String, String)| {
            format!("{partition}\t{}\n", reason.replace(['\n', '\t'], " "))
        };
        let text: String = troubled.iter().map(line).collect();
        self.unknown_tagged_fields.insert(TAG, Bytes::from(text));
    }

    /// Returns the log directory's replicas that the broker cannot fully serve, as pairs of
    /// partition and reason. Only Keld brokers send them.
    pub fn troubled(&self) -> Vec<(String, String)> {
        let text = self.unknown_tagged_fields.get(TAG);
        let text = text.and_then(|text| std::str::from_utf8(text).ok()).unwrap_or_default();
        let lines = text.lines().filter_map(|line| line.split_once('\t'));
        lines.map(|(partition, reason)| (partition.to_owned(), reason.to_owned())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Decode, Decoder, Encode, Encoder};

    #[test]
    fn unhealthy_replicas_round_trip_in_a_tagged_field() {
        let mut told = DescribeLogDirsResult::default();
        told.set_troubled(&[]);
        assert!(told.unknown_tagged_fields.is_empty());
        told.set_troubled(&[("a-0".to_owned(), "gone\nfor good".to_owned())]);
        let mut out = Encoder::new();
        told.encode(&mut out, 5).expect("encodes");
        let mut input = Decoder::new(out.finish_bytes().expect("no files"));
        let heard = DescribeLogDirsResult::decode(&mut input, 5).expect("decodes");
        assert_eq!(heard.troubled(), [("a-0".to_owned(), "gone for good".to_owned())]);
    }
}
