//! Space that records leave free on a log directory's volume, so that the metadata log, checkpoints
//! and indexes can still be written when it is full.
//!
//! The volume is not asked at each append: it grants an allowance, at most half of what is left,
//! and is asked again when that is used up. While records are refused it is asked each time, so
//! that they are taken again as soon as there is space, with a quarter of the reserve between the
//! two points.
//!
//! Logs without a reserve, the metadata log among them, write on while records are refused: that says
//! nothing of space for records. Only a shortage that the system itself reported ends with a write,
//! of as many bytes as it refused.

use keld_env::DiskSpace;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

/// The largest allowance: what others may write meanwhile is not seen before it is used up.
const ALLOWANCE_MAX: u64 = 64 << 20;

/// The part of a volume that the reserve never exceeds.
const VOLUME_PART: u64 = 20;

/// What is known of the space of one directory.
#[derive(Debug, Default)]
pub(crate) struct Space {
    /// Bytes that may be appended before the volume is asked again.
    allowance: AtomicI64,
    /// Less is left than the reserve.
    is_full: AtomicBool,
    /// So many bytes the system refused to write for want of space; 0 when it takes them.
    refused_bytes: AtomicU64,
}

/// Why an append must not be made.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Shortage {
    /// Bytes that this process could still fill.
    pub(crate) usable_bytes: u64,
    /// How many more it takes.
    pub(crate) missing_bytes: u64,
}

impl Space {
    /// Whether `bytes` more may be appended when records must leave `reserve` bytes free. `ask`
    /// asks the volume; if it does not answer, the append itself will tell.
    pub(crate) fn take(
        &self,
        dir: &Path,
        reserve: u64,
        bytes: u64,
        ask: impl FnOnce() -> Option<DiskSpace>,
    ) -> Result<(), Shortage> {
        let taken = i64::try_from(bytes).unwrap_or(i64::MAX);
        let was_refused = self.refused_bytes.load(Ordering::Relaxed) > 0;
        let is_full = self.is_full.load(Ordering::Relaxed) || was_refused;
        if !is_full && self.allowance.fetch_sub(taken, Ordering::Relaxed) >= taken {
            return Ok(());
        }
        let Some(space) = ask() else { return Ok(()) };
        let reserve = reserve.min(space.total_bytes / VOLUME_PART);
        let margin = if is_full { reserve / 4 } else { 0 };
        let needed = reserve.saturating_add(margin).saturating_add(bytes);
        let usable_bytes = space.usable_bytes;
        if usable_bytes < needed {
            let missing_bytes = needed - usable_bytes;
            if !self.is_full.swap(true, Ordering::Relaxed) && !was_refused {
                tracing::error!(
                    dir = %dir.display(), usable_bytes, missing_bytes, reserve,
                    "log directory is full: records are refused until there is space again"
                );
            }
            return Err(Shortage { usable_bytes, missing_bytes });
        }
        let allowance = ((usable_bytes - needed) / 2).min(ALLOWANCE_MAX);
        self.allowance.store(i64::try_from(allowance).unwrap_or(i64::MAX), Ordering::Relaxed);
        if is_full {
            self.is_full.store(false, Ordering::Relaxed);
            self.refused_bytes.store(0, Ordering::Relaxed);
            note_space(dir);
        }
        Ok(())
    }

    /// The system refused a write for want of space: says so once.
    pub(crate) fn note_full(&self, dir: &Path, missing_bytes: u64) {
        let refused = self.refused_bytes.fetch_max(missing_bytes.max(1), Ordering::Relaxed);
        if refused == 0 && !self.is_full.load(Ordering::Relaxed) {
            tracing::error!(
                dir = %dir.display(), missing_bytes,
                "no space left in log directory: records are refused until there is"
            );
        }
    }

    /// A write of so many bytes went well without the volume having been asked.
    pub(crate) fn note_written(&self, dir: &Path, bytes: u64) {
        let refused = self.refused_bytes.load(Ordering::Relaxed);
        if refused > 0 && bytes >= refused {
            self.refused_bytes.store(0, Ordering::Relaxed);
            if !self.is_full.load(Ordering::Relaxed) {
                note_space(dir);
            }
        }
    }

    /// Whether records are known to be refused.
    #[cfg(test)]
    fn is_short(&self) -> bool {
        self.is_full.load(Ordering::Relaxed) || self.refused_bytes.load(Ordering::Relaxed) > 0
    }
}

fn note_space(dir: &Path) {
    tracing::info!(dir = %dir.display(), "log directory has space again: records are taken");
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    const MIB: u64 = 1 << 20;

    /// A volume of 4 GiB, with so much free; returns how often it was asked.
    fn take(space: &Space, reserve: u64, bytes: u64, usable: u64) -> (Result<(), u64>, bool) {
        let asked = Cell::new(false);
        let ask = || {
            asked.set(true);
            Some(DiskSpace { total_bytes: 4096 * MIB, usable_bytes: usable })
        };
        let taken = space.take(Path::new("/d"), reserve, bytes, ask);
        (taken.map_err(|shortage| shortage.missing_bytes), asked.get())
    }

    #[test]
    fn the_volume_is_asked_when_the_allowance_is_used_up() {
        let space = Space::default();
        assert_eq!(take(&space, 100 * MIB, MIB, 121 * MIB), (Ok(()), true));
        // Half of the 20 MiB that were left.
        for _ in 0..10 {
            assert_eq!(take(&space, 100 * MIB, MIB, 0), (Ok(()), false));
        }
        assert_eq!(take(&space, 100 * MIB, MIB, 111 * MIB), (Ok(()), true));
    }

    #[test]
    fn records_are_refused_below_the_reserve_and_taken_again_well_above_it() {
        let space = Space::default();
        assert_eq!(take(&space, 100 * MIB, 2 * MIB, 101 * MIB), (Err(MIB), true));
        assert_eq!(take(&space, 100 * MIB, 2 * MIB, 126 * MIB), (Err(MIB), true));
        assert_eq!(take(&space, 100 * MIB, 2 * MIB, 127 * MIB), (Ok(()), true));
        assert_eq!(take(&space, 100 * MIB, MIB, 101 * MIB), (Ok(()), true), "no margin now");
    }

    #[test]
    fn what_is_written_without_a_reserve_says_nothing_of_space_for_records() {
        let (space, dir) = (Space::default(), Path::new("/d"));
        assert_eq!(take(&space, 100 * MIB, MIB, 50 * MIB), (Err(51 * MIB), true));
        space.note_written(dir, 100);
        space.note_full(dir, 100);
        space.note_written(dir, 100);
        assert!(space.is_short(), "the metadata log is written on");
        assert_eq!(take(&space, 100 * MIB, MIB, 200 * MIB), (Ok(()), true));
        assert!(!space.is_short());
    }

    #[test]
    fn a_refused_write_is_made_good_by_one_as_large() {
        let (space, dir) = (Space::default(), Path::new("/d"));
        space.note_full(dir, 1000);
        space.note_written(dir, 999);
        assert!(space.is_short(), "small ones fit in what is left");
        space.note_written(dir, 1000);
        assert!(!space.is_short());
    }

    #[test]
    fn a_small_volume_keeps_a_twentieth() {
        let space = Space::default();
        assert_eq!(take(&space, u64::MAX, MIB, 4096 * MIB / 20 + MIB), (Ok(()), true));
        assert_eq!(take(&space, u64::MAX, MIB, 4096 * MIB / 20), (Err(MIB), true));
    }
}
