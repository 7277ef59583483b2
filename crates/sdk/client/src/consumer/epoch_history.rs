//! The leader epochs of the records that a consumer has returned from one partition.
//!
//! With them, any offset that the application commits or seeks to names its leader epoch (KIP-320).

use keld_types::{LeaderEpoch, Offset};
use std::collections::VecDeque;

/// The most leader epochs to remember. An application commits long before that many elections.
const EPOCHS_MAX: usize = 64;

/// Consecutive offsets that one leader has written.
#[derive(Clone, Copy, Debug)]
struct EpochRun {
    epoch: LeaderEpoch,
    first: Offset,
    last: Offset,
}

/// The known runs, in the order of their offsets.
#[derive(Clone, Debug, Default)]
pub(super) struct EpochHistory(VecDeque<EpochRun>);

impl EpochHistory {
    /// Notes that `offset` was written in `epoch`.
    #[inline]
    pub(super) fn note(&mut self, offset: Offset, epoch: LeaderEpoch) {
        match self.0.back_mut() {
            Some(run) if run.epoch == epoch && run.first <= offset => {
                run.last = run.last.max(offset)
            }
            _ => self.begin_run(offset, epoch),
        }
    }

    #[cold]
    fn begin_run(&mut self, offset: Offset, epoch: LeaderEpoch) {
        self.truncate(offset);
        if let Some(run) = self.0.back_mut().filter(|run| run.epoch == epoch) {
            run.last = offset;
            return;
        }

        if self.0.len() == EPOCHS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(EpochRun { epoch, first: offset, last: offset });
    }

    /// Forgets the offsets from `end` on.
    pub(super) fn truncate(&mut self, end: Offset) {
        self.0.retain(|run| run.first < end);
        if let Some(run) = self.0.back_mut() {
            run.last = run.last.min(end + -1);
        }
    }

    /// The epoch of the offset before `position`, if that is known.
    pub(super) fn before(&self, position: Offset) -> Option<LeaderEpoch> {
        let run = self.0.iter().rfind(|run| run.first < position)?;
        (position <= run.last.next() && run.epoch != LeaderEpoch::NONE).then_some(run.epoch)
    }

    /// The first known offset of a later epoch than `epoch`.
    pub(super) fn end_of(&self, epoch: LeaderEpoch) -> Option<Offset> {
        self.0.iter().find(|run| run.epoch > epoch).map(|run| run.first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_has_the_epoch_of_the_offset_before_it() {
        let mut history = EpochHistory::default();
        for (offset, epoch) in [(3, 1), (5, 1), (8, 4), (9, 4)] {
            history.note(Offset::new(offset), LeaderEpoch::new(epoch));
        }
        let before = |history: &EpochHistory, position| {
            history.before(Offset::new(position)).map(LeaderEpoch::get)
        };

        let epochs = [3, 4, 6, 7, 9, 10, 11].map(|position| before(&history, position));
        assert_eq!(epochs, [None, Some(1), Some(1), None, Some(4), Some(4), None]);
        assert_eq!(history.end_of(LeaderEpoch::new(2)), Some(Offset::new(8)));

        // Another leader has written offset 5 again.
        history.note(Offset::new(5), LeaderEpoch::new(6));
        let epochs = [5, 6, 9].map(|position| before(&history, position));
        assert_eq!(epochs, [Some(1), Some(6), None]);
    }
}
