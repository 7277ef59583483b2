//! Parses the statements of cursors, which only move forward.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;

use super::script::Source;
use super::{CursorCommand, Statement, eat_word, parse};
use crate::name::normalized;
use crate::{ErrorKind, Result, SqlError};

/// Parses the rest of `DECLARE name [NO SCROLL] CURSOR [WITHOUT HOLD] FOR query`.
pub(super) fn parse_declare(parser: &mut Parser<'_>, source: &Source<'_>) -> Result<Statement> {
    let name = normalized(&parser.parse_identifier()?);
    let is_plain = eat_word(parser, "no") == eat_word(parser, "scroll")
        && eat_word(parser, "cursor")
        && eat_word(parser, "without") == eat_word(parser, "hold")
        && eat_word(parser, "for");

    // Checking the first word keeps `DECLARE … FOR DECLARE …` from recursing.
    let first = parser.peek_token();
    let word = first.token.to_string().to_lowercase();
    if !is_plain || !["select", "with", "values", "("].contains(&word.as_str()) {
        return Err(unsupported());
    }
    match parse(source.text_from(first.span.start))?.pop() {
        Some(Statement::Query(query)) => Ok(Statement::Cursor(CursorCommand::Declare(name, query))),
        _ => Err(unsupported()),
    }
}

/// Parses the rest of `FETCH [FORWARD] [count | ALL | NEXT] [FROM | IN] name`.
pub(super) fn parse_fetch(parser: &mut Parser<'_>) -> Result<Statement> {
    eat_word(parser, "forward");
    let count = if let Token::Number(digits, _) = parser.peek_token().token {
        parser.advance_token();
        digits.parse().ok().filter(|count: &usize| *count > 0).ok_or_else(unsupported)?
    } else if eat_word(parser, "all") {
        usize::MAX
    } else {
        eat_word(parser, "next");
        1
    };
    if !eat_word(parser, "from") {
        eat_word(parser, "in");
    }

    let name = normalized(&parser.parse_identifier()?);
    if parser.peek_token_ref().token != Token::EOF {
        return Err(unsupported());
    }
    Ok(Statement::Cursor(CursorCommand::Fetch(name, count)))
}

fn unsupported() -> SqlError {
    ErrorKind::Unsupported
        .error("a cursor only moves forward, and ends with its transaction")
        .with_hint("write DECLARE name CURSOR FOR SELECT …, and FETCH 100 FROM name")
}
