//! Recognizes and parses the queries of PostgreSQL's system catalog.

use std::sync::LazyLock;

use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use datafusion_pg_catalog::pg_catalog::PG_CATALOG_TABLES;
use datafusion_pg_catalog::sql::PostgresCompatibilityParser;

use crate::{ErrorKind, Result};

/// Functions that only the catalog's context has.
const FUNCTIONS: &[&str] =
    &["current_database", "current_schema", "current_schemas", "current_setting", "version"];

/// The functions that are called without parentheses.
const VARIABLES: &[&str] = &["current_catalog", "current_schema", "current_user", "session_user"];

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
            _ if word.quote_style.is_some() => false,
            Token::LParen => FUNCTIONS.contains(&name.as_str()) || name.starts_with("pg_"),
            _ => VARIABLES.contains(&name.as_str()) || PG_CATALOG_TABLES.contains(&name.as_str()),
        }
    })
}

pub(super) fn parse(text: &str) -> Result<ast::Statement> {
    PARSER.parse(text)?.pop().ok_or_else(|| ErrorKind::Syntax.error("expected one query"))
}
