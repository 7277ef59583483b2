//! `keld group explain`: diagnoses why a group is not making progress and suggests the next
//! command.
//!
//! [`gather`] takes two samples and queries open transactions. [`diagnose`] evaluates them without any
//! I/O.
//!
//! | observation | finding |
//! |---|---|
//! | a rebalance is waiting for members | `rebalancing`, with the members |
//! | the group has no members | `nobody` |
//! | the only unread records are above the last stable offset | `transaction`, with its producer |
//! | the committed offset is below the log start offset | `deleted` |
//! | a partition is stuck, but its consumer advances on others or was replaced | `record` |
//! | all partitions of one member are stuck, those of others are not | `member` |
//! | no offset advances | `standing` |
//! | one of several partitions has most of the writes and of the lag | `hot-partition` |
//! | the produce rate exceeds the consume rate | `slow` |

mod diagnose;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use keld_client::{Admin, TransactionFilter};
use keld_types::{GroupId, IsolationLevel, ProducerId, TopicPartition, TransactionalId};
use serde_json::json;

use super::describe::Measure;
use super::progress::{Progress, Unread, look_again};
use keld_ops::failure::{Failure, Outcome};
use keld_ops::hanging;
use keld_ops::shared::words;
use keld_terminal::console::Terminal;
use keld_terminal::output::Form;

/// A cause of lag and its suggested next step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::verbs) struct Finding {
    /// A machine-readable category.
    pub(in crate::verbs) kind: &'static str,
    pub(in crate::verbs) what: String,
    /// The suggested command.
    pub(in crate::verbs) next: String,
    /// The affected partitions.
    pub(in crate::verbs) partitions: Vec<TopicPartition>,
}

/// An open transaction that blocks `read_committed` consumers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::verbs) struct Open {
    /// The transaction's first offset.
    pub(in crate::verbs) start: i64,
    pub(in crate::verbs) producer: ProducerId,
    /// The transactional ID, if a coordinator knows it.
    pub(in crate::verbs) id: Option<TransactionalId>,
    /// The time of the last write, in epoch milliseconds.
    pub(in crate::verbs) last_ms: i64,
    /// Whether the transaction is hanging and must be aborted manually.
    pub(in crate::verbs) hangs: bool,
}

/// The input of the diagnosis.
#[derive(Debug)]
struct Symptoms {
    group: GroupId,
    before: Progress,
    now: Progress,
    /// Unread records under `read_committed` isolation.
    unread: BTreeMap<TopicPartition, Unread>,
    open: BTreeMap<TopicPartition, Open>,
    wall_ms: i64,
}

pub(super) async fn run(
    console: &mut Terminal,
    admin: &Admin,
    group: GroupId,
    measure: &Measure,
    form: Form,
) -> Outcome {
    let (lag, findings) = reasons(admin, group.clone(), measure).await?;
    if form == Form::Json {
        let findings = findings.iter().map(|finding| {
            let partitions: Vec<String> =
                finding.partitions.iter().map(TopicPartition::to_string).collect();
            json!({
                "kind": finding.kind,
                "what": finding.what,
                "next": finding.next,
                "partitions": partitions,
            })
        });
        let findings: Vec<_> = findings.collect();
        let shown = json!({ "group": group.as_str(), "lag": lag, "findings": findings });
        console.json(shown);
        return Ok(());
    }
    if findings.is_empty() {
        console.line(match lag {
            0 => format!("{group} has read everything"),
            _ => format!("{group} gets on; records left: {lag}"),
        });
    }
    for finding in findings {
        console.line(&finding.what);
        console.line(format!("  next: {}", finding.next));
    }
    Ok(())
}

/// Returns a group's total lag and its causes.
pub(in crate::verbs) async fn reasons(
    admin: &Admin,
    group: GroupId,
    measure: &Measure,
) -> Result<(i64, Vec<Finding>), Failure> {
    let symptoms = gather(admin, group, measure).await?;
    Ok((symptoms.now.lag(measure.isolation()), diagnose::judge(&symptoms)))
}

async fn gather(admin: &Admin, group: GroupId, measure: &Measure) -> Result<Symptoms, Failure> {
    let before = Progress::take(admin, &group).await?;
    if let Err(error) = &before.description
        && before.places.is_empty()
    {
        return Err(Failure::failed(format!("group {group}: {}", words(error)))
            .with_hint("see `keld group list`"));
    }
    let first = BTreeMap::from([(group.clone(), before.clone())]);
    let isolation = measure.isolation();
    let later = look_again(admin, &first, isolation, measure.watch()).await?;
    let now = later.into_values().next().ok_or(Failure::Silent)?;
    let unread = now.unread(admin, IsolationLevel::ReadCommitted).await?;
    let held: Vec<TopicPartition> = now
        .places
        .iter()
        .filter(|(_, place)| place.stable.zip(place.end).is_some_and(|(stable, end)| stable < end))
        .map(|(partition, _)| partition.clone())
        .collect();
    let open = if held.is_empty() { BTreeMap::new() } else { open(admin, &held).await? };
    let wall_ms = admin.client().env().clock.wall_ms();
    Ok(Symptoms { group, before, now, unread, open, wall_ms })
}

/// The first open transaction of each partition.
pub(in crate::verbs) async fn open(
    admin: &Admin,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, Open>, Failure> {
    let mut found: BTreeMap<TopicPartition, Open> = BTreeMap::new();
    for (partition, producers) in admin.active_producers(partitions, None).await? {
        let open = producers.into_iter().flatten().filter_map(|producer| {
            Some(Open {
                start: producer.transaction_start?.get(),
                producer: producer.id,
                id: None,
                last_ms: producer.last_timestamp,
                hangs: false,
            })
        });
        if let Some(first) = open.min_by_key(|open| open.start) {
            found.insert(partition, first);
        }
    }
    let producers: BTreeSet<ProducerId> = found.values().map(|open| open.producer).collect();
    if producers.is_empty() {
        return Ok(found);
    }
    let producers = producers.into_iter().collect();
    let filter = TransactionFilter { producers, ..TransactionFilter::default() };
    let names = admin.list_transactions(&filter).await?;
    let hanging = hanging::find(admin, partitions, None, i64::MAX).await?;
    for (partition, open) in &mut found {
        let name = names.iter().find(|listing| listing.producer_id == open.producer);
        open.id = name.map(|listing| listing.id.clone());
        open.hangs = hanging
            .iter()
            .any(|one| one.partition == *partition && one.producer.id == open.producer);
    }
    Ok(found)
}
