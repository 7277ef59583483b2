//! The types of a key or a value, in a tree that has the shape of its JSON.
//!
//! A type belongs to a position, never to a name or a value. The records of one schema share one
//! tree, and a change copies only the branches on its path.

mod connect;
mod declaration;
mod text;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;

pub use self::declaration::{Container, DataType, Declaration, Detail, Origin, RecordField, Zone};
use crate::{LogicalType, TimeUnit};

/// The number of types of a schema after which no container is expanded, because named types can
/// expand exponentially.
pub(crate) const DECLARED_TYPES_MAX: usize = 5000;

/// The deepest type that is taken from a schema. It bounds the recursion over a tree.
pub(crate) const DECLARED_DEPTH_MAX: usize = 60;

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
    /// A value with a declared type, other than a record, a list or a map.
    Declared(Arc<Declaration>),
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
    /// The declared kind of the parent.
    pub container: Container,
}

/// The JSON encoding of a value that does not show its meaning.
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
    /// The bytes of a decimal without a declared size.
    pub fn decimal(scale: i64, form: BinaryForm) -> Self {
        Self::Decimal { scale, form, precision: None, size: None }
    }

    /// The type that this encoding implies.
    pub fn data_type(self) -> DataType {
        match self {
            Self::Count(of) | Self::ImpliedCount(of, _) | Self::AssignedCount(of) => match of {
                LogicalType::Date => DataType::Date,
                LogicalType::Time(_) => DataType::Time,
                LogicalType::Timestamp(_) => DataType::Timestamp(Zone::Utc),
                LogicalType::LocalTimestamp(_) => DataType::Timestamp(Zone::Local),
            },
            Self::Timestamp => DataType::Timestamp(Zone::Utc),
            Self::Duration | Self::DurationCount(_) => DataType::Interval,
            Self::Bytes(_) => DataType::Bytes,
            Self::Decimal { scale, .. } | Self::Digits(scale) => {
                DataType::Decimal { precision: None, scale }
            }
            Self::VariableDecimal(_) => DataType::VariableDecimal,
        }
    }

    /// The type of a count, and the nanoseconds in its unit.
    pub fn unit(self) -> Option<(LogicalType, i64)> {
        match self {
            Self::Count(of) | Self::AssignedCount(of) => Some((of, of.unit_ns())),
            Self::ImpliedCount(of, unit_ns) => Some((of, unit_ns)),
            _ => None,
        }
    }

    /// The type of a count, unless arithmetic has given it another unit than that of the type.
    pub fn time_type(self) -> Option<LogicalType> {
        let (of, unit_ns) = self.unit()?;
        (of.unit_ns() == unit_ns).then_some(of)
    }

    /// Whether the JSON has a decimal's bytes instead of its digits.
    pub fn is_binary_decimal(self) -> bool {
        matches!(self, Self::Decimal { .. } | Self::VariableDecimal(_))
    }
}

impl<Key: Ord> Children<Key> {
    fn new(
        listed: impl IntoIterator<Item = (Key, TypeTree)>,
        others: TypeTree,
        container: Container,
    ) -> Self {
        let listed = listed.into_iter().filter(|(_, types)| *types != others).collect();
        Self { listed, others, container }
    }

    fn undeclared(listed: impl IntoIterator<Item = (Key, TypeTree)>, others: TypeTree) -> Self {
        Self::new(listed, others, Container::Undeclared)
    }

    fn into_tree(self, wrap: fn(Arc<Self>) -> TypeTree) -> TypeTree {
        if self.listed.is_empty() && matches!(self.others, TypeTree::Unknown | TypeTree::Plain) {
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

    fn replace_each(&mut self, new: fn(&TypeTree) -> TypeTree) {
        self.listed.values_mut().chain([&mut self.others]).for_each(|child| *child = new(child));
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
        Children::undeclared(fields, others.clone()).into_tree(Self::Object)
    }

    /// An array with `items`. Further items have the type of the first.
    pub fn array(items: impl IntoIterator<Item = Self>) -> Self {
        let mut items = items.into_iter().enumerate();
        let first = items.next().map_or(Self::Plain, |(_, types)| types);
        Children::undeclared(items, first).into_tree(Self::Array)
    }

    /// This position without its declaration.
    #[inline]
    pub fn encoding(&self) -> &Self {
        let mut types = self;
        while let Self::Declared(declaration) = types {
            types = &declaration.encoding;
        }
        types
    }

    /// Whether every position has this same encoding, so that moving values changes none.
    #[inline]
    pub fn is_uniform(&self) -> bool {
        matches!(self.encoding(), Self::Unknown | Self::Plain)
    }

    /// The type of a new value without a logical type: `Plain` if a schema describes this value.
    pub fn ordinary(&self) -> Self {
        match self.encoding() {
            Self::Unknown => Self::Unknown,
            Self::Object(fields) if fields.others == Self::Unknown => Self::Unknown,
            _ => Self::Plain,
        }
    }

    /// The encoding of this value itself.
    #[inline]
    pub fn leaf(&self) -> Option<Leaf> {
        if let Self::Leaf(leaf) = self.encoding() { Some(*leaf) } else { None }
    }

    /// Whether a leaf at any depth is `wanted`.
    pub fn has(&self, wanted: fn(Leaf) -> bool) -> bool {
        match self {
            Self::Unknown | Self::Plain => false,
            Self::Leaf(leaf) => wanted(*leaf),
            Self::Declared(declaration) => declaration.encoding.has(wanted),
            Self::Object(fields) => fields.has(wanted),
            Self::Array(items) => items.has(wanted),
        }
    }

    /// Whether any position is encoded.
    pub fn has_leaves(&self) -> bool {
        self.has(|_| true)
    }

    /// The number of nodes.
    pub fn size(&self) -> usize {
        1 + match self.encoding() {
            Self::Object(fields) => fields.size(),
            Self::Array(items) => items.size(),
            _ => 0,
        }
    }

    /// The types of the field `name`.
    #[inline]
    pub fn field(&self, name: &str) -> &Self {
        match self.encoding() {
            Self::Object(fields) => fields.listed.get(name).unwrap_or(&fields.others),
            Self::Unknown => &Self::Unknown,
            _ => &Self::Plain,
        }
    }

    /// The types of the item at `index`.
    #[inline]
    pub fn item(&self, index: usize) -> &Self {
        match self.encoding() {
            Self::Array(items) => items.listed.get(&index).unwrap_or(&items.others),
            Self::Unknown => &Self::Unknown,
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

    /// Replaces the types at `path`. A position that [is replaced](Self::is_replaced) stays so.
    pub fn set(&mut self, path: &[Segment], types: Self) {
        if *self.at(path) != types {
            *path.iter().fold(self, Self::child_mut).encoding_mut() = types;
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

        match (parent.iter().fold(self, Self::child_mut).encoding_mut(), last) {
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

    fn encoding_mut(&mut self) -> &mut Self {
        match self {
            Self::Declared(declaration) => Arc::make_mut(declaration).encoding.encoding_mut(),
            other => other,
        }
    }

    fn child_mut(&mut self, segment: &Segment) -> &mut Self {
        let parent = self.encoding_mut();
        match (&*parent, segment) {
            (Self::Object(_), Segment::Field(_)) | (Self::Array(_), Segment::Item(_)) => {}
            (_, Segment::Field(_)) => {
                *parent = Self::Object(Arc::new(Children::undeclared([], parent.ordinary())))
            }
            (_, Segment::Item(_)) => {
                *parent = Self::Array(Arc::new(Children::undeclared([], parent.ordinary())))
            }
        }

        match (parent, segment) {
            (Self::Object(fields), Segment::Field(name)) => {
                Arc::make_mut(fields).child_mut(name.clone())
            }
            (Self::Array(items), Segment::Item(index)) => Arc::make_mut(items).child_mut(*index),
            _ => unreachable!("the parent has just been given the segment's kind"),
        }
    }
}
