//! Change notification for the idle partitions of a follower's fetch session. A partition on which
//! the follower is caught up registers with the session's [`Alarm`], which outlives single
//! requests, and is not read again until it changes.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Waker};

/// Collects the registered partitions that have changed, reporting each once. As a future, it is
/// ready while any change is pending.
#[derive(Debug, Default)]
pub struct Alarm(Mutex<Rung>);

#[derive(Debug, Default)]
struct Rung {
    places: Vec<u64>,
    waker: Option<Waker>,
}

impl Alarm {
    fn rung(&self) -> MutexGuard<'_, Rung> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the tokens of the partitions that changed since the last call.
    pub fn take(&self) -> Vec<u64> {
        std::mem::take(&mut self.rung().places)
    }
}

impl Future for &Alarm {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut rung = self.rung();
        if !rung.places.is_empty() {
            return Poll::Ready(());
        }
        rung.waker = Some(context.waker().clone());
        Poll::Pending
    }
}

/// The fetch sessions to notify when a partition changes, with at most one entry per session.
#[derive(Debug, Default)]
pub(crate) struct Alarms(Vec<(Weak<Alarm>, u64)>);

impl Alarms {
    pub(crate) fn set(&mut self, alarm: &Arc<Alarm>, place: u64) {
        self.0.retain(|(held, _)| held.strong_count() > 0 && held.as_ptr() != Arc::as_ptr(alarm));
        self.0.reserve_exact(1);
        self.0.push((Arc::downgrade(alarm), place));
    }

    /// Notifies and unregisters every session, passing its waker to `wake`.
    pub(crate) fn ring(&mut self, mut wake: impl FnMut(Waker)) {
        for (alarm, place) in self.0.drain(..) {
            let Some(alarm) = alarm.upgrade() else { continue };
            let mut rung = alarm.rung();
            rung.places.push(place);
            let waker = rung.waker.take();
            drop(rung);
            waker.into_iter().for_each(&mut wake);
        }
    }
}
