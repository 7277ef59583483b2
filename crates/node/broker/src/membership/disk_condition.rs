//! Decides from periodic samples whether a log directory can take writes.
//!
//! ```text
//! Healthy -> Stalled   one round of syncs has run for the timeout
//! Stalled -> Hung      it has run for four times the timeout
//! any     -> Hung      an abandoned write has not returned for the timeout
//! either  -> Healthy   no round has taken half of the timeout for the whole probation
//! Healthy <-> Full     by the free space, with a margin between the two directions
//! ```
//!
//! The probation starts at the timeout and doubles with each relapse, so that a disk that is slow
//! again and again does not keep leaving and joining the ISR.

use keld_env::{DiskSpace, Monotonic};
use std::time::Duration;

/// The interval between samples. Time is counted in samples, so that a pause of the whole process
/// does not count against the disk.
pub(super) const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The multiple of the timeout after which a stalled disk counts as hung.
const HUNG_FACTOR: u32 = 4;

/// The longest probation. A disk that was healthy for this long starts with the shortest again.
const PROBATION_MAX: Duration = Duration::from_secs(600);

/// The least free space in bytes with which a directory counts as writable, without a reserve.
const FREE_BYTES_MIN: u64 = 64 << 10;

/// The reason why a log directory cannot take writes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Impairment {
    /// The free space is down to the reserve.
    Full,
    /// A sync is overdue, which blocks the topics that wait for syncs.
    Stalled,
    /// A sync is so long overdue that the flush of a large segment does not explain it.
    Hung,
}

/// The recent history of one log directory.
#[derive(Debug)]
pub(super) struct DiskCondition {
    /// `keld.disk.stall.timeout.ms`. Zero disables the detection of stalls.
    timeout: Duration,
    /// The round that each committer ran at the last sample, and for how long it has been seen.
    rounds: [(Option<Monotonic>, Duration); 2],
    /// For how long the directory has refused writes (`keld.disk.write.timeout.ms`).
    frozen_for: Duration,
    stall: Option<Impairment>,
    /// The time since a round was last seen to be slow.
    fast_for: Duration,
    probation: Duration,
    is_full: bool,
}

impl DiskCondition {
    pub(super) fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            rounds: Default::default(),
            frozen_for: Duration::ZERO,
            stall: None,
            fast_for: Duration::ZERO,
            probation: timeout,
            is_full: false,
        }
    }

    pub(super) fn impairment(&self) -> Option<Impairment> {
        self.stall.or(self.is_full.then_some(Impairment::Full))
    }

    /// Takes one sample of whether the directory refuses writes. It counts from the next sample of
    /// the rounds on.
    pub(super) fn note_frozen(&mut self, is_frozen: bool) {
        self.frozen_for =
            if is_frozen { self.frozen_for + SAMPLE_INTERVAL } else { Duration::ZERO };
    }

    /// Takes one sample of the rounds that the directory's committers are running.
    pub(super) fn note_rounds(&mut self, running: [Option<Monotonic>; 2]) {
        if self.timeout.is_zero() {
            return;
        }

        for ((known, age), round) in self.rounds.iter_mut().zip(running) {
            let is_same = round.is_some() && round == *known;
            *age = if is_same { *age + SAMPLE_INTERVAL } else { Duration::ZERO };
            *known = round;
        }
        let age = self.rounds.iter().map(|(_, age)| *age).max().unwrap_or_default();
        let is_slow = age * 2 >= self.timeout || !self.frozen_for.is_zero();
        self.fast_for = if is_slow { Duration::ZERO } else { self.fast_for + SAMPLE_INTERVAL };

        if age >= self.timeout * HUNG_FACTOR || self.frozen_for >= self.timeout {
            self.stall = Some(Impairment::Hung);
        } else if age >= self.timeout {
            self.stall = self.stall.or(Some(Impairment::Stalled));
        } else if self.stall.is_some() && self.fast_for >= self.probation {
            self.stall = None;
            self.fast_for = Duration::ZERO;
            self.probation = (self.probation * 2).min(PROBATION_MAX);
        } else if self.fast_for >= PROBATION_MAX {
            self.probation = self.timeout;
        }
    }

    /// Takes a measurement of the volume. `reserve` is `keld.disk.free.min.bytes`.
    pub(super) fn note_space(&mut self, space: DiskSpace, reserve: u64) {
        // Appends stop just above the reserve, which the log caps at 5% of the volume.
        let reserve = reserve.min(space.total_bytes / 20).max(FREE_BYTES_MIN);
        let margin = if self.is_full { reserve / 2 } else { reserve / 4 };
        self.is_full = space.total_bytes > 0 && space.usable_bytes < reserve + margin;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(6);

    /// Runs one round for `samples` samples.
    fn round(condition: &mut DiskCondition, id: u64, samples: u32) -> Option<Impairment> {
        (0..samples).for_each(|_| condition.note_rounds([None, Some(Duration::from_secs(id))]));
        condition.impairment()
    }

    /// The number of idle samples until the disk counts as healthy.
    fn probation(condition: &mut DiskCondition) -> usize {
        let is_healthy = |_: &usize| {
            condition.note_rounds([None, None]);
            condition.impairment().is_none()
        };
        (1..).find(is_healthy).unwrap()
    }

    #[test]
    fn slow_rounds_do_not_stall_a_disk_but_keep_a_stalled_one_aside() {
        let mut condition = DiskCondition::new(TIMEOUT);
        assert!((0..50).all(|id| round(&mut condition, id, 6).is_none()));
        assert_eq!(round(&mut condition, 50, 7), Some(Impairment::Stalled));
        assert!((51..99).all(|id| round(&mut condition, id, 5) == Some(Impairment::Stalled)));
        assert_eq!(round(&mut condition, 99, 25), Some(Impairment::Hung));
    }

    #[test]
    fn each_relapse_doubles_the_probation() {
        let mut condition = DiskCondition::new(TIMEOUT);
        for (id, expected) in [(1, 6), (2, 12), (3, 24)] {
            round(&mut condition, id, 7);
            assert_eq!(probation(&mut condition), expected);
        }
    }

    #[test]
    fn a_frozen_directory_is_hung_after_one_timeout() {
        let mut condition = DiskCondition::new(TIMEOUT);
        for sample in 1..=20 {
            condition.note_frozen(true);
            condition.note_rounds([None, None]);
            assert_eq!(condition.impairment(), (sample >= 6).then_some(Impairment::Hung));
        }

        condition.note_frozen(false);
        assert_eq!(probation(&mut condition), 6);
    }

    #[test]
    fn a_timeout_of_zero_disables_the_detection() {
        assert_eq!(round(&mut DiskCondition::new(Duration::ZERO), 1, 100), None);
    }

    #[test]
    fn a_full_disk_needs_a_margin_to_return_and_an_unknown_size_is_not_full() {
        let mut condition = DiskCondition::new(TIMEOUT);
        let mut is_full = |total_bytes, usable_mib: u64| {
            condition
                .note_space(DiskSpace { total_bytes, usable_bytes: usable_mib << 20 }, 100 << 20);
            condition.impairment() == Some(Impairment::Full)
        };
        let found = [130, 101, 130, 150].map(|usable_mib| is_full(1 << 40, usable_mib));
        assert_eq!(found, [false, true, true, false]);
        assert!(!is_full(0, 0));
    }
}
