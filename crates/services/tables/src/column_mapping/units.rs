//! Gives each column one unit of time, and finds the numbers that contradict it.
//!
//! | column | value | unit |
//! |---|---|---|
//! | a timestamp | a number without a unit | the only one in which the first number is a likely time |
//! | a number | a time or a duration with a unit | that of the first value |

use std::collections::BTreeMap;
use std::sync::LazyLock;

use keld_schemas::{Leaf, LogicalType, Node, TimeUnit, TypeTree, UnlikelyTime};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Layout, has_time};
use crate::column_setting::parse_column_setting;
use crate::column_types::TypeRules;
use crate::datum::{Datum, implied_unit, is_encoded};
use crate::error::RecordError;
use crate::iceberg_schema::{ColumnType, Field};
use crate::table::Table;

/// The table property that stores the [`ColumnUnits`], as JSON.
pub(super) const UNITS: &str = "keld.units";

/// The units that `sink.column.NAME` can name, in nanoseconds.
const UNIT_NAMES: [(i64, &str); 4] =
    [(1_000_000_000, "s"), (1_000_000, "ms"), (1000, "us"), (1, "ns")];

/// PostgreSQL's infinite dates are further from 1970 than this many days.
const INFINITE_DAYS_MIN: u64 = 2_146_000_000;

/// The types of a timestamp in each of [`UNIT_NAMES`].
static COUNTS: LazyLock<[TypeTree; 4]> = LazyLock::new(|| {
    UNIT_NAMES.map(|(_, name)| parse_column_setting(&format!("time({name})")).unwrap_or_default())
});

/// The nanoseconds in the unit of each column that has one, by its dotted path.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ColumnUnits {
    /// The unit in which a timestamp column reads numbers.
    times: BTreeMap<String, i64>,
    /// The unit in which a column of numbers stores times.
    counts: BTreeMap<String, i64>,
}

impl ColumnUnits {
    pub(super) fn of(table: &Table) -> Self {
        table.property(UNITS).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }
}

fn is_timestamp(kind: &ColumnType) -> bool {
    matches!(kind, ColumnType::Timestamp | ColumnType::Timestamptz)
}

/// The nanoseconds in the unit of a time or a duration.
fn stated_unit(types: &TypeTree) -> Option<i64> {
    match types.leaf()? {
        Leaf::DurationCount(unit) => Some(LogicalType::Time(unit).unit_ns()),
        leaf => Some(leaf.unit()?.1),
    }
}

/// The count in `node` as one of `unit_ns`, unless that would round it.
fn rescaled(node: Node<'_>, unit_ns: i64) -> Option<i64> {
    let nanos = i128::from(node.value.as_i64()?) * i128::from(stated_unit(node.types)?);
    let is_exact = nanos.checked_rem(unit_ns.into())? == 0;
    (nanos / i128::from(unit_ns)).try_into().ok().filter(|_| is_exact)
}

fn unit_name(unit_ns: i64) -> &'static str {
    UNIT_NAMES.iter().find(|(known, _)| *known == unit_ns).map_or("days", |(_, name)| name)
}

/// The error for a number in `path` whose unit the user must name.
fn unnamed_unit(path: &str, cause: impl std::fmt::Display) -> RecordError {
    let reason = format!(
        "{cause}: correct the value, or name its unit (s, ms, us or ns), as in \
         sink.column.{path}=time(ms)"
    );
    RecordError::Unit { field: path.to_owned(), reason }
}

impl Layout {
    /// The units of the table, and those that [`Self::admit`] has found since.
    pub fn units(&self) -> &ColumnUnits {
        &self.units
    }

    /// Adds the units of rows that another layout has admitted. Returns false if the table has got
    /// another unit for one of their columns.
    #[must_use]
    pub fn add_units(&mut self, found: &ColumnUnits) -> bool {
        let ColumnUnits { times, counts } = &mut self.units;
        [(times, &found.times), (counts, &found.counts)].into_iter().all(|(own, found)| {
            found.iter().all(|(path, unit)| own.entry(path.clone()).or_insert(*unit) == unit)
        })
    }

    /// The types that give a whole number the unit of the timestamp column `name`.
    pub(super) fn types_of_count(&self, name: &str) -> Option<&'static TypeTree> {
        let unit_ns = self.units.times.get(name)?;
        let committed = self.column(name).map(|column| column.kind.clone());
        committed.or_else(|| self.declared_type(name)).filter(is_timestamp)?;
        COUNTS.get(UNIT_NAMES.iter().position(|(known, _)| known == unit_ns)?)
    }

    /// Like [`Datum::of_node`], but a count gets the unit of its column.
    #[inline]
    pub(crate) fn datum(
        &self,
        node: Node<'_>,
        column: &Field,
        rules: TypeRules,
        is_partial: &mut bool,
    ) -> Option<Datum> {
        if let Some(unit_ns) = self.units.counts.get(&column.name)
            && column.kind == ColumnType::Long
            && !rules.is_captured
            && let Some(count) = rescaled(node, *unit_ns)
        {
            return Some(Datum::Long(count));
        }
        Datum::of_node(node, &column.kind, rules, is_partial)
    }

    /// Checks the numbers in `node`, the value for `column`, and notes the first unit of each.
    #[inline]
    pub(super) fn check_units(
        &self,
        units: &mut Option<ColumnUnits>,
        column: &Field,
        node: Node<'_>,
        rules: TypeRules,
    ) -> Result<(), RecordError> {
        // A snapshot follows each new unit of a captured column, and writes all rows again.
        let has_counts = !rules.is_captured && node.types.has_leaves();
        if !has_counts && !has_time(&column.kind) {
            return Ok(());
        }
        let mut check = UnitCheck { layout: self, column, rules, has_counts, units };
        check.value(&column.name, node, &column.kind)
    }
}

struct UnitCheck<'a> {
    layout: &'a Layout,
    column: &'a Field,
    rules: TypeRules,
    has_counts: bool,
    /// The layout's units with those of this record, if it adds any.
    units: &'a mut Option<ColumnUnits>,
}

impl UnitCheck<'_> {
    fn known(&self) -> &ColumnUnits {
        self.units.as_ref().unwrap_or(&self.layout.units)
    }

    fn changed(&mut self) -> &mut ColumnUnits {
        self.units.get_or_insert_with(|| self.layout.units.clone())
    }

    /// The JSON parser's depth limit bounds the recursion.
    fn value(&mut self, path: &str, node: Node<'_>, kind: &ColumnType) -> Result<(), RecordError> {
        match (kind, node.value) {
            (ColumnType::List(_) | ColumnType::Unknown, Value::Array(_)) => {
                let element = kind.children().first().map_or(kind, |it| &it.kind);
                node.items().try_for_each(|item| self.value(path, item, element))
            }
            (ColumnType::Map(pair), Value::Object(entries)) => {
                let mut values = entries.keys().filter_map(|key| node.field(key));
                values.try_for_each(|value| self.value(path, value, &pair[1].kind))
            }
            (ColumnType::Struct(_) | ColumnType::Unknown, Value::Object(values)) => {
                for (name, value) in values.iter().filter(|(_, it)| !it.is_string()) {
                    let field = kind.children().iter().find(|it| it.name == *name);
                    let kind = field.map_or(&ColumnType::Unknown, |it| &it.kind);
                    let node = Node { value, types: node.types.field(name) };
                    if has_time(kind) || node.types.has_leaves() {
                        self.value(&format!("{path}.{name}"), node, kind)?;
                    }
                }
                Ok(())
            }
            // A new nested field gets the type of its first value, which may be a time.
            (ColumnType::Unknown, Value::Number(_)) => {
                self.number(path, node, &self.rules.column_type(node.types))
            }
            (_, Value::Number(_)) => self.number(path, node, kind),
            _ => Ok(()),
        }
    }

    fn number(&mut self, path: &str, node: Node<'_>, kind: &ColumnType) -> Result<(), RecordError> {
        let check = |of: LogicalType| {
            let count = node.value.as_i64().unwrap_or_default();
            let is_infinite = of == LogicalType::Date
                && i32::try_from(count).is_ok()
                && count.unsigned_abs() >= INFINITE_DAYS_MIN;
            let unlikely = UnlikelyTime::check(of, count).err().filter(|_| !is_infinite);
            unlikely.map_or(Ok(()), |unlikely| {
                let reason = format!("{unlikely}: {}", unlikely.advice(&format!(".{path}")));
                Err(RecordError::Unit { field: path.to_owned(), reason })
            })
        };
        match (kind, node.types.leaf()) {
            (_, Some(Leaf::AssignedCount(of))) if has_time(kind) => check(of),
            (ColumnType::Date, None) => check(LogicalType::Date),
            _ if is_timestamp(kind) && !is_encoded(node.types) => self.timestamp(path, node, kind),
            (ColumnType::Int | ColumnType::Long | ColumnType::Double | ColumnType::Unknown, _)
                if self.has_counts =>
            {
                self.count(path, node, kind)
            }
            _ => Ok(()),
        }
    }

    /// Checks a number without a unit for a timestamp.
    fn timestamp(
        &mut self,
        path: &str,
        node: Node<'_>,
        kind: &ColumnType,
    ) -> Result<(), RecordError> {
        let value = node.value;
        if value.as_f64() == Some(0.0) {
            return Ok(());
        }

        let known = self.known().times.get(path).copied();
        if let Some((unit_ns, count)) = known.zip(value.as_i64())
            && *kind == self.column.kind
        {
            let of = LogicalType::Timestamp(TimeUnit::Micros);
            let checked = UnlikelyTime::check_in_unit(of, unit_ns, count);
            return checked.map_err(|it| unnamed_unit(path, format!("{it}, the column's unit")));
        }

        // A fraction and a nested number are read by their size, which must agree with the column.
        match (implied_unit(value), known) {
            (Some(unit_ns), None) => {
                self.changed().times.insert(path.to_owned(), unit_ns);
                Ok(())
            }
            (Some(unit_ns), Some(known)) if unit_ns == known => Ok(()),
            (_, Some(known)) => {
                let cause = format!("{value} is an unlikely time in {}", unit_name(known));
                Err(unnamed_unit(path, cause))
            }
            // The number is no time, and widens a column that only its first values have typed.
            (None, None) if !self.layout.is_declared(self.column) => Ok(()),
            (None, None) => Err(unnamed_unit(path, format!("{value} does not show its unit"))),
        }
    }

    /// Checks a value for a column of numbers.
    fn count(&mut self, path: &str, node: Node<'_>, kind: &ColumnType) -> Result<(), RecordError> {
        let Some(unit_ns) = stated_unit(node.types) else { return Ok(()) };
        let Some(known) = self.known().counts.get(path).copied() else {
            self.changed().counts.insert(path.to_owned(), unit_ns);
            return Ok(());
        };

        let is_converted = matches!(kind, ColumnType::Long | ColumnType::Unknown)
            && *kind == self.column.kind
            && path == self.column.name
            && rescaled(node, known).is_some();
        if unit_ns == known || is_converted {
            return Ok(());
        }
        let reason = format!(
            "the column has counts of {}, which cannot hold {} {}: give the field another column \
             with a `rename` step",
            unit_name(known),
            node.value,
            unit_name(unit_ns)
        );
        Err(RecordError::Unit { field: path.to_owned(), reason })
    }
}
