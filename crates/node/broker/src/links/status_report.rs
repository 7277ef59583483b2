//! This broker's report on a link, and the mirror metrics that follow from it.
//!
//! Both start from the cluster metadata, not from the fetchers, so a partition that is not being
//! fetched appears with unknown lag instead of disappearing.

use super::broker_handles::Shared;
use super::link::Link;
use super::recorded_losses;
use crate::controller_client::OFFSETS_TOPIC;
use keld_links::{Lag, MirrorOptions, PartitionReport, Report};
use keld_types::{BrokerId, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The lag and fetched bytes of one mirror topic, over the partitions for which this broker reports
/// metrics.
#[derive(Clone, Debug)]
pub(crate) struct MirrorStats {
    pub(crate) link: String,
    pub(crate) topic: String,
    pub(crate) lag: Lag,
    pub(crate) bytes: u64,
}

/// The downtime of a mirror topic's last promotion or failover, for metrics.
#[derive(Clone, Debug)]
pub(crate) struct FailoverStats {
    pub(crate) link: String,
    pub(crate) topic: String,
    pub(crate) downtime: Duration,
}

/// This broker's status report on a cluster link, without the entries for topics that were failed
/// over.
pub(super) fn report(shared: &Shared, link: &Link) -> Vec<Report> {
    let image = shared.node_context.image();
    let mirrors = shared.mirrors(&link.name);
    let coordinator_problem = match image.topic(&TopicName::new(OFFSETS_TOPIC)) {
        // The offset sync creates the topic once there is a mirror.
        None => (!mirrors.is_empty()).then(|| {
            format!(
                "{OFFSETS_TOPIC} does not exist here yet; if this lasts, compare \
                 offsets.topic.replication.factor with the number of brokers"
            )
        }),
        Some(topic) => {
            let leaderless = topic.partitions.iter().find(|(_, it)| it.leader == BrokerId::NONE);
            leaderless
                .map(|(index, _)| format!("{OFFSETS_TOPIC}-{index} has no leader in this cluster"))
        }
    };
    let partitions = partitions(shared, &mirrors, |_| Some(link));
    let reported: BTreeSet<&str> = partitions.iter().map(|it| it.topic.as_str()).collect();
    let manages_topics = shared.manages_topics();
    let is_idle = !manages_topics && partitions.is_empty();
    let now = shared.node_context.env.clock.monotonic();
    let mut lines = link.report(now, is_idle, coordinator_problem);
    if manages_topics && link.config.has_pipes && !mirrors.is_empty() {
        lines.push(Report::Cut(link.cut_status(shared.node_context.env.clock.wall_ms())));
    }
    let listed = mirrors.keys().filter(|name| manages_topics || reported.contains(name.as_str()));
    lines.extend(
        listed.clone().filter_map(|it| recorded_losses::report(&image, it)).map(Report::Loss),
    );
    lines.extend(listed.filter_map(|name| {
        let partitions = i32::try_from(image.topic(name)?.partitions.len()).ok()?;
        Some(Report::Mirror { topic: name.to_string(), partitions })
    }));
    lines.extend(partitions.into_iter().map(Report::Partition));
    lines
}

/// Collects the metrics of each mirror topic for which this broker reports at least one partition.
/// Also includes the topics whose mirror this broker failed to create.
pub(super) fn mirror_stats(
    shared: &Shared,
    links: &BTreeMap<String, Arc<Link>>,
) -> Vec<MirrorStats> {
    let mirrors = shared.all_mirrors();
    let mut by_topic: BTreeMap<String, Vec<PartitionReport>> = BTreeMap::new();
    for partition in partitions(shared, &mirrors, |name| links.get(name).map(Arc::as_ref)) {
        by_topic.entry(partition.topic.clone()).or_default().push(partition);
    }
    let stats = by_topic.into_iter().filter_map(|(topic, partitions)| {
        Some(MirrorStats {
            link: mirrors.get(topic.as_str())?.link.clone()?,
            lag: Lag::of(&partitions),
            bytes: partitions.iter().map(|it| u64::try_from(it.bytes).unwrap_or(0)).sum(),
            topic,
        })
    });
    let unmirrored = links.iter().flat_map(|(name, link)| {
        let topics = link.failed_topics().into_iter().filter(|topic| !mirrors.contains_key(topic));
        topics.map(|topic| MirrorStats {
            link: name.clone(),
            topic: topic.to_string(),
            lag: Lag::UNKNOWN,
            bytes: 0,
        })
    });
    stats.chain(unmirrored).collect()
}

/// Builds status reports for the partitions of `mirrors` that this broker leads. The one broker
/// that syncs topics for cluster links also reports the partitions without a leader.
fn partitions<'a>(
    shared: &Shared,
    mirrors: &BTreeMap<TopicName, MirrorOptions>,
    link_named: impl Fn(&str) -> Option<&'a Link>,
) -> Vec<PartitionReport> {
    let now = shared.node_context.env.clock.monotonic();
    let led = shared.led(mirrors).map(|(partition, marks)| {
        let name = partition.topic_partition();
        match marks.link.as_deref().and_then(&link_named) {
            Some(link) => link.partition_report(&partition, marks, now),
            None => {
                PartitionReport::unknown(name.topic.as_str(), name.partition.get(), "no such link")
            }
        }
    });
    let mut reports: Vec<PartitionReport> = led.collect();
    if shared.manages_topics() {
        let image = shared.node_context.image();
        for topic in mirrors.keys().filter_map(|name| image.topic(name)) {
            let leaderless = topic.partitions.iter().filter(|(_, it)| it.leader == BrokerId::NONE);
            reports.extend(leaderless.map(|(index, _)| {
                let problem = "it has no leader in this cluster";
                PartitionReport::unknown(topic.name.as_str(), index.get(), problem)
            }));
        }
    }
    reports
}
