//! The stored request that a pipe process its dead letters again, and its result
//! (`docs/design/dead-letters-and-masks.md#redrive`).

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::replay::{ReplayTask, RowIdentity};

/// The newest redrive of a pipe. A command stores it as pending, and a node as finished.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RedriveRequest {
    /// One more than the ID of the pipe's previous request.
    pub id: i64,
    /// The dead-letter topic.
    pub topic: String,
    /// The ID of that topic, because a recreated one has other records at the same offsets.
    pub topic_id: String,
    /// The offsets that remain to be processed, by partition. A later request starts at their starts.
    pub offsets: BTreeMap<i32, Range<i64>>,
    /// Whether to process a record even if its key may have had a newer one that has expired.
    pub is_forced: bool,
    /// Whether the pipe has yet to finish.
    pub is_pending: bool,
    /// The outcomes, once it has finished.
    pub counts: RedriveCounts,
    /// The error at which it has given up.
    pub error: Option<String>,
    /// The pipe's part of a replay, which it does instead of processing dead letters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replay: Option<ReplayTask>,
    /// The result of [`ReplayTask::Inspect`], by input topic.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub identities: BTreeMap<String, RowIdentity>,
}

/// The dead letters of a redrive, by outcome.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RedriveCounts {
    /// Written to the destination, or dropped by a `filter`.
    pub processed: u64,
    /// Rejected again, and so in the dead-letter topic again.
    pub rejected: u64,
    /// Left out, because their keys have newer records.
    pub superseded: u64,
    /// In the dead-letter topic again, because their keys may have had newer records.
    pub undecided: u64,
    /// Left out, because neither the dead letter nor the input has the record.
    pub missing: u64,
}

impl RedriveRequest {
    /// The request for `task` after `previous`. It keeps how far the dead letters have been redriven.
    pub fn of_replay(task: ReplayTask, previous: Option<&Self>) -> Self {
        let Self { id, topic, topic_id, mut offsets, .. } = previous.cloned().unwrap_or_default();
        offsets.values_mut().for_each(|it| it.end = it.start);
        let replay = Some(task);
        Self { id: id + 1, topic, topic_id, offsets, is_pending: true, replay, ..Self::default() }
    }

    /// Whether a pipe that consumes topics must stop that meanwhile.
    pub fn is_exclusive(&self) -> bool {
        !matches!(self.replay, Some(ReplayTask::Inspect(_)))
    }

    /// Whether this may replace the `stored` request: as its result, or as the one after that.
    pub(crate) fn follows(&self, stored: Option<&Self>) -> bool {
        match stored {
            Some(stored) if stored.is_pending => !self.is_pending && self.id == stored.id,
            Some(stored) => self.is_pending && self.id > stored.id,
            None => self.is_pending,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_two_concurrent_requests_or_results_only_the_first_is_stored() {
        let state = |id, is_pending| RedriveRequest { id, is_pending, ..RedriveRequest::default() };
        let history = [state(1, true), state(1, false), state(2, true)];
        for (index, stored) in history.iter().enumerate() {
            let accepted = history.iter().position(|it| it.follows(Some(stored)));
            assert_eq!(accepted, Some(index + 1).filter(|it| *it < history.len()));
        }
        assert!(history[0].follows(None) && !history[1].follows(None));
    }
}
