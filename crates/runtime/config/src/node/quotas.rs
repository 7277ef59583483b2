//! Over which time quotas of clients are measured.

use crate::parsed::Parsed;

/// The windows of quotas.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QuotaConfig {
    /// Of bytes, time and connections.
    pub clients: QuotaWindow,
    /// Of changes that the controller makes.
    pub controller: QuotaWindow,
}

/// A window of samples.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QuotaWindow {
    /// How many; at least one.
    pub samples: u32,
    /// Length of one.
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
