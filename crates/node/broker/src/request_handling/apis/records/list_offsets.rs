//! ListOffsets: the offset at the start, the end, the largest timestamp or a time, in both tiers.

use super::RecordsApi;
use super::pending_syncs::await_syncs;
use crate::common::error_codes::{error_code, missing_partition_code};
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use crate::tiering::reader::{OffsetLookup, TieredQuery};
use futures_util::future::join_all;
use keld_log::{CacheMiss, LogError};
use keld_replication::{
    Blocking, Committed, ListOffsetsResult, OffsetQuery, Partition, PartitionError, ReadFrom,
    ServedBy, Waiter,
};
use keld_types::{ErrorCode, IsolationLevel, LeaderEpoch, PartitionIndex};
use keld_wire::messages::list_offsets_request::ListOffsetsPartition;
use keld_wire::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use keld_wire::messages::{ListOffsetsRequest, ListOffsetsResponse};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The special replica id that marks a ListOffsets request as coming from a consumer.
const CONSUMER: i32 = -1;
/// The special replica id of debugging tools in ListOffsets. Followers answer such requests too,
/// not only the leader.
const DEBUGGING: i32 = -2;
/// The maximum number of non-blocking retries for an offset lookup that misses the page cache.
/// Before each retry, another thread loads the missing data. After the last one, the lookup reads
/// with a blocking call.
const WARM_TRIES_MAX: usize = 64;

/// The kind of offset that the timestamp field of a ListOffsets request asks for.
#[derive(Clone, Copy)]
enum OffsetSpec {
    Log(OffsetQuery),
    /// The first offset on the local disk, which ListOffsets requests with the special timestamp
    /// −4.
    LocalStart,
    /// An offset that only a tiered partition has: the highest offset in remote storage (timestamp
    /// −5), or the first offset that is not uploaded yet (timestamp −6).
    Tiered(TieredQuery),
}

/// How long ListOffsets waits for a new leader to learn its high watermark, which takes one
/// follower fetch. It waits because some clients do not retry. The limit is below every client's
/// request timeout.
const HIGH_WATERMARK_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) fn handle(
    api: &Arc<RecordsApi>,
    context: &RequestContext,
    request: ListOffsetsRequest,
) -> Reply {
    let version = context.version;
    let syncs = pending_syncs(api, &request);
    if !syncs.is_empty() {
        let api = Arc::clone(api);
        return Reply::later(async move {
            await_syncs(api.node_context.env.clock.as_ref(), syncs).await;
            let first = LookUp::of(&api, version, &request, Blocking::Refused);
            wait_for_high_watermarks(&api, version, &request, first).await
        });
    }
    let first = LookUp::of(api, version, &request, Blocking::Refused);
    match first {
        Ok(found) if found.behind.is_empty() && found.remote.is_empty() => found.response.into(),
        first => {
            let api = Arc::clone(api);
            Reply::later(
                async move { wait_for_high_watermarks(&api, version, &request, first).await },
            )
        }
    }
}

/// The pending disk syncs that a consumer's ListOffsets request must wait for, so that its result
/// covers records acknowledged with `acks=1`.
fn pending_syncs(api: &RecordsApi, request: &ListOffsetsRequest) -> Vec<Committed> {
    let topics = request.topics.iter().filter(|_| request.replica_id == CONSUMER);
    let partitions = topics.flat_map(|topic| {
        // Only the latest offset (-1), the largest timestamp (-3) and times depend on the end.
        let asked = topic.partitions.iter().filter(|it| matches!(it.timestamp, -1 | -3 | 0..));
        asked.filter_map(|it| {
            api.partitions.partition(&topic.name, PartitionIndex::new(it.partition_index))
        })
    });
    partitions.filter_map(|partition| partition.pending_sync()).collect()
}

/// Delays a ListOffsets response until each new leader knows its high watermark, so that every
/// partition has a result, or until `HIGH_WATERMARK_TIMEOUT` has passed.
async fn wait_for_high_watermarks(
    api: &RecordsApi,
    version: i16,
    request: &ListOffsetsRequest,
    mut found: Result<LookUpResult, CacheMiss>,
) -> ListOffsetsResponse {
    let clock = &api.node_context.env.clock;
    let mut timer = clock.sleep_until(clock.monotonic() + HIGH_WATERMARK_TIMEOUT);
    loop {
        let LookUpResult { mut response, mut behind, remote } =
            warmed(api, version, request, found).await;
        for (lookup, answer) in remote.iter().zip(answer_remote(api, request, &remote).await) {
            let answer =
                answer.map_err(|code| client_code(code, version, &lookup.partition, &mut behind));
            let topic = response.topics.get_mut(lookup.place.0);
            if let Some(slot) = topic.and_then(|topic| topic.partitions.get_mut(lookup.place.1)) {
                *slot = response_of(slot.partition_index, version, answer);
            }
        }
        if behind.is_empty() {
            return response;
        }
        let waiter = Waiter::new(1);
        // If a partition has caught up meanwhile, retry immediately.
        if behind.iter().all(|partition| partition.watch_catching_up(&waiter)) {
            tokio::select! {
                biased;
                () = &*waiter => {}
                () = &mut timer => return response,
            }
        }
        found = LookUp::of(api, version, request, Blocking::Refused);
    }
}

/// Answers the ListOffsets `lookups` that need remote storage, concurrently.
async fn answer_remote(
    api: &RecordsApi,
    request: &ListOffsetsRequest,
    lookups: &[RemoteLookup],
) -> Vec<Result<ListOffsetsResult, ErrorCode>> {
    let answers = lookups.iter().map(|it| async move {
        let reader = api.remote.as_ref().ok_or(ErrorCode::KAFKA_STORAGE_ERROR)?;
        // From version 10 on, the client may set the timeout (KIP-1075).
        let own = u64::try_from(request.timeout_ms).ok().filter(|ms| *ms > 0);
        let timeout = own.map_or_else(|| reader.list_offsets_timeout(), Duration::from_millis);
        let RemoteLookup { ref partition, served_by, from, current_leader_epoch, query, .. } = *it;
        let lookup = OffsetLookup { partition, served_by, from, current_leader_epoch };
        reader.query_offset(lookup, query, timeout).await.map_err(|error| {
            let partition = partition.topic_partition();
            tracing::debug!(%partition, %error, "cannot look up the offset in remote storage");
            error.error_code()
        })
    });
    join_all(answers).await
}

/// The code that a client of `version` gets for `code`. Adds the partition to `behind` if its new
/// leader does not know its high watermark yet.
fn client_code(
    code: ErrorCode,
    version: i16,
    partition: &Arc<Partition>,
    behind: &mut Vec<Arc<Partition>>,
) -> ErrorCode {
    if code != ErrorCode::OFFSET_NOT_AVAILABLE {
        return code;
    }
    behind.push(Arc::clone(partition));
    if version < 5 { ErrorCode::LEADER_NOT_AVAILABLE } else { code }
}

/// Loads the file ranges that a ListOffsets lookup missed in the page cache, on another thread, and
/// then retries the lookup.
async fn warmed(
    api: &RecordsApi,
    version: i16,
    request: &ListOffsetsRequest,
    mut found: Result<LookUpResult, CacheMiss>,
) -> LookUpResult {
    for _ in 0..WARM_TRIES_MAX {
        let spot = match found {
            Ok(found) => return found,
            Err(spot) => spot,
        };
        // The retry reports any I/O error.
        api.cold_reads.warm(spot.file, spot.position, spot.length).await.ok();
        found = LookUp::of(api, version, request, Blocking::Refused);
    }
    // Under memory pressure, pages can be evicted before the retry reads them.
    LookUp::of(api, version, request, Blocking::Allowed).unwrap_or_default()
}

/// The result of one attempt to look up all offsets of a ListOffsets request.
#[derive(Default)]
struct LookUpResult {
    response: ListOffsetsResponse,
    /// Partitions whose new leader does not know its high watermark yet.
    behind: Vec<Arc<Partition>>,
    /// The ListOffsets queries that need remote storage. Their results are still missing from
    /// `response`.
    remote: Vec<RemoteLookup>,
}

/// A ListOffsets query for one partition that must be answered from remote storage.
struct RemoteLookup {
    /// The indexes of the topic and the partition in the response.
    place: (usize, usize),
    partition: Arc<Partition>,
    served_by: ServedBy,
    from: ReadFrom,
    current_leader_epoch: Option<LeaderEpoch>,
    query: TieredQuery,
}

/// The state of one attempt to look up all offsets of a ListOffsets request.
struct LookUp<'a> {
    api: &'a RecordsApi,
    version: i16,
    from: ReadFrom,
    served_by: ServedBy,
    waiting: Blocking,
    behind: Vec<Arc<Partition>>,
    remote: Vec<RemoteLookup>,
}

impl<'a> LookUp<'a> {
    /// Looks up the offset of every partition in a ListOffsets request. The error is a file range
    /// that missed the page cache and must be read from disk first.
    fn of(
        api: &'a RecordsApi,
        version: i16,
        request: &ListOffsetsRequest,
        waiting: Blocking,
    ) -> Result<LookUpResult, CacheMiss> {
        let known = IsolationLevel::from_i8(request.isolation_level);
        let from = if request.replica_id == CONSUMER {
            ReadFrom::Consumer(known.unwrap_or_default())
        } else {
            ReadFrom::Replica
        };
        let served_by = match request.replica_id {
            DEBUGGING => ServedBy::AnyReplica,
            _ => ServedBy::Leader,
        };
        let mut look_up =
            Self { api, version, from, served_by, waiting, behind: Vec::new(), remote: Vec::new() };
        let mut times_named: BTreeMap<(&str, i32), usize> = BTreeMap::new();
        for topic in &request.topics {
            for partition in &topic.partitions {
                *times_named.entry((&topic.name, partition.partition_index)).or_default() += 1;
            }
        }
        let mut topics = Vec::with_capacity(request.topics.len());
        for topic in &request.topics {
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for asked in &topic.partitions {
                let index = asked.partition_index;
                let is_duplicate = times_named.get(&(&*topic.name, index)).is_some_and(|n| *n > 1);
                let answer = if known.is_none() {
                    // Kafka also fails on an unknown isolation level.
                    Err(ErrorCode::UNKNOWN_SERVER_ERROR)
                } else if is_duplicate {
                    Err(ErrorCode::INVALID_REQUEST)
                } else {
                    look_up.answer(&topic.name, asked, (topics.len(), partitions.len()))?
                };
                partitions.push(response_of(index, version, answer));
            }
            topics.push(ListOffsetsTopicResponse {
                name: topic.name.clone(),
                partitions,
                ..ListOffsetsTopicResponse::default()
            });
        }
        let response = ListOffsetsResponse { topics, ..ListOffsetsResponse::default() };
        Ok(LookUpResult { response, behind: look_up.behind, remote: look_up.remote })
    }

    fn answer(
        &mut self,
        topic: &str,
        asked: &ListOffsetsPartition,
        place: (usize, usize),
    ) -> Result<Result<ListOffsetsResult, ErrorCode>, CacheMiss> {
        let Self { api, version, from, served_by, waiting, .. } = *self;
        let Some(query) = query_of(asked.timestamp, version) else {
            return Ok(Err(ErrorCode::UNSUPPORTED_VERSION));
        };
        let index = PartitionIndex::new(asked.partition_index);
        let Some(partition) = api.partitions.partition(topic, index) else {
            return Ok(Err(missing_partition_code(&api.node_context.image_now(), topic, index)));
        };
        let epoch = Some(asked.current_leader_epoch).filter(|epoch| *epoch != -1);
        let epoch = epoch.map(LeaderEpoch::new);
        let local = |query| partition.query_offset_as(served_by, query, from, epoch, waiting);
        let found = match query {
            OffsetSpec::Log(query) => local(query),
            OffsetSpec::LocalStart if partition.has_remote_records() => {
                partition.remote_view(served_by, from, epoch).map(|view| ListOffsetsResult {
                    timestamp: -1,
                    offset: view.local_start,
                    leader_epoch: view.epoch_at(view.local_start),
                })
            }
            OffsetSpec::LocalStart => local(OffsetQuery::Earliest),
            // Query anyway, to validate leadership and the leader epoch.
            OffsetSpec::Tiered(_) => local(OffsetQuery::Earliest).map(|_| ListOffsetsResult::NONE),
        };
        // This is checked after the local search, which misses a segment that was just trimmed.
        let tiered = match query {
            OffsetSpec::Log(query) => TieredQuery::covering(query, &partition),
            OffsetSpec::Tiered(query) => partition.is_tiered().then_some(query),
            OffsetSpec::LocalStart => None,
        };
        if let Some(query) = tiered {
            let current_leader_epoch = epoch;
            let lookup =
                RemoteLookup { place, partition, served_by, from, current_leader_epoch, query };
            self.remote.push(lookup);
            return Ok(Err(ErrorCode::KAFKA_STORAGE_ERROR));
        }
        if let Err(PartitionError::Log(LogError::Cold { spot, .. })) = found {
            return Err(spot);
        }
        Ok(found.map_err(|error| {
            tracing::debug!(
                partition = %partition.topic_partition(), %error, "cannot look up the offset"
            );
            client_code(error_code(&error), version, &partition, &mut self.behind)
        }))
    }
}

fn response_of(
    partition_index: i32,
    version: i16,
    answer: Result<ListOffsetsResult, ErrorCode>,
) -> ListOffsetsPartitionResponse {
    match answer {
        Ok(found) => ListOffsetsPartitionResponse {
            partition_index,
            timestamp: found.timestamp,
            offset: found.offset.get(),
            leader_epoch: if version >= 4 { found.leader_epoch.get() } else { -1 },
            ..ListOffsetsPartitionResponse::default()
        },
        Err(error_code) => ListOffsetsPartitionResponse {
            partition_index,
            error_code,
            timestamp: -1,
            offset: -1,
            ..ListOffsetsPartitionResponse::default()
        },
    }
}

/// Decodes the timestamp field of a ListOffsets request into the kind of offset it asks for.
/// Returns `None` for a special value that the request's `version` does not support.
fn query_of(timestamp: i64, version: i16) -> Option<OffsetSpec> {
    let (asked, since) = match timestamp {
        0.. => (OffsetSpec::Log(OffsetQuery::Timestamp(timestamp)), 0),
        -1 => (OffsetSpec::Log(OffsetQuery::Latest), 1),
        -2 => (OffsetSpec::Log(OffsetQuery::Earliest), 1),
        -3 => (OffsetSpec::Log(OffsetQuery::MaxTimestamp), 7),
        -4 => (OffsetSpec::LocalStart, 8),
        -5 => (OffsetSpec::Tiered(TieredQuery::LastTiered), 9),
        -6 => (OffsetSpec::Tiered(TieredQuery::PendingUpload), 11),
        _ => return None,
    };
    (version >= since).then_some(asked)
}
