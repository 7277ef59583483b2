//! The group coordinator's parsed and validated configuration.
//!
//! As in Kafka, none of it can change while the broker runs.

use crate::assignor::Assignor;
use std::time::Duration;

/// The broker configuration that a [`crate::GroupShard`] uses.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CoordinatorConfig {
    /// `group.min.session.timeout.ms`: the shortest session timeout that a classic group member may
    /// request.
    pub session_timeout_min_ms: i32,
    /// `group.max.session.timeout.ms`: the longest session timeout that a classic group member may
    /// request.
    pub session_timeout_max_ms: i32,
    /// `group.initial.rebalance.delay.ms`: how long the first rebalance of an empty group waits.
    pub initial_rebalance_delay_ms: i32,
    /// `group.max.size`: maximum members of a classic group.
    pub group_size_max: usize,
    /// `offset.metadata.max.bytes`: the maximum length, in characters, of the metadata string that
    /// a client commits with an offset.
    pub offset_metadata_length_max: usize,
    /// `offsets.commit.timeout.ms`: how long a request waits for its records to be committed.
    pub write_timeout: Duration,
    /// `offsets.retention.minutes` in milliseconds: how long a group's committed offsets are kept
    /// once they are no longer in use.
    pub offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`: how often the coordinator looks for expired offsets.
    pub retention_check_interval: Duration,
    /// `group.consumer.max.size`: maximum members of a consumer group.
    pub consumer_group_size_max: usize,
    /// `group.consumer.assignors`: the server-side assignors that consumer group members may
    /// select. The first is the default.
    pub consumer_assignors: Vec<Assignor>,
    /// `group.consumer.migration.policy`: whether a non-empty classic group can become a consumer
    /// group.
    pub allows_upgrade: bool,
    /// `group.consumer.migration.policy`: whether a non-empty consumer group can become a classic
    /// group.
    pub allows_downgrade: bool,
    /// `group.consumer.regex.refresh.interval.ms`: how often regex subscriptions are resolved again
    /// even if no topic has changed.
    pub pattern_refresh_interval_ms: i64,
    /// `group.share.max.size`: maximum members of a share group.
    pub share_group_size_max: usize,
    /// `group.share.initialize.retry.interval.ms`: how long to wait for the share coordinator to
    /// initialize a partition before retrying.
    pub share_initialize_retry_ms: i64,
}

impl CoordinatorConfig {
    /// How long a new member's JoinGroup request may wait for its response. The member does not
    /// know its ID yet and cannot heartbeat, so without this timeout a client that gave up would
    /// stay a member forever.
    pub const NEW_MEMBER_JOIN_TIMEOUT: Duration = Duration::from_secs(300);
}

impl Default for CoordinatorConfig {
    fn default() -> Self {
        Self {
            session_timeout_min_ms: 6_000,
            session_timeout_max_ms: 1_800_000,
            initial_rebalance_delay_ms: 3_000,
            group_size_max: 2_147_483_647,
            offset_metadata_length_max: 4_096,
            write_timeout: Duration::from_secs(5),
            offsets_retention_ms: 7 * 24 * 60 * 60 * 1_000,
            retention_check_interval: Duration::from_secs(600),
            consumer_group_size_max: 2_147_483_647,
            consumer_assignors: vec![Assignor::Uniform, Assignor::Range],
            allows_upgrade: true,
            allows_downgrade: true,
            pattern_refresh_interval_ms: 600_000,
            share_group_size_max: 200,
            share_initialize_retry_ms: 30_000,
        }
    }
}
