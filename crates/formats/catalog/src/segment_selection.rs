//! Selects the remote segments that make up a partition's log in its latest leader epoch history.
//!
//! The object store can also hold repeated uploads, segments of replicas that rolled at other
//! offsets, and segments that an unclean election abandoned.

use std::cmp::Reverse;
use std::ops::Range;

/// The offsets and leader epochs of a segment in the object store, with data that the caller
/// attaches to it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredSegment<T> {
    /// The range of the remote segment's offsets that may be restored. If the topic came from an
    /// earlier restore that used only part of the segment, the range ends where that restore ended.
    pub offsets: Range<i64>,
    /// The segment's leader epochs with their start offsets, ascending.
    pub epochs: Vec<(i32, i64)>,
    /// The caller's own data about the segment, which is passed through unchanged.
    pub item: T,
}

impl<T> StoredSegment<T> {
    /// The leader epoch of `offset`, or -1 if unknown.
    pub fn epoch_at(&self, offset: i64) -> i32 {
        self.epochs.iter().rfind(|(_, start)| *start <= offset).map_or(-1, |(epoch, _)| *epoch)
    }
}

/// Selects the remote segments from which to restore a partition: those of `segments` that belong
/// to its latest leader epoch history. They are returned in offset order. Neighbours can overlap or
/// leave [`gaps`].
pub fn segment_chain<T>(mut segments: Vec<StoredSegment<T>>) -> Vec<StoredSegment<T>> {
    segments.sort_by_key(|it| it.offsets.end);
    let newest = segments.iter().enumerate();
    let newest = newest.max_by_key(|(_, it)| (it.epoch_at(it.offsets.end - 1), it.offsets.end));
    let mut next = newest.map(|(index, _)| index).map(|index| segments.remove(index));
    let mut chain = Vec::new();
    while let Some(segment) = next {
        let start = segment.offsets.start;
        let mut adjacent =
            segments.split_off(segments.partition_point(|it| it.offsets.end < start));
        adjacent.retain(|it| it.offsets.start < start);
        let best = adjacent.iter().enumerate();
        let best = best.max_by_key(|(_, it)| (it.epoch_at(start - 1), Reverse(it.offsets.start)));
        next = best
            .map(|(index, _)| index)
            .map(|index| adjacent.remove(index))
            .or_else(|| segments.pop());
        segments.append(&mut adjacent);
        chain.push(segment);
    }
    chain.reverse();
    chain
}

/// Returns the missing offset ranges between consecutive segments of `chain`.
pub fn gaps<T>(chain: &[StoredSegment<T>]) -> impl Iterator<Item = Range<i64>> {
    let between = chain.iter().zip(chain.iter().skip(1));
    between.map(|(one, next)| one.offsets.end..next.offsets.start).filter(|gap| !gap.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(item: char, offsets: Range<i64>, epoch: i32) -> StoredSegment<char> {
        StoredSegment { epochs: vec![(epoch, offsets.start)], offsets, item }
    }

    fn names(segments: Vec<StoredSegment<char>>) -> String {
        segment_chain(segments).iter().map(|it| it.item).collect()
    }

    #[test]
    fn repeated_and_overlapping_uploads_are_used_once() {
        let segments = [('a', 0..10), ('a', 0..10), ('x', 5..10), ('b', 8..20), ('c', 20..30)];
        assert_eq!(names(segments.map(|(name, offsets)| segment(name, offsets, 0)).into()), "abc");
    }

    #[test]
    fn segments_that_an_unclean_election_abandoned_are_left_out() {
        let abandoned = [segment('x', 10..20, 1), segment('y', 20..40, 1)];
        let kept = [segment('a', 0..10, 1), segment('b', 10..20, 2), segment('c', 20..25, 2)];
        assert_eq!(names(abandoned.into_iter().chain(kept).collect()), "abc");
    }

    #[test]
    fn a_missing_segment_is_a_gap() {
        let chain = segment_chain(vec![segment('c', 20..30, 0), segment('a', 0..10, 0)]);
        assert_eq!(gaps(&chain).map(|gap| (gap.start, gap.end)).collect::<Vec<_>>(), [(10, 20)]);
    }
}
