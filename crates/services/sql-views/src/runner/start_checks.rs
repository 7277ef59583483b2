//! The checks before a view starts: lost records of its inputs, and outdated rules.

use std::sync::Arc;

use keld_client::GroupId;
use keld_sql_engine::definitions::{Definitions, View};
use keld_sql_engine::statement::Query;
use keld_sql_engine::types::Column;
use keld_sql_engine::{
    Planned, Result, Semantics, Session, StatementContext, keep_zones, lost_rows,
};

use crate::caveat::Caveat;
use crate::compile::is_same_plan;
use crate::statements::{consumed_inputs, unprocessed};

const OLD_RULES: &str = "it keeps the rules of an earlier release, by which its query can put a row on \
    the wrong day or round an amount wrongly: run CREATE OR REPLACE with the same query";

/// Describes the records that the view needs and has yet to read, if an input has lost any.
pub(super) async fn lost_input(
    context: &StatementContext,
    view: &View,
    planned: &Planned,
) -> Result<Option<String>> {
    // The consumer notices a trim only in a partition for which it has an offset.
    let group = GroupId::new(view.application.as_str());
    for table in planned.tables.values() {
        if !table.is_debezium || !consumed_inputs(view).contains(table.topic.as_str()) {
            continue;
        }

        let mut unread = context.offsets_now(&table.topic).await?;
        let partitions: Vec<_> = unread.ranges.iter().map(|it| it.partition.clone()).collect();
        let committed = context.admin().list_group_offsets(&group, Some(&partitions)).await?;
        unread.ranges.retain(|range| !committed.contains_key(&range.partition));
        if (committed.is_empty() || unread.ranges.iter().any(|range| range.start > 0))
            && let Some(cause) = lost_rows::find(context, table, &unread).await?
        {
            return Ok(Some(cause));
        }
    }

    for topic in lost_rows::versioned_topics(planned)? {
        let unread = unprocessed(context, view, &context.offsets_now(topic).await?.ranges).await?;
        if let Some(cause) = lost_rows::lost_versions(context, topic, &unread).await? {
            return Ok(Some(cause));
        }
    }
    Ok(None)
}

/// The defects of a view's plan.
pub(super) struct PlanDefects {
    pub(super) caveats: Vec<Caveat>,
    /// Whether one of them would end with the corrected rules.
    pub(super) has_old_rules: bool,
}

/// Checks the plan with which the view `name` runs its `query`.
pub(super) async fn plan_defects(
    session: &mut Session,
    context: &Arc<StatementContext>,
    (name, view): (&str, &View),
    query: &Query,
    planned: &Planned,
) -> Result<PlanDefects> {
    let mut reasons = context.progress().defects();
    let mut has_old_rules = lacks_zones(context, name, view, planned).await?;
    if !has_old_rules {
        match lacks_corrections(session, context, query, planned).await {
            Ok(lacks) => has_old_rules = lacks,
            Err(error) => reasons.push(format!(
                "it keeps the rules of an earlier release, and it is unknown whether its days and \
                 amounts are right, because later rules refuse its query ({}): change the query \
                 with CREATE OR REPLACE",
                error.message.lines().next().unwrap_or_default()
            )),
        }
    }
    reasons.extend(has_old_rules.then(|| OLD_RULES.to_owned()));
    Ok(PlanDefects {
        caveats: reasons.into_iter().map(Caveat::incomplete).collect(),
        has_old_rules,
    })
}

/// Whether the stored columns of the view or of an input show a local midnight in UTC.
async fn lacks_zones(
    context: &StatementContext,
    name: &str,
    view: &View,
    planned: &Planned,
) -> Result<bool> {
    let definitions = context.definitions().await?;
    // The definition does not have the columns of a replacement yet.
    if let Some(own) = definitions.get(name)
        && own.view.as_ref().is_some_and(|it| it.application == view.application)
    {
        let mut right = own.columns.clone();
        keep_zones(&mut right, planned);
        if lacks_zone(&own.columns, &right) {
            return Ok(true);
        }
    }
    Ok(lacks_input_zones(definitions, view))
}

pub(super) fn lacks_input_zones(definitions: &Definitions, view: &View) -> bool {
    view.tables.values().any(|table| {
        definitions.get(&table.name).is_some_and(|input| lacks_zone(&table.columns, &input.columns))
    })
}

fn lacks_zone(stored: &[Column], right: &[Column]) -> bool {
    stored.iter().zip(right).any(|(stored, right)| stored.zone.is_none() && right.zone.is_some())
}

/// Whether the corrections of days and amounts would change the plan.
async fn lacks_corrections(
    session: &mut Session,
    context: &Arc<StatementContext>,
    query: &Query,
    planned: &Planned,
) -> Result<bool> {
    if planned.semantics >= Semantics::V5 {
        return Ok(false);
    }

    let new = session.plan(context, &query.with_semantics(Semantics::V5), &planned.tables).await?;
    if planned.semantics == Semantics::V4 {
        return Ok(!is_same_plan(planned, &new));
    }

    let old = session.plan(context, &query.with_semantics(Semantics::V4), &planned.tables).await?;
    Ok(!is_same_plan(&old, &new))
}
