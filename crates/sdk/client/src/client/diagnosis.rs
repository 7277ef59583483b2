//! The timeouts of a diagnosis, for which a slow broker is a finding and no reason to wait.

use super::Client;
use crate::config::ClientConfig;
use crate::outage_policy::OutagePolicy;
use std::time::Duration;

/// How much longer than its sampling time a request may take.
const SAMPLING_MARGIN: Duration = Duration::from_secs(3);
/// The time in which a call can return what it knows after the outage policy has ended its wait.
const PARTIAL_RESULT_MARGIN: Duration = Duration::from_secs(2);

impl Client {
    /// Returns a new client whose requests time out after [`OutagePolicy::REPORT_TIMEOUT`], and are
    /// retried once. They get more time if the broker has to observe something for `sampling`.
    ///
    /// Timeouts that were changed from their defaults stay as they are.
    #[must_use]
    pub fn for_diagnosis(&self, sampling: Duration) -> Self {
        let timeout = sampling.saturating_add(SAMPLING_MARGIN).max(OutagePolicy::REPORT_TIMEOUT);
        let policy = self.outage_policy.clone();
        let is_extended = policy.as_ref().and_then(|it| it.timeout) > Some(OutagePolicy::TIMEOUT);

        let defaults = ClientConfig::new(Vec::new());
        let mut config = self.config().clone();
        if config.request_timeout == defaults.request_timeout && !is_extended {
            config.request_timeout = timeout;
        }
        if config.api_timeout == defaults.api_timeout && !is_extended {
            config.api_timeout = timeout.saturating_mul(2).saturating_add(PARTIAL_RESULT_MARGIN);
        }

        Self::lazy(self.env().clone(), config)
            .with_outage_policy(policy)
            .with_schema_registry(self.schema_registry().cloned())
    }
}
