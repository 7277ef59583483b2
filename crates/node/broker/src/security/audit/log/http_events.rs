//! Audit events of HTTP requests. Their `api` is `http:` and the endpoint.

use super::{AuditLog, what};
use crate::security::audit::event::Event;
use keld_http::access::{Caller, HttpChange};
use keld_security::acl::{Action, Refusal};
use serde_json::json;

impl AuditLog {
    /// Writes an audit event for an HTTP request that the ACLs denied.
    pub(crate) fn http_denied(
        &self,
        caller: Caller<'_>,
        action: Action<'_>,
        reason: &Refusal,
        repeated: u64,
    ) {
        if self.config.refusals {
            let outcome = json!({
                "allowed": false,
                "reason": reason.to_string(),
                "repeated": (repeated > 0).then_some(repeated),
            });
            self.record("refusal", [caller_fields(caller), what(action), outcome]);
        }
    }

    /// Writes an audit event for an HTTP request that changes something. It has no `status` if the
    /// client has disconnected.
    pub(crate) fn http_changed(
        &self,
        caller: Caller<'_>,
        change: HttpChange<'_>,
        status: Option<u16>,
    ) {
        let HttpChange { method, path, resource_type, resource } = change;
        if self.config.changes {
            let error = match status {
                Some(status) => (status >= 400).then(|| format!("HTTP {status}")),
                None => Some("outcome unknown: the client disconnected".to_owned()),
            };
            let outcome = json!({
                "request": format!("{method} {path}"),
                "resource_type": resource_type,
                "resource": resource,
                "allowed": status.map(|status| !matches!(status, 401 | 403)),
                "error": error,
            });
            self.record("change", [caller_fields(caller), outcome]);
        }
    }

    /// Writes an audit event for an HTTP request that the ACLs allowed.
    pub(crate) fn http_allowed(&self, caller: Caller<'_>, action: Action<'_>) {
        let Action { operation, resource_type, name } = action;
        let key = (caller.principal, caller.host, operation, resource_type, name);
        let key = (caller.endpoint.name(), key);
        if self.config.uses && self.seen.is_new(key, self.node_context.env.clock.monotonic()) {
            self.record("use", [caller_fields(caller), what(action), json!({ "allowed": true })]);
        }
    }
}

fn caller_fields(Caller { principal, host, endpoint }: Caller<'_>) -> Event {
    let api = format!("http:{}", endpoint.name());
    json!({ "principal": principal.to_string(), "host": host.to_string(), "api": api })
}
