//! The assignors of consumer groups (KIP-848) and share groups (KIP-932): who is to read which
//! partitions.
//!
//! An assignor is a function of what the members read and what they had: every node comes to the same.

mod range;
mod simple;
#[cfg(test)]
mod tests;
mod uniform;

pub(crate) use simple::assign_shared;

use crate::now::Now;
use keld_types::{PartitionIndex, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Members of a group that waits the whole of its interval between two assignments.
const LARGE: i64 = 1_000;

/// Whether a group may be assigned to again, `members` of which had something to expect of the
/// assignment before. The interval is there for what an assignment costs, which grows with the
/// members: two that begin one after the other need not wait for it.
pub(crate) fn is_due_again(now: Now, made_at_ms: i64, interval_ms: i32, members: usize) -> bool {
    let members = i64::try_from(members).unwrap_or(LARGE).min(LARGE);
    let passed_ms = now.wall_ms.saturating_sub(made_at_ms);
    // Another node's clock may have been ahead.
    passed_ms < 0 || passed_ms >= i64::from(interval_ms) * members / LARGE
}

/// Partitions by topic; no topic without one.
pub(crate) type Assignment = BTreeMap<TopicId, BTreeSet<PartitionIndex>>;

/// An assignor that the members of a group can ask for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Assignor {
    /// Spreads all partitions evenly, and moves as few as that allows.
    Uniform,
    /// Gives each member a range of every topic, the same range in topics of the same size.
    Range,
}

impl Assignor {
    /// The assignor of a name.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Uniform, Self::Range].into_iter().find(|assignor| assignor.name() == name)
    }

    /// The name that members ask for.
    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// What each reader is to have, in their order. `sizes` has every topic that somebody reads, with
    /// the number of its partitions.
    pub(crate) fn assign(
        self,
        readers: &[Reader<'_>],
        sizes: &BTreeMap<TopicId, i32>,
    ) -> Vec<Assignment> {
        match self {
            Self::Uniform => uniform::assign(readers, sizes),
            Self::Range => range::assign(readers, sizes),
        }
    }
}

/// A member as an assignor sees it.
#[derive(Debug)]
pub(crate) struct Reader<'a> {
    /// What it reads.
    pub(crate) topics: Arc<BTreeSet<TopicId>>,
    /// What it was to have until now.
    pub(crate) before: &'a Assignment,
}
