//! Filter expressions on records, used by `keld consume --where` and by pipe transforms.
//!
//! ```text
//! condition   all { "or" all }              all = one { "and" one }
//! one         [ "not" ] ( "(" condition ")" | part [ operator value ] )
//!             part [ "not" ] "in" "(" value { "," value } ")"
//! part        key value topic partition offset timestamp size header.NAME
//!             .FIELD."ANY NAME"[0] of the value as JSON, key.FIELD of the key, [] for any item
//! operator    = != < <= > >=, ~ and !~ for patterns
//! value       a number, a word, 'text', null
//! ```
//!
//! A part without an operator is true if it exists and is not null. Two numbers are compared
//! numerically, everything else as text.

use std::cell::OnceCell;
use std::cmp::Ordering;
use std::iter::Peekable;
use std::vec::IntoIter;

use regex::bytes::{Regex, RegexBuilder};
use serde_json::Value;

use crate::path_pattern::PathPattern;

/// The maximum nesting depth of a filter expression, which bounds stack use.
const DEPTH_MAX: usize = 100;

/// The names by which a filter condition refers to the parts of a record, such as `key` and
/// `value`, for error messages.
const PARTS: [&str; 8] =
    ["key", "value", "topic", "partition", "offset", "timestamp", "size", "header"];

/// A syntax error in a condition or regular expression, with a hint how to fix it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidCondition(String);

/// A borrowed view of a record, against which conditions are evaluated.
pub struct RecordView<'a> {
    /// The topic name.
    pub topic: &'a str,
    /// The partition index.
    pub partition: i32,
    /// The record's offset.
    pub offset: i64,
    /// The record's timestamp in milliseconds since the epoch.
    pub timestamp: i64,
    /// The record's key.
    pub key: Option<&'a [u8]>,
    /// The record's value.
    pub value: Content<'a>,
    /// Returns the value of the last header with the given name.
    pub header: &'a dyn Fn(&[u8]) -> Option<&'a [u8]>,
}

/// A borrowed record value: raw bytes or parsed JSON.
#[derive(Clone, Copy, Debug)]
pub enum Content<'a> {
    /// A null value, as in a tombstone record.
    Nothing,
    /// Raw bytes, as stored in a topic.
    Bytes(&'a [u8]),
    /// A record value that has already been parsed as JSON.
    Json(&'a Value),
}

/// A parsed filter expression.
#[derive(Clone, Debug)]
pub struct Condition(Expression);

#[derive(Clone, Debug)]
enum Expression {
    Any(Vec<Expression>),
    All(Vec<Expression>),
    Not(Box<Expression>),
    /// True if the given part of the record, such as a header or JSON field, exists and is not
    /// null.
    Has(Part),
    Compared(Part, Operator, Literal),
    Matches(Part, Regex),
}

/// The part of a record that an expression refers to.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Part {
    Key,
    Value,
    Topic,
    Partition,
    Offset,
    Timestamp,
    /// The combined size of the record's key and value, in bytes.
    Size,
    Header(String),
    /// A JSON field of the key or the value.
    Json {
        is_of_key: bool,
        path: PathPattern,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Operator {
    Equal,
    Less,
    LessOrEqual,
    More,
    MoreOrEqual,
}

/// The literal on the right side of a comparison.
#[derive(Clone, PartialEq, Debug)]
enum Literal {
    Null,
    Text(String),
    /// A number literal, and its original text for comparisons with record parts that are not
    /// numeric.
    Number(Number, String),
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Number {
    Whole(i64),
    Real(f64),
}

impl Number {
    fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        // Words that Rust parses as floats, such as `inf`, stay text.
        if !text.starts_with(|first: char| first.is_ascii_digit() || "+-.".contains(first)) {
            return None;
        }
        let whole = text.parse().ok().map(Self::Whole);
        whole.or_else(|| text.parse().ok().filter(|real: &f64| real.is_finite()).map(Self::Real))
    }

    fn compare(self, other: Self) -> Option<Ordering> {
        let real = |number| match number {
            Self::Whole(whole) => whole as f64,
            Self::Real(real) => real,
        };
        match (self, other) {
            (Self::Whole(one), Self::Whole(two)) => Some(one.cmp(&two)),
            _ => real(self).partial_cmp(&real(other)),
        }
    }
}

/// The value of one part of a record, such as its key, offset or a JSON field, while a filter
/// condition is evaluated.
enum PartValue<'a> {
    Nothing,
    Bytes(&'a [u8]),
    Text(String),
    Number(i64),
}

/// A record against which a filter condition is being evaluated. Its JSON is parsed lazily, at most
/// once.
struct LazyRecord<'a, 'b> {
    parts: &'a RecordView<'b>,
    key: OnceCell<Value>,
    value: OnceCell<Value>,
    /// The record's value as JSON text, serialized on first use if the value was supplied as parsed
    /// JSON.
    text: OnceCell<Vec<u8>>,
}

impl LazyRecord<'_, '_> {
    fn value(&self) -> Option<&[u8]> {
        match self.parts.value {
            Content::Nothing => None,
            Content::Bytes(bytes) => Some(bytes),
            Content::Json(value) => {
                Some(self.text.get_or_init(|| value.to_string().into_bytes()).as_slice())
            }
        }
    }

    fn json(&self, is_of_key: bool) -> &Value {
        let read = |bytes: Option<&[u8]>| {
            bytes.and_then(|bytes| serde_json::from_slice(bytes).ok()).unwrap_or_default()
        };
        match self.parts.value {
            _ if is_of_key => self.key.get_or_init(|| read(self.parts.key)),
            Content::Json(value) => value,
            Content::Bytes(bytes) => self.value.get_or_init(|| read(Some(bytes))),
            Content::Nothing => &Value::Null,
        }
    }

    /// Whether `test` holds for `part`, or for any of the array items that it selects.
    fn any(&self, part: &Part, test: impl Fn(PartValue<'_>) -> bool) -> bool {
        let parts = self.parts;
        let bytes = |bytes| match bytes {
            Some(bytes) => PartValue::Bytes(bytes),
            None => PartValue::Nothing,
        };
        let found = match part {
            Part::Key => bytes(parts.key),
            Part::Value => bytes(self.value()),
            Part::Topic => PartValue::Bytes(parts.topic.as_bytes()),
            Part::Partition => PartValue::Number(parts.partition.into()),
            Part::Offset => PartValue::Number(parts.offset),
            Part::Timestamp => PartValue::Number(parts.timestamp),
            Part::Size => {
                let sizes = parts.key.into_iter().chain(self.value()).map(<[u8]>::len);
                PartValue::Number(i64::try_from(sizes.sum::<usize>()).unwrap_or(i64::MAX))
            }
            Part::Header(name) => bytes((parts.header)(name.as_bytes())),
            Part::Json { is_of_key, path } => {
                return path.any(self.json(*is_of_key), &|found| {
                    test(match found {
                        None | Some(Value::Null) => PartValue::Nothing,
                        Some(Value::String(text)) => PartValue::Text(text.clone()),
                        Some(other) => PartValue::Text(other.to_string()),
                    })
                });
            }
        };
        test(found)
    }
}

impl PartValue<'_> {
    fn number(&self) -> Option<Number> {
        match self {
            Self::Nothing => None,
            Self::Number(number) => Some(Number::Whole(*number)),
            Self::Text(text) => Number::parse(text),
            Self::Bytes(bytes) => Number::parse(std::str::from_utf8(bytes).ok()?),
        }
    }

    /// Compares this part of a record with the string `text`. Returns `None` if the record lacks
    /// the part.
    fn with_text(&self, text: &str) -> Option<Ordering> {
        let text = text.as_bytes();
        match self {
            Self::Nothing => None,
            Self::Number(number) => Some((*number).to_string().as_bytes().cmp(text)),
            Self::Text(found) => Some(found.as_bytes().cmp(text)),
            Self::Bytes(bytes) => Some((*bytes).cmp(text)),
        }
    }

    fn matches(&self, pattern: &Regex) -> bool {
        match self {
            Self::Nothing => false,
            Self::Number(number) => pattern.is_match(number.to_string().as_bytes()),
            Self::Text(text) => pattern.is_match(text.as_bytes()),
            Self::Bytes(bytes) => pattern.is_match(bytes),
        }
    }
}

/// Options for compiling regular expressions.
#[derive(Clone, Copy, Debug)]
pub struct RegexOptions {
    /// Whether matching is case-insensitive.
    pub ignore_case: bool,
    /// The size limit of each compiled regular expression in bytes.
    pub bytes_max: usize,
}

impl RegexOptions {
    /// Options with the default size limit of the `regex` crate.
    pub fn new(ignore_case: bool) -> Self {
        Self { ignore_case, bytes_max: 10 << 20 }
    }

    pub(crate) fn compile(self, text: &str) -> Result<Regex, InvalidCondition> {
        let mut builder = RegexBuilder::new(text);
        builder.case_insensitive(self.ignore_case).size_limit(self.bytes_max);
        // Bounds the lazy DFA's cache, which is rebuilt when it is full.
        builder.dfa_size_limit(self.bytes_max.saturating_mul(8).min(2 << 20));
        builder.build().map_err(|error| InvalidCondition::of_pattern(text, &error))
    }
}

impl InvalidCondition {
    /// The error for a regular expression that does not compile.
    pub fn of_pattern(text: &str, error: &regex::Error) -> Self {
        // The last line of the error has the cause. Earlier lines show the position.
        let reason = error.to_string();
        let reason = reason.lines().last().unwrap_or_default().trim_start_matches("error: ");
        Self(format!(
            "invalid regular expression `{text}`: {reason}; escape a literal ( [ {{ . * + ? with \\"
        ))
    }
}

impl Condition {
    /// Parses the text of a record filter condition.
    pub fn parse(text: &str, ignore_case: bool) -> Result<Self, InvalidCondition> {
        Self::parse_with(text, RegexOptions::new(ignore_case))
    }

    pub(crate) fn parse_with(text: &str, patterns: RegexOptions) -> Result<Self, InvalidCondition> {
        let wrong = |reason: String| {
            InvalidCondition(format!(
                "invalid condition `{text}`: {reason}; example: .customer.id = 42 and key ~ '^eu-'"
            ))
        };
        let tokens = tokens(text).map_err(wrong)?.into_iter().peekable();
        let mut parser = Parser { tokens, patterns };
        let condition = parser.any(0).map_err(wrong)?;
        match parser.tokens.next() {
            None => Ok(Self(condition)),
            Some(token) => Err(wrong(format!("unexpected {}", token.shown()))),
        }
    }

    /// Whether the condition refers to a JSON field of the record's value.
    pub(crate) fn reads_value_fields(&self) -> bool {
        self.0.reads_fields(false)
    }

    /// Whether the condition refers to a JSON field of the record's key.
    pub(crate) fn reads_key_fields(&self) -> bool {
        self.0.reads_fields(true)
    }

    /// Whether the record satisfies the condition.
    pub fn holds(&self, parts: &RecordView<'_>) -> bool {
        let subject = LazyRecord {
            parts,
            key: OnceCell::new(),
            value: OnceCell::new(),
            text: OnceCell::new(),
        };
        self.0.is_true(&subject)
    }
}

impl Expression {
    fn reads_fields(&self, of_key: bool) -> bool {
        match self {
            Self::Any(all) | Self::All(all) => all.iter().any(|one| one.reads_fields(of_key)),
            Self::Not(inner) => inner.reads_fields(of_key),
            Self::Has(part) | Self::Matches(part, _) | Self::Compared(part, ..) => {
                matches!(part, Part::Json { is_of_key, .. } if *is_of_key == of_key)
            }
        }
    }

    fn is_true(&self, subject: &LazyRecord<'_, '_>) -> bool {
        match self {
            Self::Any(conditions) => conditions.iter().any(|one| one.is_true(subject)),
            Self::All(conditions) => conditions.iter().all(|one| one.is_true(subject)),
            Self::Not(condition) => !condition.is_true(subject),
            Self::Has(part) => subject.any(part, |found| !matches!(found, PartValue::Nothing)),
            Self::Matches(part, pattern) => subject.any(part, |found| found.matches(pattern)),
            Self::Compared(part, operator, wanted) => subject.any(part, |found| {
                let order = match wanted {
                    Literal::Null => matches!(found, PartValue::Nothing).then_some(Ordering::Equal),
                    Literal::Text(text) => found.with_text(text),
                    Literal::Number(number, digits) => match found.number() {
                        Some(found) => found.compare(*number),
                        // Non-numeric text is neither less nor greater than a number.
                        None => found.with_text(digits).filter(|order| order.is_eq()),
                    },
                };
                match operator {
                    Operator::Equal => order.is_some_and(Ordering::is_eq),
                    Operator::Less => order.is_some_and(Ordering::is_lt),
                    Operator::LessOrEqual => order.is_some_and(Ordering::is_le),
                    Operator::More => order.is_some_and(Ordering::is_gt),
                    Operator::MoreOrEqual => order.is_some_and(Ordering::is_ge),
                }
            }),
        }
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

        let equals = |item: &[Option<Literal>]| match item {
            [Some(value)] => Ok(Expression::Compared(part.clone(), Operator::Equal, value.clone())),
            _ => Err(wrong()),
        };
        items.split(Option::is_none).map(equals).collect::<Result<_, _>>().map(Expression::Any)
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
            .map(|path| Part::Json { is_of_key, path })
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

#[cfg(test)]
mod tests;
