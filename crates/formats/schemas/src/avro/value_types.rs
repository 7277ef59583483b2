//! Builds the [`TypeTree`] of an Avro value's plain JSON form.

use std::collections::BTreeMap;

use super::{AvroSchema, Kind, NESTING_MAX, Type, TypeId};
use crate::decimal::DecimalType;
use crate::json::Json;
use crate::{BinaryForm, Leaf, LogicalType, TypeTree, TypedValue};

/// The most types that are visited for a schema's shared tree. Named types expand exponentially.
const SHARED_TYPES_MAX: usize = 5000;

impl Type {
    /// The logical type of this type's values.
    pub fn leaf(&self) -> Option<Leaf> {
        let Some(of) = self.logical_type().or_else(|| self.connect_type()) else {
            return Leaf::of_duration_name(self.connect_name()?);
        };
        let mut leaf = Leaf::declared(of, BinaryForm::Latin1);
        if let (Leaf::Decimal { precision, size, .. }, Some(of)) = (&mut leaf, self.decimal()) {
            *precision = of.precision.and_then(|it| it.try_into().ok());
            *size = of.size.and_then(|it| it.try_into().ok());
        }
        Some(leaf)
    }

    /// The binary form of a decimal.
    pub fn decimal(&self) -> Option<DecimalType> {
        let LogicalType::Decimal(scale) = self.logical_type()? else { return None };
        let precision = self.properties.get("precision").and_then(Json::as_i64);
        let size = if let Kind::Fixed(_, size) = self.kind { Some(size) } else { None };
        Some(DecimalType { scale, precision: precision.map(i64::unsigned_abs), size })
    }
}

impl AvroSchema {
    /// Whether the schema has a `wanted` logical type at any depth.
    pub fn has_leaf(&self, wanted: fn(Leaf) -> bool) -> bool {
        self.types.iter().filter_map(Type::leaf).any(wanted)
    }

    /// Whether a union has a date or a time beside another branch that is `wanted`.
    pub fn has_time_union(&self, wanted: fn(&Type) -> bool) -> bool {
        let is_time = |id: TypeId| matches!(self.get(id).leaf(), Some(Leaf::Count(_)));
        self.types.iter().any(|it| {
            let Kind::Union(branches) = &it.kind else { return false };
            let time = branches.iter().find(|id| is_time(**id));
            time.is_some_and(|time| branches.iter().any(|id| id != time && wanted(self.get(*id))))
        })
    }

    /// The types that all values have. `None` if they depend on a union's branch or on recursion.
    pub fn shared_types(&self) -> Option<&TypeTree> {
        let build = || match self.has_leaf(|_| true) {
            true => self.shared_types_of(self.root),
            false => Some(TypeTree::Plain),
        };
        self.shared_types.get_or_init(build).as_ref()
    }

    /// Like [`Self::shared_types`] for the values of the type `id`, without a cache.
    pub fn shared_types_of(&self, id: TypeId) -> Option<TypeTree> {
        self.declared_types(id, 0, &mut { SHARED_TYPES_MAX })
    }

    /// The types of `value`, which this schema has decoded.
    pub(crate) fn types_of(&self, value: &TypedValue<'_>) -> TypeTree {
        self.shared_types().cloned().unwrap_or_else(|| self.value_types(self.root, value))
    }

    fn declared_types(&self, id: TypeId, depth: usize, budget: &mut usize) -> Option<TypeTree> {
        *budget = budget.checked_sub(1).filter(|_| depth <= NESTING_MAX)?;
        if let Some(leaf) = self.get(id).leaf() {
            return Some(TypeTree::Leaf(leaf));
        }

        let mut inner = |id: TypeId| self.declared_types(id, depth + 1, budget);
        Some(match &self.get(id).kind {
            Kind::Array(item) => TypeTree::array([inner(*item)?]),
            Kind::Map(item) => TypeTree::object([], &inner(*item)?),
            Kind::Record(_, record) => {
                let fields = record.fields.iter().map(|it| Some((it.name.as_str(), inner(it.of)?)));
                TypeTree::object(fields.collect::<Option<Vec<_>>>()?, &TypeTree::Plain)
            }
            Kind::Union(branches) => {
                let branches =
                    branches.iter().filter(|it| !matches!(self.get(**it).kind, Kind::Null));
                let mut all: Vec<TypeTree> =
                    branches.map(|it| inner(*it)).collect::<Option<_>>()?;
                let last = all.pop().unwrap_or(TypeTree::Plain);
                all.iter().all(|it| *it == last).then_some(last)?
            }
            _ => TypeTree::Plain,
        })
    }

    /// The recursion follows `value`, whose depth the decoder has bounded. A null and a default have
    /// the type of a union's first branch other than `null`.
    pub(super) fn value_types(&self, id: TypeId, value: &TypedValue<'_>) -> TypeTree {
        let mut branches = self.branches(&id).iter().map(|it| self.get(*it));
        let branch = match value {
            TypedValue::Union(branch, _) => branches.nth(branch.index),
            _ => branches.find(|it| !matches!(it.kind, Kind::Null)),
        };
        if let Some(leaf) = branch.and_then(Type::leaf) {
            return TypeTree::Leaf(leaf);
        }

        match (branch.map(|it| &it.kind), value.without_union()) {
            (Some(Kind::Array(item)), TypedValue::Array(items)) => {
                // The null gives an empty array the type of its items.
                let items = items.iter().chain(items.is_empty().then_some(&TypedValue::Null));
                TypeTree::array(items.map(|it| self.value_types(*item, it)))
            }
            (Some(Kind::Map(item)), TypedValue::Map(entries)) => {
                // The last of repeated keys wins.
                let entries: BTreeMap<&str, TypeTree> =
                    entries.iter().map(|(key, it)| (&**key, self.value_types(*item, it))).collect();
                TypeTree::object(entries, &TypeTree::Plain)
            }
            (Some(Kind::Record(_, record)), TypedValue::Record(values)) => {
                let fields = record.fields.iter().zip(values);
                let fields =
                    fields.map(|(field, (_, it))| (&*field.name, self.value_types(field.of, it)));
                TypeTree::object(fields, &TypeTree::Plain)
            }
            _ => TypeTree::Plain,
        }
    }
}
