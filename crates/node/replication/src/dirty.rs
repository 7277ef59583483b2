//! The list of partitions that may have changed since their last background maintenance.
//!
//! Locking a partition for modification adds it to the list, at most once until maintenance clears
//! its flag ([`Partition::keep`](crate::Partition::keep)). No change can therefore be missed, and
//! maintenance skips idle partitions. The list's own lock is held only for that one push.

use keld_types::TopicIdPartition;
use std::sync::{Arc, Mutex, PoisonError};

/// A node's list of partitions that need background maintenance.
#[derive(Debug, Default)]
pub struct DirtyPartitions {
    /// Each partition appears at most once, which bounds the list.
    partitions: Mutex<Vec<TopicIdPartition>>,
}

/// A partition's dirty flag and the list that it reports to.
#[derive(Debug, Default)]
pub(crate) struct DirtyFlag {
    list: Option<Arc<DirtyPartitions>>,
    /// Whether the partition is already listed, or has no list to report to.
    is_listed: bool,
}

impl DirtyPartitions {
    /// Takes all listed partitions.
    pub fn take(&self) -> Vec<TopicIdPartition> {
        std::mem::take(&mut self.partitions.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Whether no partition is listed.
    pub fn is_empty(&self) -> bool {
        self.partitions.lock().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    fn push(&self, partition: TopicIdPartition) {
        self.partitions.lock().unwrap_or_else(PoisonError::into_inner).push(partition);
    }
}

impl DirtyFlag {
    /// Creates a cleared flag that reports to `list`.
    pub(crate) const fn on(list: Arc<DirtyPartitions>) -> Self {
        Self { list: Some(list), is_listed: false }
    }

    /// Clears the flag after maintenance.
    pub(crate) const fn clear(&mut self) {
        self.is_listed = false;
    }

    /// Sets the flag, adding the partition to the list if the flag was clear.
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
