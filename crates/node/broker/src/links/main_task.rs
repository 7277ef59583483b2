//! A link's main task: refreshes the source's metadata, assigns partitions to fetchers, and on one
//! broker syncs topics and ACLs.

use super::broker_handles::Shared;
use super::link::Link;
use super::partition_fetch_state::FetchTarget;
use super::topic_sync::TopicSync;
use super::{
    acls, confirm_end_offsets, cut_holds, cut_search, fetcher, offset_sync, source_cluster_requests,
};
use keld_client::{ClientError, ClusterMetadata};
use keld_env::Monotonic;
use keld_links::MirrorOptions;
use keld_replication::Partition;
use keld_types::{TopicId, TopicName};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The interval at which a cluster link refreshes its source cluster's metadata when no event
/// triggers a refresh.
const REFRESH_INTERVAL: Duration = Duration::from_secs(3);
/// The minimum time between a cluster link's metadata refreshes, which coalesces bursts of changes.
const REFRESH_INTERVAL_MIN: Duration = Duration::from_millis(100);
const ACL_SYNC_INTERVAL: Duration = Duration::from_secs(10);

/// The state for syncing a cluster link's topics and ACLs, used on the one broker that is
/// responsible for that.
#[derive(Default)]
struct Manager {
    topics: TopicSync,
    acls_due: Monotonic,
    /// The mirror topics that existed when the cluster link last synced its ACLs.
    acls_cover: BTreeSet<TopicName>,
}

/// A cluster link's main task: starts its other tasks and keeps refreshing the source cluster's
/// metadata, until the link is changed or deleted.
pub(super) async fn run(shared: Arc<Shared>, link: Arc<Link>) {
    let env = &shared.node_context.env;
    env.spawn.spawn("link cut", Box::pin(cut_holds::run(Arc::clone(&shared), Arc::clone(&link))));
    if link.config.is_paused {
        return;
    }
    if link.config.has_pipes {
        let searching = cut_search::run(Arc::clone(&shared), Arc::clone(&link));
        env.spawn.spawn("link cut search", Box::pin(searching));
    }
    let offsets = offset_sync::run(Arc::clone(&shared), Arc::clone(&link), link.source.clone());
    env.spawn.spawn("link group sync", Box::pin(offsets));
    let confirming = confirm_end_offsets::run(Arc::clone(&shared), Arc::clone(&link));
    env.spawn.spawn("link confirmation", Box::pin(confirming));
    let mut manager = Manager::default();
    let refreshing = async {
        loop {
            let began = env.clock.monotonic();
            if let Err(error) = refresh(&shared, &link, &mut manager).await {
                link.set_failed(error.to_string());
            }
            tokio::select! {
                biased;
                () = link.changed.notified() => {}
                () = env.clock.sleep_until(began + REFRESH_INTERVAL) => {}
            }
            env.clock.sleep_until(began + REFRESH_INTERVAL_MIN).await;
        }
    };
    link.stop.run_until_cancelled(refreshing).await;
}

async fn refresh(
    shared: &Arc<Shared>,
    link: &Arc<Link>,
    manager: &mut Manager,
) -> Result<(), ClientError> {
    let clock = &shared.node_context.env.clock;
    let began = clock.monotonic();
    let is_manager = shared.manages_topics();
    if !is_manager {
        *manager = Manager::default();
        link.topics_synced(None, Default::default());
        link.former_mirrors_checked(Vec::new());
    }
    let mirrors = shared.mirrors(&link.name);
    if !is_manager && shared.led(&mirrors).next().is_none() {
        link.set_idle();
        assign(shared, link, Vec::new());
        return Ok(());
    }
    let names = mirrors.keys().filter_map(|name| link.source_name(name));
    let metadata = match is_manager {
        true => link.source.client().refresh_all().await?,
        false => link.source.client().refresh_topics(names, false).await?,
    };
    if let Some(reason) = shared.wrong_cluster(&link.config, &metadata) {
        link.set_failed(reason);
        assign(shared, link, Vec::new());
        return Ok(());
    }
    link.set_active(metadata.cluster_id.as_deref().unwrap_or_default());
    // The request may have taken seconds, in which a topic can be failed over and back.
    let mirrors = shared.mirrors(&link.name);
    let targets = shared.led(&mirrors).map(|(partition, marks)| {
        let target = target(link, &metadata, marks, &partition);
        (partition, target)
    });
    let targets: Vec<_> = targets.collect();
    let new = targets.iter().filter(|(it, target)| target.is_ok() && !link.is_fetching(it));
    let new: Vec<_> = new.map(|(partition, _)| Arc::clone(partition)).collect();
    if !new.is_empty() {
        shared.node_context.env.block("prepare mirrors", move || fetcher::prepare(&new)).await;
    }
    assign(shared, link, targets);
    if is_manager {
        // ACLs come first, so that a topic sync that counts as complete covers its mirrors' ACLs.
        // Once the last mirror is promoted, the ACLs belong to this cluster and stay as they are.
        let now = clock.monotonic();
        let has_new_mirror = mirrors.keys().any(|name| !manager.acls_cover.contains(name));
        let is_due = has_new_mirror || (manager.acls_due <= now && !mirrors.is_empty());
        if is_due && !link.config.acls.is_empty() {
            link.acls_synced(acls::carry(shared, link, &metadata).await.flatten());
            manager.acls_due = now + ACL_SYNC_INTERVAL;
            manager.acls_cover = mirrors.into_keys().collect();
        }
        manager.topics.run(shared, link, &metadata, began).await?;
    }
    Ok(())
}

/// Determines the leader in the source cluster from which the mirror `partition` fetches, or the
/// reason why it cannot fetch.
fn target(
    link: &Link,
    metadata: &ClusterMetadata,
    marks: &MirrorOptions,
    partition: &Partition,
) -> Result<FetchTarget, String> {
    const STARTING: &str = "the mirror is being set up";
    let name = partition.topic_partition();
    let topic = link.source_name(&name.topic).and_then(|name| metadata.topics.get(&name));
    let topic = topic.ok_or("the source does not list the topic")?;
    // The id is recorded together with the raised leader epochs; nothing is truncated before that.
    let recorded = marks.source_id.ok_or(STARTING)?;
    if recorded != topic.id && ![recorded, topic.id].contains(&TopicId::ZERO) {
        return Err("the topic was deleted and recreated at the source".to_owned());
    }
    let there = topic.partitions.iter().find(|there| there.index == name.partition);
    let leader = source_cluster_requests::leader_of(
        topic,
        there.ok_or("the source has no such partition")?,
    )?;
    match leader.epoch < partition.leader_and_epoch().1 {
        true => Ok(FetchTarget { leader, epoch_min: marks.epoch_min }),
        false => Err(STARTING.to_owned()),
    }
}

fn assign(
    shared: &Arc<Shared>,
    link: &Arc<Link>,
    targets: Vec<(Arc<Partition>, Result<FetchTarget, String>)>,
) {
    let env = &shared.node_context.env;
    for leader in link.assign(targets, env.clock.monotonic()) {
        let task = fetcher::run(Arc::clone(shared), Arc::clone(link), leader);
        env.spawn.spawn("link fetcher", Box::pin(task));
    }
}
