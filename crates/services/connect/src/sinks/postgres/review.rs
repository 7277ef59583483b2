//! Checks the database between batches: finds partitions whose stored offset has gone back, deletes
//! stale rows, and reports those that stay.

use std::time::Duration;

use keld_client::ClientError;
use keld_pipes::postgres::literal;
use keld_pipes::{TableState, TableStatuses};
use keld_types::{Offset, PartitionIndex, TopicName, TopicPartition};

use super::copy_state::{CopyState, LockedCopy, foreign_keys};
use super::{PostgresSink, table_names};
use crate::connector_traits::Review;
use crate::dead_letters::rejected_changes;
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;
use crate::sink_progress::TopicEnds;

/// How often the sink checks a database in which no stale rows wait.
const INTERVAL: Duration = Duration::from_secs(5);

/// How long after the last row of a snapshot the sink reports the rows that it lacked. After a
/// collision, a snapshot counts as complete while its rows still arrive.
const SNAPSHOT_GRACE: Duration = Duration::from_secs(3);

impl PostgresSink {
    pub(super) async fn review_database(
        &mut self,
        connection: &mut PgConnection,
    ) -> Result<Review, PipeError> {
        let query = format!(
            "SELECT topic, part, topic_id, next, CASE part WHEN -1 THEN refused END \
             FROM keld_offsets WHERE pipe = {}",
            literal(&self.pipe)
        );
        let rows = connection.texts::<5>(&query).await?;

        let mut differences = Vec::new();
        self.incomplete_tables.clear();
        self.defects.clear();
        self.differing = TableStatuses::default();
        self.review_at = self.env.clock.monotonic() + INTERVAL;
        for [topic, .., state] in &rows {
            let state: CopyState = serde_json::from_str(state).unwrap_or_default();
            let topic = TopicName::new(topic.as_str());
            let is_assigned = self.written.keys().any(|partition| partition.topic == topic);
            if state.has_rejected && is_assigned {
                let table = self.table_of(&topic);
                self.differing.raise(topic.as_str(), TableState::Failed, &rejected_changes(&table));
                self.incomplete_tables.push(table);
            }
            if is_assigned {
                let table = self.table_of(&topic);
                let recreated = state.is_recreated.then(|| {
                    format!(
                        "table {table} or one of its columns was created again, and lacks its \
                         earlier values: run `keld pipe resync {topic}`"
                    )
                });
                for warning in state.defects.iter().map(|it| it.warning(&table)).chain(recreated) {
                    self.differing.raise(topic.as_str(), TableState::Failed, &warning);
                    self.defects.push(warning);
                }
            }
            if state.has_marks && is_assigned {
                let ended = self.ended_snapshot(&topic, &state, &rows).await;
                let ended = ended?;
                let difference = self.sweep(connection, &topic, ended).await;
                if let Some(reason) = difference.map_err(|error| self.explain(&topic, error))? {
                    self.differing.raise(topic.as_str(), TableState::Failed, &reason);
                    differences.push(reason);
                }
            }
        }
        for (topic, warning) in self.table_clashes() {
            let is_assigned = self.written.keys().any(|it| it.topic.as_str() == topic);
            if is_assigned && self.sources.known(&topic).is_some() {
                self.differing.raise(&topic, TableState::Failed, &warning);
            }
        }
        let difference = Some(differences.join("; ")).filter(|text| !text.is_empty());

        // This comes last, because an error would lose the rewinds.
        let mut review = Review {
            difference,
            warning: self.warning(),
            rewinds: Vec::new(),
            tables: self.differing.clone(),
        };
        for (partition, written) in &mut self.written {
            let id = self.topics.get(&partition.topic).map(|(id, _)| id);
            let index = partition.partition.to_string();
            let row = rows.iter().find(|[topic, part, topic_id, ..]| {
                topic == partition.topic.as_str() && *part == index && Some(topic_id) == id
            });
            let stored = row.and_then(|[.., next, _]| next.parse().ok()).unwrap_or(0);
            if stored < *written {
                *written = stored;
                review.rewinds.push((partition.clone(), Offset::new(stored)));
            }
        }
        Ok(review)
    }

    /// Names the columns that are too narrow, and the tables that may differ from their source.
    pub(super) fn warning(&self) -> Option<String> {
        let tables = self.incomplete_tables.join(", ");
        let rejected = (!tables.is_empty()).then(|| rejected_changes(&tables));
        let warnings = self.defects.iter().cloned().chain(self.narrow_columns()).chain(rejected);
        let shared = self.table_clashes().into_iter().next().map(|(_, warning)| warning);
        warnings.chain(shared).chain(self.doubtful_value()).reduce(|one, other| one + "; " + &other)
    }

    /// The input topics that share a table by accident, each with its warning.
    fn table_clashes(&self) -> Vec<(String, String)> {
        let sources: Vec<_> = self.from.iter().map(|topic| self.sources.known(topic)).collect();
        let sources = sources.iter().map(|source| source.as_ref().map(|it| &it.captured));
        let inputs = self.from.iter().map(String::as_str).zip(sources);
        let clashes = table_names::clashes(&self.table, inputs).into_iter();
        clashes.map(|(topic, warning)| (topic.to_owned(), warning)).collect()
    }

    /// Returns the ID of the topic's newest snapshot, if the rows of all partitions are written.
    /// `rows` are those of `keld_offsets`.
    async fn ended_snapshot(
        &mut self,
        topic: &TopicName,
        state: &CopyState,
        rows: &[[String; 5]],
    ) -> Result<Option<i64>, ClientError> {
        if !state.is_complete {
            return Ok(None);
        }
        // The source wrote all rows before or with the record that ends the snapshot.
        if self.snapshot_ends.get(topic).is_none_or(|(id, _)| *id != state.snapshot) {
            let ends = TopicEnds::of(&self.client, topic).await?;
            self.snapshot_ends.insert(topic.clone(), (state.snapshot, ends));
        }

        let topic_id = self.topics.get(topic).map(|(id, _)| id);
        let stored = rows.iter().filter(|[_, _, id, ..]| Some(id) == topic_id);
        let stored = stored.filter_map(|[_, index, _, next, _]| {
            let index = PartitionIndex::new(index.parse().ok()?);
            Some((TopicPartition::new(topic.clone(), index), Offset::new(next.parse().ok()?)))
        });
        let stored = stored.collect();
        let Some((id, ends)) = self.snapshot_ends.get_mut(topic) else { return Ok(None) };
        Ok(ends.are_reached(&self.client, &self.group, stored).await?.then_some(*id))
    }

    /// Deletes the stale rows of a topic's table that may be deleted. Returns why others stay.
    /// `ended` is the result of [`Self::ended_snapshot`].
    async fn sweep(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
        ended: Option<i64>,
    ) -> Result<Option<String>, PipeError> {
        self.create_stale_rows(connection).await?;
        let marks = format!("keld_stale_rows WHERE owner = {}", literal(&self.owner_of(topic)));
        if connection.rows(&format!("SELECT 1 FROM {marks} LIMIT 1")).await?.is_empty() {
            return Ok(None);
        }
        let Some((oid, mut target)) = self.target(connection, topic, &[]).await? else {
            return Ok(None);
        };
        if target.keys.is_empty() {
            return Ok(None);
        }

        connection.rows("BEGIN").await?;
        let copy = LockedCopy::lock(connection, (&self.pipe, topic.as_str()), oid, &[]).await?;
        let state = copy.as_ref().map(|copy| &copy.state);
        // The rows that the table has rejected are not missing from the snapshot.
        let is_complete =
            state.is_some_and(|it| it.is_blocked || ended == Some(it.snapshot) && !it.has_rejected);
        target.referrers = copy.map(|copy| copy.referrers).unwrap_or_default();
        let sweep = match is_complete && self.deletes_stale_rows(topic) {
            true => target.end_snapshot(&foreign_keys(connection, oid, "true").await?),
            false => target.sweep(),
        };
        connection.rows(&sweep).await?;

        let query = target.stale_rows_query(self.foreign_key_wait.as_millis());
        let found = connection.texts::<3>(&query).await?.pop().unwrap_or_default();
        let [has_rows, is_late, has_unconfirmed] = found.map(|flag| flag == "t");
        if !has_rows {
            connection.rows(&format!("DELETE FROM {marks}")).await?;
        }
        connection.rows("COMMIT").await?;

        let now = self.env.clock.monotonic();
        if has_rows {
            self.review_at = now;
        }
        let name = &target.name;
        let is_settled =
            self.snapshot_rows_at.get(topic).is_none_or(|at| now >= *at + SNAPSHOT_GRACE);
        Ok(if is_complete && has_unconfirmed && is_settled {
            let can_enable = !self.deletes_stale_rows(topic) && !self.shares_table(topic);
            let setting = if can_enable { "set sink.snapshot.delete=true, " } else { "" };
            Some(format!(
                "table {name} has rows that the newest snapshot of {topic} lacks, with their keys \
                 in keld_stale_rows: {setting}delete the rows, or keep them with DELETE FROM {marks}"
            ))
        } else {
            is_late.then(|| {
                format!(
                    "table {name} has rows that the source has deleted, with their keys in \
                     keld_stale_rows: delete the rows of other tables that still refer to them"
                )
            })
        })
    }
}
