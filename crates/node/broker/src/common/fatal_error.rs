//! Fatal errors. Any component can report one, which shuts the process down.

use tokio::sync::watch;

/// The node's first fatal error, if any.
#[derive(Debug, Default)]
pub(crate) struct Failure {
    reason: watch::Sender<Option<String>>,
}

impl Failure {
    /// Reports a fatal error. Only the first reason is kept.
    pub(crate) fn fail(&self, reason: String) {
        tracing::error!(reason, "fatal error; the node is stopping");
        self.reason.send_if_modified(|held| {
            let is_first = held.is_none();
            held.get_or_insert(reason);
            is_first
        });
    }

    /// Returns a receiver that holds the reason for the node's first fatal error once one occurs.
    pub(crate) fn watch(&self) -> watch::Receiver<Option<String>> {
        self.reason.subscribe()
    }
}
