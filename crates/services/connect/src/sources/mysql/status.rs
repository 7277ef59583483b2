//! Reports the state of each table of a `mysql` source, and the source's warnings.

use keld_pipes::source_lag::BEHIND_DATABASE;
use keld_pipes::{TableState, TableStatuses};

use super::Session;
use super::checkpoint::Checkpoint;
use crate::postgres::captured_tables::WITHOUT_SNAPSHOT;
use crate::status::TableReporter;

/// The maximum number of warnings in the pipe's status.
const WARNINGS_MAX: usize = 20;

impl Session<'_> {
    pub(super) fn report_status(&self) {
        let capture = &self.checkpoint.capture;
        let gone = capture.tables.topics.keys().filter(|it| !capture.catalog.contains_key(*it));
        let gone = gone.filter(|table| !self.checkpoint.is_retired(table));
        let mut statuses = TableStatuses::default();
        for table in capture.catalog.keys().chain(gone).chain(&self.shadows) {
            let topic = self.checkpoint.topic(table);
            let (state, reason) = self.table_state(table, &topic);
            statuses.raise(&topic, state, &reason).table = self.scope.qualified(table);
        }
        self.checkpoint.ctx.report.set_tables(TableReporter::Source, statuses);
        self.report_warnings();
    }

    fn table_state(&self, table: &String, topic: &str) -> (TableState, String) {
        let Checkpoint { capture, positions, descriptions, .. } = &self.checkpoint;
        match capture.catalog.get(table) {
            Some(Ok(_)) => {}
            Some(Err(reason)) => return (TableState::Failed, reason.to_string()),
            None if self.shadows.contains(table) => {
                let reason =
                    "a migration tool's shadow table is captured only if source.tables names it";
                return (TableState::Behind, reason.to_owned());
            }
            None => return (TableState::Behind, "it is dropped or no longer captured".to_owned()),
        }

        if let Some(error) = self.snapshot_errors.get(table) {
            return (TableState::Failed, format!("its snapshot failed: {error}"));
        }
        if capture.tables.cursors.contains_key(table) {
            return (TableState::Copying, "it is being read in parts".to_owned());
        }
        if capture.tables.needs_snapshot(table) {
            return (
                TableState::Copying,
                capture.tables.pending.get(table).cloned().unwrap_or_default(),
            );
        }
        if let Some(reason) = positions.defects.first(topic) {
            return (TableState::Failed, reason.to_owned());
        }
        if let Some(cascade) = capture.tables.cascades.get(table) {
            return (
                TableState::Behind,
                format!("a change of {} may have cascaded to it", cascade.cause),
            );
        }
        if self.lag.is_behind() {
            return (TableState::Behind, BEHIND_DATABASE.to_owned());
        }
        let lacks_snapshot = descriptions.get(topic).is_some_and(|it| it.topic.lacks_snapshot);
        (TableState::Current, if lacks_snapshot { WITHOUT_SNAPSHOT } else { "" }.to_owned())
    }

    /// Names each table whose topic does not describe its rows, and the reason.
    fn report_warnings(&self) {
        let Checkpoint { ctx, capture, .. } = &self.checkpoint;
        let name = |table: &str| format!("table {}.{table}", self.scope.database);
        let mut warnings: Vec<String> = self.reset_warning.iter().cloned().collect();
        warnings.extend(self.scope.warnings(&capture.catalog));
        warnings.extend(self.checkpoint.defects());
        for (table, error) in &self.snapshot_errors {
            warnings.push(format!("the snapshot of {} failed: {error}", name(table)));
        }
        for (table, columns) in &capture.tables.invalid_dates {
            let noun = if columns.contains(", ") { "columns" } else { "column" };
            warnings.push(format!(
                "{} has zero or invalid dates in {noun} {columns}, which are null in events",
                name(table)
            ));
        }
        warnings.extend(self.server_warnings.iter().cloned());
        for (table, reason) in &capture.tables.pending {
            match capture.catalog.get(table) {
                Some(Ok(_)) if capture.tables.cursors.contains_key(table) => {
                    warnings.push(format!("{} is being read in parts", name(table)));
                }
                Some(Ok(_)) => {
                    warnings.push(format!("{} is being read again: {reason}", name(table)))
                }
                _ => {}
            }
        }

        let more = warnings.len().saturating_sub(WARNINGS_MAX);
        warnings.truncate(WARNINGS_MAX);
        warnings.extend((more > 0).then(|| format!("and {more} more warnings")));
        let warning = warnings.join("; ");
        if ctx.report.warn(&warning) && !warning.is_empty() {
            tracing::warn!(pipe = ctx.pipe.name, "{warning}");
        }
    }
}
