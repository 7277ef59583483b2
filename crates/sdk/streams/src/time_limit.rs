//! Limits stream time by a watermark in a topology without `use_watermarks`.
//!
//! A repartition topic interleaves the records of several tasks, so the largest timestamp in it is
//! that of the fastest one. Behind such a topic, each store's stream time therefore stops at the
//! task's watermark. It still advances only with records, so the clock makes no record late.

use crate::topology_graph::{Plan, Subtopology, Topic};
use std::sync::Arc;

/// How long a quiet input partition holds stream time back. It is the default of SQL streams too.
const IDLE_TIMEOUT_MS: i64 = 10_000;

impl Plan {
    /// Turns watermarks on where they are needed. Call if a repartition topic has several writers.
    pub(crate) fn limit_stream_time(&mut self) {
        let mut parts = self.parts();
        parts.retain(|part| part.topics.iter().any(is_repartition));

        for topic in parts.iter().flat_map(|part| &part.topics).filter(|it| is_repartition(it)) {
            let reached = self.nodes_behind(topic);
            if self.time_limits.joined_tables.iter().any(|table| reached.contains(table)) {
                self.time_limits.table_topics.insert(topic.clone());
            }
        }
        if self.idle_timeout_ms.is_some() {
            return;
        }

        // Behind a cycle of repartition topics, a watermark never advances.
        let stalled = self.parts_behind_cycles();
        parts.retain(|part| !stalled.contains(part));
        let limits = &mut self.time_limits;
        limits
            .closers
            .extend(self.fixed_windows.iter().map(|it| (it.store, Arc::clone(&it.close))));
        limits.stores = parts.into_iter().flat_map(|part| part.stores).collect();
        limits.stores.sort_unstable();
        limits.stores.retain(|store| {
            self.stores[store.0].shape.kind.retention().is_some()
                || limits.closers.iter().any(|(closed, _)| closed == store)
        });
        if !limits.stores.is_empty() || !limits.table_topics.is_empty() {
            self.idle_timeout_ms = Some(IDLE_TIMEOUT_MS);
        }
    }

    /// The subtopologies that wait for their own watermark, or for one that does.
    pub(crate) fn parts_behind_cycles(&self) -> Vec<Subtopology> {
        let mut waiting = self.parts();
        let waits = |reader: &Subtopology, writers: &[Subtopology]| {
            let is_written =
                |topic| writers.iter().any(|writer| writer.repartitions_to(topic, self));
            reader.topics.iter().any(is_written)
        };
        while let Some(ready) = waiting.iter().position(|reader| !waits(reader, &waiting)) {
            waiting.swap_remove(ready);
        }
        waiting
    }
}

fn is_repartition(topic: &Topic) -> bool {
    matches!(topic, Topic::Repartition(_))
}
