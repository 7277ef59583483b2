//! Keeps a connection's requests in order when one must wait before it is applied.
//!
//! A connection polls only its next response. So a waiting request, once applied, also applies the
//! requests queued behind it, and only their responses wait for their turn. All of this runs
//! sequentially on the connection's task.

use crate::reply::Reply;
use keld_env::BoxFuture;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A request that may have to wait.
pub(super) trait Waits: Send {
    /// Applies the request if it does not need to wait.
    fn now(&mut self) -> Option<Reply>;

    /// Applies the request as soon as possible.
    fn later(self: Box<Self>) -> BoxFuture<Reply>;
}

/// The ordering queues, by connection id.
#[derive(Debug, Default)]
pub(crate) struct Lines {
    by_connection: Mutex<HashMap<u64, Arc<Line>>>,
}

/// The ordering queue of one connection.
#[derive(Default)]
pub(super) struct Line {
    places: Mutex<Places>,
}

#[derive(Default)]
struct Places {
    next: u64,
    by_number: BTreeMap<u64, Place>,
}

enum Place {
    /// Not applied yet.
    Waits(Box<dyn Waits>),
    /// Being applied. No later request may overtake it.
    Begun,
    /// Applied. The response is waiting to be sent.
    Done(Box<Reply>),
}

/// A request's slot in the queue, released when it responds or the connection closes.
struct Turn {
    line: Arc<Line>,
    number: u64,
}

impl fmt::Debug for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Line").field("length", &self.places().by_number.len()).finish()
    }
}

impl Lines {
    fn lines(&self) -> MutexGuard<'_, HashMap<u64, Arc<Line>>> {
        self.by_connection.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn of(&self, connection_id: u64) -> Arc<Line> {
        Arc::clone(self.lines().entry(connection_id).or_default())
    }

    /// Removes the queue of a closed connection.
    pub(crate) fn forget(&self, connection_id: u64) {
        self.lines().remove(&connection_id);
    }
}

impl Line {
    fn places(&self) -> MutexGuard<'_, Places> {
        self.places.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies a request after all earlier ones.
    pub(super) fn handle(self: &Arc<Self>, mut request: Box<dyn Waits>) -> Reply {
        let mut places = self.places();
        let has_waiting = places.by_number.values().any(|place| !matches!(place, Place::Done(_)));
        if !has_waiting && let Some(reply) = request.now() {
            return reply;
        }
        let number = places.next;
        places.next += 1;
        places.by_number.insert(number, Place::Waits(request));
        let turn = Turn { line: Arc::clone(self), number };
        Reply::Eventually(Box::pin(turn.answer()))
    }

    /// Applies the requests queued behind `done`, up to the first that must wait.
    fn advance(&self, done: u64) {
        let mut places = self.places();
        places.by_number.remove(&done);
        for place in places.by_number.values_mut() {
            if let Place::Waits(request) = place {
                let Some(reply) = request.now() else { return };
                *place = Place::Done(Box::new(reply));
            }
        }
    }
}

impl Turn {
    /// Polled when this response is next, so all earlier requests have been applied.
    async fn answer(self) -> Reply {
        let place = {
            let mut places = self.line.places();
            let place = places.by_number.get_mut(&self.number);
            place.map(|place| std::mem::replace(place, Place::Begun))
        };
        match place {
            Some(Place::Done(reply)) => *reply,
            Some(Place::Waits(request)) => {
                let reply = request.later().await;
                self.line.advance(self.number);
                reply
            }
            // Unreachable: only this ticket takes the slot.
            Some(Place::Begun) | None => Reply::Close,
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.line.places().by_number.remove(&self.number);
    }
}

#[cfg(test)]
mod tests;
