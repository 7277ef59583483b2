//! Reports the values that an Avro schema accepts, but that may mean something else in it.

use keld_schemas::avro::{AvroSchema, Kind, Type, TypeId};
use keld_schemas::json::Json;
use keld_schemas::{LogicalType, TimeValue, decimal};
use serde_json::{Map, Value};

use super::{StringInput, UnitConverter, branch_name, count_type};

impl UnitConverter<'_> {
    /// Reports a `count` without a unit that `convert` writes to a time, if it seems to have another.
    pub(super) fn check_count(&self, to: &Type, name: &str, count: i64) {
        if is_unlikely(to, count)
            && matches!(self.strings, StringInput::Unstated | StringInput::Numerals)
        {
            self.warning.get_or_init(|| {
                format!(
                    "field {name}: {count} has no unit, and is an unlikely time in the schema's \
                     unit: multiply or divide it with `compute`"
                )
            });
        }
    }

    /// Reports a duration that is stored as a time of day, but is outside a day.
    pub(super) fn check_time_of_day(&self, to: &Type, name: &str, count: &Value) {
        if let Some((of @ LogicalType::Time(_), count)) = to.logical_type().zip(count.as_i64())
            && TimeValue::is_unlikely(of, count)
        {
            self.warning.get_or_init(|| {
                format!(
                    "field {name}: {count} is outside a day, so readers may reject it as a time: \
                     give the field the type long"
                )
            });
        }
    }

    /// Reports binary data that is stored as a decimal. Fails if the decimal cannot have that value.
    pub(super) fn check_unscaled(&self, to: &Type, name: &str, bytes: &[u8]) -> Result<(), String> {
        let Some(of) = to.decimal() else { return Ok(()) };
        let digits = decimal::text(bytes, of.scale).ok_or("the bytes are not a decimal")?;
        of.encode(&digits).map_err(|reason| format!("the bytes are not a decimal: {reason}"))?;

        self.warning.get_or_init(|| {
            format!(
                "field {name}: bytes without a scale are stored as the decimal {digits}: if they \
                 are no number, give the field the type bytes"
            )
        });
        Ok(())
    }

    /// Reports a record without types that fits `chosen`, and also another of the `branches` in which
    /// its fields have other units or scales.
    pub(super) fn check_record(
        &self,
        branches: &[TypeId],
        chosen: TypeId,
        name: &str,
        fields: &Map<String, Value>,
    ) {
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
        if self.warning.get().is_none()
            && let Some(other) = branches.iter().find(competes)
        {
            self.report_ambiguity(name, self.schema.get(chosen), self.schema.get(*other));
        }
    }

    pub(super) fn report_ambiguity(&self, name: &str, first: &Type, other: &Type) {
        self.warning.get_or_init(|| {
            let [first, other] = [first, other].map(branch_name);
            format!(
                "field {name}: a value fits the union's branches {first} and {other}, which mean \
                 different things, and is stored as {first}: name the branch, as in \
                 {{\"{other}\": VALUE}}"
            )
        });
    }

    /// Refuses or reports `text` if a person may have typed it, and the encoder would take it for bytes.
    pub(super) fn check_string(&self, to: &Type, name: &str, text: &str) -> Result<(), String> {
        let remedy = match self.strings {
            StringInput::Unstated => "for numerals, set logical.types=true",
            _ => "--value-format typed reads numerals, and --value-format avro bytes",
        };
        match to.decimal().map_or(Ok(None), |it| it.check_string(text)) {
            Err(doubt) if self.strings != StringInput::AvroJson => {
                return Err(format!("{doubt}: write a number without quotes; {remedy}"));
            }
            Err(doubt) | Ok(Some(doubt)) => {
                self.warning.get_or_init(|| format!("field {name}: {doubt}; {remedy}"));
            }
            Ok(None) => {}
        }
        Ok(())
    }
}

/// Whether `value`, of the type `id`, has a count of which [`UnitConverter`] may warn. This copies
/// nothing, so it can run for each record. The JSON parser's depth limit bounds the recursion.
pub(crate) fn has_doubtful_count(schema: &AvroSchema, id: TypeId, value: &Json) -> bool {
    let has = |id: TypeId, value: &Json| has_doubtful_count(schema, id, value);
    // Only one branch is entered, because a recursive union would take exponential time.
    let branches = schema.branches(&id).iter().map(|it| schema.get(*it));
    let found = branches.clone().find_map(|to| {
        Some(match (&to.kind, value) {
            (Kind::Array(item), Json::Array(items)) => items.iter().any(|it| has(*item, it)),
            (Kind::Map(item), Json::Object(entries)) => entries.values().any(|it| has(*item, it)),
            (Kind::Record(_, record), Json::Object(fields))
                if schema.branches(&id).len() == 1
                    || fields.keys().all(|key| record.fields.iter().any(|it| it.name == *key)) =>
            {
                record
                    .fields
                    .iter()
                    .any(|field| value.get(&field.name).is_some_and(|it| has(field.of, it)))
            }
            (Kind::Int | Kind::Long, _) => {
                let count = value.as_i64().filter(|it| holds(to, *it))?;
                is_unlikely(to, count) || competing_counts(branches.clone(), count).is_some()
            }
            _ => return None,
        })
    });
    found == Some(true)
}

fn is_unlikely(to: &Type, count: i64) -> bool {
    count_type(to, false).is_some_and(|of| TimeValue::is_unlikely(of, count))
}

/// The two integer branches of a union, if both hold `count` and give it different meanings.
pub(super) fn competing_counts<'s>(
    branches: impl Iterator<Item = &'s Type>,
    count: i64,
) -> Option<(&'s Type, &'s Type)> {
    let mut integers =
        branches.filter(|it| matches!(it.kind, Kind::Int | Kind::Long) && holds(it, count));
    let (first, other) = (integers.next()?, integers.next()?);
    (first.leaf() != other.leaf()).then_some((first, other))
}

/// Whether `of` is a number type that takes `count`.
pub(super) fn holds(of: &Type, count: i64) -> bool {
    match of.kind {
        Kind::Int => i32::try_from(count).is_ok(),
        _ => matches!(of.kind, Kind::Long | Kind::Float | Kind::Double),
    }
}
