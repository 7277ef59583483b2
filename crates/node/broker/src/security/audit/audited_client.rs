//! Audit events for the changes that only a request's handler recognizes, such as an offset reset.

use super::event::{Caller, Sender, change_event};
use super::log::AuditLog;
use keld_types::ErrorCode;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The sender of a request, kept until the handler knows what the request has changed.
#[derive(Debug)]
pub(crate) struct AuditedClient {
    log: Arc<AuditLog>,
    sender: Sender,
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
            sender: Sender {
                principal: who.principal.clone(),
                host: who.host,
                api: who.api,
                client_id: client_id.to_owned(),
                connection_id,
            },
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
        let event = change_event(resource_type, resource, attributes);
        self.log.changed(&self.sender.caller(), &self.sender.client_id, event);
    }

    /// Like [`Self::changed`], for a write that failed with `code` but may still take effect.
    pub(crate) fn attempted<T: Into<Value>>(
        &self,
        resource_type: &str,
        resource: &str,
        attributes: impl IntoIterator<Item = (String, T)>,
        code: ErrorCode,
    ) {
        let Some(mut event) = change_event(resource_type, resource, attributes) else { return };
        event["error"] = json!(format!("outcome unknown: {code}"));
        self.log.changed(&self.sender.caller(), &self.sender.client_id, [event]);
    }

    /// Records a commit for `group`, of which the client is not a member. `offsets` has the new
    /// offsets by their names in the event.
    pub(crate) fn committed(&self, group: &str, offsets: BTreeMap<String, i64>) {
        self.log.committed(self.sender.clone(), group.to_owned(), offsets);
    }
}

/// Whether a coordinator's write that has failed with `code` may be replicated later.
pub(crate) fn is_unconfirmed(code: ErrorCode) -> bool {
    [ErrorCode::COORDINATOR_NOT_AVAILABLE, ErrorCode::NOT_COORDINATOR, ErrorCode::REQUEST_TIMED_OUT]
        .contains(&code)
}
