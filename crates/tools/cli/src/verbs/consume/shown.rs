//! Which records people want to see in a browser, and what they are shown of them: data by their
//! schemas, none longer than wanted.

use std::collections::BTreeSet;

use bytes::Bytes;
use keld_client::{Client, ConsumerRecord};
use serde_json::{Value, json};
use tokio::sync::Mutex;

use crate::json_record::{self, Binary};
use crate::schemas::{Schemas, ValueFormat};

/// Which records somebody wants to see.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Wanted {
    /// The topic.
    pub topic: String,
    /// One partition; all when left out.
    pub partition: Option<i32>,
    /// `newest`, or where to begin, as `keld consume -o` and `--since` name it.
    pub from: String,
    /// Where the page before ended.
    pub after: Option<String>,
    /// Patterns that must be there.
    pub patterns: Vec<String>,
    /// Conditions that must hold.
    pub conditions: Vec<String>,
    /// Patterns match capital and small letters alike.
    pub ignore_case: bool,
    /// Most records of a page.
    pub count: usize,
    /// Data are shown as they are, whatever schema they name.
    pub is_raw: bool,
    /// Keys, values and headers are cut behind so many bytes.
    pub bytes_max: usize,
}

/// Some records of a page, and how far it is.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Piece {
    /// The records, as `keld consume -J` writes them; `value_schema`, `value_problem` and `value_bytes`
    /// say by which schema a value was read, why not, and how long it is where it is cut; so for keys.
    /// A header that is cut has `value_bytes`, too.
    pub records: Vec<Value>,
    /// Records that were looked at.
    pub looked: u64,
    /// Bytes that were.
    pub bytes: u64,
    /// Offsets that are left to look at.
    pub left: u64,
    /// Offsets that there were.
    pub all: u64,
    /// Records that came and are not shown: too many came at once.
    pub skipped: u64,
    /// Where the next page begins.
    pub next: Option<String>,
}

/// How data are shown.
#[derive(Debug)]
pub(super) struct Shown {
    /// Nothing where they are shown as they are.
    schemas: Option<Mutex<Known>>,
    bytes_max: usize,
}

#[derive(Debug)]
struct Known {
    schemas: Schemas,
    /// Ids without a schema, so that each is looked up once.
    missing: BTreeSet<i32>,
}

impl Shown {
    pub(super) fn new(client: &Client, wanted: &Wanted) -> Self {
        let format = if wanted.is_raw { ValueFormat::Raw } else { ValueFormat::Auto };
        let schemas = Schemas::new(client, format);
        let known = |schemas| Mutex::new(Known { schemas, missing: BTreeSet::new() });
        Self { schemas: schemas.map(known), bytes_max: wanted.bytes_max }
    }

    /// The id of the schema that data name, and the data as text or why not.
    pub(super) async fn read(&self, data: Option<&Bytes>) -> Option<(i32, Result<String, String>)> {
        let (schemas, data) = (self.schemas.as_ref()?, data?);
        let id = Schemas::id_of(data)?;
        let not_known = Schemas::not_known(id.into());
        let mut known = schemas.lock().await;
        if known.missing.contains(&id) {
            return Some((id, Err(not_known)));
        }
        let text = known.schemas.decode(data).await;
        let text = text.map_err(|failure| failure.message().to_owned());
        if text.as_ref().err() == Some(&not_known) {
            known.missing.insert(id);
        }
        Some((id, text))
    }

    /// The record with its data as text, where they can be read.
    pub(super) async fn decoded(&self, record: &ConsumerRecord) -> ConsumerRecord {
        let mut decoded = record.clone();
        for data in [&mut decoded.key, &mut decoded.value] {
            if let Some((_, Ok(text))) = self.read(data.as_ref()).await {
                *data = Some(text.into());
            }
        }
        decoded
    }

    /// The record as JSON.
    pub(super) async fn json(&self, mut record: ConsumerRecord) -> Value {
        let mut notes: Vec<(String, Value)> = Vec::new();
        for (name, data) in [("key", &mut record.key), ("value", &mut record.value)] {
            match self.read(data.as_ref()).await {
                Some((id, Ok(text))) => {
                    notes.push((format!("{name}_schema"), json!(id)));
                    *data = Some(text.into());
                }
                Some((_, Err(reason))) => notes.push((format!("{name}_problem"), json!(reason))),
                None => {}
            }
            if let Some(length) = self.cut(data) {
                notes.push((format!("{name}_bytes"), json!(length)));
            }
        }
        let cut: Vec<_> = record.headers.iter_mut().map(|it| self.cut(&mut it.value)).collect();
        let mut shown = json_record::write(&record, Binary::Base64);
        let headers = shown.get_mut("headers").and_then(Value::as_array_mut).into_iter().flatten();
        for (header, length) in headers.zip(cut) {
            if let (Value::Object(members), Some(length)) = (header, length) {
                members.insert("value_bytes".to_owned(), json!(length));
            }
        }
        if let Value::Object(members) = &mut shown {
            members.extend(notes);
        }
        shown
    }

    /// Cuts what is too long, between letters where it is text, and gives the length that it had.
    fn cut(&self, data: &mut Option<Bytes>) -> Option<usize> {
        let bytes = data.as_mut().filter(|bytes| bytes.len() > self.bytes_max)?;
        let length = bytes.len();
        let begins_letter = |at: &usize| bytes.get(*at).is_none_or(|byte| byte & 0xc0 != 0x80);
        let end = (self.bytes_max.saturating_sub(3)..=self.bytes_max).rev().find(begins_letter);
        bytes.truncate(end.unwrap_or(self.bytes_max));
        Some(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_texts_are_cut_between_letters() {
        let shown = Shown { schemas: None, bytes_max: 5 };
        for (text, cut, length) in [
            ("short", "short", None),
            ("longer", "longe", Some(6)),
            ("abcdüx", "abcd", Some(7)),
            ("a\u{1f600}\u{1f600}", "a\u{1f600}", Some(9)),
        ] {
            let mut data = Some(Bytes::from(text));
            assert_eq!(shown.cut(&mut data), length, "{text}");
            assert_eq!(data.as_deref(), Some(cut.as_bytes()), "{text}");
        }
    }
}
