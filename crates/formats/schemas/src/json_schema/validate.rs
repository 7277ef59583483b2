//! Validates JSON values with the `jsonschema` crate.
//!
//! The library fetches nothing, and its time and stack are bounded: a few references can make a
//! schema apply exponentially often.

use crate::SchemaError;
use crate::json::{Json, abbreviate};
use jsonschema::{Draft, Keyword, PatternOptions, ValidationError, Validator};
use serde_json::{Number, Value};
use std::cell::Cell;

/// The name of a custom JSON Schema keyword that Keld inserts into schemas to abort expensive
/// validations. The keyword accepts every value until the validation exceeds its step or stack
/// limit.
pub(super) const BUDGET_KEYWORD: &str = "keld:budget";

/// The maximum number of `$ref` references that one JSON Schema validation follows.
const STEPS_MAX: usize = 1_000_000;

/// A lower limit than `STEPS_MAX` on the number of `$ref` references that a JSON Schema validation
/// follows. It applies during compatibility checks, and when a validation collects errors, which
/// takes memory.
const QUICK_STEPS_MAX: usize = 20_000;

/// The maximum stack space in bytes that one validation may use. Threads have at least 2 MiB.
const STACK_BYTES_MAX: usize = 768 << 10;

/// The maximum number of backtracking steps in one regex match. A value that needs more is invalid.
const BACKTRACK_STEPS_MAX: usize = 100_000;

/// The size limit in bytes of one compiled regular expression in a JSON Schema.
const PATTERN_BYTES_MAX: usize = 10 << 20;

/// The maximum number of digits of an integer that is validated exactly. Longer integers are
/// compared as the largest double, because exact arithmetic takes quadratic time.
const INTEGER_DIGITS_MAX: usize = 1000;

thread_local! {
    /// The limits of the JSON Schema validation running on this thread: the number of steps left,
    /// and the stack address at which it began. They are thread-local because the validation
    /// library passes no context to custom keywords.
    static BUDGET: Cell<(usize, usize)> = const { Cell::new((0, 0)) };
}

/// A schema that is ready to validate values.
#[derive(Debug)]
pub(super) struct CompiledSchema(Validator);

impl CompiledSchema {
    /// Compiles a self-contained draft 2020-12 document.
    pub(super) fn new(document: &Value) -> Result<Self, SchemaError> {
        Self::with_formats(document, true)
    }

    /// Like [`Self::new`]. Without `asserts_formats`, the keyword `format` accepts every value.
    pub(super) fn with_formats(
        document: &Value,
        asserts_formats: bool,
    ) -> Result<Self, SchemaError> {
        let patterns = PatternOptions::fancy_regex()
            .backtrack_limit(BACKTRACK_STEPS_MAX)
            .size_limit(PATTERN_BYTES_MAX);
        let options = jsonschema::options()
            .with_draft(Draft::Draft202012)
            .offline()
            .should_validate_formats(asserts_formats)
            .with_pattern_options(patterns)
            .with_keyword(BUDGET_KEYWORD, |_, _, _| Ok(Box::new(WithinBudget)));
        let validator = options.build(document);
        validator.map(Self).map_err(|error| {
            SchemaError::new("", format!("cannot compile the schema: {}", describe(&error)))
        })
    }

    /// Compiles a JSON Schema whose only keyword is `pattern`, with the given regular expression.
    pub(super) fn of_pattern(pattern: &str) -> Result<Self, SchemaError> {
        Self::new(&[("pattern", pattern)].into_iter().collect())
    }

    /// Returns the first violation with its path, or `None` if the value is valid.
    pub(super) fn violation(&self, value: &Json) -> Option<String> {
        let value = to_value(value);
        match with_budget(STEPS_MAX, || self.0.is_valid(&value)) {
            Some(true) => None,
            Some(false) => Some(match with_budget(QUICK_STEPS_MAX, || self.0.validate(&value)) {
                Some(Err(error)) => {
                    let path = error.instance_path().as_str();
                    format!("{}: {}", if path.is_empty() { "#" } else { path }, describe(&error))
                }
                _ => "#: the value does not match the schema".to_owned(),
            }),
            None => Some("#: too many subschemas apply to the value".to_owned()),
        }
    }

    /// Whether `value` is valid for this JSON Schema. Returns `None` if the validation follows
    /// more than `QUICK_STEPS_MAX` references.
    pub(super) fn accepts(&self, value: &Json) -> Option<bool> {
        with_budget(QUICK_STEPS_MAX, || self.0.is_valid(&to_value(value)))
    }
}

/// Rewrites a regular expression so that the hyphen in a character class such as `[\w-.]` is a
/// literal. Java and browsers read it that way, so schemas rely on it.
pub(super) fn portable_pattern(pattern: &str) -> String {
    let escape =
        |pattern: String, class| pattern.replace(&format!("\\{class}-"), &format!("\\{class}\\-"));
    let escaped = "wdsWDS".chars().fold(pattern.to_owned(), escape);
    if escaped == pattern || CompiledSchema::of_pattern(pattern).is_ok() {
        pattern.to_owned()
    } else {
        escaped
    }
}

/// Converts `json` to the `serde_json` value that the validation library takes. Integers beyond 64
/// bits are exact only with the Cargo feature `exact-numbers`.
pub(super) fn to_value(json: &Json) -> Value {
    match json {
        Json::Null => Value::Null,
        Json::Bool(value) => (*value).into(),
        Json::Integer(digits) => {
            let exact = (digits.len() <= INTEGER_DIGITS_MAX).then(|| digits.parse::<Number>().ok());
            let extreme = if digits.starts_with('-') { f64::MIN } else { f64::MAX };
            exact.flatten().map_or_else(|| extreme.into(), Value::Number)
        }
        Json::Double(value) => (*value).into(),
        Json::String(text) => text.as_str().into(),
        Json::Array(values) => values.iter().map(to_value).collect(),
        Json::Object(fields) => {
            fields.iter().map(|(name, value)| (name.as_str(), to_value(value))).collect()
        }
    }
}

fn describe(error: &ValidationError<'_>) -> String {
    // This message would quote the bundled subschema.
    if error.kind().keyword() == "not" {
        return "the value matches the schema in `not`".to_owned();
    }
    error.masked_with(abbreviate(error.instance().to_string())).to_string()
}

/// Runs the JSON Schema validation `validate`. Returns `None` if it followed more than `steps`
/// references or exceeded the stack limit.
fn with_budget<T>(steps: usize, validate: impl FnOnce() -> T) -> Option<T> {
    BUDGET.set((steps, stack_address()));
    let result = validate();
    (BUDGET.get().0 > 0).then_some(result)
}

fn stack_address() -> usize {
    let marker = 0_u8;
    std::ptr::from_ref(std::hint::black_box(&marker)).addr()
}

/// The implementation of the custom keyword `BUDGET_KEYWORD`, which fails once a validation exceeds
/// its step or stack limit.
struct WithinBudget;

impl<'i> Keyword<'i> for WithinBudget {
    fn validate(&self, instance: &'i Value) -> Result<(), ValidationError<'i>> {
        self.is_valid(instance)
            .then_some(())
            .ok_or_else(|| ValidationError::custom("too many subschemas apply"))
    }

    fn is_valid(&self, _: &'i Value) -> bool {
        let (steps, start) = BUDGET.get();
        let is_too_deep = start.abs_diff(stack_address()) > STACK_BYTES_MAX;
        let steps = if is_too_deep { 0 } else { steps.saturating_sub(1) };
        BUDGET.set((steps, start));
        steps > 0
    }
}
