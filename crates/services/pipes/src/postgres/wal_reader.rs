//! The state machine that turns a replication stream into batches of records with their position.
//!
//! | message | content |
//! |---|---|
//! | `w` XLogData | i64 start LSN, i64 end LSN, i64 time, a `pgoutput` message |
//! | `k` keepalive | i64 LSN up to which all was sent, i64 time, i8 whether a reply is due |

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{DecodedMessage, PgOutputDecoder};
use crate::pipe_record::Item;

/// How many inserted deferrable keys of one transaction are remembered. Beyond that, any delete
/// counts as one of a shared key.
const INSERTED_KEYS_MAX: usize = 100_000;

/// The position in PostgreSQL's WAL up to which changes have been written to topics.
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
pub struct WalPosition {
    /// All transactions that committed before this LSN are fully written.
    pub end: u64,
    /// The commit LSN of the transaction that is only partly written.
    pub at: u64,
    /// How many changes of that transaction are written.
    pub changes: u64,
    /// The last transaction that had changes and was fully written. Earlier releases did not store it.
    #[serde(default)]
    pub last: Option<Commit>,
    /// The source confirms no LSN after this one before it has stored it here. It is after `end` if
    /// the WAL in between has only changes of other tables. Release 0.5 did not store it.
    #[serde(default)]
    pub confirmed: Option<u64>,
}

impl WalPosition {
    /// The position of a new replication slot that starts at `lsn`.
    pub fn of_new_slot(lsn: u64) -> Self {
        Self { end: lsn, confirmed: Some(lsn), ..Self::default() }
    }

    /// The LSN before which no transaction has unwritten changes.
    pub fn reached(&self) -> u64 {
        self.end.max(self.confirmed.unwrap_or_default())
    }
}

/// Identifies a transaction, even across a restore that makes the server reuse LSNs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Commit {
    /// The LSN of the commit record.
    pub lsn: u64,
    /// The commit time in milliseconds since the Unix epoch.
    pub time_ms: i64,
}

/// Records to write in one Kafka transaction, with the position that follows them.
#[derive(Debug, Default)]
pub struct WalBatch {
    /// The records.
    pub items: Vec<Item>,
    /// How many of the records precede the last end of a transaction, if the batch has one.
    pub boundary: Option<usize>,
    /// The position after the records.
    pub position: WalPosition,
    /// The table's OID and the records of each insert or update that a snapshot in parts may cover.
    /// The caller must call [`Self::omit_unread`] before it writes the batch.
    pub(super) undecided: Vec<(u32, Range<usize>)>,
}

/// The work that a message leaves to the caller, who must do it before it writes the next batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WalEffect {
    /// Complete the description of a table, as for [`DecodedMessage::Relation`].
    Describe {
        /// The table's OID.
        oid: u32,
        /// Whether the message identified the key columns.
        has_key: bool,
    },
    /// Read the table with this OID again. Two of its rows may have shared a deferrable key, which
    /// a keyed topic cannot express.
    ReadTable(u32),
    /// Write the last batch and stop, because the stream has reached its end LSN.
    Stop,
}

/// The reason why a replication stream cannot be followed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum WalError {
    /// The server did not send the expected transaction again.
    #[error("the database was restored to an earlier state")]
    Restored,
    /// A `pgoutput` message is malformed.
    #[error("cannot decode a change from PostgreSQL")]
    Malformed,
}

/// A message of a replication stream.
#[derive(Clone, Copy, Debug)]
pub struct WalMessage<'a> {
    /// The message, or only its start if it is too large to read.
    pub content: &'a [u8],
    /// The message's size in bytes if it is too large to read.
    pub oversized_bytes: Option<usize>,
    /// The time of its arrival in milliseconds since the Unix epoch.
    pub now_ms: i64,
}

/// The rows of a table whose inserts and updates are left to a pending snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UnreadRows {
    /// Every change is written.
    Nothing,
    /// Those from the table's [`SnapshotCursor`](super::SnapshotCursor) on.
    FromCursor,
    /// All rows.
    All,
}

/// The transaction whose changes are arriving.
#[derive(Debug)]
struct OpenTransaction {
    commit: Commit,
    /// How many of its changes were written before a restart.
    written: u64,
    received: u64,
    inserted_keys: BTreeSet<(u32, Option<Bytes>)>,
}

/// Follows one replication stream.
#[derive(Debug, Default)]
pub struct WalReader {
    batch: WalBatch,
    batch_bytes: usize,
    /// Whether the batch has records, or ends a transaction whose records are written.
    is_dirty: bool,
    end_lsn: u64,
    /// The transaction that the server must send first, unless it was restored.
    expected: Option<Commit>,
    transaction: Option<OpenTransaction>,
    has_resumed: bool,
    confirmed: u64,
    /// The newest LSN of a keepalive before which all changes were written.
    idle_lsn: u64,
    must_confirm: bool,
    deferrable_tables: BTreeSet<u32>,
    /// The records of a partly written transaction that have arrived again, until the caller takes them.
    pub replayed: Vec<Item>,
}

/// Reads the LSN that follows the type byte of a message.
fn lsn_of(message: &[u8]) -> u64 {
    message.get(1..9).and_then(|lsn| lsn.try_into().ok()).map_or(0, u64::from_be_bytes)
}

impl WalReader {
    /// Reads the transactions after `position` that committed before `end_lsn`. `expected` is the
    /// last written transaction if the server has no record of its confirmation.
    pub fn new(position: WalPosition, expected: Option<Commit>, end_lsn: u64) -> Self {
        let batch = WalBatch { position, ..WalBatch::default() };
        Self { batch, end_lsn, expected, confirmed: position.reached(), ..Self::default() }
    }

    /// The LSN at which the server must start the stream.
    pub fn start_lsn(&self) -> u64 {
        self.expected.map_or(self.batch.position.end, |commit| commit.lsn)
    }

    /// Notes that the table `oid` has a deferrable key.
    pub fn add_deferrable_table(&mut self, oid: u32) {
        self.deferrable_tables.insert(oid);
    }

    /// Whether the stream has passed its starting position and is between transactions.
    pub fn can_pause(&self) -> bool {
        self.has_resumed && self.transaction.is_none()
    }

    /// Whether the next change was already written by an earlier stream.
    pub fn is_replaying(&self) -> bool {
        self.transaction.as_ref().is_some_and(|it| it.received < it.written)
    }

    /// Processes the next message. `unread` takes the OID of a table.
    pub fn receive(
        &mut self,
        decoder: &mut PgOutputDecoder,
        message: WalMessage<'_>,
        unread: &dyn Fn(u32) -> UnreadRows,
    ) -> Result<Option<WalEffect>, WalError> {
        let WalMessage { content, oversized_bytes, now_ms } = message;
        let lsn = lsn_of(content);
        let change = match content.first() {
            Some(b'w') => content.get(25..).unwrap_or_default(),
            Some(b'k') => return self.keepalive(lsn, content.get(17) == Some(&1)),
            _ => return Ok(None),
        };

        let decoded = match oversized_bytes {
            None => decoder.take(change, lsn, now_ms),
            Some(size) => decoder
                .oversized_change(change, size, lsn, now_ms)
                .map(|item| DecodedMessage::Change(vec![item])),
        };
        match decoded.ok_or(WalError::Malformed)? {
            DecodedMessage::Begin(lsn) => {
                self.begin(Commit { lsn, time_ms: decoder.commit_time_ms() })
            }
            DecodedMessage::Change(items) => self.change(change, items, unread),
            DecodedMessage::End(lsn) => {
                self.commit(lsn);
                Ok(None)
            }
            DecodedMessage::Relation { oid, has_key } => {
                Ok(Some(WalEffect::Describe { oid, has_key }))
            }
            DecodedMessage::Nothing => Ok(None),
        }
    }

    fn keepalive(&mut self, lsn: u64, wants_reply: bool) -> Result<Option<WalEffect>, WalError> {
        if self.expected.is_some_and(|commit| lsn > commit.lsn) {
            return Err(WalError::Restored);
        }
        self.must_confirm |= wants_reply;
        self.has_resumed |= lsn >= self.batch.position.end;
        if self.transaction.is_some() {
            return Ok(None);
        }

        if lsn >= self.end_lsn {
            return Ok(Some(self.stop()));
        }
        if !self.is_dirty {
            self.idle_lsn = self.idle_lsn.max(lsn);
        }
        Ok(None)
    }

    fn stop(&mut self) -> WalEffect {
        self.batch.position =
            WalPosition { end: self.end_lsn, at: 0, changes: 0, ..self.batch.position };
        WalEffect::Stop
    }

    fn begin(&mut self, commit: Commit) -> Result<Option<WalEffect>, WalError> {
        if self.expected.take().is_some_and(|expected| expected != commit) {
            return Err(WalError::Restored);
        }
        if commit.lsn >= self.end_lsn {
            return Ok(Some(self.stop()));
        }

        let position = &mut self.batch.position;
        let written = match commit.lsn {
            lsn if lsn < position.end => u64::MAX,
            lsn if lsn == position.at => position.changes,
            _ => 0,
        };
        if commit.lsn > position.at {
            position.at = commit.lsn;
            position.changes = 0;
        }
        self.transaction =
            Some(OpenTransaction { commit, written, received: 0, inserted_keys: BTreeSet::new() });
        Ok(None)
    }

    fn change(
        &mut self,
        change: &[u8],
        mut items: Vec<Item>,
        unread: &dyn Fn(u32) -> UnreadRows,
    ) -> Result<Option<WalEffect>, WalError> {
        let transaction = self.transaction.as_mut().ok_or(WalError::Malformed)?;
        transaction.received += 1;
        items.retain(|item| !item.topic.is_empty());
        let mut effect = None;
        let mut undecided = None;
        if let [kind @ (b'I' | b'U' | b'D'), a, b, c, d, ..] = *change {
            let oid = u32::from_be_bytes([a, b, c, d]);
            if self.deferrable_tables.contains(&oid) && transaction.shares_key(kind, oid, &items) {
                effect = Some(WalEffect::ReadTable(oid));
            }
            match unread(oid) {
                UnreadRows::FromCursor if kind != b'D' => undecided = Some(oid),
                UnreadRows::All if kind != b'D' => {
                    // Of a key change, only the plain deletion of the old key remains.
                    items.pop();
                    items.iter_mut().for_each(|item| item.headers.clear());
                }
                _ => {}
            }
        }
        if transaction.received <= transaction.written {
            if transaction.written < u64::MAX {
                self.replayed.extend(items);
            }
            return Ok(None);
        }

        if !items.is_empty() {
            self.batch_bytes += change.len();
            let start = self.batch.items.len();
            self.batch.undecided.extend(undecided.map(|oid| (oid, start..start + items.len())));
            self.batch.items.extend(items);
            self.batch.position.changes = transaction.received;
            self.is_dirty = true;
        }
        Ok(effect)
    }

    fn commit(&mut self, end: u64) {
        self.has_resumed = true;
        let transaction = self.transaction.take().filter(|it| it.received > 0);
        let position = self.batch.position;
        if end <= position.end {
            return;
        }

        if position.changes > 0 {
            self.batch.boundary = Some(self.batch.items.len());
            self.is_dirty = true;
        }
        let last = transaction.map(|it| it.commit).or(position.last);
        self.batch.position = WalPosition { end, last, at: 0, changes: 0, ..position };
    }

    /// Whether the batch should be written now, because it has reached a limit, or because the
    /// stream `is_idle` between transactions.
    pub fn is_batch_due(&self, is_idle: bool, items_max: usize, bytes_max: usize) -> bool {
        let is_full = self.batch.items.len() >= items_max || self.batch_bytes >= bytes_max;
        self.is_dirty && (is_full || is_idle && self.transaction.is_none())
    }

    /// Whether the batch should be written even without records, so that the next confirmation, which
    /// is due or `is_forced`, releases the WAL of other tables. That never splits a transaction,
    /// because a later change of it may have to hold back the earlier ones.
    pub fn has_idle_progress(&self, is_forced: bool) -> bool {
        let is_due = self.must_confirm || is_forced;
        is_due && self.idle_lsn > self.confirmed && self.transaction.is_none()
    }

    /// Returns the batch. The caller must write it before it sends the next confirmation.
    pub fn take_batch(&mut self) -> WalBatch {
        self.confirmed = self.batch.position.reached().max(self.idle_lsn);
        self.batch.position.confirmed = Some(self.confirmed);
        let position = self.batch.position;
        self.batch_bytes = 0;
        self.is_dirty = false;
        self.must_confirm = true;
        std::mem::replace(&mut self.batch, WalBatch { position, ..WalBatch::default() })
    }

    /// The LSN to confirm to the server, if a confirmation is due or `is_forced`.
    pub fn take_confirmation(&mut self, is_forced: bool) -> Option<u64> {
        // The server ignores LSN 0, which leaves its record as it is for `expected`.
        let lsn = if self.expected.is_some() { 0 } else { self.confirmed };
        (std::mem::take(&mut self.must_confirm) || is_forced).then_some(lsn)
    }
}

impl OpenTransaction {
    /// Whether the change `items` deletes a key that this transaction has inserted.
    fn shares_key(&mut self, kind: u8, oid: u32, items: &[Item]) -> bool {
        let is_key_change = kind == b'U' && items.len() > 1;
        let is_full = self.inserted_keys.len() >= INSERTED_KEYS_MAX;
        let deleted = items.first().filter(|_| kind == b'D' || is_key_change);
        let is_shared = deleted
            .is_some_and(|it| is_full || self.inserted_keys.contains(&(oid, it.key.clone())));

        let inserted = items.last().filter(|_| !is_full && (kind == b'I' || is_key_change));
        self.inserted_keys.extend(inserted.map(|it| (oid, it.key.clone())));
        is_shared
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::{KeyPosition, KeyPositions};

    const RELATION: &[u8] = b"R\0\0\0\x07public\0t\0d\0\x02\
        \x01id\0\0\0\0\x17\xff\xff\xff\xff\0note\0\0\0\0\x19\xff\xff\xff\xff";

    fn begin(lsn: u64) -> Vec<u8> {
        [&b"B"[..], &lsn.to_be_bytes(), &[0; 12]].concat()
    }

    fn commit(end: u64) -> Vec<u8> {
        [&b"C"[..], &[0; 9], &end.to_be_bytes(), &[0; 8]].concat()
    }

    fn insert(id: u8) -> Vec<u8> {
        [&b"I\0\0\0\x07N\0\x02t\0\0\0\x01"[..], &[b'0' + id, b'n']].concat()
    }

    /// A key change with an unchanged TOAST value.
    fn moved(old: u8, new: u8) -> Vec<u8> {
        let old = [&b"U\0\0\0\x07K\0\x02t\0\0\0\x01"[..], &[b'0' + old, b'n']].concat();
        [&old[..], b"N\0\x02t\0\0\0\x01", &[b'0' + new, b'u']].concat()
    }

    /// Passes `pgoutput` messages to `reader` while the table is read in parts.
    fn feed(reader: &mut WalReader, changes: &[Vec<u8>]) -> Result<Vec<WalEffect>, WalError> {
        let mut decoder = PgOutputDecoder::new("db", "shop");
        decoder.take(RELATION, 0, 0).expect("a relation");
        let mut effects = Vec::new();
        for change in changes {
            let content = [&b"w"[..], &[0; 24], &change[..]].concat();
            let message = WalMessage { content: &content, oversized_bytes: None, now_ms: 0 };
            effects.extend(reader.receive(&mut decoder, message, &|_| UnreadRows::FromCursor)?);
        }
        Ok(effects)
    }

    #[test]
    fn a_partly_written_transaction_continues_after_a_restart() {
        let mut reader = WalReader::new(WalPosition::default(), None, u64::MAX);
        feed(&mut reader, &[begin(10), insert(1), commit(11), begin(20), insert(2)])
            .expect("valid");
        assert!(!reader.is_batch_due(true, 3, 1000) && reader.is_batch_due(false, 2, 1000));
        let first = reader.take_batch();
        assert_eq!((first.items.len(), first.boundary), (2, Some(1)));
        assert_eq!(reader.take_confirmation(false), Some(11));

        let mut reader = WalReader::new(first.position, first.position.last, 30);
        assert_eq!((reader.start_lsn(), reader.take_confirmation(true)), (10, Some(0)));
        let again = [begin(10), insert(1), commit(11), begin(20), insert(2), commit(21), begin(30)];
        assert_eq!(feed(&mut reader, &again), Ok(vec![WalEffect::Stop]));
        let second = reader.take_batch();
        assert_eq!((second.items.len(), second.boundary, second.position.end), (0, Some(0), 30));

        let mut reader = WalReader::new(first.position, first.position.last, u64::MAX);
        assert_eq!(feed(&mut reader, &[begin(12)]), Err(WalError::Restored));
    }

    #[test]
    fn the_wal_of_other_tables_is_confirmed_only_after_its_lsn_is_stored() {
        let mut reader = WalReader::new(WalPosition::of_new_slot(10), None, u64::MAX);
        assert_eq!(reader.keepalive(50, false), Ok(None));
        assert_eq!([false, true].map(|it| reader.has_idle_progress(it)), [false, true]);
        assert_eq!(reader.take_confirmation(true), Some(10));

        let position = reader.take_batch().position;
        assert_eq!((position.end, position.reached()), (10, 50));
        assert_eq!(reader.take_confirmation(false), Some(50));
    }

    #[test]
    fn changes_that_records_cannot_express_are_left_to_a_snapshot() {
        let mut reader = WalReader::new(WalPosition::default(), None, u64::MAX);
        reader.add_deferrable_table(7);
        let changes =
            [begin(10), insert(5), moved(9, 4), insert(8), insert(6), insert(2), commit(11)];
        assert_eq!(feed(&mut reader, &changes), Ok(Vec::new()));
        let mut batch = reader.take_batch();
        let locate = |key: Bytes| {
            let rank = u64::from(key[6] - b'0');
            (key, KeyPosition { rank, is_unread: rank >= 8, values: vec![rank.to_string()] })
        };
        let keys = batch.undecided_keys().remove(&7).expect("keys");
        let positions = KeyPositions::from([(7, keys.into_iter().map(locate).collect())]);
        assert_eq!(batch.omit_unread(&positions)[&7].values, ["4"], "its TOAST value is unknown");
        let ids: Vec<u8> = batch.items.iter().filter_map(|it| Some(it.key.as_ref()?[6])).collect();
        assert_eq!((&ids[..], batch.boundary), (&b"5992"[..], Some(4)));

        assert_eq!(feed(&mut reader, &[begin(20), moved(2, 3), moved(1, 2)]), Ok(Vec::new()));
        assert_eq!(feed(&mut reader, &[moved(3, 4)]), Ok(vec![WalEffect::ReadTable(7)]));
    }
}
