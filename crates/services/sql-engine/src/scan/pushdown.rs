//! Narrows the offset ranges of a scan by conditions on `_partition`, `_offset` and `_time`.
//!
//! The ranges contain every matching record, and may contain others.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use keld_client::{ConfigResource, ConfigResourceType, OffsetSpec};

use crate::table::Metadata;
use crate::{OffsetRange, Result, StatementContext};

const NANOS_PER_MILLI: i128 = 1_000_000;
const UNBOUNDED: RangeInclusive<i64> = i64::MIN..=i64::MAX;

/// The offsets and the timestamps, in milliseconds, that a matching record can have.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Bounds {
    offset: RangeInclusive<i64>,
    time: RangeInclusive<i64>,
}

const EVERYTHING: Bounds = Bounds { offset: UNBOUNDED, time: UNBOUNDED };

/// Returns the parts of `ranges` in which records can match all of `filters`.
pub(super) async fn narrow(
    context: &StatementContext,
    topic: &str,
    ranges: &[OffsetRange],
    filters: &[Expr],
) -> Result<Vec<OffsetRange>> {
    let (mut narrowed, mut starts, mut ends) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
    for range in ranges {
        let partition = range.partition.partition.get().into();
        let all = filters.iter().try_fold(EVERYTHING, |all, it| all.and(&bounds(it, partition)?));
        let Some(Bounds { offset, time }) = all else { continue };
        let start = range.start.max(*offset.start());
        let end = range.end.min(offset.end().saturating_add(1));
        if start >= end {
            continue;
        }
        if *time.start() > 0 {
            starts.insert(range.partition.clone(), OffsetSpec::Timestamp(*time.start()));
        }
        if (0..i64::MAX).contains(time.end()) {
            ends.insert(range.partition.clone(), OffsetSpec::Timestamp(time.end() + 1));
        }
        narrowed.push(OffsetRange { partition: range.partition.clone(), start, end });
    }
    // With timestamps from producers, any later record can be older, so the end stays.
    if !ends.is_empty() && !has_append_times(context, topic).await {
        ends.clear();
    }
    let (starts, ends) =
        tokio::try_join!(context.list_offsets(starts), context.list_offsets(ends))?;
    for range in &mut narrowed {
        match starts.get(&range.partition) {
            Some(&start) if start >= 0 => range.start = range.start.max(start),
            Some(_) => range.start = range.end,
            None => {}
        }
        if let Some(&end) = ends.get(&range.partition).filter(|end| **end >= 0) {
            range.end = range.end.min(end);
        }
    }
    narrowed.retain(|range| range.offsets() > 0);
    Ok(narrowed)
}

/// Returns `false` also if the user may not describe the topic's configuration.
async fn has_append_times(context: &StatementContext, topic: &str) -> bool {
    let resource = [ConfigResource::new(ConfigResourceType::Topic, topic)];
    let described = context.admin().describe_config(&resource, "message.timestamp.type").await;
    described
        .is_ok_and(|it| it.values().any(|entry| entry.value.as_deref() == Some("LogAppendTime")))
}

impl Bounds {
    fn and(&self, other: &Self) -> Option<Self> {
        let both = |a: &RangeInclusive<i64>, b: &RangeInclusive<i64>| {
            Some(*a.start().max(b.start())..=*a.end().min(b.end())).filter(|it| !it.is_empty())
        };
        Some(Self {
            offset: both(&self.offset, &other.offset)?,
            time: both(&self.time, &other.time)?,
        })
    }

    fn or(self, other: Self) -> Self {
        let either = |a: RangeInclusive<i64>, b: RangeInclusive<i64>| {
            *a.start().min(b.start())..=*a.end().max(b.end())
        };
        Self { offset: either(self.offset, other.offset), time: either(self.time, other.time) }
    }
}

/// The bounds of the records in `partition` that match, or `None` if none can.
fn bounds(filter: &Expr, partition: i64) -> Option<Bounds> {
    let compare = |column, operator, value| comparison(column, operator, value, partition);
    match filter {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => {
            bounds(left, partition)?.and(&bounds(right, partition)?)
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
            bounds(left, partition).into_iter().chain(bounds(right, partition)).reduce(Bounds::or)
        }
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match (&**left, op.swap()) {
            (Expr::Literal(..), Some(swapped)) => compare(right, swapped, left),
            _ => compare(left, *op, right),
        },
        Expr::Between(between) if !between.negated => {
            let low = compare(&between.expr, Operator::GtEq, &between.low)?;
            low.and(&compare(&between.expr, Operator::LtEq, &between.high)?)
        }
        Expr::InList(list) if !list.negated => list
            .list
            .iter()
            .filter_map(|it| compare(&list.expr, Operator::Eq, it))
            .reduce(Bounds::or),
        _ => Some(EVERYTHING),
    }
}

fn comparison(column: &Expr, operator: Operator, value: &Expr, partition: i64) -> Option<Bounds> {
    let (Some(column), Some((floor, ceiling))) = (metadata_column(column), literal(value)) else {
        return Some(EVERYTHING);
    };
    let range = match operator {
        Operator::Eq => ceiling..=floor,
        Operator::Gt => floor.checked_add(1)?..=i64::MAX,
        Operator::GtEq => ceiling..=i64::MAX,
        Operator::Lt => i64::MIN..=ceiling.checked_sub(1)?,
        Operator::LtEq => i64::MIN..=floor,
        Operator::NotEq if column == Metadata::Partition && floor == partition => return None,
        _ => UNBOUNDED,
    };
    match column {
        _ if range.is_empty() => None,
        Metadata::Partition => range.contains(&partition).then_some(EVERYTHING),
        Metadata::Offset => Some(Bounds { offset: range, ..EVERYTHING }),
        Metadata::Time => Some(Bounds { time: range, ..EVERYTHING }),
        _ => Some(EVERYTHING),
    }
}

/// The metadata column that `expr` is, looking through casts that keep every value.
fn metadata_column(expr: &Expr) -> Option<Metadata> {
    match expr {
        Expr::Column(column) => Metadata::named(&column.name),
        Expr::Cast(cast) => match (&*cast.expr, cast.field.data_type()) {
            (Expr::Column(column), DataType::Timestamp(unit, _)) if *unit != TimeUnit::Second => {
                Metadata::named(&column.name).filter(|it| *it == Metadata::Time)
            }
            _ => None,
        },
        _ => None,
    }
}

/// An integer twice, or a timestamp rounded down and up to milliseconds.
fn literal(expr: &Expr) -> Option<(i64, i64)> {
    let Expr::Literal(value, _) = expr else { return None };
    let nanos = match value {
        ScalarValue::Int64(number) => return Some(((*number)?, (*number)?)),
        ScalarValue::TimestampMillisecond(time, _) => i128::from((*time)?) * NANOS_PER_MILLI,
        ScalarValue::TimestampMicrosecond(time, _) => i128::from((*time)?) * 1000,
        ScalarValue::TimestampNanosecond(time, _) => i128::from((*time)?),
        _ => return None,
    };
    let floor = i64::try_from(nanos.div_euclid(NANOS_PER_MILLI)).ok()?;
    Some((floor, floor + i64::from(nanos % NANOS_PER_MILLI != 0)))
}

#[cfg(test)]
mod tests {
    use datafusion::prelude::{col, lit};

    use super::*;

    #[test]
    fn alternatives_are_bounded_per_partition() {
        let one = |partition: i64, offset: i64| {
            col("_partition").eq(lit(partition)).and(col("_offset").eq(lit(offset)))
        };
        let filter = one(0, 5).or(one(1, 70)).or(one(1, 90));
        let offsets = [0, 1, 2].map(|partition| bounds(&filter, partition).map(|it| it.offset));
        assert_eq!(offsets, [Some(5..=5), Some(70..=90), None]);
        assert_eq!(bounds(&filter.or(col("total").gt(lit(1_i64))), 2), Some(EVERYTHING));
    }

    #[test]
    fn a_time_between_milliseconds_keeps_the_matching_ones() {
        let time = || lit(ScalarValue::TimestampMicrosecond(Some(7_500), None));
        assert_eq!(bounds(&col("_time").gt(time()), 0).unwrap().time, 8..=i64::MAX);
        assert_eq!(bounds(&time().gt(col("_time")), 0).unwrap().time, i64::MIN..=7);
        assert_eq!(bounds(&col("_time").eq(time()), 0), None);
    }
}
