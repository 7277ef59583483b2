//! Maintains the broker's [`Lease`](keld_replication::Lease): detects process pauses and regains
//! the lease after one.
//!
//! Regaining it requires proof that the local metadata is current. A metadata fetch sent after the
//! pause returns the committed offset, and the publisher reports when the node has applied it. If
//! this node leads the quorum, it commits a no-op record instead, which proves that no other node
//! led meanwhile.

use crate::common::node_context::NodeContext;
use keld_controller::{Command, Reply};
use keld_env::Monotonic;
use keld_quorum::{ActiveController, QuorumHandle};
use keld_replication::Lease;
use std::sync::Arc;
use std::time::Duration;

/// How many times per broker session timeout the broker checks whether its process was paused.
const TICKS_PER_SESSION: u32 = 20;

/// The minimum interval between checks for a process pause. It matters only for very short broker
/// session timeouts.
const TICK_MIN: Duration = Duration::from_millis(10);

/// Maintains the broker's lease to lead partitions: detects process pauses, which void the lease,
/// and regains it afterwards.
#[derive(Debug)]
pub(crate) struct LeaseKeeper {
    node_context: Arc<NodeContext>,
    quorum: QuorumHandle,
    lease: Arc<Lease>,
}

impl LeaseKeeper {
    /// Creates a starting broker's lease to lead partitions, and the component that maintains it.
    pub(crate) fn new(node_context: Arc<NodeContext>, quorum: QuorumHandle) -> Self {
        let lease = Arc::new(Lease::new(node_context.session_timeout(), node_context.opened_at));
        Self { node_context, quorum, lease }
    }

    pub(crate) fn lease(&self) -> Arc<Lease> {
        Arc::clone(&self.lease)
    }

    /// Periodically checks for process pauses, which void the broker's lease to lead partitions,
    /// until the node stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let clock = Arc::clone(&self.node_context.env.clock);
        let tick = (self.node_context.session_timeout() / TICKS_PER_SESSION).max(TICK_MIN);
        // Loading the logs may have taken a long time.
        self.lease.begin(clock.monotonic());
        loop {
            let next = clock.monotonic() + tick;
            tokio::select! {
                biased;
                () = self.node_context.stopped() => return,
                () = clock.sleep_until(next) => {}
            }
            let now = clock.monotonic();
            note_pause(self.lease.ran(now));
            let leads_quorum =
                matches!(self.quorum.active_controller(), ActiveController::Local(_));
            if self.lease.is_lost() && leads_quorum {
                let confirming = Arc::clone(&self).confirm(now);
                self.node_context.env.spawn.spawn("lease", Box::pin(confirming));
            }
        }
    }

    /// Commits a no-op record to the metadata log, which proves that this node still leads the
    /// metadata quorum.
    async fn confirm(self: Arc<Self>, asked_at: Monotonic) {
        if let Reply::Done = self.quorum.submit(Command::NoOp).await {
            self.mark_caught_up(asked_at);
        }
    }

    /// Records that the controller answered a heartbeat sent at `sent_at`.
    pub(crate) fn heartbeat_acknowledged(&self, sent_at: Monotonic) {
        note_pause(self.lease.heard(sent_at, self.node_context.env.clock.monotonic()));
    }

    /// Records that this broker has applied all metadata that was committed at the time `as_of`,
    /// which can restore its lease to lead partitions.
    pub(crate) fn mark_caught_up(&self, as_of: Monotonic) {
        if self.lease.complete(as_of) {
            tracing::info!("metadata is current again; this broker resumes leading its partitions");
        }
    }
}

fn note_pause(pause: Option<Duration>) {
    if let Some(pause) = pause {
        tracing::warn!(
            ?pause,
            "this process was paused and its broker session may have expired; it leads no \
             partitions until its metadata is current"
        );
    }
}
