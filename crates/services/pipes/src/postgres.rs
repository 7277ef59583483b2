//! Decodes PostgreSQL's `pgoutput` protocol (version 1) into records with Debezium's envelope.
//!
//! | message | content |
//! |---|---|
//! | `B` begin | i64 commit LSN, i64 time, i32 transaction id |
//! | `C` commit | i8, i64 commit LSN, i64 end LSN, i64 time |
//! | `R` relation | i32 id, schema, name, i8 identity, i16 columns: i8 flags (1 key), name, i32 type, i32 modifier |
//! | `I`, `U`, `D` | i32 relation, then rows: `N` new, `O` old, `K` the old key |
//! | `T` truncate | i32 relations, i8 options, i32 each |
//!
//! A row has i16 columns, each `n` (null), `u` (unchanged TOAST value), or `t` with i32 length and
//! text. Times are microseconds since 2000.

mod column_types;
mod date_conversion;
mod event_types;
mod exact_values;
mod generated_columns;
mod invalid_text;
mod oversized_rows;
mod quoting;
pub mod replacements;
mod snapshot_cursor;
mod table_shape;
mod typed_rows;
mod types;
mod wal_reader;

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use self::event_types::{
    COLUMNS_HEADER, columns_header, declared_event_types, event_field_names, event_types,
    header_event_types, may_be_event,
};
pub use self::generated_columns::{GeneratedColumn, GeneratedQuery};
pub use self::invalid_text::{decode_text, invalid_text};
pub use self::oversized_rows::oversized_row_error;
pub use self::quoting::{identifier, literal, quoted};
pub use self::snapshot_cursor::{KeyPosition, KeyPositions, SnapshotCursor};
pub use self::table_shape::{ColumnShape, Migration, TableShape};
pub use self::typed_rows::{TypedColumn, input_text, typed_rows};
pub use self::types::Type;
pub use self::wal_reader::{
    Commit, UnreadRows, WalBatch, WalEffect, WalError, WalMessage, WalPosition, WalReader,
};
use crate::change_event::{LiteralColumns, SNAPSHOT_EMPTY, UNCHANGED};
use crate::json_text::{write_integer, write_text, write_value};
use crate::pipe_record::{Item, Payload};

/// Microseconds from the Unix epoch to PostgreSQL's epoch, 2000-01-01.
pub const EPOCH_US: i64 = 946_684_800_000_000;

/// The name of the Debezium header that carries a row's new key. A change of a row's key is emitted
/// as a delete event and an insert event. The delete event has this header, and the insert event
/// has one with the old key.
pub const NEW_KEY: &str = "__debezium.newkey";
/// The header of the insert event that follows [`NEW_KEY`].
pub const OLD_KEY: &str = "__debezium.oldkey";

/// The name of a header that marks a change of a row's key in which PostgreSQL omitted an unchanged
/// TOAST value. Both the delete event and the insert event of the key change carry it.
pub const HAS_UNCHANGED: &str = "__keld.unchanged";

/// The maximum length of a topic name.
const TOPIC_CHARS_MAX: usize = 249;

/// A column of a table.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Column {
    /// The column name.
    pub name: String,
    /// The column's data type.
    #[serde(rename = "type")]
    pub of: Type,
    /// Whether the column is part of the record key.
    #[serde(rename = "key")]
    pub is_key: bool,
}

/// The name and columns of a PostgreSQL table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Table {
    /// The name of the table's schema.
    pub schema: String,
    /// The table name.
    pub name: String,
    /// The topic of the table's changes, or empty if the table is excluded.
    pub topic: String,
    /// The columns, in row order.
    pub columns: Vec<Column>,
    /// The names of the columns that events omit.
    pub excluded: Vec<String>,
}

/// A PostgreSQL column value in text format. `Ok(None)` is `NULL`, and `Err` is an unchanged TOAST
/// value, which PostgreSQL does not send.
type Cell = Result<Option<String>, ()>;

/// A decoded `pgoutput` message.
#[derive(Clone, PartialEq, Debug)]
pub enum DecodedMessage {
    /// The start of a transaction, with its commit LSN.
    Begin(u64),
    /// The end of a transaction, with the LSN after its commit record.
    End(u64),
    /// The Kafka records for one insert, update, delete or truncate in PostgreSQL.
    Change(Vec<Item>),
    /// A `pgoutput` message that describes a table. The caller must replace any PostgreSQL domain
    /// types in [`PgOutputDecoder::custom_types`] by their base types.
    Relation {
        /// The table's OID.
        oid: u32,
        /// Whether the message identifies the table's key columns. False for
        /// `REPLICA IDENTITY FULL` or no replica identity, in which case the caller supplies them
        /// with [`PgOutputDecoder::set_keys`].
        has_key: bool,
    },
    /// A `pgoutput` message that needs no action from the caller.
    Nothing,
}

/// A stateful decoder of `pgoutput` messages.
#[derive(Clone, Debug)]
pub struct PgOutputDecoder {
    /// The prefix of the topic names, which is also `source.name` in each Debezium change event.
    pub name: String,
    /// The database name.
    pub database: String,
    tables: BTreeMap<u32, Table>,
    /// The values that replace null in an old row of which PostgreSQL sends only the key columns,
    /// as in Debezium. Maps a table's OID to pairs of column index and value.
    placeholders: BTreeMap<u32, Vec<(usize, String)>>,
    transaction: u32,
    place: u64,
    time_ms: i64,
}

/// A cursor over the bytes of a message.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(taken)
    }

    fn byte(&mut self) -> Option<u8> {
        self.take(1)?.first().copied()
    }

    fn short(&mut self) -> Option<u16> {
        Some(u16::from_be_bytes(self.take(2)?.try_into().ok()?))
    }

    fn int(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(self.take(4)?.try_into().ok()?))
    }

    fn long(&mut self) -> Option<u64> {
        Some(u64::from_be_bytes(self.take(8)?.try_into().ok()?))
    }

    fn text(&mut self) -> Option<String> {
        let end = self.0.iter().position(|byte| *byte == 0)?;
        let text = String::from_utf8_lossy(self.take(end)?).into_owned();
        self.byte()?;
        Some(text)
    }

    fn cell(&mut self) -> Option<Cell> {
        match self.byte()? {
            b'n' => Some(Ok(None)),
            b'u' => Some(Err(())),
            b't' => {
                let length = usize::try_from(self.int()?).ok()?;
                Some(Ok(Some(decode_text(self.take(length)?))))
            }
            _ => None,
        }
    }

    fn row(&mut self) -> Option<Vec<Cell>> {
        (0..self.short()?).map(|_| self.cell()).collect()
    }
}

impl PgOutputDecoder {
    /// A decoder for `database`, with `name` as the topic prefix.
    pub fn new(name: &str, database: &str) -> Self {
        Self {
            name: name.to_owned(),
            database: database.to_owned(),
            tables: BTreeMap::new(),
            placeholders: BTreeMap::new(),
            transaction: 0,
            place: 0,
            time_ms: 0,
        }
    }

    /// Returns the table with OID `relation`, as the latest `pgoutput` `Relation` message described
    /// it.
    pub fn table(&mut self, relation: u32) -> Option<&mut Table> {
        self.tables.get_mut(&relation)
    }

    /// Describes a table, and gives it the topic that Debezium would.
    pub fn new_table(&self, schema: String, name: String, columns: Vec<Column>) -> Table {
        Table {
            topic: topic_name([&self.name, &schema, &name]),
            schema,
            name,
            columns,
            excluded: Vec::new(),
        }
    }

    /// Sets which `columns` of the table with OID `relation` get Debezium's placeholder value
    /// instead of null. This applies to old rows of which PostgreSQL sends only the key.
    pub fn set_placeholders(&mut self, relation: u32, columns: &[String]) {
        let all = self.tables.get(&relation).into_iter().flat_map(|it| &it.columns).enumerate();
        let chosen = all.filter(|(_, column)| !column.is_key && columns.contains(&column.name));
        let placeholders = chosen.map(|(at, column)| (at, column.of.placeholder())).collect();
        self.placeholders.insert(relation, placeholders);
    }

    /// The commit time of the current transaction, in milliseconds since the Unix epoch.
    pub fn commit_time_ms(&self) -> i64 {
        self.time_ms
    }

    /// Sets which columns of the PostgreSQL table with OID `relation` form the Kafka record key.
    pub fn set_keys(&mut self, relation: u32, keys: &[String]) {
        for column in self.tables.get_mut(&relation).into_iter().flat_map(|it| &mut it.columns) {
            column.is_key = keys.contains(&column.name);
        }
    }

    /// Returns the column types of table `relation` that are not built into PostgreSQL. They may be
    /// domains, which the caller replaces by their base types.
    pub fn custom_types(&mut self, relation: u32) -> Vec<&mut Type> {
        let columns = self.tables.get_mut(&relation).into_iter().flat_map(|it| &mut it.columns);
        columns.map(|column| &mut column.of).filter(|of| !of.is_built_in()).collect()
    }

    /// Decodes the `pgoutput` message at the LSN `place`. Returns `None` if it is malformed.
    pub fn take(&mut self, message: &[u8], place: u64, now_ms: i64) -> Option<DecodedMessage> {
        self.place = place;
        let mut reader = Reader(message);
        Some(match reader.byte()? {
            b'B' => {
                let committed = reader.long()?;
                let time_us = reader.long()?.cast_signed().saturating_add(EPOCH_US);
                self.time_ms = time_us / 1000;
                self.transaction = reader.int()?;
                DecodedMessage::Begin(committed)
            }
            b'C' => {
                reader.take(9)?;
                DecodedMessage::End(reader.long()?)
            }
            b'R' => {
                let id = reader.int()?;
                let (schema, name) = (reader.text()?, reader.text()?);
                let is_whole = reader.byte()? == b'f';
                let column = |reader: &mut Reader<'_>| {
                    let is_key = reader.byte()? & 1 == 1;
                    let name = reader.text()?;
                    let of = Type { id: reader.int()?, modifier: reader.int()?.cast_signed() };
                    Some(Column { name, of, is_key })
                };
                let columns = (0..reader.short()?).map(|_| column(&mut reader));
                let columns: Vec<Column> = columns.collect::<Option<_>>()?;
                let has_key = !is_whole && columns.iter().any(|column| column.is_key);
                self.tables.insert(id, self.new_table(schema, name, columns));
                DecodedMessage::Relation { oid: id, has_key }
            }
            kind @ (b'I' | b'U' | b'D') => {
                let relation = reader.int()?;
                let table = self.tables.get(&relation)?;
                let (mut old, mut new, mut is_whole) = (None, None, false);
                while !reader.0.is_empty() {
                    match reader.byte()? {
                        b'N' => new = Some(reader.row()?),
                        part @ (b'O' | b'K') => {
                            is_whole = part == b'O';
                            old = Some(reader.row()?);
                        }
                        _ => return None,
                    }
                }
                if let Some(old) = old.as_mut().filter(|_| !is_whole) {
                    for (at, text) in self.placeholders.get(&relation).into_iter().flatten() {
                        *old.get_mut(*at)? = Ok(Some(text.clone()));
                    }
                }
                if let (Some(old), Some(new)) = (&old, &mut new) {
                    // The old key is also sent if it is unchanged, but is itself a TOAST value.
                    for ((cell, old), column) in new.iter_mut().zip(old).zip(&table.columns) {
                        if cell.is_err() && (is_whole || column.is_key) {
                            cell.clone_from(old);
                        }
                    }
                }
                let change = Change { of: self, table, is_snapshot: false, now_ms };
                DecodedMessage::Change(match (kind, old, new) {
                    (b'I', _, Some(new)) => vec![change.item("c", None, Some(&new))],
                    (b'D', Some(old), _) => change.deletion(&old).into(),
                    (b'U', Some(old), Some(new)) if change.key(&old) != change.key(&new) => {
                        // A key change becomes a delete and an insert.
                        let [mut delete, tombstone] = change.deletion(&old);
                        let mut insert = change.item("c", None, Some(&new));
                        delete.headers.push((NEW_KEY.into(), insert.key.clone()));
                        insert.headers.push((OLD_KEY.into(), delete.key.clone()));
                        if new.iter().any(Result::is_err) {
                            for item in [&mut delete, &mut insert] {
                                item.headers.push((HAS_UNCHANGED.into(), Some("true".into())));
                            }
                        }
                        vec![delete, tombstone, insert]
                    }
                    (b'U', old, Some(new)) => {
                        vec![change.item("u", old.as_ref().filter(|_| is_whole), Some(&new))]
                    }
                    _ => return None,
                })
            }
            b'T' => {
                let count = reader.int()?;
                reader.byte()?;
                let mut items = Vec::new();
                for _ in 0..count {
                    let table = self.tables.get(&reader.int()?)?;
                    let change = Change { of: self, table, is_snapshot: false, now_ms };
                    items.push(Item { key: None, ..change.item("t", None, None) });
                }
                DecodedMessage::Change(items)
            }
            _ => DecodedMessage::Nothing,
        })
    }

    /// The snapshot record (`"op":"r"`) for an existing row.
    pub fn row(&self, table: &Table, row: Vec<Option<String>>, now_ms: i64) -> Item {
        let row: Vec<Cell> = row.into_iter().map(Ok).collect();
        Change { of: self, table, is_snapshot: true, now_ms }.item("r", None, Some(&row))
    }

    /// The record (`"op":"t"`) that stands for a repeated snapshot without rows.
    pub fn empty_snapshot(&self, table: &Table, now_ms: i64) -> Item {
        let item = Change { of: self, table, is_snapshot: true, now_ms }.item("t", None, None);
        Item { headers: vec![(SNAPSHOT_EMPTY.into(), Some("true".into()))], ..item }
    }
}

struct Change<'a> {
    of: &'a PgOutputDecoder,
    table: &'a Table,
    is_snapshot: bool,
    now_ms: i64,
}

impl Change<'_> {
    /// Writes a row, or only its key columns, as a JSON object. Returns a column that is not UTF-8.
    fn object(&self, out: &mut Vec<u8>, row: &[Cell], is_key: bool) -> Option<&Column> {
        let mut invalid = None;
        let cells = self.table.columns.iter().zip(row);
        let cells = cells.filter(|(column, _)| {
            column.is_key || !is_key && !self.table.excluded.contains(&column.name)
        });
        let mut before = b'{';
        for (column, cell) in cells {
            out.push(before);
            before = b',';
            write_text(out, &column.name);
            out.push(b':');
            match cell {
                Ok(None) => out.extend(b"null"),
                Ok(Some(cell)) if let Some(escaped) = invalid_text(cell) => {
                    invalid = Some(column);
                    write_text(out, escaped);
                }
                Ok(Some(cell)) => match column.of.value(cell) {
                    Some(value) => write_value(out, &value),
                    None => write_text(out, cell),
                },
                Err(()) => write_text(out, UNCHANGED),
            }
        }
        out.extend(if before == b'{' { &b"{}"[..] } else { b"}" });
        invalid
    }

    fn key(&self, row: &[Cell]) -> Option<Bytes> {
        let has_key = self.table.columns.iter().any(|column| column.is_key);
        has_key.then(|| {
            let mut out = Vec::with_capacity(32);
            self.object(&mut out, row, true);
            out.into()
        })
    }

    /// Builds the two records for a deleted row: the Debezium delete event, and a tombstone for log
    /// compaction.
    fn deletion(&self, old: &Vec<Cell>) -> [Item; 2] {
        let change = self.item("d", Some(old), None);
        let end = Item { value: Payload::Nothing, ..change.clone() };
        [change, end]
    }

    fn item(&self, op: &str, before: Option<&Vec<Cell>>, after: Option<&Vec<Cell>>) -> Item {
        let PgOutputDecoder { name, database, transaction, place, time_ms, .. } = self.of;
        let at_ms = if self.is_snapshot { self.now_ms } else { *time_ms };
        // Serialize directly, since most changes reach their topic without a transform.
        let mut out = Vec::with_capacity(512);
        let mut literals = LiteralColumns::default();
        let mut invalid = None;
        for (label, row) in [("{\"before\":", before), (",\"after\":", after)] {
            out.extend(label.as_bytes());
            match row {
                Some(row) => {
                    let start = out.len();
                    invalid = self.object(&mut out, row, false).or(invalid);
                    literals.find(&out[start..], |name| {
                        let mut cells = self.table.columns.iter().zip(row);
                        cells.any(|(column, cell)| cell.is_err() && column.name == name)
                    });
                }
                None => out.extend(b"null"),
            }
        }
        let version = concat!("keld-", env!("CARGO_PKG_VERSION"));
        for (label, value) in [
            (",\"source\":{\"version\":", version),
            (",\"connector\":", "postgresql"),
            (",\"name\":", name),
            (",\"snapshot\":", if self.is_snapshot { "true" } else { "false" }),
            (",\"db\":", database),
            (",\"schema\":", &self.table.schema),
            (",\"table\":", &self.table.name),
        ] {
            out.extend(label.as_bytes());
            write_text(&mut out, value);
        }
        out.extend(literals.into_field().as_bytes());
        out.extend(b",\"ts_ms\":");
        write_integer(&mut out, at_ms);
        if self.is_snapshot {
            out.extend(b",\"txId\":null,\"lsn\":null");
        } else {
            out.extend(b",\"txId\":");
            write_integer(&mut out, *transaction);
            out.extend(b",\"lsn\":");
            write_integer(&mut out, *place);
        }
        out.extend(b"},\"op\":");
        write_text(&mut out, op);
        out.extend(b",\"ts_ms\":");
        write_integer(&mut out, self.now_ms);
        out.extend(b",\"transaction\":null}");

        Item {
            topic: self.table.topic.clone(),
            key: after.or(before).and_then(|row| self.key(row)),
            value: Payload::Bytes(out.into()),
            timestamp_ms: self.now_ms,
            parse_error: invalid.map(|Column { name, .. }| {
                format!("column {name} is not UTF-8: convert the value, or exclude the column")
            }),
            ..Item::default()
        }
    }
}

/// Joins the parts of a topic name. As in Debezium, `_` replaces each character that is not allowed.
pub(crate) fn topic_name(parts: [&str; 3]) -> String {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    let mut name = parts.join(".").replace(|letter| !is_allowed(letter), "_");
    name.truncate(TOPIC_CHARS_MAX);
    name
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn relation() -> Vec<u8> {
        let mut bytes = b"R\0\0\0\x07public\0shop\0d\0\x02".to_vec();
        bytes.extend(b"\x01id\0\0\0\0\x17\xff\xff\xff\xff");
        bytes.extend(b"\0note\0\0\0\0\x19\xff\xff\xff\xff");
        bytes
    }

    fn change(kind: &str, id: &str, note: Option<&str>) -> Vec<u8> {
        let mut bytes = kind.as_bytes().to_vec();
        bytes.extend(b"\0\0\0\x07");
        bytes.push(if kind == "D" { b'K' } else { b'N' });
        bytes.extend(b"\0\x02t\0\0\0\x01");
        bytes.extend(id.as_bytes());
        match note {
            Some(note) => {
                bytes.extend(b"t\0\0\0");
                bytes.push(u8::try_from(note.len()).expect("short"));
                bytes.extend(note.as_bytes());
            }
            None => bytes.push(b'n'),
        }
        bytes
    }

    #[test]
    fn changes_have_the_debezium_envelope() {
        let mut changes = PgOutputDecoder::new("db", "shop");
        let begin = [&b"B"[..], &[0, 0, 0, 0, 0, 0, 0, 9], &[0; 8], &[0, 0, 0, 5]].concat();
        assert_eq!(changes.take(&begin, 8, 1), Some(DecodedMessage::Begin(9)));
        let described = DecodedMessage::Relation { oid: 7, has_key: true };
        assert_eq!(changes.take(&relation(), 8, 1), Some(described));
        assert_eq!(topic_name(["db", "public", "Order Linés"]), "db.public.Order_Lin_s");
        let Some(DecodedMessage::Change(items)) = changes.take(&change("I", "4", Some("hi")), 8, 1)
        else {
            panic!("a change")
        };
        let value: Value = serde_json::from_str(&items[0].text()).expect("JSON");
        assert_eq!(value["after"], json!({ "id": 4, "note": "hi" }));
        assert_eq!((&value["op"], &value["before"]), (&json!("c"), &Value::Null));
        assert_eq!((&value["source"]["lsn"], &value["source"]["txId"]), (&json!(8), &json!(5)));
        assert_eq!(
            (&*items[0].topic, items[0].key.as_deref()),
            ("db.public.shop", Some(&b"{\"id\":4}"[..]))
        );
        let Some(DecodedMessage::Change(items)) = changes.take(&change("D", "4", None), 8, 1)
        else {
            panic!("a change")
        };
        assert_eq!((items.len(), &items[1].value), (2, &Payload::Nothing));
        let deleted = |changes: &mut PgOutputDecoder| {
            let Some(DecodedMessage::Change(items)) = changes.take(&change("D", "4", None), 8, 1)
            else {
                panic!("a change")
            };
            serde_json::from_str::<Value>(&items[0].text()).expect("JSON")["before"].clone()
        };
        assert_eq!(deleted(&mut changes), json!({ "id": 4, "note": null }));
        changes.set_placeholders(7, &["id".to_owned(), "note".to_owned()]);
        assert_eq!(deleted(&mut changes), json!({ "id": 4, "note": "" }));
        for length in 0..relation().len() {
            assert_eq!(changes.take(&relation()[..length], 8, 1), None, "{length}");
        }
    }
}
