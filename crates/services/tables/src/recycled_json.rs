//! Parses JSON into the tree of an earlier record.
//!
//! The records of a topic mostly have the same fields in the same order. Their names are then only
//! compared, instead of being copied and hashed, and their strings overwrite the earlier ones.

use std::borrow::Cow;
use std::fmt;

use serde::Deserialize;
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer, StrDeserializer};
use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

/// Parses a value with the memory of this one, whose content has no effect on the result.
pub(crate) struct Recycled(pub(crate) Value);

/// Serde borrows a `Cow` only if it is a field.
#[derive(Deserialize)]
#[serde(transparent)]
struct FieldName<'a>(#[serde(borrow)] Cow<'a, str>);

/// An object whose first field name has been read already.
struct OpenObject<'de, A> {
    first_name: Option<Cow<'de, str>>,
    rest: A,
}

/// Like `serde_json::from_str`, but it reuses the memory of `spare`. Returns `None` if `text` is not
/// JSON.
pub fn parse_recycling(text: &str, spare: Value) -> Option<Value> {
    let mut reader = serde_json::Deserializer::from_str(text);
    let value = Recycled(spare).deserialize(&mut reader).ok()?;
    reader.end().is_ok().then_some(value)
}

fn next_name<'de, A: MapAccess<'de>>(object: &mut A) -> Result<Option<Cow<'de, str>>, A::Error> {
    Ok(object.next_key::<FieldName<'de>>()?.map(|name| name.0))
}

impl<'de> DeserializeSeed<'de> for Recycled {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<Value, D::Error> {
        if self.0.is_string() || self.0.is_object() {
            reader.deserialize_any(self)
        } else {
            <Value as Deserialize<'de>>::deserialize(reader)
        }
    }
}

impl<'de> Visitor<'de> for Recycled {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        let Value::String(mut own) = self.0 else { return Ok(text.into()) };
        own.clear();
        own.push_str(text);
        Ok(Value::String(own))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Value, A::Error> {
        <Value as Deserialize<'de>>::deserialize(SeqAccessDeserializer::new(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Value, A::Error> {
        let mut next = next_name(&mut object)?;
        let mut fields = match self.0 {
            _ if next.is_none() => return Ok(Value::Object(Map::new())),
            Value::Object(own) if own.keys().next().map(String::as_str) == next.as_deref() => own,
            // With `arbitrary_precision`, every other number arrives here too.
            _ => {
                let object = OpenObject { first_name: next, rest: object };
                return <Value as Deserialize<'de>>::deserialize(MapAccessDeserializer::new(
                    object,
                ));
            }
        };

        let mut kept = 0_usize;
        for (name, value) in &mut fields {
            if next.as_deref() != Some(name.as_str()) {
                break;
            }
            *value = object.next_value_seed(Self(value.take()))?;
            next = next_name(&mut object)?;
            kept += 1;
        }

        // The earlier fields go first, because one with the same name would keep its position.
        if kept < fields.len() {
            let mut count = 0_usize;
            fields.retain(|_, _| {
                count += 1;
                count <= kept
            });
        }
        while let Some(name) = next {
            fields.insert(name.into_owned(), object.next_value()?);
            next = next_name(&mut object)?;
        }
        Ok(Value::Object(fields))
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for OpenObject<'de, A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        match self.first_name.take() {
            Some(name) => seed.deserialize(StrDeserializer::<A::Error>::new(&name)).map(Some),
            None => self.rest.next_key_seed(seed),
        }
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.rest.next_value_seed(seed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_earlier_value_has_no_effect_on_the_result() {
        let nested = |depth: usize| format!("{}1{}", r#"{"a":"#.repeat(depth), "}".repeat(depth));
        let mut texts = vec![nested(127), nested(128), r#"{"a":1} x"#.to_owned()];
        let objects = [
            r#"{"a":1,"b":2,"c":3}"#,
            r#"{"a":1,"c":4,"b":5}"#,
            r#"{"a":1,"a":2,"b":3}"#,
            r#"{ "\u0061" : 1, "b": 2, "a": 3 }"#,
            r#"{"b":1}"#,
            r#"{"a":1,}"#,
            "{}",
        ];
        let numbers = ["7", "-7", "-0", "1.50", "1E3", "123456789012345678901234567890", "01"];
        let others = ["null", "true", r#""long text""#, r#""\n""#, r#""\ud800""#, "[1,{}]", ""];
        for value in objects.into_iter().chain(numbers).chain(others) {
            texts.extend([value.to_owned(), format!(r#"{{"a":{value},"b":"x"}}"#)]);
        }

        // Unlike a comparison of the values, their text shows the order of the fields.
        let parse = |text: &str| serde_json::from_str::<Value>(text).ok();
        let shown = |value: Option<Value>| value.as_ref().map(Value::to_string);
        for earlier in &texts {
            for text in &texts {
                let parsed = parse_recycling(text, parse(earlier).unwrap_or_default());
                assert_eq!(shown(parsed), shown(parse(text)), "{text} after {earlier}");
            }
        }
    }

    #[test]
    fn a_record_of_the_same_shape_reuses_the_names_and_the_strings() {
        let addresses = |value: &Value| {
            let (name, text) = value["a"].as_object().unwrap().iter().next().unwrap();
            (name.as_ptr(), text.as_str().unwrap().as_ptr())
        };
        let first = parse_recycling(r#"{"n":1,"a":{"b":"first"}}"#, Value::Null).unwrap();
        let before = addresses(&first);

        let second = parse_recycling(r#"{"n":2.5,"a":{"b":"next"}}"#, first).unwrap();
        assert_eq!(addresses(&second), before);
    }
}
