//! Parses a key or a value as JSON, whole or only the fields that a condition reads.

use std::borrow::Cow;
use std::fmt;

use keld_schemas::json::{ROOT_CAPACITY, simple_length};
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::{Map, Value};

use crate::path_pattern::PathPattern;

/// The fields of Kafka Connect's wrapper. A path also finds what is inside its payload.
const WRAPPER: [&str; 2] = ["schema", "payload"];

/// The top-level fields in which some paths can find a value.
#[derive(Clone, Debug, Default)]
pub(crate) enum Selection {
    #[default]
    All,
    /// The first field name of each path.
    Fields(Vec<String>),
}

/// Like `serde_json::from_slice`, but faster for a record.
pub fn read_json(bytes: &[u8]) -> serde_json::Result<Value> {
    Selection::All.read(bytes)
}

impl Selection {
    pub(crate) fn of<'a>(paths: impl Iterator<Item = &'a PathPattern>) -> Self {
        let name = |path: &PathPattern| {
            path.first_field().filter(|name| !WRAPPER.contains(name)).map(str::to_owned)
        };
        paths.map(name).collect::<Option<_>>().map_or(Self::All, Self::Fields)
    }

    /// Parses `bytes`. The fields of an object that are not selected may be left out, and only
    /// their syntax is checked.
    pub(crate) fn read(&self, bytes: &[u8]) -> serde_json::Result<Value> {
        let text = std::str::from_utf8(bytes).ok().filter(|text| text.starts_with('{'));
        let Some(text) = text else { return serde_json::from_slice(bytes) };
        if let Some(fields) = self.read_flat(text) {
            return Ok(fields.into());
        }

        let mut reader = serde_json::Deserializer::from_str(text);
        let fields = reader.deserialize_map(self)?;
        reader.end().map(|()| fields.into())
    }

    /// The fast path for one object without escapes, exponents or nested values. Returns `None` for
    /// any other text, valid or not.
    fn read_flat(&self, text: &str) -> Option<Map<String, Value>> {
        let mut rest = text.strip_prefix('{')?.strip_suffix('}')?;
        if memchr::memchr3(b'{', b'[', b'\\', rest.as_bytes()).is_some() {
            return None;
        }

        let mut fields = Map::with_capacity(self.capacity());
        loop {
            let name = unquoted(take_scalar(&mut rest)?)?;
            rest = rest.strip_prefix(':')?;
            let value = take_scalar(&mut rest)?;
            if self.has(name) {
                let value = match unquoted(value) {
                    Some(text) => text.into(),
                    None => {
                        value.parse::<u64>().map(Value::from).or_else(|_| value.parse()).ok()?
                    }
                };
                fields.insert(name.to_owned(), value);
            } else if WRAPPER.contains(&name) {
                return None;
            }
            match rest.strip_prefix(',') {
                Some(next) => rest = next,
                None => return rest.is_empty().then_some(fields),
            }
        }
    }

    fn capacity(&self) -> usize {
        match self {
            Self::All => ROOT_CAPACITY,
            Self::Fields(names) => names.len(),
        }
    }

    /// The path `.a.b` also selects a field with the name `a.b`.
    fn has(&self, field: &str) -> bool {
        let Self::Fields(names) = self else { return true };
        let mut rests = names.iter().filter_map(|name| field.strip_prefix(name.as_str()));
        rests.any(|rest| rest.is_empty() || rest.starts_with('.'))
    }
}

/// Splits a string, a number or a literal off the start of `text`.
#[inline]
fn take_scalar<'a>(text: &mut &'a str) -> Option<&'a str> {
    let start = text.strip_prefix(' ').unwrap_or(text);
    let literal = || ["null", "true", "false"].into_iter().find(|it| start.starts_with(it));
    let length = simple_length(start.as_bytes()).or_else(|| literal().map(str::len))?;
    let (scalar, rest) = start.split_at_checked(length)?;
    *text = rest;
    Some(scalar)
}

fn unquoted(scalar: &str) -> Option<&str> {
    scalar.strip_prefix('"')?.strip_suffix('"')
}

impl<'de> Visitor<'de> for &Selection {
    type Value = Map<String, Value>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut next = map.next_key_seed(FieldName)?;
        let may_be_wrapper = next.as_deref().is_some_and(|name| WRAPPER.contains(&name));
        let selection = if may_be_wrapper { &Selection::All } else { self };

        let mut fields = Map::with_capacity(selection.capacity());
        while let Some(name) = next {
            if selection.has(&name) {
                fields.insert(name.into_owned(), map.next_value()?);
            } else {
                map.next_value::<IgnoredAny>()?;
            }
            next = map.next_key_seed(FieldName)?;
        }
        Ok(fields)
    }
}

/// Reads the name of a field, and copies it only if it has an escape.
struct FieldName;

impl<'de> DeserializeSeed<'de> for FieldName {
    type Value = Cow<'de, str>;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<Self::Value, D::Error> {
        reader.deserialize_str(self)
    }
}

impl<'de> Visitor<'de> for FieldName {
    type Value = Cow<'de, str>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a field name")
    }

    fn visit_borrowed_str<E>(self, name: &'de str) -> Result<Self::Value, E> {
        Ok(name.into())
    }

    fn visit_str<E>(self, name: &str) -> Result<Self::Value, E> {
        Ok(name.to_owned().into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_whole_value_and_its_error_are_those_of_serde_json() {
        let texts: [&[u8]; 9] = [
            br#"{"a":1,"b\n":[{"c":1.50}],"a":null}"#,
            b"{}",
            b" {\"a\":1}",
            b"[1]",
            b"{\"a\":1} x",
            b"{\"a\":1,}",
            b"{1:2}",
            b"{\"a\":\"\xff\"}",
            b"",
        ];
        let shown = |read: serde_json::Result<Value>| {
            read.map(|value| value.to_string()).map_err(|error| error.to_string())
        };
        for text in texts {
            assert_eq!(shown(read_json(text)), shown(serde_json::from_slice(text)));
        }
    }

    #[test]
    fn a_flat_object_with_any_byte_changed_is_read_as_by_serde_json() {
        let flat =
            r#"{"a":10, "é": "x,y","c":-0,"d":1.50,"a":null,"e":true,"f":18446744073709551616}"#;
        assert!(Selection::All.read_flat(flat).is_some());
        let only = Selection::Fields(vec!["d".to_owned()]);

        for (at, byte) in (0..flat.len()).flat_map(|at| (0..=0x80).map(move |byte| (at, byte))) {
            for replaced in [at..at, at..at + 1] {
                let mut text = flat.as_bytes().to_vec();
                text.splice(replaced, (byte < 0x80).then_some(byte));
                let expected = serde_json::from_slice::<Value>(&text).ok();
                let shown = |value: &Option<Value>| value.as_ref().map(Value::to_string);
                let case = text.escape_ascii();
                assert_eq!(shown(&read_json(&text).ok()), shown(&expected), "{case}");
                let field = |value: Option<Value>| value.map(|it| it["d"].clone());
                assert_eq!(field(only.read(&text).ok()), field(expected), "{case}");
            }
        }
    }

    #[test]
    fn a_path_finds_the_same_in_the_selected_fields_as_in_all() {
        let texts = [
            r#"{"a":{"b":1},"a.b":2,"ab":3,"a.b.c":4,"\u0078":5}"#,
            r#"{"a.b":2,"a":[{"b":7}]}"#,
            r#"{"schema":null,"payload":{"a":{"b":1}}}"#,
            r#"{"payload":{"x":1},"schema":{"type":"struct"},"z":1}"#,
            r#"{"z":1,"schema":null,"payload":{"x":1}}"#,
        ];
        let paths = [".a", ".a.b", ".a.b.c", ".\"a.b\".c", ".x", ".a[].b", ".schema", ".payload.x"];
        for (text, first, second) in
            texts.iter().flat_map(|text| paths.map(|a| paths.map(|b| (text, a, b)))).flatten()
        {
            let both = [first, second].map(|path| PathPattern::parse(path).unwrap());
            let some = Selection::of(both.iter()).read(text.as_bytes()).unwrap();
            let all = read_json(text.as_bytes()).unwrap();
            let found =
                |root| both[0].get(keld_schemas::Node::untyped(root), &[0]).map(|it| it.value);
            assert_eq!(found(&some), found(&all), "{first} in {text}");
        }

        let only = Selection::Fields(vec!["x".to_owned()]);
        assert_eq!(only.read(texts[0].as_bytes()).unwrap().to_string(), r#"{"x":5}"#);
        assert!(only.read(br#"{"x":5,"y":tru}"#).is_err());
    }
}
