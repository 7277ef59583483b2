//! The decisions of a cluster link: which topics to mirror, how far each mirror lags, when it may be
//! promoted, and whether two logs are equal (`docs/design/links.md`).
//!
//! Sans-IO. The broker does the I/O (`crates/node/broker/src/links`); the CLI reads its reports.

mod confirmation;
mod digest;
mod epochs;
mod history;
mod marks;
mod name_filter;
mod progress;
mod promotion;
mod query;
mod report;
mod status;
mod topics;

pub use confirmation::{
    BrokerView, PartitionView, SourceLeader, SourceViews, TopicView, Unconfirmed,
};
pub use digest::{Digest, DigestQuery, DigestedBatch, RangeChecksum};
pub use epochs::{epoch_above, has_epochs_of_mirrors, own_epochs};
pub use history::{History, history_option};
pub use marks::{
    MIRROR_EPOCH, MIRROR_LINK, MIRROR_OPTIONS, MIRROR_SOURCE_ID, Marks, is_cluster_internal,
    is_link_option, sets_mark, validate_marks,
};
pub use name_filter::NameFilter;
pub use progress::{Confirmation, Progress};
pub use promotion::{Blocker, Promotion};
pub use query::{LinkQuery, LinkResponse};
pub use report::{
    GroupProblem, LinkState, PartitionReport, ProblemKind, Report, TopicProblem, status_option,
};
pub use status::{FailoverTimes, Lag, LinkStatus, seconds};
pub use topics::{LocalTopic, MirrorSelection, Plan, SkipReason, SourceTopic, Step, plan};
