//! What connections leave of the process's descriptors: logs must be opened and other nodes reached
//! however many clients there are.
//!
//! The system gives the lowest number that is free: a connection with a high one says by itself how
//! many descriptors are in use, by whomever.

use std::sync::atomic::{AtomicBool, Ordering};

/// The part of all descriptors that is kept free, an eighth.
const RESERVE_PART: usize = 8;
/// More than this is never needed.
const RESERVE_MAX: usize = 4096;

/// See the module's documentation.
#[derive(Debug)]
pub(crate) struct Descriptors {
    max: usize,
    is_short: AtomicBool,
}

/// Whether there is room for a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Room {
    /// There is.
    Enough,
    /// If another one ends.
    ForAnother,
    /// None at all.
    Gone,
}

impl Descriptors {
    /// Of a process that may have `max`.
    pub(crate) fn new(max: usize) -> Self {
        Self { max, is_short: AtomicBool::new(false) }
    }

    /// The room for a connection with this descriptor. Says when there begins to be too little, and
    /// when there is enough again.
    pub(crate) fn room(&self, descriptor: Option<usize>) -> Room {
        let reserve = (self.max / RESERVE_PART).min(RESERVE_MAX);
        let Some(used) = descriptor else { return Room::Enough };
        if used < self.max - reserve {
            if self.is_short.load(Ordering::Relaxed) && self.is_short.swap(false, Ordering::Relaxed)
            {
                tracing::info!(used, max = self.max, "there are descriptors for connections again");
            }
            return Room::Enough;
        }
        self.note_short();
        if used < self.max - reserve / 2 { Room::ForAnother } else { Room::Gone }
    }

    /// Says that there are too few, once.
    pub(crate) fn note_short(&self) {
        if !self.is_short.swap(true, Ordering::Relaxed) {
            tracing::error!(
                max = self.max,
                "nearly all descriptors are in use: quiet connections are closed and new ones \
                 refused; raise the limit of open files (ulimit -n, LimitNOFILE) or look who connects"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_eighth_is_for_others() {
        let descriptors = Descriptors::new(1000);
        let of = |used| descriptors.room(Some(used));
        assert_eq!([of(3), of(874)], [Room::Enough; 2]);
        assert_eq!([of(875), of(937)], [Room::ForAnother; 2]);
        assert_eq!(of(938), Room::Gone);
        assert_eq!(descriptors.room(None), Room::Enough);
        assert_eq!(Descriptors::new(usize::MAX).room(Some(1 << 20)), Room::Enough);
    }
}
