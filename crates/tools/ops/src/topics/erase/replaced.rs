//! Erases the earlier output of a replay from one topic (`docs/design/replay.md`).

use std::collections::BTreeSet;
use std::time::Duration;

use keld_client::Admin;
use keld_connect::LetterOrigin;
use keld_diagnostics::ErasureStatus;
use keld_pipes::replay::ReplayScope;
use keld_record::Record;
use keld_types::{PartitionIndex, TopicName};

use super::confirmation::Brokers;
use super::{EraseOptions, ErasePlan, Selection};
use crate::command_error::{Failure, Outcome};
use crate::progress_reporter::Monitor;

/// How long to wait for a broker that makes no progress.
const BROKER_TIMEOUT: Duration = Duration::from_secs(120);

/// The records of one topic that a replay has replaced.
#[derive(Debug)]
pub struct ReplacedRecords {
    pub(crate) scope: ReplayScope,
    pub(crate) topic: TopicName,
    /// The pipe whose dead letters they are. Those have the time of their failure as their
    /// timestamp.
    pub(crate) letters_of: Option<String>,
}

/// The brokers' view of `topic`. Fails if the user may not erase its records.
pub(crate) async fn erasure_status(admin: &Admin, topic: &str) -> Result<ErasureStatus, Failure> {
    Ok(Brokers::ask(admin, &TopicName::new(topic), &BTreeSet::new()).await?.topic)
}

impl ReplacedRecords {
    pub(super) fn has(&self, partition: PartitionIndex, record: &Record) -> bool {
        let Self { scope, topic, letters_of } = self;
        let (partition, offset) = (partition.get(), record.offset.get());
        let Some(pipe) = letters_of else {
            return scope.covers(topic.as_str(), (partition, offset), record.timestamp);
        };

        let cut = scope.offsets.get(topic.as_str()).and_then(|it| it.get(&partition));
        let is_replayed = |origin: LetterOrigin<'_>| {
            let input = origin.position.zip(origin.timestamp_ms);
            origin.pipe == pipe && input.is_some_and(|(at, ms)| scope.covers(origin.topic, at, ms))
        };
        cut.is_some_and(|it| offset < it.end) && LetterOrigin::of(record).is_some_and(is_replayed)
    }

    /// Erases them in their own topic only, and waits for the brokers' confirmations.
    pub(crate) async fn erase(self, admin: &Admin, monitor: &mut dyn Monitor) -> Outcome {
        let topic = self.topic.clone();
        let selection = Selection::Replayed(self);
        let plan = Box::pin(ErasePlan::new(admin, &topic, &selection, monitor)).await?;
        if plan.report().records == 0 && !plan.has_pending_erasure() {
            return plan.report().check_outstanding();
        }

        let options = EraseOptions {
            purges_deleted: false,
            allows_unread_deletes: false,
            timeout: BROKER_TIMEOUT,
        };
        Box::pin(plan.execute(admin, options, monitor)).await?.check_outstanding()
    }
}
