//! Evaluates a condition on a record of which only some parts are known, in three-valued logic.

use std::cell::OnceCell;

use super::{Condition, Expression, LazyRecord, Literal, Part, RecordView};
use crate::json_reader::Selection;
use crate::path_pattern::PathPattern;

/// One test within a condition, without the `not`, `and` and `or` around it.
#[derive(Clone, Copy, Debug)]
pub struct Comparison<'a> {
    expression: &'a Expression,
    part: &'a Part,
    selection: &'a Selection,
}

/// The part of a record that a [`Comparison`] reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operand<'a> {
    /// The key, or one of its fields.
    Key,
    /// The whole value.
    Value,
    /// A field of the value.
    Field(&'a PathPattern),
    /// The topic's name.
    Topic,
    /// The partition's index.
    Partition,
    /// The offset or the timestamp.
    Position,
    /// The size of the key and the value.
    Size,
    /// A header.
    Header,
}

impl<'a> Comparison<'a> {
    /// The part of the record that it reads.
    pub fn operand(self) -> Operand<'a> {
        match self.part {
            Part::Key | Part::Json { is_of_key: true, .. } => Operand::Key,
            Part::Value => Operand::Value,
            Part::Json { path, .. } => Operand::Field(path),
            Part::Topic => Operand::Topic,
            Part::Partition => Operand::Partition,
            Part::Offset | Part::Timestamp => Operand::Position,
            Part::Size => Operand::Size,
            Part::Header(_) => Operand::Header,
        }
    }

    /// Whether it only tests if its operand is null.
    pub fn tests_presence(self) -> bool {
        matches!(self.expression, Expression::Has(_) | Expression::Compared(_, _, Literal::Null))
    }

    /// Its result for `record`, or `None` if that is undecided.
    pub fn holds(self, record: &RecordView<'_>) -> Option<bool> {
        let subject = LazyRecord {
            parts: record,
            selection: self.selection,
            key: OnceCell::new(),
            value: OnceCell::new(),
            text: OnceCell::new(),
            wrapped_types: Default::default(),
        };
        self.expression.is_true(&subject).ok()
    }
}

impl Condition {
    /// Combines the results that `test` gives for the comparisons. `None` stands for an unknown
    /// result, and is returned if the others do not decide the condition.
    pub fn decide(&self, test: &mut dyn FnMut(Comparison<'_>) -> Option<bool>) -> Option<bool> {
        decide(&self.expression, &self.selection, test)
    }
}

/// The parser bounds the depth of the recursion.
fn decide(
    expression: &Expression,
    selection: &Selection,
    test: &mut dyn FnMut(Comparison<'_>) -> Option<bool>,
) -> Option<bool> {
    match expression {
        Expression::Any(operands) | Expression::All(operands) => {
            let decisive = matches!(expression, Expression::Any(_));
            let mut result = Some(!decisive);
            for operand in operands {
                match decide(operand, selection, test) {
                    Some(holds) if holds == decisive => return Some(decisive),
                    other => result = result.and(other),
                }
            }
            result
        }
        Expression::Not(inner) => decide(inner, selection, test).map(|holds| !holds),
        // A caller may know the result for `null`, but not for the other literals.
        Expression::OneOf(_, comparisons) => decide(comparisons, selection, test),
        Expression::Has(part) | Expression::Matches(part, _) | Expression::Compared(part, ..) => {
            test(Comparison { expression, part, selection })
        }
    }
}
