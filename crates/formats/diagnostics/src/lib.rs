//! Node diagnostics beyond the Kafka protocol: the responses to node requests, a compact 24-hour
//! metric history, the slowest requests of the last hour and OTLP encoding. See
//! `docs/design/diagnostics.md`.
//!
//! The crate is sans-IO. The broker samples the data and serves the queries, and `keld why`
//! interprets the results.

mod billed_traffic;
mod clock;
mod consumer_lag;
mod deleted_topics;
mod erasure;
mod metric_history;
mod object_topics;
pub mod otlp;
mod query_response;
mod retention_holds;
mod slow_requests;
mod stalled_writes;
mod storage;
mod tiering;

pub use billed_traffic::{BilledRequests, BilledTraffic, BrokerTraffic, TopicTraffic};
pub use clock::{CLOCK_QUERY, CLOCK_TOLERANCE_MS};
pub use consumer_lag::{
    FirstUnread, GroupBacklog, LagReport, LagTotals, LagTrend, UnreadQuery, UnreadRecords,
    unread_requests,
};
pub use deleted_topics::{
    DeletedPartition, DeletedTopic, DeletedTopicSummary, DeletedTopics, GraceStatus, KeptOffset,
    KeptOutcome, KeptReplica,
};
pub use erasure::{ErasureQuery, ErasureStatus};
pub use metric_history::{MINUTE_MS, Merge, MetricHistory, MetricSeries, Subject};
pub use object_topics::{GroupFlow, ObjectTopicStatus, RoundsStatus, dependent_topics};
pub use query_response::{
    ClientProfile, DiskLoad, DiskProfile, LatencyMillis, PartitionProfile, Profile, QuotaProfile,
    SlowRequest, TopicSize,
};
pub use retention_holds::{DeclaredReader, ReaderName, RetentionWait};
pub use slow_requests::{LatencyBreakdown, Request, SLOW_MIN, SlowRequestLog, TOPICS_MAX};
pub use stalled_writes::{ReplicationStatus, STALLED_WRITE_MS, StalledWrite};
pub use storage::{ProducerIdClient, StorageStatus, StorageTask, TaskProgress, Truncation};
pub use tiering::{
    FaultKind, PartitionTiering, RemoteUsage, RestorePoint, StoreRequests, StoreStatus,
    TieringFault, TieringStatus,
};
