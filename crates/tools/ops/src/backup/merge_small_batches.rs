//! Merges consecutive small batches. A broker's cost is per batch, and only five can be in flight
//! per partition.
//!
//! Only uncompressed batches without offset gaps are merged, so merging costs one copy and
//! preserves every offset. Other batches are left unchanged.

use keld_client::{Admin, ConfigResource, ConfigResourceType};
use keld_record::{BatchBuilder, BatchHeader, Compression, RecordBatch};
use keld_types::TopicName;

/// Maximum size of a merged batch. Larger ones gain little, and consumers must fetch batches whole.
const BYTES_MAX: usize = 256 << 10;

/// The maximum number of bytes by which a record can grow when its batch is merged with others. It
/// can grow because its offset delta, timestamp delta and length are varints.
const GROWTH_MAX: usize = 14;

/// Returns the maximum size in bytes to which record batches may be merged for `topic`, or 0 if the
/// topic's configs cannot be read.
pub(super) async fn bytes_max(admin: &Admin, topic: &TopicName) -> usize {
    let limits = async {
        // The broker may not have a new topic's metadata yet.
        admin.client().topic(topic, false).await.ok()?;
        let resource = ConfigResource::new(ConfigResourceType::Topic, topic.as_str());
        let described = admin.describe_configs(&[resource], false, false).await.ok()?;
        let entries = described.into_values().next()?.ok()?;
        let of = |name: &str| -> Option<usize> {
            entries.iter().find(|entry| entry.name == name)?.value.as_deref()?.parse().ok()
        };
        Some(of("max.message.bytes")?.min(of("segment.bytes")?))
    };
    limits.await.map_or(0, |limit| limit.min(BYTES_MAX))
}

/// Merges batches into as few as possible, each at most `bytes_max`.
pub(super) fn joined(batches: &[RecordBatch], bytes_max: usize) -> Vec<RecordBatch> {
    let mut joined = Vec::new();
    let mut rest = batches;
    while let Some((run, after)) = rest.split_at_checked(run_length(rest, bytes_max).max(1)) {
        match Some(run).filter(|run| run.len() > 1).and_then(one_of) {
            Some(one) => joined.push(one),
            None => joined.extend_from_slice(run),
        }
        rest = after;
    }
    joined
}

/// Returns how many record batches at the start of `batches` can be merged into one batch of at
/// most `bytes_max` bytes.
fn run_length(batches: &[RecordBatch], bytes_max: usize) -> usize {
    let (mut next, mut bytes) = (None, 0);
    let follows = |header: &&BatchHeader| {
        bytes += header.size() + GROWTH_MAX * usize::try_from(header.record_count).unwrap_or(0);
        let is_next = next.replace(header.next_offset()).is_none_or(|at| at == header.base_offset);
        is_next
            && bytes <= bytes_max
            && header.compression() == Some(Compression::None)
            && !header.is_control()
            && i64::from(header.record_count) == i64::from(header.last_offset_delta) + 1
    };
    batches.iter().map(RecordBatch::header).take_while(follows).count()
}

fn one_of(run: &[RecordBatch]) -> Option<RecordBatch> {
    let first = run.first()?.header().base_offset;
    let mut builder = BatchBuilder::new(Compression::None).base_offset(first);
    for batch in run {
        for record in batch.records().ok()? {
            builder.append_record(&record.ok()?).ok()?;
        }
    }
    builder.finish_batch().ok()
}

#[cfg(test)]
mod tests {
    use keld_record::{Header, Record};
    use keld_types::Offset;

    use super::*;

    fn batch(codec: Compression, offsets: &[i64]) -> RecordBatch {
        let mut builder = BatchBuilder::new(codec).base_offset(Offset::new(offsets[0]));
        for offset in offsets {
            let record = Record {
                offset: Offset::new(*offset),
                // Widely spaced and unordered timestamps.
                timestamp: (offset % 3) << 60,
                key: (offset % 2 == 0).then(|| "key".into()),
                value: (offset % 5 > 0).then(|| offset.to_string().into()),
                headers: vec![Header::new("a", "b")],
            };
            builder.append_at(&record).expect("grows");
        }
        builder.finish_batch().expect("records")
    }

    fn records(batches: &[RecordBatch]) -> Vec<Record> {
        let records = batches.iter().flat_map(|batch| batch.records().expect("readable"));
        records.map(|record| record.expect("whole")).collect()
    }

    #[test]
    fn only_adjacent_uncompressed_batches_are_merged() {
        let plain = |offsets: &[i64]| batch(Compression::None, offsets);
        let batches = [
            plain(&[3, 4]),
            plain(&[5]),
            plain(&[7]),
            plain(&[8, 9]),
            batch(Compression::Lz4, &[10]),
            plain(&[11]),
            plain(&[12, 14]),
            plain(&[15]),
        ];
        let joined = joined(&batches, BYTES_MAX);
        let firsts: Vec<i64> = joined.iter().map(|it| it.header().base_offset.get()).collect();
        assert_eq!(firsts, [3, 7, 10, 11, 12, 15]);
        assert_eq!(records(&joined), records(&batches));
    }

    #[test]
    fn merged_batches_respect_the_size_limit() {
        let batches: Vec<_> = (0..200).map(|offset| batch(Compression::None, &[offset])).collect();
        assert_eq!(joined(&batches, 0).len(), 200);
        for bytes_max in [200, 1_000, 10_000] {
            let joined = joined(&batches, bytes_max);
            assert!(joined.len() < 200 && joined.iter().all(|it| it.bytes().len() <= bytes_max));
            assert_eq!(records(&joined), records(&batches));
        }
    }
}
