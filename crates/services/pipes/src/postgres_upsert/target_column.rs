//! Converts a value for one column of a PostgreSQL table, or says why the column would store another.
//!
//! Every value passes [`TargetColumn::cell`]: those of rows, of keys and of old rows.

use keld_schemas::{Leaf, LogicalType, Node, Readable, TypeTree, UnlikelyTime};
use serde_json::Value;

use crate::postgres::{Type, replacements};

/// A column of a [`TargetTable`](super::TargetTable).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TargetColumn {
    /// The column name.
    pub name: String,
    /// The column's PostgreSQL data type. For a domain, this is its base type.
    pub of: Type,
    /// The name of the column's type in SQL.
    pub sql_type: String,
    /// Whether `INSERT` and `UPDATE` statements may set the column.
    pub writable: Writable,
    /// The type of the captured column that it copies, which decides the unit of a time in records.
    pub source: Option<Type>,
    /// Whether the values come from a column of the same type. Only those that a transform has
    /// replaced then need a check.
    pub is_verbatim: bool,
    /// The pipe's settings.
    pub rules: ValueRules,
    /// Whether records of the topic have had this field. A row that lacks it then gets the default.
    pub is_filled: bool,
    /// If the column has counts of times, the nanoseconds in their unit.
    pub unit_ns: Option<i64>,
}

/// The settings that decide how values are stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ValueRules {
    /// Whether a value that the column would round stops the table.
    pub is_exact: bool,
    /// Whether a text column gets a time in ISO 8601 instead of its count.
    pub uses_logical_types: bool,
    /// Whether U+FFFD replaces each NUL character, which PostgreSQL would reject.
    pub replaces_nul: bool,
}

/// Whether `INSERT` and `UPDATE` statements may set a PostgreSQL column.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Writable {
    /// An ordinary column, which both `INSERT` and `UPDATE` may set.
    Always,
    /// A `GENERATED ALWAYS AS IDENTITY` column, which `INSERT` may set but `UPDATE` may not.
    OnInsert,
    /// A generated column, which the database computes itself and no statement may set.
    Never,
}

/// Why a column would store another value than the record has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum InexactValue {
    Rounded,
    /// No time type of PostgreSQL holds nanoseconds.
    Nanoseconds,
    /// The column has counts of a unit in which this time is no whole number.
    OtherUnit,
    /// The column would misread the encoding of its source column.
    OtherType,
    /// A number has no unit, and its column implies none.
    NoUnit,
    UnlikelyTime(UnlikelyTime),
}

impl InexactValue {
    /// The end of a sentence about the column, with the next step. `path` is that of its field.
    pub(super) fn explain(self, path: &str) -> String {
        let or_round = "or set sink.exact=false";
        match self {
            Self::Rounded => format!("which would round a value: give it a wider type, {or_round}"),
            Self::Nanoseconds => format!(
                "which would drop the nanoseconds of a value: make it a text column, {or_round}"
            ),
            Self::OtherUnit => format!(
                "and counts times in the unit of its first value, which would round a later one: \
                 convert the column to a time type, {or_round}"
            ),
            Self::OtherType => "but has another type in the source: change its type".to_owned(),
            Self::NoUnit => format!(
                "but a number for it has no unit: name that (s, ms, us or ns) with the step \
                 `compute {path} = time({path}, 'ms')`"
            ),
            Self::UnlikelyTime(time) => format!("and {time}: {}", time.advice(path)),
        }
    }
}

/// The nanoseconds in the unit of a count that has one.
fn unit_of(types: &TypeTree) -> Option<i64> {
    match types.leaf()? {
        Leaf::DurationCount(unit) => Some(LogicalType::Time(unit).unit_ns()),
        Leaf::AssignedCount(_) => None,
        leaf => leaf.unit().map(|(_, unit_ns)| unit_ns),
    }
}

impl TargetColumn {
    /// A column that copies no captured one, and has had no value.
    pub fn new(name: String, of: Type, sql_type: String, writable: Writable) -> Self {
        Self {
            name,
            of,
            sql_type,
            writable,
            source: None,
            is_verbatim: false,
            rules: ValueRules::default(),
            is_filled: false,
            unit_ns: None,
        }
    }

    /// Converts a value with `types` for this column to JSON that PostgreSQL accepts. Debezium and
    /// Avro encode times as numbers, and decimals and bytes as strings.
    pub(super) fn cell(&self, value: Value, types: &TypeTree) -> Result<Value, InexactValue> {
        let node = Node { value: &value, types };
        let is_checked =
            (!self.is_verbatim || types.is_replaced()) && self.writable != Writable::Never;
        if is_checked {
            self.check_meaning(node)?;
        }

        let encoding = self.time_source().unwrap_or(self.of);
        let converted = match self.unit_ns.filter(|_| self.count_unit(types).is_some()) {
            Some(unit_ns) => Some(self.recount(node, unit_ns)?),
            None if self.of.is_json() => {
                types.has(Leaf::is_binary_decimal).then(|| node.to_readable(Readable::Decimals))
            }
            None => self.time_as_text(node).or_else(|| encoding.convert_logical(node)),
        };
        let value = converted.unwrap_or(value);
        let mut cell = encoding.cell(&value).unwrap_or(value);

        if is_checked && self.rules.is_exact && self.of.rounds(&cell) {
            return Err(InexactValue::Rounded);
        }
        if self.rules.replaces_nul {
            replacements::replace_nul(self.of, &mut cell);
        }
        Ok(cell)
    }

    /// Fails if the column would drop the nanoseconds of `node`, and must not.
    pub(super) fn check_nanoseconds(&self, node: Node<'_>) -> Result<(), InexactValue> {
        match self.rules.is_exact && !self.is_verbatim && self.of.drops_nanoseconds(node) {
            true => Err(InexactValue::Nanoseconds),
            false => Ok(()),
        }
    }

    /// The unit of values with `types`, if the column stores them as counts.
    pub(super) fn count_unit(&self, types: &TypeTree) -> Option<i64> {
        let item = if types.leaf().is_some() { types } else { types.item(0) };
        let unit_ns = unit_of(item)?;

        let of = self.of.without_array();
        let is_spelled =
            self.spells_times() && !matches!(item.leaf(), Some(Leaf::DurationCount(_)));
        (!of.is_time() && !of.is_interval() && !of.is_json() && !is_spelled).then_some(unit_ns)
    }

    /// The type of the source column, if both columns have a time that events encode as a count.
    fn time_source(&self) -> Option<Type> {
        self.source.filter(|source| source.is_temporal() && self.of.is_temporal())
    }

    fn spells_times(&self) -> bool {
        self.rules.uses_logical_types && self.of.is_text()
    }

    /// The ISO 8601 of a time for a text column.
    fn time_as_text(&self, node: Node<'_>) -> Option<Value> {
        if !self.spells_times() || !node.value.is_number() {
            return None;
        }
        node.time()?.text().map(Value::String)
    }

    /// Fails if the column would take `node` for something else. The JSON parser's depth limit bounds
    /// the recursion.
    fn check_meaning(&self, node: Node<'_>) -> Result<(), InexactValue> {
        let source = self.source.filter(|_| !node.types.is_replaced());
        if source.is_some_and(|source| self.of.misreads(source, node.value)) {
            return Err(InexactValue::OtherType);
        }

        let of = self.of.without_array();
        if !of.is_time() || source.is_some_and(Type::is_temporal) {
            return Ok(());
        }
        if !node.value.is_number() || unit_of(node.types).is_some() {
            return node.items().try_for_each(|item| self.check_meaning(item));
        }

        let assigned = node.types.leaf().and_then(Leaf::time_type);
        let implied = self.time_source().unwrap_or(of).event_time();
        let (unit, count) =
            assigned.or(implied).zip(node.value.as_i64()).ok_or(InexactValue::NoUnit)?;
        let is_infinite =
            || of.cell(node.value).is_some_and(|it| it == "infinity" || it == "-infinity");
        match UnlikelyTime::check(unit, count) {
            Err(time) if !is_infinite() => Err(InexactValue::UnlikelyTime(time)),
            _ => Ok(()),
        }
    }

    /// Converts the count or the counts in `node` to a unit of `unit_ns` nanoseconds.
    fn recount(&self, node: Node<'_>, unit_ns: i64) -> Result<Value, InexactValue> {
        if node.value.is_array() {
            return node.items().map(|item| self.recount(item, unit_ns)).collect();
        }
        // The extremes stand for infinity.
        let count = node.value.as_i64().filter(|it| ![i64::MIN, i64::MAX].contains(it));
        let Some((count, own_ns)) = count.zip(unit_of(node.types)) else {
            return Ok(node.value.clone());
        };

        let nanos = i128::from(count) * i128::from(own_ns);
        let whole = nanos.checked_div_euclid(unit_ns.into());
        let whole = whole.filter(|it| !self.rules.is_exact || it * i128::from(unit_ns) == nanos);
        whole.and_then(|it| i64::try_from(it).ok()).map(Value::from).ok_or(InexactValue::OtherUnit)
    }
}
