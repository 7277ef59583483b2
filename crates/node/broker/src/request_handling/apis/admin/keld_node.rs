//! KeldNode: the requests that Keld serves beyond Kafka's APIs (`docs/design/node-requests.md`).

use super::{AdminApi, check_owner};
use crate::controller_client::settings;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use crate::request_handling::authorization::node_requests::admit;
use crate::security::authorizer::Access;
use keld_catalog::{CatalogQuery, CatalogResponse, Problem};
use keld_node_requests::{
    ComparePassword, DescribeControllerOptions, ListControllerCertificates, NodeRequest,
    PasswordComparison,
};
use keld_security::certificate_expiry::StoreEntry;
use keld_security::sasl::constant_time_eq;
use keld_types::{BrokerId, ErrorCode, GroupId, TopicId, TopicName};
use keld_wire::NodeCall;
use keld_wire::messages::{KeldNodeRequest, KeldNodeResponse};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The largest body of a request. It is parsed before it can be authorized.
const BODY_BYTES_MAX: usize = 1 << 20;

/// The longest error message. A parser's message quotes the input.
const MESSAGE_BYTES_MAX: usize = 1_000;

/// The longest description of a lease's holder. It has room for two topic names.
const HOLDER_BYTES_MAX: usize = 600;

/// The error code and message of a response.
type Refusal = (ErrorCode, String);

pub(crate) fn handle(
    api: &Arc<AdminApi>,
    context: &RequestContext,
    request: &KeldNodeRequest,
) -> Reply {
    let node = api.node_context.config().node_id;
    let admitted = parse(node, request).and_then(|it| admit(context, node, &it).map(|()| it));
    let request = match admitted {
        Ok(request) => request,
        Err(refusal) => return refused(refusal).into(),
    };

    let api = Arc::clone(api);
    let access = context.access.clone();
    Reply::later(async move {
        let served = serve(&api, access.as_ref(), request).await;
        served.map_or_else(refused, |body| KeldNodeResponse {
            body: body.into(),
            ..KeldNodeResponse::default()
        })
    })
}

fn parse(node: BrokerId, request: &KeldNodeRequest) -> Result<NodeRequest, Refusal> {
    if request.node_id != node.get() {
        return Err(invalid(format!("node {node} got a request for node {}", request.node_id)));
    }
    if request.body.len() > BODY_BYTES_MAX {
        return Err(invalid(format!("the request has more than {BODY_BYTES_MAX} bytes")));
    }

    serde_json::from_slice(&request.body).map_err(|error| {
        let message = format!("the node does not know this request, so upgrade it: {error}");
        (ErrorCode::UNSUPPORTED_VERSION, message)
    })
}

/// Returns the body of the response.
async fn serve(
    api: &AdminApi,
    access: Option<&Access>,
    request: NodeRequest,
) -> Result<Vec<u8>, Refusal> {
    let AdminApi { node_context, diagnostics, links, storage, eraser, .. } = api;
    let env = &node_context.env;
    match request {
        NodeRequest::ListTopicSizes(call) => body(&call, finished(diagnostics.sizes().await)?),
        NodeRequest::ListSlowRequests(call) => body(&call, diagnostics.slow_requests()),
        NodeRequest::DescribeReplication(call) => {
            body(&call, finished(diagnostics.replication().await)?)
        }
        NodeRequest::CountGroupTopics(call) => body(&call, count_group_topics(api, &call.group)),
        NodeRequest::DescribeTiering(call) => body(&call, finished(diagnostics.tiering().await)?),
        NodeRequest::DescribeTraffic(call) => body(&call, finished(diagnostics.traffic().await)?),
        NodeRequest::DescribeLag(call) => body(&call, diagnostics.lag().report().await),
        NodeRequest::FindUnread(call) => {
            body(&call, diagnostics.lag().unread(call.queries.clone()).await)
        }
        NodeRequest::ReadHistory(call) => body(&call, diagnostics.history(&call.subject).await),
        NodeRequest::Watch(call) => {
            body(&call, diagnostics.profile(call.subject.clone(), call.duration_ms).await)
        }
        NodeRequest::DescribeProduceLatency(call) => body(&call, diagnostics.produce_latencies()),
        NodeRequest::DescribeBalancer(call) => {
            let balancer = node_context.balancer.get();
            body(&call, balancer.and_then(|balancer| balancer.status_json(call.is_watched)))
        }
        NodeRequest::DescribeLink(call) => {
            body(&call, links.report(&call.link).unwrap_or_default())
        }
        NodeRequest::CompareWithSource(call) => {
            let topic = TopicName::new(call.topic.as_str());
            body(&call, links.compare_with_source(&call.link, &topic).await)
        }
        NodeRequest::ReadSourceOffsets(call) => body(&call, links.source_offsets()),
        NodeRequest::ReadSourceCommits(call) => body(&call, links.source_commits(&call).await),
        NodeRequest::ApplyCut(call) => body(&call, links.apply_cut(&call).await),
        NodeRequest::DrillPipes(call) => match node_context.pipe_worker.get() {
            Some(worker) => body(&call, worker.drill(call.source.clone()).await),
            None => body(&call, Ok([].into())),
        },
        NodeRequest::DigestLog(call) if call.from < 0 || call.each <= 0 => {
            Err(invalid("`from` must not be negative, and `each` must be positive".to_owned()))
        }
        NodeRequest::DigestLog(call) => body(&call, links.digest(&call).await),
        NodeRequest::ListDeletedTopics(call) => {
            let (logs, config, id) =
                (Arc::clone(&api.logs), node_context.config(), call.id.clone());
            let read = move || logs.deleted_topics(&config, id.as_deref());
            let mut topics = finished(env.block("list deleted topics", read).await)?;
            let id = call.id.as_ref().and_then(|id| id.parse().ok()).map(TopicId::new);
            topics.mirror_links.extend(id.into_iter().flat_map(|id| eraser.mirror_links(id)));
            body(&call, topics)
        }
        NodeRequest::QueryCatalog(call) => body(&call, catalog(api, call.query.clone()).await),
        NodeRequest::DescribeStorage(call) => body(&call, finished(storage.describe().await)?),
        NodeRequest::StartTask(call) => {
            let progress = storage.start(&call.task).and_then(|()| storage.progress(&call.task));
            body(&call, progress.map_err(|refusal| refusal.to_string()))
        }
        NodeRequest::DescribeTask(call) => {
            body(&call, storage.progress(&call.task).map_err(|refusal| refusal.to_string()))
        }
        NodeRequest::RelayControllerOptions(call) => {
            let (id, request) = (BrokerId::new(call.controller), DescribeControllerOptions {});
            body(&call, settings::ask(node_context, id, request).await?)
        }
        NodeRequest::DescribeControllerOptions(call) => body(&call, settings::own(node_context)),
        NodeRequest::ListCertificates(call) => body(&call, certificates(api).await?),
        NodeRequest::ListControllerCertificates(call) => body(&call, certificates(api).await?),
        NodeRequest::RelayControllerCertificates(call) => {
            let (id, request) = (BrokerId::new(call.controller), ListControllerCertificates {});
            body(&call, settings::ask(node_context, id, request).await?)
        }
        NodeRequest::ComparePassword(call) => body(&call, compare_password(api, &call)),
        NodeRequest::QueryErasure(call) => {
            let topic = TopicName::new(call.topic.as_str());
            if let Some(link) = &call.forgotten_link {
                eraser.forget_link(link, &topic);
            }
            body(&call, eraser.query(&topic, call.query))
        }
        NodeRequest::CountCopies(call) => match node_context.pipe_guard.get() {
            Some(guard) => {
                body(&call, guard.count_copies(&call.topic, call.is_purge).await.map(Some))
            }
            None => body(&call, Ok(None)),
        },
        NodeRequest::CountVersions(call) => body(&call, count_versions(api, &call.topic).await),
        NodeRequest::ReadPipeOffsets(call) => {
            body(&call, pipe_offsets(api, &call.pipe, &call.topic))
        }
        NodeRequest::FenceDeadLetters(call) => {
            node_context.dead_letter_fences.raise(&call.stamp, env.clock.monotonic());
            body(&call, ())
        }
        NodeRequest::ListStalledDeadLetters(call) => body(&call, api.shares.stalled_dead_letters()),
        NodeRequest::ResumeDeadLetters(call) => {
            api.shares.resume_dead_letters(&call.group, &call.topic, call.partition);
            body(&call, ())
        }
        NodeRequest::DescribeDeliveries(call) => {
            let ranges = api.shares.deliveries(&call.group, &call.topic, call.partition).await;
            body(&call, ranges.map_err(|code| code.to_string()))
        }
        NodeRequest::RestoreDeliveries(call) => {
            let restored = api.shares.restore_deliveries(
                &call.group,
                &call.topic,
                call.partition,
                &call.ranges,
            );
            body(&call, restored.await.map_err(|code| code.to_string()))
        }
        NodeRequest::CheckOwner(call) => {
            body(&call, check_owner::verdict(node_context, access, &call))
        }
        NodeRequest::AcquireLease(call) if !is_printable(&call.holder) => {
            Err(invalid("the holder is too long, or has a control character".to_owned()))
        }
        NodeRequest::AcquireLease(call) => {
            body(&call, eraser.acquire_lease(&TopicName::new(call.topic.as_str()), &call.holder))
        }
        NodeRequest::ReleaseLease(call) => {
            body(&call, eraser.release_lease(&TopicName::new(call.topic.as_str()), &call.holder))
        }
        NodeRequest::CountTopicUsers(call) => match node_context.pipe_guard.get() {
            Some(guard) => body(&call, guard.count_users(call.clone()).await),
            None => body(&call, None),
        },
        NodeRequest::DescribeSqlTable(call) => match node_context.pipe_guard.get() {
            Some(guard) => body(&call, guard.describe_sql_table(&call.topic).await),
            None => body(&call, Err("it has no client of its own".to_owned())),
        },
        NodeRequest::CountGroups(call) => {
            body(&call, count_groups(api, &TopicName::new(call.topic.as_str())))
        }
    }
}

/// Encodes a response. The request is only there to check the response's type.
fn body<C: NodeCall>(_request: &C, response: C::Response) -> Result<Vec<u8>, Refusal> {
    serde_json::to_vec(&response)
        .map_err(|error| (ErrorCode::UNKNOWN_SERVER_ERROR, error.to_string()))
}

/// The result of a blocking task, which has none if the node is stopping.
fn finished<T>(result: Option<T>) -> Result<T, Refusal> {
    result.ok_or_else(|| (ErrorCode::BROKER_NOT_AVAILABLE, "the node is stopping".to_owned()))
}

fn invalid(message: String) -> Refusal {
    (ErrorCode::INVALID_REQUEST, message)
}

fn refused((error_code, mut message): Refusal) -> KeldNodeResponse {
    message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
    KeldNodeResponse { error_code, error_message: Some(message.into()), ..Default::default() }
}

/// Whether other users' commands can show `holder` in an error message.
fn is_printable(holder: &str) -> bool {
    holder.len() <= HOLDER_BYTES_MAX && !holder.contains(char::is_control)
}

async fn certificates(api: &AdminApi) -> Result<Vec<StoreEntry>, Refusal> {
    let node_context = Arc::clone(&api.node_context);
    let read = move || Vec::from_iter(node_context.certificates());
    finished(api.node_context.env.block("read certificates", read).await)
}

fn compare_password(api: &AdminApi, call: &ComparePassword) -> Option<PasswordComparison> {
    let image = api.node_context.image();
    let stored = image.scram.get(&(call.mechanism, call.user.clone()))?;
    let is_same = constant_time_eq(&stored.stored_key, &call.stored_key);
    Some(PasswordComparison { salt: stored.salt.to_vec(), iterations: stored.iterations, is_same })
}

async fn catalog(api: &AdminApi, query: CatalogQuery) -> CatalogResponse {
    match api.catalog.clone() {
        Some(catalog) => catalog.query(query).await,
        None => CatalogResponse::Failed(Problem::new(
            format!("broker {} has no object store", api.node_context.config().node_id),
            "set keld.remote.location on every broker to the store to restore from",
        )),
    }
}

/// With this count, a command can tell whether ACLs hide a part of the group's lag.
fn count_group_topics(api: &AdminApi, group: &str) -> Option<usize> {
    let image = api.node_context.image();
    let topic_id = |name: &TopicName| image.topic_ids.get(name).copied();
    api.groups.read_shard(group, |shard| shard.topic_count(&GroupId::new(group), topic_id)).ok()
}

/// With this count, a rename by copying can tell whether ACLs hide some of the topic's groups
/// (`docs/design/rename.md`).
fn count_groups(api: &AdminApi, topic: &TopicName) -> Option<usize> {
    let id = api.node_context.image().topic(topic)?.id;
    let counts = api.groups.read_all_shards(|shard| {
        let groups = shard.positions(|name| (name == topic).then_some(id));
        groups.iter().filter(|group| !group.topics.is_empty()).count()
    });
    Some(counts.ok()?.into_iter().sum())
}

/// An erasure waits for these offsets, and its user may have no ACL on the pipe's group.
fn pipe_offsets(api: &AdminApi, pipe: &str, topic: &str) -> Option<BTreeMap<i32, i64>> {
    let group = format!("keld-pipe-{pipe}");
    let read = api.groups.read_shard(&group, |shard| {
        let stored = shard.stored_offsets(&GroupId::new(group.as_str())).into_iter();
        let own = stored.filter(|(at, _)| at.topic.as_str() == topic);
        own.map(|(at, stored)| (at.partition.get(), stored.offset.get())).collect()
    });
    read.ok()
}

async fn count_versions(api: &AdminApi, topic: &str) -> CatalogResponse {
    let id = api.node_context.image().topic(&TopicName::new(topic)).map(|it| it.id);
    let Some(id) = id else {
        let problem = Problem::new(format!("the broker knows no topic {topic}"), "try again");
        return CatalogResponse::Failed(problem);
    };
    catalog(api, CatalogQuery::Versions(vec![(topic.to_owned(), id.into())])).await
}
