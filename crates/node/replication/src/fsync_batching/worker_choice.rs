//! Decides whether a journal round may run on a worker thread.

use keld_env::Monotonic;
use std::time::Duration;

/// A worker submits a write only within this time of the start of a completed one. Submitting blocks
/// while the disk's queue is full, as it soon is when the disk hangs.
const RESPONSIVE_TIME: Duration = Duration::from_millis(50);

/// After a larger record, rounds run on a thread, so that the worker reads requests while a
/// record is copied and submitted. A limit of 256 KiB cost 7 % of the throughput to 64 partitions.
const RECORD_BYTES_MAX: u64 = 16 << 10;

/// How long rounds stay on threads after a larger record. Otherwise records of mixed sizes, such as
/// a Java producer's, would move the rounds back and forth.
const LARGE_RECORD_BACKOFF: Duration = Duration::from_millis(50);

/// How long rounds stay on threads after a worker could not start a write.
const REFUSAL_BACKOFF: Duration = Duration::from_secs(1);

/// Decides from the recent journal writes whether the next round runs on a worker.
#[derive(Debug, Default)]
pub(super) struct WorkerChoice {
    allowed_until: Monotonic,
    refused_until: Monotonic,
}

impl WorkerChoice {
    pub(super) fn note_write(&mut self, begun: Monotonic, bytes: u64) {
        self.allowed_until = begun + RESPONSIVE_TIME;
        if bytes > RECORD_BYTES_MAX {
            self.refused_until = self.refused_until.max(begun + LARGE_RECORD_BACKOFF);
        }
    }

    pub(super) fn is_allowed(&self, now: Monotonic) -> bool {
        (self.refused_until..self.allowed_until).contains(&now)
    }

    pub(super) fn note_refusal(&mut self, now: Monotonic) {
        self.refused_until = now + REFUSAL_BACKOFF;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worker_writes_only_soon_after_a_small_write_and_not_after_a_refusal() {
        let at = Duration::from_millis;
        let mut choice = WorkerChoice::default();
        assert!(!choice.is_allowed(at(0)), "nothing is known of the disk");

        choice.note_write(at(100), 4096);
        assert!(choice.is_allowed(at(149)));
        assert!(!choice.is_allowed(at(150)));

        choice.note_write(at(200), RECORD_BYTES_MAX + 4096);
        assert!(!choice.is_allowed(at(201)));
        choice.note_write(at(240), 4096);
        assert!(!choice.is_allowed(at(249)), "a small record among large ones");
        assert!(choice.is_allowed(at(250)));

        choice.note_refusal(at(300));
        choice.note_write(at(1290), 4096);
        assert!(!choice.is_allowed(at(1299)));
        assert!(choice.is_allowed(at(1300)));
    }
}
