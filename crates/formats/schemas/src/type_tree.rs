//! The types of a key or a value, in a tree that has the shape of its JSON.
//!
//! A type belongs to a position, never to a name or a value. The records of one schema share one
//! tree, and a change copies only the branches on its path.

mod text;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;

use crate::change_event::leading_wrapper_parts;
use crate::{LogicalType, TimeUnit};

/// The types of a JSON value and of everything in it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum TypeTree {
    /// JSON without a schema.
    #[default]
    Unknown,
    /// The JSON means what it shows: a string is text, and a number is a number.
    Plain,
    /// The JSON encodes a decimal, a time or bytes.
    Leaf(Leaf),
    /// An object.
    Object(Arc<Children<String>>),
    /// An array.
    Array(Arc<Children<usize>>),
}

/// The types of an object's fields or of an array's items.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Children<Key> {
    /// The children whose type is not `others`.
    pub listed: BTreeMap<Key, TypeTree>,
    /// The type of every other child.
    pub others: TypeTree,
}

/// The meaning and the JSON encoding of one value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Leaf {
    /// A date or a time that the record's own schema declares, as a count of its unit.
    Count(LogicalType),
    /// A date or a time that a source's column, an earlier pipe or arithmetic implies, as a count of
    /// this many nanoseconds. Released outputs show it as that count.
    ImpliedCount(LogicalType, i64),
    /// A number without a unit that a transform has stored in a field of this type.
    AssignedCount(LogicalType),
    /// Protobuf's `Timestamp`: an object with `seconds` and `nanos`.
    Timestamp,
    /// Protobuf's `Duration`, which has the same fields.
    Duration,
    /// A length of time as a count of this unit: Debezium's duration, or MySQL's `TIME`.
    DurationCount(TimeUnit),
    /// Binary data.
    Bytes(BinaryForm),
    /// The unscaled integer of a decimal, in two's complement.
    Decimal {
        /// The number of fractional digits.
        scale: i64,
        /// The encoding of the bytes.
        form: BinaryForm,
        /// The precision that an Avro schema declares.
        precision: Option<u16>,
        /// The size of an Avro `fixed`.
        size: Option<u16>,
    },
    /// Debezium's decimal: an object with `scale` and `value`.
    VariableDecimal(BinaryForm),
    /// A decimal with this scale that is written out in digits.
    Digits(i64),
}

/// The encoding of bytes in a JSON string.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BinaryForm {
    /// One character for each byte, as in Avro's JSON encoding.
    Latin1,
    /// Base64, as Protobuf and Kafka Connect write it.
    Base64,
}

/// One step from a JSON value to a child.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Segment {
    /// A field of an object.
    Field(String),
    /// An item of an array.
    Item(usize),
}

impl Segment {
    /// The value at the exact position `path`.
    pub fn follow<'a>(value: &'a mut Value, path: &[Self]) -> Option<&'a mut Value> {
        path.iter().try_fold(value, |value, segment| match segment {
            Self::Field(name) => value.get_mut(name),
            Self::Item(index) => value.get_mut(index),
        })
    }
}

impl Leaf {
    /// The leaf for a type that a schema declares. `form` is the format's encoding of bytes.
    pub fn declared(of: LogicalType, form: BinaryForm) -> Self {
        match of {
            LogicalType::Decimal(scale) => {
                Self::Decimal { scale, form, precision: None, size: None }
            }
            LogicalType::VariableScaleDecimal => Self::VariableDecimal(form),
            LogicalType::Bytes => Self::Bytes(form),
            time => Self::Count(time),
        }
    }

    /// The leaf for the name that Debezium's schemas give a duration.
    pub fn of_duration_name(name: &str) -> Option<Self> {
        match name {
            "io.debezium.time.MicroDuration" => Some(Self::DurationCount(TimeUnit::Micros)),
            "io.debezium.time.NanoDuration" => Some(Self::DurationCount(TimeUnit::Nanos)),
            _ => None,
        }
    }

    /// The type of a count, and the nanoseconds in its unit.
    pub fn unit(self) -> Option<(LogicalType, i64)> {
        match self {
            Self::Count(of) | Self::AssignedCount(of) => Some((of, of.unit_ns()?.try_into().ok()?)),
            Self::ImpliedCount(of, unit_ns) => Some((of, unit_ns)),
            _ => None,
        }
    }

    /// The type of a count, unless arithmetic has given it another unit than that of the type.
    pub fn time_type(self) -> Option<LogicalType> {
        let (of, unit_ns) = self.unit()?;
        (of.unit_ns() == Some(unit_ns.into())).then_some(of)
    }

    /// Whether the JSON has a decimal's bytes instead of its digits.
    pub fn is_binary_decimal(self) -> bool {
        matches!(self, Self::Decimal { .. } | Self::VariableDecimal(_))
    }
}

impl<Key: Ord> Children<Key> {
    fn new(listed: impl IntoIterator<Item = (Key, TypeTree)>, others: TypeTree) -> Self {
        Self { listed: listed.into_iter().filter(|(_, types)| *types != others).collect(), others }
    }

    fn into_tree(self, wrap: fn(Arc<Self>) -> TypeTree) -> TypeTree {
        if self.listed.is_empty() && self.others.is_uniform() {
            self.others
        } else {
            wrap(Arc::new(self))
        }
    }

    fn child_mut(&mut self, key: Key) -> &mut TypeTree {
        self.listed.entry(key).or_insert_with(|| self.others.clone())
    }

    fn has(&self, wanted: fn(Leaf) -> bool) -> bool {
        self.listed.values().chain([&self.others]).any(|child| child.has(wanted))
    }

    fn size(&self) -> usize {
        self.listed.values().chain([&self.others]).map(TypeTree::size).sum()
    }
}

impl TypeTree {
    /// An object with `fields`, whose other fields have the type `others`.
    pub fn object<'a>(fields: impl IntoIterator<Item = (&'a str, Self)>, others: &Self) -> Self {
        let fields = fields.into_iter().filter(|(_, types)| types != others);
        let fields = fields.map(|(name, types)| (name.to_owned(), types));
        Children::new(fields, others.clone()).into_tree(Self::Object)
    }

    /// An array with `items`. Further items have the type of the first.
    pub fn array(items: impl IntoIterator<Item = Self>) -> Self {
        let mut items = items.into_iter().enumerate();
        let first = items.next().map_or(Self::Plain, |(_, types)| types);
        Children::new(items, first).into_tree(Self::Array)
    }

    /// The types of `value`, if it has Kafka Connect's `schema` and `payload` wrapper.
    pub fn of_wrapper(value: &Value) -> Option<Self> {
        let (schema, _) = leading_wrapper_parts(value).filter(|(schema, _)| !schema.is_null())?;
        Some(Self::object([("payload", Self::of_connect(schema))], &Self::Plain))
    }

    /// The types of a Kafka Connect schema. The JSON parser's depth limit bounds the recursion.
    pub fn of_connect(schema: &Value) -> Self {
        if let Some(of) = LogicalType::of_connect(schema) {
            return Self::Leaf(Leaf::declared(of, BinaryForm::Base64));
        }
        if let Some(leaf) = schema["name"].as_str().and_then(Leaf::of_duration_name) {
            return Self::Leaf(leaf);
        }

        let inner = |name: &str| Self::of_connect(&schema[name]);
        match schema["type"].as_str() {
            Some("bytes") => Self::Leaf(Leaf::Bytes(BinaryForm::Base64)),
            Some("array") => Self::array([inner("items")]),
            // A map whose keys are not strings is an array of pairs.
            Some("map") if schema["keys"]["type"].as_str().is_some_and(|it| it != "string") => {
                Self::array([Self::array([inner("keys"), inner("values")])])
            }
            Some("map") => Self::object([], &inner("values")),
            _ => {
                let fields = schema["fields"].as_array().into_iter().flatten();
                let fields =
                    fields.filter_map(|it| Some((it["field"].as_str()?, Self::of_connect(it))));
                Self::object(fields, &Self::Plain)
            }
        }
    }

    /// Whether every position has this same type, so that moving values changes no type.
    #[inline]
    pub fn is_uniform(&self) -> bool {
        matches!(self, Self::Unknown | Self::Plain)
    }

    /// The type of a new value without a logical type: `Plain` if a schema describes this value.
    pub fn ordinary(&self) -> Self {
        match self {
            Self::Unknown => Self::Unknown,
            Self::Object(fields) if fields.others == Self::Unknown => Self::Unknown,
            _ => Self::Plain,
        }
    }

    /// The logical type of this value itself.
    #[inline]
    pub fn leaf(&self) -> Option<Leaf> {
        if let Self::Leaf(leaf) = self { Some(*leaf) } else { None }
    }

    /// Whether a leaf at any depth is `wanted`.
    pub fn has(&self, wanted: fn(Leaf) -> bool) -> bool {
        match self {
            Self::Unknown | Self::Plain => false,
            Self::Leaf(leaf) => wanted(*leaf),
            Self::Object(fields) => fields.has(wanted),
            Self::Array(items) => items.has(wanted),
        }
    }

    /// Whether any position has a logical type.
    pub fn has_leaves(&self) -> bool {
        self.has(|_| true)
    }

    /// The number of nodes.
    pub fn size(&self) -> usize {
        1 + match self {
            Self::Object(fields) => fields.size(),
            Self::Array(items) => items.size(),
            _ => 0,
        }
    }

    /// The types of the field `name`.
    #[inline]
    pub fn field(&self, name: &str) -> &Self {
        match self {
            Self::Object(fields) => fields.listed.get(name).unwrap_or(&fields.others),
            Self::Unknown => self,
            _ => &Self::Plain,
        }
    }

    /// The types of the item at `index`.
    #[inline]
    pub fn item(&self, index: usize) -> &Self {
        match self {
            Self::Array(items) => items.listed.get(&index).unwrap_or(&items.others),
            Self::Unknown => self,
            _ => &Self::Plain,
        }
    }

    /// The types at `path`.
    pub fn at(&self, path: &[Segment]) -> &Self {
        path.iter().fold(self, |types, segment| match segment {
            Segment::Field(name) => types.field(name),
            Segment::Item(index) => types.item(*index),
        })
    }

    /// Replaces the types at `path`.
    pub fn set(&mut self, path: &[Segment], types: Self) {
        if *self.at(path) != types {
            *path.iter().fold(self, Self::child_mut) = types;
        }
    }

    /// Notes that the field at the path `names` has a new value without a logical type.
    pub fn forget(&mut self, names: &[&str]) {
        if !self.is_uniform() {
            let path: Vec<_> =
                names.iter().map(|name| Segment::Field((*name).to_owned())).collect();
            self.set(&path, self.ordinary());
        }
    }

    /// Removes and returns the types at `path`. The later items of an array move up.
    pub fn take(&mut self, path: &[Segment]) -> Self {
        let taken = self.at(path).clone();
        let Some((last, parent)) = path.split_last() else { return taken };
        if self.at(parent).is_uniform() {
            return taken;
        }

        match (parent.iter().fold(self, Self::child_mut), last) {
            (Self::Object(fields), Segment::Field(name)) => {
                if fields.listed.contains_key(name) {
                    Arc::make_mut(fields).listed.remove(name);
                }
            }
            (Self::Array(items), Segment::Item(index)) => {
                let listed = &mut Arc::make_mut(items).listed;
                let later = listed.split_off(index).into_iter().filter(|(at, _)| at != index);
                listed.extend(later.map(|(at, types)| (at - 1, types)));
            }
            // The rest of a `Timestamp` is not one.
            (parent, _) => *parent = Self::Plain,
        }
        taken
    }

    fn child_mut(&mut self, segment: &Segment) -> &mut Self {
        match (&*self, segment) {
            (Self::Object(_), Segment::Field(_)) | (Self::Array(_), Segment::Item(_)) => {}
            (_, Segment::Field(_)) => {
                *self = Self::Object(Arc::new(Children::new([], self.ordinary())))
            }
            (_, Segment::Item(_)) => {
                *self = Self::Array(Arc::new(Children::new([], self.ordinary())))
            }
        }

        match (self, segment) {
            (Self::Object(fields), Segment::Field(name)) => {
                Arc::make_mut(fields).child_mut(name.clone())
            }
            (Self::Array(items), Segment::Item(index)) => Arc::make_mut(items).child_mut(*index),
            _ => unreachable!("the parent has just been given the segment's kind"),
        }
    }
}
