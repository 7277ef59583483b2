//! The records of `__transaction_state`, in Kafka's format.
//!
//! ```text
//! key   = type: int16 = 0, TransactionLogKey at version 0
//! value = version: int16, TransactionLogValue at that version      (absent: a tombstone)
//! ```
//!
//! Value version 1 adds the previous and next producer IDs and the client's transaction version. It
//! is written from `transaction.version` 1 on, and always for version 2 clients.

use super::transaction::{Producer, Transaction, TransactionStatus, TransactionVersion};
use crate::record::{CoordinatorRecord, decode, encode, value_version};
use bytes::Buf;
use keld_types::{
    PartitionIndex, ProducerEpoch, ProducerId, TopicName, TopicPartition, TransactionalId,
};
use keld_wire::Str;
use keld_wire::coordinator_records::transaction_log_value::PartitionsSchema;
use keld_wire::coordinator_records::{TransactionLogKey, TransactionLogValue};

/// The record type ID of a transaction state record, the only type in `__transaction_state`.
const TRANSACTION_LOG: i16 = 0;

/// Builds the record with a transactional ID's new state.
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

/// Builds the tombstone of a transactional ID.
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

/// Parses a `__transaction_state` record, or returns the reason it is not understood.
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
