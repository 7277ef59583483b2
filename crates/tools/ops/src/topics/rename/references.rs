//! Finds the ACLs, pipes, SQL views, links and dead-letter queues that a rename affects. It changes
//! none of them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_client::{Admin, ClientError, ConfigResource, ConfigResourceType, SharedLog};
use keld_config::{LinkConfig, links_of};
use keld_connect::KINDS;
use keld_links::NameFilter;
use keld_pipes::Pipe;
use keld_security::acl::{AclFilter, PatternFilter, ResourceType};
use keld_types::{ErrorCode, PartitionIndex, TopicName, TopicPartition};

use crate::command_error::Failure;
use crate::groups::dead_letter_queues;
use crate::pipes::Pipes;

/// A sentence for each thing that depends on the name `from`, and for each check that failed.
pub(super) async fn find(admin: &Admin, from: &TopicName, to: &TopicName) -> Vec<String> {
    let checks = [
        ("ACLs", changed_access(admin, from, to).await.map_err(Failure::from)),
        ("pipes", pipes(admin, from).await.map_err(Failure::from)),
        ("SQL views", views(admin, from).await.map_err(Failure::from)),
        ("links", links(admin, from).await),
        ("dead-letter queues", dead_letter_groups(admin, from).await),
    ];
    let mut sentences = Vec::new();
    for (kind, found) in checks {
        match found {
            Ok(found) => sentences.extend(found),
            Err(failure) => {
                sentences.push(format!("cannot check the {kind} of {from}: {}", failure.message()));
            }
        }
    }
    sentences
}

/// Whether `text` has the whole `name`, and not only a longer name that contains it.
fn mentions(text: &str, name: &TopicName) -> bool {
    let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && !"._-".contains(letter);
    text.split(is_separator).any(|word| word == name.as_str())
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

async fn pipes(admin: &Admin, topic: &TopicName) -> Result<Vec<String>, ClientError> {
    let state = Pipes::of(admin).state().await?;
    let naming = state.pipes.iter().filter(|(name, pipe)| {
        let parsed = Pipe::parse(name, &pipe.settings, KINDS);
        let is_dead_letter_topic = parsed.is_ok_and(|it| it.errors == topic.as_str());
        is_dead_letter_topic
            || pipe.settings.iter().any(|(key, value)| {
                let can_name = ["from", "to"].contains(&key.as_str()) || key.starts_with("step.");
                can_name && mentions(value, topic)
            })
    });
    Ok(naming.map(|(name, _)| format!("pipe {name} still names {topic}")).collect())
}

async fn views(admin: &Admin, topic: &TopicName) -> Result<Vec<String>, ClientError> {
    let definitions = TopicName::new(keld_definitions::sql::TOPIC);
    let described = admin.describe_topics(std::slice::from_ref(&definitions)).await?;
    let mut errors = described.into_values().filter_map(Result::err);
    if errors.any(|error| error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) {
        return Ok(Vec::new());
    }

    let partition = TopicPartition::new(definitions, PartitionIndex::new(0));
    let log = SharedLog::new(admin.client(), partition);
    let mut next = log.start().await?;
    let end = log.end().await?;
    let mut naming = BTreeMap::new();
    while next < end {
        let read = log.read(next, Duration::ZERO).await?;
        for record in read.records {
            let name = String::from_utf8_lossy(&record.key.unwrap_or_default()).into_owned();
            // In JSON, a line break before the name is the two letters `\n`.
            let text =
                String::from_utf8_lossy(&record.value.unwrap_or_default()).replace("\\n", " ");
            naming.insert(name, mentions(&text, topic));
        }
        next = read.next;
    }
    let names = naming.into_iter().filter(|(_, is_naming)| *is_naming);
    Ok(names.map(|(name, _)| format!("SQL definition {name} still names {topic}")).collect())
}

/// The links of this cluster whose patterns select the name, as after a promotion.
async fn links(admin: &Admin, topic: &TopicName) -> Result<Vec<String>, Failure> {
    let cluster = ConfigResource::new(ConfigResourceType::Broker, "");
    let mut options = BTreeMap::new();
    for entries in admin.describe_configs(&[cluster], false, false).await?.into_values() {
        // Secrets have no value.
        options.extend(entries?.into_iter().filter_map(|it| Some((it.name, it.value?))));
    }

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

async fn dead_letter_groups(admin: &Admin, topic: &TopicName) -> Result<Vec<String>, Failure> {
    let queues = dead_letter_queues(admin).await?.into_iter();
    let naming = queues.filter(|queue| queue.topic == topic.as_str());
    Ok(naming.map(|it| format!("group {} still sends dead letters to {topic}", it.group)).collect())
}
