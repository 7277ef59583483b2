//! Finds the ACLs, pipes, SQL views, links and dead-letter queues that a rename affects. It changes
//! none of them.

use std::collections::BTreeSet;

use keld_client::{Admin, ClientError};
use keld_config::describe_configs::is_secret;
use keld_config::{LinkConfig, Scope, links_of};
use keld_links::{MIRROR_LINK, NameFilter};
use keld_security::acl::{AclFilter, PatternFilter, ResourceType};
use keld_types::{ErrorCode, TopicName};

use crate::command_error::Failure;
use crate::groups::dead_letter_queues;
use crate::node_settings;
use crate::topics::copy::resource;

/// What names a topic, as sentences.
#[derive(Debug, Default)]
pub(in crate::topics) struct References {
    /// The pipes, SQL definitions, links and groups.
    pub(in crate::topics) users: Vec<String>,
    /// The checks that failed or were partial.
    pub(in crate::topics) unchecked: Vec<String>,
}

/// What becomes of the name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Change<'a> {
    /// It becomes free, and these pipes and the views that read it follow.
    Rename(&'a BTreeSet<String>),
    /// It keeps a read-only topic.
    Cutover,
}

/// A sentence for each reference that does not follow a rename of `from`, and for each check that
/// failed.
pub(super) async fn find(admin: &Admin, from: &TopicName, pipes: &BTreeSet<String>) -> Vec<String> {
    let References { mut users, unchecked } = search(admin, from, Change::Rename(pipes)).await;
    users.extend(unchecked);
    users
}

/// The references that a cutover would leave on the read-only `from`.
pub(in crate::topics) async fn of_cutover(admin: &Admin, from: &TopicName) -> References {
    search(admin, from, Change::Cutover).await
}

async fn search(admin: &Admin, topic: &TopicName, change: Change<'_>) -> References {
    let mut references = References::default();
    let definitions = definitions(admin, topic, change, &mut references.unchecked).await;
    // A cutover leaves the name taken, so no link can create it again.
    let links = match change {
        Change::Rename(_) => links(admin, topic).await,
        Change::Cutover => mirroring_link(admin, topic).await,
    };
    let checks = [
        ("pipes and SQL views", definitions),
        ("links", links),
        ("dead-letter queues", dead_letter_groups(admin, topic).await),
    ];
    for (kind, found) in checks {
        let list = if found.is_ok() { &mut references.users } else { &mut references.unchecked };
        list.extend(or_unchecked(found, kind, topic));
    }
    references
}

/// Like [`changed_access`], with a sentence instead of an error.
pub(super) async fn of_acls(admin: &Admin, from: &TopicName, to: &TopicName) -> Vec<String> {
    or_unchecked(changed_access(admin, from, to).await.map_err(Failure::from), "ACLs", from)
}

fn or_unchecked(found: Result<Vec<String>, Failure>, kind: &str, topic: &TopicName) -> Vec<String> {
    found.unwrap_or_else(|failure| {
        vec![format!("cannot check the {kind} of {topic}: {}", failure.message())]
    })
}

/// A sentence for each principal whose ACLs differ between the two names.
pub(super) async fn changed_access(
    admin: &Admin,
    from: &TopicName,
    to: &TopicName,
) -> Result<Vec<String>, ClientError> {
    let mut grants = Vec::new();
    for name in [from, to] {
        let filter = AclFilter {
            resource_type: Some(ResourceType::Topic),
            pattern: PatternFilter::Match,
            name: Some(name.to_string()),
            ..AclFilter::ALL
        };
        let acls = match admin.describe_acls(&filter).await {
            Err(error) if error.code() == Some(ErrorCode::SECURITY_DISABLED) => Vec::new(),
            acls => acls?,
        };
        let acls = acls.into_iter().map(|it| (it.principal, it.host, it.operation, it.permission));
        grants.push(acls.collect::<BTreeSet<_>>());
    }

    let changed = grants[0].symmetric_difference(&grants[1]);
    let principals: BTreeSet<&String> = changed.map(|grant| &grant.0).collect();
    let sentence = |principal| format!("{principal} has other ACLs on {to} than on {from}");
    Ok(principals.into_iter().map(sentence).collect())
}

async fn definitions(
    admin: &Admin,
    topic: &TopicName,
    change: Change<'_>,
    unchecked: &mut Vec<String>,
) -> Result<Vec<String>, Failure> {
    let graph = crate::flow::dependencies(admin).await?;
    // A view follows the rename of an input, but not that of its own topic.
    let users = graph.users_of(topic.as_str()).into_iter();
    let sentences = users
        .filter(|it| match (change, it.kind) {
            (Change::Rename(pipes), "pipe") => !pipes.contains(&it.name),
            (Change::Rename(_), "view") => it.name == topic.as_str(),
            _ => true,
        })
        .map(|user| {
            let kind = if user.kind == "pipe" { "pipe" } else { "SQL definition" };
            format!("{kind} {} still names {topic}", user.name)
        });
    unchecked.extend_from_slice(&graph.notes);
    Ok(sentences.collect())
}

/// The links of this cluster whose patterns select the name, as after a promotion.
async fn links(admin: &Admin, topic: &TopicName) -> Result<Vec<String>, Failure> {
    let mut options = node_settings::of_broker(admin, "").await?;
    // Secrets have no value.
    options.retain(|name, _| !is_secret(Scope::Broker, name));

    let mut sentences = Vec::new();
    for (link, options) in links_of(&options) {
        let config = LinkConfig::new(&options)
            .map_err(|error| Failure::failed(format!("link {link}: {error}")))?;
        let filter = NameFilter::new(&config.topics, &config.topics_exclude);
        if topic.as_str().strip_prefix(config.prefix.as_str()).is_some_and(|name| filter.has(name))
        {
            sentences.push(format!("link {link} creates {topic} again if its source has it"));
        }
    }
    Ok(sentences)
}

async fn mirroring_link(admin: &Admin, topic: &TopicName) -> Result<Vec<String>, Failure> {
    let entries = admin.describe_config(&[resource(topic)], MIRROR_LINK).await?;
    let links = entries.into_values().filter_map(|entry| entry.value).filter(|it| !it.is_empty());
    Ok(links.map(|link| format!("link {link} still mirrors into {topic}")).collect())
}

async fn dead_letter_groups(admin: &Admin, topic: &TopicName) -> Result<Vec<String>, Failure> {
    let queues = dead_letter_queues(admin).await?.into_iter();
    let naming = queues.filter(|queue| queue.topic == topic.as_str());
    Ok(naming.map(|it| format!("group {} still sends dead letters to {topic}", it.group)).collect())
}
