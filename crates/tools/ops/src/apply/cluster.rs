//! Reads the target cluster's current state and applies changes to it.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;

use keld_client::{
    Admin, ApiError, ApiResult, ClientError, ConfigEntry, ConfigOperation, ConfigResource,
    ConfigResourceType, NewTopic, QuotaEntity, QuotaMatch, ScramChange,
};
use keld_command::sql_declarations::SqlRequest;
use keld_links::is_link_option;
use keld_security::acl::{Acl, AclFilter};
use keld_security::sasl::scram::ITERATIONS_MIN;
use keld_types::{ErrorCode, TopicName};
use serde_json::{Value, json};

use super::change::{Change, QuotaOwner, ReportAction, Setting, name_of};
use super::desired_state::{DesiredState, Topic};
use super::pipes::{self, PipeChange};
use super::plan::{ClusterState, CurrentTopic};
use super::prunable_resources::Kind;
use super::schemas;
use super::sql_runner::SqlRunner;
use super::users::{Quotas, User};
use crate::command_error::{Failure, Outcome};
use crate::dashboards;
use crate::embedded_schema_registry::{SchemaRegistry, ask};
use crate::flow::hidden_users;
use crate::kafka_error_messages::kafka_message;
use crate::pipes::Pipes;

const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

/// The clients through which the target cluster is read and changed.
#[derive(Debug)]
pub(super) struct TargetCluster {
    pub(super) admin: Admin,
    /// The Schema Registry client. Present only if the directory given to `keld apply` declares
    /// schemas.
    pub(super) registry: Option<SchemaRegistry>,
    /// The client that manages the cluster's pipes (built-in connectors). Present only if the
    /// directory given to `keld apply` declares pipes or has a `classes.properties` file.
    pub(super) pipes: Option<Pipes>,
    pub(super) sql: SqlRunner,
}

impl TargetCluster {
    /// Reads the cluster's current state for each resource type, such as topics or users, that
    /// `wanted` declares.
    pub(super) async fn read_state(
        &self,
        wanted: &DesiredState,
        prunes: bool,
    ) -> Result<ClusterState, Failure> {
        let mut current = ClusterState::default();
        self.read_configs(wanted, &mut current).await?;
        if let (Some(subjects), Some(registry)) = (&wanted.subjects, &self.registry) {
            current.subjects = schemas::read_state(registry, subjects).await?;
            current.all_subjects = schemas::names_of_all(registry).await?;
        }
        if let Some(users) = &wanted.users {
            current.passwords = self.admin.describe_scram_credentials(&[]).await?;
            for acl in self.acls(users).await? {
                current.acls.entry(acl.principal.clone()).or_default().insert(acl);
            }
            current.user_quotas = self.quotas("user").await?;
            current.super_users = self.super_users().await?;
        }
        if let Some(pipes) = &self.pipes {
            let (state, kinds) = (pipes.state().await?, pipes.kinds());
            let (files, classes) = (wanted.pipes.as_ref(), wanted.classes.as_ref());
            current.pipes = pipes::differences(files, classes, &state, kinds)?;
        }
        if let Some(files) = &wanted.views {
            Box::pin(self.read_views(files, &mut current)).await?;
        }
        if wanted.dashboards.is_some() {
            current.dashboards = dashboards::texts(&self.admin).await?;
        }
        if (prunes || wanted.pipes.is_some()) && wanted.topics.is_some() || wanted.views.is_some() {
            self.read_flow(wanted, &mut current, prunes).await?;
        }
        if wanted.clients.is_some() {
            current.client_quotas = self.quotas("client-id").await?;
        }
        Ok(current)
    }

    async fn read_views(
        &self,
        files: &BTreeMap<String, String>,
        current: &mut ClusterState,
    ) -> Outcome {
        // Through the tunnel, the child cannot see why a broker is unreachable.
        self.admin.describe_cluster(false).await?;
        current.sql =
            self.sql.run(self.admin.client(), &SqlRequest::Compare(files.clone())).await?;

        let existing = current.sql.declared.iter().filter(|(name, it)| {
            !it.topic_options.is_empty() && current.sql.stored.contains_key(*name)
        });
        let topics = existing.map(|(name, it)| {
            (
                TopicName::new(name.as_str()),
                Topic { settings: it.topic_options.clone(), ..Topic::default() },
            )
        });
        let wanted = DesiredState { topics: Some(topics.collect()), ..DesiredState::default() };
        let mut found = ClusterState::default();
        self.read_configs(&wanted, &mut found).await?;

        for (name, mut topic) in wanted.topics.into_iter().flatten() {
            let Some(mut present) = found.topics.remove(&name) else { continue };
            if topic
                .settings
                .remove("partitions")
                .is_some_and(|it| it != present.partitions.to_string())
            {
                return Err(Failure::failed(format!(
                    "views/{name}.sql: the partitions of an existing view cannot change"
                ))
                .with_hint(format!(
                    "write partitions = {}, or drop the view first",
                    present.partitions
                )));
            }
            // The view itself chooses the other configs, so they are never pruned.
            present.settings.retain(|option, _| topic.settings.contains_key(option));
            current.topics.insert(name.clone(), present);
            current.view_topics.insert(name, topic);
        }
        Ok(())
    }

    /// Applies a change of a SQL object or a dashboard, and returns its warnings.
    async fn apply_report(&self, action: &ReportAction) -> Result<Vec<String>, Failure> {
        match action {
            ReportAction::Sql(request) => {
                return Ok(self.sql.run(self.admin.client(), request).await?.notices);
            }
            ReportAction::SaveDashboard { name, text } => {
                dashboards::create(&self.admin, name, text, true).await?
            }
            ReportAction::DeleteDashboard(name) => dashboards::delete(&self.admin, name).await?,
        }
        Ok(Vec::new())
    }

    /// Finds the topics and configs that pipes and views need, which are never pruned.
    async fn read_flow(
        &self,
        wanted: &DesiredState,
        current: &mut ClusterState,
        prunes: bool,
    ) -> Outcome {
        let is_pruned = |pipe: &str| prunes && wanted.owns(Kind::Pipe, pipe);
        let read = crate::flow::declared(
            &self.admin,
            wanted.pipes.as_ref(),
            wanted.classes.as_ref(),
            &current.sql.declared,
            is_pruned,
        );
        current.flow = Box::pin(read).await?;
        if prunes {
            let topics = current.prunable_topics(wanted);
            match Box::pin(hidden_users(&self.admin, &current.flow, &topics)).await {
                Ok(counts) => current.hidden_users = counts,
                Err(failure) => current.uncounted = Some(failure.message().to_owned()),
            }
        }

        let of_class = keld_pipes::Classes::default().strictest().of_topic(1);
        for (name, file) in wanted.topics.iter().flatten() {
            if current.flow.is_class_topic(name.as_str())
                && let Some(topic) = current.topics.get_mut(name)
            {
                topic
                    .settings
                    .retain(|it, _| file.settings.contains_key(it) || !of_class.contains_key(it));
            }
        }
        Ok(())
    }

    async fn read_configs(&self, wanted: &DesiredState, current: &mut ClusterState) -> Outcome {
        let mut resources = Vec::new();
        if let Some(topics) = &wanted.topics {
            let listed = self.admin.list_topics(false).await?.into_iter().map(|topic| topic.name);
            let (named, others): (Vec<_>, Vec<_>) =
                listed.partition(|name| topics.contains_key(name));
            current.others = others;
            for (name, described) in self.admin.describe_topics(&named).await? {
                let described =
                    described.map_err(|error| named_error(&format!("topic {name}"), &error))?;
                let replicas =
                    described.partitions.iter().map(|partition| partition.replicas.len());
                let present = CurrentTopic {
                    partitions: described.partitions.len(),
                    replicas: replicas.max().unwrap_or_default(),
                    settings: BTreeMap::new(),
                };
                resources.push(ConfigResource::new(ConfigResourceType::Topic, name.as_str()));
                current.topics.insert(name, present);
            }
        }
        if wanted.brokers.is_some() {
            resources.push(ConfigResource::new(ConfigResourceType::Broker, ""));
        }
        for (resource, entries) in self.admin.describe_configs(&resources, false, false).await? {
            let entries = entries.map_err(|error| named_error(&name_of(&resource), &error))?;
            // Config source 1 is a topic override; 3 is a dynamic cluster-wide broker default.
            let own = if resource.resource_type == ConfigResourceType::Topic { 1 } else { 3 };
            // Brokers describe a write fence as a default, but a file can declare one.
            let is_set = |entry: &ConfigEntry| {
                let has_value = entry.value.as_deref().is_some_and(|value| !value.is_empty());
                entry.source == own || (entry.name == keld_config::WRITE_FENCE && has_value)
            };
            let entries = entries.into_iter().filter(|it| is_set(it) && !is_link_option(&it.name));
            let settings = entries.map(|entry| (entry.name, entry.value)).collect();
            match current.topics.get_mut(resource.name.as_str()) {
                Some(present) => present.settings = settings,
                None => current.brokers = settings,
            }
        }
        // With eligible leader replicas, the cluster sets this config itself and refuses to delete
        // it.
        let is_named =
            |settings: &BTreeMap<String, String>| settings.contains_key(MIN_INSYNC_REPLICAS);
        if !wanted.brokers.as_ref().is_some_and(is_named) {
            current.brokers.remove(MIN_INSYNC_REPLICAS);
        }
        Ok(())
    }

    async fn acls(&self, users: &BTreeMap<String, User>) -> Result<Vec<Acl>, Failure> {
        match self.admin.describe_acls(&AclFilter::ALL).await {
            Ok(acls) => Ok(acls),
            // Without an authorizer there are no ACLs, which is fine if none are declared.
            Err(ClientError::Api { error, .. })
                if error.code == ErrorCode::SECURITY_DISABLED
                    && users.values().all(|user| user.acls.is_empty()) =>
            {
                Ok(Vec::new())
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Reads the cluster's quotas for the entity type `kind`, by entity name. The name `*` is the
    /// default entity.
    async fn quotas(&self, kind: &'static str) -> Result<BTreeMap<String, Quotas>, Failure> {
        let known = self.admin.describe_client_quotas(&[(kind, QuotaMatch::Any)]).await?;
        let known = known.into_iter().map(|(entity, quotas)| {
            let name = entity.get(kind).cloned().flatten();
            (name.unwrap_or_else(|| "*".to_owned()), quotas)
        });
        Ok(known.collect())
    }

    async fn super_users(&self) -> Result<BTreeSet<String>, Failure> {
        let brokers = self.admin.describe_cluster(false).await?.brokers;
        let first = brokers.first().map(|broker| broker.broker_id.to_string());
        let of = first.map(|id| ConfigResource::new(ConfigResourceType::Broker, id));
        let of: Vec<ConfigResource> = of.into_iter().collect();
        let found = self.admin.describe_config(&of, "super.users").await?;
        let names = found.into_values().filter_map(|entry| entry.value);
        let names = names.flat_map(|names| {
            names.split(';').map(|name| name.trim().to_owned()).collect::<Vec<_>>()
        });
        Ok(names.collect())
    }

    /// Applies one of the plan's batches, or only validates it if `is_check`. Passes each successful
    /// change to `on_applied` with its warnings, and returns the first failure.
    pub(super) async fn apply_batch(
        &self,
        batch: &[Change],
        is_check: bool,
        mut on_applied: impl FnMut(&Change, Vec<String>),
    ) -> Outcome {
        let mut results = Box::pin(self.apply_together(batch, is_check)).await?.into_iter();

        let mut outcome: Outcome = Ok(());
        for change in batch {
            let result = results.next().flatten();
            match result {
                // A change after a failed one is applied too, so it must be reported.
                Some(Ok(())) => on_applied(change, Vec::new()),
                _ if outcome.is_err() => {}
                Some(Err(error)) if !may_succeed_alone(&error) => {
                    outcome = Err(named_error(&change.what(), &error));
                }
                Some(Err(_)) | None => match self.apply(change, is_check).await {
                    Ok(warnings) => on_applied(change, warnings),
                    Err(failure) => outcome = Err(failure),
                },
            }
        }
        outcome
    }

    /// Sends a batch of several changes in one request, and returns their results in order. A change
    /// without a result must be applied alone.
    async fn apply_together(
        &self,
        batch: &[Change],
        is_check: bool,
    ) -> Result<Vec<Option<ApiResult<()>>>, Failure> {
        let admin = &self.admin;
        Ok(match batch {
            [Change::Create(_), _, ..] => {
                let topics: Vec<NewTopic> =
                    batch.iter().filter_map(Change::new_topic).cloned().collect();
                let mut results = admin.create_topics(&topics, is_check).await?;
                topics.iter().map(|topic| Some(results.remove(&topic.name)?.map(drop))).collect()
            }
            [Change::Settings { .. }, _, ..] => {
                let mut resources = Vec::new();
                let mut changes = BTreeMap::new();
                for change in batch {
                    if let Change::Settings { of, settings } = change {
                        resources.push(of);
                        changes.insert(of.clone(), config_operations(settings));
                    }
                }
                let mut results = admin.alter_configs(&changes, is_check).await?;
                resources.into_iter().map(|of| results.remove(of)).collect()
            }
            [Change::Grant(_), _, ..] if !is_check => {
                let acls: Vec<Acl> = batch.iter().filter_map(Change::acl).cloned().collect();
                admin.create_acls(&acls).await?.into_iter().map(Some).collect()
            }
            [Change::Revoke(_), _, ..] if !is_check => {
                let filters: Vec<AclFilter> =
                    batch.iter().filter_map(Change::acl).map(AclFilter::just).collect();
                let results = admin.delete_acls(&filters).await?;
                results.into_iter().map(|result| Some(result.map(drop))).collect()
            }
            _ => Vec::new(),
        })
    }

    /// Applies a change, or only validates it if `is_check`. Returns its warnings.
    async fn apply(&self, change: &Change, is_check: bool) -> Result<Vec<String>, Failure> {
        let admin = &self.admin;
        let result = match change {
            Change::Create(topic) => {
                let made = admin.create_topics(std::slice::from_ref(topic), is_check).await?;
                made.into_values().try_for_each(|result| result.map(drop))
            }
            Change::Grow { topic, to, .. } => {
                let to = i32::try_from(*to).unwrap_or(i32::MAX);
                Box::pin(crate::topics::check_growth(admin, topic, false)).await?;
                admin.create_partitions(topic, to, None, is_check).await?
            }
            Change::Settings { of, settings } => {
                let changes = BTreeMap::from([(of.clone(), config_operations(settings))]);
                admin.alter_configs(&changes, is_check).await?.into_values().collect()
            }
            Change::Schema { subject, schema, .. } => {
                let registry = self.registry()?;
                match is_check {
                    true => schema.check(registry, subject).await?,
                    false => schema.register(registry, subject).await?,
                }
                Ok(())
            }
            // The remaining changes have no validate-only mode.
            _unchecked if is_check => Ok(()),
            Change::Delete(topic) => {
                let deleted = admin.delete_topics(std::slice::from_ref(topic)).await?;
                deleted.into_values().collect()
            }
            Change::Compatibility { subject, to, .. } => {
                let body = json!({ "compatibility": to });
                ask(self.registry()?, "PUT", &["config", subject], &[], body).await?;
                Ok(())
            }
            Change::DeleteSubject(subject) => {
                ask(self.registry()?, "DELETE", &["subjects", subject], &[], Value::Null).await?;
                Ok(())
            }
            Change::Password { user, hash, password, .. } => {
                let least = NonZeroU32::new(ITERATIONS_MIN).unwrap_or(NonZeroU32::MIN);
                let change = ScramChange::Set {
                    hash: *hash,
                    iterations: password.iterations.unwrap_or(least),
                    password: password.secret.read()?,
                };
                admin.alter_scram_credentials(user, &[change]).await?
            }
            Change::DeletePassword { user, hash } => {
                admin.alter_scram_credentials(user, &[ScramChange::Delete(*hash)]).await?
            }
            Change::Pipes(PipeChange { change, .. }) => {
                if let Some(pipes) = &self.pipes {
                    pipes.change(change.clone()).await?;
                }
                Ok(())
            }
            Change::Report(change) => return Box::pin(self.apply_report(&change.action)).await,
            Change::Grant(acl) => {
                admin.create_acls(std::slice::from_ref(acl)).await?.into_iter().collect()
            }
            Change::Revoke(acl) => {
                let deleted = admin.delete_acls(&[AclFilter::just(acl)]).await?;
                deleted.into_iter().try_for_each(|result| result.map(drop))
            }
            Change::Quotas { of, settings } => {
                let QuotaOwner { kind, name } = of;
                let name = Some(name.clone()).filter(|name| name != "*");
                let entity = QuotaEntity::from([((*kind).to_owned(), name)]);
                let number = |Setting { name, to, .. }: &Setting| {
                    (name.clone(), to.as_ref().and_then(|number| number.parse().ok()))
                };
                admin.alter_client_quotas(&entity, &settings.iter().map(number).collect()).await?
            }
        };
        result.map(|()| Vec::new()).map_err(|error| named_error(&change.what(), &error))
    }

    fn registry(&self) -> Result<&SchemaRegistry, Failure> {
        self.registry.as_ref().ok_or_else(|| Failure::failed("the schema registry is not open"))
    }
}

fn config_operations(settings: &[Setting]) -> Vec<(String, ConfigOperation)> {
    let operations = settings.iter().map(|setting| {
        let operation = setting.to.clone().map_or(ConfigOperation::Delete, ConfigOperation::Set);
        (setting.name.clone(), operation)
    });
    operations.collect()
}

/// Whether the size of a request may be the reason for the `error` of one of its changes.
fn may_succeed_alone(error: &ApiError) -> bool {
    matches!(error.code, ErrorCode::POLICY_VIOLATION | ErrorCode::THROTTLING_QUOTA_EXCEEDED)
}

fn named_error(what: &str, error: &ApiError) -> Failure {
    let failure = Failure::failed(format!("{what}: {}", kafka_message(error)));
    match error.advice() {
        Some(advice) => failure.with_hint(advice),
        None => failure,
    }
}
