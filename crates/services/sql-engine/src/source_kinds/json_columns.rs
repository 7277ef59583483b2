//! Keeps `to_json` and `json_build_object` from encoding the JSON in a column as a string.

use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode as _};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan};

use super::{SourceKind, correct_nodes};
use crate::semantics::correct_expressions;
use crate::semantics::json_objects::{embedded, encoded_value};
use crate::table::Tables;

pub(super) fn embed(plan: LogicalPlan, tables: &Tables) -> Result<LogicalPlan> {
    let encodes = |root: &Expr| root.exists(|it| Ok(encoded_value(it).is_some())).unwrap_or(true);
    correct_nodes(plan, tables, |node, kinds| {
        if !node.expressions().iter().any(encodes) {
            return Ok(Transformed::no(node));
        }

        let is_json = |it: &&Expr| kinds.of_expression(it).and_then(SourceKind::as_json).is_some();
        let correct = |expr: &Expr, _: &DFSchema| {
            Ok(encoded_value(expr).filter(is_json).cloned().map(embedded))
        };
        correct_expressions(node, &[correct])
    })
}
