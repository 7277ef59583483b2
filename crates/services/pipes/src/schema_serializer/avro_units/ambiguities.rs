//! Refuses the values that an Avro schema accepts, but that have a second reading in it.

use keld_schemas::avro::{AvroSchema, Kind, Type, TypeId};
use keld_schemas::json::Json;
use keld_schemas::{LogicalType, UnlikelyTime, decimal};
use serde_json::{Map, Value};

use super::{StringInput, UnitConverter, branch_name, count_type};

/// Shorter printable strings are often the bytes of ordinary amounts.
const TEXT_LENGTH_MIN: usize = 3;

impl UnitConverter<'_> {
    /// Fails if a `count` without a unit seems to have another than the time type `to`.
    pub(super) fn check_count(&self, to: &Type, name: &str, count: i64) -> Result<(), String> {
        match count_type(to, false).filter(|_| self.checks_counts) {
            Some(of) if self.has_lost_types && of != LogicalType::Date => Err(format!(
                "the column types of this change event are unknown, so {count} has no unit: name it \
                 with the step `compute .{name} = time(.{name}, 'us')`, or take a new snapshot"
            )),
            Some(of) => UnlikelyTime::check(of, count).map_err(|unlikely| {
                format!("{unlikely}: {}", unlikely.advice(&format!(".{name}")))
            }),
            None => Ok(()),
        }
    }

    /// Fails if a record without types fits `chosen`, and also another of the `branches` in which its
    /// fields have other units or scales.
    pub(super) fn check_record(
        &self,
        branches: &[TypeId],
        chosen: TypeId,
        fields: &Map<String, Value>,
    ) -> Result<(), String> {
        let competes = |id: &&TypeId| {
            let Kind::Record(_, record) = &self.schema.get(**id).kind else { return false };
            let given = record.fields.iter().filter(|it| fields.contains_key(&it.name)).count();
            let is_complete = record
                .fields
                .iter()
                .all(|it| it.default.is_some() || fields.contains_key(&it.name));
            if **id == chosen || given < fields.len() || !is_complete {
                return false;
            }

            let types = self.schema.shared_types_of(chosen).zip(self.schema.shared_types_of(**id));
            types.is_some_and(|(one, other)| {
                fields.keys().any(|key| one.field(key) != other.field(key))
            })
        };
        match branches.iter().find(competes) {
            Some(other) => Err(ambiguity(self.schema.get(chosen), self.schema.get(*other))),
            None => Ok(()),
        }
    }

    /// Fails if the encoder would take `text` for the bytes of the decimal `to`, but it may be text.
    pub(super) fn check_string(&self, to: &Type, text: &str) -> Result<(), String> {
        let value = to.decimal().map_or(Ok(None), |it| it.value_of_text(text));
        let Some(value) = value? else { return Ok(()) };

        let is_long = text.len() >= TEXT_LENGTH_MIN;
        let is_numeral = decimal::parse(text).is_some() && !text.contains(' ')
            || (text.len() > TEXT_LENGTH_MIN
                && decimal::parse(&text.replace([' ', '$', ','], "")).is_some());
        let remedy = match self.strings {
            StringInput::Printed if is_numeral || is_long => "or use --value-format typed",
            StringInput::AvroJson if is_numeral => "or use --value-format typed",
            StringInput::Unstated if is_numeral => "or set logical.types=true",
            _ => return Ok(()),
        };
        Err(format!(
            "the string {text:?} can be text, or the bytes of the decimal {value}: write a number \
             without quotes, {remedy}"
        ))
    }
}

/// Fails if a duration is stored as a time of day, but is outside a day.
pub(super) fn check_time_of_day(to: &Type, count: &Value) -> Result<(), String> {
    match to.logical_type().zip(count.as_i64()) {
        Some((of @ LogicalType::Time(_), count)) if UnlikelyTime::check(of, count).is_err() => {
            Err(format!("{count} is outside a day: give the field the type long"))
        }
        _ => Ok(()),
    }
}

/// Fails if binary data is not the unscaled value of a decimal of the type `to`.
pub(super) fn check_unscaled(to: &Type, bytes: &[u8]) -> Result<(), String> {
    let Some(of) = to.decimal() else { return Ok(()) };
    let digits = decimal::text(bytes, of.scale).ok_or("the bytes are not a decimal")?;
    of.encode(&digits).map(drop).map_err(|reason| format!("the bytes are not a decimal: {reason}"))
}

/// The error for a value that fits two branches of a union.
pub(super) fn ambiguity(first: &Type, other: &Type) -> String {
    let [first, other] = [first, other].map(branch_name);
    format!(
        "the value fits the union's branches {first} and {other}, which have different units or \
         scales: name the branch, as in {{\"{other}\": VALUE}}"
    )
}

/// Whether `value`, of the type `id`, has a count that [`UnitConverter`] may refuse. This copies
/// nothing, so it can run for each record. The JSON parser's depth limit bounds the recursion.
pub(crate) fn has_doubtful_count(schema: &AvroSchema, id: TypeId, value: &Json) -> bool {
    let has = |id: TypeId, value: &Json| has_doubtful_count(schema, id, value);
    // Only one branch is entered, because a recursive union would take exponential time.
    let branches = schema.branches(&id).iter().map(|it| schema.get(*it));
    let mut records = branches.clone().filter(|it| matches!(it.kind, Kind::Record(..)));
    if matches!(value, Json::Object(_)) && records.nth(1).is_some() {
        return true;
    }

    let found = branches.clone().find_map(|to| {
        Some(match (&to.kind, value) {
            (Kind::Array(item), Json::Array(items)) => items.iter().any(|it| has(*item, it)),
            (Kind::Map(item), Json::Object(entries)) => entries.values().any(|it| has(*item, it)),
            (Kind::Record(_, record), Json::Object(fields))
                if schema.branches(&id).len() == 1
                    || record.first_unknown(fields.keys()).is_none() =>
            {
                record
                    .fields
                    .iter()
                    .any(|field| value.get(&field.name).is_some_and(|it| has(field.of, it)))
            }
            (Kind::Int | Kind::Long | Kind::Float | Kind::Double, _) => {
                let count = value.as_i64().filter(|it| holds(to, *it))?;
                is_unlikely(to, count) || competing_counts(branches.clone(), count).is_some()
            }
            _ => return None,
        })
    });
    found == Some(true)
}

fn is_unlikely(to: &Type, count: i64) -> bool {
    count_type(to, false).is_some_and(|of| UnlikelyTime::check(of, count).is_err())
}

/// Two number branches of a union that both hold `count`, and give it different meanings.
pub(super) fn competing_counts<'s>(
    branches: impl Iterator<Item = &'s Type>,
    count: i64,
) -> Option<(&'s Type, &'s Type)> {
    let mut numbers = branches.filter(|it| holds(it, count));
    let first = numbers.next()?;
    Some((first, numbers.find(|it| it.leaf() != first.leaf())?))
}

/// Whether `of` is a number type that takes `count`.
pub(super) fn holds(of: &Type, count: i64) -> bool {
    match of.kind {
        Kind::Int => i32::try_from(count).is_ok(),
        _ => matches!(of.kind, Kind::Long | Kind::Float | Kind::Double),
    }
}
