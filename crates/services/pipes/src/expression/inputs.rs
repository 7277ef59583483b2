//! Finds what the expression of a `compute` transform reads.

use keld_filter::{Condition, Operand, PathPattern};

use super::{Assignment, Expression};

type FieldTest<'a> = &'a dyn Fn(&PathPattern) -> bool;

impl Assignment {
    /// The field that it sets.
    pub(crate) fn target(&self) -> &PathPattern {
        &self.field
    }

    /// Whether it reads only the key, the topic and the fields that pass `is_allowed`.
    pub(crate) fn reads_only(&self, is_allowed: FieldTest<'_>) -> bool {
        reads_only(&self.expression, is_allowed)
    }
}

fn reads_only(expression: &Expression, is_allowed: FieldTest<'_>) -> bool {
    let inner = |expression: &Expression| reads_only(expression, is_allowed);
    match expression {
        Expression::Literal(_) | Expression::KeyField(_) | Expression::Key | Expression::Topic => {
            true
        }
        Expression::Header(_)
        | Expression::Partition
        | Expression::Offset
        | Expression::Timestamp => false,
        Expression::Field(path) => is_allowed(path),
        Expression::Holds(condition) => condition_reads_only(condition, is_allowed),
        Expression::HoldsFor(operand, _) | Expression::Not(operand) => inner(operand),
        Expression::Chain(first, rest) => inner(first) && rest.iter().all(|(_, it)| inner(it)),
        Expression::Call(_, arguments) => arguments.iter().all(inner),
    }
}

/// Like [`Assignment::reads_only`], for a condition.
pub(crate) fn condition_reads_only(condition: &Condition, is_allowed: FieldTest<'_>) -> bool {
    let mut are_allowed = true;
    condition.decide(&mut |comparison| {
        are_allowed &= match comparison.operand() {
            Operand::Key | Operand::Topic => true,
            Operand::Field(path) => is_allowed(path),
            _ => false,
        };
        None
    });
    are_allowed
}
