//! Computes the changes that bring a cluster to the desired state. Performs no I/O.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::{ConfigResource, ConfigResourceType, NewTopic};
use keld_security::acl::Acl;
use keld_security::sasl::scram::ScramHash;
use keld_types::TopicName;
use ring::digest::{SHA256, digest};

use super::change::{Change, QuotaOwner, Setting, name_of};
use super::desired_state::{DesiredState, Topic};
use super::file_names::is_misnamed;
use super::pipes::{self, Differences};
use super::prunable_resources::Kind;
use super::schemas::{self, Subject};
use super::users::{Password, Quotas, User, principal};
use crate::command_error::Failure;
use crate::text_formatting::{plural, shell_quote};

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
    pub(super) acls: BTreeSet<Acl>,
    /// Quotas by user. `*` is the default entity.
    pub(super) user_quotas: BTreeMap<String, Quotas>,
    /// Quotas by client ID.
    pub(super) client_quotas: BTreeMap<String, Quotas>,
    /// How the cluster's pipes (built-in connectors) and their shared `classes` settings differ
    /// from those declared in the files for `keld apply`.
    pub(super) pipes: Differences,
    /// The principals in the brokers' `super.users`, such as `User:admin`. `keld apply --prune`
    /// never deletes them.
    pub(super) super_users: BTreeSet<String>,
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
    plan.changes.extend(current.pipes.changes.iter().cloned().map(Change::Pipes));
    plan.others(wanted, current, options)?;
    Ok(plan)
}

impl Plan {
    /// A short hash that identifies this list of changes.
    pub(super) fn id(&self) -> String {
        let lines: Vec<String> = self.changes.iter().map(ToString::to_string).collect();
        let sum = digest(&SHA256, lines.join("\n").as_bytes());
        sum.as_ref().iter().take(4).map(|byte| format!("{byte:02x}")).collect()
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
        let mut revocations = Vec::new();
        for (name, user) in users {
            self.password(name, user.password.as_ref(), current, options);
            let all = current.acls.iter().filter(|acl| acl.principal == principal(name));
            let all: BTreeSet<&Acl> = all.collect();
            let new = user.acls.iter().filter(|acl| !all.contains(acl));
            self.changes.extend(new.cloned().map(Change::Grant));
            for acl in all.into_iter().filter(|acl| !user.acls.contains(acl)) {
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

    /// Handles the cluster resources that no file declares. Plans to delete those that `--prune`
    /// may delete, and lists the others as left in place.
    fn others(
        &mut self,
        wanted: &DesiredState,
        current: &ClusterState,
        options: PlanOptions,
    ) -> Result<(), Failure> {
        let goes = |kind, name: &str| match options.prune && wanted.owned.has(kind, name) {
            true => check_not_misnamed(wanted, kind, name).map(|()| true),
            false => Ok(false),
        };
        if let Some(topics) = &wanted.topics {
            let is_own = |name: &&TopicName| !name.as_str().starts_with(INTERNAL_PREFIX);
            for topic in current.others.iter().filter(is_own) {
                if !goes(Kind::Topic, topic.as_str())? {
                    self.left.push(format!("topic {topic}"));
                } else if topics.is_empty() {
                    return Err(Failure::failed(
                        "the directory declares no topics, so --prune would delete all of them",
                    )
                    .with_hint("remove the directory `topics` to leave topics unmanaged"));
                } else {
                    self.changes.push(Change::Delete(topic.clone()));
                }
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
        if let Some(users) = &wanted.users {
            let of_acls = current.acls.iter().filter_map(|acl| acl.principal.strip_prefix("User:"));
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

/// Fails if the resource `existing`, which is about to be pruned, appears to be declared by a file
/// with a slightly misspelled name.
fn check_not_misnamed(wanted: &DesiredState, kind: Kind, existing: &str) -> Result<(), Failure> {
    let Some(declared) = wanted.names(kind).into_iter().find(|name| is_misnamed(name, existing))
    else {
        return Ok(());
    };
    let kind = kind.name();
    Err(Failure::failed(format!(
        "nothing was changed: --prune would delete {kind} {existing}, but a file declares {declared}"
    ))
    .with_hint(format!("correct the file's name, or delete {kind} {existing} explicitly first")))
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use super::super::prunable_resources::Owned;
    use super::*;
    use crate::users::PasswordSource;

    const PRUNING: PlanOptions = PlanOptions { prune: true, secrets: false };

    fn topic(name: &str) -> TopicName {
        name.parse().expect("valid")
    }

    fn wanted(names: &[(&str, usize)]) -> DesiredState {
        let settings = BTreeMap::from([("retention.ms".to_owned(), "5".to_owned())]);
        let file = |partitions| Topic {
            partitions: Some(partitions),
            replicas: None,
            settings: settings.clone(),
        };
        let topics = names.iter().map(|(name, partitions)| (topic(name), file(*partitions)));
        DesiredState { topics: Some(topics.collect()), ..DesiredState::default() }
    }

    fn current() -> ClusterState {
        let settings = [("retention.ms", "4"), ("segment.bytes", "9")];
        let settings = settings.map(|(name, value)| (name.to_owned(), Some(value.to_owned())));
        let present = CurrentTopic { partitions: 2, replicas: 1, settings: settings.into() };
        ClusterState {
            topics: [(topic("orders"), present)].into(),
            others: vec![topic("_schemas"), topic("old")],
            ..ClusterState::default()
        }
    }

    fn lines(plan: &Plan) -> Vec<String> {
        plan.changes.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn the_plan_has_only_differences_and_lists_undeclared_resources() {
        let folder = wanted(&[("clicks", 1), ("orders", 3)]);
        let plan = plan(&folder, &current(), PlanOptions::default()).expect("valid");
        assert_eq!(
            lines(&plan),
            [
                "create topic clicks: partitions=1, retention.ms=5",
                "change topic orders: partitions=3 (was 2)",
                "change topic orders: retention.ms=5 (was 4)",
            ]
        );
        assert_eq!(plan.left, ["segment.bytes of topic orders", "topic old"]);
    }

    #[test]
    fn pruning_spares_internal_topics_and_needs_a_declared_topic() {
        let pruned = plan(&wanted(&[("orders", 2)]), &current(), PRUNING).expect("valid");
        assert_eq!(
            lines(&pruned),
            [
                "change topic orders: retention.ms=5 (was 4), segment.bytes reset to default (was 9)",
                "delete topic old",
            ]
        );
        assert!(pruned.left.is_empty() && pruned.changes.iter().all(Change::is_destructive));
        assert!(plan(&wanted(&[]), &current(), PRUNING).is_err());
        assert!(plan(&wanted(&[("orders", 1)]), &current(), PlanOptions::default()).is_err());
    }

    #[test]
    fn a_misnamed_file_does_not_delete_its_topic() {
        for name in ["Old", "old.properties", "old.txt"] {
            let folder = wanted(&[("orders", 2), (name, 1)]);
            let failure = plan(&folder, &current(), PRUNING).expect_err(name);
            assert!(failure.message().contains("would delete topic old"), "{}", failure.message());
        }
        assert!(plan(&wanted(&[("orders", 2), ("old.v2", 1)]), &current(), PRUNING).is_ok());
    }

    fn anna(acls: &str) -> DesiredState {
        let text = format!("password=env:ANNA\niterations=8192\nconsumer_byte_rate=5\n{acls}");
        let settings = keld_config::Properties::parse(&text).expect("syntax");
        let user = User::read("anna", settings.as_map(), "".as_ref()).expect("valid");
        DesiredState { users: Some([("anna".to_owned(), user)].into()), ..DesiredState::default() }
    }

    fn people(folder: &DesiredState) -> ClusterState {
        let anna = &folder.users.as_ref().expect("users")["anna"];
        let bob = anna.acls.iter().cloned().map(|mut acl| {
            acl.principal = "User:bob".to_owned();
            acl
        });
        ClusterState {
            passwords: BTreeMap::from([
                ("anna".to_owned(), vec![(ScramHash::Sha512.id(), 8192)]),
                ("bob".to_owned(), vec![(ScramHash::Sha256.id(), 4096)]),
                ("node".to_owned(), vec![(ScramHash::Sha512.id(), 4096)]),
            ]),
            acls: anna.acls.iter().cloned().chain(bob).collect(),
            user_quotas: BTreeMap::from([("anna".to_owned(), anna.quotas.clone())]),
            super_users: ["User:node".to_owned()].into(),
            ..ClusterState::default()
        }
    }

    #[test]
    fn users_are_diffed_and_existing_passwords_are_reset_only_on_request() {
        let folder = anna("read=topic:orders");
        let new = plan(&folder, &ClusterState::default(), PlanOptions::default()).expect("valid");
        assert_eq!(
            lines(&new),
            [
                "create password of user anna: scram=SCRAM-SHA-512",
                "create ACL User:anna may READ topic orders",
                "change quotas of user anna: consumer_byte_rate=5",
            ]
        );
        let current = people(&folder);
        let same = plan(&folder, &current, PlanOptions::default()).expect("valid");
        assert_eq!((same.changes.len(), &same.left[..]), (0, &["user bob".to_owned()][..]));
        let secrets = PlanOptions { secrets: true, ..PlanOptions::default() };
        let again = plan(&folder, &current, secrets).expect("valid");
        assert_eq!(lines(&again), ["change password of user anna: scram=SCRAM-SHA-512"]);
        assert_ne!(new.id(), again.id());

        let moved = anna("write=topic:orders");
        let changed = plan(&moved, &current, PRUNING).expect("valid");
        assert_eq!(
            lines(&changed),
            [
                "create ACL User:anna may WRITE topic orders",
                "delete ACL User:anna may READ topic orders",
            ]
        );
    }

    #[test]
    fn pruning_deletes_owned_users_but_never_node_users() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join("owned");
        std::fs::write(&path, "user:*\n").expect("written");
        let folder =
            DesiredState { owned: Owned::read(&path).expect("valid"), ..anna("describe=cluster") };
        let current = people(&anna("read=topic:orders"));
        let pruned = plan(&folder, &current, PRUNING).expect("valid");
        let lines = lines(&pruned);
        assert!(lines.contains(&"delete SCRAM-SHA-256 password of user bob".to_owned()));
        assert!(lines.contains(&"delete ACL User:bob may READ topic orders".to_owned()));
        assert!(!lines.iter().any(|line| line.contains("node")), "{lines:?}");
    }

    #[test]
    fn a_password_is_set_again_when_its_iteration_count_changes() {
        let mut folder = anna("");
        let current = people(&folder);
        let user = folder.users.as_mut().and_then(|users| users.get_mut("anna")).expect("anna");
        user.password = Some(Password {
            secret: PasswordSource::Variable("ANNA".to_owned()),
            hashes: vec![ScramHash::Sha512],
            iterations: NonZeroU32::new(16384),
        });
        let changed = plan(&folder, &current, PlanOptions::default()).expect("valid");
        assert_eq!(lines(&changed), ["change password of user anna: scram=SCRAM-SHA-512"]);
    }
}
