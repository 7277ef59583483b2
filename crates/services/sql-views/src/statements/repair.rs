//! The repairs that a server makes unasked. None loses a total or repeats a stream's rows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use keld_client::{ClientError, GroupId, GroupOffset, LeaderEpoch, Offset, TopicPartition};
use keld_sql_engine::definitions::View;
use keld_sql_engine::table::TableSpec;
use keld_sql_engine::{
    ErrorKind, OffsetRange, Result, Retyping, Session, SqlError, StatementContext,
};
use keld_transport::timer;

use super::replace::materialized;
use super::stored::Stored;
use super::{consumed_inputs, rebuild, widening};
use crate::claim;
use crate::lineage::{self, Lineage, rebuild_statement};

/// `keld topic undelete` restores the offsets after the topic, once the view has left its group.
const OFFSETS_POLLS_MAX: u32 = 80;
const OFFSETS_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The reason why a view cannot run as it is defined.
#[derive(Clone, Debug)]
pub(crate) enum Repair {
    /// `View::rebuild` is set, or a correction is being published.
    Requested,
    /// Its topics have been undeleted or restored.
    NewTopicIds,
    /// Its state cannot be continued, for this cause.
    LostState(String),
    /// A record needs the wider types of this table.
    WiderColumns { cause: String, table: Arc<TableSpec> },
}

/// Repairs the view `name`, unless another server has replaced its `application` first.
pub(crate) async fn repair(
    session: &mut Session,
    context: &Arc<StatementContext>,
    (name, application): (&str, &str),
    repair: Repair,
) -> Result<()> {
    let work = async {
        let mut current = Stored::read(context, name).await?;
        if current.view.application != application || current.view.paused_by.is_some() {
            return Ok(());
        }

        if current.view.is_publishing_correction() && current.view.rebuild.is_none() {
            return Box::pin(materialized::finish_publication(session, context, &mut current))
                .await;
        }

        let stored = current.clone();
        let cause = match (&stored.view.rebuild, repair) {
            (Some(reason), _) => Some(format!("the view must be rebuilt, because {reason}")),
            (None, Repair::Requested) => None,
            (None, Repair::LostState(cause)) => Some(cause),
            (None, Repair::WiderColumns { cause, table }) => {
                let widened =
                    Box::pin(widening::widen(session, context, &mut current, &table)).await;
                let keeps_state = widened.map_err(|error| {
                    error.kind.error(format!(
                        "{cause}, and the view cannot have a wider type: {}. Declare the table, \
                         and run CREATE OR REPLACE",
                        error.message.lines().next().unwrap_or_default().trim_end_matches('.')
                    ))
                })?;
                (!keeps_state).then_some(cause)
            }
            (None, Repair::NewTopicIds) => adopt_topics(context, &mut current).await?,
        };
        let Some(cause) = cause else {
            stored.check_unchanged(context).await?;
            return if current.view == stored.view { Ok(()) } else { current.write(context).await };
        };

        let rebuilt = Box::pin(rebuild_unasked(session, context, &stored, current, &cause)).await;
        rebuilt.map_err(|error| {
            // A query that is no longer valid cannot be rebuilt either.
            let remedy = match error.kind {
                ErrorKind::Invalid => "Change the query with CREATE OR REPLACE".to_owned(),
                _ => format!("Run {}, or change the query", rebuild_statement(name, &stored.view)),
            };
            error.kind.error(format!(
                "{cause}. It is not rebuilt automatically: {}. {remedy}",
                error.message.lines().next().unwrap_or_default().trim_end_matches('.')
            ))
        })
    };
    claim::exclusively(context, name, Box::pin(work)).await
}

/// `current` is `stored` with the current topic IDs.
async fn rebuild_unasked(
    session: &mut Session,
    context: &Arc<StatementContext>,
    stored: &Stored,
    mut current: Stored,
    cause: &str,
) -> Result<()> {
    let is_requested = current.view.rebuild.is_some();
    if is_requested {
        rebuild::check_requester(context, &current).await?;
    } else if let Some(obstacle) = obstacle(context, &current.view).await? {
        return Err(ErrorKind::Data.error(obstacle));
    }
    let is_widened = current.view.tables != stored.view.tables;
    let mut draft = rebuild::draft(session, context, &mut current, Retyping::KnownColumns).await?;
    draft.may_change_columns = widening::are_wider(&current.columns, &draft.columns);
    if is_widened {
        widening::set_columns(context, &mut current, draft.columns.clone()).await?;
    }
    let changed_columns = |_: SqlError| ErrorKind::Data.error("its own columns would change");
    current.check_readable(&draft).map_err(changed_columns)?;

    if !is_requested {
        stored.check_unchanged(context).await?;
        current.view.rebuild = Some(cause.to_owned());
        current.write(context).await?;
    }
    tracing::info!(view = current.name, cause, "rebuilding a view");
    rebuild::run(session, context, current, draft).await
}

/// Why only the user can decide to rebuild `view`.
pub(super) async fn obstacle(context: &StatementContext, view: &View) -> Result<Option<String>> {
    if !view.is_materialized {
        return Ok(Some("a stream would write its rows a second time".to_owned()));
    }
    if view.is_being_replaced() {
        return Ok(Some("CREATE OR REPLACE has not finished".to_owned()));
    }
    crate::complete_inputs::incomplete_input(context, view).await
}

/// Gives `current` the new IDs of its topics. Returns a cause if it should be rebuilt as well.
async fn adopt_topics(context: &StatementContext, current: &mut Stored) -> Result<Option<String>> {
    let Stored { name, view, .. } = current;
    let mut restored = None;
    let mut without_offsets = None;
    let successors = lineage::successors(context, name, view).await?;
    for (topic, (id, lineage)) in successors {
        view.topic_ids.insert(topic.clone(), id.to_string());
        let is_consumed = consumed_inputs(view).contains(topic.as_str());
        if lineage == Lineage::Mirrored {
            // The view has its offsets, unless it had committed none.
            continue;
        }
        if lineage != Lineage::Undeleted && (is_consumed || topic == *name) {
            restored = Some(format!(
                "topic {topic} was restored from a backup, or failed over without a cut"
            ));
        }
        if is_consumed && lineage == Lineage::Emptied {
            view.input_starts.insert(topic.clone(), -1);
            start_at_oldest(context, view, &topic).await?;
        } else if is_consumed && !await_offsets(context, view, &topic, lineage).await? {
            without_offsets = Some(format!("topic {topic} came back without the view's offsets"));
        }
    }

    if without_offsets.is_some() || restored.is_none() {
        return Ok(without_offsets);
    }
    if obstacle(context, view).await?.is_none() {
        return Ok(restored);
    }
    // The state is all that is left of the records that the inputs have lost, so the user decides.
    view.is_restored = true;
    Ok(None)
}

/// The partitions of `topic` for which the view has no offset, and whether it has one for any.
async fn uncommitted(
    context: &StatementContext,
    view: &View,
    topic: &str,
) -> Result<(Vec<OffsetRange>, bool)> {
    let mut ranges = context.offsets_now(topic).await?.ranges;
    let partitions: Vec<TopicPartition> = ranges.iter().map(|it| it.partition.clone()).collect();
    let group = GroupId::new(view.application.as_str());
    let committed = context.admin().list_group_offsets(&group, Some(&partitions)).await?;
    ranges.retain(|range| !committed.contains_key(&range.partition));
    Ok((ranges, !committed.is_empty()))
}

/// Returns whether the view has its offsets in `topic` back, or needs none.
async fn await_offsets(
    context: &StatementContext,
    view: &View,
    topic: &str,
    lineage: Lineage,
) -> Result<bool> {
    let polls = if lineage == Lineage::Undeleted { OFFSETS_POLLS_MAX } else { 1 };
    for _ in 0..polls {
        let (ranges, has_offsets) = uncommitted(context, view, topic).await?;
        if has_offsets || ranges.iter().all(|range| range.offsets() == 0) {
            return Ok(true);
        }
        timer::sleep(&*context.client().env().clock, OFFSETS_POLL_INTERVAL).await;
    }
    Ok(false)
}

/// All records of an emptied topic are new, but a missing offset would look like an expired one.
async fn start_at_oldest(context: &StatementContext, view: &View, topic: &str) -> Result<()> {
    let mut offsets = BTreeMap::new();
    for range in uncommitted(context, view, topic).await?.0 {
        let offset = Offset::new(range.start);
        let start =
            GroupOffset { offset, leader_epoch: LeaderEpoch::NONE, metadata: String::new() };
        offsets.insert(range.partition, start);
    }
    if offsets.is_empty() {
        return Ok(());
    }

    let group = GroupId::new(view.application.as_str());
    for (partition, result) in context.admin().alter_group_offsets(&group, &offsets).await? {
        let what = format!("setting the offset of group {group} in {partition}");
        result.map_err(|error| ClientError::Api { what, error })?;
    }
    Ok(())
}
