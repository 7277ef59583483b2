//! Converts the values of a writer's schema to the units and the types of a reader's.
//!
//! A value keeps its meaning, or the conversion fails: it is never rounded.

use std::borrow::Cow;

use super::decode::{invalid, typed_integer, within};
use super::resolution::is_same_record;
use super::{AvroSchema, Kind, Type, TypeId};
use crate::{Leaf, LogicalType, SchemaError, TypedValue, convert_count, decimal};

/// The values that a reader needs in its own form. Each variant includes the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Promotion {
    /// `bytes` in UTF-8 become a `string`. The reader takes every unit from the writer.
    Text,
    /// Times of day and durations get the reader's unit. So do other times if that is exact.
    TimesOfDay,
    /// All times get the reader's unit.
    Times,
    /// Decimals also get the reader's scale, because it sees only their bytes.
    Decimals,
}

struct Promoter<'a> {
    writer: &'a AvroSchema,
    reader: &'a AvroSchema,
    promotion: Promotion,
    is_changed: bool,
}

impl AvroSchema {
    /// Gives `value`, which `writer` decoded, the form that it has in this schema. Returns whether it
    /// has changed. Call this once, and before [`Self::resolve`].
    pub fn promote(
        &self,
        writer: &Self,
        value: &mut TypedValue<'_>,
        promotion: Promotion,
    ) -> Result<bool, SchemaError> {
        let may_change = match promotion {
            Promotion::Text => writer.has_leaf(|it| matches!(it, Leaf::Bytes(_))),
            _ => writer.has_logical_types(),
        };
        let mut promoter = Promoter { writer, reader: self, promotion, is_changed: false };
        if may_change {
            promoter.visit(writer.root, self.root, value)?;
        }
        Ok(promoter.is_changed)
    }
}

impl Promoter<'_> {
    /// The recursion follows `value`, whose depth the decoder has bounded.
    fn visit(
        &mut self,
        written: TypeId,
        read: TypeId,
        value: &mut TypedValue<'_>,
    ) -> Result<(), SchemaError> {
        let (index, value) = match value {
            TypedValue::Null => return Ok(()),
            TypedValue::Union(branch, value) => (branch.index, &mut **value),
            _ => (0, value),
        };
        let (writer, reader) = (self.writer, self.reader);
        let Some(from) = writer.branches(&written).get(index) else { return Ok(()) };
        let from = writer.get(*from);
        let branches = reader.branches(&read).iter().map(|it| reader.get(*it));

        if matches!(from.kind, Kind::Int | Kind::Long | Kind::Bytes | Kind::Fixed(..)) {
            let same = branches.clone().find(|to| {
                to.kind.word() == from.kind.word()
                    && to
                        .kind
                        .named()
                        .zip(from.kind.named())
                        .is_none_or(|(a, b)| is_same_record(a, b))
            });
            let wider = || {
                branches.clone().find(|to| {
                    matches!(
                        (&from.kind, &to.kind),
                        (Kind::Int, Kind::Long) | (Kind::Bytes, Kind::String)
                    )
                })
            };
            if let Some(to) = same.or_else(wider)
                && let Some(converted) = self.converted(from, to, value).map_err(invalid)?
            {
                *value = converted;
                self.is_changed = true;
            }
            return Ok(());
        }

        for to in branches {
            match (&from.kind, &to.kind, &mut *value) {
                (Kind::Array(written), Kind::Array(read), TypedValue::Array(items)) => {
                    return items.iter_mut().try_for_each(|it| self.visit(*written, *read, it));
                }
                (Kind::Map(written), Kind::Map(read), TypedValue::Map(entries)) => {
                    return entries
                        .iter_mut()
                        .try_for_each(|it| self.visit(*written, *read, &mut it.1));
                }
                (
                    Kind::Record(one, written),
                    Kind::Record(other, read),
                    TypedValue::Record(values),
                ) if is_same_record(one, other) => {
                    for (index, (field, (_, value))) in
                        written.fields.iter().zip(values).enumerate()
                    {
                        let target =
                            read.find_field(&field.name, index).or_else(|| read.find_alias(field));
                        if let Some((_, target)) = target {
                            self.visit(field.of, target.of, value)
                                .map_err(|it| within(field, it))?;
                        }
                    }
                    return Ok(());
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn converted(
        &self,
        from: &Type,
        to: &Type,
        value: &TypedValue<'_>,
    ) -> Result<Option<TypedValue<'static>>, String> {
        match value {
            TypedValue::Bytes(bytes) if matches!(to.kind, Kind::String) => {
                let text = std::str::from_utf8(bytes).ok();
                Ok(text.map(|it| TypedValue::Text(Cow::Owned(it.to_owned()))))
            }
            TypedValue::Decimal(bytes, scale) if self.promotion == Promotion::Decimals => {
                let target = to.decimal().filter(|it| it.scale != *scale);
                let Some((target, digits)) = target.zip(decimal::text(bytes, *scale)) else {
                    return Ok(None);
                };
                Ok(Some(TypedValue::Decimal(target.encode(&digits)?.into(), target.scale)))
            }
            TypedValue::Integer(count)
            | TypedValue::Temporal(_, count)
            | TypedValue::ConnectTemporal(_, count)
                if self.promotion > Promotion::Text =>
            {
                let Some((own, wanted)) = count_type(from).zip(count_type(to)) else {
                    return Ok(None);
                };
                if own.unit_ns() == wanted.unit_ns()
                    || own.is_time_of_day() != wanted.is_time_of_day()
                {
                    return Ok(None);
                }

                match convert_count(*count, own.unit_ns(), wanted.unit_ns()) {
                    Some(count) => Ok(Some(typed_integer(to, count))),
                    None if self.promotion == Promotion::TimesOfDay && !own.is_time_of_day() => {
                        Ok(None)
                    }
                    None => Err(format!(
                        "{count} has no exact value in the reader's time unit: read it with the writer's unit"
                    )),
                }
            }
            _ => Ok(None),
        }
    }
}

/// The type of a count. A duration counts as a time of day.
pub(super) fn count_type(of: &Type) -> Option<LogicalType> {
    match of.leaf()? {
        Leaf::DurationCount(unit) => Some(LogicalType::Time(unit)),
        leaf => leaf.time_type(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::Json;

    /// The plain JSON of the field `b`, which the writer calls `a`.
    fn read(from: &str, value: &str, to: &str, promotion: Promotion) -> Result<String, String> {
        let record = |field: String| {
            let text = format!(r#"{{"type":"record","name":"R","fields":[{field}]}}"#);
            AvroSchema::parse(&text, &[], true).expect("a schema")
        };
        let writer = record(format!(r#"{{"name":"a","type":{from}}}"#));
        let reader = record(format!(r#"{{"name":"b","aliases":["a"],"type":["null",{to}]}}"#));
        let json = Json::parse(&format!(r#"{{"a":{value}}}"#)).expect("JSON");
        let data = writer.write(&json).expect("valid");

        let mut value = writer.decode(&data).expect("valid");
        reader.promote(&writer, &mut value, promotion).map_err(|error| error.to_string())?;
        reader.resolve(&writer, &mut value);
        Ok(value.to_json(|_| None).get("b").expect("resolved").to_text())
    }

    #[test]
    fn a_time_gets_the_unit_of_the_reader_and_is_never_rounded() {
        let [millis, micros] = ["millis", "micros"]
            .map(|unit| format!(r#"{{"type":"long","logicalType":"timestamp-{unit}"}}"#));
        assert_eq!(read(&millis, "7", &micros, Promotion::Times).as_deref(), Ok("7000"));
        assert_eq!(read(&micros, "7000", &millis, Promotion::Times).as_deref(), Ok("7"));
        assert!(read(&micros, "7001", &millis, Promotion::Times).is_err());
        assert_eq!(read(&micros, "7001", &millis, Promotion::TimesOfDay).as_deref(), Ok("7001"));

        let millis = r#"{"type":"array","items":{"type":"int","logicalType":"time-millis"}}"#;
        let micros = r#"{"type":"array","items":{"type":"long","logicalType":"time-micros"}}"#;
        assert_eq!(read(millis, "[7]", micros, Promotion::TimesOfDay).as_deref(), Ok("[7000]"));
    }

    #[test]
    fn the_bytes_of_a_decimal_get_the_scale_of_the_reader() {
        let [one, two] = [1, 2].map(|scale| {
            format!(r#"{{"type":"bytes","logicalType":"decimal","precision":9,"scale":{scale}}}"#)
        });
        // `2` is the byte 50.
        assert_eq!(read(&one, "0.5", &two, Promotion::Decimals).as_deref(), Ok(r#""2""#));
        assert!(read(&two, "0.55", &one, Promotion::Decimals).is_err());
    }

    #[test]
    fn bytes_become_the_text_that_they_encode() {
        let read = |value| read(r#""bytes""#, value, r#""string""#, Promotion::Text);
        assert_eq!(read(r#""\u00c3\u00a9""#).as_deref(), Ok(r#""é""#));
    }
}
