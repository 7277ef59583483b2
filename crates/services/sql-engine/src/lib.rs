//! SQL queries on topics. Apache DataFusion plans and runs them; this crate supplies the tables.
//!
//! A [`Session`] takes a parsed [`Statement`](statement::Statement). Each statement reads the
//! cluster through its own [`StatementContext`], which fixes the end offsets of every topic that it
//! names. See `docs/design/sql.md`.

mod catalog;
pub mod change_events;
mod context;
pub mod corrections;
mod declaration;
pub mod decode;
pub mod definitions;
mod envelope;
mod error;
mod expansion;
pub mod json_rows;
pub mod lost_rows;
mod name;
mod numerals;
mod plain_views;
mod postgres_catalog;
mod prepared_lookup;
mod provider;
mod result_columns;
mod rewrite;
mod scan;
mod semantics;
mod session;
mod settings;
mod size_limit;
mod source_kinds;
pub mod statement;
mod subscription;
pub mod table;
mod time_zone;
pub mod types;
mod widening;
pub mod windows;

pub use catalog::{
    Retyping, changed_source_column, load_source_table, retyped, source_column_names,
    with_current_format, with_current_widths,
};
pub use context::{OffsetRange, Progress, StatementContext, TopicSnapshot};
pub use declaration::Declaration;
pub use error::{ErrorKind, Result, SqlError};
pub use plain_views::named_tables;
pub use prepared_lookup::PreparedLookup;
pub use provider::TopicTable;
pub use scan::RangeReader;
pub use scan::key_index::{KeyForm, KeyIndexes, KeySearch};
pub use semantics::Semantics;
pub use semantics::array_literals::{array_parameters, parse_array};
pub use semantics::guards::guard_failures;
pub use semantics::value_texts::print_intervals;
pub use session::{Engine, Planned, Rows, Session};
pub use settings::{SERVER_VERSION, Settings};
pub use source_kinds::{IntegerWidth, SourceKind, SourceKinds};
pub use time_zone::keep_zones;
pub use widening::{exact_tables, widen_table};

/// The stack size that threads need to plan a statement within the limits of [`statement`].
pub const STACK_BYTES: usize = 64 << 20;
