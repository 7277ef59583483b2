//! Enforces the controller mutation quota on topic changes.

use super::AdminApi;
use crate::network::quotas::ClientIdentity;
use crate::network::request_context::RequestContext;
use crate::request_handling::authorization::repeated;
use std::time::Duration;

/// The items of an admin request, such as topics to create, that the controller mutation quota
/// rejected.
#[derive(Debug)]
pub(super) struct ThrottledItems<T> {
    pub(super) items: Vec<T>,
    pub(super) throttle_ms: i32,
}

impl<T> ThrottledItems<T> {
    /// Whether the controller mutation quota neither rejected any item of the request nor imposed a
    /// throttle time.
    pub(super) fn is_unthrottled(&self) -> bool {
        self.items.is_empty() && self.throttle_ms == 0
    }
}

impl AdminApi {
    /// Removes and returns the request's items that exceed the client's controller mutation quota.
    /// In request versions before `strict_since`, no item is removed and the client is throttled
    /// afterwards instead.
    ///
    /// Items with a duplicate `key` are never removed. They were not authorized, because the
    /// controller rejects duplicates anyway. If all but one were removed, it would accept the
    /// remaining, unauthorized one.
    pub(super) fn enforce_mutation_quota<T, K: Ord>(
        &self,
        context: &RequestContext,
        items: &mut Vec<T>,
        strict_since: i16,
        key: impl Fn(&T) -> K,
        partitions: impl Fn(&T) -> usize,
    ) -> ThrottledItems<T> {
        if !self.quotas.are_set() {
            return ThrottledItems { items: Vec::new(), throttle_ms: 0 };
        }
        let who = ClientIdentity { user: context.principal.name(), client: context.client_id() };
        let is_strict = context.version >= strict_since;
        let mut longest = Duration::ZERO;
        let repeated = repeated(items.iter().map(&key));
        let held = items.extract_if(.., |item| {
            // Items that change nothing do not count against the quota.
            let count = if repeated.contains(&key(item)) { 0 } else { partitions(item) };
            let mutated = match count {
                0 => Ok(Duration::ZERO),
                count => self.quotas.mutate(who, count as f64, is_strict),
            };
            let (is_held, wait) = mutated.map_or_else(|wait| (true, wait), |wait| (false, wait));
            longest = longest.max(wait);
            is_held
        });
        let items = held.collect();
        ThrottledItems {
            items,
            throttle_ms: i32::try_from(longest.as_millis()).unwrap_or(i32::MAX),
        }
    }
}
