//! Keeps a connection's requests in order when one must wait before it is applied.
//!
//! A connection polls only its next response. So a waiting request, once applied, also applies the
//! requests queued behind it, and only their responses wait for their turn. All of this runs
//! sequentially on the connection's task.

use crate::network::reply::Reply;
use keld_env::BoxFuture;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A Produce request that may have to wait, for schema validation or transaction verification,
/// before it is applied.
pub(super) trait DeferredRequest: Send {
    /// Appends the Produce request's batches and returns its reply, if that is possible without
    /// waiting. Returns `None` if the request must wait.
    fn now(&mut self) -> Option<Reply>;

    /// Returns a future that waits until the Produce request can proceed, then appends its batches
    /// and yields the reply.
    fn later(self: Box<Self>) -> BoxFuture<Reply>;
}

/// The queues that keep each connection's waiting Produce requests in order, by connection id.
#[derive(Debug, Default)]
pub(crate) struct OrderingQueues {
    by_connection: Mutex<HashMap<u64, Arc<OrderingQueue>>>,
}

/// Keeps one connection's Produce requests in order while one of them has to wait.
#[derive(Default)]
pub(super) struct OrderingQueue {
    places: Mutex<Slots>,
}

#[derive(Default)]
struct Slots {
    next: u64,
    by_number: BTreeMap<u64, Slot>,
}

enum Slot {
    /// A queued Produce request whose batches have not been appended yet.
    DeferredRequest(Box<dyn DeferredRequest>),
    /// This Produce request is being processed. No later request of the connection may overtake it.
    Begun,
    /// This Produce request has been processed, and its reply is waiting to be sent.
    Done(Box<Reply>),
}

/// A Produce request's place in its connection's ordering queue. It is released when the request is
/// answered or the connection closes.
struct QueueTicket {
    line: Arc<OrderingQueue>,
    number: u64,
}

impl fmt::Debug for OrderingQueue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OrderingQueue").field("length", &self.places().by_number.len()).finish()
    }
}

impl OrderingQueues {
    fn ordering_queues(&self) -> MutexGuard<'_, HashMap<u64, Arc<OrderingQueue>>> {
        self.by_connection.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn of(&self, connection_id: u64) -> Arc<OrderingQueue> {
        Arc::clone(self.ordering_queues().entry(connection_id).or_default())
    }

    /// Removes the queue of waiting Produce requests for a connection that has closed.
    pub(crate) fn forget(&self, connection_id: u64) {
        self.ordering_queues().remove(&connection_id);
    }
}

impl OrderingQueue {
    fn places(&self) -> MutexGuard<'_, Slots> {
        self.places.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Processes a Produce request once all earlier Produce requests of the same connection have
    /// been processed.
    pub(super) fn handle(self: &Arc<Self>, mut request: Box<dyn DeferredRequest>) -> Reply {
        let mut places = self.places();
        let has_waiting = places.by_number.values().any(|place| !matches!(place, Slot::Done(_)));
        if !has_waiting && let Some(reply) = request.now() {
            return reply;
        }
        let number = places.next;
        places.next += 1;
        places.by_number.insert(number, Slot::DeferredRequest(request));
        let turn = QueueTicket { line: Arc::clone(self), number };
        Reply::Eventually(Box::pin(turn.answer()))
    }

    /// Removes the finished Produce request numbered `done` from the connection's queue. Then
    /// processes the following requests, up to the first that must wait.
    fn advance(&self, done: u64) {
        let mut places = self.places();
        places.by_number.remove(&done);
        for place in places.by_number.values_mut() {
            if let Slot::DeferredRequest(request) = place {
                let Some(reply) = request.now() else { return };
                *place = Slot::Done(Box::new(reply));
            }
        }
    }
}

impl QueueTicket {
    /// Processes this queued Produce request, unless that has already happened, and returns its
    /// reply. The connection polls this only when the response is the next to send, so all earlier
    /// requests have been processed.
    async fn answer(self) -> Reply {
        let place = {
            let mut places = self.line.places();
            let place = places.by_number.get_mut(&self.number);
            place.map(|place| std::mem::replace(place, Slot::Begun))
        };
        match place {
            Some(Slot::Done(reply)) => *reply,
            Some(Slot::DeferredRequest(request)) => {
                let reply = request.later().await;
                self.line.advance(self.number);
                reply
            }
            // Unreachable: only this ticket takes the slot.
            Some(Slot::Begun) | None => Reply::Close,
        }
    }
}

impl Drop for QueueTicket {
    fn drop(&mut self) {
        self.line.places().by_number.remove(&self.number);
    }
}

#[cfg(test)]
mod tests;
