//! Encodes records as Parquet files and computes Apache Iceberg table metadata, without I/O.
//!
//! ```text
//! Record --(Layout)--> Row --(ChangeSet, in upsert mode)--> PendingRow --> Parquet files
//! Parquet files --(TableChange)--> manifests and the next version of the Table
//! ```
//!
//! The `table` sink in `keld-connect` reads and writes the files and runs the commit protocol.

mod avro_container;
mod change_event;
mod column_mapping;
mod column_setting;
mod column_types;
mod compaction;
mod data_file;
mod datum;
mod decimal;
mod error;
mod iceberg_schema;
mod key_changes;
mod key_positions;
mod manifest;
mod packed_values;
mod parquet_reader;
mod parquet_writer;
mod partition;
mod record_positions;
mod recycled_json;
mod row_checksums;
mod row_encoding;
mod row_stages;
mod schema_evolution;
mod source_snapshot;
mod standalone_file;
mod table;
mod upsert;

pub use column_mapping::{
    ColumnRules, ColumnUnits, Evolution, Layout, LostColumns, MigratedSource, Mode,
};
pub use column_setting::{COLUMN_SETTING_SYNTAX, parse_column_setting};
pub use compaction::{FileRewriter, compaction_candidates};
pub use data_file::{DataFile, EncodedFile, OffsetRange, relative_path};
pub use error::{RecordError, TableError};
pub use iceberg_schema::Schema;
pub use key_changes::{committable_rows, unfinished_key_change};
pub use key_positions::{FileKeys, PositionDeletes, RowIndex};
pub use parquet_reader::{FileParts, Projection};
pub use partition::{PartitionSpec, TimeTransform};
pub use record_positions::{RecordPositions, record_offsets, record_rows};
pub use recycled_json::parse_recycling;
pub use row_checksums::{KeySelection, RowChecksums};
pub use row_encoding::write_data_files;
pub use row_stages::{PendingRow, Record, Row, StoredValues};
pub use standalone_file::{FileColumns, standalone_files};
pub use table::{
    Commit, CommitContext, CommitError, DEFECTS, Defect, Isolation, LAST_COMMIT, ManifestScope,
    Table, TableChange,
};
pub use upsert::ChangeSet;

#[cfg(test)]
mod tests;
