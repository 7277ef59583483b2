//! A client for share coordinators, local or remote.
//!
//! A request may name any number of partitions of one group. Each is routed to its coordinator and
//! retried during a coordinator move, for up to `request.timeout.ms`. A request never fails as a
//! whole: the response has an error code per partition.

use super::coordinator::{ShareStates, why};
use super::request_interface::StateApi;
use crate::common::node_context::NodeContext;
use crate::common::routed_client::RoutedClient;
use crate::controller_client::{SHARE_STATE_TOPIC, TopicCreator};
use futures_util::future::join_all;
use keld_coordinator::{SharePartition, ShareStateResult};
use keld_types::{Backoff, BrokerId, ErrorCode, GroupId, TopicIdPartition, TopicName};
use keld_wire::Str;
use keld_wire::messages::{
    DeleteShareGroupStateRequest, DeleteShareGroupStateResponse, InitializeShareGroupStateRequest,
    InitializeShareGroupStateResponse, ReadShareGroupStateRequest, ReadShareGroupStateResponse,
    ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse,
    WriteShareGroupStateRequest, WriteShareGroupStateResponse,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Connections to each remote share coordinator. There are several because a write is answered only
/// once it is committed, which delays later requests on the same connection.
const CONNECTIONS: usize = 4;

/// The initial backoff before a share coordinator request is retried. It doubles after each
/// attempt.
const RETRY_MIN: Duration = Duration::from_millis(20);
/// The maximum backoff before a share coordinator request is retried.
const RETRY_MAX: Duration = Duration::from_millis(500);

/// Reads and writes share partition state through its coordinator.
#[derive(Debug)]
pub(crate) struct Persister {
    node_context: Arc<NodeContext>,
    states: Arc<ShareStates>,
    brokers: Arc<RoutedClient>,
    topics: Arc<TopicCreator>,
}

impl Persister {
    pub(crate) fn new(
        node_context: Arc<NodeContext>,
        states: Arc<ShareStates>,
        topics: Arc<TopicCreator>,
    ) -> Self {
        let brokers = RoutedClient::new(&node_context, "share-state", CONNECTIONS);
        Self { node_context, states, brokers, topics }
    }

    /// Initializes or resets the state of share partitions.
    pub(crate) async fn initialize(
        &self,
        request: InitializeShareGroupStateRequest,
    ) -> InitializeShareGroupStateResponse {
        self.ask(request).await
    }

    /// Reads the state of share partitions for their partition leader. The read fences earlier
    /// leaders.
    pub(crate) async fn read(
        &self,
        request: ReadShareGroupStateRequest,
    ) -> ReadShareGroupStateResponse {
        self.ask(request).await
    }

    /// Reads a summary of each share partition's state, such as its start offset, without the state
    /// batches.
    pub(crate) async fn read_summary(
        &self,
        request: ReadShareGroupStateSummaryRequest,
    ) -> ReadShareGroupStateSummaryResponse {
        self.ask(request).await
    }

    /// Writes changes to the state of share partitions for the partition leader that last read it.
    pub(crate) async fn write(
        &self,
        request: WriteShareGroupStateRequest,
    ) -> WriteShareGroupStateResponse {
        self.ask(request).await
    }

    /// Deletes the state of share partitions.
    pub(crate) async fn delete(
        &self,
        request: DeleteShareGroupStateRequest,
    ) -> DeleteShareGroupStateResponse {
        self.ask(request).await
    }

    async fn ask<R: StateApi>(&self, request: R) -> R::Response {
        let (group, asked) = request.into_partitions();
        let clock = &self.node_context.env.clock;
        let deadline = clock.monotonic() + self.brokers.timeout();
        let mut answers: Vec<Option<ShareStateResult>> = vec![None; asked.len()];
        let mut open: Vec<usize> = (0..asked.len()).collect();
        let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX);
        while !open.is_empty() {
            let found = self.ask_once::<R>(&group, &asked, &open).await;
            for (place, answer) in found {
                answers[place] = Some(answer);
            }
            open.retain(|place| {
                let code = answers[*place].as_ref().map_or(ErrorCode::NONE, |it| it.error_code);
                self.is_retriable(code, asked[*place].0)
            });
            let pause = backoff.next_delay();
            if clock.monotonic() + pause > deadline {
                break;
            }
            if !open.is_empty() {
                tokio::select! {
                    biased;
                    () = self.node_context.stopped() => break,
                    () = clock.sleep_until(clock.monotonic() + pause) => {}
                }
            }
        }
        let unanswered =
            || ShareStateResult::refused(ErrorCode::UNKNOWN_SERVER_ERROR, "no response");
        let answers = answers.into_iter().map(|answer| answer.unwrap_or_else(unanswered));
        R::respond(asked.into_iter().map(|(id, _)| id).zip(answers).collect())
    }

    /// Whether a share coordinator request for `partition` that failed with `code` should be
    /// retried.
    fn is_retriable(&self, code: ErrorCode, partition: TopicIdPartition) -> bool {
        match code {
            ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
            | ErrorCode::NOT_COORDINATOR
            | ErrorCode::NETWORK_EXCEPTION => true,
            // A remote coordinator may not know the topic yet.
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
                let image = self.node_context.image_now();
                let topic = image.topic_by_id(partition.topic_id);
                topic.is_some_and(|topic| topic.partition(partition.partition).is_some())
            }
            _final => false,
        }
    }

    /// Makes one attempt, without retries, to send each share partition's request to its current
    /// share coordinator. `open` holds the indexes in `asked` of the requests to send.
    async fn ask_once<R: StateApi>(
        &self,
        group: &Str,
        asked: &[(TopicIdPartition, R::PartitionRequest)],
        open: &[usize],
    ) -> Vec<(usize, ShareStateResult)> {
        let mut by_leader: BTreeMap<Option<BrokerId>, Vec<usize>> = BTreeMap::new();
        let group_id = GroupId::new(&**group);
        let image = self.node_context.image();
        let name = TopicName::new(SHARE_STATE_TOPIC);
        let topic = image.topic(&name);
        if topic.is_none() {
            self.topics.create(name);
        }
        for place in open {
            let partition = asked[*place].0;
            let key = SharePartition { group: group_id.clone(), partition }.to_string();
            let kept = topic.and_then(|topic| topic.partition(self.states.partition_of(&key)));
            let leader = kept.map(|it| it.leader).filter(|id| image.broker(*id).is_some());
            by_leader.entry(leader).or_default().push(*place);
        }
        let local = self.node_context.config().node_id;
        let answers = by_leader.into_iter().map(|(leader, places)| {
            let group_id = &group_id;
            async move {
                let of = |place: &usize| asked[*place].clone();
                let answers: Vec<ShareStateResult> = match leader {
                    None => refused(ErrorCode::COORDINATOR_NOT_AVAILABLE, places.len()),
                    Some(leader) if leader == local => {
                        let calls = places.iter().map(of).map(|(id, asked)| (id, R::call(asked)));
                        self.states.ask(group_id, calls.collect()).await
                    }
                    Some(leader) => {
                        let request = R::from_partitions(group, places.iter().map(of).collect());
                        match self.brokers.call(leader, request).await {
                            Ok(response) => in_order(R::answers(response), places.iter().map(of)),
                            Err(code) => refused(code, places.len()),
                        }
                    }
                };
                places.into_iter().zip(answers).collect::<Vec<_>>()
            }
        });
        join_all(answers).await.into_iter().flatten().collect()
    }
}

fn refused(code: ErrorCode, count: usize) -> Vec<ShareStateResult> {
    vec![ShareStateResult::refused(code, why(code)); count]
}

/// Reorders the per-partition results from a remote share coordinator to match the order of the
/// partitions in the request.
fn in_order<A>(
    answers: Vec<(TopicIdPartition, ShareStateResult)>,
    asked: impl Iterator<Item = (TopicIdPartition, A)>,
) -> Vec<ShareStateResult> {
    let answers: BTreeMap<TopicIdPartition, ShareStateResult> = answers.into_iter().collect();
    let nobody = || ShareStateResult::refused(ErrorCode::UNKNOWN_SERVER_ERROR, "no response");
    asked.map(|(id, _)| answers.get(&id).cloned().unwrap_or_else(nobody)).collect()
}
