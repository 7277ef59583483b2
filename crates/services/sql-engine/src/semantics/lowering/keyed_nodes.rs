//! Makes sorts, joins and aggregations use the keys of their values.

use std::sync::Arc;

use datafusion::common::JoinConstraint;
use datafusion::error::Result;
use datafusion::functions_aggregate::expr_fn::min;
use datafusion::logical_expr::{Aggregate, Distinct, Expr, LogicalPlan, Projection, Window, ident};

use super::Rules;
use super::keys::{Usage, needs_key};
use crate::semantics::typing::PgType;
use crate::semantics::typing::columns::Root;

/// `roots` describes the expressions of `node`, which are already lowered.
pub(super) fn lower(
    mut node: LogicalPlan,
    rules: &Rules<'_>,
    roots: &[Root],
    outputs: &[PgType],
) -> Result<LogicalPlan> {
    let types: Vec<&PgType> = roots.iter().map(|it| &it.own).collect();
    let replace = |value: &mut Expr, own: &PgType, usage: Usage| -> Result<()> {
        *value = rules.keyed(std::mem::take(value), own, usage)?;
        Ok(())
    };
    match &mut node {
        LogicalPlan::Sort(sort) => {
            for (key, own) in sort.expr.iter_mut().zip(types) {
                replace(&mut key.expr, own, Usage::Sort)?;
            }
        }
        LogicalPlan::Distinct(Distinct::On(it)) => {
            let sorted = types.iter().skip(it.on_expr.len() + it.select_expr.len());
            for (key, own) in it.sort_expr.iter_mut().flatten().zip(sorted).skip(it.on_expr.len()) {
                replace(&mut key.expr, own, Usage::Order)?;
            }
            // The first sort keys must stay equal to these.
            let leading = it.sort_expr.iter_mut().flatten().map(|key| &mut key.expr);
            for (key, own) in leading.take(it.on_expr.len()).zip(&types) {
                rules.key(key, own, Usage::Order)?;
                replace(key, own, Usage::Equality)?;
            }
            for (key, own) in it.on_expr.iter_mut().zip(&types) {
                replace(key, own, Usage::Equality)?;
            }
        }
        LogicalPlan::Join(join) => {
            for ((left, right), own) in join.on.iter_mut().zip(types.as_chunks::<2>().0) {
                let pair = [(left.clone(), own[0]), (right.clone(), own[1])];
                let [left_key, right_key] = rules.matched(pair, Usage::Equality)?;
                if left_key != *left || right_key != *right {
                    (*left, *right) = (left_key, right_key);
                    join.join_constraint = JoinConstraint::On;
                }
            }
        }
        LogicalPlan::Distinct(Distinct::All(input)) => {
            let columns = input.schema().columns().into_iter().map(Expr::Column).collect();
            let groups = Aggregate::try_new(Arc::clone(input), columns, Vec::new())?;
            let types: Vec<&PgType> = outputs.iter().collect();
            return Ok(with_keys(&LogicalPlan::Aggregate(groups), rules, &types)?.unwrap_or(node));
        }
        LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) => {
            return Ok(with_keys(&node, rules, &types)?.unwrap_or(node));
        }
        _ => {}
    }
    Ok(node)
}

/// Groups by keys, and takes `min` and `max` of keys. A projection then restores the columns: a group
/// shows one of its own values. Returns `None` if all values are their own keys.
fn with_keys(
    node: &LogicalPlan,
    rules: &Rules<'_>,
    types: &[&PgType],
) -> Result<Option<LogicalPlan>> {
    let (input, mut groups, mut calls) = match node {
        LogicalPlan::Aggregate(it) => (&it.input, it.group_expr.clone(), it.aggr_expr.clone()),
        LogicalPlan::Window(it) => (&it.input, Vec::new(), it.window_expr.clone()),
        _ => return Ok(None),
    };
    let names = node.schema().columns();
    let mut columns: Vec<Expr> = names.iter().cloned().map(Expr::Column).collect();
    let mut has_keys = false;
    let mut restore = |index: usize, value: Expr| {
        columns[index] = value.alias_qualified(names[index].relation.clone(), &names[index].name);
        has_keys = true;
    };

    let (group_types, call_types) = types.split_at(types.len().saturating_sub(calls.len()));
    let first_call = names.len() - calls.len();
    for (index, (call, own)) in (first_call..).zip(calls.iter_mut().zip(call_types)) {
        let mut keyed = call.clone().unalias();
        let Some(argument) = argument_of_extreme(&mut keyed) else { continue };
        if let Some(key) = rules.key(argument, own, Usage::Extreme)? {
            *argument = key.with_value(std::mem::take(argument));
            *call = keyed.alias(&names[index].name);
            restore(index, key.value_in(Expr::Column(names[index].clone())));
        }
    }

    if let [Expr::GroupingSet(_)] = groups[..] {
        let value = Expr::default();
        for own in group_types {
            if rules.key(&value, own, Usage::Equality)?.is_some() {
                return Err(needs_key("a grouping set", &value, own));
            }
        }
    } else {
        for (index, (group, own)) in groups.iter_mut().zip(group_types).enumerate() {
            let value = group.clone().unalias();
            if let Some(key) = rules.key(&value, own, Usage::Equality)? {
                let shown = format!("_shown_{index}");
                *group = key.of(value.clone()).alias(format!("_key_{index}"));
                calls.push(min(value).alias(&shown));
                restore(index, ident(shown));
            }
        }
    }
    if !has_keys {
        return Ok(None);
    }

    let keyed = match node {
        LogicalPlan::Window(_) => LogicalPlan::Window(Window::try_new(calls, Arc::clone(input))?),
        _ => LogicalPlan::Aggregate(Aggregate::try_new(Arc::clone(input), groups, calls)?),
    };
    Ok(Some(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(keyed))?)))
}

fn argument_of_extreme(call: &mut Expr) -> Option<&mut Expr> {
    let is_extreme = |name: &str| matches!(name, "min" | "max");
    match call {
        Expr::AggregateFunction(it) if is_extreme(it.func.name()) => it.params.args.first_mut(),
        Expr::WindowFunction(it) if is_extreme(it.fun.name()) => it.params.args.first_mut(),
        _ => None,
    }
}
