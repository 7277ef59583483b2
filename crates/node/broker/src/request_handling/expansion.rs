//! Bounds the memory and the work to which a request can expand.
//!
//! [`bound_decoded`] applies to every API, and keeps the decoded request within the request memory.
//! That also bounds a response that has one entry of a similar size per item. The response to a
//! request that lists topics, partitions or IDs can be far larger, in two ways:
//!
//! - A partition takes four bytes in a request. Handling it takes a response entry, and often a
//!   copy of the topic's name in a key or an error message. [`Listing::cost_bytes`] estimates that,
//!   and a request that would not fit into the request memory is refused as a whole.
//! - Each mention of a group or a partition may copy all of its state. [`Listing::drop_repeats`]
//!   removes all but a few repeats, so the response still covers everything that was named.

use crate::common::node_context::NodeContext;
use crate::common::request_memory::request_memory;
use keld_types::Uuid;
use keld_wire::{ApiKey, DecodeError, Decoder, Request, Rpc, Str, messages as wire};
use std::collections::{BTreeMap, BTreeSet};

/// The estimated memory of one listed item besides its name: its response entry as a struct and
/// encoded, and a key in a set.
const ITEM_BYTES: usize = 192;

/// The cost that is allowed however small the request memory is. Up to it, the budget is not looked
/// up.
const COST_BYTES_MIN: usize = 16 << 20;

/// The size of a body up to which the decoder's own budget, then 24 MiB at most, is bound enough.
const SMALL_BODY_BYTES: usize = 1 << 20;

/// The number of repeats in one request that get their own response entry, as in Kafka.
const REPEATS_MAX: usize = 16;

/// A request whose response has an entry for each item that it lists.
pub(crate) trait Listing: Rpc {
    /// The number of items under each name of the request.
    fn items(&self) -> impl Iterator<Item = Items>;

    /// Removes the repeats beyond `REPEATS_MAX`. Only for requests that read state of any size.
    fn drop_repeats(&mut self) {}

    /// The estimated memory for handling the request, without the state that it reads.
    fn cost_bytes(&self) -> usize {
        let costs = self.items().map(|it| it.count.saturating_mul(ITEM_BYTES + it.name_bytes));
        costs.fold(0, usize::saturating_add)
    }
}

/// Items that share a name, such as a topic and its partitions.
pub(crate) struct Items {
    name_bytes: usize,
    count: usize,
}

/// Refuses a body whose decoded lists would exceed the node's request memory. It runs before the
/// quotas, the audit log and forwarding, which each decode the body again.
#[inline]
pub(crate) fn bound_decoded(
    api: ApiKey,
    version: i16,
    body: &Decoder,
    node_context: &NodeContext,
) -> Result<(), DecodeError> {
    if body.remaining() <= SMALL_BODY_BYTES {
        return Ok(());
    }
    bound_large_body(api, version, body.clone(), node_context)
}

/// Decodes `body` on trial, but only if the decoder's own budget, which grows with the body's size,
/// exceeds the request memory.
#[cold]
fn bound_large_body(
    api: ApiKey,
    version: i16,
    mut body: Decoder,
    node_context: &NodeContext,
) -> Result<(), DecodeError> {
    let bytes_max = request_memory(node_context, &node_context.config()).max(COST_BYTES_MIN);
    if !body.limit_elements(bytes_max) {
        return Ok(());
    }

    match Request::decode(api, &mut body, version) {
        Err(DecodeError::TooManyElements { count, .. }) => Err(DecodeError::TooManyElements {
            field: "the decoded request would exceed queued.max.request.bytes: a list",
            count,
        }),
        // The handler reports every other error.
        _ => Ok(()),
    }
}

/// Merges the `entries` of a response that have the same key into the first of them. A search per
/// entry would take quadratic time.
pub(crate) fn merge_entries<T, K: Ord>(
    entries: Vec<T>,
    key: impl Fn(&T) -> K,
    merge: impl Fn(&mut T, T),
) -> Vec<T> {
    if entries.len() < 2 {
        return entries;
    }

    let mut positions: BTreeMap<K, usize> = BTreeMap::new();
    let mut merged: Vec<T> = Vec::new();
    for entry in entries {
        let position = *positions.entry(key(&entry)).or_insert(merged.len());
        match merged.get_mut(position) {
            Some(first) => merge(first, entry),
            None => merged.push(entry),
        }
    }
    merged
}

/// Refuses a request that would exceed the node's request memory, and drops excess repeats.
pub(crate) fn bound(
    request: &mut impl Listing,
    node_context: &NodeContext,
) -> Result<(), DecodeError> {
    let cost = request.cost_bytes();
    if cost > COST_BYTES_MIN && cost > request_memory(node_context, &node_context.config()) {
        return Err(DecodeError::TooManyElements {
            field: "the response would exceed queued.max.request.bytes: the request",
            count: request.items().map(|items| items.count).sum(),
        });
    }

    request.drop_repeats();
    Ok(())
}

fn one(name: &str) -> Items {
    Items { name_bytes: name.len(), count: 1 }
}

fn topic<P>(name: &str, partitions: &[P]) -> Items {
    Items { name_bytes: name.len(), count: 1 + partitions.len() }
}

/// A group and the topics that are listed for it.
fn group(id: &str, topics: impl Iterator<Item = Items>) -> impl Iterator<Item = Items> {
    let id_bytes = id.len();
    let topics = topics.map(move |it| Items { name_bytes: it.name_bytes + id_bytes, ..it });
    topics.chain([one(id)])
}

/// The keys that a request has listed so far.
struct Repeats<K> {
    seen: BTreeSet<K>,
    count: usize,
}

impl<K: Ord> Repeats<K> {
    const fn new() -> Self {
        Self { seen: BTreeSet::new(), count: 0 }
    }

    /// Whether this mention of `key` stays in the request.
    fn keeps(&mut self, key: K) -> bool {
        if self.seen.insert(key) {
            return true;
        }
        self.count += 1;
        self.count <= REPEATS_MAX
    }
}

/// Implements [`Listing`] for requests whose response entries have a small, fixed size.
macro_rules! listings {
    ($($request:ident: |$it:ident| $items:expr;)*) => {$(
        impl Listing for wire::$request {
            fn items(&self) -> impl Iterator<Item = Items> {
                let $it = self;
                $items
            }
        }
    )*};
}

listings! {
    AddPartitionsToTxnRequest: |it| it.transactions.iter().flat_map(|txn| &txn.topics)
        .chain(&it.v3_and_below_topics).map(|t| topic(&t.name, &t.partitions));
    AlterPartitionReassignmentsRequest: |it| it.topics.iter()
        .map(|t| topic(&t.name, &t.partitions));
    AlterReplicaLogDirsRequest: |it| it.dirs.iter().flat_map(|dir| {
        group(&dir.path, dir.topics.iter().map(|t| topic(&t.name, &t.partitions)))
    });
    AlterShareGroupOffsetsRequest: |it| it.topics.iter()
        .map(|t| topic(&t.topic_name, &t.partitions));
    CreatePartitionsRequest: |it| it.topics.iter().map(|t| one(&t.name));
    CreateTopicsRequest: |it| it.topics.iter().map(|t| one(&t.name));
    DeleteGroupsRequest: |it| it.groups_names.iter().map(|id| one(id));
    DeleteRecordsRequest: |it| it.topics.iter().map(|t| topic(&t.name, &t.partitions));
    DeleteShareGroupOffsetsRequest: |it| it.topics.iter().map(|t| one(&t.topic_name));
    DeleteTopicsRequest: |it| it.topics.iter().map(|t| one(t.name.as_deref().unwrap_or_default()))
        .chain(it.topic_names.iter().map(|name| one(name)));
    DescribeConfigsRequest: |it| it.resources.iter().map(|r| one(&r.resource_name));
    DescribeLogDirsRequest: |it| it.topics.iter().flatten().map(|t| topic(&t.topic, &t.partitions));
    DescribeTopicPartitionsRequest: |it| it.topics.iter().map(|t| one(&t.name));
    DescribeUserScramCredentialsRequest: |it| it.users.iter().flatten().map(|u| one(&u.name));
    ElectLeadersRequest: |it| it.topic_partitions.iter().flatten()
        .map(|t| topic(&t.topic, &t.partitions));
    FetchRequest: |it| it.topics.iter().map(|t| topic(&t.topic, &t.partitions))
        .chain(it.forgotten_topics_data.iter().map(|t| topic(&t.topic, &t.partitions)));
    FindCoordinatorRequest: |it| it.coordinator_keys.iter().map(|key| one(key));
    ListOffsetsRequest: |it| it.topics.iter().map(|t| topic(&t.name, &t.partitions));
    ListPartitionReassignmentsRequest: |it| it.topics.iter().flatten()
        .map(|t| topic(&t.name, &t.partition_indexes));
    MetadataRequest: |it| it.topics.iter().flatten()
        .map(|t| one(t.name.as_deref().unwrap_or_default()));
    OffsetCommitRequest: |it| {
        group(&it.group_id, it.topics.iter().map(|t| topic(&t.name, &t.partitions)))
    };
    OffsetDeleteRequest: |it| {
        group(&it.group_id, it.topics.iter().map(|t| topic(&t.name, &t.partitions)))
    };
    OffsetForLeaderEpochRequest: |it| it.topics.iter().map(|t| topic(&t.topic, &t.partitions));
    ProduceRequest: |it| it.topic_data.iter().map(|t| topic(&t.name, &t.partition_data));
    TxnOffsetCommitRequest: |it| {
        group(&it.group_id, it.topics.iter().map(|t| topic(&t.name, &t.partitions)))
    };
    WriteTxnMarkersRequest: |it| it.markers.iter().flat_map(|marker| &marker.topics)
        .map(|t| topic(&t.name, &t.partition_indexes));
}

/// Implements [`Listing`] for requests that describe each ID of a list.
macro_rules! descriptions {
    ($($request:ident.$ids:ident),*) => {$(
        impl Listing for wire::$request {
            fn items(&self) -> impl Iterator<Item = Items> {
                self.$ids.iter().map(|id| one(id))
            }

            fn drop_repeats(&mut self) {
                let mut repeats = Repeats::new();
                self.$ids.retain(|id| repeats.keeps(id.clone()));
            }
        }
    )*};
}

descriptions!(
    ConsumerGroupDescribeRequest.group_ids,
    DescribeGroupsRequest.groups,
    DescribeTransactionsRequest.transactional_ids,
    ShareGroupDescribeRequest.group_ids,
    StreamsGroupDescribeRequest.group_ids
);

impl Listing for wire::DescribeProducersRequest {
    fn items(&self) -> impl Iterator<Item = Items> {
        self.topics.iter().map(|it| topic(&it.name, &it.partition_indexes))
    }

    fn drop_repeats(&mut self) {
        let mut repeats = Repeats::new();
        for topic in &mut self.topics {
            topic.partition_indexes.retain(|index| repeats.keeps((*index, topic.name.clone())));
        }
    }
}

/// A group's offset of one partition, or all of its offsets.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Offsets {
    All { group: Str },
    One { partition: i32, topic_id: Uuid, topic: Str, group: Str },
}

impl Offsets {
    fn one(group: &Str, topic: &Str, topic_id: Uuid, partition: i32) -> Self {
        Self::One { partition, topic_id, topic: topic.clone(), group: group.clone() }
    }
}

impl Listing for wire::OffsetFetchRequest {
    fn items(&self) -> impl Iterator<Item = Items> {
        let single = self.topics.iter().flatten().map(|it| topic(&it.name, &it.partition_indexes));
        let batched = self.groups.iter().flat_map(|listed| {
            let topics = listed.topics.iter().flatten();
            group(&listed.group_id, topics.map(|it| topic(&it.name, &it.partition_indexes)))
        });
        group(&self.group_id, single).chain(batched)
    }

    fn drop_repeats(&mut self) {
        let mut repeats = Repeats::new();
        for topic in self.topics.iter_mut().flatten() {
            topic.partition_indexes.retain(|index| {
                repeats.keeps(Offsets::one(&self.group_id, &topic.name, Uuid::ZERO, *index))
            });
        }

        self.groups.retain_mut(|group| {
            let id = &group.group_id;
            for topic in group.topics.iter_mut().flatten() {
                topic.partition_indexes.retain(|index| {
                    repeats.keeps(Offsets::one(id, &topic.name, topic.topic_id, *index))
                });
            }
            group.topics.is_some() || repeats.keeps(Offsets::All { group: id.clone() })
        });
    }
}

impl Listing for wire::DescribeShareGroupOffsetsRequest {
    fn items(&self) -> impl Iterator<Item = Items> {
        self.groups.iter().flat_map(|listed| {
            let topics = listed.topics.iter().flatten();
            group(&listed.group_id, topics.map(|it| topic(&it.topic_name, &it.partitions)))
        })
    }

    fn drop_repeats(&mut self) {
        let mut repeats = Repeats::new();
        self.groups.retain(|it| it.topics.is_some() || repeats.keeps(it.group_id.clone()));
    }
}
