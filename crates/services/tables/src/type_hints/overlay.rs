//! Corrects the hints of a schema with the types that a record has after its transforms.
//!
//! The record's types always decide how a value is read. They decide the type of a new column only
//! with `logical.types=true`, because earlier releases inferred it from the JSON.

use std::collections::BTreeMap;
use std::sync::Arc;

use keld_schemas::{BinaryForm, Leaf, LogicalType, Segment, TypeTree};

use super::{Encoding, Shape, TypeHint, of_logical};
use crate::iceberg_schema::{ColumnType, PRECISION_MAX};

/// The effect of a record's types on its columns.
#[derive(Clone, Copy)]
struct OverlayRules {
    /// The setting `logical.types`.
    declares_columns: bool,
    /// Whether the record is from a captured table. Its columns have one unit each, and `verify`
    /// expects their counts in a text column.
    is_captured: bool,
}

impl Default for TypeHint {
    fn default() -> Self {
        Self::plain(ColumnType::Unknown)
    }
}

impl TypeHint {
    /// Adds the fields that only the `newer` version of this schema has.
    #[must_use]
    pub fn with_new_fields(&self, newer: &Self) -> Self {
        Self(match (&self.0, &newer.0) {
            (Shape::List(old), Shape::List(new)) => Shape::List(Box::new(old.with_new_fields(new))),
            (Shape::Map(old), Shape::Map(new)) => Shape::Map(Box::new(old.with_new_fields(new))),
            (Shape::Struct(old), Shape::Struct(new)) => {
                let own = old.iter().map(|(name, hint)| {
                    (
                        name.clone(),
                        Arc::new(hint.with_new_fields(newer.field(name).unwrap_or(hint))),
                    )
                });
                Shape::Struct(
                    own.chain(new.iter().filter(|it| self.field(&it.0).is_none()).cloned())
                        .collect(),
                )
            }
            (own, _) => own.clone(),
        })
    }

    /// Drops the declaration of the field at `path`.
    pub fn forget(&mut self, path: &[Segment]) {
        match (path, &mut self.0) {
            ([], _) => *self = Self::default(),
            ([Segment::Field(name), rest @ ..], Shape::Struct(fields)) => {
                if let Some((_, hint)) = fields.iter_mut().find(|(known, _)| known == name) {
                    Arc::make_mut(hint).forget(rest);
                }
            }
            _ => {}
        }
    }

    /// Gives the fields of a row the time units of `actual`, since a transform may have moved them.
    pub(crate) fn take_units(&mut self, actual: &Self) {
        let Shape::Struct(fields) = &mut self.0 else { return };
        for (name, hint) in fields {
            if let Some(unit @ Encoding::Count { .. }) = actual.child(name).map(Self::encoding) {
                *hint = Arc::new(Self(Shape::Primitive(hint.column_type(), unit)));
            }
        }
    }

    /// The hint for a value with `types`. A binary decimal must be one that this hint declares.
    #[must_use]
    pub fn with_types(&self, types: &TypeTree, declares_columns: bool) -> Self {
        let is_captured = matches!(&self.0, Shape::Struct(fields) if fields.len() == 1)
            && self.field("after").is_some();
        self.overlay(types, OverlayRules { declares_columns, is_captured })
    }

    fn overlay(&self, types: &TypeTree, rules: OverlayRules) -> Self {
        let overlay = |hint: &Self, types: &TypeTree| hint.overlay(types, rules);
        let fields = |known: &[(String, Arc<Self>)]| {
            let mut fields = known.to_vec();
            if let TypeTree::Object(children) = types {
                let added =
                    children.listed.keys().filter(|name| known.iter().all(|it| it.0 != **name));
                fields.extend(added.map(|name| (name.clone(), Arc::default())));
            }
            for (name, hint) in &mut fields {
                *hint = Arc::new(overlay(hint, types.field(name)));
            }
            fields
        };
        let items = |hint: &Self| hint.for_items(types, rules);

        Self(match (&self.0, types) {
            (own, TypeTree::Unknown) => own.clone(),
            (_, TypeTree::Leaf(leaf)) => self.with_leaf(*leaf, rules),
            (Shape::Struct(known), TypeTree::Plain | TypeTree::Object(_)) => {
                Shape::Struct(fields(known))
            }
            (Shape::List(item), TypeTree::Plain | TypeTree::Array(_)) => {
                Shape::List(Box::new(items(item)))
            }
            (Shape::Map(item), TypeTree::Plain | TypeTree::Object(_)) => {
                Shape::Map(Box::new(items(item)))
            }
            (Shape::Primitive(kind, Encoding::Decimal { .. }), TypeTree::Plain) => {
                Shape::Primitive(kind.clone(), Encoding::Plain)
            }
            (own, TypeTree::Plain) => own.clone(),
            (Shape::Primitive(ColumnType::String, _), _) => {
                Shape::JsonText(Box::new(overlay(&Self::default(), types)))
            }
            (Shape::Inferred(known, others), TypeTree::Object(children)) => {
                Shape::Inferred(fields(known), Arc::new(overlay(others, &children.others)))
            }
            (_, TypeTree::Object(children)) => {
                Shape::Inferred(fields(&[]), Arc::new(overlay(&Self::default(), &children.others)))
            }
            (_, TypeTree::Array(_)) => {
                Shape::Inferred(Vec::new(), Arc::new(items(&Self::default())))
            }
        })
    }

    /// The hint for the items of an array, or the values of a map, with `types`.
    fn for_items(&self, types: &TypeTree, rules: OverlayRules) -> Self {
        let hint = |types: &TypeTree| self.overlay(types, rules);
        let (listed, others): (BTreeMap<String, Self>, Self) = match types {
            TypeTree::Array(items) => {
                let listed = items.listed.iter().map(|(index, it)| (index.to_string(), hint(it)));
                (listed.collect(), hint(&items.others))
            }
            TypeTree::Object(entries) => {
                let listed = entries.listed.iter().map(|(key, it)| (key.clone(), hint(it)));
                (listed.collect(), hint(&entries.others))
            }
            other => return hint(other),
        };
        if listed.is_empty() { others } else { Self(Shape::Varying(listed, Box::new(others))) }
    }

    fn with_leaf(&self, leaf: Leaf, rules: OverlayRules) -> Shape {
        let OverlayRules { declares_columns, is_captured } = rules;
        let own = self.column_type();
        let (natural, encoding, keeps_own) = match (leaf, leaf.unit()) {
            (_, Some((of, unit_ns))) => {
                let is_declared = matches!(leaf, Leaf::Count(_));
                let is_time_of_day = of.is_time_of_day();
                let natural =
                    leaf.time_type().and_then(|of| of_logical(of, None, true)).unwrap_or_default();
                let logical = match (leaf, leaf.time_type()) {
                    (Leaf::ImpliedCount(..), Some(of)) if !is_captured => Leaf::Count(of),
                    _ => leaf,
                };
                let is_same = natural.encoding() == self.encoding()
                    && (own == ColumnType::Time) == is_time_of_day;
                (
                    natural.column_type(),
                    Encoding::Count {
                        unit_ns,
                        is_time_of_day,
                        logical: declares_columns.then_some(logical),
                    },
                    is_same || !is_declared,
                )
            }
            // Iceberg has no type for a duration. Its unit matters in an existing `time` column.
            (Leaf::DurationCount(unit), _) => {
                let unit_ns = Leaf::Count(LogicalType::Time(unit)).unit().map_or(1, |it| it.1);
                let encoding = Encoding::Count { unit_ns, is_time_of_day: true, logical: None };
                return Shape::Primitive(own, encoding);
            }
            (Leaf::Timestamp, _) => {
                (ColumnType::Timestamptz, Encoding::Message, own == ColumnType::Timestamptz)
            }
            (Leaf::Bytes(BinaryForm::Latin1), _) => {
                (ColumnType::Binary, Encoding::Latin1, own == ColumnType::Binary)
            }
            (Leaf::Digits(scale), _) => {
                let natural = ColumnType::decimal(PRECISION_MAX.into(), scale);
                (
                    natural.unwrap_or(ColumnType::String),
                    Encoding::Plain,
                    matches!(own, ColumnType::Decimal(..)),
                )
            }
            _ => return self.0.clone(),
        };

        let kind = match own {
            ColumnType::String => own,
            _ if keeps_own && own != ColumnType::Unknown => own,
            _ if declares_columns => natural,
            _ => ColumnType::Unknown,
        };
        Shape::Primitive(kind, encoding)
    }
}
