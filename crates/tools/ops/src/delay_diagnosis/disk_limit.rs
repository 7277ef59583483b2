//! Tells from a disk's load whether its IOPS or its bandwidth is the limit.
//!
//! A volume does not report its limits. One that has reached them is busy and has a queue, and the
//! size of its operations shows which limit that is.

use keld_diagnostics::{DiskLoad, DiskProfile};

use super::cause::Cause;

const BUSY_PERCENT_MIN: u64 = 70;
/// Without a queue, a cloud volume completes an operation in 1 to 2 ms.
const LATENCY_US_MIN: u64 = 3_000;
/// With fewer small operations in flight on average, the disk is only slow.
const QUEUE_DEPTH_MIN: u64 = 4;
/// The operation size at which a volume with 3,000 IOPS and 125 MB/s reaches both limits.
const BALANCED_BYTES: u64 = 42_000;
/// A volume splits larger operations, so this many bytes in flight also make a queue.
const QUEUED_BYTES_MIN: u64 = 256 << 10;

/// The limit that a disk of `broker` has reached, if its load is known and shows one.
pub(super) fn of(broker: i32, disk: &DiskProfile) -> Option<Cause> {
    let DiskLoad { iops, bytes_per_second, latency_us, busy_percent } = disk.load?;
    let operation_bytes = bytes_per_second.checked_div(iops)?;
    let queue_depth = iops.saturating_mul(latency_us) / 1_000_000;
    let queued_bytes = bytes_per_second.saturating_mul(latency_us) / 1_000_000;
    let has_queue = queue_depth >= QUEUE_DEPTH_MIN || queued_bytes >= QUEUED_BYTES_MIN;
    if busy_percent < BUSY_PERCENT_MIN || latency_us < LATENCY_US_MIN || !has_queue {
        return None;
    }

    let (limit, next) = if operation_bytes < BALANCED_BYTES {
        (
            "IOPS",
            "provision more IOPS or produce larger batches; with many active partitions, raise `keld.journal.checkpoint.ms` and `keld.journal.bytes`",
        )
    } else {
        (
            "bandwidth",
            "provision more throughput for the volume and the instance, add a log directory, or compress in the producers",
        )
    };
    Some(Cause {
        kind: "disk",
        what: format!(
            "the disk of {} on broker {broker} is at its {limit} limit: {iops} IOPS and {} MB/s, with {} ms per operation",
            disk.disk,
            bytes_per_second / 1_000_000,
            latency_us / 1_000
        ),
        next: next.to_owned(),
        since_ms: None,
    })
}
