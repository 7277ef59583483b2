//! Decodes the binary log (binlog) of MySQL and MariaDB into records with Debezium's envelope.
//!
//! ```text
//! bytes --(events)--> BinlogEvent --(capture: table_map, values, statements)--> records, position
//! ```
//!
//! With `binlog_row_metadata=FULL` the binlog describes its own columns, so no schema history is
//! kept. A change that the binlog does not describe makes the source read the table again.

mod binary_json;
mod capture;
mod column_types;
mod cursor;
mod definitions;
mod envelope;
mod events;
mod foreign_keys;
mod gtid;
mod progress;
mod rows;
mod statements;
mod table_map;
#[cfg(test)]
mod tests;
mod tokens;
mod values;

pub use self::capture::{BinlogCapture, CapturedBatch};
pub use self::column_types::{ColumnDefinition, UnsupportedTable, quoted_name};
pub use self::cursor::PacketCursor;
pub use self::definitions::TableDefinition;
pub use self::envelope::MySqlEnvelope;
pub use self::events::{BinlogError, BinlogEvent, EventReader};
pub use self::foreign_keys::ForeignKeys;
pub use self::gtid::GtidSet;
pub use self::progress::{BinlogPosition, Cascade, TableStates};
pub use self::rows::SnapshotRows;

/// The two servers, whose binlogs differ in GTIDs, compression and column metadata.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MySqlFlavor {
    /// MySQL 8.0 or later.
    MySql,
    /// MariaDB 10.5 or later.
    MariaDb,
}
