//! Columns whose source type SQL lacks, such as `char(3)` or an enum.
//!
//! They keep the type of their JSON, which is released output. `semantics` follows them through a
//! plan, so that an expression gets the source database's result, or else is refused.

use std::collections::BTreeMap;

use keld_schemas::TypeTree;
use serde::{Deserialize, Serialize};

use crate::Planned;
use crate::semantics::intervals::is_interval;
use crate::table::TableSpec;
use crate::types::from_tree::{SqlType, typed_fields};
use crate::types::{ColumnType, type_at};

const UNKNOWN_WIDTH: SourceKind = SourceKind::Integer(IntegerWidth::IntegerOrBigInt);

/// The kinds of a table's columns, by name.
pub type SourceKinds = BTreeMap<String, SourceKind>;

/// A source type whose operators differ from those of its column's SQL type.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SourceKind {
    /// `char(n)`, as text that is padded with spaces to this length.
    Padded(i32),
    /// An enum, `inet` or another type that is not ordered like its text.
    OwnOrder,
    /// `citext`, which is compared in lower case.
    Caseless,
    /// `interval`, as PostgreSQL prints it.
    Interval,
    /// `time`, as a count of this many nanoseconds.
    Time(i64),
    /// MySQL's `TIME`, in microseconds.
    Duration,
    /// `real`, as the double with the same shortest digits.
    Real,
    /// `bytea`, which DataFusion's functions read as UTF-8.
    Bytes,
    /// `jsonb`, as text.
    Json,
    /// `json`, or JSON that a query has built, as text.
    JsonText,
    /// A list of JSON texts.
    JsonList,
    /// `uuid`, as text in lower case with hyphens.
    Uuid,
    /// An integer, or the integers in a list or a struct. Only quotients depend on the width.
    Integer(IntegerWidth),
}

/// PostgreSQL's type of a value that is an integer here. Arithmetic has its operands' greatest width.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IntegerWidth {
    /// `smallint` or `integer`.
    Integer,
    /// A column whose source type is unknown.
    IntegerOrBigInt,
    /// `bigint`.
    BigInt,
    /// The `sum` of a column whose source type is unknown.
    BigIntOrNumeric,
    /// `numeric`, whose quotient keeps its fraction.
    Numeric,
}

impl SourceKind {
    /// Whether a column of `column_type` has the values as the source wrote them.
    pub(crate) fn fits(self, column_type: &ColumnType) -> bool {
        match self {
            Self::Padded(_)
            | Self::OwnOrder
            | Self::Caseless
            | Self::Interval
            | Self::Json
            | Self::JsonText
            | Self::Uuid => *column_type == ColumnType::Text,
            Self::Time(_) | Self::Duration => *column_type == ColumnType::BigInt,
            Self::JsonList => matches!(column_type, ColumnType::List(_)),
            Self::Real => *column_type == ColumnType::Double,
            Self::Bytes => *column_type == ColumnType::Bytes,
            Self::Integer(_) => matches!(
                column_type,
                ColumnType::BigInt | ColumnType::List(_) | ColumnType::Struct(_)
            ),
        }
    }

    pub(crate) fn width(self) -> Option<IntegerWidth> {
        if let Self::Integer(width) = self { Some(width) } else { None }
    }

    /// This kind without the comparisons of `jsonb`, if it has JSON.
    pub(crate) fn as_json(self) -> Option<Self> {
        match self {
            Self::Json | Self::JsonText => Some(Self::JsonText),
            Self::JsonList => Some(self),
            _ => None,
        }
    }

    /// The kind of an item of this list.
    pub(crate) fn item(self) -> Self {
        if self == Self::JsonList { Self::JsonText } else { self }
    }

    /// Whether the column has a time as a number.
    pub(crate) fn is_count(self) -> bool {
        matches!(self, Self::Time(_) | Self::Duration)
    }
}

impl TableSpec {
    /// Takes the widths of integer columns from the types of a `row`. A union has its first branch's.
    pub(crate) fn mark_widths(&mut self, row: &TypeTree) {
        for field in typed_fields(&self.columns, row) {
            if let ([name], Some(kind)) = (&field.path[..], SqlType::of(field.types).kind) {
                self.source_kinds.entry((*name).to_owned()).or_insert(kind);
            }
        }
    }

    /// Like [`Self::mark_widths`] for a Protobuf message, whose structs have unknown widths.
    pub(crate) fn mark_message_widths(&mut self, message: &TypeTree) {
        self.mark_widths(message);
        for column in &self.columns {
            if matches!(type_at(&self.columns, &column.name), Some(ColumnType::Struct(_))) {
                self.source_kinds.insert(column.name.clone(), UNKNOWN_WIDTH);
            }
        }
    }

    /// Replaces the source's widths with the declared ones. An old declaration has none.
    pub(crate) fn take_declared_widths(&mut self) {
        for column in &mut self.columns {
            set_width(&mut self.source_kinds, &column.name, column.width.take());
        }
        self.mark_unknown_widths();
    }

    /// Copies the declared widths of `input`, which the records of this table do not show.
    pub(crate) fn inherit_widths(&mut self, input: &Self) {
        for column in self.columns.iter().filter(|_| input.is_declared) {
            let width = input.source_kinds.get(&column.name).and_then(|it| it.width());
            set_width(&mut self.source_kinds, &column.name, width);
        }
    }

    /// Marks the columns that have no width yet as having either one.
    pub(crate) fn mark_unknown_widths(&mut self) {
        for column in self.columns.iter().filter(|it| UNKNOWN_WIDTH.fits(&it.column_type)) {
            self.source_kinds.entry(column.name.clone()).or_insert(UNKNOWN_WIDTH);
        }
    }
}

/// Keeps any other kind, such as that of a `time`.
fn set_width(kinds: &mut SourceKinds, name: &str, width: Option<IntegerWidth>) {
    if kinds.get(name).is_none_or(|it| it.width().is_some()) {
        kinds.extend(width.map(|width| (name.to_owned(), SourceKind::Integer(width))));
    }
}

impl Planned {
    /// The kinds of the result's columns, which a view passes on to its readers.
    pub fn source_kinds(&self) -> SourceKinds {
        let kinds =
            self.plan.schema().fields().iter().zip(&self.types).filter_map(|(field, own)| {
                let kind = match ColumnType::of_arrow(field.data_type()) {
                    _ if own.is_union() => SourceKind::JsonText,
                    Some(stored) => {
                        let mut kinds =
                            own.kind.into_iter().chain([SourceKind::Integer(own.width)]);
                        kinds.find(|it| it.fits(&stored))?
                    }
                    // A scheduled view stores an interval as text.
                    None => is_interval(field.data_type()).then_some(SourceKind::Interval)?,
                };
                Some((field.name().clone(), kind))
            });
        kinds.collect()
    }
}
