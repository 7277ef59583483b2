//! Replaces the pointers in a leader's Fetch response with the batches from their rounds
//! (`docs/design/object-topics.md`).
//!
//! A partition whose round cannot be read gets no records from that response, and the fetcher asks
//! for bytes for a while.

use crate::common::node_context::NodeContext;
use crate::common::topic_metrics::billed::RoundRequests;
use crate::data_plane::replicas::pointer_request::PointerRequest;
use bytes::Bytes;
use futures_util::future::join_all;
use keld_env::{BoxFuture, Monotonic};
use keld_record::BatchHeader;
use keld_replication::RoundPointer;
use keld_types::{Backoff, BrokerId, Offset, PartitionIndex, TopicId};
use keld_wire::messages::FetchResponse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

/// The most rounds that one response makes a fetcher download and hold.
const ROUNDS_MAX: usize = 8;

/// Producers wait for a download, so the leader's bytes are better than a slower one.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a fetcher asks for bytes after consecutive failed downloads.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// The object store, as followers use it.
pub(crate) trait RoundSource: Send + Sync + Debug {
    /// Reads a whole round.
    fn download(self: Arc<Self>, key: Arc<str>) -> BoxFuture<Download>;

    /// Counts a round that a follower could not use.
    fn note_failed_download(&self);
}

/// The result of [`RoundSource::download`].
#[derive(Clone, Debug)]
pub(crate) enum Download {
    Found(Bytes),
    Missing,
    Failed,
}

/// The downloads of one replica fetcher.
#[derive(Debug)]
pub(super) struct Downloads {
    source: Arc<dyn RoundSource>,
    /// The last round of the last response. The leader may have pointed only some partitions to it.
    recent: Option<(Arc<str>, Download)>,
    failures: u32,
    bytes_until: Monotonic,
    has_lost_round: bool,
}

impl Downloads {
    pub(super) fn new(source: Arc<dyn RoundSource>) -> Self {
        let bytes_until = Monotonic::ZERO;
        Self { source, recent: None, failures: 0, bytes_until, has_lost_round: false }
    }

    /// Chooses pointers or bytes for the next fetch from `leader`. Bytes from the same rack cost nothing.
    pub(super) fn request(
        &mut self,
        node_context: &NodeContext,
        leader: BrokerId,
    ) -> PointerRequest {
        let config = node_context.config();
        let image = node_context.image_now();
        let leader_rack = image.broker(leader).and_then(|broker| broker.rack.as_deref());
        let is_near = leader_rack.is_some() && leader_rack == config.rack.as_deref();

        if std::mem::take(&mut self.has_lost_round) {
            PointerRequest::RoundLost
        } else if is_near || node_context.env.clock.monotonic() < self.bytes_until {
            PointerRequest::Bytes
        } else {
            PointerRequest::Pointers
        }
    }

    /// `fetch_offset` gives the offset for which a partition was asked.
    pub(super) async fn resolve(
        &mut self,
        node_context: &NodeContext,
        response: &mut FetchResponse,
        fetch_offset: impl Fn(&(TopicId, PartitionIndex)) -> Option<Offset>,
    ) {
        let mut pointed = Vec::new();
        for topic in &mut response.responses {
            for data in &mut topic.partitions {
                let field = data.records.as_ref().and_then(|records| records.to_bytes());
                if let Some(pointers) = field.and_then(|field| RoundPointer::decode(&field)) {
                    pointed.push((TopicId::new(topic.topic_id), data, pointers));
                }
            }
        }

        let pointers = pointed.iter().flat_map(|(topic, _, all)| all.iter().map(|it| (*topic, it)));
        let rounds = self.download(node_context, pointers.collect()).await;

        let mut has_failed = false;
        for (topic, data, pointers) in pointed {
            let mut parts = Vec::new();
            for pointer in &pointers {
                // A round beyond the limit is pointed to again.
                let Some(round) = rounds.get(&pointer.key) else { break };
                let Some(batches) = batches_of(pointer, round) else {
                    has_failed = true;
                    self.has_lost_round |= !matches!(round, Download::Failed);
                    break;
                };
                parts.push(batches);
            }
            let from = fetch_offset(&(topic, PartitionIndex::new(data.partition_index)));
            data.records = Some(join_from(parts, from.unwrap_or(Offset::ZERO)).into());
        }

        if has_failed {
            self.source.note_failed_download();
            let now = node_context.env.clock.monotonic();
            self.bytes_until = now + BACKOFF.delay_after(self.failures);
            self.failures = self.failures.saturating_add(1);
        } else if !rounds.is_empty() {
            self.failures = 0;
        }
        self.recent = rounds.into_iter().next_back().filter(|_| !has_failed);
    }

    /// Downloads the oldest rounds of `pointers`, each once.
    async fn download(
        &mut self,
        node_context: &NodeContext,
        pointers: Vec<(TopicId, &RoundPointer)>,
    ) -> BTreeMap<Arc<str>, Download> {
        // A process's keys sort by round number.
        let keys: BTreeSet<&Arc<str>> = pointers.iter().map(|(_, it)| &it.key).collect();
        let recent = self.recent.take();
        let clock = &node_context.env.clock;
        let deadline = clock.monotonic() + DOWNLOAD_TIMEOUT;

        let (source, recent, pointers) = (&self.source, &recent, &pointers);
        let download = |key: Arc<str>| async move {
            if let Some((_, round)) = recent.as_ref().filter(|(known, _)| *known == key) {
                return (key, round.clone());
            }
            let round = tokio::select! {
                biased;
                round = Arc::clone(source).download(Arc::clone(&key)) => round,
                () = clock.sleep_until(deadline) => Download::Failed,
            };

            let within = pointers.iter().filter(|(_, it)| it.key == key);
            let bytes: Vec<_> = within.map(|(topic, it)| (*topic, u64::from(it.length))).collect();
            node_context.traffic.attribute_round(RoundRequests { puts: 0, gets: 1 }, &bytes);
            (key, round)
        };
        let downloads: Vec<_> = keys.into_iter().take(ROUNDS_MAX).cloned().map(download).collect();
        join_all(downloads).await.into_iter().collect()
    }
}

fn batches_of(pointer: &RoundPointer, round: &Download) -> Option<Bytes> {
    match round {
        Download::Found(round) => pointer.batches(round),
        Download::Missing | Download::Failed => None,
    }
}

/// Joins consecutive batches, without those that end at or before `offset`.
fn join_from(mut parts: Vec<Bytes>, offset: Offset) -> Bytes {
    let mut batches = match parts.len() {
        1 => parts.remove(0),
        _ => parts.concat().into(),
    };
    while let Ok(header) = BatchHeader::parse_stored(&batches)
        && header.next_offset() <= offset
        && header.size() <= batches.len()
    {
        batches = batches.slice(header.size()..);
    }
    batches
}
