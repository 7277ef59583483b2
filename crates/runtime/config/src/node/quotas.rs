//! The measurement windows of client quotas.

use crate::parsed_values::Parsed;

/// The sampling windows over which quotas are measured.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QuotaConfig {
    /// The sampling window over which clients' byte-rate, request-time and connection quotas are
    /// measured.
    pub clients: QuotaWindow,
    /// The window for controller mutation quotas.
    pub controller: QuotaWindow,
}

/// The sliding window over which a quota's rate is measured. It consists of samples of a fixed
/// duration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QuotaWindow {
    /// The number of samples in the quota's measurement window, at least 1.
    pub samples: u32,
    /// The duration of each sample in the quota's measurement window, in seconds.
    pub sample_seconds: u32,
}

impl QuotaConfig {
    pub(super) fn new(parsed: &Parsed) -> Self {
        let positive = |name: &str| u32::try_from(parsed.int(name)).unwrap_or(1).max(1);
        let window = |whose: &str| QuotaWindow {
            samples: positive(&format!("{whose}quota.window.num")),
            sample_seconds: positive(&format!("{whose}quota.window.size.seconds")),
        };
        Self { clients: window(""), controller: window("controller.") }
    }
}
