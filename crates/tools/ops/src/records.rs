//! Browses, tails and produces records, with filters and schema decoding.

mod pages;
mod query;
mod tail;
mod write;

pub use self::pages::{Encoding, Records, sample_encoding};
pub use self::query::{RecordChunk, RecordQuery, detached};
pub use self::tail::Tail;
pub use self::write::{SchemaEncoding, WrittenRecord, write_record};
