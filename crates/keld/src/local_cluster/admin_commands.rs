//! The fixture commands that go through the Kafka protocol: leader moves and consumer groups.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use keld_client::{
    Admin, BrokerId, Election, GroupDescription, GroupId, IsolationLevel, Offset, OffsetSpec,
    PartitionDescription, SharedLog, TopicDescription, TopicName, TopicPartition,
};
use keld_env::Env;

use super::START_BACKOFF;

/// How long a command waits without `timeout_ms`.
pub(super) const TIMEOUT_MS: u32 = 30_000;

/// The size of a read that only looks for a first record.
const PROBE_BYTES: i32 = 16 * 1024;

/// An admin client of a fixture's plaintext listeners, which no request fault can match.
pub(super) struct AdminCommands<'a> {
    pub(super) env: &'a Env,
    pub(super) admin: Admin,
}

impl AdminCommands<'_> {
    pub(super) async fn topic(&self, name: &str) -> anyhow::Result<TopicDescription> {
        let name: TopicName = name.parse()?;
        let mut topics = self.admin.describe_topics(std::slice::from_ref(&name)).await?;
        let topic = topics.remove(&name).context("the broker did not describe the topic")?;
        topic.with_context(|| format!("topic {name}"))
    }

    /// Makes `node` the preferred replica of a partition, and waits until it leads.
    pub(super) async fn move_leader(
        &self,
        topic: &str,
        index: i32,
        node: u16,
    ) -> anyhow::Result<()> {
        let target = BrokerId::new(node.into());
        let (partition, mut state) = self.partition(topic, index).await?;
        ensure!(state.replicas.contains(&target), "node {node} has no replica of {partition}");

        state.replicas.sort_by_key(|replica| *replica != target);
        let targets = BTreeMap::from([(partition.clone(), Some(state.replicas))]);
        self.admin.alter_reassignments(&targets).await?.into_values().try_for_each(|it| it)?;

        let partitions = [partition];
        let partitions = &partitions;
        self.wait(TIMEOUT_MS, || async move {
            // The election fails until the replica is in sync, which the leader below shows too.
            self.admin.elect_leaders(Election::Preferred, Some(partitions)).await?;
            let (_, state) = self.partition(topic, index).await?;
            ensure!(state.leader == Some(target), "node {node} does not lead; is it in sync?");
            Ok(())
        })
        .await
    }

    /// Removes the members with `client_id`, or all, from a group, and returns their number.
    pub(super) async fn evict(
        &self,
        group: &GroupId,
        client_id: Option<&str>,
    ) -> anyhow::Result<usize> {
        let members = self.group(group).await?.members.into_iter();
        let members = members.filter(|member| client_id.is_none_or(|id| id == member.client_id));
        let members: Vec<_> = members.map(|it| (it.member_id, it.instance_id)).collect();
        ensure!(!members.is_empty(), "group {group} has no such member");

        let removed = self.admin.remove_group_members(group, &members, Some("evicted")).await?;
        removed.into_iter().try_for_each(|(_, result)| result)?;
        Ok(members.len())
    }

    /// Waits until the group is stable with `count` members, and has partitions assigned.
    pub(super) async fn await_assignment(
        &self,
        group: &GroupId,
        count: usize,
        timeout_ms: u32,
    ) -> anyhow::Result<()> {
        ensure!(count > 0, "members must be at least 1");
        self.wait(timeout_ms, || async move {
            let GroupDescription { state, members, .. } = self.group(group).await?;
            ensure!(
                state == "Stable" && members.len() == count,
                "group {group} is {state} with {} of {count} members",
                members.len()
            );
            let has_partitions = members.iter().any(|member| !member.assignment.is_empty());
            ensure!(has_partitions, "group {group} has no partitions; does its topic exist?");
            Ok(())
        })
        .await
    }

    /// Waits until the group has committed the offsets at which `topic` ends now. For an empty
    /// topic, it waits until the group exists.
    pub(super) async fn await_zero_lag(
        &self,
        group: &GroupId,
        topic: &str,
        timeout_ms: u32,
    ) -> anyhow::Result<()> {
        let topic = self.topic(topic).await?;
        let starts = self.offsets(&topic, OffsetSpec::Earliest).await?;
        let mut ends = self.offsets(&topic, OffsetSpec::Latest).await?;
        ends.retain(|partition, end| starts.get(partition) != Some(&*end));

        let starts = &starts;
        let ends = &ends;
        self.wait(timeout_ms, || async move {
            let committed = self.admin.list_group_offsets(group, None).await?;
            for (partition, end) in ends {
                let committed = committed.get(partition).and_then(|it| it.as_ref().ok());
                let committed = committed.map(|it| it.offset.get());
                let next = committed.max(starts.get(partition).copied()).unwrap_or_default();
                if self.has_records(partition, next..*end).await? {
                    ensure!(
                        committed.is_some(),
                        "group {group} has committed no offset for {partition}"
                    );
                    bail!("group {group} has a lag of {} on {partition}", end - next);
                }
            }

            // Without records there is no offset to wait for, but a missing consumer must not pass.
            if committed.is_empty() {
                ensure!(self.group(group).await?.state != "Dead", "group {group} does not exist");
            }
            Ok(())
        })
        .await
    }

    /// Whether `offsets` has more than transaction markers and aborted records. An open transaction
    /// may still commit, so it counts.
    async fn has_records(
        &self,
        partition: &TopicPartition,
        offsets: Range<i64>,
    ) -> anyhow::Result<bool> {
        let log = SharedLog::sharing(self.admin.client(), partition.clone(), PROBE_BYTES);
        let mut next = Offset::new(offsets.start);
        while next.get() < offsets.end {
            let read = log.stored_batches(next).await?;
            if read.next == next
                || read.batches.iter().any(|it| it.header().base_offset.get() < offsets.end)
            {
                return Ok(true);
            }
            next = read.next;
        }
        Ok(false)
    }

    async fn offsets(
        &self,
        topic: &TopicDescription,
        spec: OffsetSpec,
    ) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
        let indexes = topic.partitions.iter().map(|partition| partition.index);
        let wanted: BTreeMap<_, _> =
            indexes.map(|index| (TopicPartition::new(topic.name.clone(), index), spec)).collect();

        let listed = self.admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await?;
        let mut offsets = BTreeMap::new();
        for (partition, result) in listed {
            offsets.insert(partition, result?.offset.get());
        }
        Ok(offsets)
    }

    async fn partition(
        &self,
        topic: &str,
        index: i32,
    ) -> anyhow::Result<(TopicPartition, PartitionDescription)> {
        let TopicDescription { name, partitions, .. } = self.topic(topic).await?;
        let state = partitions.into_iter().find(|partition| partition.index.get() == index);
        let state = state.with_context(|| format!("topic {name} has no partition {index}"))?;
        Ok((TopicPartition::new(name, state.index), state))
    }

    async fn group(&self, group: &GroupId) -> anyhow::Result<GroupDescription> {
        let mut groups = self.admin.describe_groups(std::slice::from_ref(group)).await?;
        let found = groups.remove(group).context("the broker did not describe the group")?;
        found.with_context(|| format!("group {group}"))
    }

    /// Repeats `check` until it succeeds. After `timeout_ms`, returns its last error.
    async fn wait<F: Future<Output = anyhow::Result<()>>>(
        &self,
        timeout_ms: u32,
        check: impl Fn() -> F,
    ) -> anyhow::Result<()> {
        let clock = &self.env.clock;
        let deadline = clock.monotonic() + Duration::from_millis(timeout_ms.into());
        loop {
            let checked = check().await;
            if checked.is_ok() || clock.monotonic() >= deadline {
                return checked.with_context(|| format!("timed out after {timeout_ms} ms"));
            }
            clock.sleep_until(clock.monotonic() + START_BACKOFF).await;
        }
    }
}
