//! Fetches while earlier records are still being synced, and reports each finished sync on a second
//! connection (`docs/design/disk-waits.md`).
//!
//! Invariants: a request lists every partition of its session whose offset is not durable, and only
//! to a leader that has confirmed the probe of that session. A request without such a list is sent
//! only after the last report has ended.

use crate::common::node_context::NodeContext;
use crate::data_plane::replicas::fetchers::request::{self, FetchLimits};
use crate::data_plane::replicas::fetchers::session::SessionUpdate;
use crate::data_plane::replicas::fetchers::shared::{Key, key_of};
use crate::data_plane::replicas::sync_status::SyncStatus;
use keld_env::{Address, Monotonic};
use keld_replication::{FollowerPosition, Partition};
use keld_transport::Peer;
use keld_types::BrokerId;
use keld_wire::Records;
use keld_wire::messages::{FetchRequest, FetchResponse};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// Together, these limit the unsynced records of a fetcher whose disk hangs to about 8 MiB.
const RESPONSE_BYTES_MAX: usize = 32 << 10;
const UNREPORTED_MAX: usize = 256;
/// Producers wait for a lost report for this long.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the fetcher waits for its syncs after a failed report.
const FAILURE_BACKOFF: Duration = Duration::from_secs(30);
/// The session epoch of a Fetch request that uses no session.
const SESSIONLESS_EPOCH: i32 = -1;

#[derive(Default)]
pub(super) struct FetchAhead {
    /// Whether the leader confirmed the probe of the current session.
    is_supported: bool,
    /// Whether the last response lets the next request fetch ahead.
    is_allowed: bool,
    pub(super) suspended_until: Monotonic,
    /// The partitions whose offsets in the current request are not durable.
    pub(super) unsynced: BTreeSet<Key>,
    /// The positions that were sent before they were durable, oldest first.
    pub(super) unreported: VecDeque<(Arc<Partition>, FollowerPosition)>,
    report_peer: Option<Peer>,
    /// Receives whether the report in flight succeeded.
    report: Option<oneshot::Receiver<bool>>,
}

impl FetchAhead {
    /// Whether the last response lets one request fetch ahead, within the limit of unreported ones.
    pub(super) fn take_permission(&mut self) -> bool {
        std::mem::take(&mut self.is_allowed) && self.unreported.len() < UNREPORTED_MAX
    }

    pub(super) fn is_active(&self) -> bool {
        !self.unsynced.is_empty()
    }

    pub(super) fn sync_status(&self, is_new_session: bool) -> SyncStatus {
        if self.is_active() {
            SyncStatus::Unsynced(self.unsynced.clone())
        } else if is_new_session {
            SyncStatus::Probe
        } else {
            SyncStatus::Synced
        }
    }

    pub(super) fn note_response(&mut self, response: &FetchResponse, is_new_session: bool) {
        if is_new_session {
            let status = SyncStatus::read(&response.unknown_tagged_fields);
            self.is_supported = status == Some(SyncStatus::Probe);
        }

        let mut bytes = 0;
        let mut only_appends = response.error_code.is_none();
        for data in response.responses.iter().flat_map(|topic| &topic.partitions) {
            bytes += data.records.as_ref().map_or(0, Records::length);
            only_appends &= data.error_code.is_none() && data.diverging_epoch.epoch < 0;
        }
        self.is_allowed = self.is_supported && only_appends && bytes <= RESPONSE_BYTES_MAX;
    }

    /// Makes the next request wait for the syncs.
    pub(super) fn forbid(&mut self) {
        self.is_allowed = false;
    }

    /// Leaves the reporting to the next fetch. Its offsets may be lower than those of the report in
    /// flight, so that report must end first.
    pub(super) async fn stop(&mut self, node_context: &NodeContext) {
        self.unsynced.clear();
        self.unreported.clear();
        self.finish_report(node_context).await;
    }

    /// Reports positions as they become durable, and completes only if a report fails. Dropping the
    /// future loses nothing.
    pub(super) async fn report_syncs(
        &mut self,
        node_context: &NodeContext,
        leader: (BrokerId, &Address),
        limits: &FetchLimits,
    ) {
        while self.finish_report(node_context).await {
            let Some((oldest, position)) = self.unreported.front() else {
                return std::future::pending().await;
            };
            oldest.durable(position.fetch_offset, position.leader_epoch).await.ok();

            let mut synced = BTreeMap::new();
            self.unreported.retain(|(partition, position)| {
                let has_synced = partition.has_synced(position);
                if has_synced {
                    synced.insert(key_of(partition), *position);
                }
                !has_synced
            });
            if synced.is_empty() {
                // The log has failed, is damaged or has a new leader epoch.
                self.unreported.pop_front();
            } else {
                self.start_report(node_context, leader, limits, synced);
            }
        }
    }

    fn start_report(
        &mut self,
        node_context: &NodeContext,
        (leader, address): (BrokerId, &Address),
        limits: &FetchLimits,
        synced: BTreeMap<Key, FollowerPosition>,
    ) {
        let known = self.report_peer.take().filter(|peer| peer.address() == address);
        let peer =
            known.unwrap_or_else(|| node_context.broker_peer(leader, address.clone(), "syncs"));
        self.report_peer = Some(peer.clone());

        let limits = FetchLimits { max_wait_ms: 0, min_bytes: 0, max_bytes: 0, ..limits.clone() };
        let update = SessionUpdate {
            session_id: 0,
            epoch: SESSIONLESS_EPOCH,
            named: synced.into_iter().collect(),
            forgotten: Vec::new(),
        };
        let build = move |version: i16| -> FetchRequest {
            let mut report = request::fetch(&limits, &update, version);
            SyncStatus::Report.write(&mut report.unknown_tagged_fields);
            report
        };

        // The fetches get and handle the same errors of single partitions.
        let (sender, receiver) = oneshot::channel();
        let call = async move {
            let response = peer.call_with(REPORT_TIMEOUT, build).await;
            sender.send(response.is_ok_and(|response| response.error_code.is_none())).ok();
        };
        node_context.env.spawn.spawn("sync report", Box::pin(call));
        self.report = Some(receiver);
    }

    /// Waits for the report in flight, if there is one. Returns `false` if it failed.
    async fn finish_report(&mut self, node_context: &NodeContext) -> bool {
        let Some(report) = &mut self.report else { return true };
        let has_succeeded = report.await.unwrap_or(false);
        self.report = None;

        if !has_succeeded && let Some(peer) = self.report_peer.take() {
            tracing::debug!(leader = %peer.address(), "sync report failed");
            peer.disconnect();
            self.suspended_until = node_context.env.clock.monotonic() + FAILURE_BACKOFF;
        }
        has_succeeded
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_leader_that_confirms_the_sessions_probe_allows_fetching_ahead() {
        let plain = FetchResponse::default();
        let mut confirming = FetchResponse::default();
        SyncStatus::Probe.write(&mut confirming.unknown_tagged_fields);
        let mut ahead = FetchAhead::default();

        for (first, is_allowed) in [(&plain, false), (&confirming, true), (&plain, false)] {
            ahead.note_response(first, true);
            ahead.note_response(&plain, false);
            assert_eq!(ahead.is_allowed, is_allowed);
        }
    }
}
