//! Checks, decompresses and parses binlog events.
//!
//! | bytes | content |
//! |---|---|
//! | 4 | time in seconds |
//! | 1 | type |
//! | 4 | the ID of the server that first ran the transaction |
//! | 4 | the event's length |
//! | 4 | the position of its end in the binlog file |
//! | 2 | flags |
//! | n | body |
//! | 4 | CRC-32, if the file's format description says so |

use std::io::{self, BufRead as _, BufReader, Read as _};

use bytes::Bytes;

use super::MySqlFlavor;
use super::cursor::{PacketCursor, lossy};
use super::gtid::GtidSet;

const HEADER_BYTES: usize = 19;
const CHECKSUM_BYTES: usize = 4;

/// The servers' own limit for an event, which also bounds decompression.
const EVENT_BYTES_MAX: u64 = 1 << 30;

/// The header flag of an event that a replica may skip if it does not know the type.
const IGNORABLE: u64 = 0x80;

const FORMAT_DESCRIPTION: u8 = 15;
const TRANSACTION_PAYLOAD: u8 = 40;

/// The reason why the binlog cannot be followed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BinlogError {
    /// An event of this type cannot be parsed, or has a wrong checksum.
    #[error("a binlog event of type {0} is damaged")]
    Damaged(u8),
    /// An event has this type, which may change rows.
    #[error("the binlog has an event of the unknown type {0}")]
    Unknown(u8),
    /// The binlog does not continue the pipe's position, so all tables must be read again.
    #[error("{0}")]
    Gap(&'static str),
}

/// One event of the binlog.
#[derive(Debug)]
pub struct BinlogEvent {
    pub(super) time_s: u64,
    pub(super) server_id: u64,
    /// The position of the event's start in its file, or 0 in a compressed transaction.
    pub(super) position: u64,
    pub(super) body: EventBody,
}

#[derive(Debug)]
pub(super) enum EventBody {
    /// The start of a transaction. If `is_open`, no `BEGIN` or `XA START` follows, as in MariaDB.
    Gtid {
        gtid: GtidSet,
        is_open: bool,
        is_xa: bool,
    },
    /// `text` is in the character set of the `collation` ID, if the event names one.
    Query {
        database: String,
        text: Vec<u8>,
        collation: Option<usize>,
    },
    TableMap {
        id: u64,
        database: String,
        table: String,
        columns: Bytes,
    },
    /// `rows` starts with the bitmaps of the columns that are present.
    Rows {
        id: u64,
        operation: RowOperation,
        columns: usize,
        rows: Bytes,
    },
    Commit,
    /// `xid` is written as in the binlog's `XA COMMIT` statements.
    XaPrepare {
        xid: String,
        is_one_phase: bool,
    },
    Rotate(String),
    Gap(&'static str),
    Other,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RowOperation {
    Insert,
    Update,
    /// An update that has only the changed parts of JSON values.
    PartialUpdate,
    Delete,
}

type Decompressor = BufReader<zstd::stream::read::Decoder<'static, io::Cursor<Bytes>>>;

/// Parses the events of one binlog connection.
pub struct EventReader {
    flavor: MySqlFlavor,
    has_checksums: bool,
    /// The rest of a compressed transaction, which is decompressed one event at a time.
    payload: Option<Decompressor>,
}

impl EventReader {
    /// A reader for a connection that has set `@master_binlog_checksum = 'NONE'`.
    pub fn new(flavor: MySqlFlavor) -> Self {
        Self { flavor, has_checksums: false, payload: None }
    }

    /// Parses an event from the server. Call [`Self::decompressed`] first, until it has no more.
    pub fn read(&mut self, mut event: Bytes) -> Result<BinlogEvent, BinlogError> {
        let kind = event.get(4).copied().unwrap_or_default();
        if kind == FORMAT_DESCRIPTION {
            self.has_checksums = event.iter().rev().nth(CHECKSUM_BYTES) == Some(&1);
        } else if self.has_checksums {
            let stored = event.split_off(event.len().saturating_sub(CHECKSUM_BYTES));
            let mut checksum = flate2::Crc::new();
            checksum.update(&event);
            if stored[..] != checksum.sum().to_le_bytes() {
                return Err(BinlogError::Damaged(kind));
            }
        }
        self.parse(&event)
    }

    /// The next event of a compressed transaction, if one is being read.
    pub fn decompressed(&mut self) -> Result<Option<BinlogEvent>, BinlogError> {
        let Some(payload) = &mut self.payload else { return Ok(None) };
        match next_in_payload(payload) {
            Ok(Some(event)) => self.parse(&event).map(Some),
            Ok(None) => {
                self.payload = None;
                Ok(None)
            }
            Err(_) => Err(BinlogError::Damaged(TRANSACTION_PAYLOAD)),
        }
    }

    fn parse(&mut self, event: &Bytes) -> Result<BinlogEvent, BinlogError> {
        let kind = event.get(4).copied().unwrap_or_default();
        let damaged = BinlogError::Damaged(kind);
        let Some(header) = event.get(..HEADER_BYTES) else { return Err(damaged) };
        let field =
            |at: usize, length| PacketCursor(&header[at..]).little(length).unwrap_or_default();
        let server_id = field(5, 4);
        let body = event.slice(HEADER_BYTES..);
        let mut cursor = PacketCursor(&body);

        let parsed = match kind {
            2 | 18 | 165 => query(kind, cursor),
            4 => body.get(8..).map(|file| EventBody::Rotate(lossy(file))),
            16 => Some(EventBody::Commit),
            19 => table_map(&body),
            23..=25 | 30..=32 | 39 | 166..=168 => rows(kind, &body),
            26 => Some(EventBody::Gap("the server reports that its binlog lacks changes")),
            33 => mysql_gtid(cursor),
            34 => Some(EventBody::Gap("the binlog has a transaction without a GTID")),
            38 => xa_prepare(cursor),
            TRANSACTION_PAYLOAD if self.flavor == MySqlFlavor::MySql => {
                self.payload = open_payload(&body);
                self.payload.as_ref().map(|_| EventBody::Other)
            }
            42 => tagged_gtid(cursor),
            162 => mariadb_gtid(&mut cursor, server_id),
            // Heartbeats, file headers, the context of statements, and group replication.
            3 | 5 | 9 | 11 | 13..=15 | 17 | 27..=29 | 35..=37 | 41 | 160 | 161 | 163 | 164 => {
                Some(EventBody::Other)
            }
            _ if field(17, 2) & IGNORABLE != 0 => Some(EventBody::Other),
            _ => return Err(BinlogError::Unknown(kind)),
        };
        let position = field(13, 4).saturating_sub(field(9, 4));
        Ok(BinlogEvent { time_s: field(0, 4), server_id, position, body: parsed.ok_or(damaged)? })
    }
}

fn query(kind: u8, mut cursor: PacketCursor<'_>) -> Option<EventBody> {
    cursor.bytes(8)?;
    let database_bytes = cursor.size(1)?;
    cursor.bytes(2)?;
    let status_bytes = cursor.size(2)?;
    let collation = client_collation(PacketCursor(cursor.bytes(status_bytes)?));
    // `LOAD DATA` has 13 more bytes, which describe its file.
    cursor.bytes(if kind == 18 { 13 } else { 0 })?;
    let database = lossy(cursor.bytes(database_bytes)?);
    cursor.byte()?;
    let text = if kind == 165 { inflate(cursor)? } else { cursor.0.to_vec() };
    Some(EventBody::Query { database, text, collation })
}

/// Finds the client's character set among the status variables of a statement. Each has a code and
/// a value, and both servers write only these before it:
///
/// | code | value |
/// |---|---|
/// | 0 | 4 bytes of flags |
/// | 1 | 8 bytes of `sql_mode` |
/// | 6 | the catalog, after its length in 1 byte |
/// | 3 | 4 bytes of `AUTO_INCREMENT` settings |
/// | 4 | 2 bytes each for the collations of the client, the connection and the server |
fn client_collation(mut status: PacketCursor<'_>) -> Option<usize> {
    loop {
        let length = match status.byte()? {
            0 | 3 => 4,
            1 => 8,
            6 => status.size(1)?,
            4 => return status.size(2),
            _ => return None,
        };
        status.bytes(length)?;
    }
}

fn table_map(body: &Bytes) -> Option<EventBody> {
    let mut cursor = PacketCursor(body);
    let id = cursor.little(6)?;
    cursor.bytes(2)?;
    let database = lossy(cursor.packed_bytes()?);
    cursor.byte()?;
    let table = lossy(cursor.packed_bytes()?);
    cursor.byte()?;
    Some(EventBody::TableMap { id, database, table, columns: body.slice_ref(cursor.0) })
}

fn rows(kind: u8, body: &Bytes) -> Option<EventBody> {
    let operation = match kind {
        23 | 30 | 166 => RowOperation::Insert,
        24 | 31 | 167 => RowOperation::Update,
        39 => RowOperation::PartialUpdate,
        _ => RowOperation::Delete,
    };
    let mut cursor = PacketCursor(body);
    let id = cursor.little(6)?;
    cursor.bytes(2)?;
    if (30..=39).contains(&kind) {
        let extra_bytes = cursor.size(2)?.checked_sub(2)?;
        cursor.bytes(extra_bytes)?;
    }
    let columns = cursor.packed()?;

    let rows = if kind >= 166 {
        let bitmaps = if operation == RowOperation::Update { 2 } else { 1 };
        let mut rows = cursor.bytes(columns.div_ceil(8) * bitmaps)?.to_vec();
        rows.extend(inflate(cursor)?);
        Bytes::from(rows)
    } else {
        body.slice_ref(cursor.0)
    };
    Some(EventBody::Rows { id, operation, columns, rows })
}

/// Decompresses MariaDB's format: a byte with the size of the length, the length, and zlib data.
fn inflate(mut cursor: PacketCursor<'_>) -> Option<Vec<u8>> {
    let length_bytes = usize::from(cursor.byte()? & 7);
    let length = cursor.big(length_bytes)?;
    let mut out = Vec::new();
    let decoder = flate2::bufread::ZlibDecoder::new(cursor.0);
    decoder.take(length.min(EVENT_BYTES_MAX)).read_to_end(&mut out).ok()?;
    (out.len() as u64 == length).then_some(out)
}

/// Skips the fields (type, length, value) of a compressed transaction, which end with type 0.
fn open_payload(body: &Bytes) -> Option<Decompressor> {
    let mut cursor = PacketCursor(body);
    while cursor.packed()? != 0 {
        cursor.packed_bytes()?;
    }
    let compressed = io::Cursor::new(body.slice_ref(cursor.0));
    zstd::stream::read::Decoder::with_buffer(compressed).ok().map(BufReader::new)
}

fn next_in_payload(payload: &mut Decompressor) -> io::Result<Option<Bytes>> {
    if payload.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let mut event = vec![0; HEADER_BYTES];
    payload.read_exact(&mut event)?;

    let length = PacketCursor(&event[9..]).little(4).unwrap_or_default();
    let rest = length.min(EVENT_BYTES_MAX).saturating_sub(HEADER_BYTES as u64);
    payload.by_ref().take(rest).read_to_end(&mut event)?;
    match event.len() as u64 == length {
        true => Ok(Some(event.into())),
        false => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

fn mysql_gtid(mut cursor: PacketCursor<'_>) -> Option<EventBody> {
    cursor.byte()?;
    let uuid = u128::from_be_bytes(cursor.bytes(16)?.try_into().ok()?);
    let gtid = GtidSet::of_mysql(uuid, String::new(), cursor.little(8)?);
    Some(EventBody::Gtid { gtid, is_open: false, is_xa: false })
}

/// Parses a GTID with a tag. Three integers precede its fields, and each field follows its number.
fn tagged_gtid(mut cursor: PacketCursor<'_>) -> Option<EventBody> {
    // The header, field 0 with the flags, and the number of field 1.
    for _ in 0..6 {
        varint(&mut cursor)?;
    }
    let mut uuid = 0;
    for _ in 0..16 {
        uuid = (uuid << 8) | u128::from(varint(&mut cursor)?);
    }

    varint(&mut cursor).filter(|field| *field == 2)?;
    // The lowest bit is the sign.
    let number = varint(&mut cursor)? >> 1;
    varint(&mut cursor).filter(|field| *field == 3)?;
    let tag_bytes = usize::try_from(varint(&mut cursor)?).ok()?;
    let gtid = GtidSet::of_mysql(uuid, lossy(cursor.bytes(tag_bytes)?), number);
    Some(EventBody::Gtid { gtid, is_open: false, is_xa: false })
}

/// Reads an integer whose first byte has one trailing 1 bit for each further byte.
fn varint(cursor: &mut PacketCursor<'_>) -> Option<u64> {
    let length = usize::try_from(cursor.0.first()?.trailing_ones()).ok()? + 1;
    if length == 9 {
        cursor.byte()?;
        return cursor.little(8);
    }
    Some(cursor.little(length)? >> length)
}

fn mariadb_gtid(cursor: &mut PacketCursor<'_>, server_id: u64) -> Option<EventBody> {
    const STANDALONE: u8 = 1;
    const PREPARED_XA: u8 = 64;
    let sequence = cursor.little(8)?;
    let gtid = GtidSet::of_mariadb(cursor.little(4)?, server_id, sequence);
    let flags = cursor.byte()?;
    Some(EventBody::Gtid {
        gtid,
        is_open: flags & STANDALONE == 0,
        is_xa: flags & PREPARED_XA != 0,
    })
}

fn xa_prepare(mut cursor: PacketCursor<'_>) -> Option<EventBody> {
    let is_one_phase = cursor.byte()? != 0;
    let format = cursor.little(4)?;
    let global_bytes = cursor.size(4)?;
    let branch_bytes = cursor.size(4)?;
    let global = hex::encode(cursor.bytes(global_bytes)?);
    let branch = hex::encode(cursor.bytes(branch_bytes)?);
    Some(EventBody::XaPrepare { xid: format!("x'{global}',x'{branch}',{format}"), is_one_phase })
}
