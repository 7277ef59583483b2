//! The settings by which an interactive program limits its waits during an outage.

use keld_types::BrokerId;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// How a client treats a broker that does not respond, and a partition, coordinator or quorum
/// without a leader. See [`Client::with_outage_policy`](crate::Client::with_outage_policy).
///
/// With any policy, the client logs what it is waiting for within 3 s, at info level. A broker that
/// is slow to handle a request, but answers a probe on another connection, is not an outage.
#[derive(Clone, Debug, Default)]
pub struct OutagePolicy {
    pub(crate) timeout: Option<Duration>,
    omitted: Option<Arc<Mutex<BTreeSet<BrokerId>>>>,
}

impl OutagePolicy {
    /// A timeout just above the default time in which a cluster replaces a silent broker.
    pub const TIMEOUT: Duration = Duration::from_secs(10);

    /// How long a broker may take to report its state before a diagnosis calls it unresponsive.
    pub const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

    /// Stops waiting for an outage after `timeout`, which all calls of the client share. By default
    /// each call waits for `api_timeout`, as it always does while no broker at all responds.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..self }
    }

    /// Lets calls that ask every broker succeed without those that reach the timeout. The caller
    /// must check [`omitted_brokers`](Self::omitted_brokers). By default such calls fail.
    #[must_use]
    pub fn with_partial_results(self) -> Self {
        Self { omitted: Some(Arc::default()), ..self }
    }

    /// The brokers that are missing from a result under this policy or a clone of it.
    pub fn omitted_brokers(&self) -> BTreeSet<BrokerId> {
        let Some(omitted) = &self.omitted else { return BTreeSet::new() };
        omitted.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Records that a result lacks `broker`. Returns `false` if results must be complete.
    pub(crate) fn omit(&self, broker: BrokerId) -> bool {
        let Some(omitted) = &self.omitted else { return false };
        omitted.lock().unwrap_or_else(PoisonError::into_inner).insert(broker);
        true
    }
}
