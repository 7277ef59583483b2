//! The order of a connection's requests when one of them has to wait before it takes effect.
//!
//! A connection polls only the answer that is due next. So what came behind a request that waits is
//! done by that one, as soon as it has taken effect itself; only the answers wait for their turn. All
//! of this runs where the connection does, one after the other.

use crate::reply::Reply;
use keld_env::BoxFuture;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A request that may have to wait.
pub(super) trait Waits: Send {
    /// Takes effect, if it can now.
    fn now(&mut self) -> Option<Reply>;

    /// Takes effect as soon as it can.
    fn later(self: Box<Self>) -> BoxFuture<Reply>;
}

/// The lines of all connections that have had one.
#[derive(Debug, Default)]
pub(crate) struct Lines {
    by_connection: Mutex<HashMap<u64, Arc<Line>>>,
}

/// The line of one connection.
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
    /// Its turn is to come.
    Waits(Box<dyn Waits>),
    /// It is being done; nothing may overtake it.
    Begun,
    /// It has taken effect, and its answer waits.
    Done(Box<Reply>),
}

/// A request's place, which it loses with its answer or with its connection.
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

    /// A connection has ended.
    pub(crate) fn forget(&self, connection_id: u64) {
        self.lines().remove(&connection_id);
    }
}

impl Line {
    fn places(&self) -> MutexGuard<'_, Places> {
        self.places.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Has a request take effect after all that came before it.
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

    /// Does what can be done now of those behind one that has taken effect.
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
    /// Polled when the answer is the next one: everything before it has taken effect.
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
            // Nobody else takes it out.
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
