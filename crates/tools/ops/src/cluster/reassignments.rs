//! Lists or cancels ongoing partition reassignments.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::BoxFuture;
use keld_client::Admin;
use keld_types::{BrokerId, ErrorCode, TopicPartition};
use serde::Serialize;

use super::state_snapshot::sizes;
use crate::command_error::Failure;
use crate::kafka_error_messages::kafka_message;
use crate::replication_throttle::{self, LeftoverThrottles};
use crate::shared_reports::Done;
pub use crate::standing_throttles::SAVED as SAVED_THROTTLES;
use crate::standing_throttles::StandingThrottles;
use crate::text_formatting::plural;

/// The message for a cluster without ongoing reassignments.
pub const NONE_IN_PROGRESS: &str = "no reassignments are in progress";

/// The progress of one partition's reassignment.
#[derive(Clone, Debug, Serialize)]
pub struct ReassignmentProgress {
    partition: String,
    adding: Vec<i32>,
    removing: Vec<i32>,
    /// The size in bytes of the largest replica of the partition that is being reassigned.
    bytes: u64,
    /// The percentage of the partition's data that its new replicas have copied. `None` if there is
    /// nothing to copy.
    copied_percent: Option<u64>,
}

/// Lists the ongoing reassignments.
pub async fn list(admin: &Admin) -> Result<Vec<ReassignmentProgress>, Failure> {
    let moving = admin.list_reassignments(None).await?;
    let partitions: Vec<TopicPartition> = moving.keys().cloned().collect();
    // Skip the log directory query if nothing is being reassigned.
    let directories = match partitions.is_empty() {
        true => BTreeMap::new(),
        false => admin.describe_log_dirs(&[], Some(&partitions)).await?,
    };
    let sizes = sizes(directories.iter().map(|(id, found)| (*id, found)));
    let ids = |ids: &[BrokerId]| ids.iter().map(|id| id.get()).collect();
    let progress = moving.iter().map(|(partition, change)| {
        let (bytes, copied_percent) = copied(&sizes, partition, &change.adding);
        let (adding, removing) = (ids(&change.adding), ids(&change.removing));
        ReassignmentProgress {
            partition: partition.to_string(),
            adding,
            removing,
            bytes,
            copied_percent,
        }
    });
    Ok(progress.collect())
}

/// Cancels the reassignments of the partitions named as `TOPIC-PARTITION`, or all if none is named.
/// The original replicas remain and the partial copies are deleted.
pub async fn cancel(admin: &Admin, wanted: &[String]) -> Result<Done, Failure> {
    let moving = admin.list_reassignments(None).await?;
    if moving.is_empty() && clear_leftovers(admin, wanted).await? {
        // An interrupted run may have cancelled the reassignments and left their throttles.
        return Ok(Done::new(format!("{NONE_IN_PROGRESS}; removed the throttles that were left")));
    }

    if let Some(other) =
        wanted.iter().find(|name| !moving.keys().any(|it| it.to_string() == **name))
    {
        return Err(Failure::failed(format!("{other} is not being reassigned"))
            .with_hint("`keld cluster moves` lists the reassignments as TOPIC-PARTITION"));
    }
    let is_wanted =
        |partition: &&TopicPartition| wanted.is_empty() || wanted.contains(&partition.to_string());
    let ended: BTreeMap<_, _> =
        moving.keys().filter(is_wanted).map(|partition| (partition.clone(), None)).collect();
    if ended.is_empty() {
        return Ok(Done::new(NONE_IN_PROGRESS));
    }
    for (partition, answer) in admin.alter_reassignments(&ended).await? {
        match answer {
            // The reassignment completed in the meantime.
            Err(error) if error.code == ErrorCode::NO_REASSIGNMENT_IN_PROGRESS => {}
            answer => answer.map_err(|error| {
                Failure::failed(format!("{partition}: {}", kafka_message(&error)))
            })?,
        }
    }
    if admin.list_reassignments(None).await?.is_empty() {
        clear_throttles(admin).await?;
    }
    Ok(Done::new(format!("cancelled {}", plural(ended.len(), "reassignment"))))
}

/// Restores the throttles that an interrupted command has saved, unless reassignments are in progress.
pub fn restore_throttles(admin: &Admin) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(async move {
        if StandingThrottles::are_saved(admin).await?
            && admin.list_reassignments(None).await?.is_empty()
        {
            clear_throttles(admin).await?;
        }
        Ok(())
    })
}

/// Removes the throttles of reassignments, if a topic has one.
async fn clear_throttles(admin: &Admin) -> Result<(), Failure> {
    let topics = replication_throttle::throttled_topics(admin).await?;
    if topics.is_empty() && !StandingThrottles::are_saved(admin).await? {
        return Ok(());
    }

    let live = live_brokers(admin).await?;
    StandingThrottles::read(admin, &live).await?.restore(admin, &live, &topics).await
}

/// Removes the throttles of ended reassignments, unless the topic of a partition in `named` has
/// none. Returns whether it removed any.
async fn clear_leftovers(admin: &Admin, named: &[String]) -> Result<bool, Failure> {
    if named.is_empty() && StandingThrottles::are_saved(admin).await? {
        return clear_throttles(admin).await.map(|()| true);
    }

    let leftovers = LeftoverThrottles::find(admin).await?;
    let has_leftover = |partition: &String| {
        let topic = partition.rsplit_once('-').map(|(topic, _)| topic);
        leftovers.topics.iter().any(|it| Some(it.as_str()) == topic)
    };
    if leftovers.topics.is_empty() || !named.iter().all(has_leftover) {
        return Ok(false);
    }

    if StandingThrottles::are_saved(admin).await? {
        clear_throttles(admin).await?;
    } else {
        leftovers.clear(admin, &live_brokers(admin).await?).await?;
    }
    Ok(true)
}

async fn live_brokers(admin: &Admin) -> Result<BTreeSet<BrokerId>, Failure> {
    let cluster = admin.describe_cluster(false).await?;
    Ok(cluster.brokers.iter().map(|broker| BrokerId::new(broker.broker_id)).collect())
}

/// Returns the progress of one partition's reassignment: the size in bytes of its largest replica,
/// and the percentage of that size that the new replicas have copied. The percentage is `None` if
/// there is nothing to copy.
fn copied(
    sizes: &BTreeMap<(TopicPartition, BrokerId), u64>,
    partition: &TopicPartition,
    adding: &[BrokerId],
) -> (u64, Option<u64>) {
    let of = |id: &BrokerId| sizes.get(&(partition.clone(), *id)).copied().unwrap_or_default();
    let from = sizes.range((partition.clone(), BrokerId::new(0))..);
    let all = from.take_while(|((name, _), _)| name == partition).map(|(_, size)| *size);
    let bytes = all.max().unwrap_or_default();
    let wanted = bytes.saturating_mul(adding.len() as u64);
    let there: u64 = adding.iter().map(of).sum();
    (bytes, there.saturating_mul(100).checked_div(wanted).map(|percent| percent.min(100)))
}

#[cfg(test)]
mod tests {
    use keld_types::{PartitionIndex, TopicName};

    use super::*;

    #[test]
    fn progress_is_relative_to_the_largest_replica() {
        let partition = TopicPartition::new(TopicName::new("t"), PartitionIndex::new(0));
        let id = BrokerId::new;
        let sizes = [(1, 1_000), (3, 250), (4, 1_000)];
        let mut sizes =
            BTreeMap::from(sizes.map(|(broker, size)| ((partition.clone(), id(broker)), size)));
        for other in ["s", "u"] {
            let other = TopicPartition::new(TopicName::new(other), PartitionIndex::new(0));
            sizes.insert((other, id(1)), 5_000);
        }
        assert_eq!(copied(&sizes, &partition, &[id(3)]), (1_000, Some(25)));
        assert_eq!(copied(&sizes, &partition, &[id(3), id(4)]), (1_000, Some(62)));
        assert_eq!(copied(&sizes, &partition, &[]), (1_000, None));
        assert_eq!(copied(&BTreeMap::new(), &partition, &[id(3)]), (0, None));
    }
}
