//! Reserves file descriptors so that logs and inter-node connections can be opened however many
//! clients connect.
//!
//! The OS assigns the lowest free descriptor, so a new connection's descriptor number shows how
//! many the whole process has in use.

use std::sync::atomic::{AtomicBool, Ordering};

/// One in this many of the process's file descriptors is reserved for uses other than connections.
const RESERVE_PART: usize = 8;
/// The maximum number of file descriptors that are reserved for uses other than connections.
const RESERVE_MAX: usize = 4096;

/// Decides whether enough file descriptors are left for a new connection.
#[derive(Debug)]
pub(crate) struct DescriptorReserve {
    max: usize,
    is_short: AtomicBool,
}

/// Whether a file descriptor is available for a new connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Availability {
    /// The connection can be accepted.
    Enough,
    /// File descriptors are short, so the new connection can be accepted only if an idle connection
    /// is closed.
    AfterEviction,
    /// File descriptors are exhausted, so the new connection must be rejected.
    Exhausted,
}

impl DescriptorReserve {
    /// Creates the file descriptor reserve for a process whose open file limit is `max`.
    pub(crate) fn new(max: usize) -> Self {
        Self { max, is_short: AtomicBool::new(false) }
    }

    /// Checks whether enough file descriptors are left to serve a new connection, judging by the
    /// connection's descriptor number. Logs when a shortage begins and ends.
    pub(crate) fn room(&self, descriptor: Option<usize>) -> Availability {
        let reserve = (self.max / RESERVE_PART).min(RESERVE_MAX);
        let Some(used) = descriptor else { return Availability::Enough };
        if used < self.max - reserve {
            if self.is_short.load(Ordering::Relaxed) && self.is_short.swap(false, Ordering::Relaxed)
            {
                tracing::info!(
                    used,
                    max = self.max,
                    "file descriptors are available again; accepting connections"
                );
            }
            return Availability::Enough;
        }
        self.note_short();
        if used < self.max - reserve / 2 {
            Availability::AfterEviction
        } else {
            Availability::Exhausted
        }
    }

    /// Logs the descriptor shortage, once per shortage.
    pub(crate) fn note_short(&self) {
        if !self.is_short.swap(true, Ordering::Relaxed) {
            tracing::error!(
                max = self.max,
                "file descriptors are nearly exhausted: closing idle connections and rejecting \
                 new ones; raise the open file limit (ulimit -n, LimitNOFILE) or check for a \
                 connection leak"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_eighth_of_the_descriptor_limit_is_reserved() {
        let descriptors = DescriptorReserve::new(1000);
        let of = |used| descriptors.room(Some(used));
        assert_eq!([of(3), of(874)], [Availability::Enough; 2]);
        assert_eq!([of(875), of(937)], [Availability::AfterEviction; 2]);
        assert_eq!(of(938), Availability::Exhausted);
        assert_eq!(descriptors.room(None), Availability::Enough);
        assert_eq!(DescriptorReserve::new(usize::MAX).room(Some(1 << 20)), Availability::Enough);
    }
}
