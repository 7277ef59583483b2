//! Browses, tails, exports and produces records, with filters and schema decoding.

mod columns;
mod export;
mod export_format;
mod masking;
mod pagination;
mod query;
mod tail;
mod write;

pub use self::columns::{COLUMNS_MAX, Column, InvalidColumn};
pub use self::export::{Export, ExportChunk, ExportSummary, InvalidSpan, OffsetSpan};
pub use self::export_format::{ExportFormat, UnknownFormat};
pub use self::masking::may_alter_cluster;
pub use self::pagination::{Records, newest_have_schema};
pub use self::query::{RecordChunk, RecordQuery, detached};
pub use self::tail::Tail;
pub use self::write::{SchemaEncoding, WrittenRecord, template, write_record};
