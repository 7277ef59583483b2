//! Reports whether a pipe's input is complete, and asks a source for the snapshot that completes it.

use std::convert::Infallible;
use std::time::Duration;

use keld_pipes::{PipeDirection, TableState, TableStatuses};
use keld_transport::timer;
use keld_types::{TopicId, TopicName, TopicPartition};

use super::admin::request_repair;
use crate::config_store::PipeStore;
use crate::dead_letters::pending_changes::PendingChanges;
use crate::input_gaps::acceptance_advice;
use crate::input_tables::InputTable;
use crate::pipe_context::PipeContext;
use crate::pipe_error::PipeError;
use crate::sink_positions::TopicOrigins;
use crate::sinks::ISOLATE_TABLES;
use crate::status::TableReporter;

const INTERVAL: Duration = Duration::from_secs(2);

/// The maximum number of warnings in the pipe's reason. Its list of tables has all gaps.
const WARNINGS_MAX: usize = 3;

struct InputMonitor<'a> {
    job: &'a PipeContext,
    origins: &'a TopicOrigins,
    store: Option<PipeStore>,
    rejected: PendingChanges,
}

/// Checks the topics in `from` for as long as the pipe runs.
pub(crate) async fn run(job: &PipeContext, origins: &TopicOrigins) -> Infallible {
    if matches!(job.pipe.way, PipeDirection::In { .. }) {
        std::future::pending::<Infallible>().await;
    }

    // An earlier attempt may have left a warning of its sink.
    job.report.warn("");
    let mut monitor =
        InputMonitor { job, origins, store: None, rejected: PendingChanges::default() };
    loop {
        if let Err(error) = monitor.check().await {
            tracing::debug!(pipe = job.pipe.name, %error, "cannot check the input topics");
        }
        timer::sleep(&*job.worker.env.clock, INTERVAL).await;
    }
}

impl InputMonitor<'_> {
    async fn check(&mut self) -> Result<(), PipeError> {
        // The topic IDs must not be older than those in the descriptions.
        let PipeContext { worker, report, tables, .. } = self.job;
        let pipe = self.job.current_pipe();
        let has_gaps = !report.gaps().is_empty();
        if pipe.writes_copies() || has_gaps {
            tables.refresh_if_allowed(&worker.client).await?;
        }
        let topics: Vec<TopicName> = pipe.consumed_topics().map(TopicName::new).collect();
        let inputs: Vec<_> = topics.iter().map(|topic| tables.known(topic.as_str())).collect();
        // The dead letters of `keld pipe run` cannot be redriven.
        let keeps_rows = pipe.target_topic().is_some() || pipe.replaces_rows();
        let errors = (keeps_rows && !self.job.is_standalone).then(|| TopicName::new(&*pipe.errors));
        let names: Vec<_> = topics.iter().chain(&errors).cloned().collect();
        let metadata = worker.client.refresh_topics(names, false).await?;

        let letters =
            errors.and_then(|name| metadata.topics.get(&name)).into_iter().flat_map(|topic| {
                topic.partitions.iter().map(|it| TopicPartition::new(topic.name.clone(), it.index))
            });
        let searched = Box::pin(self.rejected.search(self.job, letters.collect())).await;

        let mut statuses = TableStatuses::default();
        let mut warnings = Vec::from_iter(searched.err().map(|error| {
            format!("it is unknown whether {} has changes of tables: {error}", pipe.errors)
        }));
        let mut failure = None;
        for (name, table) in topics.iter().zip(inputs) {
            let topic = name.as_str();
            let id = metadata.topics.get(name).map(|it| it.id);
            // That is no failure, because the topic's producer may start later.
            let is_missing = id.is_none()
                && !table.as_ref().is_some_and(|it| it.captured.topic.awaits_first_row());
            let is_deleted = is_missing
                && pipe.writes_copies()
                && Box::pin(tables.is_deleted(&worker.client, topic)).await;
            if is_missing && !is_deleted {
                warnings.push(format!(
                    "input topic {topic} does not exist: check `from`, or create it"
                ));
            }
            let loss = match table.as_deref() {
                Some(table) if is_deleted => Some(self.deletion(topic, table).await),
                table => self.loss(topic, id, table).await,
            };
            if self.rejected.has(topic) {
                let errors = &pipe.errors;
                let reason = format!(
                    "the output may lack changes of {topic} that went to {errors}, which has the \
                     reasons: correct them, and run `keld topic redrive {errors} --execute`"
                );
                statuses.raise(topic, TableState::Failed, &reason);
                warnings.push(reason);
            }
            if let Some((state, reason)) = loss {
                statuses.raise(topic, state, &reason);
                if state == TableState::Failed && !is_deleted {
                    failure.get_or_insert_with(|| reason.clone());
                }
                warnings.push(reason);
            }

            if tables.has_request(topic)
                && let Some((origin, table)) = tables.origin(&worker.client, topic).await?
                && tables.awaits_snapshot(topic, &table)
            {
                let store =
                    self.store.get_or_insert_with(|| PipeStore::without_statuses(&worker.client));
                if let Err(error) = Box::pin(request_repair(store, &origin, &table)).await {
                    warnings.push(format!("{topic} cannot be read again, because {error}"));
                }
            }
            let Some(table) = table else { continue };
            if !pipe.writes_copies() {
                continue;
            }
            let (state, reason) = match table.captured.is_snapshot_open {
                _ if is_missing => (TableState::Behind, "its topic does not exist"),
                true => (TableState::Copying, ""),
                false => (TableState::Current, ""),
            };
            let status = statuses.raise(topic, state, reason);
            status.table = table.captured.qualified_name();
            status.source.clone_from(&table.source);
        }

        let more = warnings.len().saturating_sub(WARNINGS_MAX);
        warnings.truncate(WARNINGS_MAX);
        warnings.extend((more > 0).then(|| format!("and {more} more such topics")));
        report.set_tables(TableReporter::Inputs, statuses);
        report.lacks_input(failure);
        report.warn_of_input(&warnings.join("; "));
        Ok(())
    }

    /// Whether the newest snapshot of `table` went to another topic than the one with this `id`.
    fn is_recreated(&self, topic: &str, id: TopicId, table: &InputTable) -> bool {
        let Some(written) = &table.captured.topic.id else { return false };
        let origin = self.origins.mirrors.get(topic).filter(|origin| origin.id == id.to_string());
        !origin.is_some_and(|origin| origin.shared.contains_key(written))
            && written.parse().map(TopicId::new).is_ok_and(|it| it != id && !id.continues(it))
    }

    /// Describes the deleted `topic` of a captured table. A snapshot creates the topic again, so only
    /// a sink with `sink.isolate.tables=true` requests one.
    async fn deletion(&mut self, topic: &str, table: &InputTable) -> (TableState, String) {
        let PipeContext { worker, pipe, .. } = self.job;
        let cause = format!("topic {topic} was deleted with any unread changes");
        if !matches!(&pipe.way, PipeDirection::Out { options, .. } if options.is(ISOLATE_TABLES.name))
        {
            return (TableState::Failed, format!("{cause}: run `keld pipe resync {topic}`"));
        }

        let store = self.store.get_or_insert_with(|| PipeStore::without_statuses(&worker.client));
        match Box::pin(request_repair(store, topic, table)).await {
            Ok(()) => (
                TableState::Copying,
                format!("{cause}, so pipe {} reads the table again", table.source),
            ),
            Err(error) => (
                TableState::Failed,
                format!("{cause}: the table cannot be read again, because {error}"),
            ),
        }
    }

    /// Describes the records of `topic` that the pipe lacks, and requests a snapshot for them.
    async fn loss(
        &mut self,
        topic: &str,
        id: Option<TopicId>,
        table: Option<&InputTable>,
    ) -> Option<(TableState, String)> {
        let PipeContext { worker, pipe, report, .. } = self.job;
        let gap = report.gaps().get(topic).cloned();
        let is_copy = pipe.writes_copies();
        let is_recreated =
            is_copy && id.zip(table).is_some_and(|(id, it)| self.is_recreated(topic, id, it));
        let snapshots = gap.as_ref().and_then(|gap| gap.snapshot).zip(table);
        let is_read_again =
            !is_recreated && snapshots.is_some_and(|(at_gap, it)| it.captured.snapshot > at_gap);
        let cause = match gap {
            _ if is_recreated => format!("topic {topic} was recreated after its table's snapshot"),
            Some(gap) if !(is_copy && is_read_again) => gap.describe(topic),
            _ => return None,
        };

        let mut advice = acceptance_advice(self.job, topic);
        if let Some(table) = table.filter(|_| is_recreated || snapshots.is_some() && !is_read_again)
        {
            let store =
                self.store.get_or_insert_with(|| PipeStore::without_statuses(&worker.client));
            match Box::pin(request_repair(store, topic, table)).await {
                Ok(()) if is_copy => {
                    return Some((
                        TableState::Copying,
                        format!("{cause}, so pipe {} reads the table again", table.source),
                    ));
                }
                Ok(()) => {}
                Err(error) => advice = format!("the table cannot be read again, because {error}"),
            }
        }
        Some((TableState::Failed, format!("{cause}: {advice}")))
    }
}
