//! Converts a group's configuration into share partition settings.

use super::dead_letter_queue::DeadLetterQueue;
use super::key_order_and_delay::DeliveryFeatures;
use crate::common::node_context::NodeContext;
use keld_config::{ShareGroupConfig, ShareOffsetReset};
use keld_metadata::{ConfigResource, Feature};
use keld_shares::DeliverySettings;
use keld_types::{GroupId, IsolationLevel};
use std::time::Duration;

/// The first `share.version` level that supports dead-letter queues.
const DLQ_VERSION: i16 = 2;

/// A share group's current settings.
#[derive(Clone, Debug)]
pub(crate) struct ShareSettings {
    pub(crate) rules: DeliverySettings,
    pub(crate) isolation: IsolationLevel,
    pub(crate) offset_reset: ShareOffsetReset,
    /// Whether the share group enables ordering by key and delayed delivery.
    pub(crate) features: DeliveryFeatures,
    /// Whether members may renew acquisition locks.
    pub(crate) allows_renewal: bool,
    /// The share group's dead-letter queue settings. `None` if it has no dead-letter queue.
    pub(crate) letters: Option<DeadLetterQueue>,
    /// The acquisition lock duration reported to clients.
    pub(crate) lock_ms: i32,
}

impl ShareSettings {
    pub(crate) fn of(node_context: &NodeContext, group: &GroupId) -> Self {
        let image = node_context.image_now();
        let overrides = image.config(&ConfigResource::group(group.as_str()));
        let none = Default::default();
        let overrides = overrides.map_or(&none, |overrides| &**overrides);
        let config = ShareGroupConfig::resolve(&node_context.config(), overrides);
        // This level adds the state for records with a pending dead-letter write (KIP-1191).
        let has_letters = image.features.level(Feature::SHARE_VERSION) >= DLQ_VERSION;
        let letters = config
            .dead_letters
            .filter(|_| has_letters)
            .map(|topic| DeadLetterQueue { topic, copies_records: config.copies_dead_letters });
        let lock_ms = config.record_lock_duration_ms;
        Self {
            rules: DeliverySettings {
                lock: Duration::from_millis(u64::try_from(lock_ms).unwrap_or(0)),
                deliveries_max: i16::try_from(config.delivery_count_limit).unwrap_or(i16::MAX),
                locks_max: config.max_record_locks.into(),
                retry_pause: config.retry_backoff,
                has_dead_letters: letters.is_some(),
            },
            isolation: if config.reads_committed {
                IsolationLevel::ReadCommitted
            } else {
                IsolationLevel::ReadUncommitted
            },
            offset_reset: config.offset_reset,
            features: DeliveryFeatures {
                keeps_order: config.orders_by_key,
                delays_delivery: config.delivers_at,
            },
            allows_renewal: config.allows_renewal,
            letters,
            lock_ms,
        }
    }
}
