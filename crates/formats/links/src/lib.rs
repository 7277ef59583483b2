//! The decisions of a cluster link: which topics to mirror, how far each mirror lags, when it may
//! be promoted, and whether two logs are equal (`docs/design/links.md`).
//!
//! The crate is sans-IO. The broker does the I/O (`crates/node/broker/src/links`), and the CLI
//! reads the broker's reports.

mod broker_status_report;
mod failback_check;
mod leader_confirmation;
mod log_checksums;
mod mirror_lag;
mod mirror_leader_epochs;
mod mirror_losses;
mod mirror_names;
mod mirror_options;
mod name_filter;
mod promotion;
mod remote_segment_origins;
mod status;
mod topic_history;
mod topic_lineage;
mod topic_sync_plan;

pub use broker_status_report::{
    CutStatus, GroupProblem, LinkState, Loss, PartitionReport, ProblemKind, Report, TopicProblem,
};
pub use failback_check::History;
pub use leader_confirmation::{
    BrokerView, PartitionView, SourceLeader, SourceViews, TopicView, Unconfirmed,
};
pub use log_checksums::{Digest, DigestedBatch, RangeChecksum};
pub use mirror_lag::{Confirmation, Progress};
pub use mirror_leader_epochs::{
    RENAME_EPOCH_STEP, epoch_above, has_epochs_of_mirrors, is_own_epoch, own_epochs,
};
pub use mirror_losses::{MIRROR_LOSSES, MirrorLoss};
pub use mirror_names::{
    LINK_CLIENT_PREFIX, LINK_CUT_TOPIC, MIRRORED_PIPE_POSITIONS, MIRRORED_PIPES, pipe_mirror_name,
    source_name,
};
pub use mirror_options::{
    AUDIT_TOPIC, MIRROR_EPOCH, MIRROR_LINK, MIRROR_OPTIONS, MIRROR_SOURCE_ID, MirrorOptions,
    is_cluster_internal, is_link_option, sets_mark, validate_marks,
};
pub use name_filter::NameFilter;
pub use promotion::{Blocker, Promotion};
pub use remote_segment_origins::{Origin, Origins, REMOTE_ORIGIN, RESTORE_LINK, is_origin_option};
pub use status::{FailoverTimes, Lag, LinkStatus, seconds};
pub use topic_history::{RelatedTopic, TopicHistory};
pub use topic_lineage::{Lineage, TopicFamily, undeleted_id};
pub use topic_sync_plan::{LocalTopic, MirrorSelection, Plan, SkipReason, SourceTopic, Step, plan};
