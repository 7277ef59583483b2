//! The free space reserve of a log directory, which keeps the metadata log, checkpoints and indexes
//! writable when records fill the disk.
//!
//! Free space is not queried on every append. Each query grants an allowance of at most half of the
//! space above the reserve, and the next query happens when that is used up or after about a second.
//! While appends are rejected, each one queries again, and they resume once free space exceeds the
//! reserve by a quarter.
//!
//! Logs without a reserve, such as the metadata log, keep writing while other appends are rejected,
//! so their success does not end a shortage. The exception is a shortage reported by the OS, which
//! ends when a write of at least the failed size succeeds.

use keld_env::DiskSpace;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

/// Maximum bytes that may be appended between two queries of the free disk space. Space that other
/// writers use goes unnoticed until the next query.
const ALLOWANCE_MAX: u64 = 64 << 20;

/// An allowance ends with the period in which it was granted, because other programs also fill the
/// volume. A period has 2 to the power of this many milliseconds.
const PERIOD_BITS: u32 = 10;

/// The disk space that appends must leave free is capped at the volume's size divided by this
/// number.
const RESERVE_DIVISOR: u64 = 20;

/// Tracks the free space of one log directory.
#[derive(Debug, Default)]
pub(crate) struct FreeSpace {
    /// Bytes that may be appended before free space is queried again.
    allowance: AtomicI64,
    /// The period of the last append.
    period: AtomicI64,
    /// Whether the volume has less free space than appends are required to leave.
    is_full: AtomicBool,
    /// The size in bytes of the largest write that failed with `ENOSPC`, or 0 if writes succeed.
    refused_bytes: AtomicU64,
}

/// The disk space shortfall that caused an append to be rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SpaceShortage {
    /// Free bytes on the volume that are available to this process.
    pub(crate) usable_bytes: u64,
    /// Bytes that must be freed for the append to succeed.
    pub(crate) missing_bytes: u64,
}

impl FreeSpace {
    /// Ends the allowance if `now_ms` is in another period than the last append.
    #[inline(always)]
    pub(crate) fn expire(&self, now_ms: i64) {
        let period = now_ms >> PERIOD_BITS;
        if self.period.load(Ordering::Relaxed) != period {
            self.period.store(period, Ordering::Relaxed);
            self.allowance.store(0, Ordering::Relaxed);
        }
    }

    /// Checks that appending `bytes` leaves at least `reserve` bytes of disk space free. The
    /// callback `ask` returns the disk's free space. If it fails, the append is allowed, and the
    /// write itself reports any error.
    pub(crate) fn take(
        &self,
        dir: &Path,
        reserve: u64,
        bytes: u64,
        ask: impl FnOnce() -> Option<DiskSpace>,
    ) -> Result<(), SpaceShortage> {
        let taken = i64::try_from(bytes).unwrap_or(i64::MAX);
        let was_refused = self.refused_bytes.load(Ordering::Relaxed) > 0;
        let is_full = self.is_full.load(Ordering::Relaxed) || was_refused;
        if !is_full && self.allowance.fetch_sub(taken, Ordering::Relaxed) >= taken {
            return Ok(());
        }
        let Some(space) = ask() else { return Ok(()) };
        let usable_bytes = if space.is_known() { space.usable_bytes } else { u64::MAX };
        let reserve = reserve.min(space.total_bytes / RESERVE_DIVISOR);
        let margin = if is_full { reserve / 4 } else { 0 };
        let needed = reserve.saturating_add(margin).saturating_add(bytes);
        if usable_bytes < needed {
            let missing_bytes = needed - usable_bytes;
            if !self.is_full.swap(true, Ordering::Relaxed) && !was_refused {
                tracing::error!(
                    dir = %dir.display(), usable_bytes, missing_bytes, reserve,
                    "log directory is full: writes are rejected until space is freed"
                );
            }
            return Err(SpaceShortage { usable_bytes, missing_bytes });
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

    /// Records a write that failed with `ENOSPC`. Only the first of a series of such failures is
    /// logged.
    pub(crate) fn note_full(&self, dir: &Path, missing_bytes: u64) {
        let refused = self.refused_bytes.fetch_max(missing_bytes.max(1), Ordering::Relaxed);
        if refused == 0 && !self.is_full.load(Ordering::Relaxed) {
            tracing::error!(
                dir = %dir.display(), missing_bytes,
                "no space left in log directory: writes are rejected until space is freed"
            );
        }
    }

    /// Records that a write of `bytes` bytes succeeded without a prior free space check. This
    /// clears the earlier `ENOSPC` failures if the write is at least as large as every write that
    /// failed.
    pub(crate) fn note_written(&self, dir: &Path, bytes: u64) {
        let refused = self.refused_bytes.load(Ordering::Relaxed);
        if refused > 0 && bytes >= refused {
            self.refused_bytes.store(0, Ordering::Relaxed);
            if !self.is_full.load(Ordering::Relaxed) {
                note_space(dir);
            }
        }
    }

    /// Whether appends are currently rejected for lack of space.
    #[cfg(test)]
    fn is_short(&self) -> bool {
        self.is_full.load(Ordering::Relaxed) || self.refused_bytes.load(Ordering::Relaxed) > 0
    }
}

fn note_space(dir: &Path) {
    tracing::info!(dir = %dir.display(), "log directory has free space again: writes resume");
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    const MIB: u64 = 1 << 20;

    /// Asks `space` whether `bytes` may be appended while leaving `reserve` bytes free, on a 4 GiB
    /// volume with `usable` bytes free. The error holds the number of missing bytes. Also returns
    /// whether the disk's free space was queried.
    fn take(space: &FreeSpace, reserve: u64, bytes: u64, usable: u64) -> (Result<(), u64>, bool) {
        let asked = Cell::new(false);
        let ask = || {
            asked.set(true);
            Some(DiskSpace { total_bytes: 4096 * MIB, usable_bytes: usable })
        };
        let taken = space.take(Path::new("/d"), reserve, bytes, ask);
        (taken.map_err(|shortage| shortage.missing_bytes), asked.get())
    }

    #[test]
    fn free_space_is_queried_only_when_the_allowance_is_used_up() {
        let space = FreeSpace::default();
        assert_eq!(take(&space, 100 * MIB, MIB, 121 * MIB), (Ok(()), true));
        // Half of the 20 MiB that were left.
        for _ in 0..10 {
            assert_eq!(take(&space, 100 * MIB, MIB, 0), (Ok(()), false));
        }
        assert_eq!(take(&space, 100 * MIB, MIB, 111 * MIB), (Ok(()), true));
    }

    #[test]
    fn space_that_another_program_has_taken_is_noticed_in_the_next_period() {
        let space = FreeSpace::default();
        assert_eq!(take(&space, 100 * MIB, MIB, 900 * MIB), (Ok(()), true));

        space.expire(1023);
        assert_eq!(take(&space, 100 * MIB, MIB, 50 * MIB), (Ok(()), false));

        space.expire(1024);
        assert_eq!(take(&space, 100 * MIB, MIB, 50 * MIB), (Err(51 * MIB), true));
    }

    #[test]
    fn appends_are_refused_below_the_reserve_and_resume_with_a_margin_above_it() {
        let space = FreeSpace::default();
        assert_eq!(take(&space, 100 * MIB, 2 * MIB, 101 * MIB), (Err(MIB), true));
        assert_eq!(take(&space, 100 * MIB, 2 * MIB, 126 * MIB), (Err(MIB), true));
        assert_eq!(take(&space, 100 * MIB, 2 * MIB, 127 * MIB), (Ok(()), true));
        assert_eq!(take(&space, 100 * MIB, MIB, 101 * MIB), (Ok(()), true), "no margin now");
    }

    #[test]
    fn writes_exempt_from_the_reserve_do_not_clear_the_low_space_state() {
        let (space, dir) = (FreeSpace::default(), Path::new("/d"));
        assert_eq!(take(&space, 100 * MIB, MIB, 50 * MIB), (Err(51 * MIB), true));
        space.note_written(dir, 100);
        space.note_full(dir, 100);
        space.note_written(dir, 100);
        assert!(space.is_short(), "the metadata log is written on");
        assert_eq!(take(&space, 100 * MIB, MIB, 200 * MIB), (Ok(()), true));
        assert!(!space.is_short());
    }

    #[test]
    fn the_disk_full_state_clears_after_a_write_as_large_as_the_failed_one() {
        let (space, dir) = (FreeSpace::default(), Path::new("/d"));
        space.note_full(dir, 1000);
        space.note_written(dir, 999);
        assert!(space.is_short(), "small ones fit in what is left");
        space.note_written(dir, 1000);
        assert!(!space.is_short());
    }

    #[test]
    fn a_file_system_that_reports_no_size_is_not_full() {
        let ask = || Some(DiskSpace { total_bytes: 0, usable_bytes: 0 });
        assert_eq!(FreeSpace::default().take(Path::new("/d"), 100 * MIB, MIB, ask), Ok(()));
    }

    #[test]
    fn the_reserve_is_capped_at_five_percent_of_the_volume() {
        let space = FreeSpace::default();
        assert_eq!(take(&space, u64::MAX, MIB, 4096 * MIB / 20 + MIB), (Ok(()), true));
        assert_eq!(take(&space, u64::MAX, MIB, 4096 * MIB / 20), (Err(MIB), true));
    }
}
