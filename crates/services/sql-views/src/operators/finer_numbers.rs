//! Lets the state of an aggregate keep its scale when its argument gets more decimal places.
//!
//! Sums and the keys of distinct values are stored unscaled. They keep their first scale, and a number
//! with more places is split into that part and a rest, so no stored entry has to be rewritten.

use std::cmp::Ordering;

use super::accumulator::{Call, Value};

/// A rest counts in units of this many places beyond the first scale.
pub(crate) const ADDED_PLACES_MAX: u32 = 18;

impl Value {
    /// The value as the state stores it, if its scale has grown by `added_places`.
    pub(crate) fn split(self, added_places: u32) -> Self {
        let Self::Number(number) = self else { return self };
        let unit = 10_i128.pow(added_places);
        let rest = number.rem_euclid(unit) as i64 * 10_i64.pow(ADDED_PLACES_MAX - added_places);
        match rest {
            0 => Self::Number(number / unit),
            _ => Self::Finer(number.div_euclid(unit), rest),
        }
    }
}

impl Call {
    /// The unscaled number, in the argument's scale, of a stored one and its `rest`.
    pub(super) fn joined(&self, number: i128, rest: i128) -> i128 {
        let rest = rest / 10_i128.pow(ADDED_PLACES_MAX - self.added_places);
        number.saturating_mul(10_i128.pow(self.added_places)).saturating_add(rest)
    }

    /// The inverse of [`Value::split`].
    pub(super) fn restored(&self, value: &Value) -> Value {
        match value {
            Value::Number(number) => Value::Number(self.joined(*number, 0)),
            Value::Finer(number, rest) => Value::Number(self.joined(*number, (*rest).into())),
            Value::Text(_) => value.clone(),
        }
    }
}

impl Ord for Value {
    fn cmp(&self, other: &Self) -> Ordering {
        fn key(value: &Value) -> (Option<&str>, i128, i64) {
            match value {
                Value::Number(number) => (None, *number, 0),
                Value::Finer(number, rest) => (None, *number, *rest),
                Value::Text(text) => (Some(text), 0, 0),
            }
        }
        key(self).cmp(&key(other))
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_stored_alike_at_every_scale_and_keeps_its_order() {
        assert_eq!(Value::Number(-700).split(2), Value::Number(-7));
        assert_eq!(Value::Number(-195).split(1), Value::Number(-19_500).split(3));
        assert!([-200, -195, -100, -1, 0, 1, 100].map(|it| Value::Number(it).split(2)).is_sorted());
    }
}
