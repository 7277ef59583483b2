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
//! numerically, everything else as text. A decimal, a date or a time that has a schema is compared
//! by its meaning.

mod literal_set;
mod parser;
pub(crate) mod partial;

use std::cell::OnceCell;
use std::cmp::Ordering;

use keld_schemas::{Node, TimeValue, TypeTree, decimal};
use regex::bytes::{Regex, RegexBuilder};
use serde_json::Value;

use self::literal_set::LiteralSet;
use crate::json_reader::{Selection, read_json};
use crate::path_pattern::PathPattern;

/// The most significant digits with which programs print a double. A longer number is exact.
const DOUBLE_DIGITS_MAX: usize = 17;

/// A syntax error in a condition or regular expression, with a hint how to fix it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidCondition(String);

/// A comparison of the named field that cannot be decided without guessing.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Undecided {
    /// A number without a time type is compared with a date or a time.
    #[error(
        "{0} is a number whose time unit is unknown: compare it with a number, not a date or time"
    )]
    NoUnit(String),
    /// The literal does not have the field's type, of which this has an example.
    #[error("{0} must be compared with a value such as {1}")]
    Literal(String, &'static str),
    /// A message such as `google.type.Date` or `Int64Value` is compared as if it were one value.
    #[error("{0} is an object: compare one of its fields")]
    Object(String),
}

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
    /// The types of the key and of the value.
    pub types: [&'a TypeTree; 2],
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
pub struct Condition {
    expression: Expression,
    /// The fields of the value that must be parsed.
    selection: Selection,
}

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
    /// The list after `in`: a set, and the equality comparisons that define its result.
    OneOf(Box<LiteralSet>, Box<Expression>),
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
        /// The path as it was written.
        text: String,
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

impl Literal {
    /// Fails if comparing this literal with the JSON text of `node`, the `field`, has no meaning.
    fn check(&self, operator: Operator, field: &str, node: Node<'_>) -> Result<(), Undecided> {
        let is_message = node.value.is_object() && *node.types.encoding() != TypeTree::Unknown;
        let Self::Text(text) = self else {
            // Protobuf's wrappers, decimals, amounts and times have their number in one of these.
            let has_number = is_message
                && ["value", "units", "seconds"].iter().any(|it| node.field(it).is_some());
            return if has_number { Err(Undecided::Object(field.to_owned())) } else { Ok(()) };
        };

        // A test for equality with a word, or with a decimal's stored bytes, has a valid result.
        let needs_type = || match operator {
            Operator::Equal => {
                node.time().or(node.duration()).is_some() && text.starts_with(char::is_numeric)
            }
            _ => !text.is_empty(),
        };
        match node.example_literal() {
            Some(example) if needs_type() && Number::parse(text).is_none() => {
                Err(Undecided::Literal(field.to_owned(), example))
            }
            _ if node.value.is_number() && TimeValue::parse(text).is_some() => {
                Err(Undecided::NoUnit(field.to_owned()))
            }
            _ if is_message && text.starts_with(char::is_numeric) && may_be_time(text) => {
                Err(Undecided::Object(field.to_owned()))
            }
            _ => Ok(()),
        }
    }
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

    fn to_f64(self) -> f64 {
        match self {
            Self::Whole(whole) => whole as f64,
            Self::Real(real) => real,
        }
    }

    fn compare(self, other: Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Whole(one), Self::Whole(two)) => Some(one.cmp(&two)),
            _ => self.to_f64().partial_cmp(&other.to_f64()),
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
    selection: &'a Selection,
    key: OnceCell<Value>,
    value: OnceCell<Value>,
    /// The record's value as JSON text, serialized on first use if the value was supplied as parsed
    /// JSON.
    text: OnceCell<Vec<u8>>,
    /// The types of the key and of the value, if it has Kafka Connect's wrapper.
    wrapped_types: [OnceCell<Option<TypeTree>>; 2],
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
        let key = || self.parts.key.and_then(|key| read_json(key).ok()).unwrap_or_default();
        match self.parts.value {
            _ if is_of_key => self.key.get_or_init(key),
            Content::Json(value) => value,
            Content::Bytes(bytes) => {
                self.value.get_or_init(|| self.selection.read(bytes).unwrap_or_default())
            }
            Content::Nothing => &Value::Null,
        }
    }

    fn root(&self, is_of_key: bool) -> Node<'_> {
        let index = usize::from(!is_of_key);
        let value = self.json(is_of_key);
        let types = self.parts.types[index];
        if !matches!(types, TypeTree::Unknown) {
            return Node { value, types };
        }

        let wrapped = self.wrapped_types[index].get_or_init(|| TypeTree::of_wrapper(value));
        Node { value, types: wrapped.as_ref().unwrap_or(types) }
    }

    fn compare(
        &self,
        part: &Part,
        operator: Operator,
        wanted: &Literal,
    ) -> Result<bool, Undecided> {
        let undecided = OnceCell::new();
        let holds = self.any(part, |found, node| {
            let typed = |literal: &str| node?.compare(literal);
            let check = || match (part, node) {
                (Part::Json { text, .. }, Some(node)) => wanted
                    .check(operator, text, node)
                    .map_err(|it| undecided.get_or_init(|| it))
                    .ok(),
                _ => Some(()),
            };
            let order = match wanted {
                Literal::Null => matches!(found, PartValue::Nothing).then_some(Ordering::Equal),
                Literal::Number(number, digits) => typed(digits)
                    .or_else(|| check().and_then(|()| found.with_number(*number, digits))),
                Literal::Text(text) => typed(text).or_else(|| {
                    check()?;
                    node.and_then(|it| order_of_seconds(it.value.as_str()?, text))
                        .or_else(|| found.with_text(text))
                }),
            };
            order.is_some_and(match operator {
                Operator::Equal => Ordering::is_eq,
                Operator::Less => Ordering::is_lt,
                Operator::LessOrEqual => Ordering::is_le,
                Operator::More => Ordering::is_gt,
                Operator::MoreOrEqual => Ordering::is_ge,
            })
        });

        undecided.into_inner().filter(|_| !holds).map_or(Ok(holds), Err)
    }

    /// Whether `test` holds for `part`, or for any of the array items that it selects. It also gets
    /// the JSON of a field.
    fn any(&self, part: &Part, test: impl Fn(PartValue<'_>, Option<Node<'_>>) -> bool) -> bool {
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
            Part::Json { is_of_key, path, .. } => {
                return path.any(self.root(*is_of_key), &|found| {
                    let value = match found.map(|it| it.value) {
                        None | Some(Value::Null) => PartValue::Nothing,
                        Some(Value::String(text)) => PartValue::Text(text.clone()),
                        Some(other) => PartValue::Text(other.to_string()),
                    };
                    test(value, found)
                });
            }
        };

        // The whole key or value can be a decimal or a time.
        let is_of_key = *part == Part::Key;
        let is_typed = (is_of_key || *part == Part::Value)
            && parts.types[usize::from(!is_of_key)].leaf().is_some();
        test(found, is_typed.then(|| self.root(is_of_key)))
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

    /// Compares this part with `number`, which is written as `digits`.
    fn with_number(&self, number: Number, digits: &str) -> Option<Ordering> {
        // Non-numeric text is neither less nor greater than a number.
        let Some(found) = self.number() else {
            return self.with_text(digits).filter(|order| order.is_eq());
        };

        let order = found.compare(number)?;
        let own = match self {
            Self::Text(text) => text.as_str(),
            Self::Bytes(bytes) => std::str::from_utf8(bytes).ok()?,
            Self::Nothing | Self::Number(_) => return Some(order),
        };
        // Two long numbers can round to the same double.
        let is_long = |text: &str| {
            let significant = text.bytes().filter(u8::is_ascii_digit).skip_while(|it| *it == b'0');
            significant.count() > DOUBLE_DIGITS_MAX
        };
        match order.is_eq() && (is_long(own) || is_long(digits)) {
            true => decimal::compare(own.trim(), digits),
            false => Some(order),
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
        let expression = parser::parse(text, patterns).map_err(wrong)?;

        let mut fields = Vec::new();
        expression.collect_fields(false, &mut fields);
        let selection = Selection::of(fields.iter().map(|(_, path)| path));
        Ok(Self { expression, selection })
    }

    /// Adds the JSON fields of the key, or else of the value, that the condition refers to, each
    /// as it is written.
    pub(crate) fn collect_fields(&self, of_key: bool, found: &mut Vec<(String, PathPattern)>) {
        self.expression.collect_fields(of_key, found);
    }

    /// Whether the condition reads the key, the value or a field of them.
    pub(crate) fn reads_data(&self) -> bool {
        self.expression.reads_data()
    }

    /// Whether the condition has a date or a time, or a pattern that may be part of one.
    pub(crate) fn has_times(&self) -> bool {
        self.expression.has_times()
    }

    /// Whether the record satisfies the condition. Fails if that depends on an undecided comparison.
    pub fn holds(&self, parts: &RecordView<'_>) -> Result<bool, Undecided> {
        let subject = LazyRecord {
            parts,
            selection: &self.selection,
            key: OnceCell::new(),
            value: OnceCell::new(),
            text: OnceCell::new(),
            wrapped_types: Default::default(),
        };
        self.expression.is_true(&subject)
    }
}

impl Expression {
    fn collect_fields(&self, of_key: bool, found: &mut Vec<(String, PathPattern)>) {
        match self {
            Self::Any(all) | Self::All(all) => {
                all.iter().for_each(|one| one.collect_fields(of_key, found));
            }
            Self::Not(inner) | Self::OneOf(_, inner) => inner.collect_fields(of_key, found),
            Self::Has(part) | Self::Matches(part, _) | Self::Compared(part, ..) => {
                if let Part::Json { is_of_key, path, text } = part
                    && *is_of_key == of_key
                    && found.last().is_none_or(|(known, _)| known != text)
                {
                    found.push((text.clone(), path.clone()));
                }
            }
        }
    }

    fn reads_data(&self) -> bool {
        match self {
            Self::Any(all) | Self::All(all) => all.iter().any(Self::reads_data),
            Self::Not(inner) | Self::OneOf(_, inner) => inner.reads_data(),
            Self::Has(part) | Self::Matches(part, _) | Self::Compared(part, ..) => {
                matches!(part, Part::Key | Part::Value | Part::Json { .. })
            }
        }
    }

    fn has_times(&self) -> bool {
        match self {
            Self::Any(all) | Self::All(all) => all.iter().any(Self::has_times),
            Self::Not(inner) | Self::OneOf(_, inner) => inner.has_times(),
            Self::Compared(_, _, Literal::Text(text)) => {
                let is_duration = Number::parse(text.trim_end_matches(['h', 'm', 's'])).is_some()
                    && text.ends_with(char::is_alphabetic);
                is_duration || TimeValue::parse(text).is_some() || may_be_time(text)
            }
            Self::Matches(Part::Json { .. }, it) => it.as_str().contains(char::is_numeric),
            _ => false,
        }
    }

    fn is_true(&self, subject: &LazyRecord<'_, '_>) -> Result<bool, Undecided> {
        match self {
            Self::Any(conditions) | Self::All(conditions) => {
                // As in SQL, one decisive operand outweighs those that are unknown.
                let decisive = matches!(self, Self::Any(_));
                let mut result = Ok(!decisive);
                for condition in conditions {
                    match condition.is_true(subject) {
                        Ok(holds) if holds == decisive => return Ok(decisive),
                        other => result = result.and(other),
                    }
                }
                result
            }
            Self::Not(condition) => Ok(!condition.is_true(subject)?),
            Self::Has(part) => {
                Ok(subject.any(part, |found, _| !matches!(found, PartValue::Nothing)))
            }
            Self::Matches(part, pattern) => {
                Ok(subject.any(part, |found, node| match node.and_then(Node::decimal) {
                    Some(digits) => pattern.is_match(digits.as_bytes()),
                    None => {
                        let time = node.and_then(Node::time).and_then(TimeValue::text);
                        found.matches(pattern)
                            || time.is_some_and(|it| pattern.is_match(it.as_bytes()))
                    }
                }))
            }
            Self::Compared(part, operator, wanted) => subject.compare(part, *operator, wanted),
            Self::OneOf(set, comparisons) => {
                set.contains(subject).map_or_else(|| comparisons.is_true(subject), Ok)
            }
        }
    }
}

/// Whether `text` has the separator of a date or a time between two digits, in a word without a
/// letter that ISO 8601 lacks. So a UUID is not a time.
pub(crate) fn may_be_time(text: &str) -> bool {
    let is_separator = |it: &[u8]| matches!(it, [b'0'..=b'9', b'-' | b':' | b'/', b'0'..=b'9']);
    text.split(|it: char| !it.is_alphanumeric() && !"-:/".contains(it))
        .filter(|word| !word.contains(|it: char| it.is_alphabetic() && !"TZ".contains(it)))
        .any(|word| word.as_bytes().windows(3).any(is_separator))
}

/// Orders two different durations such as `9s` and `100s`, which `typed` writes, by their length.
fn order_of_seconds(found: &str, literal: &str) -> Option<Ordering> {
    let order = decimal::compare(found.strip_suffix('s')?, literal.strip_suffix('s')?)?;
    order.is_ne().then_some(order)
}

#[cfg(test)]
mod tests;
