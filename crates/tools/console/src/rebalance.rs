//! Tracks the rebalance started from this console. It continues after the page is closed, until it
//! finishes or is stopped. Partitions that are still moving then keep their original replicas.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use keld_cli::{CommandOutput, Stopper};
use serde_json::{Value, json};
use tokio::sync::watch;

/// The most recent rebalance.
#[derive(Debug)]
struct Rebalance {
    since_ms: i64,
    /// The user who started it; `None` without authentication.
    by: Option<String>,
    stopper: Stopper,
    is_stopped: bool,
    /// The result, once it has finished.
    outcome: Option<Value>,
    ended: watch::Receiver<bool>,
}

/// Allows one rebalance at a time and keeps its result.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rebalances(Arc<Mutex<Option<Rebalance>>>);

/// The handle with which the rebalance task reports its result.
#[derive(Debug)]
pub(crate) struct RebalanceHandle {
    rebalances: Rebalances,
    ended: watch::Sender<bool>,
}

impl Rebalances {
    fn run(&self) -> MutexGuard<'_, Option<Rebalance>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a new rebalance. Returns `None` while another is running.
    pub(crate) fn begin(
        &self,
        since_ms: i64,
        by: Option<String>,
        stopper: Stopper,
    ) -> Option<RebalanceHandle> {
        let mut run = self.run();
        if run.as_ref().is_some_and(|run| run.outcome.is_none()) {
            return None;
        }
        let (sender, ended) = watch::channel(false);
        *run = Some(Rebalance { since_ms, by, stopper, is_stopped: false, outcome: None, ended });
        Some(RebalanceHandle { rebalances: self.clone(), ended: sender })
    }

    /// Stops the running rebalance and waits for it to finish.
    pub(crate) async fn stop(&self, env: &keld_env::Env) {
        let ended = self.run().as_mut().filter(|run| run.outcome.is_none()).map(|run| {
            run.is_stopped = true;
            run.stopper.stop(env);
            run.ended.clone()
        });
        if let Some(mut ended) = ended {
            // A dropped sender means that the task has ended too.
            ended.wait_for(|ended| *ended).await.ok();
        }
    }

    /// The status of the most recent rebalance, or null if there was none.
    pub(crate) fn status(&self) -> Value {
        let run = self.run();
        let Some(run) = &*run else { return Value::Null };
        let mut status = json!({
            "running": run.outcome.is_none(), "since_ms": run.since_ms, "by": run.by,
            "stopped": run.is_stopped,
        });
        if let (Some(status), Some(Value::Object(outcome))) = (status.as_object_mut(), &run.outcome)
        {
            status.extend(outcome.clone());
        }
        status
    }
}

impl RebalanceHandle {
    pub(crate) fn end(self, answered: CommandOutput) {
        let CommandOutput { value, refused, .. } = answered;
        let refused = refused.map(|refused| refused.message);
        let number = |name: &str| value[name].as_u64().unwrap_or_default();
        let outcome = json!({
            "changed": number("changed"), "bytes": number("bytes"), "refused": refused,
        });
        if let Some(run) = &mut *self.rebalances.run() {
            run.outcome = Some(outcome);
        }
        self.ended.send_replace(true);
    }
}
