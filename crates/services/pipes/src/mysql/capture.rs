//! Follows the binlog's transactions: turns events into records, and advances the position.
//!
//! | event | action |
//! |---|---|
//! | GTID | opens a transaction; after connecting, the first must be the position's last |
//! | rows | records, unless they were written before; they are held until the transaction ends |
//! | `ROLLBACK`, `ROLLBACK TO` | discards held records, or else requests a snapshot |
//! | statement | `TRUNCATE` gives a record, and one that changes rows requests a snapshot |
//! | XA prepare | closes the transaction, and keeps its records until `XA COMMIT` |
//! | commit, or a statement without `BEGIN` | closes the transaction, and releases its records |

mod renames;
mod uncommitted;
mod unlogged;

use std::collections::{BTreeMap, BTreeSet};

use self::uncommitted::HeldRecords;
use super::column_types::{ColumnDefinition, ColumnType, UnsupportedTable, encoding};
use super::definitions::TableDefinition;
use super::envelope::{BinlogOrigin, MySqlEnvelope, RecordBuilder};
use super::events::{BinlogError, BinlogEvent, EventBody, RowOperation};
use super::foreign_keys::{ForeignKeys, TableName, table_name};
use super::gtid::GtidSet;
use super::progress::{BinlogPosition, LastTransaction, TableStates};
use super::rows::RowDecoder;
use super::statements::{self, Effect};
use super::table_map::{self, LoggedColumn};
use super::tokens::tokens;
use crate::pipe_record::Item;
use crate::postgres::Column;

/// The memory for the records of uncommitted transactions. A larger transaction is written as it
/// arrives, and a rollback in it requests a snapshot. So does the commit of a larger XA transaction.
const HELD_BYTES_MAX: usize = 16 << 20;

/// The estimated memory of a record besides its value.
const RECORD_BYTES: usize = 200;

/// The state machine that turns one database's binlog events into records.
#[derive(Debug)]
pub struct BinlogCapture {
    /// The names in records.
    pub envelope: MySqlEnvelope,
    /// The position after the records that were taken and those in the current batch.
    pub position: BinlogPosition,
    /// The tables, as of `position`.
    pub tables: TableStates,
    /// The current columns of each wanted table, or why it cannot be captured.
    pub catalog: BTreeMap<String, Result<Vec<ColumnDefinition>, UnsupportedTable>>,
    /// The tables that have a topic, but whose changes are omitted.
    pub ignored: BTreeSet<String>,
    /// Set by each statement that may have changed `catalog`.
    pub is_catalog_stale: bool,
    /// The transactions of those statements. The caller awaits their commit before it reads
    /// `information_schema`, and then clears them.
    pub unconfirmed_ddl: Option<GtidSet>,
    /// The foreign keys, unless the binlog has their changes.
    pub foreign_keys: Option<ForeignKeys>,
    /// Whether the caller must read `foreign_keys` again before the next transaction.
    pub are_dependencies_stale: bool,
    /// The number of rows that a table has unless a cascade has deleted some. The caller starts each
    /// count at a snapshot.
    pub row_counts: BTreeMap<String, usize>,
    /// The declared columns of the tables, as of `position`. The caller sets them at a snapshot.
    pub definitions: BTreeMap<String, TableDefinition>,
    /// The records of a partly written transaction that have arrived again, until the caller takes them.
    pub replayed: Vec<Item>,
    charsets: BTreeMap<usize, String>,
    server: u64,
    file: String,
    /// Whether the next transaction must be the position's last.
    expects_last: bool,
    open: Option<OpenTransaction>,
    /// The records of prepared XA transactions, by XID.
    held: BTreeMap<String, Vec<Item>>,
    held_bytes: usize,
    batch: CapturedBatch,
    /// The newest record timestamp.
    time_ms: i64,
}

/// Records that must be stored together with the position.
#[derive(Debug, Default)]
pub struct CapturedBatch {
    /// The records, in commit order.
    pub items: Vec<Item>,
    /// How many of `items` precede the last end of a transaction, if one has ended.
    pub boundary: Option<usize>,
    /// The newest columns of the tables that the records belong to, by table.
    pub columns: BTreeMap<String, Vec<Column>>,
    /// The tables whose definitions have changed.
    pub altered: BTreeSet<String>,
    bytes: usize,
}

#[derive(Debug)]
struct OpenTransaction {
    identity: LastTransaction,
    gtid_text: String,
    /// Whether it lasts until a commit, instead of being one statement.
    has_begun: bool,
    is_xa: bool,
    /// Its events so far, and how many of them were written before connecting.
    events: u64,
    written: u64,
    /// The captured tables by the binlog's ID. Their columns are `None` if they cannot be parsed.
    maps: BTreeMap<u64, (String, Option<Vec<LoggedColumn>>)>,
    /// The parents of cascading foreign keys by the binlog's ID, with their columns if those matter.
    parents: BTreeMap<u64, (TableName, Option<Vec<LoggedColumn>>)>,
    changed: BTreeSet<String>,
    /// Its records, or `None` once they are too many.
    held: Option<HeldRecords>,
}

fn size(items: &[Item]) -> usize {
    items.iter().map(|item| RECORD_BYTES + item.bytes().map_or(0, |it| it.len())).sum()
}

/// The name at the end of `text`, in lower case. The server quotes it as the session asks.
fn savepoint_name(text: &str) -> String {
    tokens(text).last().and_then(|token| token.name()).unwrap_or_default().to_lowercase()
}

impl BinlogCapture {
    /// `server` is the server's `server_id`, and `charsets` the character set of each collation ID.
    pub fn new(envelope: MySqlEnvelope, server: u64, charsets: BTreeMap<usize, String>) -> Self {
        Self {
            envelope,
            position: BinlogPosition::default(),
            tables: TableStates::default(),
            catalog: BTreeMap::new(),
            ignored: BTreeSet::new(),
            is_catalog_stale: true,
            unconfirmed_ddl: None,
            foreign_keys: None,
            are_dependencies_stale: false,
            row_counts: BTreeMap::new(),
            definitions: BTreeMap::new(),
            replayed: Vec::new(),
            charsets,
            server,
            file: String::new(),
            expects_last: false,
            open: None,
            held: BTreeMap::new(),
            held_bytes: 0,
            batch: CapturedBatch::default(),
            time_ms: 0,
        }
    }

    /// Prepares for a new connection to a server that has the transactions `executed`. Returns the
    /// transactions that it need not send.
    pub fn connect(&mut self, executed: &GtidSet) -> Result<GtidSet, BinlogError> {
        if !executed.contains(&self.position.seen()) {
            return Err(BinlogError::Gap(
                "the server lacks transactions that were captured: it was restored or failed over",
            ));
        }
        let has_moved = self.position.last.as_ref().is_some_and(|last| last.server != self.server);
        if has_moved && !self.position.skip_last() {
            return Err(BinlogError::Gap("the server failed over during a large transaction"));
        }

        self.open = None;
        self.expects_last = self.position.last.is_some();
        Ok(self.position.executed.clone())
    }

    /// Continues after the transactions `executed`, with a new snapshot of every table.
    pub fn reset(&mut self, executed: GtidSet, reason: &str) {
        self.position = BinlogPosition::after(executed);
        self.tables.request_all(reason);
        self.unconfirmed_ddl = None;
        self.open = None;
        self.expects_last = false;
        self.held.clear();
        self.held_bytes = 0;
    }

    /// Whether every transaction that was begun is complete.
    pub fn is_between_transactions(&self) -> bool {
        self.open.is_none() && !self.expects_last && !self.position.is_partial()
    }

    /// The estimated memory of the current batch in bytes, which is 0 if it has no records.
    pub fn batch_bytes(&self) -> usize {
        self.batch.bytes
    }

    /// Takes the records since the last call.
    pub fn take_batch(&mut self) -> CapturedBatch {
        std::mem::take(&mut self.batch)
    }

    /// A timestamp after that of every record so far. Sinks order a `TRUNCATE` or a snapshot
    /// against the records of other partitions by timestamps.
    pub fn later_time_ms(&mut self, now_ms: i64) -> i64 {
        self.time_ms = now_ms.max(self.time_ms + 1);
        self.time_ms
    }

    /// Processes the next event.
    pub fn take(&mut self, event: &BinlogEvent, now_ms: i64) -> Result<(), BinlogError> {
        match &event.body {
            EventBody::Other => {}
            EventBody::Rotate(file) => self.file.clone_from(file),
            EventBody::Gap(reason) => return Err(BinlogError::Gap(reason)),
            EventBody::Gtid { gtid, is_open, is_xa } => {
                let open = self.begin(gtid, (event.time_s, event.position))?;
                self.open = Some(OpenTransaction { has_begun: *is_open, is_xa: *is_xa, ..open });
            }
            _ => {
                let outside = BinlogError::Gap("the binlog has a change outside a transaction");
                let mut open = self.open.take().ok_or(outside)?;
                if self.within(&mut open, event, now_ms) {
                    if let Some(held) = open.held.filter(|held| !held.items.is_empty()) {
                        self.emit(held.items, now_ms);
                    }
                    self.position.advance(LastTransaction { events: None, ..open.identity });
                    self.batch.boundary = Some(self.batch.items.len());
                } else {
                    self.note_progress(&open);
                    self.open = Some(open);
                }
            }
        }
        Ok(())
    }

    fn begin(
        &mut self,
        gtid: &GtidSet,
        fingerprint: (u64, u64),
    ) -> Result<OpenTransaction, BinlogError> {
        if self.open.is_some() {
            return Err(BinlogError::Gap("the binlog has a transaction without an end"));
        }
        let mut written = 0;
        if let Some(last) = self.position.last.as_ref().filter(|_| self.expects_last) {
            if last.gtid != *gtid || last.fingerprint != fingerprint {
                return Err(BinlogError::Gap(
                    "the server has other transactions than were captured: it was restored",
                ));
            }
            written = last.events.unwrap_or(u64::MAX);
        }

        self.expects_last = false;
        let server = self.server;
        Ok(OpenTransaction {
            identity: LastTransaction { gtid: gtid.clone(), server, fingerprint, events: None },
            gtid_text: gtid.to_string(),
            has_begun: false,
            is_xa: false,
            events: 0,
            written,
            maps: BTreeMap::new(),
            parents: BTreeMap::new(),
            changed: BTreeSet::new(),
            held: (written == 0).then(HeldRecords::default),
        })
    }

    /// Moves the position into a transaction whose records are not held, so that a batch may end there.
    fn note_progress(&mut self, open: &OpenTransaction) {
        if open.events > open.written && open.held.is_none() && !open.is_xa {
            let events = Some(open.events);
            self.position.advance(LastTransaction { events, ..open.identity.clone() });
        }
    }

    /// Processes an event of a transaction. Returns whether it is the last.
    fn within(&mut self, open: &mut OpenTransaction, event: &BinlogEvent, now_ms: i64) -> bool {
        open.events += 1;
        let is_new = open.events > open.written;
        match &event.body {
            EventBody::TableMap { id, database, table, columns } => {
                open.maps.remove(id);
                if self.is_same_name(database, &self.envelope.database)
                    && let Some(table) = self.captured(table)
                {
                    let columns = self.columns(&table, columns);
                    open.maps.insert(*id, (table, columns));
                }
                self.map_parent(open, *id, table_name(database, table), columns);
                false
            }
            EventBody::Rows { id, operation, columns, rows } => {
                if let Some((table, _)) = open.maps.get(id) {
                    open.changed.insert(table.clone());
                }
                if is_new {
                    self.follow_parent(open, (*id, *operation), rows);
                    self.rows(open, event, (*id, *operation, *columns), rows, now_ms);
                } else if open.written < u64::MAX
                    && let Some((table, Some(logged))) = open.maps.get(id)
                    && logged.len() == *columns
                {
                    let builder = self.builder(table, &open.gtid_text, event, now_ms);
                    let items = RowDecoder::new(logged, rows).records(*operation, &builder);
                    self.replayed.extend(items.unwrap_or_default());
                }
                false
            }
            EventBody::Query { database, text, collation } => {
                let (text, is_certain) = self.decode(text, *collation);
                if is_new && !is_certain {
                    self.change_by_unreadable_statement();
                }
                self.statement(open, event, database, &text, now_ms)
            }
            EventBody::XaPrepare { xid, is_one_phase } => {
                if is_new && !open.changed.is_empty() {
                    self.position.prepared.insert(xid.clone(), std::mem::take(&mut open.changed));
                    if let Some(HeldRecords { items, .. }) = open.held.take() {
                        self.held_bytes += size(&items);
                        self.held.insert(xid.clone(), items);
                    }
                    if *is_one_phase {
                        self.end_xa(xid, true, now_ms);
                    }
                }
                true
            }
            _ => true,
        }
    }

    /// Decodes a statement, and returns whether its names are certain. The server writes some
    /// statements itself, in UTF-8 whatever the event says, so text that is valid both ways is not.
    fn decode(&self, text: &[u8], collation: Option<usize>) -> (String, bool) {
        let charset = collation.and_then(|id| self.charsets.get(&id));
        match (charset.and_then(|name| encoding(name)), str::from_utf8(text)) {
            (_, Ok(text)) if text.is_ascii() => (text.to_owned(), true),
            (Some(encoding), as_utf8) => {
                let (decoded, has_errors) = encoding.decode_without_bom_handling(text);
                let is_ambiguous = as_utf8.is_ok_and(|it| it != decoded);
                (decoded.into_owned(), !has_errors && !is_ambiguous)
            }
            (None, _) => (String::from_utf8_lossy(text).into_owned(), false),
        }
    }

    fn is_same_name(&self, one: &str, other: &str) -> bool {
        one == other || self.tables.ignores_case && one.to_lowercase() == other.to_lowercase()
    }

    /// The name that the catalog has for `table`, if its changes are captured.
    fn captured(&self, table: &str) -> Option<String> {
        let topics = &self.tables.topics;
        let name = match topics.get_key_value(table) {
            Some((name, _)) => name,
            None => topics.keys().find(|name| self.is_same_name(name, table))?,
        };
        (!self.ignored.contains(name)).then(|| name.clone())
    }

    fn columns(&self, table: &str, event: &[u8]) -> Option<Vec<LoggedColumn>> {
        let mut columns = table_map::columns(event, self.envelope.flavor, &self.charsets)?;
        let declared =
            self.catalog.get(table).and_then(|it| it.as_deref().ok()).unwrap_or_default();
        for special in
            declared.iter().filter(|it| matches!(it.of, ColumnType::Uuid | ColumnType::Inet))
        {
            for LoggedColumn { definition, .. } in &mut columns {
                if definition.name == special.name && definition.of == ColumnType::Binary {
                    definition.of = special.of;
                }
            }
        }

        let qualified = format!("{}.{table}", self.envelope.database);
        for column in &mut columns {
            let definition = &column.definition;
            if self.tables.exclusions.has_column(&qualified, &definition.name) {
                // Rows without a part of their key would overwrite each other.
                if definition.is_key {
                    return None;
                }
                column.is_internal = true;
            }
        }
        Some(columns)
    }

    fn builder(&self, table: &str, gtid: &str, event: &BinlogEvent, now_ms: i64) -> RecordBuilder {
        let origin = BinlogOrigin {
            time_ms: event.time_s.cast_signed() * 1000,
            server_id: event.server_id,
            gtid,
            file: &self.file,
            position: event.position,
        };
        let topic = self.tables.topics.get(table).map_or("", String::as_str);
        self.envelope.builder((table, topic), Some(&origin), now_ms)
    }

    fn rows(
        &mut self,
        open: &mut OpenTransaction,
        event: &BinlogEvent,
        (id, operation, count): (u64, RowOperation, usize),
        rows: &[u8],
        now_ms: i64,
    ) {
        let Some((table, columns)) = open.maps.get(&id) else { return };
        let Some(columns) = columns.as_deref().filter(|it| it.len() == count) else {
            let reason = "the binlog does not describe its columns: check binlog_row_metadata";
            return self.tables.request_snapshot(table, reason);
        };

        let builder = self.builder(table, &open.gtid_text, event, now_ms);
        let mut decoder = RowDecoder::new(columns, rows);
        let items = match decoder.records(operation, &builder) {
            Ok(items) => items,
            Err(reason) => return self.tables.request_snapshot(table, reason),
        };
        self.count_rows(table, operation, decoder.count, open.is_xa);
        self.tables.note_invalid_dates(table, decoder.invalid_dates);
        let visible = columns.iter().filter(|column| !column.is_internal);
        self.batch
            .columns
            .insert(table.clone(), visible.map(|it| it.definition.portable()).collect());

        let Some(held) = &mut open.held else {
            if !open.is_xa {
                self.emit(items, now_ms);
            }
            return;
        };
        held.extend(items);
        let prepared_bytes = if open.is_xa { self.held_bytes } else { 0 };
        if let Some(held) = open.held.take_if(|held| held.bytes + prepared_bytes > HELD_BYTES_MAX)
            && !open.is_xa
        {
            self.emit(held.items, now_ms);
        }
    }

    /// Processes a `ROLLBACK`, which may name a `savepoint`.
    fn roll_back(&mut self, open: &mut OpenTransaction, savepoint: Option<&str>) {
        let is_undone = open.held.as_mut().is_some_and(|held| held.roll_back(savepoint));
        for table in &open.changed {
            self.row_counts.remove(table);
            if !is_undone {
                self.tables.request_snapshot(table, "changes in the binlog were rolled back");
            }
        }
    }

    fn emit(&mut self, items: Vec<Item>, now_ms: i64) {
        self.time_ms = self.time_ms.max(now_ms);
        self.batch.bytes += size(&items);
        let timestamp_ms = self.time_ms;
        self.batch.items.extend(items.into_iter().map(|item| Item { timestamp_ms, ..item }));
    }

    fn end_xa(&mut self, xid: &str, is_commit: bool, now_ms: i64) {
        let tables = self.position.prepared.remove(xid).unwrap_or_default();
        let held = self.held.remove(xid);
        self.held_bytes = self.held_bytes.saturating_sub(held.as_deref().map_or(0, size));
        match held {
            _ if !is_commit => {}
            Some(items) => self.emit(items, now_ms),
            None => {
                for table in tables {
                    let reason = "an XA transaction was too large, or outlasted the pipe's restart";
                    self.tables.request_snapshot(&table, reason);
                }
            }
        }
    }

    /// Processes a statement. Returns whether it ends the transaction.
    fn statement(
        &mut self,
        open: &mut OpenTransaction,
        event: &BinlogEvent,
        database: &str,
        text: &str,
        now_ms: i64,
    ) -> bool {
        // The server writes these statements itself, always in this form.
        if text == "BEGIN" || text.starts_with("XA START") {
            open.has_begun = true;
            open.is_xa = text != "BEGIN";
            return false;
        }
        let is_last = !open.has_begun || text == "COMMIT" || text == "ROLLBACK";
        if open.events <= open.written || text == "COMMIT" || text.starts_with("XA END") {
            return is_last;
        }

        if let Some(xid) = text.strip_prefix("XA COMMIT ") {
            self.end_xa(&xid.to_ascii_lowercase(), true, now_ms);
        } else if let Some(xid) = text.strip_prefix("XA ROLLBACK ") {
            self.end_xa(&xid.to_ascii_lowercase(), false, now_ms);
        } else if let Some(name) = text.strip_prefix("SAVEPOINT ") {
            open.held.iter_mut().for_each(|held| held.set_savepoint(savepoint_name(name)));
        } else if text.starts_with("ROLLBACK") {
            let savepoint = (text != "ROLLBACK").then(|| savepoint_name(text));
            self.roll_back(open, savepoint.as_deref());
        } else {
            self.note_definition_change(open, text);
            // Such a server may log the name in another case than the statement has.
            let own = self.envelope.database.clone();
            let database = if self.is_same_name(database, &own) { &own } else { database };
            self.follow_renames(text, database);
            self.follow_logged_statement(text, database, open.has_begun);
            let effect = statements::effect(text, database, &own);
            self.apply(effect, open, event, now_ms);
        }
        is_last
    }

    fn apply(&mut self, effect: Effect, open: &OpenTransaction, event: &BinlogEvent, now_ms: i64) {
        match effect {
            Effect::None => {}
            Effect::DropsDatabase => self.tables.request_all("its database was dropped"),
            Effect::Truncates(table) => {
                let Some(table) = self.captured(&table) else { return };
                let record =
                    self.builder(&table, &open.gtid_text, event, now_ms).record("t", None, None, 0);
                let time_ms = self.later_time_ms(now_ms);
                self.emit(vec![record], time_ms);
                self.later_time_ms(now_ms);
                self.row_counts.insert(table, 0);
            }
            Effect::Alters(table, clauses) => self.alter(&table, &clauses),
            Effect::Changes(tables) => self.change_without_rows(&tables),
        }
    }
}
