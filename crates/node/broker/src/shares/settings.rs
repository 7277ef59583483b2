//! A group's configuration as its share partitions obey it.

use super::letters::LetterBox;
use super::singles::Asks;
use crate::facts::Facts;
use keld_config::{ShareGroupConfig, ShareOffsetReset};
use keld_metadata::{ConfigResource, Feature};
use keld_shares::Rules;
use keld_types::{GroupId, IsolationLevel};
use std::time::Duration;

/// The level of `share.version` from which on there are dead letters.
const LETTERS_VERSION: i16 = 2;

/// What holds for a group now.
#[derive(Clone, Debug)]
pub(crate) struct ShareSettings {
    pub(crate) rules: Rules,
    pub(crate) isolation: IsolationLevel,
    pub(crate) offset_reset: ShareOffsetReset,
    /// What records may ask for themselves.
    pub(crate) asks: Asks,
    /// Members may keep records for longer.
    pub(crate) allows_renewal: bool,
    /// Where it is told of records that are given up.
    pub(crate) letters: Option<LetterBox>,
    /// The lock's duration, as clients are told.
    pub(crate) lock_ms: i32,
}

impl ShareSettings {
    pub(crate) fn of(facts: &Facts, group: &GroupId) -> Self {
        let image = facts.image_now();
        let overrides = image.config(&ConfigResource::group(group.as_str()));
        let none = Default::default();
        let overrides = overrides.map_or(&none, |overrides| &**overrides);
        let config = ShareGroupConfig::resolve(&facts.config(), overrides);
        // The level that knows the state of records whose letters are on their way (KIP-1191).
        let has_letters = image.features.level(Feature::SHARE_VERSION) >= LETTERS_VERSION;
        let letters = config
            .dead_letters
            .filter(|_| has_letters)
            .map(|topic| LetterBox { topic, copies_records: config.copies_dead_letters });
        let lock_ms = config.record_lock_duration_ms;
        Self {
            rules: Rules {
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
            asks: Asks { keeps_order: config.orders_by_key, knows_times: config.delivers_at },
            allows_renewal: config.allows_renewal,
            letters,
            lock_ms,
        }
    }
}
