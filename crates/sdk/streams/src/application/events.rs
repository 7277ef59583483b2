//! The events that an application reports to its listener.

use keld_types::TopicPartition;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

/// A change in an application instance, for
/// [`SettingsBuilder::on_event`](crate::SettingsBuilder::on_event).
///
/// A task is a subtopology, numbered from 1 as in
/// [`Topology::describe`](crate::Topology::describe), and a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Event {
    /// A thread's active tasks have changed. It has none while it restarts after an error.
    TasksAssigned {
        /// The index of the thread.
        thread: usize,
        /// All of its tasks.
        tasks: Vec<(usize, i32)>,
    },
    /// A task is restoring its stores. Repeated after each fetch.
    Restoring {
        /// The task.
        task: (usize, i32),
        /// The most changelog records that it still has to read.
        remaining: i64,
    },
    /// A task has restored its stores, and processes records and queries.
    Running {
        /// The task.
        task: (usize, i32),
    },
    /// An input of a table or join has a key that Java's default partitioner would put elsewhere.
    UnexpectedPartitioner {
        /// The partition in which the key was found.
        partition: TopicPartition,
    },
}

type Listen = dyn Fn(&Event) + Send + Sync;

/// An application's listener, if it has one. The wrapper keeps `Settings` unwind safe.
#[derive(Clone, Default)]
pub(super) struct Listener(Option<Arc<AssertUnwindSafe<Box<Listen>>>>);

impl Listener {
    pub(super) fn new(listen: Box<Listen>) -> Self {
        Self(Some(Arc::new(AssertUnwindSafe(listen))))
    }

    pub(super) fn notify(&self, event: &Event) {
        if let Some(listen) = &self.0 {
            (listen.0)(event);
        }
    }
}

impl fmt::Debug for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Listener").finish_non_exhaustive()
    }
}
