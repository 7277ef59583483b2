//! Builds the [`TypeTree`] of an Avro schema, and that of one value's plain JSON form.

use std::collections::BTreeMap;

use super::{AvroSchema, Kind, Type, TypeId};
use crate::decimal::DecimalType;
use crate::json::Json;
use crate::type_tree::{DECLARED_DEPTH_MAX, DECLARED_TYPES_MAX};
use crate::{BinaryForm, DataType, Leaf, Origin, RecordField, TypeTree, TypedValue};

/// The depth to which a recursive record is repeated. Parquet files have structs for these levels.
const REPETITION_DEPTH_MAX: usize = 8;

/// Expands the named types of one schema.
struct Expansion<'a> {
    schema: &'a AvroSchema,
    /// The records that enclose the current type.
    records: Vec<TypeId>,
    /// How many of them are repetitions.
    repetitions: usize,
    /// The types that may still be expanded outside repetitions, and inside them. One recursive
    /// field must not use up those of the fields after it.
    budgets: [usize; 2],
    /// Whether every value has the encodings of the tree.
    is_exact: bool,
}

impl Type {
    /// The encoding of this type's values.
    pub fn leaf(&self) -> Option<Leaf> {
        let form = BinaryForm::Latin1;
        if !matches!(self.kind, Kind::Bytes | Kind::Fixed(..)) {
            return self.logical_type().map(Leaf::Count).or_else(|| self.connect_leaf());
        }
        Some(self.decimal().map_or(Leaf::Bytes(form), |of| Leaf::Decimal {
            scale: of.scale,
            form,
            precision: of.precision.and_then(|it| it.try_into().ok()),
            size: of.size.and_then(|it| it.try_into().ok()),
        }))
    }

    /// The encoding that only [`Self::connect_name`] gives this type.
    pub(super) fn connect_leaf(&self) -> Option<Leaf> {
        Leaf::of_connect_name(self.connect_name()?, BinaryForm::Latin1)
    }

    pub(super) fn decimal_scale(&self) -> Option<i64> {
        // Each decoded value asks, and a search of these few names is faster than their hash.
        let property = |name: &str| Some(self.properties.iter().find(|it| it.0 == name)?.1);
        let is_decimal = matches!(self.kind, Kind::Bytes | Kind::Fixed(..))
            && property("logicalType").and_then(Json::as_str) == Some("decimal");
        is_decimal.then(|| property("scale").and_then(Json::as_i64).unwrap_or(0))
    }

    /// The binary form of a decimal.
    pub fn decimal(&self) -> Option<DecimalType> {
        let scale = self.decimal_scale()?;
        let precision = self.properties.get("precision").and_then(Json::as_i64);
        let size = if let Kind::Fixed(_, size) = self.kind { Some(size) } else { None };
        Some(DecimalType { scale, precision: precision.map(i64::unsigned_abs), size })
    }

    /// The declaration of a type that is not a container or a union.
    fn declaration(&self) -> Option<TypeTree> {
        let logical_name = self.properties.get("logicalType").and_then(Json::as_str);
        let leaf = self.leaf();
        if let Some(of) = self.connect_name().and_then(DataType::of_connect_name) {
            let origin =
                if self.logical_type().is_some() { Origin::Avro } else { Origin::ConnectName };
            return Some(TypeTree::declared(of, origin, leaf));
        }

        let of = match (&self.kind, leaf) {
            (Kind::String | Kind::Fixed(_, 16), _) if logical_name == Some("uuid") => {
                DataType::Uuid
            }
            (_, Some(Leaf::Decimal { scale, .. })) => {
                let precision = self.properties.get("precision").and_then(Json::as_i64);
                DataType::Decimal { precision, scale }
            }
            (_, Some(leaf)) => leaf.data_type(),
            (Kind::Null, _) => DataType::Null,
            (Kind::Boolean, _) => DataType::Boolean,
            (Kind::Int, _) => DataType::Int32,
            (Kind::Long, _) => DataType::Int64,
            (Kind::Float, _) => DataType::Float32,
            (Kind::Double, _) => DataType::Float64,
            (Kind::String | Kind::Enum(..), _) => DataType::Text,
            _ => return None,
        };
        Some(TypeTree::declared(of, Origin::Avro, leaf))
    }
}

impl<'a> Expansion<'a> {
    fn new(schema: &'a AvroSchema) -> Self {
        let budgets = [DECLARED_TYPES_MAX; 2];
        Self { schema, records: Vec::new(), repetitions: 0, budgets, is_exact: true }
    }

    fn types(&mut self, id: TypeId, depth: usize) -> TypeTree {
        let is_repetition = self.records.contains(&id);
        let is_repeated = is_repetition || self.repetitions > 0;
        let depth_max = if is_repeated { REPETITION_DEPTH_MAX } else { DECLARED_DEPTH_MAX };
        let budget = &mut self.budgets[usize::from(is_repeated)];
        let is_cut = depth > depth_max || *budget == 0;
        *budget = budget.saturating_sub(1);

        let schema = self.schema;
        let avro = schema.get(id);
        if let Some(declared) = avro.declaration() {
            return declared;
        }
        match &avro.kind {
            Kind::Union(branches) => self.union(branches, depth),
            _ if is_cut => {
                self.is_exact = false;
                TypeTree::declared(DataType::Json, Origin::Avro, None)
            }
            Kind::Array(item) => TypeTree::list(self.types(*item, depth + 1)),
            Kind::Map(value) => TypeTree::map(self.types(*value, depth + 1)),
            Kind::Record(_, record) => {
                self.records.push(id);
                self.repetitions += usize::from(is_repetition);
                let fields = record.fields.iter().map(|field| {
                    let is_nullable =
                        schema.branches(&field.of).iter().any(|it| schema.is_null(*it));
                    (RecordField::new(&field.name, is_nullable), self.types(field.of, depth + 1))
                });
                let fields = fields.collect();
                self.repetitions -= usize::from(is_repetition);
                self.records.pop();
                TypeTree::record(fields, TypeTree::Plain, is_repetition)
            }
            _ => TypeTree::Plain,
        }
    }

    fn union(&mut self, branches: &[TypeId], depth: usize) -> TypeTree {
        let schema = self.schema;
        let branches = branches.iter().filter(|it| !schema.is_null(**it));
        let branches: Vec<TypeTree> = branches.map(|it| self.types(*it, depth)).collect();
        if let [only] = &branches[..] {
            return only.clone();
        }

        let mut encodings = branches.iter().map(TypeTree::encodings);
        let first = encodings.next().unwrap_or(TypeTree::Plain);
        let is_shared = encodings.all(|it| it == first);
        self.is_exact &= is_shared;
        let encoding = if is_shared { first } else { TypeTree::Plain };
        TypeTree::with_encoding(DataType::Union(branches), Origin::Avro, encoding)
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

    /// Whether a union has several branches besides `null`.
    pub fn has_alternatives(&self) -> bool {
        self.types.iter().any(|it| {
            let Kind::Union(branches) = &it.kind else { return false };
            branches.iter().filter(|id| !self.is_null(**id)).count() > 1
        })
    }

    /// The declared types.
    pub fn types(&self) -> &TypeTree {
        self.declared_types.get_or_init(|| Expansion::new(self).types(self.root, 0))
    }

    /// The encodings that all values have. `None` if they depend on a union's branch or on recursion.
    pub fn shared_types(&self) -> Option<&TypeTree> {
        let build = || match self.has_leaf(|_| true) {
            true => self.shared_types_of(self.root),
            false => Some(TypeTree::Plain),
        };
        self.shared_types.get_or_init(build).as_ref()
    }

    /// Like [`Self::shared_types`] for the values of the type `id`, without a cache.
    pub fn shared_types_of(&self, id: TypeId) -> Option<TypeTree> {
        let mut expansion = Expansion::new(self);
        let types = expansion.types(id, 0);
        expansion.is_exact.then(|| types.encodings())
    }

    /// The encodings of `value`, which this schema has decoded.
    pub(crate) fn types_of(&self, value: &TypedValue<'_>) -> TypeTree {
        self.shared_types().cloned().unwrap_or_else(|| self.value_types(self.root, value))
    }

    fn is_null(&self, id: TypeId) -> bool {
        matches!(self.get(id).kind, Kind::Null)
    }

    /// The recursion follows `value`, whose depth the decoder has bounded. A null and a default have
    /// the type of a union's first branch other than `null`.
    pub(crate) fn value_types(&self, id: TypeId, value: &TypedValue<'_>) -> TypeTree {
        let mut branches = self.branches(&id).iter().map(|it| self.get(*it));
        let branch = match value {
            TypedValue::Union(branch, _) => branches.nth(branch.index),
            _ => branches.find(|it| !matches!(it.kind, Kind::Null)),
        };
        if let Some(leaf) = branch.and_then(Type::leaf) {
            // Bytes that were promoted to a string no longer have the writer's declaration.
            if matches!(value.without_union(), TypedValue::Text(_)) {
                return TypeTree::declared(DataType::Other, Origin::Transform, None);
            }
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
