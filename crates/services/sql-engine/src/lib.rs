//! SQL queries on topics. Apache DataFusion plans and runs them; this crate supplies the tables.
//!
//! A [`Session`] takes a parsed [`Statement`](statement::Statement). Each statement reads the
//! cluster through its own [`StatementContext`], which fixes the end offsets of every topic that it
//! names. See `docs/design/sql.md`.

mod catalog;
mod context;
pub mod decode;
pub mod definitions;
mod error;
mod expansion;
pub mod json_rows;
mod name;
mod numerals;
mod plain_views;
mod postgres_catalog;
mod provider;
mod result_columns;
mod rewrite;
mod scan;
mod semantics;
mod session;
mod settings;
mod size_limit;
pub mod statement;
mod subscription;
pub mod table;
mod time_zone;
pub mod truncation;
pub mod types;
pub mod windows;

pub use catalog::load_source_table;
pub use context::{OffsetRange, Progress, StatementContext, TopicSnapshot};
pub use error::{ErrorKind, Result, SqlError};
pub use provider::TopicTable;
pub use scan::RangeReader;
pub use semantics::Semantics;
pub use semantics::array_literals::{array_parameters, parse_array};
pub use session::{Engine, Planned, Rows, Session};
pub use settings::{SERVER_VERSION, Settings};

/// The stack size that threads need to plan a statement within the limits of [`statement`].
pub const STACK_BYTES: usize = 64 << 20;
