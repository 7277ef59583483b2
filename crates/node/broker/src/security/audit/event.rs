//! Types shared by audit events.

use keld_types::Principal;
use keld_wire::ApiKey;
use serde_json::{Value, json};
use std::net::IpAddr;

/// One audit event as JSON. Null fields are omitted.
pub(crate) type Event = Value;

/// The memory for the attributes that one request changes. A request can make the description repeat
/// a long name or an old value for each of its items.
const CHANGES_BYTES_MAX: usize = 32 << 20;

/// The memory of a small JSON object, besides its text.
const OBJECT_BYTES: usize = 768;

/// The principal, host and API of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller<'a> {
    pub(crate) principal: &'a Principal,
    pub(crate) host: IpAddr,
    pub(crate) api: ApiKey,
}

/// A [`Caller`] with its connection, for an event that is written after the request has arrived.
#[derive(Clone, Debug)]
pub(super) struct Sender {
    pub(super) principal: Principal,
    pub(super) host: IpAddr,
    pub(super) api: ApiKey,
    pub(super) client_id: String,
    pub(super) connection_id: u64,
}

impl Sender {
    pub(super) const fn caller(&self) -> Caller<'_> {
        Caller { principal: &self.principal, host: self.host, api: self.api }
    }
}

/// The event for a resource whose attributes have new values. `None` without any.
pub(super) fn change_event<T: Into<Value>>(
    resource_type: &str,
    resource: &str,
    attributes: impl IntoIterator<Item = (String, T)>,
) -> Option<Event> {
    let changes = attributes.into_iter().map(|(name, after)| {
        let after: Value = after.into();
        json!({ "name": name, "after": after })
    });
    let (changes, is_truncated) = ChangeBudget::default().take(changes);

    (!changes.is_empty()).then(|| {
        json!({
            "resource_type": resource_type, "resource": resource, "allowed": true,
            "changes": changes, "truncated": is_truncated.then_some(true),
        })
    })
}

/// Bounds the memory of the `changes` in the events of one request.
#[derive(Default)]
pub(super) struct ChangeBudget {
    used_bytes: usize,
}

impl ChangeBudget {
    /// Returns the first `changes` that fit, and whether any are left out.
    pub(super) fn take(&mut self, changes: impl IntoIterator<Item = Value>) -> (Vec<Value>, bool) {
        let mut kept = Vec::new();
        for change in changes {
            if self.used_bytes >= CHANGES_BYTES_MAX {
                return (kept, true);
            }
            self.used_bytes += OBJECT_BYTES + change.to_string().len();
            kept.push(change);
        }
        (kept, false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_changes_of_a_request_share_one_budget() {
        let mut budget = ChangeBudget::default();
        assert_eq!(budget.take([Value::Null]), (vec![Value::Null], false));

        let (kept, is_truncated) = budget.take(std::iter::repeat(Value::Null));
        assert!(is_truncated && (40_000..50_000).contains(&kept.len()), "{}", kept.len());
        assert_eq!(budget.take([Value::Null]), (Vec::new(), true));
    }
}
