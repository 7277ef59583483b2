//! Keeps the broker's [`Lease`](keld_replication::Lease): takes note that the process runs, and gets
//! it back after a pause.
//!
//! The evidence that the metadata here is complete again comes by the quorum: the answer to a fetch
//! of the metadata log that was sent after the pause says how far the log is committed, and the
//! publisher tells when the node is that far (`crate::quorum`). Where this node leads the quorum it
//! has a record of its own committed instead: no other can have led meanwhile then.

use crate::facts::Facts;
use keld_controller::{Command, Reply};
use keld_env::Monotonic;
use keld_quorum::{ActiveController, QuorumHandle};
use keld_replication::Lease;
use std::sync::Arc;
use std::time::Duration;

/// How often a session the task takes note that it runs.
const TICKS_A_SESSION: u32 = 20;

/// Of sessions that are shorter than they should be.
const TICK_MIN: Duration = Duration::from_millis(10);

/// Keeps the lease.
#[derive(Debug)]
pub(crate) struct LeaseKeeper {
    facts: Arc<Facts>,
    quorum: QuorumHandle,
    lease: Arc<Lease>,
}

impl LeaseKeeper {
    /// The lease of a broker that begins now.
    pub(crate) fn new(facts: Arc<Facts>, quorum: QuorumHandle) -> Self {
        let lease = Arc::new(Lease::new(session(&facts), facts.opened_at));
        Self { facts, quorum, lease }
    }

    /// For those who ask whether it holds.
    pub(crate) fn lease(&self) -> Arc<Lease> {
        Arc::clone(&self.lease)
    }

    /// Runs until the node stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let clock = Arc::clone(&self.facts.env.clock);
        let tick = (session(&self.facts) / TICKS_A_SESSION).max(TICK_MIN);
        // To read the logs may have taken long.
        self.lease.begin(clock.monotonic());
        loop {
            let next = clock.monotonic() + tick;
            tokio::select! {
                biased;
                () = self.facts.stopped() => return,
                () = clock.sleep_until(next) => {}
            }
            let now = clock.monotonic();
            note_pause(self.lease.ran(now));
            let leads_quorum =
                matches!(self.quorum.active_controller(), ActiveController::Local(_));
            if self.lease.is_lost() && leads_quorum {
                let confirming = Arc::clone(&self).confirm(now);
                self.facts.env.spawn.spawn("lease", Box::pin(confirming));
            }
        }
    }

    /// Has a record committed that says nothing: whoever can do that leads the quorum still.
    async fn confirm(self: Arc<Self>, asked_at: Monotonic) {
        if let Reply::Done = self.quorum.submit(Command::NoOp).await {
            self.is_complete(asked_at);
        }
    }

    /// A heartbeat that was sent then was answered.
    pub(crate) fn was_heard(&self, sent_at: Monotonic) {
        note_pause(self.lease.heard(sent_at, self.facts.env.clock.monotonic()));
    }

    /// The image, and with it every partition, has all that was committed then.
    pub(crate) fn is_complete(&self, as_of: Monotonic) {
        if self.lease.complete(as_of) {
            tracing::info!("the metadata is complete again: this broker serves what it leads");
        }
    }
}

fn session(facts: &Facts) -> Duration {
    let session_ms = facts.config().replication.broker_session_timeout_ms;
    Duration::from_millis(u64::try_from(session_ms).unwrap_or(0).max(1))
}

fn note_pause(pause: Option<Duration>) {
    if let Some(pause) = pause {
        tracing::warn!(
            ?pause,
            "this process stood still and its session may have ended: it leads nothing until its \
             metadata is complete"
        );
    }
}
