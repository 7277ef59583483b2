//! Lets self-balancing execute a drain, so that the drain gets its adaptive throttle.

use std::collections::BTreeSet;
use std::time::Duration;

use keld_balancer::{BalancerState, BalancerStatus};
use keld_client::Admin;
use keld_types::BrokerId;

use super::requests;
use crate::cluster::execute_reassignment::ExecutionReport;
use crate::progress_reporter::{Monitor, PhaseProgress};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// If self-balancing moves nothing for this long, the drain command moves the replicas itself. It
/// is long enough for the balancer's pause after a broker is marked as drained, plus its next
/// measurement.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Waits while self-balancing moves the replicas off the drained `brokers`, which hold `bytes`
/// bytes, and reports what it moved. Returns `None` at once unless self-balancing is in mode `on`
/// and those brokers are up.
///
/// The caller must plan again afterwards, because the balancer may have paused before the drain was
/// complete.
pub async fn await_drain(
    admin: &Admin,
    brokers: &BTreeSet<BrokerId>,
    bytes: u64,
    monitor: &mut dyn Monitor,
) -> Option<ExecutionReport> {
    let clock = &admin.client().env().clock;
    let first = requests::status(admin).await.ok().filter(|status| status.mode == "on")?;
    let live = admin.describe_cluster(false).await.ok()?.brokers;
    if !brokers.iter().all(|id| live.iter().any(|broker| broker.broker_id == id.get())) {
        return None;
    }
    let finished = |status: &BalancerStatus| status.finished_moves.values().sum::<u64>();
    let began = clock.monotonic();
    let (mut report, mut active_at) = (ExecutionReport::default(), began);
    monitor.start_phase();
    while clock.monotonic() < active_at + IDLE_TIMEOUT {
        clock.sleep_until(clock.monotonic() + POLL_INTERVAL).await;
        // The elected broker may be changing.
        let Ok(status) = requests::status(admin).await else { continue };
        let moved = finished(&status).saturating_sub(finished(&first));
        report.moved = report.moved.max(usize::try_from(moved).unwrap_or(usize::MAX));
        report.bytes = report.bytes.max(status.finished_bytes.saturating_sub(first.finished_bytes));
        let is_empty = |id: &BrokerId| {
            status.brokers.iter().any(|load| load.broker == id.get() && load.replicas == 0)
        };
        match status.state {
            BalancerState::Moving => active_at = clock.monotonic(),
            _ if status.mode != "on" || brokers.iter().all(is_empty) => break,
            _ => {}
        }
        let label = &format!("self-balancing: {}", status.message);
        monitor.progress(PhaseProgress {
            label,
            done: report.bytes.min(bytes),
            total: bytes,
            bytes: None,
        });
    }
    report.took = clock.monotonic() - began;
    Some(report)
}
