//! Finds offsets that were committed in a transaction that is still open (`sendOffsetsToTransaction`).
//! A consumer that is assigned such a partition gets no position until the transaction ends.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::{Admin, TransactionFilter};
use keld_types::{
    BrokerId, ErrorCode, GroupId, PartitionIndex, TopicName, TopicPartition, TransactionalId,
};
use keld_wire::Str;
use keld_wire::messages::OffsetFetchRequest;
use keld_wire::messages::offset_fetch_request::OffsetFetchRequestTopic;

use crate::groups::lag_sampling::GroupSample;

const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The only OffsetFetch version that has `require_stable` and the single-group layout.
const OFFSET_FETCH_VERSION: i16 = 7;

/// A group's offsets that were committed within a transaction that is still open.
#[derive(Clone, Debug)]
pub(super) struct PendingOffsets {
    pub(super) partitions: BTreeSet<TopicPartition>,
    /// The oldest open transaction in the group's partition of `__consumer_offsets`, and its start
    /// time in epoch milliseconds. `None` if the user may not describe it.
    pub(super) transaction: Option<(TransactionalId, i64)>,
}

impl PendingOffsets {
    /// Finds the offsets that `group` has committed within a transaction that is still open.
    /// Returns `None` if there are none, or if the group coordinator cannot be queried.
    pub(super) async fn find(admin: &Admin, group: &GroupId, sample: &GroupSample) -> Option<Self> {
        let coordinator = sample.description.as_ref().ok()?.coordinator;
        let partitions = unstable_partitions(admin, group, coordinator, sample).await?;
        if partitions.is_empty() {
            return None;
        }
        Some(Self { partitions, transaction: oldest_transaction(admin, group).await })
    }
}

/// Finds the partitions with offsets in an open transaction, using a single OffsetFetch request.
/// The admin client's own call would retry until the transaction ends.
async fn unstable_partitions(
    admin: &Admin,
    group: &GroupId,
    coordinator: BrokerId,
    sample: &GroupSample,
) -> Option<BTreeSet<TopicPartition>> {
    let mut indexes: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for TopicPartition { topic, partition } in sample.partitions.keys() {
        indexes.entry(topic.as_str()).or_default().push(partition.get());
    }
    let topics = indexes.into_iter().map(|(name, partition_indexes)| OffsetFetchRequestTopic {
        name: Str::from(name),
        partition_indexes,
        ..OffsetFetchRequestTopic::default()
    });
    let request = OffsetFetchRequest {
        group_id: Str::from(group.as_str()),
        topics: Some(topics.collect()),
        require_stable: true,
        ..OffsetFetchRequest::default()
    };
    let client = admin.client();
    let timeout = client.config().request_timeout;
    let response =
        client.call_broker(coordinator, request, OFFSET_FETCH_VERSION, timeout).await.ok()?;
    let unstable = response.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.filter(|it| it.error_code == ErrorCode::UNSTABLE_OFFSET_COMMIT).map(|it| {
            let name = TopicName::new(topic.name.as_str());
            TopicPartition::new(name, PartitionIndex::new(it.partition_index))
        })
    });
    Some(unstable.collect())
}

async fn oldest_transaction(admin: &Admin, group: &GroupId) -> Option<(TransactionalId, i64)> {
    let topic = TopicName::new(OFFSETS_TOPIC);
    let count = admin.client().topic(&topic, false).await.ok()?.partitions.len();
    let index = offsets_partition(group.as_str(), i32::try_from(count).ok()?)?;
    let partition = TopicPartition::new(topic, PartitionIndex::new(index));
    let filter =
        TransactionFilter { states: vec!["Ongoing".to_owned()], ..TransactionFilter::default() };
    let listings = admin.list_transactions(&filter).await.ok()?;
    let ids: Vec<TransactionalId> = listings.into_iter().map(|listing| listing.id).collect();
    let described = admin.describe_transactions(&ids).await.ok()?;
    let open = described.into_iter().filter_map(|(id, result)| {
        let transaction = result.ok().filter(|it| it.partitions.contains(&partition))?;
        Some((id, transaction.started_ms?))
    });
    open.min_by_key(|(_, started_ms)| *started_ms)
}

/// Returns the partition of `__consumer_offsets` that stores `group`: the Java `hashCode` of the
/// group ID modulo the partition `count`.
fn offsets_partition(group: &str, count: i32) -> Option<i32> {
    let units = group.encode_utf16();
    let hash = units.fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
    hash.checked_abs().unwrap_or(0).checked_rem(count)
}
