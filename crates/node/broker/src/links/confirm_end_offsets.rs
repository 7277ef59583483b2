//! The task that confirms the end offsets of a cluster link's source cluster. The reported mirror
//! lag and the promotion of mirrors depend on them.
//!
//! Each round asks every source broker for metadata, and each source leader for its log end offset.
//! [`SourceViews::confirm`] decides which of those offsets can be trusted.

use super::broker_handles::Shared;
use super::link::Link;
use super::source_cluster_requests;
use futures_util::future::join_all;
use keld_client::Client;
use keld_links::{BrokerView, Confirmation, SourceLeader, SourceViews, Unconfirmed};
use keld_types::{BrokerId, Offset, TopicName, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The interval at which a cluster link checks its source cluster's end offsets. This is also the
/// resolution of the reported time lag.
const INTERVAL: Duration = Duration::from_secs(1);
/// Added to [`INTERVAL`], the time between end offset checks, for each mirrored partition. This
/// bounds the load of Metadata requests on the source cluster.
const INTERVAL_PER_PARTITION: Duration = Duration::from_micros(200);
/// The minimum time between a cluster link's end offset checks when the source cluster's leaders
/// keep changing.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// How long a confirmed end offset of the source cluster stays valid after the next check was due.
const GRACE: Duration = Duration::from_secs(3);

/// Periodically confirms the source cluster's end offsets of the mirrored partitions, until the
/// link is changed or deleted.
pub(super) async fn run(shared: Arc<Shared>, link: Arc<Link>) {
    let client = link.source.client().separate();
    let clock = &shared.node_context.env.clock;
    let mut assigned = link.assigned.subscribe();
    let rounds = async {
        loop {
            assigned.borrow_and_update();
            let began = clock.monotonic();
            let interval = round(&shared, &link, &client).await;
            clock.sleep_until(began + INTERVAL_MIN).await;
            tokio::select! {
                biased;
                _ = assigned.changed() => {}
                () = clock.sleep_until(began + interval) => {}
            }
        }
    };
    link.stop.run_until_cancelled(rounds).await;
}

/// Confirms the source cluster's end offset of every partition that this broker mirrors. Returns
/// the interval until the next check.
async fn round(shared: &Shared, link: &Link, client: &Client) -> Duration {
    let leaders = link.leaders();
    let count = u32::try_from(leaders.len()).unwrap_or(u32::MAX);
    let interval = INTERVAL + INTERVAL_PER_PARTITION.saturating_mul(count);
    if leaders.is_empty() {
        return interval;
    }
    let clock = &shared.node_context.env.clock;
    let at = clock.monotonic();
    let topics: BTreeSet<TopicName> = leaders.iter().map(|(_, it)| it.topic.clone()).collect();
    let views = SourceViews::new(views(client, &link.cluster_id(), &topics).await);
    let image = shared.node_context.image();
    let verdicts = leaders.iter().map(|(partition, leader)| {
        let mirror = image.topic(&partition.topic_partition().topic);
        views.confirm(leader, mirror.map_or(0, |mirror| mirror.partitions.len()))
    });
    let verdicts: Vec<Result<(), Unconfirmed>> = verdicts.collect();
    let confirmed = leaders.iter().zip(&verdicts).filter(|(_, verdict)| verdict.is_ok());
    let mut ends = log_ends(client, confirmed.map(|((_, leader), _)| leader)).await;
    let expires = clock.monotonic() + interval + GRACE;
    for ((partition, leader), verdict) in leaders.iter().zip(verdicts) {
        if matches!(verdict, Err(Unconfirmed::OtherEpoch(_) | Unconfirmed::MorePartitions(_))) {
            link.changed.notify_one();
        }
        let end = verdict.map_err(|reason| reason.to_string()).and_then(|()| {
            let end = ends.remove(&TopicPartition::new(leader.topic.clone(), leader.partition));
            end.unwrap_or_else(|| Err(Unconfirmed::NoAnswer(leader.broker).to_string()))
        });
        let result = end.map(|end| Confirmation { at, expires, epoch: leader.epoch, end });
        link.with(partition, |followed| followed.confirmed(leader, result));
    }
    interval
}

/// Asks every known broker of the source cluster for its own metadata of `topics`. A broker that
/// does not answer, or belongs to another cluster, is left out.
async fn views(
    client: &Client,
    cluster_id: &str,
    topics: &BTreeSet<TopicName>,
) -> BTreeMap<BrokerId, BrokerView> {
    let brokers: Vec<BrokerId> = client.metadata().brokers.keys().copied().collect();
    let views =
        join_all(brokers.iter().map(|id| source_cluster_requests::view(client, *id, topics))).await;
    let answered = brokers.into_iter().zip(views).filter_map(|(id, view)| {
        let (cluster, view) = view.ok()?;
        (cluster == cluster_id).then_some((id, view))
    });
    answered.collect()
}

/// Asks the source cluster's partition leaders for their log end offsets, keyed by the partition's
/// name in that cluster. Unlike the high watermark, the log end offset covers records acknowledged
/// with `acks=1` and those acknowledged by the previous leader.
async fn log_ends<'a>(
    client: &Client,
    leaders: impl Iterator<Item = &'a SourceLeader>,
) -> BTreeMap<TopicPartition, Result<Offset, String>> {
    let mut by_broker: BTreeMap<BrokerId, Vec<_>> = BTreeMap::new();
    for leader in leaders {
        by_broker.entry(leader.broker).or_default().push((leader, leader.epoch));
    }
    let requests = by_broker
        .iter()
        .map(|(id, epochs)| source_cluster_requests::epoch_ends(client, *id, epochs));
    let ends = join_all(requests).await.into_iter().flatten().flatten();
    ends.map(|(partition, end)| {
        let end = end.and_then(|end| end.ok_or_else(|| "the source has no end offset".to_owned()));
        (partition, end.map(|end| end.end_offset))
    })
    .collect()
}
