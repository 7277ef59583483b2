//! Finds the uses of a column whose result still differs from the source database's.

use datafusion::common::tree_node::{Transformed, TreeNode as _, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan, Operator};

use super::corrections::{compared, read_as_text};
use super::{KindLookup, SourceKind, correct_nodes};
use crate::Progress;
use crate::numerals::ordered_operands;
use crate::table::Tables;

/// The way in which a statement uses a column.
#[derive(Clone, Copy)]
enum Usage {
    Ordered,
    /// Compared with a value of another kind.
    Matched,
    CastToText,
    TextArgument,
    /// In the result, or in a sum or a difference.
    Returned,
}

/// Adds the warnings for a `plan` that is already corrected. A wrong order makes a view incomplete.
pub(super) fn report(progress: &Progress, plan: &LogicalPlan, tables: &Tables) -> Result<()> {
    let warn =
        |name: &str, kind: SourceKind, usage: Usage| match (warning(name, kind, usage), usage) {
            (Some(text), Usage::Ordered) => progress.defect(text),
            (Some(text), _) => progress.notice(text),
            (None, _) => {}
        };
    for (name, kind) in (KindLookup { node: plan, tables, outer: &[] }).of_outputs() {
        warn(&name, kind, Usage::Returned);
    }

    correct_nodes(plan.clone(), tables, |node, kinds| {
        let check = |operand: &Expr, usage: Usage| {
            if let Some(kind) = kinds.of_expression(operand)
                && let Some(column) = operand.column_refs().into_iter().min()
            {
                warn(&column.name, kind, usage);
            }
        };
        if let LogicalPlan::Sort(sort) = &node {
            for key in &sort.expr {
                check(&key.expr, Usage::Ordered);
            }
        }

        node.apply_expressions(|root| {
            root.apply(|expr| {
                for (operands, usage) in usages(expr, kinds) {
                    for operand in operands {
                        check(operand, usage);
                    }
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })?;
        Ok(Transformed::no(node))
    })?;
    Ok(())
}

fn usages<'e>(expr: &'e Expr, kinds: KindLookup<'_>) -> [(Vec<&'e Expr>, Usage); 4] {
    let mut matched = match expr {
        Expr::InSubquery(it) => vec![&*it.expr],
        Expr::ScalarFunction(it) if matches!(it.name(), "array_has" | "nullif") => {
            it.args.iter().collect()
        }
        _ => compared(expr),
    };
    if let [left, right] = matched[..]
        && kinds.of_expression(left) == kinds.of_expression(right)
    {
        matched.clear();
    }

    let computed = match expr {
        Expr::AggregateFunction(it) if matches!(it.func.name(), "avg" | "sum") => {
            it.params.args.iter().collect()
        }
        Expr::BinaryExpr(it) if it.op == Operator::Minus => vec![&*it.right],
        _ => Vec::new(),
    };
    let as_text =
        if matches!(expr, Expr::Cast(_)) { Usage::CastToText } else { Usage::TextArgument };
    [
        (ordered_operands(expr, |_: &Expr| true), Usage::Ordered),
        (computed, Usage::Returned),
        (matched, Usage::Matched),
        (read_as_text(expr), as_text),
    ]
}

fn warning(name: &str, kind: SourceKind, usage: Usage) -> Option<String> {
    let cause = match (kind, usage) {
        (SourceKind::Padded(length), Usage::Matched) => format!(
            "is a char({length}) at its source, whose trailing spaces count in this comparison. \
             Write rtrim({name})"
        ),
        (SourceKind::Padded(length), Usage::CastToText | Usage::TextArgument) => format!(
            "is a char({length}) at its source, and keeps its trailing spaces. Write rtrim({name}), \
             or SET postgres_types = on"
        ),
        (SourceKind::OwnOrder, Usage::Ordered) => format!(
            "is an enum or another type with its own order at its source, but is ordered as text. \
             State the order, as in array_position(array['low', 'high'], {name}), or \
             write {name}::text"
        ),
        (SourceKind::Interval, Usage::Ordered | Usage::Matched) => format!(
            "is an interval at its source, but is compared as text, with '9 days' above \
             '10 days'. Write extract(epoch from {name}::interval)"
        ),
        (SourceKind::Time(unit_ns), Usage::Returned | Usage::CastToText | Usage::TextArgument) => {
            let unit = if unit_ns == 1000 { "microseconds" } else { "milliseconds" };
            format!(
                "is a time at its source, but has the {unit} since midnight. Cast it with ::time, \
                 or in a view with ::time::text"
            )
        }
        (SourceKind::Duration, Usage::Returned | Usage::CastToText | Usage::TextArgument) => {
            "is a TIME at its source, but has its microseconds. Cast it with ::interval".to_owned()
        }
        (SourceKind::Json, Usage::Ordered | Usage::Matched) => format!(
            "is jsonb at its source, but is compared as text. Extract a field, as in {name}->>'id'"
        ),
        (SourceKind::Bytes, Usage::CastToText) => format!(
            "is a bytea at its source, which a cast to text reads as UTF-8. For PostgreSQL's \
             digits, write encode({name}, 'hex')"
        ),
        _ => return None,
    };
    Some(format!("column {name} {cause}"))
}
