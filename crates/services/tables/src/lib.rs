//! Encodes records as Parquet files and computes Apache Iceberg table metadata, without I/O.
//!
//! ```text
//! rows --(Columns)--> a Parquet file --(Table)--> manifests and the next version of the metadata
//! ```
//!
//! The `table` sink in `keld-connect` reads and writes the files and runs the commit protocol.

mod avro;
mod cells;
mod column;
mod due;
mod file;
mod manifest;
mod parquet;
mod rows;
mod table;
mod thrift;
mod told;

pub use column::{Column, Columns, Kind};
pub use due::Span;
pub use file::{File, Stats};
pub use parquet::merged;
pub use rows::{Row, written};
pub use table::{Change, Commit, Refused, Stamp, Table};
pub use told::kinds;
