//! Follows the stored cut on every broker, and keeps the replicas of the mirrors from passing it.

use super::broker_handles::Shared;
use super::link::Link;
use super::stored_cut::{CutLog, StoredCut};
use crate::coordinators::transactions::has_transactions;
use keld_links::LINK_CUT_TOPIC;
use keld_transport::timer;
use keld_types::{Offset, TopicName};
use std::sync::Arc;
use std::time::Duration;

/// A replica that has just been created or opened gets its hold within this time.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) async fn run(shared: Arc<Shared>, link: Arc<Link>) {
    if !link.config.has_pipes {
        // The link may have had pipes before.
        return apply(&shared, &link, None);
    }

    let clock = &*shared.node_context.env.clock;
    let following = async {
        let mut log = CutLog::new(&shared);
        loop {
            let began = clock.monotonic();
            let before = link.cut();
            let read =
                if CutLog::exists(&shared) { log.read(POLL_INTERVAL).await } else { Ok(None) };
            match read {
                Ok(stored) => apply(&shared, &link, stored),
                Err(error) => {
                    link.set_cut_unreadable(format!("cannot read {LINK_CUT_TOPIC}: {error}"));
                    log = CutLog::new(&shared);
                }
            }
            if link.cut() == before {
                timer::sleep(clock, (began + POLL_INTERVAL).saturating_sub(clock.monotonic()))
                    .await;
            }
        }
    };
    link.stop.run_until_cancelled(following).await;
}

/// Makes `stored` the link's cut on this broker. Once a final one is applied, no mirror grows.
pub(super) fn apply(shared: &Shared, link: &Link, stored: Option<Arc<StoredCut>>) {
    let mirrors = shared.mirrors(&link.name);
    let is_valid = |cut: &Arc<StoredCut>| cut.is_valid_for(shared, &link.name, &mirrors);
    // A read that began before a failover must not let the mirrors grow again.
    let chosen = link.cut().filter(|it| it.is_final && is_valid(it));
    let cut = chosen.or_else(|| stored.filter(is_valid));
    mirrors.keys().for_each(|name| hold_topic(shared, name, cut.as_deref()));
    link.set_cut(cut);
}

/// Holds this broker's replicas of the topic `name` at `cut`, or releases them.
pub(super) fn hold_topic(shared: &Shared, name: &TopicName, cut: Option<&StoredCut>) {
    let Some(topic) = shared.partitions.topic(name.as_str()) else { return };
    for partition in topic.partitions.values() {
        let at = partition.topic_partition();
        let held = cut.map(|it| it.partition(at));
        // The partition's first transaction may be newer than the cut.
        let stable =
            held.and_then(|it| it.stable.or_else(|| has_transactions(partition).then_some(it.end)));
        let start = held.map_or(0, |it| it.start);
        let result = partition.hold_mirror(stable.map(Offset::new), Offset::new(start));
        if let Err(error) = result {
            tracing::debug!(partition = %at, %error, "cannot trim a mirror");
        }
    }
}
