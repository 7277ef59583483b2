//! Tests a part of a record against the list after `in`, with one lookup of the part.
//!
//! The result is always that of comparing the part with each literal. Times, typed values and
//! objects can equal a literal by their meaning, or be undecided, so the set leaves them to those
//! comparisons.

use std::cell::Cell;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use keld_schemas::TimeValue;

use super::{LazyRecord, Literal, Number, Part, PartValue};

/// The literals after `in`, and the part of a record that they are compared with.
#[derive(Clone, Debug)]
pub(super) struct LiteralSet {
    part: Part,
    has_null: bool,
    texts: BTreeSet<Vec<u8>>,
    /// The numbers and their digits, by [`nearest_double`]. Different long numbers can share one.
    numbers: BTreeMap<u64, Vec<(Number, String)>>,
}

impl LiteralSet {
    /// Returns `None` if one of the `literals` is a date or a time.
    pub(super) fn new(part: &Part, literals: &[Literal]) -> Option<Self> {
        let mut set = Self {
            part: part.clone(),
            has_null: false,
            texts: BTreeSet::new(),
            numbers: BTreeMap::new(),
        };
        for literal in literals {
            match literal {
                Literal::Null => set.has_null = true,
                Literal::Text(text) if TimeValue::parse(text).is_some() => return None,
                Literal::Text(text) => {
                    set.texts.insert(text.as_bytes().to_vec());
                }
                Literal::Number(number, digits) => {
                    let similar = set.numbers.entry(nearest_double(*number)).or_default();
                    similar.push((*number, digits.clone()));
                }
            }
        }
        Some(set)
    }

    /// Whether the part of `subject` equals one of the literals. Returns `None` if that depends on a
    /// typed value or an object.
    pub(super) fn contains(&self, subject: &LazyRecord<'_, '_>) -> Option<bool> {
        let is_unknown = Cell::new(false);
        let holds = subject.any(&self.part, |found, node| {
            if node.is_some_and(|it| it.value.is_object() || it.types.leaf().is_some()) {
                is_unknown.set(true);
                return false;
            }
            self.has_text_or_null(&found) || self.has_number(&found)
        });

        (holds || !is_unknown.get()).then_some(holds)
    }

    fn has_text_or_null(&self, found: &PartValue<'_>) -> bool {
        match found {
            PartValue::Nothing => self.has_null,
            PartValue::Number(number) => self.texts.contains(number.to_string().as_bytes()),
            PartValue::Text(text) => self.texts.contains(text.as_bytes()),
            PartValue::Bytes(bytes) => self.texts.contains(*bytes),
        }
    }

    fn has_number(&self, found: &PartValue<'_>) -> bool {
        let similar = found.number().and_then(|number| self.numbers.get(&nearest_double(number)));
        similar
            .into_iter()
            .flatten()
            .any(|(number, digits)| found.with_number(*number, digits).is_some_and(Ordering::is_eq))
    }
}

/// The bits of the double that is nearest to `number`. They are the same for equal numbers.
fn nearest_double(number: Number) -> u64 {
    let real = number.to_f64();
    // Negative zero has other bits than zero.
    if real == 0.0 { 0 } else { real.to_bits() }
}
