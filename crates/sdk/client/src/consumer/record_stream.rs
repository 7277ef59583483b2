//! Consumes one record at a time, also as a [`Stream`].
//!
//! No record is buffered outside the consumer, so a commit never covers one that the application
//! has not received.

use super::{Consumer, ConsumerRecord};
use crate::error::ClientError;
use futures_util::stream::{self, Stream};
use std::time::Duration;

/// How long records are taken from one partition's buffer between two polls. A poll takes time in
/// proportion to the number of partitions, which is too much for each record.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The timeout of one poll. An empty poll is repeated.
const POLL_TIMEOUT: Duration = Duration::from_secs(60);

impl Consumer {
    /// Waits for the next record. Like [`poll`](Self::poll), it is cancel safe.
    pub async fn recv(&mut self) -> Result<ConsumerRecord, ClientError> {
        if let Some(record) = self.next_buffered() {
            return Ok(record);
        }

        loop {
            if let Some(record) = self.poll_up_to(POLL_TIMEOUT, 1).await?.pop() {
                let until = self.client.env().clock.monotonic() + POLL_INTERVAL;
                self.receiving = Some((record.partition.clone(), until));
                return Ok(record);
            }
        }
    }

    /// Returns the results of [`recv`](Self::recv) as a stream, which does not end, not even after
    /// an error. Dropping it loses no record.
    pub fn stream(
        &mut self,
    ) -> impl Stream<Item = Result<ConsumerRecord, ClientError>> + Send + Unpin + '_ {
        Box::pin(stream::unfold(self, |consumer| async move {
            let received = consumer.recv().await;
            Some((received, consumer))
        }))
    }

    /// Returns `None` whenever a poll is needed, which also reports a decoding error.
    fn next_buffered(&mut self) -> Option<ConsumerRecord> {
        let now = self.client.env().clock.monotonic();
        let (partition, _) = self.receiving.as_ref().filter(|(_, until)| now < *until)?;
        let assigned = self.assigned.get_mut(partition).filter(|assigned| !assigned.is_paused)?;
        let buffer = assigned.buffer.as_mut()?;

        let record = buffer.next().ok()??;
        assigned.position = Some(buffer.position());
        assigned.note_epoch(record.leader_epoch);
        Some(record)
    }
}
