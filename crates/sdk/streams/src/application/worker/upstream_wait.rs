//! Lets a task with several inputs wait for the records that are on their way to a repartition
//! topic.
//!
//! Such a topic can be read to its end while the tasks that write it still have a backlog. So before
//! a task processes records beside it, those tasks must have committed their inputs up to the
//! current ends. The group's offsets show that, also for tasks in other instances.

use super::Worker;
use super::input_order::PendingEnds;
use crate::application::instance_state::Process;
use crate::application::topic_layout::Layout;
use crate::topology_graph::Topic;
use keld_client::{Admin, ApiResult, Client, ClientError, GroupOffset, OffsetSpec};
use keld_transport::timer;
use keld_types::{GroupId, IsolationLevel, Offset, PartitionIndex, TopicName, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot::{self, error::TryRecvError};

/// The bounds of the pause between two reads of the group's offsets, which is otherwise a quarter
/// of the commit interval.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(250);

type Offsets = BTreeMap<TopicPartition, Offset>;

/// A topic as [`Layout`] lists it: in the topology, in the cluster, and its partition count.
type LayoutTopic = (Topic, TopicName, i32);

/// The subtopologies whose records reach `topic`, each after its own writers. It is empty if they
/// include the `reader`, as in a foreign-key join, because a task must not wait for itself.
pub(super) fn writers(layout: &Layout, reader: usize, topic: &Topic) -> Vec<usize> {
    fn visit(layout: &Layout, topic: &Topic, seen: &mut BTreeSet<usize>, order: &mut Vec<usize>) {
        for (index, writer) in layout.subtopologies.iter().enumerate() {
            if writer.part.repartitions_to(topic, &layout.plan) && seen.insert(index) {
                writer.part.topics.iter().for_each(|input| visit(layout, input, seen, order));
                order.push(index);
            }
        }
    }

    let mut order = Vec::new();
    visit(layout, topic, &mut BTreeSet::new(), &mut order);
    if order.contains(&reader) { Vec::new() } else { order }
}

/// Whether a task may wait for the group's offsets. Each input then needs one, even without records.
pub(super) fn needs_all_offsets(layout: &Layout) -> bool {
    let joins = layout.subtopologies.iter().filter(|reader| reader.topics.len() > 1);
    joins.flat_map(|reader| &reader.part.topics).any(|it| matches!(it, Topic::Repartition(_)))
        || !layout.added_partitions.is_empty()
}

/// If one of a task's `unread` partitions was added to its topic, waits until the group has committed
/// the older ones up to their current ends. A task waits only for lower partitions, so none deadlock.
pub(super) async fn await_older_partitions(
    client: &Client,
    process: &Process,
    unread: &[TopicPartition],
) -> Result<(), ClientError> {
    for partition in unread {
        if let Some(count) = process.layout.added_partitions.count_before(partition) {
            let name = partition.topic.clone();
            let older = (Topic::External(name.to_string()), name, count);
            UpstreamWait::new(client.clone(), process).await_committed(&older).await?;
        }
    }
    Ok(())
}

impl Worker {
    /// Applies the waits that have ended, and starts those that tasks need. It never blocks, because
    /// this worker may run the awaited tasks. Returns whether a wait has ended.
    pub(super) fn await_upstream(&mut self) -> bool {
        let mut has_ended = false;
        self.upstream_waits.retain(|_, wait| match wait.ends.try_recv() {
            Ok(ends) => {
                for work in self.tasks.values_mut() {
                    work.inputs.set_upstream_end(&ends, &wait.written);
                }
                has_ended = true;
                false
            }
            Err(error) => matches!(error, TryRecvError::Empty),
        });
        if has_ended {
            return true;
        }

        let tasks = self.tasks.iter();
        let needed = tasks.filter_map(|(id, work)| Some((work.inputs.needs_upstream()?, id.place)));
        let needed: BTreeMap<TopicName, usize> = needed.collect();
        for (name, reader) in needed {
            if !self.upstream_waits.contains_key(&name) {
                let wait = self.start_upstream_wait(reader, name.clone());
                self.upstream_waits.insert(name, wait);
            }
        }
        false
    }

    fn start_upstream_wait(&self, reader: usize, name: TopicName) -> PendingEnds {
        let tasks = self.tasks.iter().filter(|(id, _)| id.place == reader);
        let written = self.high_watermarks(tasks.flat_map(|(_, work)| work.inputs.partitions()));

        let client = self.client.clone();
        let process = Arc::clone(&self.process);
        let (mut sender, ends) = oneshot::channel();
        let wait = async move {
            let wait = UpstreamWait::new(client, &process);
            let result = tokio::select! {
                biased;
                // The worker has stopped.
                () = sender.closed() => return,
                result = wait.run(&process.layout, reader, &name) => result,
            };
            match result {
                Ok(ends) => drop(sender.send(ends)),
                Err(error) => {
                    tracing::warn!(%error, topic = %name, "joins wait: cannot look up offsets");
                    // The worker starts the next attempt when `sender` is dropped.
                    timer::sleep(&*process.env.clock, PAUSE_MAX).await;
                }
            }
        };
        self.process.env.spawn.spawn("streams upstream wait", Box::pin(wait));
        PendingEnds { written, ends }
    }
}

struct UpstreamWait {
    client: Client,
    group: GroupId,
    pause: Duration,
}

impl UpstreamWait {
    fn new(client: Client, process: &Process) -> Self {
        let pause = (process.settings.commit_interval / 4).clamp(PAUSE_MIN, PAUSE_MAX);
        Self { client, group: GroupId::new(&*process.settings.application), pause }
    }

    /// Waits for the writers of the repartition topic `name`, and then returns its end offsets.
    async fn run(
        &self,
        layout: &Layout,
        reader: usize,
        name: &TopicName,
    ) -> Result<Offsets, ClientError> {
        let topics = &layout.subtopologies[reader].topics;
        let Some(topic) = topics.iter().find(|topic| topic.1 == *name) else {
            return Ok(Offsets::new());
        };

        for writer in writers(layout, reader, &topic.0) {
            for input in &layout.subtopologies[writer].topics {
                self.await_committed(input).await?;
            }
        }
        self.ends(topic).await
    }

    async fn await_committed(&self, topic: &LayoutTopic) -> Result<(), ClientError> {
        let admin = Admin::new(self.client.clone());
        let mut targets = self.ends(topic).await?;
        let partitions: Vec<TopicPartition> = targets.keys().cloned().collect();
        loop {
            let committed = admin.list_group_offsets(&self.group, Some(&partitions[..])).await?;
            drop_reached(&mut targets, committed)?;
            if targets.is_empty() {
                return Ok(());
            }

            timer::sleep(&*self.client.env().clock, self.pause).await;
            // A topic that was truncated or recreated may never reach its old end.
            for (partition, end) in self.ends(topic).await? {
                targets.entry(partition).and_modify(|target| *target = end.min(*target));
            }
        }
    }

    async fn ends(&self, topic: &LayoutTopic) -> Result<Offsets, ClientError> {
        let (kind, name, count) = topic;
        // A transaction's marker can reach the group's offsets before it reaches a repartition topic.
        let isolation = match kind {
            Topic::Repartition(_) => IsolationLevel::ReadUncommitted,
            Topic::External(_) => IsolationLevel::ReadCommitted,
        };
        let mut wanted = BTreeMap::new();
        for index in 0..*count {
            let partition = TopicPartition::new(name.clone(), PartitionIndex::new(index));
            wanted.insert(partition, OffsetSpec::Latest);
        }

        let admin = Admin::new(self.client.clone());
        let mut ends = Offsets::new();
        for (partition, listed) in admin.list_offsets(&wanted, isolation).await? {
            let what = format!("looking up the end of {partition}");
            let end = listed.map_err(|error| ClientError::Api { what, error })?.offset;
            ends.insert(partition, end);
        }
        Ok(ends)
    }
}

/// Removes the `targets` that the group has committed. A partition without an offset is at zero.
fn drop_reached(
    targets: &mut Offsets,
    committed: BTreeMap<TopicPartition, ApiResult<GroupOffset>>,
) -> Result<(), ClientError> {
    let mut offsets = Offsets::new();
    for (partition, found) in committed {
        let what = format!("looking up the committed offset of {partition}");
        let found = found.map_err(|error| ClientError::Api { what, error })?;
        offsets.insert(partition, found.offset.max(Offset::ZERO));
    }

    targets.retain(|partition, end| offsets.get(partition).copied().unwrap_or(Offset::ZERO) < *end);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_client::ApiError;
    use keld_types::ErrorCode;

    #[test]
    fn an_offset_error_fails_the_wait_instead_of_counting_as_zero() {
        let partition =
            |index| TopicPartition::new(TopicName::new("in"), PartitionIndex::new(index));
        let mut targets =
            Offsets::from([(partition(0), Offset::ZERO), (partition(1), Offset::new(5))]);

        drop_reached(&mut targets, BTreeMap::new()).expect("no error");
        assert_eq!(targets.keys().collect::<Vec<_>>(), [&partition(1)]);

        let denied = ApiError { code: ErrorCode::TOPIC_AUTHORIZATION_FAILED, message: None };
        let failed = drop_reached(&mut targets, BTreeMap::from([(partition(1), Err(denied))]));
        let code = failed.expect_err("an error").code();
        assert_eq!(code, Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED));
    }
}
