//! Operators that transform a batch of changes without state.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray as _, RecordBatch, UInt32Array};
use datafusion::arrow::compute::{cast, filter_record_batch, take, take_arrays};
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::physical_expr::PhysicalExpr;
use keld_sql_engine::{ErrorKind, Result};

use crate::changes::{Changes, Origin, batch_of, json_array};

/// A stateless operator.
pub(crate) enum Step {
    Filter(Arc<dyn PhysicalExpr>),
    Project(Projection),
    /// Repeats each row for the items of the list in a column. A null or empty list drops the row.
    Unnest(usize, SchemaRef),
    /// Adds the matching rows of a lookup table.
    Lookup(Box<Lookup>),
}

type Lookup = dyn Fn(&Changes) -> Result<Changes> + Send + Sync;

/// Expressions, and the schema of their results.
#[derive(Clone)]
pub(crate) struct Projection {
    pub(crate) expressions: Vec<Arc<dyn PhysicalExpr>>,
    pub(crate) schema: SchemaRef,
}

impl Projection {
    pub(crate) fn evaluate(&self, rows: &RecordBatch) -> Result<RecordBatch> {
        let arrays = self.expressions.iter().map(|it| evaluate(it, rows));
        batch_of(&self.schema, &arrays.collect::<Result<Vec<_>>>()?, rows.num_rows())
    }
}

pub(crate) fn evaluate(expression: &Arc<dyn PhysicalExpr>, rows: &RecordBatch) -> Result<ArrayRef> {
    Ok(expression.evaluate(rows)?.into_array(rows.num_rows())?)
}

/// Keeps the changes for which `condition` is true.
pub(crate) fn filter(condition: &Arc<dyn PhysicalExpr>, changes: Changes) -> Result<Changes> {
    let matches = cast(&evaluate(condition, &changes.rows)?, &DataType::Boolean)?;
    let matches = matches.as_boolean();
    let kept = changes.origins.into_iter().zip(matches).filter(|(_, it)| *it == Some(true));
    Ok(Changes {
        rows: filter_record_batch(&changes.rows, matches)?,
        origins: kept.map(|(origin, _)| origin).collect(),
    })
}

/// Applies `steps` in order. Returns `None` if no change is left.
pub(crate) fn apply(steps: &[Arc<Step>], mut changes: Changes) -> Result<Option<Changes>> {
    for step in steps {
        if changes.origins.is_empty() {
            break;
        }
        changes = match &**step {
            Step::Filter(condition) => filter(condition, changes)?,
            Step::Project(projection) => {
                Changes { rows: projection.evaluate(&changes.rows)?, ..changes }
            }
            Step::Unnest(column, schema) => unnest(&changes, *column, schema)?,
            Step::Lookup(join) => join(&changes)?,
        };
    }
    Ok(Some(changes).filter(|changes| !changes.origins.is_empty()))
}

fn unnest(changes: &Changes, column: usize, schema: &SchemaRef) -> Result<Changes> {
    let lists = changes.rows.column(column).as_list_opt::<i32>();
    let lists = lists.ok_or_else(|| ErrorKind::Data.error("unnest needs a list"))?;
    let (mut rows, mut items, mut origins) = (Vec::new(), Vec::new(), Vec::new());
    for (row, (origin, bounds)) in
        changes.origins.iter().zip(lists.offsets().windows(2)).enumerate()
    {
        if datafusion::arrow::array::Array::is_null(lists, row) {
            continue;
        }
        for (position, item) in (bounds[0]..bounds[1]).enumerate() {
            rows.push(row as u32);
            items.push(item.unsigned_abs());
            let id = match origin.id.is_empty() {
                true => origin.id.clone(),
                false => json_array(&[&origin.id, position.to_string().as_bytes()]),
            };
            origins.push(Origin { id, ..origin.clone() });
        }
    }
    // The list column is replaced before the others are repeated, which would copy it for each item.
    let mut others = changes.rows.columns().to_vec();
    others.remove(column);
    let mut arrays = take_arrays(&others, &UInt32Array::from(rows), None)?;
    arrays.insert(column, take(lists.values(), &UInt32Array::from(items), None)?);
    Ok(Changes { rows: batch_of(schema, &arrays, origins.len())?, origins })
}
