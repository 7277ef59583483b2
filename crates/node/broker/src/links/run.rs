//! A link's main task: keeps an eye on the source's topics and leaders, and says who follows what.

use super::fetcher;
use super::groups;
use super::link::{Link, Target};
use super::rights;
use super::shared::Shared;
use super::source::Source;
use super::topics;
use keld_client::{ClientError, ClusterMetadata};
use keld_env::Monotonic;
use keld_links::Marks;
use keld_replication::Partition;
use keld_types::{TopicId, TopicName};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Between two looks at the source's topics, when nothing happens.
const EVERY: Duration = Duration::from_secs(3);
/// The least between two looks: much may happen at once.
const PAUSE: Duration = Duration::from_millis(100);
/// Between two looks at the options of its topics.
const OPTIONS_EVERY: Duration = Duration::from_secs(30);
/// Between two looks at its rights.
const RIGHTS_EVERY: Duration = Duration::from_secs(10);

/// When the node that looks after topics looks again at what changes less often.
#[derive(Default)]
struct Due {
    options: Monotonic,
    rights: Monotonic,
}

/// Runs until the link ends.
pub(super) async fn run(shared: Arc<Shared>, link: Arc<Link>) {
    if link.config.is_paused {
        return;
    }
    let env = &shared.facts.env;
    let source = Source::new(env, &link.name, &link.config);
    let carrying = groups::run(Arc::clone(&shared), Arc::clone(&link), source.clone());
    env.spawn.spawn("groups of a link", Box::pin(carrying));
    let mut due = Due::default();
    loop {
        let began = env.clock.monotonic();
        tokio::select! {
            biased;
            () = link.stop.cancelled() => return,
            looked = look(&shared, &link, &source, &mut due) => {
                if let Err(error) = looked {
                    link.failed(error.to_string());
                }
            }
        }
        tokio::select! {
            biased;
            () = link.stop.cancelled() => return,
            () = link.changed.notified() => {}
            () = env.clock.sleep_until(began + EVERY) => {}
        }
        tokio::select! {
            biased;
            () = link.stop.cancelled() => return,
            () = env.clock.sleep_until(began + PAUSE) => {}
        }
    }
}

/// One look at the source, and what follows from it.
async fn look(
    shared: &Arc<Shared>,
    link: &Arc<Link>,
    source: &Source,
    due: &mut Due,
) -> Result<(), ClientError> {
    let clock = &shared.facts.env.clock;
    let mirrors = shared.mirrors(&link.name);
    let led = led(shared, &mirrors);
    let is_keeper = shared.is_keeper();
    if led.is_empty() && !is_keeper {
        link.has_nothing_to_do();
        assign(shared, link, source, Vec::new());
        return Ok(());
    }
    let names = mirrors.keys().filter_map(|name| at_source(link, name));
    let metadata = match is_keeper {
        true => source.client().refresh_all().await?,
        false => source.client().refresh_topics(names, false).await?,
    };
    let cluster_id = metadata.cluster_id.as_deref().unwrap_or_default();
    if let Some(words) = not_followed(shared, link, cluster_id) {
        link.failed(words);
        assign(shared, link, source, Vec::new());
        return Ok(());
    }
    link.is_active(cluster_id);
    let targets = led.into_iter().filter_map(|partition| {
        let marks = mirrors.get(&partition.topic_partition().topic)?;
        let target = target(link, &metadata, marks, &partition)?;
        Some((partition, target))
    });
    let targets: Vec<_> = targets.collect();
    let new = link.new_among(&targets);
    if !new.is_empty() {
        shared.facts.env.block("prepare mirrors", move || fetcher::prepare(&new)).await;
    }
    assign(shared, link, source, targets);
    if is_keeper {
        let now = clock.monotonic();
        let with_options = due.options <= now;
        topics::keep(shared, link, source, &metadata, with_options).await?;
        if with_options {
            due.options = now + OPTIONS_EVERY;
        }
        // Without a mirror nobody comes from there, or those who came are at home here by now.
        if due.rights <= now && !link.config.acls.is_empty() && !mirrors.is_empty() {
            link.rights_carried(rights::carry(shared, link, source).await);
            due.rights = now + RIGHTS_EVERY;
        }
    }
    Ok(())
}

/// Why a cluster that answers is not followed.
fn not_followed(shared: &Shared, link: &Link, cluster_id: &str) -> Option<String> {
    if cluster_id == shared.facts.cluster_id.to_string() {
        return Some("the source is this cluster itself".to_owned());
    }
    let known = link.config.cluster_id.as_ref()?;
    (known != cluster_id).then(|| {
        format!("the source is cluster {cluster_id} now, and was {known}: make another link for it")
    })
}

/// The mirrored partitions that this node leads.
fn led(shared: &Shared, mirrors: &BTreeMap<TopicName, Marks>) -> Vec<Arc<Partition>> {
    let topics = mirrors.keys().filter_map(|name| shared.partitions.topic(name.as_str()));
    let partitions =
        topics.flat_map(|topic| topic.partitions.values().cloned().collect::<Vec<_>>());
    partitions.filter(|partition| partition.mirror_position().is_some()).collect()
}

/// The source's name of a mirror.
fn at_source(link: &Link, name: &TopicName) -> Option<TopicName> {
    name.as_str().strip_prefix(link.config.prefix.as_str()).map(TopicName::new)
}

/// Where a partition's records are; `None` while it cannot be followed.
fn target(
    link: &Link,
    metadata: &ClusterMetadata,
    marks: &Marks,
    partition: &Partition,
) -> Option<Target> {
    let name = partition.topic_partition();
    let topic = metadata.topics.get(&at_source(link, &name.topic)?)?;
    // Until its id is noted it is not certain whose records are to be cut.
    let noted = marks.source_id?;
    if noted != topic.id && noted != TopicId::ZERO && topic.id != TopicId::ZERO {
        return None;
    }
    let there = topic.partitions.iter().find(|there| there.index == name.partition)?;
    let own = partition.mirror_position()?.leader_epoch;
    let target = Target {
        topic: topic.name.clone(),
        leader: there.leader?,
        leader_epoch: there.leader_epoch,
        epoch_min: marks.epoch_min,
    };
    (there.leader_epoch < own).then_some(target)
}

fn assign(
    shared: &Arc<Shared>,
    link: &Arc<Link>,
    source: &Source,
    targets: Vec<(Arc<Partition>, Target)>,
) {
    let env = &shared.facts.env;
    for leader in link.assign(targets, env.clock.monotonic()) {
        let task = fetcher::run(Arc::clone(shared), Arc::clone(link), source.clone(), leader);
        env.spawn.spawn("fetcher of a link", Box::pin(task));
    }
}
