//! Waits until readers can see every record that a topic's leaders have.
//!
//! An interrupted copy or load leaves records above the high watermark, most of all those with
//! `acks=1`. A second run that continued at the high watermark would write them again.

use std::time::Duration;

use keld_client::{Admin, OffsetSpec};
use keld_types::{IsolationLevel, TopicName, TopicPartition};

use crate::command_error::{Failure, Outcome};
use crate::polling::Polling;
use crate::progress_reporter::Monitor;
use crate::text_formatting::grouped_plural;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Twice the default of `replica.lag.time.max.ms`, after which a leader stops waiting for a follower.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns once the high watermarks of `topic` have reached the log ends that it has now.
pub(crate) async fn await_replication(
    admin: &Admin,
    topic: &TopicName,
    monitor: &mut dyn Monitor,
) -> Outcome {
    let described = admin.client().topic(topic, false).await?;
    let partitions = described.partitions.iter();
    let partitions = partitions.map(|it| TopicPartition::new(topic.clone(), it.index));
    let log_ends = admin.log_end_offsets(partitions).await?;
    let latest = log_ends.keys().map(|it| (it.clone(), OffsetSpec::Latest)).collect();

    let polling = Polling::every(admin, POLL_INTERVAL).within(REPLICATION_TIMEOUT);
    let mut is_first = true;
    loop {
        let watermarks = admin.list_offsets(&latest, IsolationLevel::ReadUncommitted).await?;
        let mut pending = 0;
        for (end, watermark) in log_ends.values().zip(watermarks.into_values()) {
            pending += (end.clone()?.offset.get() - watermark?.offset.get()).max(0).unsigned_abs();
        }
        if pending == 0 {
            return Ok(());
        }

        let records = grouped_plural(pending, "record");
        if std::mem::take(&mut is_first) {
            monitor.note(&format!("note: waiting for the replication of {records} in {topic}"));
        }
        if !polling.wait().await {
            return Err(Failure::failed(format!("topic {topic} has not replicated {records}"))
                .with_hint("see `keld cluster health`, then run the command again"));
        }
    }
}
