//! Browses, tails and produces records, with filters and schema decoding.

mod pagination;
mod query;
mod tail;
mod write;

pub use self::pagination::{Encoding, Records, sample_encoding};
pub use self::query::{RecordChunk, RecordQuery, detached};
pub use self::tail::Tail;
pub use self::write::{SchemaEncoding, WrittenRecord, write_record};
