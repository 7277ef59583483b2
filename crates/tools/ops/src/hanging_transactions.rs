//! Finds hanging transactions: those open in a partition that the transaction coordinator does not
//! list as a participant. They block every `read_committed` consumer.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::{
    AbortedTransaction, ActiveProducer, Admin, ApiError, ApiResult, TransactionDescription,
    TransactionFilter,
};
use keld_types::{BrokerId, ErrorCode, ProducerId, TopicName, TopicPartition, TransactionalId};

use crate::command_error::Failure;
use crate::kafka_error_messages::kafka_message;

/// A producer with an open transaction in a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Open {
    /// The partition in which the transaction is open.
    pub partition: TopicPartition,
    /// The producer's state in that partition.
    pub producer: ActiveProducer,
}

/// The result of a search that an outage may have left incomplete.
#[derive(Debug)]
pub struct Search<T> {
    /// The transactions that are known to hang.
    pub found: Vec<T>,
    /// A reason why there may be more.
    pub gap: Option<Failure>,
}

/// Finds hanging transactions whose last record is older than `idle_since_ms`. Queries `broker`
/// if given, otherwise the partition leaders.
pub async fn find(
    admin: &Admin,
    partitions: &[TopicPartition],
    broker: Option<BrokerId>,
    idle_since_ms: i64,
) -> Result<Vec<Open>, Failure> {
    let Search { found, gap } = search(admin, partitions, broker, idle_since_ms).await?;
    gap.map_or(Ok(found), Err)
}

/// Like [`find`], but continues if a partition or a coordinator is not available.
pub(crate) async fn search(
    admin: &Admin,
    partitions: &[TopicPartition],
    broker: Option<BrokerId>,
    idle_since_ms: i64,
) -> Result<Search<Open>, Failure> {
    let mut open = Vec::new();
    let mut gap = None;
    for (partition, producers) in admin.active_producers(partitions, broker).await? {
        let failure = |error: &ApiError| {
            let cause = kafka_message(error);
            Failure::failed(format!("cannot describe the producers of {partition}: {cause}"))
        };
        let producers = match producers {
            Ok(producers) => producers,
            Err(error) if error.code == ErrorCode::LEADER_NOT_AVAILABLE => {
                gap.get_or_insert_with(|| failure(&error));
                continue;
            }
            Err(error) => return Err(failure(&error)),
        };
        let silent = producers.into_iter().filter(|producer| {
            producer.transaction_start.is_some() && producer.last_timestamp < idle_since_ms
        });
        open.extend(silent.map(|producer| Open { partition: partition.clone(), producer }));
    }
    if open.is_empty() {
        return Ok(Search { found: open, gap });
    }

    let producers: BTreeSet<ProducerId> = open.iter().map(|open| open.producer.id).collect();
    let filter = TransactionFilter {
        producers: producers.into_iter().collect(),
        ..TransactionFilter::default()
    };
    let ids: BTreeMap<ProducerId, TransactionalId> = admin
        .list_transactions(&filter)
        .await?
        .into_iter()
        .map(|listing| (listing.producer_id, listing.id))
        .collect();
    let names: Vec<TransactionalId> = ids.values().cloned().collect();
    let described = admin.describe_transactions(&names).await?;
    for (id, result) in &described {
        match result {
            Err(error) if error.code != ErrorCode::TRANSACTIONAL_ID_NOT_FOUND => {
                return Err(Failure::failed(format!(
                    "transactional id {id}: {}",
                    kafka_message(error)
                )));
            }
            Ok(_) | Err(_) => {}
        }
    }
    open.retain(|open| !is_known(open, &ids, &described));

    // A transaction that no coordinator has listed may belong to one that did not respond.
    if let Some(unlisted) = open.iter().find(|open| !ids.contains_key(&open.producer.id))
        && lacks_coordinator(admin).await?
    {
        gap = Some(Failure::failed(format!(
            "cannot tell whether the transaction of producer {} in {} hangs: a transaction \
             coordinator is not available",
            unlisted.producer.id, unlisted.partition
        )));
        open.retain(|open| ids.contains_key(&open.producer.id));
    }
    Ok(Search { found: open, gap })
}

/// Whether a broker is missing from the list of transactions, or a coordinator has no broker.
async fn lacks_coordinator(admin: &Admin) -> Result<bool, Failure> {
    let client = admin.client();
    if client.outage_policy().is_some_and(|policy| !policy.omitted_brokers().is_empty()) {
        return Ok(true);
    }

    let name = TopicName::new("__transaction_state");
    let metadata = client.refresh_topics([name.clone()], false).await?;
    let topic = metadata.topics.get(&name);
    Ok(topic.is_some_and(|topic| topic.partitions.iter().any(|it| it.leader.is_none())))
}

/// Lists the partitions of `topics`, or of all topics if it is empty. Internal topics are included
/// because offsets are also written transactionally. With `broker`, lists only partitions that have
/// a replica there.
pub async fn partitions(
    admin: &Admin,
    topics: &[TopicName],
    broker: Option<BrokerId>,
) -> Result<Vec<TopicPartition>, Failure> {
    let client = admin.client();
    let metadata = if topics.is_empty() {
        client.refresh_all().await?
    } else {
        client.refresh_topics(topics.iter().cloned(), false).await?
    };
    let mut partitions = Vec::new();
    for name in topics {
        if let Some(error) = metadata.refused.get(name) {
            return Err(Failure::failed(format!("topic {name}: {}", kafka_message(error))));
        }
    }
    let is_wanted = |name| topics.is_empty() || topics.contains(name);
    for topic in metadata.topics.values().filter(|topic| is_wanted(&topic.name)) {
        let with_replica = topic
            .partitions
            .iter()
            .filter(|partition| broker.is_none_or(|broker| partition.replicas.contains(&broker)));
        partitions.extend(
            with_replica.map(|partition| TopicPartition::new(topic.name.clone(), partition.index)),
        );
    }
    Ok(partitions)
}

/// Builds the request that aborts a producer's open transaction in a partition. Returns `None` if
/// the producer epoch is out of range.
pub fn aborted(
    partition: &TopicPartition,
    producer: &ActiveProducer,
) -> Option<AbortedTransaction> {
    Some(AbortedTransaction {
        partition: partition.clone(),
        producer_id: producer.id,
        producer_epoch: i16::try_from(producer.epoch).ok()?,
        // A producer with no marker yet reports -1, and coordinator epochs start at 0.
        coordinator_epoch: producer.coordinator_epoch.max(0),
    })
}

/// Whether a transaction coordinator still tracks the open transaction, and so will complete it. A
/// coordinator lists those partitions of a transaction that have no commit or abort marker yet.
fn is_known(
    open: &Open,
    ids: &BTreeMap<ProducerId, TransactionalId>,
    described: &BTreeMap<TransactionalId, ApiResult<TransactionDescription>>,
) -> bool {
    let description = ids.get(&open.producer.id).and_then(|id| described.get(id));
    matches!(description, Some(Ok(found)) if found.partitions.contains(&open.partition))
}

#[cfg(test)]
mod tests {
    use keld_client::ApiError;
    use keld_types::{Offset, PartitionIndex, TopicName};

    use super::*;

    #[test]
    fn a_transaction_that_its_coordinator_lists_is_not_hanging() {
        let partition =
            |index| TopicPartition::new(TopicName::new("t"), PartitionIndex::new(index));
        let open = |index, id| Open {
            partition: partition(index),
            producer: ActiveProducer {
                id: ProducerId::new(id),
                epoch: 0,
                last_sequence: 0,
                last_timestamp: 0,
                coordinator_epoch: 0,
                transaction_start: Some(Offset::ZERO),
            },
        };
        let id = TransactionalId::new;
        let ids = BTreeMap::from([(ProducerId::new(1), id("a")), (ProducerId::new(2), id("b"))]);
        let description = TransactionDescription {
            coordinator: BrokerId::new(1),
            producer_id: ProducerId::new(1),
            producer_epoch: 0,
            state: "Ongoing".to_owned(),
            timeout_ms: 1,
            started_ms: Some(0),
            partitions: vec![partition(0)],
        };
        let gone = ApiError { code: ErrorCode::TRANSACTIONAL_ID_NOT_FOUND, message: None };
        let described = BTreeMap::from([(id("a"), Ok(description)), (id("b"), Err(gone))]);
        assert!(is_known(&open(0, 1), &ids, &described));
        for hanging in [open(1, 1), open(0, 2), open(0, 3)] {
            assert!(!is_known(&hanging, &ids, &described), "{hanging:?}");
        }
    }
}
