//! Parses the `.FIELD = EXPRESSION` of a `compute` transform.
//!
//! ```text
//! lowest precedence   or
//!                     and
//!                     not
//!                     = != < <= > >=  ~ !~ in
//!                     + -
//!                     * / %
//! highest             -x  (x)  function(x, y)  .path  ."field name"  'text'  1.5  true  null  key
//! ```
//!
//! `keld-filter` parses the paths, and the comparisons with `in`, `~` and any item of an array.

use bigdecimal::{BigDecimal, Zero as _};
use keld_filter::{Condition, JsonPath, PathPattern};

use super::{Assignment, CountUnit, Expression, Function, Operator, Scalar, decimal};
use crate::did_you_mean::did_you_mean;

/// The maximum length in bytes of a `compute` transform's `.FIELD = EXPRESSION` text.
const BYTES_MAX: usize = 4096;

/// The maximum nesting depth of an expression, which bounds stack use.
const DEPTH_MAX: usize = 32;

/// The binary operators, grouped by precedence from lowest to highest. Within a group, a longer
/// symbol such as `==` comes before its prefix `=`, so that it is matched first.
const LEVELS: [&[(&str, Operator)]; 5] = [
    &[("or", Operator::Or), ("||", Operator::Or)],
    &[("and", Operator::And), ("&&", Operator::And)],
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

/// The operators that take a regular expression.
const MATCHES: [&str; 3] = ["=~", "!~", "~"];

/// Each function with its minimum and maximum number of arguments.
const FUNCTIONS: [(&str, Function, usize, usize); 16] = [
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
    ("time", Function::Time, 2, 2),
    ("trim", Function::Trim, 1, 1),
    ("upper", Function::Upper, 1, 1),
];

/// Parses `.FIELD = EXPRESSION`.
pub(crate) fn parse_assignment(text: &str) -> Result<Assignment, String> {
    if text.len() > BYTES_MAX {
        return Err(format!("it is longer than {BYTES_MAX} bytes"));
    }
    let mut parser = Parser { rest: text.trim(), target: None };
    if !parser.rest.starts_with('.') {
        return Err(parser.expected("the field to set"));
    }
    let field = parser.path()?;
    parser.target = Some(field.clone());
    parser.expect("=")?;
    let expression = parser.level(0, 0)?;
    match parser.rest.trim() {
        "" => Ok(Assignment { field, expression }),
        _ => Err(parser.expected("an operator")),
    }
}

fn is_name(letter: char) -> bool {
    letter.is_alphanumeric() || "_@$".contains(letter)
}

struct Parser<'a> {
    rest: &'a str,
    /// The field that is set. In its arrays, `[]` stands for the item that is being computed.
    target: Option<PathPattern>,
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
        let parts = self.rest.trim_start().split_at_checked(token.len());
        let after = parts.filter(|(start, _)| start.eq_ignore_ascii_case(token)).map(|it| it.1);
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

    /// The text that was consumed since the rest was `start`.
    fn since(&self, start: &'a str) -> &'a str {
        &start[..start.len() - self.rest.len()]
    }

    fn path_text(&mut self) -> Result<String, String> {
        let start = self.rest;
        let mut unquoted = String::new();
        loop {
            let mut previous = ' ';
            let plain = self.take_while(|letter| {
                let is_wildcard = std::mem::replace(&mut previous, letter) == '[' && letter == '*';
                is_name(letter) || ".[]".contains(letter) || is_wildcard
            });
            unquoted.push_str(plain);
            match if plain.ends_with('.') { self.quoted()? } else { None } {
                Some(name) => unquoted.push_str(name),
                None => break,
            }
        }

        // Stored pipes rely on `."a.b"` meaning `.a.b` here.
        Ok(if JsonPath::parse(&unquoted).is_ok() { unquoted } else { self.since(start).to_owned() })
    }

    fn path(&mut self) -> Result<PathPattern, String> {
        PathPattern::parse(&self.path_text()?).map_err(|error| error.to_string())
    }

    /// Whether `path` selects one value for each value that is computed.
    fn is_single(&self, path: &PathPattern) -> bool {
        self.target.as_ref().is_some_and(|target| path.is_within(target))
    }

    fn field(&mut self) -> Result<Expression, String> {
        let start = self.rest;
        let path = self.path()?;
        if !self.is_single(&path) {
            return Err(format!(
                "`{}` has several values: compare it with a constant, or set a field of its items",
                self.since(start)
            ));
        }
        Ok(Expression::Field(path))
    }

    /// Consumes the comparison of a field with constants, if one is next that only `filter` has.
    fn field_comparison(&mut self) -> Result<Option<&'a str>, String> {
        let start = self.rest.trim_start();
        self.rest = start;
        if start.starts_with('.') {
            let path = self.path()?;
            let is_any_item = !self.is_single(&path);
            if (is_any_item || !path.has_wildcard()) && self.accept_test(is_any_item)? {
                return Ok(Some(self.since(start)));
            }
        }
        self.rest = start;
        Ok(None)
    }

    /// Consumes `in` with its list or `~` with its pattern, if one is next. With `has_all_signs`, it
    /// also consumes any other comparison with a constant.
    fn accept_test(&mut self, has_all_signs: bool) -> Result<bool, String> {
        let start = self.rest;
        if self.accept("in") || (self.accept("not") && self.accept("in")) {
            self.expect("(")?;
            self.constant()?;
            while self.accept(",") {
                self.constant()?;
            }
            return self.expect(")").map(|()| true);
        }

        self.rest = start;
        let others = LEVELS[COMPARISON].iter().map(|it| it.0).filter(|_| has_all_signs);
        let is_next = MATCHES.into_iter().chain(others).any(|sign| self.accept(sign));
        if is_next {
            self.constant()?;
        }
        Ok(is_next)
    }

    /// Consumes a quoted text or a word. `filter` would take a field for a word.
    fn constant(&mut self) -> Result<(), String> {
        self.rest = self.rest.trim_start();
        let is_field = self.rest.strip_prefix('.').is_some_and(|name| {
            name.starts_with(|first: char| first.is_alphabetic() || "_'\"".contains(first))
        });
        let is_word = |letter: char| !letter.is_whitespace() && !",()&|".contains(letter);
        if is_field || (self.quoted()?.is_none() && self.take_while(is_word).is_empty()) {
            return Err(self.expected("a constant"));
        }
        Ok(())
    }

    fn level(&mut self, level: usize, depth: usize) -> Result<Expression, String> {
        if depth > DEPTH_MAX {
            return Err(format!("it is nested more than {DEPTH_MAX} levels deep"));
        }
        let Some(operators) = LEVELS.get(level) else { return self.operand(depth) };
        if level == COMPARISON && (self.accept("not") || self.accept("!")) {
            return Ok(Expression::Not(Box::new(self.level(level, depth + 1)?)));
        }
        if level == COMPARISON
            && let Some(comparison) = self.field_comparison()?
        {
            return Ok(Expression::Holds(condition(comparison)?));
        }

        let first = self.level(level + 1, depth)?;
        let start = self.rest;
        if level == COMPARISON && self.accept_test(false)? {
            let test = condition(&format!("value {}", self.since(start)))?;
            return Ok(Expression::HoldsFor(Box::new(first), test));
        }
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
            return self.field();
        }
        if self.rest.starts_with(|first: char| first.is_ascii_digit()) {
            let mut previous = ' ';
            let text = self.take_while(|letter| {
                let is_exponent = matches!(std::mem::replace(&mut previous, letter), 'e' | 'E');
                is_name(letter) || letter == '.' || is_exponent && matches!(letter, '+' | '-')
            });
            let number =
                decimal::parse(text).ok_or_else(|| format!("`{text:.40}` is not a number"))?;
            return Ok(Expression::Literal(Scalar::Number(number)));
        }
        Ok(match self.take_while(is_name) {
            "" => return Err(self.expected("an operand")),
            name if self.accept("(") => self.call(name, depth)?,
            "value" if self.rest.starts_with('.') => self.field()?,
            "key" if self.rest.starts_with('.') => {
                let path = JsonPath::parse(&self.path_text()?);
                Expression::KeyField(path.map_err(|error| error.to_string())?)
            }
            "header" | "headers" if self.accept(".") => {
                let name = self.quoted()?.unwrap_or_else(|| self.take_while(is_name));
                Expression::Header(name.to_owned())
            }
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
        if function == Function::Time {
            let unit = match arguments.last() {
                Some(Expression::Literal(Scalar::Text(unit))) => unit.as_str(),
                _ => "",
            };
            CountUnit::named(BigDecimal::zero(), unit)?;
        }
        Ok(Expression::Call(function, arguments))
    }
}

fn condition(text: &str) -> Result<Condition, String> {
    Condition::parse(text, false).map_err(|error| error.to_string())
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
