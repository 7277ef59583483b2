//! The requests that Keld's nodes serve beyond Kafka's APIs, each with its response type
//! (`docs/design/node-requests.md`).
//!
//! Requests and responses are sent as JSON, so renaming a request or a field changes the protocol.

use keld_catalog::{CatalogQuery, CatalogResponse, CommitsReport, JournalPosition, SourceOffsets};
use keld_diagnostics::{
    BilledTraffic, DeletedTopics, ErasureQuery, ErasureStatus, LagReport, MetricSeries, Profile,
    ReplicationStatus, SlowRequest, StorageStatus, StorageTask, Subject, TaskProgress,
    TieringStatus, TopicSize, UnreadQuery, UnreadRecords,
};
use keld_links::{Digest, History, Report};
use keld_security::certificate_expiry::StoreEntry;
use keld_wire::NodeCall;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The options that the active controller applies from its own file. None of them is secret.
pub const CONTROLLER_OPTIONS: &[&str] = &[
    "unclean.leader.election.enable",
    "allow.everyone.if.no.acl.found",
    "min.insync.replicas",
    "default.replication.factor",
    "num.partitions",
    "delete.topic.enable",
    "auto.leader.rebalance.enable",
    "broker.session.timeout.ms",
];

/// How long a topic's lease lasts unless it is renewed (`docs/design/topic-history.md`).
pub const LEASE_DURATION: Duration = Duration::from_secs(6);

/// The lease holder for all erasures, which work together.
pub const ERASURE_HOLDER: &str = "topic erase";

/// The records of one share partition that wait for a write to the dead-letter topic that fails.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StalledDeadLetters {
    /// The share group.
    pub group: String,
    /// The partition of the original records, such as `jobs-0`.
    pub partition: String,
    /// The topic that does not take them.
    pub dead_letter_topic: String,
    /// The number of records in the last attempt.
    pub records: u64,
    /// Why that attempt has failed.
    pub reason: String,
}

/// The number of places that may have a topic's records, by kind. See [`CountCopies`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct CopyCounts {
    /// The pipes and the SQL views that use the topic.
    pub pipes_and_views: usize,
    /// The share groups that read it and have a dead-letter topic.
    pub share_groups: usize,
    /// The live and the deleted topics that a copy or a restore connects with it.
    pub related_topics: usize,
    /// The dropped SQL views whose topics are kept for undelete.
    pub dropped_views: usize,
}

/// Orders the dead-letter batches of one share partition (`docs/design/share-groups.md`).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DeadLetterStamp {
    /// The share group.
    pub group: String,
    /// The topic ID and the partition index of the original records.
    pub partition: keld_catalog::PartitionKey,
    /// The epoch in which the writer leads that partition.
    pub leader_epoch: i32,
    /// Grows with each stamp of the writer's process.
    pub number: u64,
}

/// A step of a failover at the cut, for [`ApplyCut`]. Each step can be repeated.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CutStep {
    /// Changes nothing, and reports what `Truncate` would drop.
    Preview,
    /// Makes the cut final, which ends the link's fetching, and truncates the mirrors there.
    Truncate,
    /// Gives the groups their offsets at the cut. All mirrors must have been truncated.
    MoveGroups,
}

/// One broker's response to [`ApplyCut`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct AppliedCut {
    /// The age of the cut.
    pub age: Duration,
    /// The partitions that the step concerns, such as `orders-0`, without those that this broker leads
    /// and has finished.
    pub unfinished: BTreeSet<String>,
    /// The number of offsets that this request has dropped, by topic.
    pub dropped: BTreeMap<String, i64>,
    /// The reasons why the result is not the source's state at the cut.
    pub defects: Vec<String>,
}

/// The response to [`DrillPipes`], or the reason why the broker cannot read the pipes.
pub type DrilledPipes = Result<BTreeMap<String, Option<String>>, String>;

/// The response to [`CheckOwner`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OwnerVerdict {
    /// The owner has all the permissions, or the broker has no authorizer.
    Allowed,
    /// The owner can no longer authenticate, for this reason.
    Gone(String),
    /// The owner lacks this permission, such as `Read on topic orders`.
    Lacks(String),
}

/// The numbers of pipes and SQL definitions that use one topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TopicUsers {
    /// The number of pipes.
    pub pipes: usize,
    /// The number of views, streams and tables.
    pub views: usize,
}

/// The response to [`ComparePassword`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PasswordComparison {
    /// The salt of the stored password.
    pub salt: Vec<u8>,
    /// Its iteration count.
    pub iterations: i32,
    /// Whether the request has the stored key.
    pub is_same: bool,
}

/// Declares [`NodeRequest`], and for each variant a struct that implements [`NodeCall`].
macro_rules! node_requests {
    ($(
        $(#[$doc:meta])*
        $name:ident { $($(#[$field_doc:meta])* $field:ident: $type:ty,)* } -> $response:ty;
    )*) => {
        /// The body of a `KeldNode` request.
        #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum NodeRequest {
            $($(#[$doc])* $name($name),)*
        }

        impl NodeRequest {
            /// The names of all variants, with which tests show that they cover each.
            pub const NAMES: &[&str] = &[$(stringify!($name)),*];
        }

        $(
            $(#[$doc])*
            #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
            pub struct $name {
                $($(#[$field_doc])* pub $field: $type,)*
            }

            impl NodeCall for $name {
                type Response = $response;

                fn body(&self) -> Vec<u8> {
                    serde_json::to_vec(&NodeRequest::$name(self.clone()))
                        .expect("map keys are integers or strings")
                }
            }
        )*
    };
}

node_requests! {
    /// Asks for the size of each topic that has a replica on the broker.
    ListTopicSizes {} -> Vec<TopicSize>;

    /// Asks for the node's slowest requests of the last hour, grouped by API.
    ListSlowRequests {} -> Vec<SlowRequest>;

    /// Asks for the writes that the broker cannot commit, and the brokers that it cannot reach.
    DescribeReplication {} -> ReplicationStatus;

    /// Counts the topics in which a group has a position, including those that the client may not
    /// describe. The response is `None` unless the broker is the group's coordinator.
    CountGroupTopics {
        /// The group ID.
        group: String,
    } -> Option<usize>;

    /// Asks for the state of the broker's object store and tiered partitions.
    DescribeTiering {} -> TieringStatus;

    /// Asks for the bytes between racks and the object store requests of each topic on the broker.
    DescribeTraffic {} -> BilledTraffic;

    /// Asks for the lag of the groups that the broker coordinates. The response is `None` if the
    /// broker cannot measure it.
    DescribeLag {} -> Option<LagReport>;

    /// Asks a leader for the first unread records, to measure consumer lag. The response has an
    /// entry for each query, which is `None` if the broker does not lead that partition.
    FindUnread {
        /// The partitions, with their groups' committed offsets.
        queries: Vec<UnreadQuery>,
    } -> Vec<Option<UnreadRecords>>;

    /// Asks for the last 24 hours of metric history.
    ReadHistory {
        /// The node, topic, group or client.
        subject: Subject,
    } -> Vec<MetricSeries>;

    /// Asks the broker to sample, starting now, what client requests are waiting for.
    Watch {
        /// The node, topic or group.
        subject: Subject,
        /// The sampling duration in milliseconds.
        duration_ms: u32,
    } -> Profile;

    /// Asks for the broker's status report on a cluster link. It is empty for an unknown link.
    DescribeLink {
        /// The link name.
        link: String,
    } -> Vec<Report>;

    /// Asks the broker to compare the partitions that it leads with those in a link's source
    /// cluster, before a failback. The response has the results by partition index.
    CompareWithSource {
        /// The link name.
        link: String,
        /// The topic in this cluster.
        topic: String,
    } -> BTreeMap<i32, History>;

    /// Asks a link's source broker for its offsets, as the first step of a mark
    /// (`docs/design/failover.md`).
    ReadSourceOffsets {} -> SourceOffsets;

    /// Asks it for its commits, as the second step. The response also has the partition counts of
    /// `__consumer_offsets` and `__transaction_state`.
    ReadSourceCommits {
        /// Names the link and its cluster.
        reader: String,
        /// The position up to which that reader has the commits.
        after: Option<JournalPosition>,
    } -> (CommitsReport, usize, usize);

    /// Asks the broker for its part of a failover at a link's cut. The response is `None` if there
    /// is no cut, or the reason why the broker should be asked again.
    ApplyCut {
        /// The link name.
        link: String,
        /// The step.
        step: CutStep,
    } -> Result<Option<AppliedCut>, String>;

    /// Has the broker try the mirrored pipes that it would run after a failover. The response has
    /// each one's name, with the reason why it would not start.
    DrillPipes {
        /// The ID of the link's source cluster.
        source: String,
    } -> DrilledPipes;

    /// Asks for the checksums of the broker's replica. The response is `None` if it has none.
    DigestLog {
        /// The topic name.
        topic: String,
        /// The partition index.
        partition: i32,
        /// The checksums start with the batch that holds this offset.
        from: i64,
        /// The checksums end with the last batch that begins below this offset.
        to: i64,
        /// The number of offsets that each checksum covers.
        each: i64,
    } -> Option<Digest>;

    /// Asks for the status of self-balancing. The response is the JSON of `keld-balancer`'s
    /// `BalancerStatus`, because nodes do not link services. It is `None` without a balancer.
    DescribeBalancer {
        /// Whether a user is watching, so that the balancer should measure again within seconds.
        is_watched: bool,
    } -> Option<Box<RawValue>>;

    /// Asks for the broker's Produce requests since it started, by latency. Each bucket has its
    /// upper bound in milliseconds and its number of requests.
    DescribeProduceLatency {} -> Vec<(f64, u64)>;

    /// Asks for the deleted topics that the broker keeps for undelete.
    ListDeletedTopics {
        /// The ID of a topic to describe in full. Without it, the response has summaries of all.
        id: Option<String>,
    } -> DeletedTopics;

    /// Sends a query about the catalog in the object store, or about a restore.
    QueryCatalog {
        /// The query.
        query: CatalogQuery,
    } -> CatalogResponse;

    /// Asks for the state of the broker's storage, for health checks.
    DescribeStorage {} -> StorageStatus;

    /// Starts a scrub or a compaction. The response is its progress, or the reason for a refusal.
    StartTask {
        /// The task.
        task: StorageTask,
    } -> Result<TaskProgress, String>;

    /// Asks for the progress of a task's latest run. The response is like that of [`StartTask`].
    DescribeTask {
        /// The task.
        task: StorageTask,
    } -> Result<TaskProgress, String>;

    /// Asks a broker to send [`DescribeControllerOptions`] to a controller, whose listener the client
    /// cannot reach.
    RelayControllerOptions {
        /// The controller's node ID.
        controller: i32,
    } -> BTreeMap<String, String>;

    /// Asks for the node's values of [`CONTROLLER_OPTIONS`].
    DescribeControllerOptions {} -> BTreeMap<String, String>;

    /// Asks for the node's certificates and revocation lists, with their expiry times.
    ListCertificates {} -> Vec<StoreEntry>;

    /// Asks a broker to send [`ListControllerCertificates`] to a controller.
    RelayControllerCertificates {
        /// The controller's node ID.
        controller: i32,
    } -> Vec<StoreEntry>;

    /// Like [`ListCertificates`], with the permission that nodes have.
    ListControllerCertificates {} -> Vec<StoreEntry>;

    /// Compares a user's SCRAM password with the caller's. The response is `None` if there is none.
    ComparePassword {
        /// The user name.
        user: String,
        /// Kafka's number of the mechanism.
        mechanism: i8,
        /// The stored key that the caller's password gives. It is empty in a first request, which
        /// fetches the salt.
        stored_key: Vec<u8>,
    } -> Option<PasswordComparison>;

    /// Sends a query about the erasures of a topic. The response is `None` for an unknown topic.
    QueryErasure {
        /// The topic name.
        topic: String,
        /// The query.
        query: ErasureQuery,
        /// A link whose mirror of the topic no longer exists.
        forgotten_link: Option<String>,
    } -> Option<ErasureStatus>;

    /// Counts a topic's copies, including those that the client may not see. The response is
    /// `Ok(None)` without an authorizer, and has the reason for a failure.
    CountCopies {
        /// The name of the live or deleted topic.
        topic: String,
        /// Whether to count as a purge does, and not as an erasure.
        is_purge: bool,
    } -> Result<Option<CopyCounts>, String>;

    /// Like the catalog query `Versions`, for one live topic.
    CountVersions {
        /// The topic name.
        topic: String,
    } -> CatalogResponse;

    /// Asks for a pipe's committed offsets in a topic, by partition index. The response is `None`
    /// unless the broker is the coordinator of the pipe's group.
    ReadPipeOffsets {
        /// The pipe's name.
        pipe: String,
        /// The topic name.
        topic: String,
    } -> Option<BTreeMap<i32, i64>>;

    /// Has a leader refuse the dead-letter batches of a share partition that were sent before `stamp`.
    FenceDeadLetters {
        /// The stamp of the writer that is about to search for them.
        stamp: DeadLetterStamp,
    } -> ();

    /// Asks for the dead-letter records of share groups that the broker cannot write.
    ListStalledDeadLetters {} -> Vec<StalledDeadLetters>;

    /// Tells a leader that a share partition has unwritten dead-letter records.
    ResumeDeadLetters {
        /// The share group.
        group: String,
        /// The topic name.
        topic: String,
        /// The partition index.
        partition: i32,
    } -> ();

    /// Asks a leader for the delivery state of the records after a share group's start offset. The
    /// response is the text for [`RestoreDeliveries`], or the reason for a failure.
    DescribeDeliveries {
        /// The share group.
        group: String,
        /// The topic name.
        topic: String,
        /// The partition index.
        partition: i32,
    } -> Result<String, String>;

    /// Has a leader add to the delivery state of a share partition that has a start offset. The
    /// response has the reason for a failure.
    RestoreDeliveries {
        /// The share group.
        group: String,
        /// The topic name.
        topic: String,
        /// The partition index.
        partition: i32,
        /// The response to [`DescribeDeliveries`] under an earlier ID of the topic.
        ranges: String,
    } -> Result<(), String>;

    /// Asks whether the writer of a SQL definition still exists, and may use these topics now. The
    /// response also has the last time at which the broker knew the writer's groups.
    CheckOwner {
        /// The names and values of the headers in which a broker has recorded the writer.
        writer: Vec<(String, String)>,
        /// The topics to read.
        read: Vec<String>,
        /// The topics to write.
        write: Vec<String>,
        /// The topics whose records are to be deleted.
        delete: Vec<String>,
    } -> (OwnerVerdict, i64);

    /// Takes or renews the lease that keeps a second long operation off a topic. The response is the
    /// other holder, if there is one.
    AcquireLease {
        /// The topic name.
        topic: String,
        /// The command, as error messages name it.
        holder: String,
    } -> Option<String>;

    /// Ends a topic's lease if `holder` has it. The response is like that of [`AcquireLease`].
    ReleaseLease {
        /// The topic name.
        topic: String,
        /// The command, as error messages name it.
        holder: String,
    } -> Option<String>;

    /// Counts the broker's groups that have a position in a topic, including those that the client
    /// may not describe. The response is `None` for an unknown topic, and while groups are loading.
    CountGroups {
        /// The topic name.
        topic: String,
    } -> Option<usize>;

    /// Counts the pipes and SQL definitions that write each topic or read it by name, including those
    /// that the client may not read. The response is `None` if the broker cannot read them all.
    CountTopicUsers {
        /// The topic names.
        topics: Vec<String>,
    } -> Option<BTreeMap<String, TopicUsers>>;

    /// Returns the parts of a topic's SQL definition that decide how its records become rows, as JSON,
    /// for a client that may not read the definitions. A topic without one has `None`.
    DescribeSqlTable {
        /// The topic name.
        topic: String,
    } -> Result<Option<String>, String>;
}
