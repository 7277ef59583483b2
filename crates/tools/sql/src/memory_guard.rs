//! The hard limit on the memory of a process that runs queries.
//!
//! DataFusion's memory pool does not count the results of expressions and window functions, and a
//! running expression cannot be interrupted. So a process that outgrows its pool by far must exit.

use std::time::Duration;

/// The memory for fetched records and for the process itself.
const UNCOUNTED_MIB: u64 = 256;

/// Far below the limit, the checks are as rare as the growth of memory allows.
const CHECK_INTERVAL_MIN_MS: u64 = 20;
const CHECK_INTERVAL_MAX_MS: u64 = 250;

/// More than one core can touch in new pages.
const GROWTH_MIB_PER_MS: u64 = 4;

/// Blocks until the process uses more than twice `memory_limit_mib`, plus a fixed amount, plus
/// `extra_mib`. Returns that limit in MiB, or `None` on other systems than Linux.
pub(crate) fn wait_for_excess(memory_limit_mib: u32, extra_mib: impl Fn() -> u64) -> Option<u64> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from) as u64;
    loop {
        let status = match std::fs::read_to_string("/proc/self/status") {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return None,
            // The process may be out of file descriptors for a moment.
            status => status.unwrap_or_default(),
        };
        let resident = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
        let kib = resident.and_then(|it| it.trim_end_matches("kB").trim().parse::<u64>().ok());

        let mib_max = 2 * u64::from(memory_limit_mib) + UNCOUNTED_MIB + extra_mib();
        if kib > Some(mib_max << 10) {
            return Some(mib_max);
        }

        let free_mib = kib.map_or(0, |kib| mib_max.saturating_sub(kib >> 10));
        let safe_ms = free_mib / (cores * GROWTH_MIB_PER_MS);
        let interval_ms = safe_ms.clamp(CHECK_INTERVAL_MIN_MS, CHECK_INTERVAL_MAX_MS);
        std::thread::park_timeout(Duration::from_millis(interval_ms));
    }
}
