//! Names the copies of a topic's records that an erasure does not reach, and its other effects.

use keld_client::Admin;
use keld_links::NameFilter;
use keld_pipes::{Pipe, PipeDirection};
use keld_types::TopicName;

use super::confirmation::Brokers;
use crate::pipes::Pipes;
use crate::topics::consumer_groups;
use crate::topics::deleted::KeptTopic;

/// The most deleted topics that a report names.
const DELETED_NAMES_MAX: usize = 10;

/// The copies that this cluster cannot see, and so are always named.
const INVISIBLE: [&str; 4] = [
    "mirrors in other clusters: a running link applies this erasure, but only the same command \
     there confirms it",
    "SQL views, applications' state (also of groups that this user may not see), dead-letter \
     topics, copied topics and saved files",
    "deleted topics and stray replicas that have an earlier name of this topic",
    "old versions of objects in the bucket, disk snapshots and freed disk blocks",
];

/// Lists the copies that the erasure of `topic` does not reach.
pub(super) async fn list(admin: &Admin, topic: &TopicName, brokers: &Brokers) -> Vec<String> {
    let mut copies = pipe_targets(admin, topic).await;
    match consumer_groups::list(admin, topic).await {
        Ok(readers) => copies.extend(readers.iter().map(|reader| {
            format!("the application or view of group {}, which reads the topic", reader.group())
        })),
        Err(failure) => copies.push(format!("consumer groups are unknown: {}", failure.message())),
    }

    copies.extend(brokers.unsupported.iter().map(|broker| {
        format!("any former replica on broker {broker}, which runs Apache Kafka or an older Keld")
    }));
    copies.extend(
        brokers.topic.restored_from.iter().map(|origin| {
            format!("the backup of topic {origin}, from which this topic was restored")
        }),
    );
    if brokers.topic.is_mirror {
        copies.push("the source of this mirror".to_owned());
    }
    copies.extend(INVISIBLE.map(str::to_owned));
    copies
}

async fn pipe_targets(admin: &Admin, topic: &TopicName) -> Vec<String> {
    let pipes = Pipes::of(admin);
    let state = match pipes.state().await {
        Ok(state) => state,
        Err(error) => return vec![format!("the targets of pipes are unknown: {error}")],
    };

    let targets = state.pipes.iter().filter_map(|(name, definition)| {
        let pipe = Pipe::parse(name, &definition.settings, pipes.kinds()).ok()?;
        let PipeDirection::Out { from, kind, .. } = &pipe.way else { return None };
        let target = pipe.target_topic().unwrap_or(kind.name);
        NameFilter::new(from, &[])
            .has(topic.as_str())
            .then(|| format!("the target of pipe {name} ({target})"))
    });
    targets.collect()
}

/// Names the `kept` topics of other names, newest first. A rename by copying leaves one, but nothing
/// records which.
pub(super) fn deleted_topics(kept: &[KeptTopic], topic: &TopicName) -> Option<String> {
    let others = kept.iter().map(|it| it.topic.as_str()).filter(|name| *name != topic.as_str());
    let names: Vec<&str> = others.collect();
    let more = if names.len() > DELETED_NAMES_MAX { " and more" } else { "" };
    let listed = names[..names.len().min(DELETED_NAMES_MAX)].join(", ");
    (!names.is_empty()).then(|| {
        format!(
            "the deleted topics that are kept for undelete ({listed}{more}): if {topic} was renamed \
             or copied from one, run `keld topic delete NAME --purge`"
        )
    })
}

/// Describes what else the erasure of `topic` changes.
pub(super) fn effects(kept: &[KeptTopic], topic: &TopicName, is_compacted: bool) -> Vec<String> {
    let mut notes = vec![
        "records that retention or a trim has deleted cannot be searched, so all that remain on \
         disk or in the bucket are erased too"
            .to_owned(),
    ];
    if is_compacted {
        notes.push(
            "the topic is compacted: whole keys are erased, and a tombstone holds each key until \
             it is compacted after delete.retention.ms. Earlier backup copies of the topic in the \
             bucket are replaced, so a restore to an earlier time lacks replaced values"
                .to_owned(),
        );
    }

    if kept.iter().any(|kept| kept.topic == topic.as_str()) {
        notes.push(format!(
            "a deleted topic named {topic} is kept for undelete; --purge-deleted erases all of it"
        ));
    }
    notes
}
