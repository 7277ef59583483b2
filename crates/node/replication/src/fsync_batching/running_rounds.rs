//! Lets an observer find a round of disk syncs that does not end. Rounds record nothing for this:
//! the observer compares samples.

use super::{Committer, CommitterRole, GroupCommitters, Phase};
use keld_env::Monotonic;
use std::path::Path;

impl GroupCommitters {
    /// Identifies the round that each of the two committers of log directory `dir` is running, by
    /// the start of its oldest journal write in flight, or else the end of its previous round.
    /// `None` for a committer that runs none.
    pub fn running_rounds(&self, dir: &Path) -> [Option<Monotonic>; 2] {
        let segments = self.by_dir.lock().get(dir).cloned();
        let journal = segments.as_ref().and_then(|it| it.role.get()).and_then(CommitterRole::other);
        [segments, journal].map(|committer| committer?.running_round())
    }
}

impl Committer {
    fn running_round(&self) -> Option<Monotonic> {
        let write = self.journal().and_then(|shared| shared.policies.lock().overlap.oldest_write());
        let queue = self.queue.lock();
        write.or((queue.phase == Phase::Running).then_some(queue.last_round))
    }
}
