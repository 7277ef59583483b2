//! Parses the text of a condition.

use std::iter::Peekable;
use std::vec::IntoIter;

use super::literal_set::LiteralSet;
use super::{Expression, InvalidCondition, Literal, Number, Operator, Part, RegexOptions};
use crate::path_pattern::PathPattern;

/// The maximum nesting depth of a filter expression, which bounds stack use.
const DEPTH_MAX: usize = 100;

/// The names by which a filter condition refers to the parts of a record, such as `key` and
/// `value`, for error messages.
const PARTS: [&str; 8] =
    ["key", "value", "topic", "partition", "offset", "timestamp", "size", "header"];

pub(super) fn parse(text: &str, patterns: RegexOptions) -> Result<Expression, String> {
    let mut parser = Parser { tokens: tokens(text)?.into_iter().peekable(), patterns };
    let condition = parser.any(0)?;
    match parser.tokens.next() {
        None => Ok(condition),
        Some(token) => Err(format!("unexpected {}", token.shown())),
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Token {
    Open,
    Close,
    /// An operator such as `=`, `!=` or `~`.
    Sign(String),
    Word(String),
    /// A quoted string token in a filter condition. It is never interpreted as a name, a number or
    /// `null`.
    Text(String),
}

impl Token {
    fn shown(&self) -> String {
        match self {
            Self::Open => "`(`".to_owned(),
            Self::Close => "`)`".to_owned(),
            Self::Sign(text) | Self::Word(text) => format!("`{text}`"),
            Self::Text(text) => format!("'{text}'"),
        }
    }

    fn is_word(&self, words: &[&str]) -> bool {
        match self {
            Self::Word(word) => words.iter().any(|known| word.eq_ignore_ascii_case(known)),
            Self::Sign(sign) => words.contains(&&**sign),
            Self::Open | Self::Close | Self::Text(_) => false,
        }
    }
}

fn tokens(text: &str) -> Result<Vec<Token>, String> {
    const SIGNS: &str = "=!<>~&|";
    let mut tokens = Vec::new();
    let mut letters = text.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            letter if letter.is_whitespace() => {}
            '(' => tokens.push(Token::Open),
            ')' => tokens.push(Token::Close),
            '\'' | '"' => tokens.push(Token::Text(quoted(&mut letters, letter)?)),
            first => {
                let is_sign = SIGNS.contains(first);
                let belongs = |next: &char| {
                    is_sign == SIGNS.contains(*next)
                        && !next.is_whitespace()
                        && !"()'\"".contains(*next)
                };
                let mut word = String::from(first);
                loop {
                    // A quote after a dot starts a field name, which belongs to the word.
                    let is_quote = |next: &char| word.ends_with('.') && "'\"".contains(*next);
                    if let Some(quote) = letters.next_if(is_quote) {
                        word.push_str(&format!("{quote}{}{quote}", quoted(&mut letters, quote)?));
                    } else if let Some(next) = letters.next_if(belongs) {
                        word.push(next);
                    } else {
                        break;
                    }
                }
                tokens.push(if is_sign { Token::Sign(word) } else { Token::Word(word) });
            }
        }
    }
    Ok(tokens)
}

/// Reads up to and including the closing `quote`, and returns the text before it.
fn quoted(letters: &mut impl Iterator<Item = char>, quote: char) -> Result<String, String> {
    let mut inner = String::new();
    loop {
        match letters.next() {
            None => return Err(format!("the closing {quote} is missing")),
            Some(end) if end == quote => return Ok(inner),
            Some(other) => inner.push(other),
        }
    }
}

impl Literal {
    /// The literal that an unquoted word stands for.
    fn of_word(text: String) -> Self {
        match Number::parse(&text) {
            Some(number) => Self::Number(number, text),
            None if text == "null" => Self::Null,
            None => Self::Text(text),
        }
    }
}

struct Parser {
    tokens: Peekable<IntoIter<Token>>,
    patterns: RegexOptions,
}

impl Parser {
    fn takes(&mut self, words: &[&str]) -> bool {
        self.tokens.next_if(|token| token.is_word(words)).is_some()
    }

    fn any(&mut self, depth: usize) -> Result<Expression, String> {
        let mut conditions = vec![self.all(depth)?];
        while self.takes(&["or", "||"]) {
            conditions.push(self.all(depth)?);
        }
        Ok(Expression::Any(conditions))
    }

    fn all(&mut self, depth: usize) -> Result<Expression, String> {
        let mut conditions = vec![self.one(depth)?];
        while self.takes(&["and", "&&"]) {
            conditions.push(self.one(depth)?);
        }
        Ok(Expression::All(conditions))
    }

    fn one(&mut self, depth: usize) -> Result<Expression, String> {
        if depth > DEPTH_MAX {
            return Err("it is nested too deeply".to_owned());
        }
        if self.takes(&["not", "!"]) {
            return Ok(Expression::Not(Box::new(self.one(depth + 1)?)));
        }
        match self.tokens.next() {
            Some(Token::Open) => {
                let condition = self.any(depth + 1)?;
                match self.tokens.next() {
                    Some(Token::Close) => Ok(condition),
                    _ => Err("a `)` is missing".to_owned()),
                }
            }
            Some(Token::Word(word)) => self.compared(part(&word)?),
            Some(token) => Err(format!("expected an operand, found {}", token.shown())),
            None => Err("an operand is missing at the end".to_owned()),
        }
    }

    /// Parses the list after `in`.
    fn one_of(&mut self, part: &Part) -> Result<Expression, String> {
        let wrong = || "`in` needs a list such as (1, 2, 'three')".to_owned();
        if self.tokens.next() != Some(Token::Open) {
            return Err(wrong());
        }

        // `None` is a comma, which the tokenizer leaves in words.
        let mut items = Vec::new();
        loop {
            match self.tokens.next() {
                Some(Token::Close) => break,
                Some(Token::Text(text)) => items.push(Some(Literal::Text(text))),
                Some(Token::Word(word)) => {
                    for (index, piece) in word.split(',').enumerate() {
                        if index > 0 {
                            items.push(None);
                        }
                        if !piece.is_empty() {
                            items.push(Some(Literal::of_word(piece.to_owned())));
                        }
                    }
                }
                _ => return Err(wrong()),
            }
        }

        let only = |item: &[Option<Literal>]| match item {
            [Some(value)] => Ok(value.clone()),
            _ => Err(wrong()),
        };
        let literals =
            items.split(Option::is_none).map(only).collect::<Result<Vec<Literal>, String>>()?;

        let set = LiteralSet::new(part, &literals);
        let equals = |value: Literal| Expression::Compared(part.clone(), Operator::Equal, value);
        let comparisons = Expression::Any(literals.into_iter().map(equals).collect());
        Ok(match set {
            Some(set) => Expression::OneOf(Box::new(set), Box::new(comparisons)),
            None => comparisons,
        })
    }

    fn compared(&mut self, part: Part) -> Result<Expression, String> {
        if self.takes(&["in"]) {
            return self.one_of(&part);
        }
        if self.takes(&["not"]) {
            if !self.takes(&["in"]) {
                return Err("after an operand, `not` must be followed by `in`".to_owned());
            }
            return Ok(Expression::Not(Box::new(self.one_of(&part)?)));
        }

        let is_end = |sign: &String| matches!(sign.as_str(), "&&" | "||");
        let sign = match self.tokens.peek() {
            Some(Token::Sign(sign)) if !is_end(sign) => sign.clone(),
            _ => return Ok(Expression::Has(part)),
        };
        self.tokens.next();
        let (text, is_quoted) = match self.tokens.next() {
            Some(Token::Text(text)) => (text, true),
            Some(Token::Word(word)) => (word, false),
            _ => return Err(format!("a value is missing after `{sign}`")),
        };
        let operator = match sign.as_str() {
            "~" | "!~" | "=~" => {
                let pattern =
                    self.patterns.compile(&text).map_err(|InvalidCondition(reason)| reason)?;
                let matches = Expression::Matches(part, pattern);
                let is_negated = sign == "!~";
                return Ok(if is_negated { Expression::Not(Box::new(matches)) } else { matches });
            }
            "=" | "==" | "!=" | "<>" => Operator::Equal,
            "<" => Operator::Less,
            "<=" => Operator::LessOrEqual,
            ">" => Operator::More,
            ">=" => Operator::MoreOrEqual,
            _ => return Err(format!("`{sign}` is none of = != < <= > >= ~ !~")),
        };
        let wanted = if is_quoted { Literal::Text(text) } else { Literal::of_word(text) };
        let compared = Expression::Compared(part, operator, wanted);
        let is_negated = matches!(sign.as_str(), "!=" | "<>");
        Ok(if is_negated { Expression::Not(Box::new(compared)) } else { compared })
    }
}

fn part(word: &str) -> Result<Part, String> {
    let (name, rest) = word.split_at(word.find(['.', '[']).unwrap_or(word.len()));
    let json = |is_of_key| {
        PathPattern::parse(rest)
            .map(|path| Part::Json { is_of_key, path, text: rest.to_owned() })
            .map_err(|error| error.to_string())
    };
    match (name, rest.is_empty()) {
        ("key", true) => Ok(Part::Key),
        ("value", true) => Ok(Part::Value),
        ("topic", true) => Ok(Part::Topic),
        ("partition", true) => Ok(Part::Partition),
        ("offset", true) => Ok(Part::Offset),
        ("timestamp", true) => Ok(Part::Timestamp),
        ("size", true) => Ok(Part::Size),
        ("header" | "headers", false) => {
            let name = &rest[1..];
            let unquoted = |quote| name.strip_prefix(quote)?.strip_suffix(quote);
            Ok(Part::Header(unquoted('"').or_else(|| unquoted('\'')).unwrap_or(name).to_owned()))
        }
        ("header" | "headers", true) => Err("`header` needs a name: header.NAME".to_owned()),
        ("key", false) => json(true),
        ("value" | "", false) => json(false),
        _ => {
            let near = keld_types::nearest(name, PARTS);
            let near = near.map_or_else(
                || format!("none of {}", PARTS.join(", ")),
                |near| format!("not an operand; did you mean {near}?"),
            );
            Err(format!("`{word}` is {near} (JSON fields of the value begin with a dot)"))
        }
    }
}
