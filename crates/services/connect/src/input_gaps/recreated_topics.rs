//! Decides whether a pipe has lost something with a topic that was deleted and created again.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use keld_client::Admin;
use keld_node_requests::ListDeletedTopics;
use keld_pipes::{GapCause, InputGap};
use keld_types::{TopicId, TopicName};

use super::GapRecorder;
use crate::pipe_context::group_id;
use crate::pipe_error::PipeError;
use crate::step_runner::is_compacted;

/// How long a pipe waits for the brokers' descriptions of a deleted topic.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(5);

/// A deleted topic, as the brokers keep it for an undelete.
struct DeletedInput {
    has_records: bool,
    has_unread: bool,
}

impl GapRecorder<'_> {
    /// Stores a gap if the `deleted` topic had unread records, or keys that the target still has.
    /// `is_drained` decides the first if the brokers no longer know that topic.
    pub(super) async fn check_recreation(
        &mut self,
        topic: &TopicName,
        (deleted, topic_id): (TopicId, &str),
        is_drained: bool,
    ) -> Result<(), PipeError> {
        if self.progress.accepts((topic.as_str(), topic_id), 0, 0) {
            return Ok(());
        }

        let assumed = DeletedInput { has_records: true, has_unread: !is_drained };
        let DeletedInput { has_records, has_unread } =
            self.describe(deleted).await.unwrap_or(assumed);
        // A topic whose configs are denied may be compacted.
        let has_keys = async || match is_compacted(&self.job.worker.client, topic.as_str()).await {
            Err(PipeError::Denied(_)) => Ok(true),
            known => known,
        };
        let cause = if has_unread {
            GapCause::RecreatedUnread
        } else if has_records && (self.job.pipe.writes_copies() || has_keys().await?) {
            GapCause::RecreatedKeyed
        } else {
            return Ok(());
        };
        let gap = InputGap { topic_id: topic_id.to_owned(), cause, ..InputGap::default() };
        self.store_gap(topic.to_string(), gap).await
    }

    /// `None` if the topic was purged, or the pipe's user may not ask.
    async fn describe(&self, id: TopicId) -> Option<DeletedInput> {
        let (worker, group) = (&self.job.worker, group_id(&self.job.pipe));
        let admin = Admin::new(worker.client.clone());
        let request = ListDeletedTopics { id: Some(id.to_string()) };
        let deadline = worker.env.clock.monotonic() + DESCRIBE_TIMEOUT;
        let mut requests = Vec::new();
        for broker in worker.client.metadata().brokers.keys() {
            requests.push(admin.node_request(*broker, &request, deadline));
        }

        let mut partition_count = None;
        let mut ranges: BTreeMap<i32, (i64, i64)> = BTreeMap::new();
        let mut committed: BTreeMap<i32, i64> = BTreeMap::new();
        for topic in join_all(requests).await.into_iter().flatten().flat_map(|it| it.topics) {
            partition_count = Some(topic.partitions.len());
            for (index, replica) in topic.replicas {
                let range = ranges.entry(index).or_default();
                *range = (range.0.max(replica.start), range.1.max(replica.committed));
            }
            let own = topic.offsets.into_iter().filter(|it| it.group == group.as_str());
            committed.extend(own.map(|it| (it.partition, it.offset)));
        }

        (partition_count == Some(ranges.len())).then(|| DeletedInput {
            has_records: ranges.values().any(|(_, end)| *end > 0),
            has_unread: ranges
                .iter()
                .any(|(index, (start, end))| committed.get(index).unwrap_or(start) < end),
        })
    }
}
