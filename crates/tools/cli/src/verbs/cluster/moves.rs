//! `keld cluster moves`: shows or cancels ongoing partition reassignments.

use std::collections::BTreeMap;

use keld_client::{Admin, Reassignment};
use keld_types::{BrokerId, ErrorCode, TopicPartition};
use serde_json::{Value, json};

use super::survey::sizes;
use crate::verbs::Shown;
use keld_ops::failure::{Failure, Outcome};
use keld_ops::shared::words;
use keld_ops::throttle;
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows};

pub(super) async fn run(console: &mut Terminal, admin: &Admin, form: Form) -> Outcome {
    let moving = admin.list_reassignments(None).await?;
    let partitions: Vec<TopicPartition> = moving.keys().cloned().collect();
    // Skip the log directory query if nothing is being reassigned.
    let directories = match partitions.is_empty() {
        true => BTreeMap::new(),
        false => admin.describe_log_dirs(&[], Some(&partitions)).await?,
    };
    let sizes = sizes(directories.iter().map(|(id, found)| (*id, found)));
    let rows = rows(&moving, &sizes);
    if rows.is_empty() && form == Form::Table {
        console.line("nothing is being moved");
        return Ok(());
    }
    rows.print(console, form);
    Ok(())
}

/// Cancels reassignments. The original replicas remain and the partial copies are deleted.
pub(super) async fn cancel(
    console: &mut Terminal,
    admin: &Admin,
    wanted: &[String],
    shown: &Shown,
) -> Outcome {
    let moving = admin.list_reassignments(None).await?;
    if let Some(other) =
        wanted.iter().find(|name| !moving.keys().any(|it| it.to_string() == **name))
    {
        return Err(Failure::failed(format!("{other} is not being moved"))
            .with_hint("`keld cluster moves` shows what is, as TOPIC-PARTITION"));
    }
    let is_wanted =
        |partition: &&TopicPartition| wanted.is_empty() || wanted.contains(&partition.to_string());
    let ended: BTreeMap<_, _> =
        moving.keys().filter(is_wanted).map(|partition| (partition.clone(), None)).collect();
    if ended.is_empty() {
        shown.done(console, "nothing is being moved");
        return Ok(());
    }
    for (partition, answer) in admin.alter_reassignments(&ended).await? {
        match answer {
            // The reassignment completed in the meantime.
            Err(error) if error.code == ErrorCode::NO_REASSIGNMENT_IN_PROGRESS => {}
            answer => answer
                .map_err(|error| Failure::failed(format!("{partition}: {}", words(&error))))?,
        }
    }
    if admin.list_reassignments(None).await?.is_empty() {
        // Clear throttles left by an interrupted run.
        let topics = throttle::throttled_topics(admin).await?;
        if !topics.is_empty() {
            let cluster = admin.describe_cluster(false).await?;
            let living = cluster.brokers.iter().map(|broker| BrokerId::new(broker.broker_id));
            throttle::clear_brokers(admin, &living.collect()).await?;
            throttle::clear_topics(admin, &topics).await?;
        }
    }
    let text = match ended.len() {
        1 => "1 partition stays where it was".to_owned(),
        count => format!("{count} partitions stay where they were"),
    };
    shown.done(console, &text);
    Ok(())
}

fn rows(
    moving: &BTreeMap<TopicPartition, Reassignment>,
    sizes: &BTreeMap<(TopicPartition, BrokerId), u64>,
) -> Rows {
    let mut rows = Rows::new(&["partition", "adding", "removing", "bytes", "copied_percent"]);
    for (partition, change) in moving {
        let ids = |ids: &[BrokerId]| -> Value { ids.iter().map(|id| id.get()).collect() };
        let (bytes, copied) = copied(sizes, partition, &change.adding);
        rows.push(vec![
            json!(partition.to_string()),
            ids(&change.adding),
            ids(&change.removing),
            json!(bytes),
            json!(copied),
        ]);
    }
    rows
}

/// The size of the largest replica, and the percentage of it that the new replicas have. The
/// percentage is `None` if there is nothing to copy.
fn copied(
    sizes: &BTreeMap<(TopicPartition, BrokerId), u64>,
    partition: &TopicPartition,
    adding: &[BrokerId],
) -> (u64, Option<u64>) {
    let of = |id: &BrokerId| sizes.get(&(partition.clone(), *id)).copied().unwrap_or_default();
    let all = sizes.iter().filter(|((name, _), _)| name == partition).map(|(_, size)| *size);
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
    fn new_replicas_are_held_against_the_largest() {
        let partition = TopicPartition::new(TopicName::new("t"), PartitionIndex::new(0));
        let id = BrokerId::new;
        let sizes = [(1, 1_000), (3, 250), (4, 1_000)];
        let sizes = sizes.map(|(broker, size)| ((partition.clone(), id(broker)), size)).into();
        assert_eq!(copied(&sizes, &partition, &[id(3)]), (1_000, Some(25)));
        assert_eq!(copied(&sizes, &partition, &[id(3), id(4)]), (1_000, Some(62)));
        assert_eq!(copied(&sizes, &partition, &[]), (1_000, None));
        assert_eq!(copied(&BTreeMap::new(), &partition, &[id(3)]), (0, None));
    }
}
