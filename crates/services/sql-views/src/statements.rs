//! The statements that create, drop and inspect views.

use std::time::Duration;

use keld_client::{ClientError, ErrorCode, GroupId};
use keld_sql_engine::definitions::{Definition, Definitions, View};
use keld_sql_engine::statement::Name;
use keld_sql_engine::{ErrorKind, Result, SqlError, StatementContext};
use keld_transport::timer;

mod create;
mod draft;
mod drop;
mod drop_permissions;
mod output_schema;
mod progress;
mod replace;
mod topic_configs;
mod warnings;

pub use create::create;
pub use drop::drop;
pub(crate) use progress::{consumed_inputs, unprocessed, wait_for_inputs, wait_until_caught_up};
pub use progress::{show_views, wait_for};
pub use warnings::{warn_about_views, watch_view};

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

/// Whether a server is running `view`.
pub(crate) async fn has_members(context: &StatementContext, view: &View) -> Result<bool> {
    let group = GroupId::new(view.application.as_str());
    match context.admin().describe_groups(std::slice::from_ref(&group)).await?.remove(&group) {
        Some(Ok(described)) => Ok(!described.members.is_empty()),
        Some(Err(error)) if error.code != ErrorCode::GROUP_ID_NOT_FOUND => {
            Err(ClientError::Api { what: format!("describing group {group}"), error }.into())
        }
        _ => Ok(false),
    }
}

async fn pause(context: &StatementContext) {
    timer::sleep(&*context.client().env().clock, POLL_INTERVAL).await;
}
