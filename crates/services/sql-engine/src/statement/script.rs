//! Splits a script into statements, and checks their size before they are parsed.

use datafusion::sql::sqlparser::ast::Query;
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Location, Token, TokenWithSpan, Tokenizer};

use super::dialect::BoundedDialect;
use super::{NESTING_MAX, OPERATORS_MAX, SCRIPT_BYTES_MAX, STATEMENT_BYTES_MAX, too_deep};
use crate::{ErrorKind, Result, Semantics};

/// The text of a statement, and its tokens without whitespace and comments.
pub(super) struct Source<'s> {
    pub(super) text: &'s str,
    pub(super) tokens: Vec<TokenWithSpan>,
    semantics: Semantics,
}

impl<'s> Source<'s> {
    pub(super) fn dialect(&self) -> BoundedDialect {
        let is = |it: &TokenWithSpan, keyword| matches!(&it.token, Token::Word(word) if word.keyword == keyword);
        let is_declaration = self.tokens.first().is_some_and(|it| is(it, Keyword::CREATE))
            && self.tokens.iter().take(4).any(|it| is(it, Keyword::TABLE));
        BoundedDialect::new(self.tokens.len(), is_declaration, self.semantics)
    }

    pub(super) fn parser<'d>(&self, dialect: &'d BoundedDialect) -> Parser<'d> {
        // Each level of parentheses can take several levels of the parser.
        Parser::new(dialect)
            .with_recursion_limit(4 * NESTING_MAX)
            .with_tokens_with_locations(self.tokens.clone())
    }

    /// Tokenizes `text`, which is a rewritten form of this statement.
    pub(super) fn rewritten<'t>(&self, text: &'t str) -> Result<Source<'t>> {
        let source = split(text, self.semantics)?.pop();
        source.ok_or_else(|| ErrorKind::Syntax.error("expected one query"))
    }

    /// The text from the token at `location` to the end.
    pub(super) fn text_from(&self, location: Location) -> &'s str {
        let start = self.tokens.first().map_or(location, |first| first.span.start);
        let mut cursor = Cursor { rest: self.text, location: start };
        cursor.advance(location);
        cursor.rest
    }
}

/// Parses a query that this crate has generated.
pub(crate) fn parse_generated(text: &str) -> Result<Box<Query>> {
    let source = Source { text, tokens: tokenize(text)?, semantics: Semantics::default() };
    Ok(source.parser(&source.dialect()).parse_query()?)
}

/// Makes `user` an ordinary name, because many records have such a field, and `?` an operator.
fn tokenize(text: &str) -> Result<Vec<TokenWithSpan>> {
    let tokens = Tokenizer::new(&GenericDialect {}, text).tokenize_with_location();
    let mut tokens = tokens.map_err(ParserError::from)?;
    separate_path_operators(&mut tokens);
    // The tokenizer would read `5#3` as 5 with the alias `#3`.
    let is_joined = |[number, name]: &[TokenWithSpan; 2]| match (&number.token, &name.token) {
        (Token::Number(..), Token::Word(it)) => {
            it.quote_style.is_none() && it.value.starts_with('#')
        }
        _ => false,
    };
    if tokens.array_windows().any(is_joined) {
        return Err(ErrorKind::Syntax.error("write a space after the operator #"));
    }
    for TokenWithSpan { token, .. } in &mut tokens {
        if let Token::Word(word) = token
            && word.keyword == Keyword::USER
        {
            word.keyword = Keyword::NoKeyword;
        }
        if matches!(token, Token::Placeholder(text) if text == "?") {
            *token = Token::Question;
        }
    }
    Ok(tokens)
}

/// Finds the operator in `a#>'{b}'`, `a#>>'{b}'` and `a@>'{b}'`. The tokenizer reads `a#` as a name.
fn separate_path_operators(tokens: &mut [TokenWithSpan]) {
    for index in 1..tokens.len() {
        let Token::Word(word) = &tokens[index - 1].token else { continue };
        let Some(name) = word.value.strip_suffix(['#', '@']) else { continue };
        let operator = match (word.value.ends_with('#'), &tokens[index].token) {
            (true, Token::Gt) => Token::HashArrow,
            (true, Token::ShiftRight) => Token::HashLongArrow,
            (false, Token::Gt) => Token::AtArrow,
            _ => continue,
        };

        let next = tokens[index + 1..].iter().find(|it| !matches!(it.token, Token::Whitespace(_)));
        let is_path = match next.map(|it| &it.token) {
            Some(Token::SingleQuotedString(text)) => text.starts_with('{'),
            Some(Token::Word(first)) => first.keyword == Keyword::ARRAY,
            _ => false,
        };
        if is_path && word.quote_style.is_none() {
            let operand = Token::make_word(name, None);
            tokens[index - 1].token = operand;
            tokens[index].token = operator;
        }
    }
}

pub(super) fn split(script: &str, semantics: Semantics) -> Result<Vec<Source<'_>>> {
    if script.len() > SCRIPT_BYTES_MAX {
        return Err(too_long("script", SCRIPT_BYTES_MAX));
    }
    let mut cursor = Cursor { rest: script, location: Location::new(1, 1) };
    let mut sources = Vec::new();
    for tokens in tokenize(script)?.split(|it| it.token == Token::SemiColon) {
        let is_content = |it: &&TokenWithSpan| !matches!(it.token, Token::Whitespace(_));
        let (Some(first), Some(last)) =
            (tokens.iter().find(is_content), tokens.iter().rfind(is_content))
        else {
            continue;
        };
        cursor.advance(first.span.start);
        let text = cursor.advance(last.span.end);
        if text.len() > STATEMENT_BYTES_MAX {
            return Err(too_long("statement", STATEMENT_BYTES_MAX));
        }
        let mut tokens = tokens.to_vec();
        if semantics != Semantics::V1 {
            tokens.dedup_by(append_digit_groups);
        }
        tokens.retain(|token| is_content(&token));
        check_complexity(&tokens, NESTING_MAX)?;
        sources.push(Source { text, tokens, semantics });
    }
    Ok(sources)
}

/// Makes `1_000` one number. The tokenizer reads it as 1 with the alias `_000`.
fn append_digit_groups(next: &mut TokenWithSpan, number: &mut TokenWithSpan) -> bool {
    let (Token::Number(digits, _), Token::Word(word)) = (&mut number.token, &next.token) else {
        return false;
    };
    let is_groups =
        word.quote_style.is_none() && word.value.chars().all(|it| it == '_' || it.is_ascii_digit());
    if is_groups {
        digits.extend(word.value.chars().filter(char::is_ascii_digit));
    }
    is_groups
}

/// Whether `text` ends with a semicolon that is not in a string or a comment.
pub fn is_complete(text: &str) -> bool {
    let tokens = Tokenizer::new(&GenericDialect {}, text).tokenize();
    tokens.is_ok_and(|it| {
        it.iter()
            .rfind(|it| !matches!(it, Token::Whitespace(_)))
            .is_none_or(|it| *it == Token::SemiColon)
    })
}

fn too_long(what: &str, bytes_max: usize) -> crate::SqlError {
    ErrorKind::Limit
        .error(format!("the {what} is longer than the limit of {} KiB", bytes_max >> 10))
        .with_hint("split it, or put long lists of values in a topic and join that")
}

/// The parser builds a chain such as `1 + 1 + …` without recursion, but everything after it
/// recurses. So operators count against a limit of their own.
pub(super) fn check_complexity(tokens: &[TokenWithSpan], nesting_max: usize) -> Result<()> {
    let (mut depth, mut operators, mut previous) = (0_usize, 0, &Token::Comma);
    for TokenWithSpan { token, .. } in tokens {
        match token {
            Token::LParen => depth += 1,
            Token::LBracket | Token::LBrace => (depth, operators) = (depth + 1, operators + 1),
            Token::RParen | Token::RBracket | Token::RBrace => depth = depth.saturating_sub(1),
            Token::Minus if matches!(previous, Token::Comma | Token::LParen) => {}
            Token::Word(word) if word.keyword == Keyword::CASE && *previous != Token::Period => {
                depth += 1
            }
            Token::Word(word) if word.keyword == Keyword::END => depth = depth.saturating_sub(1),
            Token::Word(word) => operators += usize::from(is_operator(word.keyword)),
            Token::Comma
            | Token::Period
            | Token::Number(..)
            | Token::SingleQuotedString(_)
            | Token::Placeholder(_) => {}
            // `OPERATOR(pg_catalog.=)` has counted at its keyword, and `t.*` is no operator.
            _ if *previous == Token::Period => {}
            _ => operators += 1,
        }
        if depth > nesting_max {
            return Err(too_deep(nesting_max));
        }
        previous = token;
    }
    if operators > OPERATORS_MAX {
        return Err(ErrorKind::Limit
            .error(format!("the statement has more than {OPERATORS_MAX} operators"))
            .with_hint("write a long chain of OR as IN (…)"));
    }
    Ok(())
}

fn is_operator(keyword: Keyword) -> bool {
    use Keyword as K;
    matches!(
        keyword,
        K::AND
            | K::OR
            | K::XOR
            | K::NOT
            | K::IS
            | K::IN
            | K::LIKE
            | K::ILIKE
            | K::RLIKE
            | K::REGEXP
            | K::SIMILAR
            | K::BETWEEN
            | K::AT
            | K::COLLATE
            | K::OPERATOR
            | K::OVERLAPS
            | K::NOTNULL
            | K::MEMBER
            | K::DIV
            | K::UNION
            | K::INTERSECT
            | K::EXCEPT
            | K::MINUS
            | K::JOIN
            | K::PIVOT
            | K::UNPIVOT
    )
}

/// Converts the tokenizer's lines and columns to slices of the script.
struct Cursor<'s> {
    rest: &'s str,
    location: Location,
}

impl<'s> Cursor<'s> {
    /// Moves to `target`, and returns the text that it passed.
    fn advance(&mut self, target: Location) -> &'s str {
        let mut length = 0;
        for character in self.rest.chars() {
            if self.location >= target {
                break;
            }
            let Location { line, column } = self.location;
            self.location = if character == '\n' {
                Location::new(line + 1, 1)
            } else {
                Location::new(line, column + 1)
            };
            length += character.len_utf8();
        }
        let (passed, rest) = self.rest.split_at(length);
        self.rest = rest;
        passed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn semicolons_in_strings_and_comments_do_not_split() {
        let script = "-- a;\r\nselect 'ż;''', \"b;\" ;; /* ; */\n select E'\\n'";
        let sources = split(script, Semantics::default()).unwrap();
        let texts: Vec<_> = sources.iter().map(|source| source.text).collect();
        assert_eq!(texts, ["select 'ż;''', \"b;\"", "select E'\\n'"]);
        assert_eq!(["a; -- b", "a ';", "a -- ;"].map(is_complete), [true, false, false]);
    }
}
