//! Checks the database between batches: finds partitions whose stored offset has gone back, deletes
//! stale rows, and reports those that stay.

use std::time::Duration;

use keld_client::ClientError;
use keld_pipes::postgres::literal;
use keld_pipes::postgres_upsert::TargetTable;
use keld_pipes::{TableState, TableStatuses};
use keld_types::{Offset, PartitionIndex, TopicName, TopicPartition};

use super::PostgresSink;
use super::copy_state::{CopyState, LockedCopy, foreign_keys};
use crate::connector_traits::Review;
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
        self.differing = TableStatuses::default();
        self.review_at = self.env.clock.monotonic() + INTERVAL;
        for [topic, .., state] in &rows {
            let state: CopyState = serde_json::from_str(state).unwrap_or_default();
            let topic = TopicName::new(topic.as_str());
            if !self.written.keys().any(|partition| partition.topic == topic) {
                continue;
            }

            let mut difference = state.damage(&self.table_of(&topic), topic.as_str());
            if state.has_marks {
                let ended = self.ended_snapshot(&topic, &state, &rows).await?;
                let swept = self.sweep(connection, &topic, ended).await;
                difference = difference.or(swept.map_err(|error| self.explain(&topic, error))?);
            }
            if let Some(reason) = difference {
                self.differing.raise(topic.as_str(), TableState::Failed, &reason);
                differences.push(reason);
            }
        }
        let difference = Some(differences.join("; ")).filter(|text| !text.is_empty());

        // This comes last, because an error would lose the rewinds.
        let mut review = Review { difference, tables: self.differing.clone(), ..Review::default() };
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

    /// The reason why `target` has failed if it has rows that the newest snapshot of `topic` lacks.
    fn extra_rows(&self, target: &TargetTable, topic: &TopicName) -> String {
        let can_enable = !self.deletes_stale_rows(topic) && !self.shares_table(topic);
        let setting = if can_enable { "set sink.snapshot.delete=true, " } else { "" };
        format!(
            "table {} has rows that the newest snapshot of {topic} lacks, with their keys in \
             keld_stale_rows: {setting}delete the rows, or keep them with DELETE FROM \
             keld_stale_rows WHERE owner = {}",
            target.name,
            literal(&target.owner)
        )
    }

    /// Fails if `target` is known to differ from its source, and only the user can repair it.
    pub(super) async fn check_intact(
        &mut self,
        connection: &mut PgConnection,
        (state, target): (&mut CopyState, &TargetTable),
        topic: &TopicName,
    ) -> Result<(), PipeError> {
        // No snapshot can restore a log, or a table that Keld does not capture.
        if let Some(damage) = state.damage(&target.name, topic.as_str())
            && !state.is_change_log(target)
            && self.sources.known(topic.as_str()).is_some()
        {
            return Err(PipeError::data(damage));
        }

        if state.has_extra_rows && !self.deletes_stale_rows(topic) && !target.keys.is_empty() {
            let found = connection.texts::<3>(&target.stale_rows_query(0)).await?.pop();
            if found.is_some_and(|[.., has_unconfirmed]| has_unconfirmed == "t") {
                return Err(PipeError::data(self.extra_rows(target, topic)));
            }
        }
        state.has_extra_rows = false;
        Ok(())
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
        let mut copy = LockedCopy::lock(connection, (&self.pipe, topic.as_str()), oid, &[]).await?;
        let state = copy.as_ref().map(|copy| &copy.state);
        // The rows that the table has rejected are not missing from the snapshot.
        let is_complete =
            state.is_some_and(|it| it.is_blocked || ended == Some(it.snapshot) && !it.has_rejected);
        target.referrers = copy.as_ref().map(|copy| copy.referrers.clone()).unwrap_or_default();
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
        // The rows of a table that other topics share are no difference that a stop would limit.
        if let Some(copy) = copy.as_mut().filter(|_| !self.shares_table(topic)) {
            copy.state.has_extra_rows =
                is_complete && has_unconfirmed && !self.deletes_stale_rows(topic);
            copy.save(connection).await?;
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
            Some(self.extra_rows(&target, topic))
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
