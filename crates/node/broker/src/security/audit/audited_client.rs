//! Audit events for the changes that only a request's handler recognizes, such as an offset reset.

use super::event::{Caller, ChangeBudget};
use super::log::AuditLog;
use keld_types::Principal;
use keld_wire::ApiKey;
use serde_json::{Value, json};
use std::net::IpAddr;
use std::sync::Arc;

/// The offset commits without membership that are recorded per connection, group and deduplication
/// interval. A reset is such a commit, but so is each commit of a consumer that assigns its own
/// partitions, and those would flood the log.
const COMMITS_MAX: usize = 10;

/// The sender of a request, kept until the handler knows what the request has changed.
#[derive(Debug)]
pub(crate) struct AuditedClient {
    log: Arc<AuditLog>,
    principal: Principal,
    host: IpAddr,
    api: ApiKey,
    client_id: String,
    connection_id: u64,
}

impl AuditedClient {
    /// Returns `None` if `log` does not record changes.
    pub(crate) fn new(
        log: &Arc<AuditLog>,
        who: &Caller<'_>,
        client_id: &str,
        connection_id: u64,
    ) -> Option<Self> {
        log.audits_changes().then(|| Self {
            log: Arc::clone(log),
            principal: who.principal.clone(),
            host: who.host,
            api: who.api,
            client_id: client_id.to_owned(),
            connection_id,
        })
    }

    /// Writes the event for a resource whose attributes have new values. Without any, it writes
    /// nothing.
    pub(crate) fn changed<T: Into<Value>>(
        &self,
        resource_type: &str,
        resource: &str,
        attributes: impl IntoIterator<Item = (String, T)>,
    ) {
        let changes = attributes.into_iter().map(|(name, after)| {
            let after: Value = after.into();
            json!({ "name": name, "after": after })
        });
        let (changes, is_truncated) = ChangeBudget::default().take(changes);
        if changes.is_empty() {
            return;
        }

        let event = json!({
            "resource_type": resource_type, "resource": resource, "allowed": true,
            "changes": changes, "truncated": is_truncated.then_some(true),
        });
        let who = Caller { principal: &self.principal, host: self.host, api: self.api };
        self.log.changed(&who, &self.client_id, [event]);
    }

    /// Counts a commit for `group` by a client that is not a member. Returns whether to record it.
    pub(crate) fn records_commit(&self, group: &str) -> bool {
        self.log.is_among_first(COMMITS_MAX, (self.connection_id, group))
    }
}
