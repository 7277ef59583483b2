//! Writes the records of a batch, and finds those that the database rejects.

use keld_pipes::Item;
use keld_pipes::change_event::SnapshotMark;
use keld_pipes::postgres::literal;
use keld_pipes::postgres_upsert::{MISSING_ROW, TargetTable, UpsertError};
use keld_types::TopicName;

use crate::input_tables::InputTables;
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;

const FOREIGN_KEY_VIOLATION: &str = "23503";
const UNTRANSLATABLE_CHARACTER: &str = "22P05";
pub(super) const UNIQUE_VIOLATION: &str = "23505";

/// Which records may wait for other records instead of being rejected.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Deferral {
    Never,
    /// Those that lack a parent row.
    Orphans,
    /// Also those that collide in a unique column. A copy's rows were valid together in their source.
    Conflicts,
    /// Only those that may collide with a row that a repeated snapshot is about to delete.
    StaleRows,
}

/// The records that [`insert`] has not written, each with its index.
pub(super) struct Insertion {
    pub(super) refused: Vec<(usize, String)>,
    /// The first record that must wait. No later record was written.
    pub(super) deferred: Option<(usize, PipeError)>,
    /// The snapshot that a refused record follows, if it needs a row that the table lacks.
    incomplete_snapshot: Option<i64>,
}

impl Insertion {
    /// Asks the source of `topic` for a snapshot, if only that can supply a row that a record needs.
    pub(super) fn request_missing_rows(&self, sources: &InputTables, topic: &TopicName) {
        let source = sources.known(topic.as_str());
        let can_help = source.is_none_or(|it| !it.captured.topic.lacks_snapshot);
        if let Some(after) = self.incomplete_snapshot.filter(|_| can_help) {
            sources.request_snapshot(topic.as_str(), after);
        }
    }
}

impl Deferral {
    /// Whether a record that PostgreSQL rejects for `reason` may succeed later: it lacks a parent
    /// row, or it may collide with a row that is about to be deleted.
    async fn applies(
        self,
        connection: &mut PgConnection,
        target: &TargetTable,
        reason: &PipeError,
    ) -> Result<bool, PipeError> {
        match (self, reason.sqlstate()) {
            (Self::Orphans | Self::Conflicts, FOREIGN_KEY_VIOLATION) => Ok(true),
            (Self::Conflicts, UNIQUE_VIOLATION) => Ok(true),
            (Self::StaleRows, UNIQUE_VIOLATION) => {
                let owner = literal(&target.owner);
                let query =
                    format!("SELECT EXISTS (SELECT FROM keld_stale_rows WHERE owner = {owner})");
                Ok(connection.value(&query).await? == "t")
            }
            _ => Ok(false),
        }
    }
}

/// Says why PostgreSQL has rejected `item`. Its own message for a NUL names no table and no cause.
fn explain_rejection(target: &TargetTable, item: &Item, reason: &PipeError) -> String {
    if reason.sqlstate() != UNTRANSLATABLE_CHARACTER || !item.text().contains("\\u0000") {
        return reason.to_string();
    }
    format!(
        "a row for table {} has a NUL character, which PostgreSQL cannot store ({reason}): set \
         sink.unsupported=replace to store U+FFFD instead",
        target.name
    )
}

/// Writes records to PostgreSQL, and returns those that the database rejects, which it finds by
/// bisecting the batch. It stops at the first record that `deferral` lets wait. The inner error
/// says why the table must be altered.
pub(super) async fn insert(
    connection: &mut PgConnection,
    target: &TargetTable,
    items: &[Item],
    deferral: Deferral,
) -> Result<Result<Insertion, PipeError>, PipeError> {
    let mut refused: Vec<(usize, String)> = Vec::new();
    let mut incomplete_snapshot = None;
    // A stack of the ranges that remain to be written.
    let mut left = vec![(0, items)];
    while let Some((place, items)) = left.pop() {
        if items.is_empty() {
            continue;
        }
        let reason = match target.sql(items) {
            Ok(statements) => {
                connection.rows("SAVEPOINT batch").await?;
                // Deferrable constraints are checked once, after the last statement. A check at the
                // commit would not show which row violates them.
                let sql = format!(
                    "SET CONSTRAINTS ALL DEFERRED; {}; SET CONSTRAINTS ALL IMMEDIATE",
                    statements.join("; ")
                );
                match connection.attempt(&sql).await? {
                    Ok(()) => {
                        connection.rows("RELEASE batch").await?;
                        continue;
                    }
                    Err(reason) if !reason.is_rejected_value() => return Err(reason),
                    Err(reason) => {
                        connection.rows("ROLLBACK TO batch").await?;
                        reason
                    }
                }
            }
            Err(UpsertError::Table(reason)) => return Ok(Err(PipeError::config(reason))),
            Err(UpsertError::Item(wrong, reason)) => {
                refused.push((place + wrong, reason));
                let (before, rest) = items.split_at(wrong);
                left.push((place + wrong + 1, rest.get(1..).unwrap_or_default()));
                left.push((place, before));
                continue;
            }
        };
        if let [item] = items {
            if deferral.applies(connection, target, &reason).await? {
                refused.retain(|(index, _)| *index < place);
                let deferred = Some((place, reason));
                return Ok(Ok(Insertion { refused, deferred, incomplete_snapshot }));
            }
            if reason.sqlstate() == MISSING_ROW {
                incomplete_snapshot = Some(SnapshotMark::of(&item.headers).id);
            }
            refused.push((place, explain_rejection(target, item, &reason)));
            continue;
        }
        let (first, second) = items.split_at(items.len() / 2);
        left.push((place + first.len(), second));
        left.push((place, first));
    }
    Ok(Ok(Insertion { refused, deferred: None, incomplete_snapshot }))
}
