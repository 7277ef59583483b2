//! Keeps one unit in each field whose schema declares none.
//!
//! A plain number stores a time as its count, and plain `bytes` store a decimal without its scale. The
//! first value decides the field's unit or scale, and a later time is converted to it.

use std::collections::BTreeMap;
use std::sync::Arc;

use keld_schemas::{DataType, Leaf, LogicalType, TypeTree, convert_count, decimal};
use parking_lot::Mutex;
use serde_json::Value;

/// The units by the path of their field: nanoseconds for a count, and the scale for bytes. The schema
/// bounds their number. Clones share them, so they outlast a new version of the schema.
#[derive(Clone, Debug, Default)]
pub struct FirstUnits(Arc<Mutex<BTreeMap<String, i64>>>);

impl FirstUnits {
    /// The units so far, for storage.
    pub fn to_map(&self) -> BTreeMap<String, i64> {
        self.0.lock().clone()
    }

    /// Adds the units that an earlier run has stored.
    pub fn restore(&self, stored: BTreeMap<String, i64>) {
        self.0.lock().extend(stored);
    }

    fn first(&self, path: &str, own: i64) -> i64 {
        let mut units = self.0.lock();
        units.get(path).copied().unwrap_or_else(|| *units.entry(path.to_owned()).or_insert(own))
    }

    /// Notes the units of the times in `types`, at `path`. Returns whether any has had another.
    pub fn note(&self, types: &TypeTree, path: &str) -> bool {
        let note = |name: &str, types: &TypeTree| self.note(types, &format!("{path}.{name}"));
        match types.encoding() {
            TypeTree::Leaf(leaf) => unit_ns(*leaf).is_some_and(|own| self.first(path, own) != own),
            TypeTree::Object(fields) => (fields.listed.iter())
                .fold(note("*", &fields.others), |any, (name, it)| any | note(name, it)),
            TypeTree::Array(items) => (items.listed.values())
                .fold(note("*", &items.others), |any, it| any | note("*", it)),
            _ => false,
        }
    }

    /// Gives the times in the JSON `value`, at `path`, their first unit. A finer one becomes a fraction.
    pub fn rescale(&self, value: &mut Value, types: &TypeTree, path: &str) {
        match (value, types.encoding()) {
            (Value::Object(values), TypeTree::Object(fields)) => {
                for (name, value) in values {
                    let own = if fields.listed.contains_key(name) { name } else { "*" };
                    self.rescale(value, types.field(name), &format!("{path}.{own}"));
                }
            }
            (Value::Array(values), TypeTree::Array(_)) => {
                for (index, value) in values.iter_mut().enumerate() {
                    self.rescale(value, types.item(index), &format!("{path}.*"));
                }
            }
            (value, TypeTree::Leaf(leaf)) => {
                let Some((count, own)) = value.as_i64().zip(unit_ns(*leaf)) else { return };
                let first = self.first(path, own);
                let exact = convert_count(count, own, first).map(Value::from).or_else(|| {
                    let nanos = decimal::parse(&(i128::from(count) * i128::from(own)).to_string())?;
                    (nanos / first).to_plain_string().parse().ok()
                });
                *value = exact.unwrap_or_else(|| count.into());
            }
            _ => {}
        }
    }

    /// Converts the times in `value`, at `path`, for which `target` declares a plain number. The JSON
    /// parser's depth limit bounds the recursion.
    pub(super) fn apply(
        &self,
        value: &mut Value,
        types: &TypeTree,
        target: &TypeTree,
        path: &mut String,
    ) -> Result<(), String> {
        if let Some(leaf) = types.leaf() {
            return self.apply_to_leaf(value, leaf, target, path);
        }

        let length = path.len();
        let mut enter = |name: &str, value: &mut Value, types: &TypeTree, target: &TypeTree| {
            if types.is_uniform() {
                return Ok(());
            }
            path.extend([".", name]);
            let applied = self.apply(value, types, target, path);
            path.truncate(length);
            applied
        };
        match value {
            Value::Object(fields) => fields.iter_mut().try_for_each(|(name, it)| {
                // The entries of a map share their unit.
                let is_field = target.record_fields().is_some();
                enter(if is_field { name } else { "*" }, it, types.field(name), target.field(name))
            }),
            Value::Array(items) => (items.iter_mut().enumerate())
                .try_for_each(|(index, it)| enter("*", it, types.item(index), target.item(index))),
            _ => Ok(()),
        }
    }

    fn apply_to_leaf(
        &self,
        value: &mut Value,
        leaf: Leaf,
        target: &TypeTree,
        path: &str,
    ) -> Result<(), String> {
        if let Leaf::Decimal { scale, .. } | Leaf::Digits(scale) = leaf
            && matches!(target.leaf(), Some(Leaf::Bytes(_)))
            && !value.is_null()
            && self.first(path, scale) != scale
        {
            return Err(format!(
                "field {path} has stored decimals of another scale as plain bytes: give it a \
                 decimal type"
            ));
        }
        let Some(own) = unit_ns(leaf) else { return Ok(()) };
        let Some(count) = value.as_i64().filter(|_| is_plain_number(target)) else { return Ok(()) };

        let first = self.first(path, own);
        if first != own {
            let converted = convert_count(count, own, first).ok_or_else(|| {
                format!(
                    "field {path} has stored times in another unit, in which {count} has no exact \
                     value: write the time to a new field with a time type"
                )
            });
            *value = converted?.into();
        }
        Ok(())
    }
}

/// The nanoseconds in the unit of a count, unless a transform has assigned a plain number.
fn unit_ns(leaf: Leaf) -> Option<i64> {
    match leaf {
        Leaf::Count(of) => Some(of.unit_ns()),
        Leaf::ImpliedCount(_, unit_ns) => Some(unit_ns),
        Leaf::DurationCount(unit) => Some(LogicalType::Time(unit).unit_ns()),
        _ => None,
    }
}

fn is_plain_number(types: &TypeTree) -> bool {
    use DataType::{AnyOf, Float32, Float64, Int16, Int32, Int64, Integer, UInt32, UInt64, Union};

    match types.declaration().map(|it| &it.of) {
        Some(AnyOf(all) | Union(all)) => {
            all.iter().any(is_plain_number) && all.iter().all(|it| it.leaf().is_none())
        }
        Some(Int16 | Int32 | Int64 | UInt32 | UInt64 | Integer | Float32 | Float64) => true,
        _ => false,
    }
}
