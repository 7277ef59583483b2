//! The causes of delay of a topic with `keld.durability=object`: the wait for the object store, and
//! producer batches that are too small for it.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};

use keld_diagnostics::{ClientProfile, FaultKind, Subject, TieringStatus};

use super::cause::Cause;
use super::live_sampling::Samples;
use crate::text_formatting::human_bytes;

/// A client is at the limit of five requests per connection if it has this many in flight on
/// average, in tenths. One with more has no such limit, or several connections.
const FULL_WINDOW_TENTHS: RangeInclusive<u64> = 40..=60;

/// The mean request sizes at which larger batches raise the rate. Below half of the default
/// `batch.size`, batches are not full, so the client has nothing more to send.
const SMALL_REQUEST_BYTES: Range<u64> = (8 << 10)..(512 << 10);

/// The disk is blamed beside the store only if a sync takes at least this part of a write's latency.
const SYNC_SHARE_DIVISOR: u64 = 3;

/// Whether a write has waited for the store.
pub(super) fn is_object_topic(samples: &Samples) -> bool {
    samples.profiles().any(|partition| partition.store > 0)
}

/// Whether syncs of `round_us` are too short to delay writes that wait for the store meanwhile.
pub(super) fn hides_sync(samples: &Samples, round_us: u64) -> bool {
    let is_short = |latency_ms: u64| round_us * SYNC_SHARE_DIVISOR < latency_ms * 1_000;
    is_object_topic(samples) && samples.produce_latency_ms().is_none_or(is_short)
}

/// The cause for a store that `percent` of the waits were for.
pub(super) fn store(samples: &Samples, percent: i64) -> Cause {
    let (latency, next) = match samples.produce_latency_ms() {
        Some(ms) => (
            format!("a write takes {ms} ms"),
            "about 300 ms is normal with `keld.durability=object`; a lower `keld.remote.round.ms` shortens it and costs more requests, and `keld.durability=fsync` does not wait for the store",
        ),
        None => (
            format!("no write completed in {} ms", samples.watched_ms),
            "`keld cluster health` shows the state of the store",
        ),
    };
    Cause {
        kind: "store",
        what: format!("producers wait for the object store in {percent} % of the waits: {latency}"),
        next: next.to_owned(),
        since_ms: None,
    }
}

/// Reports a store outage, and a leader that cannot recover from the store. For a topic, the samples
/// already show an outage.
pub(super) fn outages(statuses: &[TieringStatus], about: &Subject) -> Vec<Cause> {
    let cause = |what: String, since_ms| Cause {
        kind: "store",
        what,
        next: "`keld cluster health` gives the remedy".to_owned(),
        since_ms,
    };

    let rounds = statuses.iter().filter_map(|status| status.store.as_ref()?.rounds.as_ref());
    let since_ms = rounds.filter_map(|rounds| rounds.stalled_since_ms).min();
    let stall = since_ms.filter(|_| *about == Subject::Cluster).map(|ms| {
        cause("object topics refuse writes, because uploads are failing".to_owned(), Some(ms))
    });

    let replicas = statuses.iter().flat_map(|status| &status.partitions);
    let mut faults = replicas
        .filter(|it| !matches!(about, Subject::Topic(topic) if *topic != it.topic))
        .filter_map(|it| it.fault.as_ref());
    let waiting = faults.find(|fault| fault.kind == FaultKind::LeaderWaiting).map(|fault| {
        cause(format!("a new leader waits for the object store: {}", fault.message), None)
    });
    stall.into_iter().chain(waiting).collect()
}

/// Reports each client whose small requests limit its rate, once for all brokers.
pub(super) fn small_batches(samples: &Samples) -> Vec<Cause> {
    if !is_object_topic(samples) {
        return Vec::new();
    }

    let mut reported = BTreeSet::new();
    let cause = |profile: &ClientProfile| {
        let ClientProfile { client, requests, bytes, took_ms, .. } = profile;
        let request_bytes = bytes.checked_div(*requests)?;
        let in_flight_tenths = (took_ms * 10).checked_div(samples.watched_ms)?;
        let is_limited = FULL_WINDOW_TENTHS.contains(&in_flight_tenths)
            && SMALL_REQUEST_BYTES.contains(&request_bytes);
        (is_limited && reported.insert(client.clone())).then(|| Cause {
            kind: "batch-size",
            what: format!(
                "small batches limit client {client} to {}/s per broker: it has five requests of {} in flight, and each waits {} ms for the object store",
                human_bytes(bytes * 1_000 / samples.watched_ms),
                human_bytes(request_bytes),
                took_ms / requests
            ),
            next: "raise the producer's `batch.size` towards 1000000, and its `linger.ms` to 50".to_owned(),
            since_ms: None,
        })
    };
    let producers = samples.clients.iter().filter(|it| it.api == "Produce" && it.throttled_ms == 0);
    producers.filter_map(cause).collect()
}
