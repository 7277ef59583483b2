//! Parses the `.FIELD = EXPRESSION` of a `compute` transform.
//!
//! ```text
//! lowest precedence   or
//!                     and
//!                     not
//!                     = != < <= > >=
//!                     + -
//!                     * / %
//! highest             -x  (x)  function(x, y)  .path  ."field name"  'text'  1.5  true  null  key
//! ```

use bigdecimal::{BigDecimal, Zero as _};
use keld_filter::JsonPath;

use super::{Expression, Function, Operator, Scalar, decimal};
use crate::did_you_mean::did_you_mean;

/// The maximum length in bytes of a `compute` transform's `.FIELD = EXPRESSION` text.
const BYTES_MAX: usize = 4096;

/// The maximum nesting depth of an expression, which bounds stack use.
const DEPTH_MAX: usize = 32;

/// The binary operators, grouped by precedence from lowest to highest. Within a group, a longer
/// symbol such as `==` comes before its prefix `=`, so that it is matched first.
const LEVELS: [&[(&str, Operator)]; 5] = [
    &[("or", Operator::Or)],
    &[("and", Operator::And)],
    &[
        ("==", Operator::Equal),
        ("=", Operator::Equal),
        ("!=", Operator::NotEqual),
        ("<>", Operator::NotEqual),
        ("<=", Operator::LessOrEqual),
        ("<", Operator::Less),
        (">=", Operator::GreaterOrEqual),
        (">", Operator::Greater),
    ],
    &[("+", Operator::Add), ("-", Operator::Subtract)],
    &[("*", Operator::Multiply), ("/", Operator::Divide), ("%", Operator::Remainder)],
];

/// The index of the comparison operators in the precedence table [`LEVELS`]. The later entries hold
/// the arithmetic operators.
const COMPARISON: usize = 2;

/// Each function with its minimum and maximum number of arguments.
const FUNCTIONS: [(&str, Function, usize, usize); 15] = [
    ("abs", Function::Abs, 1, 1),
    ("ceil", Function::Ceil, 1, 1),
    ("coalesce", Function::Coalesce, 1, usize::MAX),
    ("concat", Function::Concat, 1, usize::MAX),
    ("floor", Function::Floor, 1, 1),
    ("if", Function::If, 3, 3),
    ("length", Function::Length, 1, 1),
    ("lower", Function::Lower, 1, 1),
    ("max", Function::Max, 1, usize::MAX),
    ("min", Function::Min, 1, usize::MAX),
    ("number", Function::Number, 1, 1),
    ("round", Function::Round, 1, 2),
    ("text", Function::Text, 1, 1),
    ("trim", Function::Trim, 1, 1),
    ("upper", Function::Upper, 1, 1),
];

/// Parses `.FIELD = EXPRESSION`.
pub(crate) fn parse_assignment(text: &str) -> Result<(JsonPath, Expression), String> {
    if text.len() > BYTES_MAX {
        return Err(format!("it is longer than {BYTES_MAX} bytes"));
    }
    let mut parser = Parser { rest: text.trim() };
    if !parser.rest.starts_with('.') {
        return Err(parser.expected("the field to set"));
    }
    let path = parser.path()?;
    parser.expect("=")?;
    let expression = parser.level(0, 0)?;
    match parser.rest.trim() {
        "" => Ok((path, expression)),
        _ => Err(parser.expected("an operator")),
    }
}

fn is_name(letter: char) -> bool {
    letter.is_alphanumeric() || "_@$".contains(letter)
}

struct Parser<'a> {
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn expected(&self, what: &str) -> String {
        match self.rest.trim() {
            "" => format!("expected {what} at the end"),
            rest => format!("expected {what} at `{rest:.20}`"),
        }
    }

    /// Consumes `token` if it is next. A word must not be the start of a longer one.
    fn accept(&mut self, token: &str) -> bool {
        let after = self.rest.trim_start().strip_prefix(token);
        let after =
            after.filter(|after| !(token.starts_with(is_name) && after.starts_with(is_name)));
        self.rest = after.unwrap_or(self.rest);
        after.is_some()
    }

    fn expect(&mut self, token: &str) -> Result<(), String> {
        if self.accept(token) { Ok(()) } else { Err(self.expected(&format!("`{token}`"))) }
    }

    fn take_while(&mut self, mut belongs: impl FnMut(char) -> bool) -> &'a str {
        let end = self.rest.find(|letter| !belongs(letter)).unwrap_or(self.rest.len());
        let (taken, rest) = self.rest.split_at(end);
        self.rest = rest;
        taken
    }

    /// Consumes a quoted string, if one is next. As in filters, there are no escapes.
    fn quoted(&mut self) -> Result<Option<&'a str>, String> {
        let Some(quote) = self.rest.chars().next().filter(|it| matches!(it, '\'' | '"')) else {
            return Ok(None);
        };
        let closed = self.rest[1..].split_once(quote);
        let (text, rest) = closed.ok_or_else(|| format!("the closing {quote} is missing"))?;
        self.rest = rest;
        Ok(Some(text))
    }

    fn path(&mut self) -> Result<JsonPath, String> {
        let text = self.rest;
        let mut unquoted = String::new();
        loop {
            let plain = self.take_while(|letter| is_name(letter) || ".[]".contains(letter));
            unquoted.push_str(plain);
            match if plain.ends_with('.') { self.quoted()? } else { None } {
                Some(name) => unquoted.push_str(name),
                None => break,
            }
        }

        // Stored pipes rely on `."a.b"` meaning `.a.b` here.
        let written = &text[..text.len() - self.rest.len()];
        let path = JsonPath::parse(&unquoted).or_else(|_| JsonPath::parse(written));
        path.map_err(|error| error.to_string())
    }

    fn level(&mut self, level: usize, depth: usize) -> Result<Expression, String> {
        if depth > DEPTH_MAX {
            return Err(format!("it is nested more than {DEPTH_MAX} levels deep"));
        }
        let Some(operators) = LEVELS.get(level) else { return self.operand(depth) };
        if level == COMPARISON && self.accept("not") {
            return Ok(Expression::Not(Box::new(self.level(level, depth + 1)?)));
        }
        let first = self.level(level + 1, depth)?;
        let mut rest = Vec::new();
        while let Some((_, operator)) = operators.iter().find(|(token, _)| self.accept(token)) {
            rest.push((*operator, self.level(level + 1, depth)?));
        }
        if rest.is_empty() {
            return Ok(first);
        }
        if level == COMPARISON && rest.len() > 1 {
            return Err("comparisons cannot be chained: join them with `and`".to_owned());
        }
        if level > COMPARISON {
            check_arithmetic(Operator::Add, &first)?;
            rest.iter().try_for_each(|(operator, operand)| check_arithmetic(*operator, operand))?;
        }
        Ok(Expression::Chain(Box::new(first), rest))
    }

    fn operand(&mut self, depth: usize) -> Result<Expression, String> {
        if self.accept("(") {
            let inner = self.level(0, depth + 1)?;
            return self.expect(")").map(|()| inner);
        }
        if self.accept("-") {
            let zero = Expression::Literal(Scalar::Number(BigDecimal::zero()));
            let operand = self.level(LEVELS.len(), depth + 1)?;
            return Ok(Expression::Chain(Box::new(zero), vec![(Operator::Subtract, operand)]));
        }
        self.rest = self.rest.trim_start();
        if let Some(text) = self.quoted()? {
            return Ok(Expression::Literal(Scalar::Text(text.to_owned())));
        }
        if self.rest.starts_with('.') {
            return self.path().map(Expression::Field);
        }
        if self.rest.starts_with(|first: char| first.is_ascii_digit()) {
            let mut previous = ' ';
            let text = self.take_while(|letter| {
                let is_exponent = matches!(std::mem::replace(&mut previous, letter), 'e' | 'E');
                is_name(letter) || letter == '.' || is_exponent && matches!(letter, '+' | '-')
            });
            let number = decimal(text).ok_or_else(|| format!("`{text:.40}` is not a number"))?;
            return Ok(Expression::Literal(Scalar::Number(number)));
        }
        Ok(match self.take_while(is_name) {
            "" => return Err(self.expected("an operand")),
            name if self.accept("(") => self.call(name, depth)?,
            "null" => Expression::Literal(Scalar::Null),
            "true" => Expression::Literal(Scalar::Bool(true)),
            "false" => Expression::Literal(Scalar::Bool(false)),
            "key" => Expression::Key,
            "topic" => Expression::Topic,
            "partition" => Expression::Partition,
            "offset" => Expression::Offset,
            "timestamp" => Expression::Timestamp,
            name => {
                return Err(format!(
                    "`{name}` is not an operand: write .{name} for a field or '{name}' for text"
                ));
            }
        })
    }

    /// Parses a function's arguments and the closing parenthesis.
    fn call(&mut self, name: &str, depth: usize) -> Result<Expression, String> {
        let found = FUNCTIONS.into_iter().find(|(known, ..)| known.eq_ignore_ascii_case(name));
        let (name, function, min, max) = found.ok_or_else(|| {
            let names = FUNCTIONS.map(|(name, ..)| name);
            format!("unknown function {name}: {}", did_you_mean("", name, &names))
        })?;
        let mut arguments = vec![self.level(0, depth + 1)?];
        while self.accept(",") {
            arguments.push(self.level(0, depth + 1)?);
        }
        self.expect(")")?;
        if !(min..=max).contains(&arguments.len()) {
            let count = if min == max { min.to_string() } else { format!("{min} or {max}") };
            let noun = if max == 1 { "argument" } else { "arguments" };
            return Err(format!("{name} takes {count} {noun}, not {}", arguments.len()));
        }
        Ok(Expression::Call(function, arguments))
    }
}

/// Rejects a literal operand for which the arithmetic `operator` would fail on every record, such
/// as non-numeric text.
fn check_arithmetic(operator: Operator, operand: &Expression) -> Result<(), String> {
    let Expression::Literal(value) = operand else { return Ok(()) };
    let one = Scalar::Number(1.into());
    operator.calculate(&one, value).map(drop).map_err(|reason| match value {
        Scalar::Text(_) => format!("{reason}: join text with concat(.a, ' ', .b)"),
        _ => reason,
    })
}
