//! Writes a batch of one partition, whose records have no order among those of other partitions.
//!
//! | a record | in a copy | in another table |
//! |---|---|---|
//! | lacks its parent row, or its old row | waits, then stops the table | the same |
//! | collides in a unique column | waits, then stops the table | dead letter |
//! | is rejected for another reason | stops the table | dead letter |

use keld_client::OffsetSpec;
use keld_pipes::Item;
use keld_pipes::postgres::literal;
use keld_pipes::postgres_upsert::{TargetTable, Truncation};
use keld_types::{PartitionIndex, TopicPartition};

use super::PostgresSink;
use super::bisection::{Deferral, Insertion, UNIQUE_VIOLATION, insert};
use super::copy_state::LockedCopy;
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;
use crate::sink_progress::list_offsets;

impl PostgresSink {
    /// Writes `items` of `partition` in the open transaction. The inner error stops the table, unless
    /// its description was outdated.
    pub(super) async fn write_partition(
        &mut self,
        connection: &mut PgConnection,
        (mut copy, target): (Option<&mut LockedCopy>, &mut TargetTable),
        partition: &TopicPartition,
        items: &[Item],
    ) -> Result<Result<Insertion, PipeError>, PipeError> {
        let topic = &partition.topic;
        if let Some(copy) = copy.as_deref_mut() {
            self.prepare_copy(connection, (&mut *copy, &mut *target), topic, items).await?;
            if target.applies_truncate && !target.is_ordered {
                self.truncate(connection, (copy, &mut *target), partition, items).await?;
            }
        }

        let is_copy = copy.as_ref().is_some_and(|it| !it.state.is_change_log(target));
        let deferral = match (is_copy, self.foreign_key_wait.is_zero()) {
            (true, _) => Deferral::Conflicts,
            (false, false) => Deferral::Orphans,
            (false, true) => Deferral::Never,
        };
        let insertion = match insert(connection, target, items, deferral).await? {
            Ok(insertion) => insertion,
            Err(error) => return Ok(Err(error)),
        };
        insertion.request_missing_rows(&self.sources, topic);
        if let Some((index, reason)) = insertion.refused.iter().min().filter(|_| is_copy) {
            return Ok(Err(PipeError::data(format!(
                "offset {} of {partition} was rejected: {reason}; correct the table, or correct the \
                 source and run `keld pipe resync {topic}`",
                items[*index].offset
            ))));
        }

        let blocked = insertion.deferred.as_ref();
        self.track_wait(
            partition,
            blocked.map(|(index, reason)| (items[*index].offset, reason)),
            is_copy,
        )?;
        if let Some(copy) = copy {
            // The snapshot cannot continue until the rows that it replaces are gone.
            let collides = blocked.is_some_and(|(_, it)| it.sqlstate() == UNIQUE_VIOLATION);
            copy.state.is_blocked |= collides && target.has_marks && self.deletes_stale_rows(topic);
            copy.state.is_complete |= copy.state.is_blocked;
            copy.save(connection).await?;
        }
        Ok(Ok(insertion))
    }

    /// Notes the offset of the record that `partition` waits at, if any, with the reason. Fails once
    /// that record has waited for `sink.foreign.key.wait.ms`.
    fn track_wait(
        &mut self,
        partition: &TopicPartition,
        blocked: Option<(i64, &PipeError)>,
        is_copy: bool,
    ) -> Result<(), PipeError> {
        let Some((offset, reason)) = blocked else {
            self.waiting.remove(partition);
            return Ok(());
        };

        // The first attempt must commit the records before this one.
        let now = self.env.clock.monotonic();
        let Some((_, since)) = self.waiting.get(partition).filter(|(known, _)| *known == offset)
        else {
            self.waiting.insert(partition.clone(), (offset, now));
            return Ok(());
        };
        if now < *since + self.foreign_key_wait {
            return Ok(());
        }

        let advice = match is_copy {
            true => "set sink.transactions=true",
            false => "send such records to the dead-letter topic with sink.foreign.key.wait.ms=0",
        };
        Err(PipeError::data(format!(
            "offset {offset} of {partition} has waited in vain for other records: {reason}; correct \
             the tables, or {advice}"
        )))
    }

    /// Applies the last `TRUNCATE` in `items` to the rows of all partitions. Moving the others' offsets
    /// back makes their writers rewind, as after a restore.
    async fn truncate(
        &mut self,
        connection: &mut PgConnection,
        (copy, target): (&mut LockedCopy, &mut TargetTable),
        partition: &TopicPartition,
        items: &[Item],
    ) -> Result<(), PipeError> {
        let found = Truncation::last_in(copy.state.current(items), copy.state.truncation.as_ref());
        let Some(truncation) = found else { return Ok(()) };

        let topic = &partition.topic;
        let rows =
            format!("pipe = {} AND topic = {}", literal(&self.pipe), literal(topic.as_str()));
        let query = format!(
            "SELECT part FROM keld_offsets WHERE {rows} AND part >= 0 AND part <> {} AND topic_id = {}",
            partition.partition,
            literal(self.topic_id(topic))
        );
        let others = connection.texts(&query).await?.into_iter().filter_map(|[index]| {
            Some(TopicPartition::new(topic.clone(), PartitionIndex::new(index.parse().ok()?)))
        });
        let spec = OffsetSpec::Timestamp(truncation.replay_from_ms());
        let starts = list_offsets(&self.client, others.collect(), spec).await?;

        // A partition without a record since that time has a negative offset.
        let mut statements = vec![target.delete_all()];
        for (other, start) in starts.into_iter().filter(|(_, start)| start.get() >= 0) {
            statements.push(format!(
                "UPDATE keld_offsets SET next = {start} WHERE {rows} AND part = {} AND next > {start}",
                other.partition
            ));
        }
        connection.rows(&statements.join("; ")).await?;

        target.truncation = Some(truncation.clone());
        copy.state.truncation = Some(truncation);
        self.review_at = self.env.clock.monotonic();
        Ok(())
    }
}
