//! Parses the statements on definitions. Each accepts only the clauses that have an effect.

use std::collections::BTreeMap;

use datafusion::sql::sqlparser::ast::{Expr, SqlOption};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;

use super::script::Source;
use super::{
    CreatePlainView, CreateTable, CreateView, Name, Query, Statement, TOLERANCE_OPTIONS, eat_word,
    parse_name, unsupported,
};
use crate::types::{Column, FIELDS_MAX};
use crate::{ErrorKind, Result};

const IF_NOT_EXISTS: [Keyword; 3] = [Keyword::IF, Keyword::NOT, Keyword::EXISTS];

/// Stands for every option whose name has a dot.
const TOPIC_CONFIGS: &str = "topic configs such as \"retention.ms\" = '-1'";

/// Parses the words that name a kind of object, in the form of `Definition::kind`.
fn parse_kind(parser: &mut Parser<'_>) -> Option<&'static str> {
    if parser.parse_keywords(&[Keyword::MATERIALIZED, Keyword::VIEW]) {
        return Some("materialized view");
    }
    ["table", "stream", "view"].into_iter().find(|word| eat_word(parser, word))
}

pub(super) fn parse_create(parser: &mut Parser<'_>, source: &Source<'_>) -> Result<Statement> {
    let or_replace = parser.parse_keywords(&[Keyword::OR, Keyword::REPLACE]);
    let kind = parse_kind(parser).ok_or_else(|| unsupported(source))?;
    let if_not_exists = parser.parse_keywords(&IF_NOT_EXISTS);
    let name = parse_name(parser)?;
    if kind == "table" && !parser.peek_keyword(Keyword::AS) {
        if !parser.consume_token(&Token::LParen) {
            return Err(ErrorKind::Syntax.error("CREATE TABLE needs a list of columns").with_hint(
                "use CREATE MATERIALIZED VIEW … AS SELECT to store the result of a query",
            ));
        }
        let declared = parser
            .parse_comma_separated(|it| Ok((it.parse_identifier()?, it.parse_data_type()?)))?;
        parser.expect_token(&Token::RParen)?;
        if declared.len() > FIELDS_MAX {
            return Err(ErrorKind::Limit.error(format!("a table has at most {FIELDS_MAX} columns")));
        }
        let columns = declared
            .iter()
            .map(|(name, it)| Ok((Name::of(name), Column::declared(&name.value, it)?)));
        let columns = columns.collect::<Result<_>>()?;
        let topic = parse_options(parser, Keyword::WITH, &["topic"])?.remove("topic");
        return Ok(Statement::CreateTable(CreateTable {
            name,
            topic,
            columns,
            or_replace,
            if_not_exists,
        }));
    }
    if parser.peek_token_ref().token == Token::LParen {
        let message = format!("a {kind} cannot have a list of column names");
        let hint = "name the columns in its query, as in SELECT sum(price) AS revenue";
        return Err(ErrorKind::Unsupported.error(message).with_hint(hint));
    }
    if kind == "view" {
        let query = parse_query(parser, source)?;
        return Ok(Statement::CreatePlainView(CreatePlainView {
            name,
            query,
            or_replace,
            if_not_exists,
        }));
    }
    if or_replace && if_not_exists {
        return Err(ErrorKind::Syntax.error("write either OR REPLACE or IF NOT EXISTS"));
    }
    let is_materialized = kind != "stream";
    let known: &[&str] = match is_materialized {
        true => &["partitions", "numbers", "format", "keep", "refresh", TOPIC_CONFIGS],
        false => &[
            "partitions",
            "numbers",
            "format",
            "grace",
            "lateness",
            "late",
            "idle_timeout",
            "time",
            "keep",
            TOPIC_CONFIGS,
        ],
    };
    let mut options =
        parse_options(parser, Keyword::WITH, &[&TOLERANCE_OPTIONS[..], known].concat())?;
    if kind == "table" {
        options.insert("refresh".to_owned(), "manual".to_owned());
    }
    let query = Query { is_view: true, ..parse_query(parser, source)? };
    Ok(Statement::CreateView(CreateView {
        name,
        is_materialized,
        if_not_exists,
        or_replace,
        may_change_columns: false,
        options,
        query,
    }))
}

/// Parses `AS` and the query that ends the statement.
fn parse_query(parser: &mut Parser<'_>, source: &Source<'_>) -> Result<Query> {
    parser.expect_keyword_is(Keyword::AS)?;
    let text = source.text_from(parser.peek_token_ref().span.start).to_owned();
    let statement = parser.parse_statement()?;
    refuse_data_clause(parser)?;
    Query::new(text, statement)
}

fn refuse_data_clause(parser: &mut Parser<'_>) -> Result<()> {
    let clause = if parser.parse_keywords(&[Keyword::WITH, Keyword::NO, Keyword::DATA]) {
        "WITH NO DATA"
    } else if parser.parse_keywords(&[Keyword::WITH, Keyword::DATA]) {
        "WITH DATA"
    } else {
        return Ok(());
    };
    let error = ErrorKind::Unsupported.error(format!("{clause} is not supported here"));
    Err(error.with_hint("leave it out: a view always has its query's rows"))
}

pub(super) fn parse_drop(parser: &mut Parser<'_>, source: &Source<'_>) -> Result<Statement> {
    let kind = parse_kind(parser).ok_or_else(|| unsupported(source))?;
    let if_exists = parser.parse_keywords(&[Keyword::IF, Keyword::EXISTS]);
    let name = parse_name(parser)?;
    let cascades = !eat_word(parser, "restrict") && eat_word(parser, "cascade");
    Ok(Statement::Drop { kind, name, if_exists, cascades })
}

pub(super) fn is_rebuild(source: &Source<'_>) -> bool {
    let mut words = source.tokens.iter().rev().map(|it| it.token.to_string().to_lowercase());
    words.next().as_deref() == Some("rebuild") && words.next().as_deref() != Some("to")
}

pub(super) fn parse_rebuild(parser: &mut Parser<'_>, source: &Source<'_>) -> Result<Statement> {
    let kind = parse_kind(parser).ok_or_else(|| unsupported(source))?;
    let name = parse_name(parser)?;
    if !eat_word(parser, "rebuild") {
        return Err(unsupported(source));
    }
    Ok(Statement::Rebuild { kind, name })
}

pub(super) fn parse_alter(parser: &mut Parser<'_>, source: &Source<'_>) -> Result<Statement> {
    let kind = parse_kind(parser).ok_or_else(|| unsupported(source))?;
    let name = parse_name(parser)?;
    if matches!(kind, "stream" | "materialized view")
        && parser.parse_keywords(&[Keyword::OWNER, Keyword::TO])
    {
        if !eat_word(parser, "current_user") {
            let error = ErrorKind::Unsupported.error("a view cannot be given to another user");
            return Err(error.with_hint("the new owner runs ALTER … OWNER TO CURRENT_USER"));
        }
        return Ok(Statement::TakeOwnership { kind, name });
    }
    if matches!(kind, "stream" | "materialized view") && parser.peek_keyword(Keyword::SET) {
        let options = parse_options(parser, Keyword::SET, &TOLERANCE_OPTIONS)?;
        return Ok(Statement::SetOptions { kind, name, options });
    }
    if !parser.parse_keywords(&[Keyword::RENAME, Keyword::TO]) {
        return Err(unsupported(source));
    }
    Ok(Statement::Rename { name, to: parse_name(parser)? })
}

pub(super) fn parse_refresh(parser: &mut Parser<'_>) -> Result<Statement> {
    parser.expect_keywords(&[Keyword::MATERIALIZED, Keyword::VIEW])?;
    // A refresh never blocks readers.
    eat_word(parser, "concurrently");
    let name = parse_name(parser)?;
    if !parser.parse_keywords(&[Keyword::WITH, Keyword::DATA]) {
        refuse_data_clause(parser)?;
    }
    Ok(Statement::Refresh(name))
}

pub(super) fn parse_show_create(parser: &mut Parser<'_>) -> Result<Statement> {
    if matches!(parser.peek_nth_token_ref(1).token, Token::Word(_)) {
        parse_kind(parser);
    }
    Ok(Statement::ShowCreate(parse_name(parser)?))
}

/// Parses `keyword (name = value, …)`, if it follows.
fn parse_options(
    parser: &mut Parser<'_>,
    keyword: Keyword,
    known: &[&str],
) -> Result<BTreeMap<String, String>> {
    let mut options = BTreeMap::new();
    for option in parser.parse_options(keyword)? {
        let invalid = || {
            ErrorKind::Invalid
                .error(format!("invalid or repeated option: {option}"))
                .with_hint(format!("the options are: {}", known.join(", ")))
        };
        let SqlOption::KeyValue { key, value: Expr::Value(value) } = &option else {
            return Err(invalid());
        };
        let name = key.value.to_lowercase();
        let value = value.value.clone().into_string().unwrap_or_else(|| value.to_string());
        let kind = if name.contains('.') { TOPIC_CONFIGS } else { name.as_str() };
        if !known.contains(&kind) || options.insert(name, value).is_some() {
            return Err(invalid());
        }
    }
    Ok(options)
}
