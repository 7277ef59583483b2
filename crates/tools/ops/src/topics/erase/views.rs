//! Names and cleans the SQL views that an erased topic has fed, at any depth.
//!
//! A view's state has no trace of the offsets that it came from. So a server rebuilds the view, and
//! this module then purges the old internal topics and erases the replaced rows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_client::{Admin, SharedLog};
use keld_definitions::sql::is_internal_topic_of;
use keld_record::Record;
use keld_types::{Offset, PartitionIndex, TopicName, TopicPartition};
use serde_json::Value;

use super::confirmation::Brokers;
use super::plan::bounds;
use super::{EraseOptions, ErasePlan, EraseReport, Selection, Walk};
use crate::cluster::health::views::visible_views;
use crate::command_error::{Failure, Outcome};
use crate::polling::Polling;
use crate::progress_reporter::Monitor;
use crate::sql_definitions::{change_view, inputs, read_views};
use crate::topics::copy::resource;
use crate::topics::deleted;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long a view may be failed or without a server before its rebuild is no longer awaited.
const STOPPED_TIMEOUT: Duration = Duration::from_secs(15);

const FETCH_BYTES_MAX: i32 = 8 << 20;

/// The views that an erasure cleans.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ViewCleaning {
    /// The materialized views that lose nothing else.
    Safe,
    /// Also streams, and views that have counted records which are gone.
    All,
}

/// For each partition of a view's topic, an end offset and the offsets of the current rows below it.
#[derive(Debug, Default)]
pub struct CurrentRows(BTreeMap<PartitionIndex, (Offset, BTreeSet<Offset>)>);

/// The part of an erasure that concerns views.
#[derive(Debug)]
pub(super) struct ViewErasure<'a> {
    pub(super) admin: &'a Admin,
    pub(super) options: EraseOptions,
    pub(super) cleaning: ViewCleaning,
    /// The IDs of the copies that the user has dealt with.
    pub(super) confirmed: &'a [String],
}

/// Why a view is not cleaned.
struct Obstacle {
    reason: String,
    next: String,
}

impl CurrentRows {
    pub(super) fn has_replaced(&self, partition: PartitionIndex, offset: Offset) -> bool {
        self.0.get(&partition).is_some_and(|(end, rows)| offset < *end && !rows.contains(&offset))
    }

    async fn read(admin: &Admin, topic: &TopicName) -> Result<Self, Failure> {
        let mut partitions = BTreeMap::new();
        for (index, (start, end)) in bounds(admin, topic).await? {
            let index = PartitionIndex::new(index);
            let partition = TopicPartition::new(topic.clone(), index);
            let log = SharedLog::sharing(admin.client(), partition, FETCH_BYTES_MAX);

            let mut newest = BTreeMap::new();
            let mut next = Offset::new(start);
            let mut polling = Polling::growing(admin, POLL_INTERVAL).within(STOPPED_TIMEOUT);
            while next.get() < end {
                let fetched = log.stored_batches(next).await?;
                for batch in fetched.batches.iter().filter(|it| !it.header().is_control()) {
                    let records: Result<Vec<Record>, _> =
                        batch.records().and_then(Iterator::collect);
                    for record in records.map_err(|error| Failure::failed(error.to_string()))? {
                        newest.insert(record.key.map(|key| key.to_vec()), record.offset);
                    }
                }
                if fetched.next > next {
                    next = fetched.next;
                    polling = polling.within(STOPPED_TIMEOUT);
                } else if !polling.wait().await {
                    return Err(Failure::failed(format!("{topic} has an open transaction")));
                }
            }
            partitions.insert(index, (next, newest.into_values().collect()));
        }
        Ok(Self(partitions))
    }
}

fn input_topics(view: &Value) -> Vec<&str> {
    inputs(view).into_iter().filter_map(|input| input["topic"].as_str()).collect()
}

impl ViewErasure<'_> {
    /// Adds the views that `walk` has reached to `report`, and cleans them if it was executed.
    pub(super) async fn add_to(
        &self,
        report: &mut EraseReport,
        walk: &Walk<'_>,
        monitor: &mut dyn Monitor,
    ) {
        let mut views = match read_views(self.admin).await {
            Ok(views) => views,
            // The walk has reported the views that this user may not see.
            Err(error) if error.is_topic_denied() && walk.views.is_empty() => return,
            Err(error) => {
                let description = format!("the SQL views are unknown: {error}");
                let next = "run the command as a user who may read them";
                return report.remaining_copies.unsearched("flow", description, next);
            }
        };

        // A rebuild would only bring the rows back from the inputs.
        if let Some(own) = views.remove(&report.topic) {
            let topics = input_topics(&own).join(", ");
            report.remaining_copies.found(
                format!("view:{}", report.topic),
                format!("the state and the inputs of SQL view {}", report.topic),
                format!("erase the records in {topics}, which also rebuilds the view"),
            );
        }

        views.retain(|name, _| walk.views.contains(name));
        let mut unclean = BTreeSet::new();
        while let Some((name, view)) = take_next(&mut views) {
            let result = match self.obstacle(&view, &unclean, report).await {
                Ok(None) if report.executed => {
                    let cleaned = self.clean((name.as_str(), &view), report, monitor);
                    Box::pin(cleaned).await.map(|()| None)
                }
                other => other,
            };
            let obstacle = result.unwrap_or_else(|failure| {
                let next = "run the command again with --clean-views while a SQL server is running";
                Some(Obstacle { reason: failure.message().to_owned(), next: next.to_owned() })
            });

            let Some(Obstacle { reason, next }) = obstacle else {
                let verb = if report.executed { "was" } else { "would be" };
                let note =
                    format!("SQL view {name} {verb} rebuilt, and its old rows and state erased");
                report.notes.push(note);
                continue;
            };
            let id = format!("view:{name}");
            unclean.extend((!self.confirmed.contains(&id)).then(|| name.clone()));
            let description = format!("SQL view {name} and its state: {reason}");
            report.remaining_copies.found(id, description, next);
        }
    }

    /// `unclean` are the views that still have the records.
    async fn obstacle(
        &self,
        view: &Value,
        unclean: &BTreeSet<String>,
        report: &EraseReport,
    ) -> Result<Option<Obstacle>, Failure> {
        if self.cleaning != ViewCleaning::All
            && let Some(effect) = rebuild_effect(self.admin, view).await?
        {
            return Ok(Some(Obstacle {
                reason: format!("--clean-views=all rebuilds it, but {effect}"),
                next: "run the command again with --clean-views=all".to_owned(),
            }));
        }

        let reason = match input_topics(view).into_iter().find(|it| unclean.contains(*it)) {
            Some(input) => format!("its input {input} still has the records"),
            None if report.outstanding.is_empty() => return Ok(None),
            None => "the erasure before it is not complete".to_owned(),
        };
        let next = "erase its inputs, and run the command again with --clean-views".to_owned();
        Ok(Some(Obstacle { reason, next }))
    }

    async fn clean(
        &self,
        (name, view): (&str, &Value),
        report: &mut EraseReport,
        monitor: &mut dyn Monitor,
    ) -> Outcome {
        let admin = self.admin;
        monitor.note(&format!("rebuilding SQL view {name}"));
        // A rebuild that had begun before may have read the erased records.
        await_rebuilt(admin, name).await?;
        let reason = format!("records of {} were erased", report.topic);
        change_view(admin, name, |view| view["rebuild"] = reason.into()).await?;
        await_rebuilt(admin, name).await?;

        let topic = TopicName::new(name);
        // A stream's old rows are below its start offsets, which every erasure removes.
        let mut current = CurrentRows::default();
        if view["is_materialized"] == true {
            current = CurrentRows::read(admin, &topic).await?;
        }
        let replaced = Selection::ReplacedRows(current);
        let plan = Box::pin(ErasePlan::new(admin, &topic, &replaced, monitor)).await?;
        let options = EraseOptions { purges_deleted: false, ..self.options };
        let erased = Box::pin(plan.execute(admin, options, monitor)).await?;
        erased.check_outstanding()?;
        report.remaining_copies.merge(erased.remaining_copies);

        for kept in deleted::list(admin).await?.report {
            if is_internal_topic_of(&kept.topic, name) {
                deleted::purge_ids(admin, vec![kept.id], Vec::new()).await?;
            }
        }
        Ok(())
    }
}

/// The side effect of a rebuild of `view`, besides computing its rows again.
pub(crate) async fn rebuild_effect(admin: &Admin, view: &Value) -> Result<Option<String>, Failure> {
    if view["is_materialized"] != true {
        return Ok(Some("the stream's consumers then get all its rows again".to_owned()));
    }
    for input in inputs(view) {
        let topic = input["topic"].as_str().unwrap_or_default();
        if input["rows"] == "view" || !view["refresh_ms"].is_null() {
            continue;
        }

        let starts: i64 =
            bounds(admin, &TopicName::new(topic)).await?.values().map(|it| it.0).sum();
        let is_compacted = input["rows"] == "records" && is_compacted(admin, topic).await?;
        if is_compacted || starts > view["input_starts"][topic].as_i64().unwrap_or(0) {
            return Ok(Some(format!("it then loses the older records that {topic} no longer has")));
        }
    }
    Ok(None)
}

async fn is_compacted(admin: &Admin, topic: &str) -> Result<bool, Failure> {
    let topic = TopicName::new(topic);
    let entries = admin.describe_config(&[resource(&topic)], "cleanup.policy").await?;
    match entries.into_values().find_map(|entry| entry.value) {
        Some(policy) => Ok(policy.contains("compact")),
        // The permissions to erase do not include those to describe configs.
        None => Ok(Brokers::ask(admin, &topic, &BTreeSet::new()).await?.topic.is_compacted),
    }
}

/// Waits until the view `name` is neither being rebuilt nor replaced.
pub(crate) async fn await_rebuilt(admin: &Admin, name: &str) -> Outcome {
    let mut polling = Polling::growing(admin, POLL_INTERVAL).within(STOPPED_TIMEOUT);
    loop {
        let views = visible_views(admin).await?;
        let mut views = views.ok_or_else(|| Failure::failed("this user may not read its state"))?;
        let Some((view, problem)) = views.remove(name) else { return Ok(()) };
        if view.rebuild.is_none() && !view.has_replacement() {
            return Ok(());
        }

        if view.rebuild.is_some() && view.has_working_server {
            polling = polling.within(STOPPED_TIMEOUT);
        }
        if !polling.wait().await {
            let cause = problem.map_or_else(|| "it is being replaced".to_owned(), |it| it.what);
            return Err(Failure::failed(format!("it has not been rebuilt yet: {cause}")));
        }
    }
}

/// Removes a view that reads none of the others.
fn take_next(views: &mut BTreeMap<String, Value>) -> Option<(String, Value)> {
    let is_ready = |view: &Value| input_topics(view).iter().all(|it| !views.contains_key(*it));
    let next = views.iter().find(|(_, view)| is_ready(view)).or(views.first_key_value())?.0.clone();
    views.remove_entry(&next)
}
