//! Tables for analysis without the world: records become Parquet files, and Iceberg's metadata says which
//! of them make up a table.
//!
//! ```text
//! rows --(Columns)--> a Parquet file --(Table)--> manifests and the next version of the metadata
//! ```
//!
//! Who reads and writes the bytes is elsewhere, and so is the one thing that makes a commit: that a
//! version's file is made only if nobody else has made it.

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
