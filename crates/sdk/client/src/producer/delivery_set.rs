//! Awaits many deliveries, with one wake-up and one result for each written batch.

use super::delivery::Delivery;
use crate::error::ClientError;
use futures_util::FutureExt as _;
use futures_util::stream::{FuturesUnordered, Stream, StreamExt as _};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// A stream of the results of [`Delivery`] futures, in the order in which their batches complete.
/// An item is a number of written records, or the error of one record. The stream yields `None`
/// while it is empty.
#[derive(Debug, Default)]
pub struct DeliverySet {
    watched: FuturesUnordered<Watched>,
    /// The other deliveries of each batch whose first delivery is in `watched`, by batch ID.
    followers: BTreeMap<usize, VecDeque<Delivery>>,
    /// The followers of the batch that completed last, apart from those that are counted as written.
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
    /// The `batch_id`, and the indexes of the batch's records that were written with this one.
    type Output = (Option<usize>, Result<Range<usize>, ClientError>);

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        let result = ready!(this.delivery.poll_unpin(context));
        Poll::Ready((this.batch_id, result.map(|_| this.delivery.settled_places())))
    }
}

impl DeliverySet {
    /// Adds a delivery. Returns whether it is the first one of its batch.
    pub fn push(&mut self, delivery: Delivery) -> bool {
        self.count += 1;
        let batch_id = delivery.batch_id();
        match self.followers.entry(batch_id) {
            Entry::Occupied(entry) => {
                entry.into_mut().push_back(delivery);
                false
            }
            Entry::Vacant(entry) => {
                entry.insert(VecDeque::new());
                self.watched.push(Watched { delivery, batch_id: Some(batch_id) });
                true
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
    type Item = Result<usize, ClientError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        while let Some(mut delivery) = this.released.pop_front() {
            if let Poll::Ready(result) = delivery.poll_unpin(context) {
                this.count -= 1;
                return Poll::Ready(Some(result.map(|_| 1)));
            }
            // The batch was split, and this record's part is still in flight.
            this.watched.push(Watched { delivery, batch_id: None });
        }

        let Some((batch_id, result)) = ready!(this.watched.poll_next_unpin(context)) else {
            return Poll::Ready(None);
        };
        this.released = batch_id.and_then(|id| this.followers.remove(&id)).unwrap_or_default();
        let mut count = 1;
        if let Ok(written) = &result {
            let followers = this.released.len();
            this.released.retain(|delivery| !written.contains(&delivery.place()));
            count += followers - this.released.len();
        }
        this.count -= count;
        Poll::Ready(Some(result.map(|_| count)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::producer::delivery::{DeliveryResult, Promise};
    use keld_types::{Offset, PartitionIndex, TopicName, TopicPartition};

    fn acknowledge(promise: Promise) {
        promise.keep(DeliveryResult::Written {
            partition: TopicPartition::new(TopicName::new("t"), PartitionIndex::new(0)),
            base_offset: Offset::ZERO,
            log_append_time: None,
        });
    }

    /// The counts of written records, with 0 for each failed one.
    fn completed(set: &mut DeliverySet) -> Vec<usize> {
        let mut counts = Vec::new();
        while let Some(Some(result)) = set.next().now_or_never() {
            counts.push(result.unwrap_or(0));
        }
        counts
    }

    #[test]
    fn each_record_completes_with_its_own_batch_or_part_of_a_batch() {
        let mut set = DeliverySet::default();
        let mut slow = Promise::default();
        let mut fast = Promise::default();
        for place in 0..4 {
            assert_eq!(set.push(slow.add(0)), place == 0);
            assert_eq!(set.push(fast.add(0)), place == 0);
        }
        assert!(completed(&mut set).is_empty());

        acknowledge(fast);
        assert_eq!(completed(&mut set), [4]);

        let rest = slow.split_off(2);
        acknowledge(slow);
        assert_eq!(completed(&mut set), [2]);
        assert_eq!(set.len(), 2);

        drop(rest);
        assert_eq!(completed(&mut set), [0, 0]);
        assert!(set.is_empty());
    }

    #[test]
    fn a_failed_part_of_a_batch_does_not_hide_the_written_one() {
        let mut set = DeliverySet::default();
        let mut failed = Promise::default();
        for _ in 0..4 {
            set.push(failed.add(0));
        }

        acknowledge(failed.split_off(2));
        drop(failed);
        assert_eq!(completed(&mut set), [0, 0, 1, 1]);
        assert!(set.is_empty());
    }
}
