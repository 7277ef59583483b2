//! Rewrites PostgreSQL's spellings into DataFusion's.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    ArrayElemTypeDef, BinaryOperator, CharacterLength, DataType, ExactNumberInfo, Expr, Function,
    FunctionArguments, Ident, LimitClause, ObjectName, Query, Select, SelectItem, Statement,
    TableAlias, TableAliasColumnDef, TableFactor, UnaryOperator, Value, VisitMut as _, VisitorMut,
    visit_expressions,
};

use super::calls::{call, expressions, parts, take};
use super::{Semantics, json, json_extraction, json_objects};

/// PostgreSQL's names of functions, with DataFusion's.
const FUNCTIONS: &[(&str, &str)] =
    &[("date", "to_date"), ("every", "bool_and"), ("sign", "signum"), ("variance", "var_samp")];

struct Rewriter {
    /// The unqualified column names in the statement, in lowercase.
    columns: BTreeSet<String>,
    semantics: Semantics,
}

pub(crate) fn rewrite(statement: &mut Statement, semantics: Semantics) {
    let mut columns = BTreeSet::new();
    let ControlFlow::<Infallible>::Continue(()) = visit_expressions(&*statement, |expr| {
        if let Expr::Identifier(name) = expr {
            columns.insert(name.value.to_lowercase());
        }
        ControlFlow::Continue(())
    });
    let ControlFlow::Continue(()) = statement.visit(&mut Rewriter { columns, semantics });
}

fn number(value: u64) -> Expr {
    Expr::value(Value::Number(value.to_string(), false))
}

fn is_named(name: &ObjectName, wanted: &str) -> bool {
    name.to_string().eq_ignore_ascii_case(wanted)
}

/// The alias of a function with one column also names that column.
fn name_column(alias: &mut TableAlias) {
    if alias.columns.is_empty() {
        alias.columns.push(TableAliasColumnDef { name: alias.name.clone(), data_type: None });
    }
}

/// Turns `->` into `->>` below a cast. A cast of JSON would be null unless the types are the same.
fn read_json_as_text(operand: &mut Expr) {
    match operand {
        Expr::Nested(inner) => read_json_as_text(inner),
        Expr::BinaryOp { op: op @ BinaryOperator::Arrow, .. } => *op = BinaryOperator::LongArrow,
        _ => {}
    }
}

/// Gives microseconds to a timestamp constant whose year is beyond the range of nanoseconds.
fn fit_precision(data_type: &mut DataType, constant: &Value) {
    if let (DataType::Timestamp(precision @ None, _), Value::SingleQuotedString(text)) =
        (data_type, constant)
        && text.get(..4).is_some_and(|year| !("1678"..="2261").contains(&year))
    {
        *precision = Some(6);
    }
}

/// Makes `FLOAT` double precision, unless it asks for at most 24 bits. In DataFusion it is `REAL`.
fn widen_float(data_type: &mut DataType) {
    match data_type {
        DataType::Float(ExactNumberInfo::None | ExactNumberInfo::Precision(25..)) => {
            *data_type = DataType::DoublePrecision;
        }
        DataType::Array(
            ArrayElemTypeDef::AngleBracket(item) | ArrayElemTypeDef::SquareBracket(item, _),
        ) => widen_float(item),
        _ => {}
    }
}

/// Makes `generate_series` return rows, also below casts and arithmetic. From [`Semantics::V7`] on,
/// so it does in `||` and in the functions that take no list.
fn unnest_series(expr: &mut Expr, is_v7: bool) {
    use BinaryOperator::{Divide, Minus, Modulo, Multiply, Plus, StringConcat};
    if matches!(&*expr, Expr::Function(it) if is_named(&it.name, "generate_series")) {
        *expr = call("unnest", [take(expr)]);
        return;
    }

    match expr {
        Expr::Cast { expr: inner, .. } | Expr::Nested(inner) => unnest_series(inner, is_v7),
        Expr::BinaryOp { left, op, right }
            if matches!(op, Plus | Minus | Multiply | Divide | Modulo)
                || is_v7 && *op == StringConcat =>
        {
            unnest_series(left, is_v7);
            unnest_series(right, is_v7);
        }
        other => {
            let (name, arguments) = parts(other).filter(|_| is_v7).unwrap_or_default();
            if !["array", "cardinality", "list", "unnest"].iter().any(|it| name.contains(it)) {
                arguments.into_iter().for_each(|it| unnest_series(it, is_v7));
            }
        }
    }
}

/// Reads `-2^2` as `(-2)^2`. The parser applies the sign last.
fn negate_base(expr: &mut Expr) {
    let Expr::UnaryOp { op: op @ UnaryOperator::Minus, expr: power } = expr else { return };
    let Expr::BinaryOp { left, op: BinaryOperator::PGExp, .. } = &mut **power else { return };
    **left = Expr::UnaryOp { op: *op, expr: Box::new(take(left)) };
    *expr = take(power);
}

impl VisitorMut for Rewriter {
    type Break = Infallible;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Infallible> {
        let offset = match &query.limit_clause {
            None => None,
            Some(LimitClause::LimitOffset { limit: None, offset, .. }) => offset.clone(),
            Some(_) => return ControlFlow::Continue(()),
        };
        if let Some(fetch) = query.fetch.take_if(|fetch| !fetch.with_ties && !fetch.percent) {
            let limit = fetch.quantity.or(Some(number(1)));
            query.limit_clause =
                Some(LimitClause::LimitOffset { limit, offset, limit_by: Vec::new() });
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Infallible> {
        for item in &mut select.projection {
            if self.semantics >= Semantics::V6
                && let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item
            {
                unnest_series(expr, self.semantics >= Semantics::V7);
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Infallible> {
        json::rewrite_relation(factor);
        if let TableFactor::Function { name, args, alias, with_ordinality, .. } = factor
            && is_named(name, "unnest")
            && let Some(array_exprs) = expressions(args).into_iter().map(|it| it.cloned()).collect()
        {
            *factor = TableFactor::UNNEST {
                alias: alias.take(),
                array_exprs,
                with_offset: false,
                with_offset_alias: None,
                with_ordinality: *with_ordinality,
            };
        }
        match factor {
            TableFactor::UNNEST { alias: Some(alias), array_exprs, .. }
                if array_exprs.len() == 1 =>
            {
                name_column(alias);
            }
            // DataFusion names this column `value`, which a query may use instead.
            TableFactor::Table { name, alias: Some(alias), args: Some(_), .. }
                if is_named(name, "generate_series")
                    && self.columns.contains(&alias.name.value.to_lowercase())
                    && !self.columns.contains("value") =>
            {
                name_column(alias);
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Infallible> {
        if self.semantics >= Semantics::V5 {
            json_objects::rewrite(expr);
            let has_postgres_types = self.semantics >= Semantics::V6;
            json::rewrite_value_comparison(expr, has_postgres_types, json_objects::is_built);
        }
        if self.semantics >= Semantics::V6 {
            json::keep_nulls_and_quotes(expr);
        }
        if self.semantics >= Semantics::V4 {
            json::rewrite_column_comparison(expr);
        }
        if self.semantics >= Semantics::V7 {
            json_extraction::keep_as_text(expr);
            negate_base(expr);
        }
        if self.semantics != Semantics::V2 {
            json::rewrite(expr);
            // DataFusion would cast the whole text to a list of one item.
            if let Expr::Cast { expr: operand, data_type: DataType::Array(_), .. } = expr {
                json::expand_array(operand);
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Infallible> {
        if let Expr::Cast { expr: operand, .. } = expr {
            read_json_as_text(operand);
        }
        match expr {
            _ if self.semantics == Semantics::V2 => {}
            Expr::Cast { data_type, .. } => widen_float(data_type),
            Expr::TypedString(constant) => widen_float(&mut constant.data_type),
            _ => {}
        }
        match expr {
            // `typed_forms` plans these.
            Expr::Cast { data_type: DataType::JSON | DataType::JSONB, .. }
                if self.semantics >= Semantics::V5 => {}
            Expr::Cast {
                data_type: it @ (DataType::JSON | DataType::JSONB | DataType::Uuid),
                ..
            } => {
                *it = DataType::Text;
            }
            Expr::Cast {
                data_type:
                    DataType::Varchar(Some(CharacterLength::IntegerLength { length, .. }))
                    | DataType::Char(Some(CharacterLength::IntegerLength { length, .. })),
                ..
            } => {
                let length = number(*length);
                *expr = call("left", [expr.clone(), length]);
            }
            Expr::Cast { expr: operand, data_type, .. } => {
                if let Expr::Value(value) = &**operand {
                    fit_precision(data_type, &value.value);
                }
            }
            Expr::TypedString(constant) => {
                fit_precision(&mut constant.data_type, &constant.value.value)
            }
            Expr::BinaryOp { left, op: BinaryOperator::PGOverlap, right } => {
                *expr = call("array_has_any", [(**left).clone(), (**right).clone()]);
            }
            Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) => {
                if let Some((_, own)) = FUNCTIONS.iter().find(|(known, _)| is_named(name, known)) {
                    *name = ObjectName::from(vec![Ident::new(*own)]);
                } else if is_named(name, "mod")
                    && let [Some(left), Some(right)] = expressions(&list.args)[..]
                {
                    let (left, right) = (Box::new(left.clone()), Box::new(right.clone()));
                    *expr = Expr::BinaryOp { left, op: BinaryOperator::Modulo, right };
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
