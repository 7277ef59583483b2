//! Warns the readers of a view whose rows may differ from the result of its query.

use std::collections::BTreeSet;

use keld_sql_engine::definitions::View;
use keld_sql_engine::table::Tables;
use keld_sql_engine::{ErrorKind, StatementContext};

use super::progress::{LAG_MAX, add_with_inputs, lag};
use crate::status::{self, Statuses};

/// Adds a warning for each view among `tables` and their inputs that has stopped, lags or has left
/// out records. It never fails the statement.
pub async fn warn_about_views(context: &StatementContext, tables: &Tables) {
    if tables.is_empty() {
        return;
    }
    // Resolving the tables has already reported unreadable definitions.
    let Ok(definitions) = context.definitions().await else { return };
    let mut seen = BTreeSet::new();
    let mut views = Vec::new();
    for table in tables.values() {
        add_with_inputs(definitions, &table.topic, &mut seen, &mut views);
    }
    if views.is_empty() {
        return;
    }

    let statuses = Statuses::read(context).await;
    for (name, view) in views {
        let problems = match &statuses {
            Ok(statuses) => problems(context, view, statuses).await,
            Err(error) if error.kind == ErrorKind::Denied => {
                vec![format!("may be out of date: its state needs Read on topic {}", status::TOPIC)]
            }
            Err(error) => vec![format!("may be out of date: its state is unknown: {error}")],
        };
        for problem in problems {
            context.progress().notice(format!("view {name} {problem}"));
        }
    }
}

async fn problems(context: &StatementContext, view: &View, statuses: &Statuses) -> Vec<String> {
    let application = &view.application;
    let now_ms = context.client().env().clock.wall_ms();
    let runners = statuses.live(application, now_ms);
    let mut problems = Vec::new();

    if view.replacement.as_ref().is_some_and(|it| it.is_publishing) {
        problems.push(
            "is paused until CREATE OR REPLACE ends: run that again if it was interrupted"
                .to_owned(),
        );
    } else if let Some(error) = runners.iter().find_map(|status| status.error.as_ref()) {
        problems.push(format!("has failed, so its rows are out of date: {error}"));
    } else if runners.is_empty() {
        problems.push("may be out of date: no `keld sql --serve` process runs it".to_owned());
    } else if runners.iter().all(|status| status.is_waiting) {
        problems.push("is out of date: it waits for the views that it reads".to_owned());
    } else if let Ok(lag @ LAG_MAX..) = lag(context, view).await {
        problems.push(format!("is {lag} offsets behind its inputs: use WAIT FOR"));
    }

    // The topic shows a dead letter before the next status does.
    let dead_letters = format!("{application}-dead-letters");
    let bad_records = statuses.bad_records(application, now_ms).unwrap_or(0);
    if bad_records > 0
        || context
            .offsets_now(&dead_letters)
            .await
            .is_ok_and(|it| it.ranges.iter().any(|it| it.end > 0))
    {
        problems.push(format!(
            "is incomplete: it has left out bad records, such as values that do not fit the column \
             types that it was created with. Topic {dead_letters} has those of its inputs"
        ));
    }

    if statuses.late(application).is_some_and(|late| late > 0) {
        problems.push(
            "is incomplete: it has dropped records that arrived after their window closed"
                .to_owned(),
        );
    }
    problems
}
