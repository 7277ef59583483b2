//! Encodes records as Parquet files and computes Apache Iceberg table metadata, without I/O.
//!
//! ```text
//! rows --(Columns)--> a Parquet file --(Table)--> manifests and the next version of the metadata
//! ```
//!
//! The `table` sink in `keld-connect` reads and writes the files and runs the commit protocol.

mod avro;
mod column;
mod column_values;
mod compaction;
mod data_file;
mod error;
mod manifest;
mod parquet;
mod rows;
mod schema_types;
mod table;
mod thrift;

pub use column::{Column, ColumnType, Columns};
pub use compaction::OffsetRange;
pub use data_file::{ColumnStats, DataFile};
pub use error::TableError;
pub use parquet::merge_data_files;
pub use rows::{Row, write_data_file};
pub use schema_types::{TimeUnit, TimeUnits, column_types, time_units};
pub use table::{Commit, CommitContext, CommitError, Table, TableChange};
