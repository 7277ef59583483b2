//! The interface through which a broker checks each record of the pipes' topics for a user who is
//! no administrator (`docs/design/pipes.md#owners`).

use keld_definitions::{PIPE_POSITIONS_TOPIC, PIPES_TOPIC};
use keld_env::BoxFuture;
use keld_node_requests::{CopyCounts, CountTopicUsers, TopicUsers};
use keld_record::Record;
use keld_types::{ErrorCode, Offset, Principal};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::IpAddr;

/// Knows the owner of each pipe. It is a service, because nodes do not link the pipes' formats.
pub trait PipeGuard: Debug + Send + Sync {
    /// Decides whether `user` may append `records` to `topic`, whose log must end at `expected`. It
    /// must not block.
    fn admit(
        &self,
        user: (&Principal, IpAddr),
        topic: &str,
        expected: Option<Offset>,
        records: &[Record],
    ) -> Result<(), (ErrorCode, String)>;

    /// Completes when the guard knows the definitions before `offset`.
    fn caught_up(&self, offset: Offset) -> BoxFuture<()>;

    /// Removes from a record of `topic` what `user` may not see.
    fn redact(&self, user: (&Principal, IpAddr), topic: &str, record: &mut Record);

    /// Counts the copies of `topic` with the node's permissions (`docs/design/erasure.md`).
    fn count_copies(&self, topic: &str, is_purge: bool) -> BoxFuture<Result<CopyCounts, String>>;

    /// Whether `user` owns `pipe`. `None` if any user may take that name. It must not block.
    fn is_owner(&self, user: &Principal, pipe: &str) -> Option<bool>;

    /// The response to `DescribeSqlTable`.
    fn describe_sql_table(&self, topic: &str) -> BoxFuture<Result<Option<String>, String>>;

    /// The response to `request`.
    fn count_users(
        &self,
        request: CountTopicUsers,
    ) -> BoxFuture<Option<BTreeMap<String, TopicUsers>>>;
}

/// Whether the records of `topic` belong to the owners of pipes.
pub(crate) fn is_guarded(topic: &str) -> bool {
    topic == PIPES_TOPIC || topic == PIPE_POSITIONS_TOPIC
}
