//! Infers and widens column types from values.
//!
//! Types only move forward in `int`, `long`, `double`, `decimal`, `string`, so inference ends.

use std::collections::BTreeSet;

use keld_schemas::Node;
use serde_json::Value;

use crate::column_types::{DEPTH_MAX, TypeRules};
use crate::datum::{Datum, has_json_form, microseconds};
use crate::decimal;
use crate::iceberg_schema::{ColumnType, Field, PRECISION_MAX, Schema, is_free};

/// The maximum number of primitive fields in a table, since each costs memory and time in every data
/// file. Further fields are stored together in the column `_other`.
pub(crate) const COLUMNS_MAX: usize = 1000;

/// The maximum number of inferred fields of a struct, so that one object with arbitrary keys cannot
/// use up [`COLUMNS_MAX`].
const STRUCT_FIELDS_MAX: usize = 200;

/// The scale of an inferred decimal with a fraction. It leaves 20 digits before the point.
const INFERRED_SCALE: u8 = 18;

/// The cost of changing a column's type, in ascending order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum WideningCost {
    /// Iceberg allows the type change as a metadata-only update, without rewriting data files.
    Metadata,
    /// The numbers in existing data files must be rewritten as another numeric type.
    RewriteAsNumber,
    /// The values in existing data files must be rewritten as strings.
    RewriteAsText,
    Impossible,
}

/// The options for inferring Iceberg column types from JSON values.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Inference {
    /// Whether a string that looks like a timestamp makes a timestamp column.
    pub(crate) detects_timestamps: bool,
    pub(crate) rules: TypeRules,
}

/// Whether a column of this type stores all of `node`.
pub(crate) fn fits(node: Node<'_>, kind: &ColumnType, rules: TypeRules) -> bool {
    let mut is_partial = false;
    *kind == ColumnType::String
        || Datum::of_node(node, kind, rules, &mut is_partial).is_some() && !is_partial
}

impl Inference {
    /// Widens the column type `kind` until it can store `node`. Values that fit the old type may
    /// not fit the new one, so the caller may have to check earlier values again.
    pub(crate) fn adapt(self, kind: &mut ColumnType, node: Node<'_>, depth: usize) {
        if *kind == ColumnType::Unknown {
            *kind = self.rules.nested_type(node.types, depth);
        }
        if *kind == ColumnType::Unknown {
            *kind = self.narrowest(node.value, depth);
        }

        let child = |name: &str, value| Node { value, types: node.types.field(name) };
        match (&mut *kind, node.value) {
            (ColumnType::Struct(fields), Value::Object(values)) => {
                for (name, value) in values {
                    if fields.len() < STRUCT_FIELDS_MAX && is_free(fields, name) {
                        fields.push(Field::new(name, ColumnType::Unknown));
                    }
                    if let Some(field) = fields.iter_mut().find(|field| field.name == *name) {
                        self.adapt(&mut field.kind, child(name, value), depth + 1);
                    }
                }
            }
            (ColumnType::List(element), Value::Array(_)) => {
                for item in node.items() {
                    self.adapt(&mut element.kind, item, depth + 1);
                }
            }
            (ColumnType::Map(pair), Value::Object(entries)) => {
                for (key, value) in entries {
                    self.adapt(&mut pair[1].kind, child(key, value), depth + 1);
                }
            }
            (current, _) if fits(node, current, self.rules) => {}
            (current, _) => {
                let mut wider = wider_types(current, node, self.rules).into_iter();
                *current =
                    wider.find(|it| fits(node, it, self.rules)).unwrap_or(ColumnType::String);
            }
        }
    }

    fn narrowest(self, value: &Value, depth: usize) -> ColumnType {
        let is_timestamp = || microseconds(Node::untyped(value)).is_some();
        match value {
            Value::Null => ColumnType::Unknown,
            Value::Bool(_) => ColumnType::Boolean,
            Value::Number(_) => ColumnType::Long,
            Value::String(_) if self.detects_timestamps && is_timestamp() => {
                ColumnType::Timestamptz
            }
            Value::String(text) if matches!(&**text, "Infinity" | "-Infinity") => {
                ColumnType::Double
            }
            Value::Array(_) if depth < DEPTH_MAX => ColumnType::list(ColumnType::Unknown),
            Value::Object(_) if depth < DEPTH_MAX => ColumnType::Struct(Vec::new()),
            Value::String(_) | Value::Array(_) | Value::Object(_) => ColumnType::String,
        }
    }
}

/// The numeric types to try, in order, for a value that does not fit `kind`.
fn wider_types(kind: &ColumnType, node: Node<'_>, rules: TypeRules) -> Vec<ColumnType> {
    let widest = |scale: u8| ColumnType::Decimal(PRECISION_MAX, scale);
    let declared = rules.column_type(node.types);
    match (kind, node.value) {
        (ColumnType::Int | ColumnType::Long, Value::Number(number)) => match declared {
            decimal @ ColumnType::Decimal(..) => vec![decimal, widest(INFERRED_SCALE)],
            _ if decimal::is_integer(number) => vec![ColumnType::Long, widest(0)],
            _ => vec![ColumnType::Double, widest(INFERRED_SCALE)],
        },
        // Only `NaN` and the infinities fit.
        (ColumnType::Int | ColumnType::Long, Value::String(_)) => vec![ColumnType::Double],
        (ColumnType::Float | ColumnType::Double, Value::Number(_)) => {
            vec![ColumnType::Double, widest(INFERRED_SCALE)]
        }
        (&ColumnType::Decimal(precision, scale), _) => {
            let declared = Some(declared).filter(|declared| {
                matches!(*declared, ColumnType::Decimal(p, s) if s >= scale && p - s >= precision - scale)
            });
            declared.into_iter().chain([widest(scale), widest(scale.max(INFERRED_SCALE))]).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the cost of changing a column from its committed type `old` to the type `new`, which
/// [`Inference::adapt`] derived from it.
pub(crate) fn cost(old: &ColumnType, new: &ColumnType) -> WideningCost {
    match (old, new) {
        _ if old == new => WideningCost::Metadata,
        _ if old.is_same_container(new) => {
            let pairs = old.children().iter().zip(new.children());
            let costs = pairs.map(|(old, new)| cost(&old.kind, &new.kind));
            costs.max().unwrap_or(WideningCost::Metadata)
        }
        (ColumnType::Int, ColumnType::Long) | (ColumnType::Float, ColumnType::Double) => {
            WideningCost::Metadata
        }
        (ColumnType::Decimal(_, old), ColumnType::Decimal(_, new)) if old == new => {
            WideningCost::Metadata
        }
        (ColumnType::Date, ColumnType::Timestamp | ColumnType::Timestamptz) => {
            WideningCost::RewriteAsNumber
        }
        _ if !has_json_form(old) => WideningCost::Impossible,
        (_, ColumnType::String) => WideningCost::RewriteAsText,
        _ => WideningCost::RewriteAsNumber,
    }
}

/// Compares a column's `old` and `new` types, including nested fields. Wherever the type change is
/// more than an Iceberg metadata update, sets the type in `new` to `string`, which can store every
/// value that has a JSON form.
pub(crate) fn fall_back_to_text(old: &ColumnType, new: &mut ColumnType) {
    if old.is_same_container(new) {
        for (old, new) in old.children().iter().zip(new.children_mut()) {
            fall_back_to_text(&old.kind, &mut new.kind);
        }
    } else if cost(old, new) != WideningCost::Metadata
        && has_json_form(old)
        && *old != ColumnType::Date
    {
        *new = ColumnType::String;
    }
}

fn clear_ids(field: &mut Field) {
    field.id = 0;
    field.kind.children_mut().iter_mut().for_each(clear_ids);
}

/// Finalizes `schema`, which was evolved from the table's schema `committed`, by assigning IDs to
/// its new fields. Returns whether a column was replaced, which requires rewriting the data files.
///
/// A new field is dropped instead if it has had no value, if it exceeds [`COLUMNS_MAX`], or if its
/// full name is already in use or in `taken`.
pub(crate) fn finish(schema: &mut Schema, committed: &Schema, mut taken: BTreeSet<String>) -> bool {
    collect_names(&committed.fields, "", &mut taken);
    remove_ambiguous(&mut schema.fields, "", &mut taken);
    let mut budget = COLUMNS_MAX.saturating_sub(committed.fields.iter().map(Field::leaves).sum());
    limit(&mut schema.fields, &mut budget);
    let mut is_replaced = false;
    for (old, new) in committed.fields.iter().zip(&mut schema.fields) {
        if cost(&old.kind, &new.kind) != WideningCost::Metadata {
            clear_ids(new);
            is_replaced = true;
        }
    }
    assign_ids(schema);
    is_replaced
}

fn full_name(prefix: &str, field: &Field) -> String {
    format!("{prefix}{}", field.name.to_lowercase())
}

fn collect_names(fields: &[Field], prefix: &str, names: &mut BTreeSet<String>) {
    for field in fields {
        let name = full_name(prefix, field);
        collect_names(field.kind.children(), &format!("{name}."), names);
        names.insert(name);
    }
}

/// Removes the new fields that have no type yet, or whose full dotted name is already in `taken`.
/// Iceberg rejects a schema with both a column `a.b` and a field `b` in a struct `a`.
fn remove_ambiguous(fields: &mut Vec<Field>, prefix: &str, taken: &mut BTreeSet<String>) {
    fields.retain_mut(|field| field.kind != ColumnType::Unknown && resolve(field, prefix, taken));
}

/// Adds the full dotted name of a new field to `taken`, and picks a type for the field if it has
/// held only empty arrays or objects. Returns false if the name was already in `taken`.
fn resolve(field: &mut Field, prefix: &str, taken: &mut BTreeSet<String>) -> bool {
    let name = full_name(prefix, field);
    if field.id == 0 && !taken.insert(name.clone()) {
        return false;
    }
    let prefix = format!("{name}.");
    if let ColumnType::Struct(fields) = &mut field.kind {
        remove_ambiguous(fields, &prefix, taken);
        if !fields.is_empty() {
            return true;
        }
        // Parquet has no empty struct.
        field.kind = ColumnType::map(ColumnType::String);
    }
    let is_unique = field.kind.children_mut().iter_mut().all(|it| resolve(it, &prefix, taken));
    if !is_unique || field.kind == ColumnType::Unknown {
        field.kind = ColumnType::String;
    }
    true
}

pub(crate) fn assign_ids(schema: &mut Schema) {
    fn assign(fields: &mut [Field], last_id: &mut i32) {
        for field in fields {
            if field.id == 0 {
                *last_id = last_id.saturating_add(1);
                field.id = *last_id;
            }
            assign(field.kind.children_mut(), last_id);
        }
    }
    assign(&mut schema.fields, &mut schema.last_id);
}

fn limit(fields: &mut Vec<Field>, budget: &mut usize) {
    fn limit_nested(kind: &mut ColumnType, budget: &mut usize) {
        match kind {
            ColumnType::Struct(fields) => limit(fields, budget),
            other => {
                other.children_mut().iter_mut().for_each(|it| limit_nested(&mut it.kind, budget));
            }
        }
    }
    fields.retain_mut(|field| {
        if field.id != 0 {
            limit_nested(&mut field.kind, budget);
            return true;
        }
        if field.leaves() > *budget {
            field.kind = ColumnType::String;
        }
        budget.checked_sub(field.leaves()).map(|left| *budget = left).is_some()
    });
}
