//! The statements that create, drop and inspect views.

use std::time::Duration;

use keld_sql_engine::definitions::{Definition, Definitions};
use keld_sql_engine::statement::Name;
use keld_sql_engine::{ErrorKind, SqlError, StatementContext};
use keld_transport::timer;

mod create;
mod draft;
mod drop;
mod drop_permissions;
mod output_schema;
mod progress;
mod topic_configs;
mod warnings;

pub use create::create;
pub use drop::drop;
pub(crate) use progress::wait_for_inputs;
pub use progress::{show_views, wait_for};
pub use warnings::warn_about_views;

/// The start of every view's application ID, and so of its internal topics and its group.
pub(crate) const APPLICATION_PREFIX: &str = keld_definitions::sql::APPLICATION_PREFIX;

const POLL_INTERVAL: Duration = Duration::from_millis(25);

fn find<'d>(definitions: &'d Definitions, name: &Name) -> Option<(&'d String, &'d Definition)> {
    definitions.get_key_value(name.find(definitions.keys().map(String::as_str))?)
}

fn unknown(kind: &str, name: &Name) -> SqlError {
    ErrorKind::UnknownTable
        .error(format!("{kind} {name} does not exist"))
        .with_hint("SHOW TABLES lists the tables and views")
}

async fn pause(context: &StatementContext) {
    timer::sleep(&*context.client().env().clock, POLL_INTERVAL).await;
}
