//! Groups adjacent segments that compaction merges into one, up to the segment size limit.

use keld_types::Offset;
use std::ops::Range;

/// The base offset and file sizes of a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SegmentSizes {
    pub(crate) base: Offset,
    pub(crate) log: u64,
    pub(crate) offset_index: u64,
    pub(crate) time_index: u64,
}

/// Splits consecutive segments into groups, each of which compaction merges into one segment. As in
/// Kafka, the groups are filled greedily, starting from the oldest segment. `end` is the offset
/// after the last segment.
pub(crate) fn group(
    segments: &[SegmentSizes],
    segment_bytes: u64,
    index_bytes: u64,
    end: Offset,
) -> Vec<Range<usize>> {
    let mut groups = Vec::new();
    let mut rest = segments.iter().enumerate().peekable();
    while let Some((start, first)) = rest.next() {
        let mut sum = *first;
        let mut count = 1;
        while let Some((index, next)) = rest.peek() {
            let behind = segments.get(index + 1).map_or(end, |after| after.base);
            // Index entries store 31-bit offsets relative to the group's base offset.
            let is_near = next.log == 0 || behind - first.base <= i64::from(i32::MAX) + 1;
            let fits = sum.log.saturating_add(next.log) <= segment_bytes
                && sum.offset_index.saturating_add(next.offset_index) <= index_bytes
                && sum.time_index.saturating_add(next.time_index) <= index_bytes;
            if !is_near || !fits {
                break;
            }
            sum.log += next.log;
            sum.offset_index += next.offset_index;
            sum.time_index += next.time_index;
            count += 1;
            rest.next();
        }
        groups.push(start..start + count);
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sizes(base: i64, log: u64) -> SegmentSizes {
        SegmentSizes { base: Offset::new(base), log, offset_index: 8, time_index: 12 }
    }

    fn grouped(
        segments: &[SegmentSizes],
        segment_bytes: u64,
        index_bytes: u64,
    ) -> Vec<Range<usize>> {
        group(segments, segment_bytes, index_bytes, Offset::new(i64::MAX / 2))
    }

    #[test]
    fn adjacent_segments_are_grouped_up_to_the_segment_and_index_size_limits() {
        let segments = [sizes(0, 40), sizes(10, 60), sizes(20, 1), sizes(30, 99), sizes(40, 0)];
        assert_eq!(grouped(&segments, 100, 1000), [0..2, 2..5]);
        assert_eq!(grouped(&segments, 1, 1000), [0..1, 1..2, 2..3, 3..4, 4..5]);
        assert_eq!(grouped(&segments, 1000, 1000), vec![0..5]);
        assert_eq!(grouped(&segments, 1000, 24), [0..2, 2..4, 4..5]);
        assert!(grouped(&[], 1000, 24).is_empty());
    }

    #[test]
    fn segments_beyond_the_relative_offset_range_are_grouped_only_if_empty() {
        let far = i64::from(i32::MAX);
        let segments = [sizes(0, 10), sizes(10, 10), sizes(far, 10)];
        let end = Offset::new(far + 1);
        assert_eq!(
            group(&segments, 100, 100, end),
            vec![0..3],
            "the last offset is just near enough"
        );
        assert_eq!(group(&segments, 100, 100, end.next()), [0..2, 2..3]);
        let empty = [sizes(0, 10), sizes(far * 3, 0), sizes(far * 4, 10)];
        assert_eq!(group(&empty, 100, 100, Offset::new(far * 5)), [0..2, 2..3]);
    }
}
