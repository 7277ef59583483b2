//! One interface for the five share coordinator APIs: a group, its partitions and an operation on
//! each.

use crate::common::routed_client::Relayable;
use keld_coordinator::{ShareStateOperation, ShareStateResult, StateBatch};
use keld_types::{Offset, PartitionIndex, TopicId, TopicIdPartition, Uuid};
use keld_wire::Str;
use keld_wire::messages::{
    delete_share_group_state_request as delete, delete_share_group_state_response as deleted,
    initialize_share_group_state_request as initialize,
    initialize_share_group_state_response as initialized, read_share_group_state_request as read,
    read_share_group_state_response as found, read_share_group_state_summary_request as summary,
    read_share_group_state_summary_response as summarized,
    write_share_group_state_request as write, write_share_group_state_response as written,
};

/// A request to the share coordinator, such as ReadShareGroupState or WriteShareGroupState, with
/// conversions to and from its per-partition data.
pub(crate) trait StateApi: Relayable {
    /// The part of a share coordinator request that concerns one partition.
    type PartitionRequest: Clone + Send + Sync + 'static;

    /// Splits the request into its group id and its per-partition data, in request order.
    fn into_partitions(self) -> (Str, Vec<(TopicIdPartition, Self::PartitionRequest)>);

    /// Builds a share coordinator request from a group id and per-partition data.
    fn from_partitions(
        group: &Str,
        partitions: Vec<(TopicIdPartition, Self::PartitionRequest)>,
    ) -> Self;

    /// Converts a partition's request data to a coordinator operation.
    fn call(asked: Self::PartitionRequest) -> ShareStateOperation;

    /// Builds a response from per-partition results.
    fn respond(answers: Vec<(TopicIdPartition, ShareStateResult)>) -> Self::Response;

    /// Extracts the per-partition results of a response.
    fn answers(response: Self::Response) -> Vec<(TopicIdPartition, ShareStateResult)>;
}

/// Groups consecutive partitions of the same topic.
fn by_topic<P>(partitions: impl IntoIterator<Item = (TopicIdPartition, P)>) -> Vec<(Uuid, Vec<P>)> {
    let mut topics: Vec<(Uuid, Vec<P>)> = Vec::new();
    for (id, partition) in partitions {
        let topic_id = id.topic_id.uuid();
        match topics.last_mut() {
            Some((known, partitions)) if *known == topic_id => partitions.push(partition),
            _another => topics.push((topic_id, vec![partition])),
        }
    }
    topics
}

fn partition(topic_id: Uuid, index: i32) -> TopicIdPartition {
    TopicIdPartition { topic_id: TopicId::new(topic_id), partition: PartitionIndex::new(index) }
}

/// Implements [`StateApi`] for one share coordinator API. The arguments are the request type and
/// its topic entry type, the response type and its topic entry type, the conversion of a
/// partition's data to an operation, and the conversions of the non-error result fields to and from
/// the response.
macro_rules! state_api {
    (
        $request:ident, $asked:ident::$asked_topic:ident;
        $response:ident, $answered:ident::$answered_topic:ident;
        |$call:ident| $into_call:expr;
        |$answer:ident| { $($field:ident: $value:expr),* };
        |$result:ident| { $($known:ident: $from_result:expr),* };
    ) => {
        impl StateApi for keld_wire::messages::$request {
            type PartitionRequest = $asked::PartitionData;

            fn into_partitions(self) -> (Str, Vec<(TopicIdPartition, Self::PartitionRequest)>) {
                let partitions = self.topics.into_iter().flat_map(|topic| {
                    let id = topic.topic_id;
                    topic.partitions.into_iter().map(move |it| (partition(id, it.partition), it))
                });
                (self.group_id, partitions.collect())
            }

            fn from_partitions(group: &Str, asked: Vec<(TopicIdPartition, Self::PartitionRequest)>) -> Self {
                let topics = by_topic(asked).into_iter().map(|(topic_id, partitions)| {
                    $asked::$asked_topic {
                        topic_id,
                        partitions,
                        ..$asked::$asked_topic::default()
                    }
                });
                Self { group_id: group.clone(), topics: topics.collect(), ..Self::default() }
            }

            fn call($call: Self::PartitionRequest) -> ShareStateOperation {
                $into_call
            }

            fn respond(answers: Vec<(TopicIdPartition, ShareStateResult)>) -> Self::Response {
                let results = answers.into_iter().map(|(id, $answer)| {
                    let partition = id.partition.get();
                    let (error_code, error_message) =
                        ($answer.error_code, $answer.error_message.clone());
                    let refused = $answered::PartitionResult {
                        partition,
                        error_code,
                        error_message,
                        ..$answered::PartitionResult::default()
                    };
                    let result = if error_code.is_none() {
                        $answered::PartitionResult { $($field: $value,)* ..refused }
                    } else {
                        refused
                    };
                    (id, result)
                });
                let results = by_topic(results).into_iter().map(|(topic_id, partitions)| {
                    $answered::$answered_topic {
                        topic_id,
                        partitions,
                        ..$answered::$answered_topic::default()
                    }
                });
                $answered::$response { results: results.collect(), ..$answered::$response::default() }
            }

            fn answers(response: Self::Response) -> Vec<(TopicIdPartition, ShareStateResult)> {
                let answers = response.results.into_iter().flat_map(|topic| {
                    let id = topic.topic_id;
                    topic.partitions.into_iter().map(move |$result| {
                        let answer = ShareStateResult {
                            error_code: $result.error_code,
                            error_message: $result.error_message,
                            $($known: $from_result,)*
                            ..ShareStateResult::done()
                        };
                        (partition(id, $result.partition), answer)
                    })
                });
                answers.collect()
            }
        }
    };
}

state_api! {
    InitializeShareGroupStateRequest, initialize::InitializeStateData;
    InitializeShareGroupStateResponse, initialized::InitializeStateResult;
    |asked| ShareStateOperation::Initialize {
        state_epoch: asked.state_epoch,
        start_offset: Offset::new(asked.start_offset),
    };
    |_answer| {};
    |result| {};
}

state_api! {
    ReadShareGroupStateRequest, read::ReadStateData;
    ReadShareGroupStateResponse, found::ReadStateResult;
    |asked| ShareStateOperation::Read { leader_epoch: asked.leader_epoch };
    |answer| {
        state_epoch: answer.state_epoch,
        start_offset: answer.start_offset.get(),
        state_batches: answer.batches.iter().map(found_batch).collect()
    };
    |result| {
        state_epoch: result.state_epoch,
        start_offset: Offset::new(result.start_offset),
        batches: result.state_batches.iter().map(known_batch).collect()
    };
}

state_api! {
    ReadShareGroupStateSummaryRequest, summary::ReadStateSummaryData;
    ReadShareGroupStateSummaryResponse, summarized::ReadStateSummaryResult;
    |_asked| ShareStateOperation::ReadSummary;
    |answer| {
        state_epoch: answer.state_epoch,
        leader_epoch: answer.leader_epoch,
        start_offset: answer.start_offset.get(),
        delivery_complete_count: answer.delivery_complete_count
    };
    |result| {
        state_epoch: result.state_epoch,
        leader_epoch: result.leader_epoch,
        start_offset: Offset::new(result.start_offset),
        delivery_complete_count: result.delivery_complete_count
    };
}

state_api! {
    WriteShareGroupStateRequest, write::WriteStateData;
    WriteShareGroupStateResponse, written::WriteStateResult;
    |asked| ShareStateOperation::Write {
        state_epoch: asked.state_epoch,
        leader_epoch: asked.leader_epoch,
        start_offset: Offset::new(asked.start_offset),
        delivery_complete_count: asked.delivery_complete_count,
        batches: asked.state_batches.iter().map(written_batch).collect(),
    };
    |_answer| {};
    |result| {};
}

state_api! {
    DeleteShareGroupStateRequest, delete::DeleteStateData;
    DeleteShareGroupStateResponse, deleted::DeleteStateResult;
    |_asked| ShareStateOperation::Delete;
    |_answer| {};
    |result| {};
}

fn found_batch(batch: &StateBatch) -> found::StateBatch {
    found::StateBatch {
        first_offset: batch.first_offset.get(),
        last_offset: batch.last_offset.get(),
        delivery_state: batch.delivery_state,
        delivery_count: batch.delivery_count,
        ..found::StateBatch::default()
    }
}

fn known_batch(batch: &found::StateBatch) -> StateBatch {
    StateBatch {
        first_offset: Offset::new(batch.first_offset),
        last_offset: Offset::new(batch.last_offset),
        delivery_state: batch.delivery_state,
        delivery_count: batch.delivery_count,
    }
}

fn written_batch(batch: &write::StateBatch) -> StateBatch {
    StateBatch {
        first_offset: Offset::new(batch.first_offset),
        last_offset: Offset::new(batch.last_offset),
        delivery_state: batch.delivery_state,
        delivery_count: batch.delivery_count,
    }
}
