//! Log cleaner settings, for topics with `cleanup.policy=compact`.

use crate::error::ConfigError;
use crate::parsed_values::Parsed;

/// Log compaction settings (`log.cleaner.*`).
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct CleanerConfig {
    /// Whether the log cleaner is enabled.
    pub enable: bool,
    /// The number of logs compacted concurrently.
    pub threads: i32,
    /// The total size in bytes of the log cleaner's key deduplication buffers, across all cleaner
    /// threads.
    pub dedupe_buffer_size: i64,
    /// How full the log cleaner's key deduplication buffer may get, as a fraction from 0 to 1.
    pub io_buffer_load_factor: f64,
    /// The total size in bytes of the log cleaner's I/O buffers, across all cleaner threads.
    pub io_buffer_size: i32,
    /// The limit on the combined read and write throughput of all log cleaner threads, in bytes per
    /// second.
    pub io_max_bytes_per_second: f64,
    /// How long the log cleaner sleeps when there is nothing to compact, in milliseconds.
    pub backoff_ms: i64,
}

impl CleanerConfig {
    pub(super) fn new(parsed: &Parsed) -> Self {
        Self {
            enable: parsed.boolean("log.cleaner.enable"),
            threads: parsed.int("log.cleaner.threads"),
            dedupe_buffer_size: parsed.long("log.cleaner.dedupe.buffer.size"),
            io_buffer_load_factor: parsed.double("log.cleaner.io.buffer.load.factor"),
            io_buffer_size: parsed.int("log.cleaner.io.buffer.size"),
            io_max_bytes_per_second: parsed.double("log.cleaner.io.max.bytes.per.second"),
            backoff_ms: parsed.long("log.cleaner.backoff.ms"),
        }
    }

    /// Whether the cleaner is enabled and has at least one thread.
    pub fn runs(&self) -> bool {
        self.enable && self.threads > 0
    }

    /// Checks a dynamic change of the log cleaner's thread count from `old`. The count may at most
    /// halve or double.
    pub(super) fn check_change(&self, old: &Self) -> Result<(), ConfigError> {
        let (before, after) = (i64::from(old.threads), i64::from(self.threads));
        let refused = if after == before {
            return Ok(());
        } else if after < 1 {
            "Log cleaner threads should be at least 1".to_owned()
        } else if after < before / 2 {
            format!(
                "Log cleaner threads cannot be reduced to less than half the current value {before}"
            )
        } else if after > before * 2 {
            format!(
                "Log cleaner threads cannot be increased to more than double the current value \
                 {before}"
            )
        } else {
            return Ok(());
        };
        Err(ConfigError::Invalid(refused))
    }
}
