//! The statements that create, drop and inspect views.

use std::time::Duration;

use keld_client::{ClientError, ErrorCode, GroupId};
use keld_sql_engine::definitions::{Definition, Definitions, View};
use keld_sql_engine::statement::Name;
use keld_sql_engine::{ErrorKind, Result, SqlError, StatementContext};
use keld_transport::timer;

mod correction;
mod create;
mod draft;
mod drop;
mod drop_permissions;
mod output_schema;
mod ownership;
mod progress;
mod publication;
mod rebuild;
mod refresh;
mod repair;
mod replace;
mod scheduled_query;
mod show_create;
mod stored;
mod tolerance;
mod topic_configs;
mod wait;
mod warnings;
mod widening;

pub(crate) use correction::correct;
pub use create::create;
pub use drop::{DropOptions, drop};
pub(crate) use ownership::note_lost_owner;
pub use ownership::take_ownership;
pub use progress::show_views;
pub(crate) use progress::{add_with_inputs, consumed_inputs, output_progress, unprocessed};
pub(crate) use rebuild::may_miss_envelope;
pub use rebuild::rebuild;
pub use refresh::refresh;
pub(crate) use refresh::{refresh_if_older, refreshed_ms};
pub(crate) use repair::{Repair, repair};
pub use show_create::show_create;
pub use tolerance::set_options;
pub use wait::wait_for;
pub(crate) use wait::{wait_for_inputs, wait_until_caught_up};
pub use warnings::{warn_about_views, watch_view};

/// The start of every view's application ID, and so of its internal topics and its group.
pub(crate) const APPLICATION_PREFIX: &str = keld_definitions::sql::APPLICATION_PREFIX;

const DEFAULT_GRACE: &str = "5 seconds";

/// Covers a producer's outage, while a join or `OVER` stores only this much of its input.
const DEFAULT_LATENESS: &str = "1 hour";
const DEFAULT_IDLE_TIMEOUT: &str = "10 seconds";

const POLL_INTERVAL: Duration = Duration::from_millis(25);

fn find<'d>(definitions: &'d Definitions, name: &Name) -> Option<(&'d String, &'d Definition)> {
    definitions.get_key_value(name.find(definitions.keys().map(String::as_str))?)
}

fn unknown(kind: &str, name: &Name) -> SqlError {
    ErrorKind::UnknownTable
        .error(format!("{kind} {name} does not exist"))
        .with_hint("SHOW TABLES lists the tables and views")
}

/// The stream or the materialized view `name`, which must be of this `kind`.
async fn find_view<'c>(
    context: &'c StatementContext,
    kind: &str,
    name: &Name,
) -> Result<(&'c String, &'c View)> {
    let definitions = context.definitions().await?;
    context.check_definition(&name.text)?;
    let (name, definition) = find(definitions, name).ok_or_else(|| unknown(kind, name))?;
    let actual = definition.kind();
    match &definition.view {
        Some(view) if actual == kind => Ok((name, view)),
        Some(_) => Err(ErrorKind::Invalid.error(format!("{name} is a {actual}, not a {kind}"))),
        None => {
            Err(ErrorKind::Invalid.error(format!("{name} is a {actual}, which stores no rows")))
        }
    }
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
