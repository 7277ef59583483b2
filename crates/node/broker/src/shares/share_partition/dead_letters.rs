//! Writes a share partition's dead-letter records, then archives the records that they describe.
//!
//! Until the share coordinator has stored a record as archived, loading the share partition writes
//! its dead-letter record again. So the share partition stays loaded until then, even without
//! members, and a failed state write is retried.

use super::{AckResult, Common, LoadedSharePartition, Phase, State};
use crate::shares::dead_letter_queue::{Session, Writer};
use keld_shares::DeadLetter;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The backoff after a failed state write. The persister has already retried transient errors.
const ARCHIVE_BACKOFF: Duration = Duration::from_secs(1);

/// The dead-letter records that wait to be written. One task at a time drains them, in order.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    waiting: Vec<DeadLetter>,
    is_draining: bool,
    /// Kept between tasks, so that a share partition uses one producer id.
    session: Option<Session>,
}

impl Backlog {
    pub(super) fn is_draining(&self) -> bool {
        self.is_draining
    }
}

impl LoadedSharePartition {
    /// Queues the dead-letter records that are due, and starts the task unless it runs.
    pub(super) fn send_dead_letters(self: &Arc<Self>, state: &mut State) {
        let Phase::Serving(serving) = &mut state.phase else { return };
        let backlog = &mut serving.dead_letters;
        backlog.waiting.extend(serving.shares.take_dead_letters());
        if !backlog.is_draining && !backlog.waiting.is_empty() {
            backlog.is_draining = true;
            let task = Arc::clone(self).drain(backlog.session.take());
            self.common.node_context.env.spawn.spawn("write dead letters", Box::pin(task));
        }
    }

    async fn drain(self: Arc<Self>, mut session: Option<Session>) {
        let node_context = &self.common.node_context;
        while let Some(letters) = self.next_letters(session) {
            let mut archiving = Vec::new();
            for letter in letters {
                // The next leader writes the rest.
                if self.is_gone() || !self.send(&letter, &mut session).await {
                    return;
                }
                archiving.push((letter, self.archive(&letter)));
            }
            while !archiving.is_empty() {
                let mut failed = Vec::new();
                for (letter, answer) in archiving {
                    if !answer.code().await.is_none() {
                        failed.push(letter);
                    }
                }
                if self.is_gone() {
                    return;
                }
                if !failed.is_empty() {
                    tokio::select! {
                        biased;
                        () = node_context.stopped() => return,
                        () = node_context.env.clock.sleep_until(self.now() + ARCHIVE_BACKOFF) => {}
                    }
                }
                archiving = failed.into_iter().map(|it| (it, self.archive(&it))).collect();
            }
        }
    }

    /// Takes the waiting records. `None` ends the task.
    fn next_letters(&self, session: Option<Session>) -> Option<Vec<DeadLetter>> {
        let mut state = self.state();
        let Phase::Serving(serving) = &mut state.phase else { return None };
        let backlog = &mut serving.dead_letters;
        if !backlog.waiting.is_empty() {
            return Some(std::mem::take(&mut backlog.waiting));
        }
        (backlog.is_draining, backlog.session) = (false, session);
        state.end_if_retired();
        state.wake();
        None
    }

    /// False if a shutdown interrupted the write. The records must then stay pending.
    async fn send(&self, letter: &DeadLetter, session: &mut Option<Session>) -> bool {
        let Some(to) = self.settings().letters else { return true };
        let Common { node_context, brokers, topics, cold_reads, .. } = &*self.common;
        let (key, partition) = (&self.key, &*self.partition);
        let writer = Writer { node_context, brokers, topics, cold_reads, key, partition };
        let Err(reason) = writer.send(letter, &to, session).await else { return true };
        if node_context.is_stopping() {
            return false;
        }
        tracing::error!(
            group = %key.group, partition = %partition.topic_partition(), topic = %to.topic,
            first = %letter.first, last = %letter.last, reason,
            "records are given up without a dead letter"
        );
        true
    }

    /// Archives the records. The answer is the result of the state write.
    fn archive(self: &Arc<Self>, letter: &DeadLetter) -> AckResult {
        let (sender, receiver) = oneshot::channel();
        let mut state = self.state();
        if let Phase::Serving(serving) = &mut state.phase {
            serving.shares.archive_dead_letter(letter);
            serving.waiting.push((serving.shares.next_ticket(), sender));
            self.write(&mut state);
            state.wake();
        }
        AckResult::Later(receiver)
    }
}
