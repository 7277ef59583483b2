//! Checks the database between batches: finds partitions whose stored offset has gone back, deletes
//! stale rows, and reports those that stay.

use std::time::Duration;

use keld_pipes::postgres::literal;
use keld_types::{Offset, TopicName};

use super::PostgresSink;
use super::copy_state::{CopyState, LockedCopy, foreign_keys};
use crate::connector_traits::Review;
use crate::postgres::PgConnection;

/// How often the sink checks a database in which no stale rows wait.
const INTERVAL: Duration = Duration::from_secs(5);

/// How long after the last row of a snapshot the sink reports the rows that it lacked. Other
/// partitions may have had more.
const SNAPSHOT_GRACE: Duration = Duration::from_secs(3);

impl PostgresSink {
    pub(super) async fn review_database(
        &mut self,
        connection: &mut PgConnection,
    ) -> Result<Review, String> {
        let query = format!(
            "SELECT topic, part, topic_id, next, CASE part WHEN -1 THEN refused END \
             FROM keld_offsets WHERE pipe = {}",
            literal(&self.pipe)
        );
        let rows = connection.texts::<5>(&query).await?;

        let mut differences = Vec::new();
        self.review_at = self.env.clock.monotonic() + INTERVAL;
        for [topic, .., state] in &rows {
            let has_marks = serde_json::from_str(state).is_ok_and(|it: CopyState| it.has_marks);
            let topic = TopicName::new(topic.as_str());
            if has_marks && self.written.keys().any(|partition| partition.topic == topic) {
                let difference = self.sweep(connection, &topic).await;
                differences.extend(difference.map_err(|error| self.explain(&topic, error))?);
            }
        }
        let difference = Some(differences.join("; ")).filter(|text| !text.is_empty());

        // This comes last, because an error would lose the rewinds.
        let mut review = Review { difference, warning: self.narrow_columns(), rewinds: Vec::new() };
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

    /// Deletes the stale rows of a topic's table that may be deleted. Returns why others stay.
    async fn sweep(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
    ) -> Result<Option<String>, String> {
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
        let is_complete = copy.as_ref().is_some_and(|copy| copy.state.is_complete);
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
            let can_enable = !self.applies_snapshots && !self.shares_table(topic);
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
