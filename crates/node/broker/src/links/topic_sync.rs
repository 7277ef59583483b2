//! Topic sync, run by one broker per cluster: creates mirrors, adds partitions and copies settings.

use super::broker_handles::{Shared, marks_of};
use super::link::{Link, TopicProblems};
use super::mirror_topic_configs::{self, Changes};
use super::source_defaults::SourceDefaults;
use super::{acls, former_mirrors, obsolete_views};
use keld_client::{
    ApiResult, ClientError, ClusterMetadata, ConfigEntry, ConfigResource, ConfigResourceType,
};
use keld_controller::{Command, Reply};
use keld_env::Monotonic;
use keld_links::{
    Lineage, LocalTopic, MIRROR_EPOCH, MIRROR_LINK, MIRROR_SOURCE_ID, MIRRORED_PIPE_POSITIONS,
    MIRRORED_PIPES, MirrorOptions, MirrorSelection, NameFilter, ProblemKind, SourceTopic, Step,
    TopicProblem, is_cluster_internal, pipe_mirror_name, plan,
};
use keld_types::{ErasureOption, ErrorCode, LeaderEpoch, TopicId, TopicName};
use keld_wire::Str;
use keld_wire::messages::create_partitions_request::CreatePartitionsTopic;
use keld_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use keld_wire::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use keld_wire::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    IncrementalAlterConfigsRequest,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// The maximum topics per request when a cluster link creates mirror topics or syncs their configs.
const TOPICS_MAX: usize = 100;
/// The interval between a cluster link's topic config syncs is this duration times the number of
/// mirror topics, which bounds the load on the source cluster.
const SETTINGS_INTERVAL_PER_TOPIC: Duration = Duration::from_millis(30);
const SETTINGS_INTERVAL_MAX: Duration = Duration::from_secs(30);

const SET: i8 = 0;
const DELETE: i8 = 1;

/// The state that a cluster link keeps between runs of its topic sync, which creates mirror topics
/// and copies their configs.
#[derive(Default)]
pub(super) struct TopicSync {
    settings_due: Monotonic,
    /// The problems that the cluster link found when it last copied topic configs from its source
    /// cluster, by topic.
    settings_problems: TopicProblems,
    /// The start time of the last topic sync that also checked topic configs and found no topic to
    /// create or change.
    complete_at: Option<Monotonic>,
}

impl TopicSync {
    /// Creates and updates the link's mirror topics once to match the source cluster's `metadata`,
    /// which was requested at `began`.
    pub(super) async fn run(
        &mut self,
        shared: &Shared,
        link: &Link,
        metadata: &ClusterMetadata,
        began: Monotonic,
    ) -> Result<(), ClientError> {
        let mut pass =
            Pass { shared, link, metadata, problems: TopicProblems::new(), has_changed: false };
        pass.sync_topics().await?;
        let Pass { mut problems, has_changed, .. } = pass;
        let mirrors = shared.mirrors(&link.name);
        if self.settings_due <= began {
            // A topic that was recreated at the source must not get the new topic's retention.
            let healthy = mirrors.keys().filter(|name| !problems.contains_key(*name));
            let healthy: Vec<TopicName> = healthy.cloned().collect();
            let mut pass =
                Pass { shared, link, metadata, problems: TopicProblems::new(), has_changed };
            for mirrors in healthy.chunks(TOPICS_MAX) {
                pass.sync_settings(mirrors).await?;
            }
            self.settings_problems = pass.problems;

            // Only a promotion of the remaining mirrors needs this check.
            let former = problems.iter().filter(|(_, it)| it.kind == ProblemKind::Taken);
            let former = former.map(|(name, _)| name.clone());
            let former: Vec<TopicName> =
                former.filter(|name| !mirrors.is_empty() && !is_cluster_internal(name)).collect();
            let losses = Box::pin(former_mirrors::losses(shared, link, metadata, &former)).await?;
            link.former_mirrors_checked(losses);
            if !has_changed {
                self.complete_at = Some(began);
            }
            let count = u32::try_from(healthy.len()).unwrap_or(u32::MAX);
            self.settings_due = began
                + SETTINGS_INTERVAL_PER_TOPIC.saturating_mul(count).min(SETTINGS_INTERVAL_MAX);
        }
        self.settings_problems.retain(|name, _| mirrors.contains_key(name));
        for (name, problem) in &self.settings_problems {
            problems.entry(name.clone()).or_insert_with(|| problem.clone());
        }
        link.topics_synced(self.complete_at, problems);
        Ok(())
    }
}

struct Pass<'a> {
    shared: &'a Shared,
    link: &'a Link,
    /// The source cluster's metadata.
    metadata: &'a ClusterMetadata,
    problems: TopicProblems,
    /// Whether this run of the cluster link's topic sync created or changed a mirror topic. If so,
    /// this broker's metadata is not up to date yet.
    has_changed: bool,
}

impl Pass<'_> {
    fn fail(&mut self, name: TopicName, message: String) {
        self.problems.insert(name, TopicProblem { kind: ProblemKind::Failed, message });
    }

    async fn sync_topics(&mut self) -> Result<(), ClientError> {
        let config = &self.link.config;
        let there =
            self.metadata.topics.values().filter_map(|it| source_topic(it, config.has_pipes));
        let there: Vec<SourceTopic> = there.collect();
        let topics = NameFilter::new(&config.topics, &config.topics_exclude)
            .and_always(&[MIRRORED_PIPES, MIRRORED_PIPE_POSITIONS]);
        let cluster = self.shared.node_context.cluster_id.to_string();
        let link = &self.link.name;
        let wanted =
            MirrorSelection { link, cluster: &cluster, topics: &topics, prefix: &config.prefix };
        let plan = plan(&wanted, &there, &local_topics(self.shared, self.link, &there));
        self.problems.extend(plan.troubles.iter().map(|(name, it)| (name.clone(), it.into())));
        match Box::pin(obsolete_views::find(self.link, &plan.troubles)).await {
            Ok(obsolete) => self.delete(obsolete).await,
            // Those mirrors keep their problem, and the next pass tries again.
            Err(error) => tracing::debug!(%error, "cannot read the source's views"),
        }

        let mut new = Vec::new();
        for (name, step) in plan.steps {
            match step {
                Step::Create { source, epoch } => new.push((name, source, epoch)),
                Step::Grow { partitions } => self.grow(name, partitions).await,
                Step::Raise { id, epoch } => {
                    let changes = vec![
                        (MIRROR_SOURCE_ID.to_owned(), Some(id.to_string())),
                        (MIRROR_EPOCH.to_owned(), Some(epoch.to_string())),
                    ];
                    self.alter(vec![(name, changes)]).await;
                }
            }
        }
        for new in new.chunks(TOPICS_MAX) {
            self.create(new).await?;
        }
        Ok(())
    }

    async fn create(
        &mut self,
        new: &[(TopicName, SourceTopic, LeaderEpoch)],
    ) -> Result<(), ClientError> {
        let names: Vec<TopicName> = new.iter().map(|(name, _, _)| name.clone()).collect();
        let described = self.source_settings(&names).await?;
        let config = &self.link.config;
        let mut topics = Vec::new();
        for (name, topic, epoch) in new {
            let Some(entries) = described.get(name) else { continue };
            let is_mirror = |entry: &ConfigEntry| {
                entry.name == MIRROR_LINK && entry.value.as_ref().is_some_and(|it| !it.is_empty())
            };
            if !config.prefix.is_empty() && entries.iter().any(is_mirror) {
                // With a link in each direction, each cluster would mirror the other's mirrors forever.
                let message = "already a mirror, which a link with a prefix skips".to_owned();
                let problem = TopicProblem { kind: ProblemKind::Skipped, message };
                self.problems.insert(name.clone(), problem);
                continue;
            }
            let mut configs = mirror_topic_configs::for_mirror(config, entries);
            if self.shared.node_context.config().is_tiering_enabled {
                configs.extend(mirror_topic_configs::initial_tiering(config, entries));
            }
            configs.insert(MIRROR_LINK.to_owned(), self.link.name.to_string());
            configs.insert(MIRROR_SOURCE_ID.to_owned(), topic.id.to_string());
            configs.insert(MIRROR_EPOCH.to_owned(), epoch.to_string());
            // A failover removes the options above, but an erasure must still relate the mirrors of
            // a source's names.
            if topic.id != TopicId::ZERO {
                configs.insert(Lineage::OPTION.to_owned(), Lineage::of_copy(topic.id).to_string());
            }
            let configs = configs.into_iter().map(|(name, value)| CreatableTopicConfig {
                name: name.into(),
                value: Some(Str::from(value)),
                ..CreatableTopicConfig::default()
            });
            topics.push(CreatableTopic {
                name: name.as_str().into(),
                num_partitions: i32::try_from(topic.partitions).unwrap_or(i32::MAX),
                replication_factor: config.replication_factor,
                configs: configs.collect(),
                ..CreatableTopic::default()
            });
        }

        let names = topics.iter().map(|it| it.name.to_string()).collect();
        let withheld = Box::pin(acls::protect(self.shared, self.link, self.metadata, names)).await;
        topics.retain(|it| !withheld.contains_key(it.name.as_str()));
        for (name, message) in withheld {
            self.fail(TopicName::new(name), message);
        }

        let results = self.request_creation(topics).await;
        for (name, code, _) in &results {
            if code.is_none() {
                tracing::info!(link = %self.link.name, topic = %name, "mirror created");
            }
        }
        self.note("cannot create the mirror", results);
        Ok(())
    }

    async fn request_creation(&self, topics: Vec<CreatableTopic>) -> Vec<TopicResult> {
        if topics.is_empty() {
            return Vec::new();
        }
        let names: Vec<TopicName> = topics.iter().map(|it| TopicName::new(&*it.name)).collect();
        let timeout_ms = self.shared.node_context.config().limits.request_timeout_ms;
        let request = CreateTopicsRequest { topics, timeout_ms, ..CreateTopicsRequest::default() };
        match self.shared.controller.decide(Command::CreateTopics(request)).await {
            Reply::CreateTopics(response) => {
                let each = response.topics.into_iter();
                each.map(|it| (TopicName::new(&*it.name), it.error_code, it.error_message))
                    .collect()
            }
            reply => all_refused(names, &reply),
        }
    }

    async fn delete(&mut self, names: Vec<TopicName>) {
        if names.is_empty() {
            return;
        }
        Box::pin(obsolete_views::delete_groups(self.shared, &names)).await;
        let request = DeleteTopicsRequest {
            topic_names: names.iter().map(|it| it.as_str().into()).collect(),
            timeout_ms: self.shared.node_context.config().limits.request_timeout_ms,
            ..DeleteTopicsRequest::default()
        };
        let reply = self.shared.controller.decide(Command::DeleteTopics(request, 5)).await;
        let Reply::DeleteTopics(response) = reply else { return };
        for deleted in response.responses.into_iter().filter(|it| it.error_code.is_none()) {
            let name = TopicName::new(&*deleted.name.unwrap_or_default());
            tracing::info!(link = %self.link.name, topic = %name, "deleted the mirror of a former view");
            self.problems.remove(&name);
            self.has_changed = true;
        }
    }

    async fn grow(&mut self, name: TopicName, partitions: usize) {
        let request = CreatePartitionsRequest {
            topics: vec![CreatePartitionsTopic {
                name: name.as_str().into(),
                count: i32::try_from(partitions).unwrap_or(i32::MAX),
                // The default is an empty list, which the controller takes for a manual assignment.
                assignments: None,
                ..CreatePartitionsTopic::default()
            }],
            timeout_ms: self.shared.node_context.config().limits.request_timeout_ms,
            ..CreatePartitionsRequest::default()
        };
        let results = match self.shared.controller.decide(Command::CreatePartitions(request)).await
        {
            Reply::CreatePartitions(response) => {
                let each = response.results.into_iter();
                each.map(|it| (name.clone(), it.error_code, it.error_message)).collect()
            }
            reply => all_refused(vec![name], &reply),
        };
        self.note(&format!("cannot grow to {partitions} partitions"), results);
    }

    async fn alter(&mut self, topics: Vec<(TopicName, Changes)>) {
        let names: Vec<TopicName> = topics.iter().map(|(name, _)| name.clone()).collect();
        let resources = topics.into_iter().map(|(topic, changes)| AlterConfigsResource {
            resource_type: ConfigResourceType::Topic.id(),
            resource_name: topic.as_str().into(),
            configs: changes
                .into_iter()
                .map(|(name, value)| AlterableConfig {
                    name: name.into(),
                    config_operation: if value.is_some() { SET } else { DELETE },
                    value: value.map(Str::from),
                    ..AlterableConfig::default()
                })
                .collect(),
            ..AlterConfigsResource::default()
        });
        let request = IncrementalAlterConfigsRequest {
            resources: resources.collect(),
            ..IncrementalAlterConfigsRequest::default()
        };
        let command = Command::IncrementalAlterConfigs(request);
        let results = match self.shared.controller.decide(command).await {
            Reply::IncrementalAlterConfigs(response) => {
                let each = response.responses.into_iter();
                each.map(|it| (TopicName::new(&*it.resource_name), it.error_code, it.error_message))
                    .collect()
            }
            reply => all_refused(names, &reply),
        };
        self.note("cannot apply the source's settings (see the link's configs.exclude)", results);
    }

    /// Records the controller's result for each topic. An error is reported as a problem of that
    /// topic, with a message that starts with `action`.
    fn note(&mut self, action: &str, results: Vec<TopicResult>) {
        for (name, code, message) in results {
            match code {
                ErrorCode::NONE | ErrorCode::TOPIC_ALREADY_EXISTS => self.has_changed = true,
                code => self.fail(name, format!("{action}: {}", words(code, message.as_ref()))),
            }
        }
    }

    /// Fetches the source topics' configs for `mirrors`, keyed by mirror topic name. If a topic's
    /// configs cannot be read, a problem is recorded for it instead.
    async fn source_settings(
        &mut self,
        mirrors: &[TopicName],
    ) -> Result<BTreeMap<TopicName, Vec<ConfigEntry>>, ClientError> {
        let link = self.link;
        let resource = |mirror: &TopicName| {
            Some(ConfigResource::new(ConfigResourceType::Topic, link.source_name(mirror)?.as_str()))
        };
        let resources: Vec<_> = mirrors.iter().filter_map(resource).collect();
        let mut described = link.source.admin.describe_configs(&resources, false, false).await?;
        let mut settings = BTreeMap::new();
        let mut defaults = SourceDefaults::new(self.metadata);
        let image = self.shared.node_context.image();
        for mirror in mirrors {
            let result: Option<ApiResult<_>> =
                resource(mirror).and_then(|it| described.remove(&it));
            let reason = match result {
                Some(Ok(mut entries)) => {
                    let topic = resource(mirror).map(|it| it.name).unwrap_or_default();
                    let own = image.config(&keld_metadata::ConfigResource::topic(mirror.as_str()));
                    let own = own.map(|it| &**it);
                    let source = link.source.admin.client();
                    Box::pin(defaults.reconcile(source, &topic, own, &mut entries)).await?;
                    settings.insert(mirror.clone(), entries);
                    continue;
                }
                Some(Err(error)) if error.code == ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
                    "grant the link's user DESCRIBE_CONFIGS on the topic".to_owned()
                }
                Some(Err(error)) => error.to_string(),
                None => "the response lacks the topic".to_owned(),
            };
            self.fail(mirror.clone(), format!("cannot read its settings at the source: {reason}"));
        }
        Ok(settings)
    }

    async fn sync_settings(&mut self, mirrors: &[TopicName]) -> Result<(), ClientError> {
        let described = self.source_settings(mirrors).await?;
        let image = self.shared.node_context.image();
        let mut changed = Vec::new();
        for (name, entries) in described {
            let own = image.config(&keld_metadata::ConfigResource::topic(name.as_str()));
            let Some(own) = own else { continue };
            // The topic may have been promoted while the request was in flight.
            if MirrorOptions::of(Some(own)).link.as_deref() != Some(&*self.link.name) {
                continue;
            }

            let mut changes = mirror_topic_configs::changes(&self.link.config, own, &entries);
            for entry in entries.iter().filter(|entry| !own.contains_key(&entry.name)) {
                changes.extend(self.erasure_list(&name, &entry.name).await?);
            }
            if !changes.is_empty() {
                changed.push((name, changes));
            }
        }
        if !changed.is_empty() {
            self.alter(changed).await;
        }
        Ok(())
    }

    /// Reads the source's `option` if it is an erasure list, whose value is sent only on request.
    /// A mirror has the source's offsets and epochs, so it applies the same list.
    async fn erasure_list(&self, mirror: &TopicName, option: &str) -> Result<Changes, ClientError> {
        let source = ErasureOption::parse(option).and_then(|_| self.link.source_name(mirror));
        let Some(source) = source else { return Ok(Changes::new()) };

        let resource = [ConfigResource::new(ConfigResourceType::Topic, source.as_str())];
        let described = self.link.source.admin.describe_config(&resource, option).await?;
        let values = described.into_values().filter_map(|entry| entry.value);
        Ok(values.map(|value| (option.to_owned(), Some(value))).collect())
    }
}

/// The controller's error code and message for one topic.
type TopicResult = (TopicName, ErrorCode, Option<Str>);

/// Builds an error result for each topic in `names`, for when the controller refused the whole
/// request.
fn all_refused(names: Vec<TopicName>, reply: &Reply) -> Vec<TopicResult> {
    let code = match reply {
        Reply::Refused(error) => error.code,
        _ => ErrorCode::UNKNOWN_SERVER_ERROR,
    };
    names.into_iter().map(|name| (name, code, None)).collect()
}

/// Describes a topic that a link may mirror. The topics of pipes get the names of their mirrors.
fn source_topic(topic: &keld_client::TopicMetadata, has_pipes: bool) -> Option<SourceTopic> {
    let renamed = pipe_mirror_name(&topic.name).filter(|_| has_pipes);
    let is_internal = renamed.is_none() && (topic.is_internal || is_cluster_internal(&topic.name));
    let epochs = topic.partitions.iter().map(|partition| partition.leader_epoch);
    (!is_internal && !topic.partitions.is_empty()).then(|| SourceTopic {
        name: renamed.unwrap_or_else(|| topic.name.clone()),
        id: topic.id,
        partitions: topic.partitions.len(),
        leader_epoch: epochs.max().unwrap_or(LeaderEpoch::new(0)),
    })
}

/// Looks up the topics in this cluster that matter to a cluster link's topic sync. They are the
/// link's mirror topics, and any topic that already has the name that a mirror of a source topic in
/// `there` would get.
fn local_topics(
    shared: &Shared,
    link: &Link,
    there: &[SourceTopic],
) -> BTreeMap<TopicName, LocalTopic> {
    let image = shared.node_context.image();
    let prefix = &link.config.prefix;
    let names = there.iter().map(|topic| TopicName::new(format!("{prefix}{}", topic.name)));
    let mirrors = shared.mirrors(&link.name).into_keys();
    names
        .chain(mirrors)
        .filter_map(|name| {
            let topic = image.topic(&name)?;
            let MirrorOptions { link, source_id, epoch_min } = marks_of(&image, &name);
            let partitions = topic.partitions.len();
            let epochs = topic.partitions.values().map(|partition| partition.leader_epoch);
            let leader_epoch = epochs.max().unwrap_or(epoch_min);
            Some((name, LocalTopic { link, source_id, partitions, epoch_min, leader_epoch }))
        })
        .collect()
}

/// The message of an error response, or its code's description if it has none.
pub(super) fn words(code: ErrorCode, message: Option<&Str>) -> String {
    message.map_or_else(|| code.to_string(), ToString::to_string)
}
