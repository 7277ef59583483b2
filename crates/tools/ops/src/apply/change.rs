//! The individual changes that `keld apply` makes, and their descriptions. Descriptions never
//! contain secrets.

use std::fmt;

use keld_client::{ConfigResource, ConfigResourceType, NewTopic};
use keld_command::sql_declarations::SqlRequest;
use keld_config::Scope;
use keld_config::describe_configs::is_secret;
use keld_security::acl::Acl;
use keld_security::sasl::scram::ScramHash;
use keld_types::TopicName;

use super::pipes::PipeChange;
use super::schemas::Schema;
pub(super) use super::setting_change::Setting;
use super::users::Password;
use crate::shared_arguments::deletes_records;

/// Placeholder for a secret.
const HIDDEN: &str = "(hidden)";

/// A quota entity. `kind` is the protocol's entity type, and the name `*` is the default entity.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct QuotaOwner {
    pub(super) kind: &'static str,
    pub(super) name: String,
}

/// A single change that `keld apply` makes to the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Change {
    Create(NewTopic),
    Grow { topic: TopicName, from: usize, to: usize },
    Settings { of: ConfigResource, settings: Vec<Setting> },
    Delete(TopicName),
    Schema { subject: String, from: Option<i64>, schema: Schema },
    Compatibility { subject: String, from: Option<String>, to: String },
    DeleteSubject(String),
    Password { user: String, hash: ScramHash, password: Password, exists: bool },
    DeletePassword { user: String, hash: ScramHash },
    Grant(Acl),
    Revoke(Acl),
    Quotas { of: QuotaOwner, settings: Vec<Setting> },
    Pipes(PipeChange),
    Report(ReportChange),
}

/// A change of a SQL table, a view or a dashboard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ReportChange {
    pub(super) what: String,
    pub(super) verb: &'static str,
    pub(super) settings: Vec<Setting>,
    pub(super) is_destructive: bool,
    pub(super) action: ReportAction,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum ReportAction {
    Sql(SqlRequest),
    SaveDashboard { name: String, text: String },
    DeleteDashboard(String),
}

/// A config resource's display name.
pub(super) fn name_of(resource: &ConfigResource) -> String {
    match resource.resource_type {
        ConfigResourceType::Topic => format!("topic {}", resource.name),
        _ => "all brokers".to_owned(),
    }
}

impl fmt::Display for QuotaOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.kind == "user" { "user" } else { "client" };
        match self.name.as_str() {
            "*" => write!(f, "the default {kind}"),
            name => write!(f, "{kind} {name}"),
        }
    }
}

impl Change {
    pub(super) fn new_topic(&self) -> Option<&NewTopic> {
        match self {
            Self::Create(topic) => Some(topic),
            _ => None,
        }
    }

    pub(super) fn acl(&self) -> Option<&Acl> {
        match self {
            Self::Grant(acl) | Self::Revoke(acl) => Some(acl),
            _ => None,
        }
    }

    pub(super) fn verb(&self) -> &'static str {
        match self {
            Self::Create(_)
            | Self::Schema { from: None, .. }
            | Self::Password { exists: false, .. }
            | Self::Grant(_) => "create",
            Self::Grow { .. }
            | Self::Settings { .. }
            | Self::Schema { .. }
            | Self::Compatibility { .. }
            | Self::Password { .. }
            | Self::Quotas { .. } => "change",
            Self::Delete(_)
            | Self::DeleteSubject(_)
            | Self::DeletePassword { .. }
            | Self::Revoke(_) => "delete",
            Self::Pipes(change) => change.verb,
            Self::Report(change) => change.verb,
        }
    }

    pub(super) fn what(&self) -> String {
        match self {
            Self::Create(NewTopic { name, .. })
            | Self::Grow { topic: name, .. }
            | Self::Delete(name) => format!("topic {name}"),
            Self::Settings { of, .. } => name_of(of),
            Self::Schema { subject, .. } => format!("schema of {subject}"),
            Self::Compatibility { subject, .. } => format!("compatibility level of {subject}"),
            Self::DeleteSubject(subject) => format!("subject {subject}"),
            Self::Password { user, .. } => format!("password of user {user}"),
            Self::DeletePassword { user, hash } => {
                format!("{} password of user {user}", hash.mechanism())
            }
            Self::Grant(acl) | Self::Revoke(acl) => format!("ACL {acl}"),
            Self::Quotas { of, .. } => format!("quotas of {of}"),
            Self::Pipes(change) => change.what.clone(),
            Self::Report(change) => change.what.clone(),
        }
    }

    /// Returns the old and new value of each setting that this change affects, with secrets hidden.
    pub(super) fn details(&self) -> Vec<Setting> {
        let setting = |name: &str, from: Option<String>, to: Option<String>| Setting {
            name: name.to_owned(),
            from,
            to,
        };
        match self {
            Self::Create(topic) => {
                let partitions = topic.partitions.map(|count| ("partitions", count.to_string()));
                let replicas =
                    topic.replication_factor.map(|count| ("replicas", count.to_string()));
                let numbers = partitions.into_iter().chain(replicas);
                let settings = topic.configs.iter().map(|(name, value)| (&**name, value.clone()));
                numbers.chain(settings).map(|(name, to)| setting(name, None, Some(to))).collect()
            }
            Self::Grow { from, to, .. } => {
                vec![setting("partitions", Some(from.to_string()), Some(to.to_string()))]
            }
            Self::Settings { of, settings } => {
                let is_of_broker = of.resource_type == ConfigResourceType::Broker;
                let shown = |each: &Setting| match is_of_broker
                    && is_secret(Scope::Broker, &each.name)
                {
                    true => setting(&each.name, None, each.to.as_ref().map(|_| HIDDEN.to_owned())),
                    false => each.clone(),
                };
                settings.iter().map(shown).collect()
            }
            Self::Quotas { settings, .. } => settings.clone(),
            Self::Pipes(change) => change.settings.clone(),
            Self::Report(change) => change.settings.clone(),
            Self::Schema { from, schema, .. } => {
                let from = from.map(|version| format!("version {version}"));
                vec![setting("schema", from, Some(schema.file.clone()))]
            }
            Self::Compatibility { from, to, .. } => {
                vec![setting("compatibility", from.clone(), Some(to.clone()))]
            }
            Self::Password { hash, .. } => {
                vec![setting("scram", None, Some(hash.mechanism().to_owned()))]
            }
            Self::Delete(_)
            | Self::DeleteSubject(_)
            | Self::DeletePassword { .. }
            | Self::Grant(_)
            | Self::Revoke(_) => Vec::new(),
        }
    }

    /// Whether this change can destroy something that a later `keld apply` cannot restore.
    pub(super) fn is_destructive(&self) -> bool {
        match self {
            Self::Settings { settings, .. } => settings.iter().any(|each| deletes_records(&each.name)),
            Self::Delete(_) | Self::DeleteSubject(_) | Self::DeletePassword { .. } => true,
            Self::Report(change) => change.is_destructive,
            Self::Create(_)
            | Self::Grow { .. }
            | Self::Schema { .. }
            | Self::Compatibility { .. }
            | Self::Password { .. }
            | Self::Grant(_)
            | Self::Revoke(_)
            | Self::Quotas { .. }
            // A deleted pipe keeps its topics and can be recreated from its file.
            | Self::Pipes(_) => false,
        }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.verb(), self.what())?;
        for (index, Setting { name, from, to }) in self.details().iter().enumerate() {
            f.write_str(if index == 0 { ": " } else { ", " })?;
            match (from, to) {
                (None, Some(to)) => write!(f, "{name}={to}")?,
                (Some(from), Some(to)) => write!(f, "{name}={to} (was {from})")?,
                (Some(from), None) => write!(f, "{name} reset to default (was {from})")?,
                (None, None) => write!(f, "{name} reset to default")?,
            }
        }
        Ok(())
    }
}
