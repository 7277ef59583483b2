//! Turns a key as a user writes it into the record keys and the condition that may find its row.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;
use serde_json::value::RawValue;

use super::key_columns::sample;
use crate::decode::RecordDecoder;
use crate::table::TableSpec;
use crate::types::ColumnType;
use crate::{ErrorKind, Result, SourceKind, StatementContext};

/// The form of a topic's record keys, if all are JSON arrays of one length or objects with the same
/// fields.
#[derive(Clone, Debug)]
pub struct KeyForm {
    /// The object's fields, or none for an array.
    fields: Vec<String>,
    /// One of the keys.
    example: Value,
    length: usize,
}

/// The ways in which to search for one key, in this order.
#[derive(Debug)]
pub struct KeySearch {
    /// The record keys that it may have.
    pub keys: Vec<String>,
    /// A SQL condition on its columns, if their values have other spellings than that in the keys.
    pub condition: Option<String>,
}

impl KeyForm {
    /// Samples the keys of `table`.
    pub async fn of_table(
        context: &StatementContext,
        table: &Arc<TableSpec>,
    ) -> Result<Option<Self>> {
        let decoder = RecordDecoder::new(table, &[], context.schemas())?;
        let records = sample(context, table).await?;
        // A view's group for null does not show the type.
        let keys = records.iter().filter_map(|it| decoder.key(it));
        let mut forms = keys.filter(|it| *it != "[null]").map(|it| Self::of_key(&it));

        let first = forms.next().flatten();
        Ok(first.filter(|first| forms.all(|it| it.is_some_and(|it| it.is_like(first)))))
    }

    fn of_key(key: &str) -> Option<Self> {
        let example: Value = serde_json::from_str(key).ok()?;
        let (fields, length) = match &example {
            Value::Array(items) => (Vec::new(), items.len()),
            Value::Object(fields) => (fields.keys().cloned().collect(), fields.len()),
            _ => return None,
        };
        Some(Self { fields, example, length })
    }

    fn is_like(&self, other: &Self) -> bool {
        (&self.fields, self.length, self.is_text())
            == (&other.fields, other.length, other.is_text())
    }

    /// Whether a key is one string.
    fn is_text(&self) -> bool {
        let first = self.fields.first().map_or(&self.example[0], |field| &self.example[field]);
        self.length == 1 && first.is_string()
    }

    /// The JSON of each value in `key`, if that is an array or an object of this form.
    fn values(&self, key: &str) -> Option<Vec<String>> {
        let values: Vec<&RawValue> = match serde_json::from_str::<BTreeMap<String, &RawValue>>(key)
        {
            Ok(given) if given.len() == self.fields.len() => {
                self.fields.iter().map(|it| given.get(it).copied()).collect::<Option<_>>()?
            }
            // The one value of an object may be an array itself.
            _ if self.fields.len() == 1 => return None,
            _ => serde_json::from_str(key).ok()?,
        };
        // A number keeps its digits, and a string loses its needless escapes.
        let text = |value: &RawValue| match serde_json::from_str::<String>(value.get()) {
            Ok(text) => Value::from(text).to_string(),
            Err(_) => value.get().to_owned(),
        };
        (values.len() == self.length).then(|| values.into_iter().map(text).collect())
    }

    fn record_key(&self, values: &[String]) -> String {
        let field = |(name, value): (&String, _)| format!("{}:{value}", Value::from(name.as_str()));
        let fields: Vec<String> = self.fields.iter().zip(values).map(field).collect();
        match fields.is_empty() {
            true => format!("[{}]", values.join(",")),
            false => format!("{{{}}}", fields.join(",")),
        }
    }

    /// Reads `key`: a record key, an array of its values, or its only value.
    pub fn search(&self, table: &TableSpec, key: &str) -> Result<KeySearch> {
        let Some(values) = self.values(key) else { return self.search_bare(table, key) };
        let mut keys = vec![self.record_key(&values), key.to_owned()];
        keys.dedup();
        Ok(KeySearch { keys, condition: self.condition(table, &values) })
    }

    fn search_bare(&self, table: &TableSpec, key: &str) -> Result<KeySearch> {
        if self.length != 1 {
            let (topic, length) = (&table.topic, self.length);
            return Err(ErrorKind::Invalid
                .error(format!("the keys of {topic} have {length} values, as in {}", self.example))
                .with_hint("give them all, or query the columns that you know with SQL"));
        }
        let is_json = !self.is_text() && serde_json::from_str::<&RawValue>(key).is_ok();
        let values = [if is_json { key.to_owned() } else { Value::from(key).to_string() }];
        Ok(KeySearch {
            keys: vec![self.record_key(&values)],
            condition: self.condition(table, &values),
        })
    }

    fn condition(&self, table: &TableSpec, values: &[String]) -> Option<String> {
        let mut has_spellings = false;
        let mut parts = Vec::new();
        for (field, value) in self.fields.iter().zip(values) {
            let column = table.columns.iter().find(|it| it.name == *field)?;
            let text = serde_json::from_str::<String>(value).ok();
            let literal = match (&column.column_type, text) {
                (ColumnType::Date | ColumnType::Timestamp, Some(text)) => quoted(&text),
                (ColumnType::Text, Some(text)) => quoted(&text),
                (ColumnType::BigInt | ColumnType::Decimal(..), text) => {
                    let numeral = text.unwrap_or_else(|| value.clone());
                    serde_json::from_str::<serde_json::Number>(&numeral).ok()?;
                    numeral
                }
                _ => return None,
            };
            has_spellings |= !matches!(column.column_type, ColumnType::Text | ColumnType::BigInt)
                || matches!(
                    table.source_kinds.get(field),
                    Some(SourceKind::Padded(_) | SourceKind::Uuid)
                );
            parts.push(format!("\"{}\" = {literal}", field.replace('"', "\"\"")));
        }
        (has_spellings && table.is_debezium).then(|| parts.join(" AND "))
    }
}

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_gets_the_form_of_the_topics_keys() {
        let search = |sampled, given| {
            KeyForm::of_key(sampled).expect("a form").search(&TableSpec::default(), given)
        };
        for (sampled, given, key) in [
            (r#"["eu"]"#, "7", r#"["7"]"#),
            (r#"["eu"]"#, r#"["\u00e9"]"#, r#"["é"]"#),
            (r#"["eu"]"#, "[null]", "[null]"),
            ("[1]", "-7", "[-7]"),
            (r#"[1,"a"]"#, r#"[1.50, "b c"]"#, r#"[1.50,"b c"]"#),
            (r#"{"id":1}"#, "17", r#"{"id":17}"#),
            (r#"{"id":1}"#, r#"{"id": 17}"#, r#"{"id":17}"#),
            (r#"{"b":1,"a":2}"#, r#"{"a":4,"b":3}"#, r#"{"b":3,"a":4}"#),
            (r#"{"b":1,"a":2}"#, "[3,4]", r#"{"b":3,"a":4}"#),
        ] {
            assert_eq!(search(sampled, given).expect("a key").keys[0], key);
        }
        assert!(search("[1,2]", "17").is_err() && KeyForm::of_key("17").is_none());
    }
}
