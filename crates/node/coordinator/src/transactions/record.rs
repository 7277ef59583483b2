//! The records of `__transaction_state`, as Kafka writes them.
//!
//! ```text
//! key   = type: int16 = 0, TransactionLogKey at version 0
//! value = version: int16, TransactionLogValue at that version      (absent: a tombstone)
//! ```
//!
//! Version 1 of the value has the producer ids before and after, and the version of the client; it
//! is written from level 1 of `transaction.version` on, and for clients that speak as if it were.

use super::transaction::{Producer, Transaction, TransactionStatus, TransactionVersion};
use crate::record::{CoordinatorRecord, decode, encode, value_version};
use bytes::Buf;
use keld_types::{
    PartitionIndex, ProducerEpoch, ProducerId, TopicName, TopicPartition, TransactionalId,
};
use keld_wire::Str;
use keld_wire::coordinator_records::transaction_log_value::PartitionsSchema;
use keld_wire::coordinator_records::{TransactionLogKey, TransactionLogValue};

/// The type of the only kind of record there is.
const TRANSACTION_LOG: i16 = 0;

/// What a transactional id is from here on.
pub(super) fn transaction(
    id: &TransactionalId,
    transaction: &Transaction,
    level: i16,
) -> CoordinatorRecord {
    let mut topics: Vec<PartitionsSchema> = Vec::new();
    for partition in &transaction.partitions {
        let index = partition.partition.get();
        match topics.last_mut() {
            Some(topic) if &*topic.topic == partition.topic.as_str() => {
                topic.partition_ids.push(index);
            }
            _another => topics.push(PartitionsSchema {
                topic: Str::from(partition.topic.as_str()),
                partition_ids: vec![index],
                ..PartitionsSchema::default()
            }),
        }
    }
    let mut value = TransactionLogValue {
        producer_id: transaction.producer.id.get(),
        producer_epoch: transaction.producer.epoch.get(),
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_status: transaction.status.id(),
        transaction_partitions: (transaction.status != TransactionStatus::Empty).then_some(topics),
        transaction_last_update_timestamp_ms: transaction.updated_ms,
        transaction_start_timestamp_ms: transaction.started_ms,
        ..TransactionLogValue::default()
    };
    let has_ids = level >= 1 || transaction.version == TransactionVersion::V2;
    let version = i16::from(has_ids);
    if has_ids {
        value.previous_producer_id = transaction.previous_id.get();
        value.next_producer_id = transaction.next_id.get();
        value.client_transaction_version = transaction.version.level();
    }
    CoordinatorRecord { key: key(id), value: Some(encode(version, &value, version)) }
}

/// Forgets a transactional id.
pub(super) fn tombstone(id: &TransactionalId) -> CoordinatorRecord {
    CoordinatorRecord { key: key(id), value: None }
}

fn key(id: &TransactionalId) -> bytes::Bytes {
    let key = TransactionLogKey {
        transactional_id: Str::from(id.as_str()),
        ..TransactionLogKey::default()
    };
    encode(TRANSACTION_LOG, &key, 0)
}

/// Reads a record; says why when it cannot be understood.
pub(super) fn parse(
    record: &CoordinatorRecord,
) -> Result<(TransactionalId, Option<Transaction>), String> {
    let mut key = record.key.clone();
    match key.try_get_i16() {
        Ok(TRANSACTION_LOG) => {}
        Ok(other) => return Err(format!("record type {other}")),
        Err(_) => return Err("key too short".to_owned()),
    }
    let key: TransactionLogKey = decode(key, 0, "transaction key")?;
    let id = TransactionalId::new(&*key.transactional_id);
    let Some(value) = &record.value else { return Ok((id, None)) };
    let (version, body) = value_version(value)?;
    if !(0..=1).contains(&version) {
        return Err(format!("transaction value of version {version}"));
    }
    let value: TransactionLogValue = decode(body, version, "transaction value")?;
    let status = TransactionStatus::of_id(value.transaction_status)
        .ok_or_else(|| format!("transaction status {}", value.transaction_status))?;
    let topics = value.transaction_partitions.unwrap_or_default();
    let partitions = topics.iter().flat_map(|topic| {
        let name = TopicName::new(&*topic.topic);
        let partition =
            move |index: &i32| TopicPartition::new(name.clone(), PartitionIndex::new(*index));
        topic.partition_ids.iter().map(partition)
    });
    let transaction = Transaction {
        producer: Producer {
            id: ProducerId::new(value.producer_id),
            epoch: ProducerEpoch::new(value.producer_epoch),
        },
        previous_id: ProducerId::new(value.previous_producer_id),
        next_id: ProducerId::new(value.next_producer_id),
        last_epoch: ProducerEpoch::NONE,
        timeout_ms: value.transaction_timeout_ms,
        status,
        partitions: partitions.collect(),
        started_ms: value.transaction_start_timestamp_ms,
        updated_ms: value.transaction_last_update_timestamp_ms,
        version: TransactionVersion::of_level(value.client_transaction_version),
    };
    Ok((id, Some(transaction)))
}
