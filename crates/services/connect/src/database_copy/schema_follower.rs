//! Gives copies the changes that no record reveals: empty tables, the new and lost columns of tables
//! without changes, and the end of a table.

use std::collections::BTreeMap;
use std::time::Duration;

use keld_env::Monotonic;
use keld_pipes::postgres::Column;
use keld_pipes::{RestartBackoff, TableState, TableStatuses};
use keld_types::TopicName;

use crate::connector_traits::Sink;
use crate::pipe_context::PipeContext;
use crate::postgres::captured_tables::TableEnd;
use crate::status::TableReporter;

/// The time after which the remaining tables wait for the next call, so that records keep flowing.
const TURN: Duration = Duration::from_secs(2);

/// The interval between two looks at a table that its first rows have yet to create or rename.
const CREATION_POLL: Duration = Duration::from_secs(2);

#[derive(Default)]
struct FollowedTable {
    columns: Vec<Column>,
    lost_columns: BTreeMap<String, Option<String>>,
    end: Option<TableEnd>,
    /// `None` once the copy has followed all of those.
    due_at: Option<Monotonic>,
    backoff: RestartBackoff,
    error: Option<String>,
}

/// The source columns that one sink has followed, by topic.
#[derive(Default)]
pub(crate) struct SchemaFollower(BTreeMap<TopicName, FollowedTable>);

impl SchemaFollower {
    /// Passes each new description to `sink`, which must be between transactions. A failure only
    /// marks its table, because records may still fit.
    pub(crate) async fn follow(&mut self, job: &PipeContext, sink: &mut dyn Sink) {
        if !job.pipe.writes_copies() {
            return;
        }

        let clock = &*job.worker.env.clock;
        let began = clock.monotonic();
        let mut statuses = TableStatuses::default();
        let topics: Vec<TopicName> = job.pipe.consumed_topics().map(TopicName::new).collect();
        for topic in topics {
            let Some(input) = job.tables.known(topic.as_str()) else { continue };
            let source = &input.captured;
            let end_reason = source.end_reason();
            let has_columns = job.pipe.steps.is_empty() && source.topic.has_same_columns;
            if end_reason.is_none() && (source.topic.is_retired() || !has_columns) {
                continue;
            }

            let table = self.0.entry(topic.clone()).or_default();
            if table.columns != source.columns
                || table.lost_columns != source.lost_columns
                || table.end != source.end
            {
                table.columns.clone_from(&source.columns);
                table.lost_columns.clone_from(&source.lost_columns);
                table.end.clone_from(&source.end);
                table.due_at = Some(began);
            }

            if table.due_at.is_some_and(|at| at <= began) && clock.monotonic() < began + TURN {
                let _wait = job.report.wait_for_destination();
                let followed = match (&end_reason, &source.end) {
                    (None, _) => sink.follow_schema(&topic, source).await,
                    (Some(_), Some(TableEnd::Renamed { .. })) => sink.follow_rename(&topic).await,
                    (Some(_), _) => Ok(false),
                };
                table.error = match &followed {
                    Ok(true) => None,
                    Ok(false) => end_reason,
                    Err(error) => Some(error.to_string()),
                };
                table.due_at = match followed {
                    Ok(true) => None,
                    Ok(false) => Some(began + CREATION_POLL),
                    Err(_) => Some(clock.monotonic() + table.backoff.failed(Duration::ZERO)),
                };
            }
            if let Some(error) = &table.error {
                statuses.raise(topic.as_str(), TableState::Failed, error);
            }
        }
        job.report.set_tables(TableReporter::Schemas, statuses);
    }
}
