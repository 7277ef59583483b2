//! Which partitions something may have happened to since the node last looked at them.
//!
//! Whoever takes a partition's mutex to do more than look puts it on the list, once until the node
//! has looked ([`Partition::keep`](crate::Partition::keep)): nobody can change a log and forget to say
//! so, and the node need not go over partitions that nothing happens to.
//! The list's own lock is held for one push, once a look of the node.

use keld_types::TopicIdPartition;
use std::sync::{Arc, Mutex, PoisonError};

/// The partitions of a node that are to be looked at.
#[derive(Debug, Default)]
pub struct Touched {
    /// Each at most once: as many as the node has partitions.
    partitions: Mutex<Vec<TopicIdPartition>>,
}

/// A partition's own part in it.
#[derive(Debug, Default)]
pub(crate) struct Mark {
    list: Option<Arc<Touched>>,
    /// It is on the list, or nobody wants to know.
    is_listed: bool,
}

impl Touched {
    /// Takes the list.
    pub fn take(&self) -> Vec<TopicIdPartition> {
        std::mem::take(&mut self.partitions.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.partitions.lock().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    fn push(&self, partition: TopicIdPartition) {
        self.partitions.lock().unwrap_or_else(PoisonError::into_inner).push(partition);
    }
}

impl Mark {
    /// The mark of a partition that is not on the list yet.
    pub(crate) const fn on(list: Arc<Touched>) -> Self {
        Self { list: Some(list), is_listed: false }
    }

    /// The node has looked.
    pub(crate) const fn clear(&mut self) {
        self.is_listed = false;
    }

    /// Something may happen to the partition now.
    pub(crate) fn set(&mut self, partition: impl FnOnce() -> TopicIdPartition) {
        if !std::mem::replace(&mut self.is_listed, true)
            && let Some(list) = &self.list
        {
            list.push(partition());
        }
    }
}

#[cfg(test)]
mod tests;
