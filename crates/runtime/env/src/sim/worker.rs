//! Tracks whether the running code would be on a worker thread, where it must not wait for a disk.

use std::cell::Cell;

thread_local! {
    static TASK: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// Restores the previous task, also after a panic.
struct TaskScope(Option<&'static str>);

impl Drop for TaskScope {
    fn drop(&mut self) {
        TASK.set(self.0);
    }
}

/// Runs `work` inside a simulated task as if it were on a blocking thread.
pub fn off_worker<T>(work: impl FnOnce() -> T) -> T {
    let _scope = TaskScope(TASK.replace(None));
    work()
}

pub(super) fn on_worker<T>(task: &'static str, work: impl FnOnce() -> T) -> T {
    let _scope = TaskScope(TASK.replace(Some(task)));
    work()
}

/// The name of the task that is running on a worker, if one is.
pub(super) fn worker_task() -> Option<&'static str> {
    TASK.get()
}
