//! Record filters: `--where` conditions, text searches and JSON paths, without I/O.
//!
//! `keld consume`, the console, the broker's filtered fetch and the transforms of pipes all use
//! this one language.

mod batch_filter;
mod condition;
mod encoded_records;
mod json_path;
mod json_reader;
mod path_pattern;
mod record_search;

pub use batch_filter::BatchFilter;
pub use condition::partial::{Comparison, Operand};
pub use condition::{Condition, Content, InvalidCondition, RecordView, RegexOptions, Undecided};
pub use encoded_records::{EncodedRecords, WRAPPER_START};
pub use json_path::{JsonPath, JsonPathError};
pub use json_reader::read_json;
pub use path_pattern::PathPattern;
pub use record_search::{BatchScan, Search};
