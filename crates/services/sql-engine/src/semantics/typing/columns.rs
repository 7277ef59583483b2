//! The types of a plan node's columns, from those of its inputs and its expressions.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Column;
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::{Distinct, LogicalPlan, TableScan};

use super::{PgType, Places, Scope};
use crate::semantics::Semantics;
use crate::semantics::decimals::QUOTIENT_SCALE;
use crate::table::RowSource;
use crate::types::{PRECISION_MAX, UNSCALED_PLACES};
use crate::{IntegerWidth, SourceKind, TopicTable};

/// An expression of a plan node.
pub(in crate::semantics) struct Root {
    /// The column that it defines, if the node is an aggregation or a window.
    pub(in crate::semantics) name: Column,
    pub(in crate::semantics) own: PgType,
    pub(in crate::semantics) is_constant: bool,
}

impl Scope<'_> {
    /// `inputs` has the column types of each input of `node`.
    pub(in crate::semantics) fn outputs(
        &self,
        node: &LogicalPlan,
        inputs: &[Vec<PgType>],
        roots: &[Root],
    ) -> Vec<PgType> {
        let count = node.schema().fields().len();
        let output = |index: usize, column: Column| -> Option<PgType> {
            let root = |index: usize| roots.get(index).map(|it| it.own.clone());
            match node {
                LogicalPlan::TableScan(scan) => self.of_table(scan, index, &column),
                LogicalPlan::Projection(_) => root(index),
                LogicalPlan::Distinct(Distinct::On(it)) => root(it.on_expr.len() + index),
                LogicalPlan::SubqueryAlias(_) | LogicalPlan::Subquery(_) => {
                    inputs.first()?.get(index).cloned()
                }
                LogicalPlan::Union(_) | LogicalPlan::RecursiveQuery(_) => {
                    let branches = inputs.iter().filter_map(|it| it.get(index));
                    let mut numbered = branches.clone().enumerate();
                    let kind = numbered.find_map(|(row, it)| self.kind_of_branch(row, it));
                    Some(PgType { kind, ..PgType::either(branches) })
                }
                // DataFusion has already cast the rows to one type.
                LogicalPlan::Values(_) => {
                    let rows = roots.iter().skip(index).step_by(count);
                    let (row, first) =
                        rows.clone().enumerate().find(|(_, it)| !it.is_constant).unzip();
                    let kind =
                        first.zip(row).and_then(|(it, row)| self.kind_of_branch(row, &it.own));
                    let any = PgType::either(rows.map(|it| &it.own));
                    Some(PgType { kind, places: Places::Unknown, ..any })
                }
                LogicalPlan::Unnest(unnest) => {
                    let source = *unnest.dependency_indices.get(index)?;
                    let own = inputs.first()?.get(source)?.clone();
                    let is_item = unnest.list_type_columns.iter().any(|(list, _)| *list == source);
                    let kind = if is_item { own.kind.map(SourceKind::item) } else { own.kind };
                    Some(PgType { kind, ..own })
                }
                LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) => {
                    let computed = roots.iter().find(|it| it.name == column).map(|it| &it.own);
                    computed.or_else(|| self.column(&column)).cloned()
                }
                _ => self.column(&column).cloned(),
            }
        };

        let types = node.schema().iter().enumerate().map(|(index, (relation, field))| {
            let arrow = field.data_type().clone();
            match output(index, Column::from((relation, field))) {
                Some(found) => PgType { arrow, ..found },
                None => PgType::of(arrow),
            }
        });
        types.collect()
    }

    fn of_table(&self, scan: &TableScan, index: usize, column: &Column) -> Option<PgType> {
        let plain = PgType::of(scan.projected_schema.fields().get(index)?.data_type().clone());
        let provider = source_as_provider(&scan.source).ok();
        let Some(table) = provider.as_ref().and_then(|it| it.downcast_ref::<TopicTable>()) else {
            // This is the work table of a recursive query, or a function such as `generate_series`,
            // which does not show the widths of its arguments.
            let recursive =
                self.outer_column(column).filter(|_| self.rules.semantics >= Semantics::V7);
            let width = recursive.map_or(IntegerWidth::IntegerOrBigInt, |it| it.width);
            return Some(PgType { width, ..plain });
        };

        // Only the type shows that a view's column is a quotient, or that JSON has printed doubles.
        let spec = table.spec();
        let is_rounded = match plain.arrow {
            DataType::Decimal128(_, scale) if spec.is_plain_json() => scale > UNSCALED_PLACES,
            DataType::Decimal128(PRECISION_MAX, scale) => {
                scale == QUOTIENT_SCALE || scale > QUOTIENT_SCALE && spec.rows == RowSource::View
            }
            _ => false,
        };
        // A sampled decimal is printed with the places of its column.
        let places = match plain.arrow {
            DataType::Decimal128(_, scale) if spec.is_plain_json() && !spec.is_debezium => {
                Places::Fixed(scale)
            }
            _ => plain.places,
        };
        Some(match spec.source_kinds.get(&column.name).copied() {
            Some(SourceKind::Integer(width)) => PgType { width, ..plain },
            kind => PgType { kind, places, is_rounded, ..plain },
        })
    }
}
