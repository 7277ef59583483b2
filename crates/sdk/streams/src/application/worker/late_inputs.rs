//! Saves the input records that windows drop as late (`Topology::save_late_inputs`).
//!
//! The task that drops a record sees only what earlier operators made of it. But its watermark is at
//! most that of the task which read the record. That task therefore knows which records can be late,
//! and sends a copy of each in the headers of its results.

use crate::task::Task;
use crate::task_state::{Destination, OutputRecord, Partitioning, Source, StateError};
use crate::topology_graph::{LateInputs, Plan, Topic};
use keld_record::Header;

const PREFIX: &str = "__streams.input.";
const KEY: &str = "__streams.input.key";
const VALUE: &str = "__streams.input.value";
const TIMESTAMP: &str = "__streams.input.timestamp";

/// A copy of this size fits into a batch beside any result, even one of `record_bytes_max`.
const SMALL_COPY_BYTES_MAX: usize = 60 << 10;

/// The headers that describe an input record which can be late.
pub(super) struct InputCopy(Vec<Header>);

impl InputCopy {
    /// Copies a record of an input topic, if the task's `watermark` may have closed its window.
    pub(super) fn of_input(late: &LateInputs, source: &Source, watermark: i64) -> Option<Self> {
        let closed = watermark.saturating_sub(late.grace_ms);
        let time = source.timestamp;
        if !(0..=closed).contains(&time)
            || time - time % late.alignment_ms > closed - late.alignment_ms + 1
        {
            return None;
        }

        let mut headers = vec![
            Header::new("__streams.input.topic", source.topic.to_string()),
            Header::new("__streams.input.partition", source.partition.to_string()),
            Header::new("__streams.input.offset", source.offset.to_string()),
            Header::new(TIMESTAMP, time.to_string()),
        ];
        headers.extend(source.key.clone().map(|key| Header::new(KEY, key)));
        headers.extend(source.value.clone().map(|value| Header::new(VALUE, value)));
        Some(Self(headers))
    }

    /// Takes the copy out of a record of a repartition topic.
    pub(super) fn take(source: &mut Source) -> Option<Self> {
        Header::last_value(&source.headers, TIMESTAMP)?;
        let headers = std::mem::take(&mut source.headers).into_iter();
        let (copy, rest): (Vec<Header>, Vec<Header>) =
            headers.partition(|it| it.key.starts_with(PREFIX.as_bytes()));
        source.headers = rest;
        Some(Self(copy))
    }

    /// Processes `source` in a batch of its own, so that its results are known.
    pub(super) fn process(
        self,
        plan: &Plan,
        task: &mut Task,
        (readers, source): (&[usize], Source),
        wall_ms: i64,
    ) -> Result<(), StateError> {
        task.flush_batches()?;
        let late_before = task.counts().late;
        let first_result = task.written().len();
        let own_headers = source.headers.clone();
        task.process(readers, source, wall_ms)?;
        task.flush_batches()?;

        let is_dropped = task.counts().late > late_before;
        let bytes_max = task.state_mut().config.record_bytes_max.unwrap_or(usize::MAX);
        let is_passed_on = |result: &&mut OutputRecord| {
            matches!(result.destination, Destination::Sink(sink)
                if matches!(plan.sinks[sink.0].0, Topic::Repartition(_)))
        };
        let results = task.written().iter_mut().skip(first_result);
        let results: Vec<&mut OutputRecord> = results.filter(is_passed_on).collect();

        let copy_bytes: usize = self.0.iter().filter_map(|it| Some(it.value.as_ref()?.len())).sum();
        let total_bytes: usize = results.iter().map(|it| it.size() + copy_bytes).sum();
        if !is_dropped && (copy_bytes <= SMALL_COPY_BYTES_MAX || total_bytes <= bytes_max) {
            results.into_iter().for_each(|result| result.headers.extend_from_slice(&self.0));
        } else if let Some(late) = &plan.late_inputs {
            // A copy that is too large to travel is saved now, although a window may yet accept it.
            task.written().push(self.into_record(late, own_headers));
        }
        Ok(())
    }

    fn into_record(mut self, late: &LateInputs, mut headers: Vec<Header>) -> OutputRecord {
        let [key, value, time] = [KEY, VALUE, TIMESTAMP].map(|name| {
            let position = self.0.iter().rposition(|header| header.key == name)?;
            self.0.remove(position).value
        });
        let timestamp = time.and_then(|text| std::str::from_utf8(&text).ok()?.parse().ok());
        headers.extend(self.0);
        OutputRecord {
            destination: Destination::Named(late.topic.clone()),
            partitioning: Partitioning::ByKey,
            key,
            value,
            timestamp: timestamp.unwrap_or(0),
            headers,
        }
    }
}
