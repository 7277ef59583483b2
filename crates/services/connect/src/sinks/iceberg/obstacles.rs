//! Decides whether a table may be written. A table that is known to be wrong takes no records.
//!
//! If Keld's source writes the topic, it is asked for a snapshot. The table then refuses only the
//! records from before that snapshot, and the runner skips those.

use keld_pipes::TableState;
use keld_tables::{DEFECTS, Defect, LAST_COMMIT, Mode, Table};

use super::settings::Settings;
use crate::input_tables::InputTables;
use crate::pipe_error::PipeError;

/// The part of a change that the table should have had, but lacks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Missing {
    /// An unchanged TOAST value.
    Value,
    /// The old row of an update or a delete without a key.
    OldRow,
}

/// The inputs that decide whether one table may be written.
pub(super) struct TableCheck<'a> {
    pub(super) settings: &'a Settings,
    pub(super) sources: &'a InputTables,
    pub(super) topic: &'a str,
    /// The cause of a commit that was given up, and the ID of the snapshot that its changes follow.
    pub(super) missing: Option<(Missing, i64)>,
}

impl TableCheck<'_> {
    /// Fails if `table` must not get records that belong to or follow the source's `snapshot`.
    pub(super) fn admit(&self, table: &Table, snapshot: i64) -> Result<(), PipeError> {
        self.obstacle(table, snapshot).map_or(Ok(()), |(_, reason)| Err(PipeError::data(reason)))
    }

    /// The table's state and the reason, if [`Self::admit`] fails.
    pub(super) fn obstacle(&self, table: &Table, snapshot: i64) -> Option<(TableState, String)> {
        let Self { settings, sources, topic, .. } = *self;
        if let Some(other) = settings.other_topic(table, topic) {
            let reason = format!(
                "{} is the table of topic {other}, not of {topic}: put {{topic}} into \
                 sink.catalog.table if it lacks that, and restart the pipe",
                table.location()
            );
            return Some((TableState::Failed, reason));
        }

        let (cause, advice, after) = self.loss(table)?;
        let is_copy = settings.rules.mode == Mode::Upsert;
        if is_copy && snapshot > after {
            return None;
        }
        let cause = format!("the table of {topic} {cause}");
        let Some(input) = sources.known(topic).filter(|_| is_copy) else {
            // The table may be captured behind other pipes.
            if is_copy {
                sources.request_snapshot(topic, after);
            }
            return Some((TableState::Failed, format!("{cause}: {advice}")));
        };
        if input.captured.snapshot > after {
            return Some((
                TableState::Copying,
                format!("{cause}, until it reaches a new snapshot"),
            ));
        }

        sources.request_snapshot(topic, after);
        let reason = format!(
            "{cause}, so it waits for a snapshot from pipe {}: if none begins, run `keld pipe \
             resync {topic}`",
            input.source
        );
        Some((TableState::Failed, reason))
    }

    /// Whether the user accepts a placeholder for a TOAST value that no snapshot can supply.
    pub(super) fn accepts_missing_values(&self) -> bool {
        self.settings.rules.keeps_mismatches && self.sources.known(self.topic).is_none()
    }

    /// Why `table` is or would be wrong, the way on without a snapshot, and the ID of the last
    /// snapshot that does not repair it.
    fn loss(&self, table: &Table) -> Option<(&'static str, String, i64)> {
        let accept = |step: String| format!("write a new table, or accept that: {step}");
        match table.defect() {
            Some((Defect::RolledBack, after)) => {
                let cause = "was rolled back to a snapshot whose offsets are unknown";
                let advice = accept(format!("set the table property {LAST_COMMIT}=accepted"));
                return Some((cause, format!("undo the rollback, {advice}"), after));
            }
            Some((Defect::Noted, after)) if !self.accepts_missing_values() => {
                let advice = accept(format!("remove the table property {DEFECTS}"));
                return Some(("lacks earlier changes", advice, after));
            }
            _ => {}
        }

        let (missing, after) =
            self.missing.filter(|(_, after)| table.source_snapshot() <= *after)?;
        let (cause, advice) = match missing {
            Missing::Value => (
                "lacks an unchanged large value that a change needs",
                "set sink.mismatch=other to store null for it, and REPLICA IDENTITY FULL on the \
                 source table",
            ),
            Missing::OldRow => (
                "lacks the old row of a change without a key",
                "give the source table a primary key or its topic one partition, and copy it again",
            ),
        };
        Some((cause, advice.to_owned(), after))
    }
}
