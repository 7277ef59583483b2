//! Builds records in the format of Debezium's MySQL and MariaDB connectors.

use bytes::Bytes;
use serde_json::Value;

use super::MySqlFlavor;
use super::column_types::ColumnDefinition;
use crate::change_event::LiteralColumns;
use crate::json_text::{write_text, write_value};
use crate::pipe_record::{Item, Payload};
use crate::postgres::{NEW_KEY, OLD_KEY, topic_name};

/// The parts of change events that are the same for all records of a source.
#[derive(Clone, Debug)]
pub struct MySqlEnvelope {
    /// The kind of server.
    pub flavor: MySqlFlavor,
    /// The prefix of the topics, which is also `source.name`.
    pub prefix: String,
    /// The database name.
    pub database: String,
}

/// A row as JSON objects: its key columns, if it has any, and all columns.
pub(super) struct EncodedRow {
    key: Option<Bytes>,
    object: Vec<u8>,
    /// Whether an invalid date has become a null in the key, which other rows could then share.
    has_null_key: bool,
}

impl EncodedRow {
    pub(super) fn new(cells: &[(&ColumnDefinition, Value)]) -> Self {
        let object = |only_key: bool| {
            let mut out = vec![b'{'];
            for (column, value) in cells.iter().filter(|(column, _)| column.is_key || !only_key) {
                if out.len() > 1 {
                    out.push(b',');
                }
                write_text(&mut out, &column.name);
                out.push(b':');
                write_value(&mut out, value);
            }
            out.push(b'}');
            out
        };
        let has_key = cells.iter().any(|(column, _)| column.is_key);
        Self {
            key: has_key.then(|| Bytes::from(object(true))),
            object: object(false),
            has_null_key: cells.iter().any(|(column, value)| column.is_key && value.is_null()),
        }
    }
}

/// Where a change is in the binlog.
pub(super) struct BinlogOrigin<'a> {
    pub(super) time_ms: i64,
    pub(super) server_id: u64,
    pub(super) gtid: &'a str,
    pub(super) file: &'a str,
    pub(super) position: u64,
}

/// Builds the records of one binlog event or one table's snapshot.
pub(super) struct RecordBuilder {
    topic: String,
    /// The start of the object `source`, up to its last field `row`.
    source: String,
    now_ms: i64,
}

impl MySqlEnvelope {
    /// The topic that Debezium would give `table`.
    pub fn topic(&self, table: &str) -> String {
        topic_name([&self.prefix, &self.database, table])
    }

    /// `origin` is `None` for a snapshot.
    pub(super) fn builder(
        &self,
        (table, topic): (&str, &str),
        origin: Option<&BinlogOrigin<'_>>,
        now_ms: i64,
    ) -> RecordBuilder {
        let source = serde_json::json!({
            "version": concat!("keld-", env!("CARGO_PKG_VERSION")),
            "connector": if self.flavor == MySqlFlavor::MySql { "mysql" } else { "mariadb" },
            "name": self.prefix,
            "ts_ms": origin.map_or(now_ms, |it| it.time_ms),
            "snapshot": origin.is_none().to_string(),
            "db": self.database,
            "table": table,
            "server_id": origin.map_or(0, |it| it.server_id),
            "gtid": origin.map(|it| it.gtid),
            "file": origin.map_or("", |it| it.file),
            "pos": origin.map_or(0, |it| it.position),
        });
        let mut source = source.to_string();
        source.pop();
        RecordBuilder { topic: topic.to_owned(), source, now_ms }
    }
}

impl RecordBuilder {
    /// The records for the change number `row` of an event. A key change is a delete and an insert.
    pub(super) fn change(
        &self,
        before: Option<&EncodedRow>,
        after: Option<&EncodedRow>,
        row: usize,
    ) -> Vec<Item> {
        let Some(old) = before else { return vec![self.record("c", None, after, row)] };
        if after.is_some_and(|new| new.key == old.key) {
            return vec![self.record("u", before, after, row)];
        }

        let mut delete = self.record("d", before, None, row);
        let mut insert = None;
        if let Some(new) = after {
            delete.headers.push((NEW_KEY.into(), new.key.clone()));
            let headers = vec![(OLD_KEY.into(), old.key.clone())];
            insert = Some(Item { headers, ..self.record("c", None, after, row) });
        }
        let tombstone = Item { value: Payload::Nothing, headers: Vec::new(), ..delete.clone() };
        [delete, tombstone].into_iter().chain(insert).collect()
    }

    pub(super) fn record(
        &self,
        op: &str,
        before: Option<&EncodedRow>,
        after: Option<&EncodedRow>,
        row: usize,
    ) -> Item {
        let Self { topic, source, now_ms } = self;
        let mut out = Vec::with_capacity(512);
        for (label, image) in [("{\"before\":", before), (",\"after\":", after)] {
            out.extend_from_slice(label.as_bytes());
            out.extend_from_slice(image.map_or(&b"null"[..], |it| it.object.as_slice()));
        }

        let mut literals = LiteralColumns::default();
        for image in before.into_iter().chain(after) {
            literals.find(&image.object, |_| false);
        }
        let literals = literals.into_field();
        let end = format!(
            ",\"source\":{source}{literals},\"row\":{row}}},\"op\":\"{op}\",\"ts_ms\":{now_ms},\"transaction\":null}}"
        );
        out.extend_from_slice(end.as_bytes());
        Item {
            topic: topic.clone(),
            key: after.or(before).and_then(|it| it.key.clone()),
            value: Payload::Bytes(out.into()),
            timestamp_ms: *now_ms,
            parse_error: after.or(before).filter(|row| row.has_null_key).map(|_| {
                "the row's key has a zero or invalid date: give the row a valid one".to_owned()
            }),
            ..Item::default()
        }
    }
}
