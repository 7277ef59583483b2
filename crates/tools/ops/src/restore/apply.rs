//! Applies the plan of a restore. Every step can be repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_catalog::{
    AclEntry, AdoptionState, Configs, GroupOffsets, Id, NextOffset, Plan, Target, TopicPlan,
};
use keld_client::{
    Admin, ConfigOperation, ConfigResource, ConfigResourceType, GroupOffset, NewTopic, OffsetSpec,
};
use keld_config::{DURABILITY, is_object_topic};
use keld_links::MIRROR_OPTIONS;
use keld_security::acl::{Acl, AclOperation, PatternType, Permission, ResourceType};
use keld_types::{
    ErrorCode, GroupId, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, TopicName,
    TopicPartition,
};

use super::catalog_queries::{self, COMMITS_PER_QUERY, POLL_INTERVAL};
use super::request::{RestoreRequest, SCHEMAS_TOPIC};
use crate::command_error::{Failure, Outcome};
use crate::kafka_error_messages::kafka_message;
use crate::polling::Polling;
use crate::progress_reporter::{Monitor, PhaseProgress};
use crate::share_starts;

/// How long a restore waits for a partition to get a leader, or for a broker to apply a metadata
/// change.
const METADATA_TIMEOUT: Duration = Duration::from_secs(120);
/// The maximum number of ACLs per request, which keeps a request below the controller's batch
/// limit. `TOPICS_PER_REQUEST` does the same for topics.
const ACLS_PER_REQUEST: usize = 1_000;
const TOPICS_PER_REQUEST: usize = 5;
const RUN_AGAIN: &str = "then run the same command again";

/// A restore plan, with the request's options and the admin client that applies it.
pub(super) struct Restore<'a> {
    pub(super) admin: &'a Admin,
    pub(super) request: &'a RestoreRequest,
    pub(super) plan: &'a Plan,
    /// Whether the restore writes into this cluster's existing, empty `_schemas` topic.
    pub(super) reuses_schemas: bool,
}

/// Whether the restore can write into this cluster's existing `_schemas` topic. That is the case if
/// the plan includes the topic and nothing was ever written to it here.
pub(super) async fn may_reuse_schemas_topic(admin: &Admin, plan: &Plan) -> Result<bool, Failure> {
    if !plan.topics.iter().any(|it| it.name == SCHEMAS_TOPIC && it.target == Target::Exists) {
        return Ok(false);
    }
    let partition = TopicPartition::new(TopicName::new(SCHEMAS_TOPIC), PartitionIndex::new(0));
    let request = BTreeMap::from([(partition.clone(), OffsetSpec::Latest)]);
    let end =
        admin.list_offsets(&request, IsolationLevel::ReadUncommitted).await?.remove(&partition);
    Ok(end.transpose()?.is_some_and(|end| end.offset == Offset::ZERO))
}

impl Restore<'_> {
    /// Checks that the topics to restore can be created, without changing anything.
    pub(super) async fn validate(&self) -> Outcome {
        self.create_topics(true).await
    }

    pub(super) async fn run(&self, monitor: &mut dyn Monitor) -> Outcome {
        // ACLs come first, so that no topic is ever open to more users than it was.
        self.create_acls().await?;
        self.apply_settings().await?;
        self.create_topics(false).await?;
        self.wait_for_leaders(monitor).await?;
        self.append_tails(monitor).await?;
        self.commit_transactions().await?;
        Box::pin(self.skip_lost_offsets(monitor)).await?;
        monitor.start_phase();
        let names: BTreeMap<Id, &String> =
            self.unfinished().map(|it| (it.source_id, &it.name)).collect();
        for (done, group) in (0..).zip(&self.plan.groups) {
            let (label, total) = ("restoring offsets", self.plan.groups.len() as u64);
            monitor.progress(PhaseProgress { label, done, total, bytes: None });
            self.commit_offsets(group, &names).await?;
        }
        for group in &self.plan.share_groups {
            self.set_start_offsets(group).await?;
        }
        self.resume_erasures().await?;
        self.make_writable().await?;
        if self.request.take_over && self.plan.prefix_owner.is_some() {
            catalog_queries::take_over(self.admin, monitor).await?;
        }
        let owns_prefix = self.request.take_over || self.plan.prefix_owner.is_none();
        catalog_queries::record_origins(self.admin, owns_prefix, monitor).await;
        if owns_prefix && self.unfinished().any(|topic| is_object_topic(&topic.configs)) {
            catalog_queries::cover_restored(self.admin, monitor).await;
        }
        Ok(())
    }

    /// After a take-over, gives `object` back to the topics that an earlier run restored with `fsync`.
    pub(super) async fn resume_object_topics(&self, monitor: &mut dyn Monitor) -> Outcome {
        let topics = self.plan.topics.iter();
        let topics =
            topics.filter(|it| it.target == Target::Restored && is_object_topic(&it.configs));
        let change = || vec![(DURABILITY.to_owned(), ConfigOperation::Set("object".to_owned()))];
        let changes: BTreeMap<_, _> = topics.map(|topic| (resource(topic), change())).collect();
        if changes.is_empty() {
            return Ok(());
        }

        self.alter(&changes).await?;
        let names = Vec::from_iter(changes.keys().map(|topic| topic.name.as_str())).join(", ");
        monitor.note(&format!("set {DURABILITY}=object again: {names}"));
        catalog_queries::cover_restored(self.admin, monitor).await;
        Ok(())
    }

    /// Iterates over the topics that still have to be restored: those not created yet or only
    /// partly restored, and an empty `_schemas` topic that is reused.
    fn unfinished(&self) -> impl Iterator<Item = &TopicPlan> {
        self.plan.topics.iter().filter(|topic| match topic.target {
            Target::Absent | Target::Restoring => true,
            Target::Exists => self.reuses_schemas && topic.name == SCHEMAS_TOPIC,
            Target::Restored => false,
        })
    }

    async fn create_acls(&self) -> Outcome {
        let mut acls = self.plan.acls.iter().map(acl).collect::<Result<Vec<_>, _>>()?;
        // A grant must not take effect without the denials that limit it. Cluster ACLs go last,
        // because they can lock out a user whom `allow.everyone.if.no.acl.found` let in.
        acls.sort_by_key(|it| {
            (it.resource_type == ResourceType::Cluster, it.permission != Permission::Deny)
        });
        let failed = |reason: String| {
            Failure::failed(format!("cannot restore the ACLs: {reason}")).with_hint(
                "set authorizer.class.name on every node, or leave the ACLs out with --no-acls",
            )
        };
        for acls in acls.chunks(ACLS_PER_REQUEST) {
            for result in self.admin.create_acls(acls).await? {
                result.map_err(|error| failed(kafka_message(&error)))?;
            }
        }
        Ok(())
    }

    async fn apply_settings(&self) -> Outcome {
        let settings = &self.plan.settings;
        let hint = "--no-settings leaves out broker options, group options and quotas";
        let brokers = (ConfigResource::new(ConfigResourceType::Broker, ""), &settings.brokers);
        let groups = settings.groups.iter();
        let groups = groups
            .map(|(id, it)| (ConfigResource::new(ConfigResourceType::Group, id.as_str()), it));
        let changes = [brokers].into_iter().chain(groups).filter(|(_, it)| !it.is_empty());
        let changes = changes.map(|(resource, configs)| (resource, set(configs))).collect();
        self.alter(&changes).await.map_err(|failure| failure.with_hint(hint))?;
        for quota in &settings.quotas {
            let values = quota.values.iter().map(|(name, value)| (name.clone(), Some(*value)));
            self.admin.alter_client_quotas(&quota.entity, &values.collect()).await?.map_err(
                |error| {
                    let message =
                        format!("cannot restore a client quota: {}", kafka_message(&error));
                    Failure::failed(message).with_hint(hint)
                },
            )?;
        }
        Ok(())
    }

    async fn create_topics(&self, validate_only: bool) -> Outcome {
        let brokers =
            i16::try_from(catalog_queries::brokers(self.admin).await?.len()).unwrap_or(i16::MAX);
        let absent = self.plan.topics.iter().filter(|topic| topic.target == Target::Absent);
        let topics: Vec<NewTopic> = absent
            .map(|topic| {
                let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
                let mut new =
                    NewTopic::new(TopicName::new(topic.name.as_str())).with_partitions(partitions);
                new.replication_factor =
                    self.request.replicas.or(Some(topic.replicas.min(brokers)));
                new.configs = topic.configs.clone();
                new
            })
            .collect();
        for topics in topics.chunks(TOPICS_PER_REQUEST) {
            for (name, result) in self.admin.create_topics(topics, validate_only).await? {
                result.map_err(|error| {
                    let message = format!("cannot create topic {name}: {}", kafka_message(&error));
                    Failure::failed(message).with_hint(match error.code {
                        ErrorCode::INVALID_CONFIG => "replace the setting with --config NAME=VALUE",
                        ErrorCode::TOPIC_ALREADY_EXISTS => {
                            "stop the clients that create it, delete it, and run the command again"
                        }
                        _ => error.advice().unwrap_or("fix the cause, and run the command again"),
                    })
                })?;
            }
        }
        let reused = self.unfinished().filter(|it| it.target == Target::Exists && !validate_only);
        self.alter(&reused.map(|topic| (resource(topic), set(&topic.configs))).collect()).await
    }

    /// Waits until the leaders and in-sync replicas of all partitions have the restored log.
    async fn wait_for_leaders(&self, monitor: &mut dyn Monitor) -> Outcome {
        let clock = &self.admin.client().env().clock;
        let all: BTreeSet<(String, i32)> = self
            .unfinished()
            .flat_map(|topic| {
                (0..).zip(&topic.partitions).map(|(index, _)| (topic.name.clone(), index))
            })
            .collect();
        let (mut retry, mut deadline) = (true, clock.monotonic() + METADATA_TIMEOUT);
        monitor.start_phase();
        loop {
            let (mut unreported, mut done) = (all.clone(), 0);
            for status in catalog_queries::adoptions(self.admin, std::mem::take(&mut retry)).await?
            {
                if !unreported.remove(&(status.topic.clone(), status.partition)) {
                    continue;
                }
                match status.state {
                    AdoptionState::Running => {}
                    AdoptionState::Done => done += 1,
                    AdoptionState::Failed(problem) => {
                        let name = format!("{}-{}", status.topic, status.partition);
                        return Err(Failure::failed(format!("cannot restore {name}: {problem}"))
                            .with_hint(problem.hint));
                    }
                }
            }
            let (label, total) = ("restoring partitions", all.len() as u64);
            monitor.progress(PhaseProgress { label, done, total, bytes: None });
            match unreported.first() {
                None if done == total => return Ok(()),
                None => deadline = clock.monotonic() + METADATA_TIMEOUT,
                Some((topic, index)) if clock.monotonic() > deadline => {
                    return Err(Failure::failed(format!(
                        "partition {topic}-{index} has no leader"
                    ))
                    .with_hint(format!("see `keld cluster health`, {RUN_AGAIN}")));
                }
                Some(_) => {}
            }
            clock.sleep_until(clock.monotonic() + POLL_INTERVAL).await;
        }
    }

    /// Appends the records of object partitions that follow a dropped transaction.
    async fn append_tails(&self, monitor: &mut dyn Monitor) -> Outcome {
        let clock = &self.admin.client().env().clock;
        let sources: BTreeSet<_> = self.unfinished().map(|topic| topic.source_id).collect();
        let tails = self.plan.tails.iter().filter(|tail| sources.contains(&tail.partition.0));
        let parts = Vec::from_iter(tails.flat_map(|tail| tail.split(COMMITS_PER_QUERY)));
        let mut parts = parts.into_iter().peekable();

        // The parts of one partition must be appended in order, so a query has only one of them.
        while let Some(first) = parts.next() {
            let mut count = first.aborts.len();
            let mut left = vec![first];
            while count < COMMITS_PER_QUERY
                && let Some(next) =
                    parts.next_if(|it| left.iter().all(|known| known.partition != it.partition))
            {
                count += next.aborts.len();
                left.push(next);
            }

            let mut deadline = None;
            loop {
                left = catalog_queries::append(self.admin, left, monitor).await?;
                if left.is_empty() {
                    break;
                }
                if clock.monotonic() > *deadline.get_or_insert(clock.monotonic() + METADATA_TIMEOUT)
                {
                    let message = "cannot restore the newest records, because a partition has no \
                                   leader or too few in-sync replicas";
                    return Err(Failure::failed(message)
                        .with_hint(format!("see `keld cluster health`, {RUN_AGAIN}")));
                }
                clock.sleep_until(clock.monotonic() + POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Commits the transactions that were decided, but lack their markers. The other open ones are
    /// aborted once their topics are writable.
    async fn commit_transactions(&self) -> Outcome {
        let clock = &self.admin.client().env().clock;
        let sources: BTreeSet<_> = self.unfinished().map(|topic| topic.source_id).collect();
        let mut left = self.plan.commits.clone();
        left.retain(|open| sources.contains(&open.partition.0));

        let mut deadline = clock.monotonic() + METADATA_TIMEOUT;
        while !left.is_empty() {
            let count = left.len();
            left = catalog_queries::commit(self.admin, left).await?;
            if left.len() < count {
                deadline = clock.monotonic() + METADATA_TIMEOUT;
            } else if clock.monotonic() > deadline {
                let message = "cannot commit the restored transactions, because a partition has no \
                               leader or too few in-sync replicas";
                return Err(Failure::failed(message)
                    .with_hint(format!("see `keld cluster health`, {RUN_AGAIN}")));
            } else {
                clock.sleep_until(clock.monotonic() + POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Makes new records start beyond the lost ones. No consumer has a position under a new name.
    async fn skip_lost_offsets(&self, monitor: &mut dyn Monitor) -> Outcome {
        let mut left = Vec::new();
        for topic in self.unfinished().filter(|_| self.request.selection.rename.is_none()) {
            let lossy = (0..).zip(&topic.partitions).filter(|(_, it)| it.known_end > it.end);
            left.extend(lossy.map(|(partition, it)| NextOffset {
                topic: topic.name.clone(),
                partition,
                offset: it.known_end,
            }));
        }
        if left.is_empty() {
            return Ok(());
        }

        let polling = Polling::every(self.admin, POLL_INTERVAL).within(METADATA_TIMEOUT);
        loop {
            left = catalog_queries::skip_offsets(self.admin, &left).await?;
            let Some(NextOffset { topic, partition, .. }) = left.first() else { break };
            if !polling.wait().await {
                return Err(Failure::failed(format!(
                    "partition {topic}-{partition} has no leader"
                ))
                .with_hint(format!("see `keld cluster health`, {RUN_AGAIN}")));
            }
        }
        self.wait_for_leaders(monitor).await
    }

    /// `names` has the restored topics, by the ID of their source.
    async fn commit_offsets(&self, group: &GroupOffsets, names: &BTreeMap<Id, &String>) -> Outcome {
        let offsets = group.offsets.iter().filter_map(|it| {
            let topic = TopicName::new(names.get(&it.topic)?.as_str());
            let (offset, metadata) = (Offset::new(it.offset), it.metadata.clone());
            let position = GroupOffset { offset, leader_epoch: LeaderEpoch::NONE, metadata };
            Some((TopicPartition::new(topic, PartitionIndex::new(it.partition)), position))
        });
        let offsets: BTreeMap<_, _> = offsets.collect();
        let (id, clock) = (GroupId::new(group.group.as_str()), &self.admin.client().env().clock);
        let deadline = clock.monotonic() + METADATA_TIMEOUT;
        while !offsets.is_empty() {
            let results = self.admin.alter_group_offsets(&id, &offsets).await?;
            let Some(error) = results.into_values().find_map(Result::err) else { break };
            let reason = match error.code {
                // The group's coordinator may not know the new topic yet.
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION if clock.monotonic() < deadline => {
                    clock.sleep_until(clock.monotonic() + POLL_INTERVAL).await;
                    continue;
                }
                ErrorCode::UNKNOWN_MEMBER_ID => "it has active members; stop them".to_owned(),
                _ => kafka_message(&error),
            };
            return Err(Failure::failed(format!(
                "cannot restore the offsets of group {id}: {reason}"
            ))
            .with_hint(format!("fix that or add --no-offsets, {RUN_AGAIN}")));
        }
        Ok(())
    }

    async fn set_start_offsets(&self, group: &GroupOffsets) -> Outcome {
        let id = GroupId::new(group.group.as_str());
        for topic in self.unfinished() {
            let offsets = group.offsets.iter().filter(|it| it.topic == topic.source_id);
            let starts = offsets.map(|it| (it.partition, it.offset)).collect();
            let name = TopicName::new(topic.name.as_str());
            share_starts::set(self.admin, &id, &name, &starts).await.map_err(|failure| {
                failure.with_hint(format!("stop its consumers or add --no-offsets, {RUN_AGAIN}"))
            })?;
        }
        Ok(())
    }

    /// Sets the lists of unconfirmed erasures. Each has its own request, because it can have 32 kB.
    async fn resume_erasures(&self) -> Outcome {
        for topic in self.unfinished() {
            for change in set(&topic.erasures) {
                self.alter(&BTreeMap::from([(resource(topic), vec![change])])).await?;
            }
        }
        Ok(())
    }

    /// Removes the mirror configs that keep the restored topics read-only, and waits until every
    /// leader accepts writes.
    async fn make_writable(&self) -> Outcome {
        let removals = || MIRROR_OPTIONS.map(|name| (name.to_owned(), ConfigOperation::Delete));
        let changes = self.unfinished().map(|topic| (resource(topic), removals().into())).collect();
        self.alter(&changes).await?;
        let names: BTreeSet<&String> = self.unfinished().map(|topic| &topic.name).collect();
        let clock = &self.admin.client().env().clock;
        let deadline = clock.monotonic() + METADATA_TIMEOUT;
        while clock.monotonic() < deadline
            && catalog_queries::adoptions(self.admin, false)
                .await?
                .iter()
                .any(|it| names.contains(&it.topic))
        {
            clock.sleep_until(clock.monotonic() + POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn alter(
        &self,
        changes: &BTreeMap<ConfigResource, Vec<(String, ConfigOperation)>>,
    ) -> Outcome {
        if changes.is_empty() {
            return Ok(());
        }
        for (resource, result) in self.admin.alter_configs(changes, false).await? {
            result.map_err(|error| {
                let name = if resource.name.is_empty() { "the brokers" } else { &resource.name };
                Failure::failed(format!("cannot configure {name}: {}", kafka_message(&error)))
            })?;
        }
        Ok(())
    }
}

fn resource(topic: &TopicPlan) -> ConfigResource {
    ConfigResource::new(ConfigResourceType::Topic, topic.name.as_str())
}

fn set(configs: &Configs) -> Vec<(String, ConfigOperation)> {
    configs
        .iter()
        .map(|(name, value)| (name.clone(), ConfigOperation::Set(value.clone())))
        .collect()
}

fn acl(entry: &AclEntry) -> Result<Acl, Failure> {
    let parse = || {
        Some(Acl {
            resource_type: ResourceType::from_name(&entry.resource_type)?,
            pattern: PatternType::from_name(&entry.pattern)?,
            name: entry.name.clone(),
            principal: entry.principal.clone(),
            host: entry.host.clone(),
            operation: AclOperation::from_name(&entry.operation)?,
            permission: Permission::from_name(&entry.permission)?,
        })
    };
    parse().ok_or_else(|| {
        Failure::failed(format!(
            "an ACL of {} is of a kind that this version lacks",
            entry.principal
        ))
        .with_hint("use a newer `keld`, or leave the ACLs out with --no-acls")
    })
}
