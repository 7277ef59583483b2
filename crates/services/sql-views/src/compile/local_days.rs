//! Runs a stream's daily windows in a time zone as windows of one size that end with each day.

use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan};
use keld_sql_engine::Result;
use keld_sql_engine::windows::{DAY_END, DAY_START, LocalDays};
use keld_streams::{BatchOutput, Stream};

use super::flow::BATCH_RECORDS;
use super::prepare::unsupported;
use super::time_roles::DAY_MS_MAX;
use crate::changes::Change;

/// Every zone's offset is a multiple of this.
pub(super) const ZONE_STEP_MS: i64 = 15 * 60_000;

/// The days of the windows in `plan`, if it has such windows.
pub(super) fn days_of(plan: &LogicalPlan) -> Result<Option<LocalDays>> {
    let mut zones = std::collections::BTreeSet::new();
    plan.apply(|node| {
        node.apply_expressions(|root| {
            root.apply(|expr| {
                if let Expr::ScalarFunction(call) = expr
                    && matches!(call.name(), DAY_START | DAY_END)
                    && let Some(Expr::Literal(ScalarValue::Utf8(Some(zone)), _)) = call.args.last()
                {
                    zones.insert(zone.clone());
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;

    if zones.len() > 1 {
        return Err(unsupported("daily windows of several time zones in one aggregation"));
    }
    zones.first().map(|zone| LocalDays::of(zone)).transpose()
}

/// The start of the fixed window for the day that starts at `start_ms`.
pub(super) fn fixed_start_ms(days: LocalDays, start_ms: i64) -> i64 {
    days.bounds(start_ms.saturating_mul(1000)).map_or(start_ms, |[_, end]| end / 1000 - DAY_MS_MAX)
}

/// Gives the results of the fixed windows the start of their day as their timestamp.
pub(super) fn at_day_start<'t>(
    rows: &Stream<'t, (), Change>,
    days: LocalDays,
) -> Stream<'t, (), Change> {
    rows.flat_map_batches(BATCH_RECORDS, move |inputs| {
        let outputs = inputs.iter().enumerate().map(|(input, row)| {
            let bounds = days.bounds((row.timestamp + DAY_MS_MAX - 1).saturating_mul(1000));
            let timestamp = bounds.map_or(row.timestamp, |[start, _]| start / 1000);
            BatchOutput { input, key: (), value: row.value.clone(), timestamp }
        });
        Ok(outputs.collect())
    })
}
