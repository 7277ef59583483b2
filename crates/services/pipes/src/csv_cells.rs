//! Converts the text of a CSV cell to the type that a schema declares for its column.

use std::collections::BTreeMap;

use jiff::civil::Date;
use keld_schemas::avro::{AvroSchema, Kind};
use keld_schemas::{DataType, Leaf, LogicalType, Origin, TimeUnit, TimeValue, TypeTree, decimal};
use serde_json::Value;

use crate::avro_paths::child_type;
use crate::expression::json_number;
use crate::pipe_record::DecimalMark;
use crate::rows::numerals::{infinity, is_placeholder};

/// The text that a cell may have. A cell is read with the first syntax of its column that fits, in the
/// order of these variants.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum CellSyntax {
    Empty,
    Text,
    Integer,
    Number,
    Boolean,
    /// A date, which becomes days since the epoch.
    Date,
    /// An instant, which becomes a count of this many nanoseconds.
    Timestamp(i64),
    /// Another date or time: its count, or ISO 8601, which the serializer converts.
    Time,
    /// A number with at most this many decimal places.
    Decimal(i64),
    /// An object or an array, as JSON.
    Json,
}

/// The sorted syntaxes of each field of a record, by the names that a column may have.
#[derive(Clone, Debug)]
pub(crate) struct CellConverter(BTreeMap<String, Vec<CellSyntax>>);

impl CellConverter {
    pub(crate) fn new(record: &TypeTree) -> Self {
        let fields = record.encoding().record_fields().unwrap_or_default();
        let names = fields.iter().map(|it| (&it.name, it));
        let json_names = fields.iter().filter_map(|it| Some((it.json_name.as_ref()?, it)));

        // A field's own name comes before another's JSON name.
        let mut columns = BTreeMap::new();
        for (name, field) in names.chain(json_names) {
            let mut syntaxes = Vec::from_iter(field.is_nullable.then_some(CellSyntax::Empty));
            add_syntaxes(record.field(&field.name), &mut syntaxes);
            syntaxes.sort_unstable();
            columns.entry(name.clone()).or_insert(syntaxes);
        }
        Self(columns)
    }

    /// Converts a cell for the field `name`. Returns `None` for an empty cell that the field
    /// cannot hold, so that its default applies.
    pub(crate) fn convert(
        &self,
        cell: &str,
        name: &str,
        mark: DecimalMark,
    ) -> Result<Option<Value>, String> {
        let syntaxes = self.0.get(name).map(Vec::as_slice).unwrap_or_default();
        let Some(last) = syntaxes.last() else { return Ok(Some(cell.into())) };
        let text = cell.trim();
        let is_nullable = syntaxes.contains(&CellSyntax::Empty);
        if is_nullable && !syntaxes.contains(&CellSyntax::Text) && is_placeholder(text) {
            return Ok(Some(Value::Null));
        }
        match syntaxes.iter().find_map(|it| it.parse(cell, mark)) {
            None if !text.is_empty() => Err(format!("`{cell:.40}` is not {}", last.name(mark))),
            value => Ok(value),
        }
    }
}

/// Whether the Avro field `name` can hold an empty string. An enum and a `fixed` cannot.
pub(crate) fn holds_empty_text(schema: &AvroSchema, name: &str) -> bool {
    let Some(id) = child_type(schema, schema.root(), name) else { return true };
    let mut kinds = schema.branches(&id).iter().map(|it| &schema.get(*it).kind);
    kinds.any(|it| matches!(it, Kind::String | Kind::Bytes))
}

/// Converts a cell for a property that has the JSON Schemas `schemas`. If they list values and
/// declare no type, the cell is the value that it spells, or `None` if it is empty and spells none.
pub(crate) fn listed_value(cell: &str, schemas: &[&Value]) -> Option<Value> {
    let lists = schemas.iter().filter_map(|it| it["enum"].as_array()).flatten();
    let listed: Vec<&Value> =
        lists.chain(schemas.iter().filter_map(|it| it.get("const"))).collect();
    let has_type = schemas.iter().any(|it| it.get("type").is_some());
    if has_type || listed.is_empty() || listed.iter().any(|it| it.as_str() == Some(cell)) {
        return Some(cell.into());
    }
    if cell.is_empty() {
        return listed.into_iter().find(|it| it.is_null()).cloned();
    }

    let parsed = serde_json::from_str::<Value>(cell).ok();
    Some(parsed.filter(|it| listed.contains(&it)).unwrap_or_else(|| cell.into()))
}

/// Adds the syntax of each branch of `types`, whose depth is bounded.
fn add_syntaxes(types: &TypeTree, syntaxes: &mut Vec<CellSyntax>) {
    let Some(declaration) = types.declaration() else {
        return syntaxes.extend((!types.is_uniform()).then_some(CellSyntax::Json));
    };
    let origin = declaration.origin;
    syntaxes.push(match (&declaration.of, types.leaf()) {
        (DataType::Union(branches) | DataType::AnyOf(branches), _) => {
            return branches.iter().for_each(|it| add_syntaxes(it, syntaxes));
        }
        (DataType::Null, _) => CellSyntax::Empty,
        (DataType::Boolean, _) => CellSyntax::Boolean,
        (DataType::Float32 | DataType::Float64, _) => CellSyntax::Number,
        (DataType::Json, _) if !types.is_uniform() => CellSyntax::Json,
        // Protobuf's encoder itself reads integers, enums and times from strings.
        _ if origin == Origin::Protobuf => CellSyntax::Text,
        (DataType::Other | DataType::VariableDecimal, _) => CellSyntax::Json,
        (DataType::Decimal { scale, .. }, _) => CellSyntax::Decimal(*scale),
        (_, Some(Leaf::Count(of))) if origin == Origin::Avro => match of {
            LogicalType::Date => CellSyntax::Date,
            LogicalType::Timestamp(TimeUnit::Millis | TimeUnit::Micros) => {
                CellSyntax::Timestamp(of.unit_ns())
            }
            _ => CellSyntax::Time,
        },
        (_, Some(Leaf::Count(_) | Leaf::DurationCount(_))) => CellSyntax::Time,
        (DataType::Int16 | DataType::Int32 | DataType::Int64 | DataType::Integer, _) => {
            CellSyntax::Integer
        }
        _ => CellSyntax::Text,
    });
}

impl CellSyntax {
    fn parse(self, cell: &str, mark: DecimalMark) -> Option<Value> {
        let text = cell.trim();
        let number = || match mark {
            DecimalMark::Point => decimal::parse(text),
            // A point may then separate thousands.
            DecimalMark::Comma if text.contains('.') => None,
            DecimalMark::Comma => decimal::parse(&text.replace(',', ".")),
        };
        // Not `1.000`, which may mean a thousand, or `1.2E+17`, which has lost digits.
        let integer = || text.parse::<i128>().ok().map(|it| json_number(&it.into()));
        match self {
            Self::Empty => cell.is_empty().then_some(Value::Null),
            Self::Text => Some(cell.into()),
            Self::Integer => integer(),
            // The encoders read these strings as floats, and a JSON Schema rejects them.
            Self::Number => number().map(|it| json_number(&it)).or_else(|| {
                infinity(text)
                    .or(text.eq_ignore_ascii_case("nan").then_some("NaN"))
                    .map(Value::from)
            }),
            Self::Boolean => match &*text.to_ascii_lowercase() {
                "true" | "1" => Some(true.into()),
                "false" | "0" => Some(false.into()),
                _ => None,
            },
            Self::Date => {
                let date = Date::strptime("%Y-%m-%d", text).ok()?;
                Some((date.duration_since(Date::constant(1970, 1, 1)).as_hours() / 24).into())
            }
            Self::Timestamp(unit) => integer().or_else(|| {
                let nanoseconds = text.parse::<jiff::Timestamp>().ok()?.as_nanosecond();
                let count = i64::try_from(nanoseconds / i128::from(unit)).ok()?;
                (nanoseconds % i128::from(unit) == 0).then(|| count.into())
            }),
            // The encoder reports too many digits before the point.
            Self::Decimal(scale) => number()
                .filter(|it| it.normalized().fractional_digit_count() <= scale)
                .map(|it| json_number(&it)),
            Self::Time => integer().or_else(|| TimeValue::parse(text).map(|_| text.into())),
            Self::Json => serde_json::from_str(text).ok(),
        }
    }

    fn name(self, mark: DecimalMark) -> String {
        let example = if mark == DecimalMark::Comma { "1234,5" } else { "1234.5" };
        match self {
            Self::Empty => "empty".to_owned(),
            Self::Text => "text".to_owned(),
            Self::Integer => "an integer".to_owned(),
            Self::Number => format!("a number such as {example}"),
            Self::Boolean => "true or false".to_owned(),
            Self::Date => "a date such as 2026-12-31".to_owned(),
            Self::Timestamp(unit) => format!(
                "a time with a zone, such as 2026-12-31T12:00:00Z, with at most {} decimal places",
                9 - unit.ilog10()
            ),
            Self::Decimal(scale) => {
                format!("a number such as {example} with at most {scale} decimal places")
            }
            Self::Time => "an integer, or a date or time in ISO 8601".to_owned(),
            Self::Json => "JSON".to_owned(),
        }
    }
}
