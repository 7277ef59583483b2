//! Finds the parts of a log line without configuration (`docs/design/log-layouts.md`).
//!
//! ```text
//! line --wrappers--> text --line_scan--> time, columns, possible levels --file_layout--> header
//! ```

pub(crate) mod access;
mod columns;
pub(crate) mod dates;
pub(crate) mod entry_start;
pub(crate) mod file_layout;
pub(crate) mod header;
pub(crate) mod invalid_json;
pub(crate) mod key_values;
pub(crate) mod levels;
pub(crate) mod line_prefix;
pub(crate) mod line_scan;
pub(crate) mod times;
pub(crate) mod trace_lines;
pub(crate) mod wrappers;
