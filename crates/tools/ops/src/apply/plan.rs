//! Computes the changes that bring a cluster to the desired state. Performs no I/O.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::{ConfigResource, ConfigResourceType, NewTopic};
use keld_command::sql_declarations::SqlResponse;
use keld_security::acl::Acl;
use keld_security::sasl::scram::ScramHash;
use keld_types::TopicName;

use super::change::{Change, QuotaOwner, ReportAction, Setting, name_of};
use super::desired_state::{DesiredState, Topic};
use super::file_names::normalised;
use super::pipes::{self, Differences};
use super::prunable_resources::Kind;
use super::reports;
use super::schemas::{self, Subject};
use super::users::{Password, Quotas, User, principal};
use crate::command_error::Failure;
use crate::flow::FlowGraph;
use crate::text_formatting::{plural, shell_quote};
use crate::topics::fence_reason::FenceReason;

/// The name prefix of internal topics and Schema Registry subjects, such as `_schemas`.
/// `keld apply --prune` never deletes them.
const INTERNAL_PREFIX: char = '_';

/// The cluster's current state.
#[derive(Default, Debug)]
pub(super) struct ClusterState {
    /// The current state of each existing topic that is declared in the files for `keld apply`.
    pub(super) topics: BTreeMap<TopicName, CurrentTopic>,
    /// The existing topics that are not declared in the files for `keld apply`.
    pub(super) others: Vec<TopicName>,
    /// Cluster-wide broker configs. A secret's value is `None`.
    pub(super) brokers: BTreeMap<String, Option<String>>,
    /// The current state of each Schema Registry subject that is declared in the files for
    /// `keld apply`.
    pub(super) subjects: BTreeMap<String, schemas::CurrentSubject>,
    /// The names of all subjects in the Schema Registry, declared or not.
    pub(super) all_subjects: Vec<String>,
    /// Each user's SCRAM mechanisms and iteration counts.
    pub(super) passwords: BTreeMap<String, Vec<(i8, i32)>>,
    /// ACLs by principal.
    pub(super) acls: BTreeMap<String, BTreeSet<Acl>>,
    /// Quotas by user. `*` is the default entity.
    pub(super) user_quotas: BTreeMap<String, Quotas>,
    /// Quotas by client ID.
    pub(super) client_quotas: BTreeMap<String, Quotas>,
    /// How the cluster's pipes (built-in connectors) and their shared `classes` settings differ
    /// from those declared in the files for `keld apply`.
    pub(super) pipes: Differences,
    /// The declared and the stored SQL objects.
    pub(super) sql: SqlResponse,
    /// The settings that the files of existing views give their topics.
    pub(super) view_topics: BTreeMap<TopicName, Topic>,
    /// The text of each stored dashboard.
    pub(super) dashboards: BTreeMap<String, String>,
    /// The graph once the directory is applied. Empty without `--prune`, pipes and views.
    pub(super) flow: FlowGraph,
    /// The number of pipes and views that `flow` lacks, by the undeclared topic that they need.
    pub(super) hidden_users: BTreeMap<String, usize>,
    /// The reason why those numbers are unknown.
    pub(super) uncounted: Option<String>,
    /// The principals in the brokers' `super.users`, such as `User:admin`. `keld apply --prune`
    /// never deletes them.
    pub(super) super_users: BTreeSet<String>,
}

impl ClusterState {
    /// The topics that `--prune` deletes, alone or with their views, unless a hidden pipe or view
    /// needs them.
    pub(super) fn prunable_topics(&self, wanted: &DesiredState) -> Vec<String> {
        let users = self.flow.users_by_topic();
        let topics = self.others.iter().map(TopicName::as_str).filter(|topic| {
            !topic.starts_with(INTERNAL_PREFIX)
                && wanted.owns(Kind::Topic, topic)
                && !users.contains_key(*topic)
        });
        let views = self.sql.stored.keys().map(String::as_str).filter(|name| {
            !self.sql.declared.contains_key(*name)
                && wanted.owns(Kind::View, name)
                && self.flow.nodes.contains_key(&format!("view:{name}"))
        });
        topics.chain(views).map(str::to_owned).collect()
    }

    /// Names the pipes and views that need `topic` and that the user may not see, if there are any.
    fn hidden_user_of(&self, topic: &str) -> Option<String> {
        let users = match self.hidden_users.get(topic)? {
            1 => "a pipe or a view".to_owned(),
            count => format!("{count} pipes or views"),
        };
        Some(format!("{users} that this user may not see"))
    }
}

/// A topic's current state.
#[derive(Default, Debug)]
pub(super) struct CurrentTopic {
    pub(super) partitions: usize,
    pub(super) replicas: usize,
    pub(super) settings: BTreeMap<String, Option<String>>,
}

/// The options that control which changes `keld apply` plans.
#[derive(Clone, Copy, Default, Debug)]
pub struct PlanOptions {
    /// Whether to delete cluster resources, such as topics, that no file declares.
    pub prune: bool,
    /// Whether to overwrite existing secrets, which cannot be read back for comparison.
    pub secrets: bool,
}

/// The changes that `keld apply` will make, and the resources that it leaves in place although no
/// file declares them.
#[derive(Default, Debug)]
pub(super) struct Plan {
    pub(super) changes: Vec<Change>,
    pub(super) left: Vec<String>,
    /// Warnings about differences between the files and the cluster that `keld apply` cannot fix.
    pub(super) notes: Vec<String>,
}

/// Computes the changes that turn the cluster's current state into the state declared for
/// `keld apply`.
pub(super) fn plan(
    wanted: &DesiredState,
    current: &ClusterState,
    options: PlanOptions,
) -> Result<Plan, Failure> {
    let mut plan = Plan::default();
    if let Some(settings) = &wanted.brokers {
        let all = ConfigResource::new(ConfigResourceType::Broker, "");
        plan.settings(all, settings, &current.brokers, options);
    }
    if let Some(subjects) = &wanted.subjects {
        plan.subjects(subjects, current)?;
    }
    if let Some(topics) = &wanted.topics {
        plan.topics(topics, current, options)?;
    }
    if let Some(users) = &wanted.users {
        plan.users(users, current, options);
    }
    if let Some(clients) = &wanted.clients {
        for (name, quotas) in clients {
            plan.quotas("client-id", name, quotas, &current.client_quotas, options);
        }
    }
    for (name, topic) in &current.view_topics {
        if let Some(present) = current.topics.get(name) {
            plan.topic(name, topic, present, options)?;
        }
    }
    plan.changes.extend(reports::in_dependency_order(
        wanted,
        &current.sql,
        &current.pipes.changes,
        &current.flow,
    )?);
    plan.changes.extend(reports::dashboards(wanted, &current.dashboards));
    plan.others(wanted, current, options)?;
    plan.check_flow_is_whole(current)?;
    Ok(plan)
}

impl Plan {
    pub(super) fn deleted_topics(&self) -> Vec<&str> {
        let deleted = self.changes.iter().filter_map(|change| match change {
            Change::Delete(topic) => Some(topic.as_str()),
            _ => None,
        });
        deleted.collect()
    }

    /// A short hash that identifies this list of changes.
    pub(super) fn id(&self) -> String {
        let lines: Vec<String> = self.changes.iter().map(ToString::to_string).collect();
        reports::checksum(&lines.join("\n"))
    }

    /// Fails if topics are deleted although the hidden pipes and views could not be counted.
    fn check_flow_is_whole(&self, current: &ClusterState) -> Result<(), Failure> {
        let deleted = self.deleted_topics();
        let uncounted = current.uncounted.as_ref().filter(|_| !deleted.is_empty());
        let Some(reason) = uncounted else { return Ok(()) };
        Err(Failure::failed(format!(
            "nothing was changed: --prune cannot tell whether a pipe or a view needs {}: {reason}",
            deleted.join(", ")
        ))
        .with_hint(
            "delete those topics with `keld topic delete` and apply again, or have an administrator \
             apply the directory",
        ))
    }

    fn topics(
        &mut self,
        topics: &BTreeMap<TopicName, Topic>,
        current: &ClusterState,
        options: PlanOptions,
    ) -> Result<(), Failure> {
        for (name, topic) in topics {
            match current.topics.get(name) {
                Some(present) => self.topic(name, topic, present, options)?,
                None => self.changes.push(Change::Create(NewTopic {
                    partitions: topic.partitions.and_then(|count| i32::try_from(count).ok()),
                    replication_factor: topic.replicas.and_then(|count| i16::try_from(count).ok()),
                    configs: topic.settings.clone(),
                    ..NewTopic::new(name.clone())
                })),
            }
        }
        Ok(())
    }

    fn topic(
        &mut self,
        name: &TopicName,
        wanted: &Topic,
        current: &CurrentTopic,
        options: PlanOptions,
    ) -> Result<(), Failure> {
        match wanted.partitions {
            Some(to) if to < current.partitions => {
                return Err(Failure::failed(format!(
                    "topic {name} has {}, but its file has partitions={to}",
                    plural(current.partitions, "partition")
                ))
                .with_hint("partitions can only be added"));
            }
            Some(to) if to > current.partitions => {
                let from = current.partitions;
                self.changes.push(Change::Grow { topic: name.clone(), from, to });
            }
            _ => {}
        }
        if let Some(replicas) = wanted.replicas.filter(|replicas| *replicas != current.replicas) {
            return Err(Failure::failed(format!(
                "topic {name} has {}, but its file has replicas={replicas}",
                plural(current.replicas, "replica")
            ))
            .with_hint(
                "change the replication factor with `keld topic set-replication-factor`, then apply again",
            ));
        }
        let of = ConfigResource::new(ConfigResourceType::Topic, name.as_str());
        self.settings(of, &wanted.settings, &current.settings, options);
        Ok(())
    }

    fn settings(
        &mut self,
        of: ConfigResource,
        wanted: &BTreeMap<String, String>,
        current: &BTreeMap<String, Option<String>>,
        options: PlanOptions,
    ) {
        let mut settings = Vec::new();
        for (name, value) in wanted {
            let is_same = match current.get(name) {
                Some(None) => !options.secrets,
                Some(from) => from.as_ref() == Some(value),
                None => false,
            };
            if !is_same {
                let from = current.get(name).cloned().flatten();
                settings.push(Setting { name: name.clone(), from, to: Some(value.clone()) });
            }
        }
        for (name, value) in current.iter().filter(|(name, _)| !wanted.contains_key(*name)) {
            // Of Keld's state, only a user's write fence can have come from an earlier declaration.
            let is_users_fence = name == keld_config::WRITE_FENCE
                && value.as_deref().and_then(FenceReason::parse).is_none();
            if keld_config::is_state_option(name) && !is_users_fence {
                continue;
            }
            if options.prune {
                settings.push(Setting { name: name.clone(), from: value.clone(), to: None });
            } else {
                self.left.push(format!("{name} of {}", name_of(&of)));
            }
        }
        if !settings.is_empty() {
            self.changes.push(Change::Settings { of, settings });
        }
    }

    fn subjects(
        &mut self,
        subjects: &BTreeMap<String, Subject>,
        current: &ClusterState,
    ) -> Result<(), Failure> {
        let unknown = schemas::CurrentSubject::default();
        for name in schemas::ordered(subjects)? {
            let Some(subject) = subjects.get(name) else { continue };
            let present = current.subjects.get(name).unwrap_or(&unknown);
            if let Some(level) = &subject.compatibility
                && present.compatibility.as_ref() != Some(level)
            {
                self.changes.push(Change::Compatibility {
                    subject: name.clone(),
                    from: present.compatibility.clone(),
                    to: level.clone(),
                });
            }
            match (&subject.schema, present.same) {
                (None, _) => {}
                (Some(schema), None) => self.changes.push(Change::Schema {
                    subject: name.clone(),
                    from: present.latest,
                    schema: schema.clone(),
                }),
                // Registering it again would not make it the latest.
                (Some(_), Some(same)) => {
                    let later = present.latest.filter(|latest| *latest > same);
                    self.notes.extend(later.map(|latest| {
                        format!(
                            "the file of {name} matches version {same}, but the latest is version \
                             {latest}: `keld schema get {}` shows it",
                            shell_quote(name)
                        )
                    }));
                }
            }
        }
        Ok(())
    }

    fn users(
        &mut self,
        users: &BTreeMap<String, User>,
        current: &ClusterState,
        options: PlanOptions,
    ) {
        let none = BTreeSet::new();
        let mut revocations = Vec::new();
        for (name, user) in users {
            self.password(name, user.password.as_ref(), current, options);
            let all = current.acls.get(&principal(name)).unwrap_or(&none);
            self.changes.extend(user.acls.difference(all).cloned().map(Change::Grant));
            for acl in all.difference(&user.acls) {
                if options.prune {
                    revocations.push(Change::Revoke(acl.clone()));
                } else {
                    self.left.push(format!("ACL {acl}"));
                }
            }
            self.quotas("user", name, &user.quotas, &current.user_quotas, options);
        }
        // Grant before revoking, so that a user never has neither the old nor the new ACL.
        self.changes.append(&mut revocations);
    }

    fn password(
        &mut self,
        user: &str,
        wanted: Option<&Password>,
        current: &ClusterState,
        options: PlanOptions,
    ) {
        let present = current.passwords.get(user).map(Vec::as_slice).unwrap_or_default();
        for hash in ScramHash::ALL {
            let known = present.iter().find(|(id, _)| *id == hash.id());
            let wanted = wanted.filter(|wanted| wanted.hashes.contains(&hash));
            match (wanted, known) {
                (Some(password), known) => {
                    let has_changed = |(_, count): &(i8, i32)| {
                        let wanted = password.iterations.map(std::num::NonZeroU32::get);
                        wanted.is_some_and(|wanted| u32::try_from(*count) != Ok(wanted))
                    };
                    if options.secrets || known.is_none_or(has_changed) {
                        self.changes.push(Change::Password {
                            user: user.to_owned(),
                            hash,
                            password: password.clone(),
                            exists: known.is_some(),
                        });
                    }
                }
                (None, Some(_)) if options.prune => {
                    self.changes.push(Change::DeletePassword { user: user.to_owned(), hash });
                }
                (None, Some(_)) => {
                    self.left.push(format!("{} password of user {user}", hash.mechanism()));
                }
                (None, None) => {}
            }
        }
    }

    fn quotas(
        &mut self,
        kind: &'static str,
        name: &str,
        wanted: &Quotas,
        current: &BTreeMap<String, Quotas>,
        options: PlanOptions,
    ) {
        let none = Quotas::new();
        let present = current.get(name).unwrap_or(&none);
        let of = QuotaOwner { kind, name: name.to_owned() };
        let setting = |name: &str, from: Option<f64>, to: Option<f64>| Setting {
            name: name.to_owned(),
            from: from.map(|number| number.to_string()),
            to: to.map(|number| number.to_string()),
        };
        let mut settings = Vec::new();
        for (name, to) in wanted {
            let from = present.get(name).copied();
            if from != Some(*to) {
                settings.push(setting(name, from, Some(*to)));
            }
        }
        for (name, from) in present.iter().filter(|(name, _)| !wanted.contains_key(*name)) {
            if options.prune {
                settings.push(setting(name, Some(*from), None));
            } else {
                self.left.push(format!("{name} of {of}"));
            }
        }
        if !settings.is_empty() {
            self.changes.push(Change::Quotas { of, settings });
        }
    }

    /// Handles the SQL objects and dashboards that no file declares.
    fn other_reports(
        &mut self,
        wanted: &DesiredState,
        current: &ClusterState,
        goes: impl Fn(Kind, &str) -> Result<bool, Failure>,
    ) -> Result<(), Failure> {
        let declared = wanted.names(Kind::Dashboard);
        for name in current.dashboards.keys().filter(|it| !declared.contains(&it.as_str())) {
            let what = format!("dashboard {name}");
            if goes(Kind::Dashboard, name)? {
                self.changes
                    .push(reports::deletion(what, ReportAction::DeleteDashboard(name.clone())));
            } else {
                self.left.push(what);
            }
        }

        let mut pruned = BTreeMap::new();
        for (name, kind) in
            current.sql.stored.iter().filter(|(it, _)| !current.sql.declared.contains_key(*it))
        {
            if !goes(Kind::View, name)? {
                self.left.push(format!("{kind} {name}"));
            } else if let Some(user) = current.hidden_user_of(name) {
                self.notes.push(format!("{kind} {name} is not declared, and is kept for {user}"));
            } else {
                pruned.insert(name.as_str(), kind.as_str());
            }
        }
        if !pruned.is_empty() {
            let (changes, notes) = reports::drops(&pruned, &current.flow);
            self.changes.extend(changes);
            self.notes.extend(notes);
        }
        Ok(())
    }

    /// Handles the cluster resources that no file declares. Plans to delete those that `--prune`
    /// may delete, and lists the others as left in place.
    fn others(
        &mut self,
        wanted: &DesiredState,
        current: &ClusterState,
        options: PlanOptions,
    ) -> Result<(), Failure> {
        let declared = DeclaredNames::of(wanted);
        let goes = |kind, name: &str| match options.prune && wanted.owns(kind, name) {
            true => declared.check_not_misnamed(kind, name).map(|()| true),
            false => Ok(false),
        };
        if let Some(topics) = &wanted.topics {
            let is_own = |name: &&TopicName| {
                let is_of_view = wanted.views.is_some()
                    && current.flow.nodes.contains_key(&format!("view:{name}"));
                !name.as_str().starts_with(INTERNAL_PREFIX) && !is_of_view
            };
            // Without the file, nothing says whether the other topics are this directory's.
            let lacks_owned = options.prune && wanted.owned.is_none();
            let users = current.flow.users_by_topic();
            let user_of = |topic: &str| {
                let user = users.get(topic)?.first()?;
                Some(format!("{} {}", user.kind, user.name))
            };
            let is_declared_pipe =
                |name: &str| wanted.pipes.as_ref().is_some_and(|pipes| pipes.contains_key(name));
            for topic in current.others.iter().filter(is_own) {
                if !lacks_owned && !goes(Kind::Topic, topic.as_str())? {
                    let mut writers = current.flow.inputs_of(("topic", topic.as_str()));
                    if !writers.any(|it| is_declared_pipe(&it.name)) {
                        self.left.push(format!("topic {topic}"));
                    }
                } else if let Some(user) =
                    user_of(topic.as_str()).or_else(|| current.hidden_user_of(topic.as_str()))
                {
                    self.notes
                        .push(format!("topic {topic} is not declared, and is kept for {user}"));
                } else if topics.is_empty() {
                    return Err(Failure::failed(
                        "the directory declares no topics, so --prune would delete all of them",
                    )
                    .with_hint("remove the directory `topics` to leave topics unmanaged"));
                } else if let Some(definition) = current.flow.unparsed.first() {
                    self.notes.push(format!(
                        "topic {topic} is not declared, and is kept because this version cannot \
                         read {definition}, which may need it"
                    ));
                } else {
                    self.changes.push(Change::Delete(topic.clone()));
                }
            }
            if lacks_owned && !self.deleted_topics().is_empty() {
                return Err(Failure::failed(format!(
                    "nothing was changed: --prune deletes no topic without the file `owned`, and \
                     these are not declared: {}",
                    self.deleted_topics().join(", ")
                ))
                .with_hint(
                    "list this directory's topics in `owned`, as topic:NAME, topic:PREFIX* or \
                     topic:*; an empty file keeps all topics",
                ));
            }
        }
        if let Some(subjects) = &wanted.subjects {
            let is_other = |name: &&String| {
                !name.starts_with(INTERNAL_PREFIX) && !subjects.contains_key(*name)
            };
            for subject in current.all_subjects.iter().filter(is_other) {
                if goes(Kind::Subject, subject)? {
                    self.changes.push(Change::DeleteSubject(subject.clone()));
                } else {
                    self.left.push(format!("subject {subject}"));
                }
            }
        }
        for pipe in &current.pipes.others {
            if goes(Kind::Pipe, pipe)? {
                self.changes.push(Change::Pipes(pipes::deletion(pipe)));
            } else {
                self.left.push(format!("pipe {pipe}"));
            }
        }
        self.other_reports(wanted, current, goes)?;
        if let Some(users) = &wanted.users {
            let of_acls = current.acls.keys().filter_map(|name| name.strip_prefix("User:"));
            let known = current.passwords.keys().chain(current.user_quotas.keys());
            let known: BTreeSet<&str> = known.map(String::as_str).chain(of_acls).collect();
            for user in known.into_iter().filter(|name| !users.contains_key(*name)) {
                if current.super_users.contains(&principal(user)) {
                    // Keep super users: the nodes may need them to reach each other.
                } else if goes(Kind::User, user)? {
                    self.users(
                        &BTreeMap::from([(user.to_owned(), User::default())]),
                        current,
                        options,
                    );
                } else {
                    self.left.push(format!("user {user}"));
                }
            }
        }
        if let Some(clients) = &wanted.clients {
            let is_other = |name: &&String| !clients.contains_key(*name);
            for client in current.client_quotas.keys().filter(is_other) {
                if goes(Kind::Client, client)? {
                    self.quotas(
                        "client-id",
                        client,
                        &Quotas::new(),
                        &current.client_quotas,
                        options,
                    );
                } else {
                    self.left.push(format!("client {client}"));
                }
            }
        }
        Ok(())
    }
}

/// The declared names, by their kind and their normalised form.
struct DeclaredNames<'a>(BTreeMap<(&'static str, String), Vec<&'a str>>);

impl<'a> DeclaredNames<'a> {
    fn of(wanted: &'a DesiredState) -> Self {
        let mut names = Self(BTreeMap::new());
        for kind in Kind::ALL {
            for name in wanted.names(kind) {
                names.0.entry((kind.name(), normalised(name))).or_default().push(name);
            }
        }
        names
    }

    /// Fails if the resource `existing`, which is about to be pruned, appears to be declared by a
    /// file with a slightly misspelled name.
    fn check_not_misnamed(&self, kind: Kind, existing: &str) -> Result<(), Failure> {
        let kind = kind.name();
        let similar = self.0.get(&(kind, normalised(existing)));
        let Some(declared) = similar.into_iter().flatten().find(|name| **name != existing) else {
            return Ok(());
        };
        Err(Failure::failed(format!(
            "nothing was changed: --prune would delete {kind} {existing}, but a file declares {declared}"
        ))
        .with_hint(format!("correct the file's name, or delete {kind} {existing} explicitly first")))
    }
}

#[cfg(test)]
mod tests;
