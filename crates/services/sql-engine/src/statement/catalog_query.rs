//! Recognizes and parses the queries of PostgreSQL's system catalog.

use std::ops::ControlFlow;
use std::sync::LazyLock;

use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use datafusion_pg_catalog::pg_catalog::PG_CATALOG_TABLES;
use datafusion_pg_catalog::sql::PostgresCompatibilityParser;

use super::script::{Source, parse_generated};
use crate::name::SCHEMA;
use crate::semantics::calls::call;
use crate::{ErrorKind, Result};

/// Functions that only the catalog's context has.
const FUNCTIONS: &[&str] =
    &["current_database", "current_schema", "current_schemas", "current_setting", "version"];

/// The functions that are called without parentheses.
const VARIABLES: &[&str] = &["current_catalog", "current_schema", "current_user", "session_user"];

/// The functions that give null, because topics have no comments, and the catalog knows no sizes,
/// no owners and no view definitions.
const UNKNOWN_FUNCTIONS: &[&str] = &[
    "col_description",
    "obj_description",
    "pg_get_userbyid",
    "pg_get_viewdef",
    "pg_size_pretty",
    "shobj_description",
];

/// There is one schema, and no temporary one.
const CONSTANT_FUNCTIONS: &[(&str, bool)] =
    &[("pg_is_other_temp_schema", false), ("pg_type_is_visible", true)];

/// The condition of psql's `\dm`.
pub(crate) const LISTS_MATERIALIZED_VIEWS: &str = "c.relkind IN ('m','')";

/// The columns of JDBC's lists of table and column privileges.
pub(crate) const LISTS_PRIVILEGES: &str = "r.rolname,c.relacl";

/// Turns those lists into ones of `SELECT` for the session's user. They see only the tables that the
/// user may read.
const PRIVILEGE_EQUIVALENTS: &[(&str, &str)] = &[
    (LISTS_PRIVILEGES, "'keld' AS rolname, '{' || session_user || '=r/keld}' AS relacl"),
    // For a null, the driver would list all privileges of an owner.
    ("a.attacl", "'{' || session_user || '=r/keld}' AS attacl"),
    (",  pg_catalog.pg_roles r", ""),
    (", pg_catalog.pg_roles r", ""),
    ("c.relowner = r.oid", "n.nspname = 'public'"),
];

/// Parts of the queries of ADBC and JDBC that the catalog cannot evaluate, with their equivalents.
/// It has the names of functions instead of their IDs, no composite types and few settings.
const EQUIVALENTS: &[(&str, &str)] = &[
    ("(typreceive != 0 OR typsend != 0)", "(typreceive != '-' OR typsend != '-')"),
    ("'pg_catalog.array_in'::regproc", "'array_in'"),
    ("(SELECT c.relkind = 'c' FROM pg_catalog.pg_class c WHERE c.oid = t.typrelid)", "false"),
    ("pg_catalog.pg_settings WHERE name='max_index_keys'", "(SELECT '32' AS setting) s"),
    (
        "pg_catalog.pg_settings WHERE name='default_transaction_isolation'",
        "(SELECT 'read committed' AS setting) s",
    ),
];

/// Identifies the queries of drivers and reporting tools for indexes, keys, storage options, stored
/// functions and user-defined types. Topics have none, and DataFusion cannot plan these queries.
const ABSENT_OBJECTS: &[&str] = &[
    "AS access_method_name",
    "generate_subscripts(pg_catalog.pg_index.indkey",
    "information_schema._pg_expandarray(",
    "INFORMATION_SCHEMA._PG_EXPANDARRAY(",
    "generate_subscripts(ix.indkey",
    "a.attnum = ANY(ix.indkey)",
    "a.attnum = ANY(cons.conkey)",
    "AS \"fk-table-schema\"",
    "AS \"PKTABLE_CAT\"",
    "AS \"SPECIFIC_NAME\"",
    "as \"CLASS_NAME\"",
    "indexname\nFROM pg_indexes",
];

static PARSER: LazyLock<PostgresCompatibilityParser> =
    LazyLock::new(PostgresCompatibilityParser::new);

/// Whether a statement names a table or a function of the system catalog.
pub(super) fn is_named(tokens: &[TokenWithSpan]) -> bool {
    let followers = tokens.iter().skip(1).map(|it| &it.token).chain([&Token::EOF]);
    tokens.iter().zip(followers).any(|(it, next)| {
        let Token::Word(word) = &it.token else { return false };
        let name = word.value.to_lowercase();
        match next {
            Token::Period => name == "pg_catalog" || name == "information_schema",
            // Metabase quotes every name. In other queries, a quoted name is a topic's.
            _ if word.quote_style.is_some() => name == "fk-table-schema",
            Token::LParen => FUNCTIONS.contains(&name.as_str()) || name.starts_with("pg_"),
            _ => VARIABLES.contains(&name.as_str()) || PG_CATALOG_TABLES.contains(&name.as_str()),
        }
    })
}

pub(super) fn parse(source: &Source<'_>) -> Result<ast::Statement> {
    let unqualified = with_plain_operators(source);
    let source = &source.rewritten(&unqualified)?;
    let mut text = with_search_path(source);
    // The catalog lists every relation as a table, so this query sees only the materialized views.
    if text.contains(LISTS_MATERIALIZED_VIEWS) {
        text = text.replace(LISTS_MATERIALIZED_VIEWS, "c.relkind = 'r'");
        text = text.replace("'r' THEN 'table'", "'r' THEN 'materialized view'");
    }
    let privileges = if text.contains(LISTS_PRIVILEGES) { PRIVILEGE_EQUIVALENTS } else { &[] };
    for (part, equivalent) in EQUIVALENTS.iter().chain(privileges) {
        text = text.replace(part, equivalent);
    }
    if ABSENT_OBJECTS.iter().any(|part| text.contains(part)) {
        text = without_rows(source);
    }
    let statement = PARSER.parse(&text)?.pop();
    let mut statement = statement.ok_or_else(|| ErrorKind::Syntax.error("expected one query"))?;
    clear_column_options(&mut statement);
    let replaced = ast::visit_expressions_mut(&mut statement, |expr| {
        replace_unknown(expr);
        replace_to_regtype(expr).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    });
    replaced.break_value().map_or(Ok(statement), Err)
}

/// A query without rows, with the column names of `source` if that can be parsed.
fn without_rows(source: &Source<'_>) -> String {
    let mut columns = Vec::new();
    if let Ok(query) = source.parser(&source.dialect()).parse_query()
        && let ast::SetExpr::Select(select) = *query.body
    {
        for (index, item) in select.projection.iter().enumerate() {
            let value = null_text(&index.to_string());
            columns.push(match item {
                ast::SelectItem::ExprWithAlias { alias, .. } => format!("{value} AS {alias}"),
                _ => format!("{value} AS column{index}"),
            });
        }
    }

    let columns = if columns.is_empty() { "1 AS nothing".to_owned() } else { columns.join(", ") };
    format!("SELECT {columns} WHERE false")
}

/// Replaces the subqueries for defaults, sequences and collations in SQLAlchemy's query for columns.
fn clear_column_options(statement: &mut ast::Statement) {
    let ast::Statement::Query(query) = statement else { return };
    let ast::SetExpr::Select(select) = &mut *query.body else { return };
    let items = select.projection.iter_mut().filter_map(|item| match item {
        ast::SelectItem::ExprWithAlias { expr, alias } => Some((expr, alias.value.as_str())),
        _ => None,
    });
    let options: Vec<(&mut ast::Expr, &str)> = items
        .filter(|(_, name)| ["default", "identity_options", "collation"].contains(name))
        .collect();

    if options.iter().any(|(_, name)| *name == "identity_options") {
        for (expr, name) in options {
            *expr = null_text(name);
        }
    }
}

/// A null of the type text. DataFusion refuses two columns that are both named `NULL`.
fn null_text(name: &str) -> ast::Expr {
    let text = ast::Expr::value(ast::Value::SingleQuotedString(name.to_owned()));
    call("nullif", [text.clone(), text])
}

/// Replaces the calls of functions that the catalog lacks with their only result.
fn replace_unknown(expr: &mut ast::Expr) {
    let ast::Expr::Function(function) = expr else { return };
    let name = function.name.to_string().to_lowercase();
    let name = name.trim_start_matches("pg_catalog.");

    // psql lists storage options with `array(SELECT …)`, which DataFusion cannot plan.
    let lists_options =
        name == "array_to_string" && function.args.to_string().contains("reloptions");
    if lists_options || UNKNOWN_FUNCTIONS.contains(&name) {
        *expr = null_text(name);
    } else if let Some((_, result)) = CONSTANT_FUNCTIONS.iter().find(|(known, _)| *known == name) {
        *expr = ast::Expr::value(ast::Value::Boolean(*result));
    }
}

/// psycopg looks up types with this function, which the catalog lacks.
fn replace_to_regtype(expr: &mut ast::Expr) -> Result<()> {
    if let ast::Expr::Function(call) = expr
        && call.name.to_string().eq_ignore_ascii_case("to_regtype")
    {
        let lookup =
            format!("SELECT max(oid) FROM pg_catalog.pg_type WHERE typname = {}", call.args);
        *expr = ast::Expr::Subquery(parse_generated(&lookup)?);
    }
    Ok(())
}

fn is_word(token: &TokenWithSpan, wanted: &str) -> bool {
    matches!(&token.token, Token::Word(word) if word.value.eq_ignore_ascii_case(wanted))
}

/// Replaces `OPERATOR(pg_catalog.=)` with `=`, and likewise the other operators that JDBC and psql
/// qualify. Arithmetic operators stay, because their plain forms have another precedence.
fn with_plain_operators(source: &Source<'_>) -> String {
    let (mut text, mut rest) = (String::new(), source.text);
    for [keyword, open, schema, period, operator, close] in source.tokens.array_windows() {
        let is_qualified = is_word(keyword, "operator")
            && is_word(schema, "pg_catalog")
            && [&open.token, &period.token, &close.token]
                == [&Token::LParen, &Token::Period, &Token::RParen];
        if !is_qualified {
            continue;
        }

        let symbol = operator.token.to_string();
        let plain = match symbol.as_str() {
            "~~" => "LIKE",
            "~~*" => "ILIKE",
            "!~~" => "NOT LIKE",
            "!~~*" => "NOT ILIKE",
            same @ ("=" | "<>" | "<" | "<=" | ">" | ">=" | "||" | "~" | "~*" | "!~" | "!~*") => {
                same
            }
            _ => continue,
        };
        let before = &rest[..rest.len() - source.text_from(keyword.span.start).len()];
        text.extend([before, " ", plain, " "]);
        rest = source.text_from(close.span.end);
    }
    text + rest
}

/// Replaces each `IN (SELECT …)` that splits `search_path` into its schemas with the only schema.
/// Grafana sends such a subquery, which DataFusion cannot run.
fn with_search_path(source: &Source<'_>) -> String {
    let (mut text, mut rest, mut open) = (String::new(), source.text, Vec::new());
    for (index, token) in source.tokens.iter().enumerate() {
        let start = match token.token {
            Token::LParen => {
                open.push(index);
                continue;
            }
            Token::RParen => open.pop().unwrap_or(0),
            _ => continue,
        };
        let [before, _, first, inner @ ..] = &source.tokens[start.saturating_sub(1)..index] else {
            continue;
        };
        let splits_path = || {
            let is_path = |it: &TokenWithSpan| matches!(&it.token, Token::SingleQuotedString(text) if text == "search_path");
            inner.iter().any(|it| is_word(it, "string_to_array"))
                && inner.iter().any(is_path)
                && !inner.iter().any(|it| is_word(it, "select"))
        };
        if is_word(before, "in") && is_word(first, "select") && splits_path() {
            text += &rest[..rest.len() - source.text_from(first.span.start).len()];
            text += &format!("'{SCHEMA}'");
            rest = source.text_from(token.span.start);
        }
    }
    text + rest
}
