//! ShareFetch: acquires records for a share group member and applies its acknowledgements (KIP-932,
//! KIP-1206, KIP-1222).

use super::SharesApi;
use super::acknowledgements::{AckBatch, Renewal, acknowledge};
use crate::coordinators::shares::{AckResult, Fetch, Fetched, SessionRequest, ShareSettings};
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use crate::request_handling::apis::records::leader_hint::LeaderEndpoints;
use crate::request_handling::expansion::merge_entries;
use keld_types::{ErrorCode, PartitionIndex, TopicId, TopicIdPartition};
use keld_wire::Records;
use keld_wire::messages::share_fetch_request::FetchTopic;
use keld_wire::messages::share_fetch_response::{
    AcquiredRecords, PartitionData, ShareFetchableTopicResponse,
};
use keld_wire::messages::{ShareFetchRequest, ShareFetchResponse};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The ShareFetch acquire mode in which the broker never returns more than `max_records` records.
const STRICT: i8 = 1;

pub(crate) fn handle(
    api: &Arc<SharesApi>,
    context: &RequestContext,
    request: ShareFetchRequest,
) -> Reply {
    let found = api.member(request.group_id.as_ref(), request.member_id.as_ref());
    let (group, member) = match found {
        Ok(found) => found,
        Err(error_code) => return refused(error_code).into(),
    };
    // A lock renewal must not also fetch records.
    let asks_for_records =
        request.max_bytes | request.min_bytes | request.max_records | request.max_wait_ms != 0;
    if request.is_renew_ack && asks_for_records {
        return refused(ErrorCode::INVALID_REQUEST).into();
    }
    let session = SessionRequest {
        group: group.clone(),
        member: member.clone(),
        epoch: request.share_session_epoch,
        connection_id: context.connection_id,
    };
    let max_wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    let deadline = api.node_context.env.clock.monotonic() + max_wait;
    let mut partitions = match open_session(api, &session, &request) {
        Ok(partitions) => partitions,
        Err(ErrorCode::SHARE_SESSION_LIMIT_REACHED) => {
            // Delay the error, because clients retry immediately.
            let clock = Arc::clone(&api.node_context.env.clock);
            return Reply::later(async move {
                clock.sleep_until(deadline).await;
                refused(ErrorCode::SHARE_SESSION_LIMIT_REACHED)
            });
        }
        Err(error_code) => return refused(error_code).into(),
    };
    let settings = ShareSettings::of(&api.node_context, &group);
    let renewal = if request.is_renew_ack { Renewal::Announced } else { Renewal::Unannounced };
    let mut answers: Vec<(TopicIdPartition, AckResult)> = Vec::new();
    for (id, named) in ack_batches_of(&request.topics).filter(|(_, named)| !named.is_empty()) {
        let answer = if api.may_read(context, id) {
            acknowledge(api, (&group, &member), id, &named, (&settings, renewal))
        } else {
            AckResult::Now(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
        };
        answers.push((id, answer));
    }
    if session.is_last() {
        api.shares.end_session(&group, &member);
    }
    let bound = |value: i32| usize::try_from(value).unwrap_or(0);
    let bytes_max = bound(request.max_bytes.min(api.node_context.config().limits.fetch_max_bytes));
    let wants_none = session.is_last() || request.is_renew_ack;
    if wants_none {
        partitions.clear();
    }
    // Unauthorized partitions stay in the session, because an ACL may be granted later.
    let hidden: Vec<_> = partitions.extract_if(.., |id| !api.may_read(context, *id)).collect();
    // As in Kafka, the first response of a session lists every partition, even without records.
    let listed = if session.is_first() { partitions.clone() } else { Vec::new() };
    let fetch = (!partitions.is_empty()).then(|| Fetch {
        group,
        member,
        settings: settings.clone(),
        partitions,
        records_max: request.max_records.max(0).into(),
        is_strict: request.share_acquire_mode == STRICT,
        lot_size: request.batch_size.into(),
        bytes_min: bound(request.min_bytes).min(bytes_max),
        bytes_max,
        deadline,
    });
    let (api, context) = (Arc::clone(api), context.clone());
    Reply::later(async move {
        let mut fetched = match fetch {
            Some(fetch) => api.shares.fetch(fetch).await,
            None => Vec::new(),
        };
        let present: BTreeSet<_> = fetched.iter().map(|it| it.partition).collect();
        let empty = listed.into_iter().filter(|id| !present.contains(id));
        fetched.extend(empty.map(|id| Fetched { partition: id, result: Ok(Default::default()) }));
        let refused = || Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED);
        fetched.extend(hidden.into_iter().map(|id| Fetched { partition: id, result: refused() }));
        let mut acknowledged = BTreeMap::new();
        for (id, answer) in answers {
            acknowledged.insert(id, answer.code().await);
        }
        respond(&api, &context, fetched, acknowledged, settings.lock_ms)
    })
}

/// Opens or updates the share session and returns its partitions.
fn open_session(
    api: &SharesApi,
    session: &SessionRequest,
    request: &ShareFetchRequest,
) -> Result<Vec<TopicIdPartition>, ErrorCode> {
    let named = ack_batches_of(&request.topics).map(|(id, _)| id).collect::<Vec<_>>();
    if session.is_first() {
        if ack_batches_of(&request.topics).any(|(_, named)| !named.is_empty()) {
            // A new session has nothing to acknowledge.
            return Err(ErrorCode::INVALID_REQUEST);
        }
        api.shares.begin_session(session, named.clone())?;
        return Ok(named);
    }
    let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| {
        let id = |index: &i32| TopicIdPartition {
            topic_id: TopicId::new(topic.topic_id),
            partition: PartitionIndex::new(*index),
        };
        topic.partitions.iter().map(id)
    });
    let forgotten: Vec<_> = forgotten.collect();
    api.shares.update_session(session, named, &forgotten)
}

/// The request's partitions with their acknowledgement batches.
fn ack_batches_of(
    topics: &[FetchTopic],
) -> impl Iterator<Item = (TopicIdPartition, Vec<AckBatch<'_>>)> {
    topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| {
            let id = TopicIdPartition {
                topic_id: TopicId::new(topic.topic_id),
                partition: PartitionIndex::new(partition.partition_index),
            };
            let batches = partition.acknowledgement_batches.iter();
            let named = batches
                .map(|batch| (batch.first_offset, batch.last_offset, &batch.acknowledge_types[..]));
            (id, named.collect())
        })
    })
}

fn respond(
    api: &SharesApi,
    context: &RequestContext,
    fetched: Vec<Fetched>,
    mut acknowledged: BTreeMap<TopicIdPartition, ErrorCode>,
    lock_ms: i32,
) -> ShareFetchResponse {
    let mut endpoints = LeaderEndpoints::default();
    let mut responses: Vec<ShareFetchableTopicResponse> = Vec::new();
    let mut tell = |id: TopicIdPartition, data: PartitionData| {
        responses.push(ShareFetchableTopicResponse {
            topic_id: id.topic_id.uuid(),
            partitions: vec![data],
            ..ShareFetchableTopicResponse::default()
        });
    };
    for Fetched { partition: id, result } in fetched {
        let mut data = PartitionData {
            partition_index: id.partition.get(),
            acknowledge_error_code: acknowledged.remove(&id).unwrap_or(ErrorCode::NONE),
            records: Some(Records::new()),
            ..PartitionData::default()
        };
        match result {
            Ok((acquired, records)) => {
                data.records = Some(records);
                let lots = acquired.iter().map(|lot| AcquiredRecords {
                    first_offset: lot.first.get(),
                    last_offset: lot.last.get(),
                    delivery_count: lot.deliveries,
                    ..AcquiredRecords::default()
                });
                data.acquired_records = lots.collect();
            }
            Err(code) => {
                data.error_code = code;
                if let Some(hint) = api.hint(context, id, code) {
                    data.current_leader = endpoints.add_hint(hint);
                }
            }
        }
        tell(id, data);
    }
    for (id, acknowledge_error_code) in acknowledged {
        let data = PartitionData {
            partition_index: id.partition.get(),
            acknowledge_error_code,
            records: Some(Records::new()),
            ..PartitionData::default()
        };
        tell(id, data);
    }
    ShareFetchResponse {
        acquisition_lock_timeout_ms: lock_ms,
        responses: merge_entries(
            responses,
            |topic| topic.topic_id,
            |first, topic| first.partitions.extend(topic.partitions),
        ),
        node_endpoints: endpoints.named(),
        ..ShareFetchResponse::default()
    }
}

fn refused(error_code: ErrorCode) -> ShareFetchResponse {
    ShareFetchResponse { error_code, ..ShareFetchResponse::default() }
}
