//! Awaits many deliveries, with one wake-up per batch instead of one per record.

use super::RecordMetadata;
use super::delivery::Delivery;
use crate::error::ClientError;
use futures_util::FutureExt as _;
use futures_util::stream::{FuturesUnordered, Stream, StreamExt as _};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

type RecordResult = Result<RecordMetadata, ClientError>;

/// A stream of the results of [`Delivery`] futures, in the order in which their batches complete.
/// It yields `None` while it is empty.
#[derive(Debug, Default)]
pub struct DeliverySet {
    watched: FuturesUnordered<Watched>,
    /// The other deliveries of each batch whose first delivery is in `watched`, by batch ID.
    followers: BTreeMap<usize, VecDeque<Delivery>>,
    /// The followers of the batch that completed last.
    released: VecDeque<Delivery>,
    count: usize,
}

#[derive(Debug)]
struct Watched {
    delivery: Delivery,
    /// The key of the delivery's followers, if it may have any.
    batch_id: Option<usize>,
}

impl Future for Watched {
    type Output = (Option<usize>, RecordResult);

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        let result = ready!(this.delivery.poll_unpin(context));
        Poll::Ready((this.batch_id, result))
    }
}

impl DeliverySet {
    /// Adds a delivery.
    pub fn push(&mut self, delivery: Delivery) {
        self.count += 1;
        let batch_id = delivery.batch_id();
        match self.followers.entry(batch_id) {
            Entry::Occupied(entry) => entry.into_mut().push_back(delivery),
            Entry::Vacant(entry) => {
                entry.insert(VecDeque::new());
                self.watched.push(Watched { delivery, batch_id: Some(batch_id) });
            }
        }
    }

    /// The number of deliveries whose result has not been returned yet.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether every result has been returned.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }
}

impl Stream for DeliverySet {
    type Item = Result<RecordMetadata, ClientError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        while let Some(mut delivery) = this.released.pop_front() {
            if let Poll::Ready(result) = delivery.poll_unpin(context) {
                this.count -= 1;
                return Poll::Ready(Some(result));
            }
            // The batch was split, and this record's part is still in flight.
            this.watched.push(Watched { delivery, batch_id: None });
        }

        let Some((batch_id, result)) = ready!(this.watched.poll_next_unpin(context)) else {
            return Poll::Ready(None);
        };
        this.released = batch_id.and_then(|id| this.followers.remove(&id)).unwrap_or_default();
        this.count -= 1;
        Poll::Ready(Some(result))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::producer::delivery::{DeliveryResult, Promise};
    use keld_types::{Offset, PartitionIndex, TopicName, TopicPartition};

    fn acknowledge(promise: Promise, base_offset: i64) {
        promise.keep(DeliveryResult::Written {
            partition: TopicPartition::new(TopicName::new("t"), PartitionIndex::new(0)),
            base_offset: Offset::new(base_offset),
            log_append_time: None,
        });
    }

    /// The offsets of the completed records, with -1 for a failed one.
    fn completed(set: &mut DeliverySet) -> Vec<i64> {
        let mut offsets = Vec::new();
        while let Some(Some(result)) = set.next().now_or_never() {
            offsets.push(result.map_or(-1, |metadata| metadata.offset.get()));
        }
        offsets
    }

    #[test]
    fn each_record_completes_with_its_own_batch_or_part_of_a_batch() {
        let mut set = DeliverySet::default();
        let mut slow = Promise::default();
        let mut fast = Promise::default();
        for _ in 0..3 {
            set.push(slow.add(0));
            set.push(fast.add(0));
        }
        assert!(completed(&mut set).is_empty());

        acknowledge(fast, 10);
        assert_eq!(completed(&mut set), [10, 11, 12]);

        let rest = slow.split_off(2);
        acknowledge(slow, 20);
        assert_eq!(completed(&mut set), [20, 21]);
        assert_eq!(set.len(), 1);

        drop(rest);
        assert_eq!(completed(&mut set), [-1]);
        assert!(set.is_empty());
    }
}
