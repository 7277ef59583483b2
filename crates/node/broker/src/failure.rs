//! Why a node cannot go on. Whoever finds out says so here, and the process ends by it.

use tokio::sync::watch;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Failure {
    reason: watch::Sender<Option<String>>,
}

impl Failure {
    /// The node cannot go on. Of several reasons the first counts.
    pub(crate) fn fail(&self, reason: String) {
        tracing::error!(reason, "the node cannot go on");
        self.reason.send_if_modified(|held| {
            let is_first = held.is_none();
            held.get_or_insert(reason);
            is_first
        });
    }

    /// Tells of it.
    pub(crate) fn watch(&self) -> watch::Receiver<Option<String>> {
        self.reason.subscribe()
    }
}
