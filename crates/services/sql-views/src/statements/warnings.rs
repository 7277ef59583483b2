//! Warns the readers of a view whose rows may differ from the result of its query.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use keld_sql_engine::definitions::View;
use keld_sql_engine::statement::Name;
use keld_sql_engine::table::Tables;
use keld_sql_engine::{ErrorKind, Settings, StatementContext};
use keld_transport::timer;

use super::progress::{LAG_MAX, add_with_inputs, is_overdue, is_replacing, lag};
use super::{find, refreshed_ms};
use crate::caveat::Caveat;
use crate::compile::late_topic;
use crate::status::{self, Statuses};

/// How often a subscription checks its view.
const SUBSCRIPTION_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Adds a warning for each view among `tables` and their inputs that has stopped, lags or has left
/// out records. It never fails the statement.
pub async fn warn_about_views(context: &StatementContext, tables: &Tables) {
    let topics: Vec<String> = tables.values().map(|table| table.topic.clone()).collect();
    warn_about_topics(context, &topics).await;
}

/// Keeps adding those warnings for the view `name` while `context` lives, each once while it applies.
pub async fn watch_view(context: &Arc<StatementContext>, name: &Name) {
    let Ok(definitions) = context.definitions().await else { return };
    let Some((name, _)) = find(definitions, name).filter(|(_, it)| it.view.is_some()) else {
        return;
    };

    let topics = [name.clone()];
    let template = context.client().clone();
    let subscription = Arc::downgrade(context);
    tokio::spawn(async move {
        let mut known: BTreeSet<String> = BTreeSet::new();
        while subscription.strong_count() > 0 {
            // A context reads the definitions only once.
            let fresh = StatementContext::new(&template, Settings::default());
            warn_about_topics(&fresh, &topics).await;

            let before = std::mem::take(&mut known);
            for notice in fresh.progress().notices() {
                // A lag differs in every check.
                let kind = notice.replace(|it: char| it.is_ascii_digit(), "");
                if let Some(context) = subscription.upgrade().filter(|_| !before.contains(&kind)) {
                    context.progress().notice(notice);
                }
                known.insert(kind);
            }
            std::mem::drop(fresh);
            timer::sleep(&*template.env().clock, SUBSCRIPTION_CHECK_INTERVAL).await;
        }
    });
}

async fn warn_about_topics(context: &StatementContext, topics: &[String]) {
    if topics.is_empty() {
        return;
    }
    // Resolving the tables has already reported unreadable definitions.
    let Ok(definitions) = context.definitions().await else { return };
    let mut seen = BTreeSet::new();
    let mut views = Vec::new();
    for topic in topics {
        add_with_inputs(definitions, topic, &mut seen, &mut views);
    }
    if views.is_empty() {
        return;
    }

    let mut statuses = Statuses::read(context).await;
    for (name, view) in views {
        let problems = match &mut statuses {
            Ok(statuses) => {
                statuses.add_committed_counts(context, &view.application).await;
                problems(context, view, statuses).await
            }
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

    if let Some(command) = &view.paused_by {
        problems.push(format!(
            "is paused until `{command}` ends: run that again if it was interrupted"
        ));
    } else if is_replacing(view) {
        problems.push(
            "is paused until CREATE OR REPLACE ends: run that again if it was interrupted"
                .to_owned(),
        );
    } else if let Some(error) = runners.iter().find_map(|status| status.error.as_ref()) {
        problems.push(format!("has failed, so its rows are out of date: {error}"));
    } else if view.rebuild.is_some() || runners.iter().any(|status| status.is_rebuilding) {
        problems.push("is out of date: it is being rebuilt".to_owned());
    } else if let Some(age_ms) = refreshed_ms(view, statuses).map(|it| now_ms - it) {
        let overdue = format!("is out of date: its last refresh was {} s ago", age_ms / 1000);
        problems.extend(is_overdue(view, age_ms).then_some(overdue));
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
            "is incomplete: it has skipped bad records. Topic {dead_letters} has those of its inputs"
        ));
    }

    if !view.drops_late && statuses.late(application).is_some_and(|late| late > 0) {
        problems.push(format!(
            "is incomplete: it has left out records that were later than its option lateness allows. \
             Topic {} has them",
            late_topic(application)
        ));
    }
    let caveats = statuses.caveats(view, now_ms);
    problems.extend(caveats.iter().filter(|it| it.kind.state().is_some()).map(Caveat::describe));
    problems
}
