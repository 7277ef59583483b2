//! Reads topics and runs transforms without writing, for `keld replay` (`docs/design/replay.md`).
//!
//! The command uses this for its preview, and `redrive::replay_task` for a pipe's own part, so both
//! see the same records and keys.

mod dry_run;
mod scan;

pub use self::dry_run::{DryRun, RowKey, SinkRows, StepResult};
pub use self::scan::{ScannedRecord, TimeOrderedScan, committed_offsets};
