//! The records of `__share_group_state`, in Kafka's format.
//!
//! | type | value |
//! |---|---|
//! | 0 | a snapshot of the whole state, or a tombstone that deletes the share partition |
//! | 1 | an update with the changes since the previous record |
//!
//! Both keys hold the group, topic ID and partition. All messages are version 0.

use super::delivery_state_ranges::Deliveries;
use super::partition_requests::{SharePartition, StateBatch};
use super::state::{Snapshot, Update};
use crate::record::{CoordinatorRecord, decode, encode, value_version};
use bytes::{Buf, Bytes};
use keld_types::{GroupId, Offset, PartitionIndex, TopicId, TopicIdPartition, Uuid};
use keld_wire::coordinator_records::{
    ShareSnapshotKey, ShareSnapshotValue, ShareUpdateKey, ShareUpdateValue, share_snapshot_value,
    share_update_value,
};
use keld_wire::{Decode, Str};

const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;

/// A parsed `__share_group_state` record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Change {
    Snapshot(Snapshot),
    Update(Update),
    Deleted,
}

/// Parses a `__share_group_state` record into the share partition that it belongs to and the change
/// to its state. On failure, returns the reason.
pub(super) fn parse(record: &CoordinatorRecord) -> Result<(SharePartition, Change), String> {
    let mut key = record.key.clone();
    match key.try_get_i16() {
        Ok(SNAPSHOT) => {
            let key: ShareSnapshotKey = decode(key, 0, "snapshot key")?;
            let of = share_partition(&key.group_id, key.topic_id, key.partition);
            let Some(value) = &record.value else { return Ok((of, Change::Deleted)) };
            Ok((of, Change::Snapshot(read_snapshot(value)?)))
        }
        Ok(UPDATE) => {
            let key: ShareUpdateKey = decode(key, 0, "update key")?;
            let of = share_partition(&key.group_id, key.topic_id, key.partition);
            let value = record.value.as_ref().ok_or("update without a value")?;
            Ok((of, Change::Update(read_update(value)?)))
        }
        Ok(other) => Err(format!("record type {other}")),
        Err(_) => Err("key too short".to_owned()),
    }
}

fn share_partition(group: &str, topic_id: Uuid, partition: i32) -> SharePartition {
    let partition = PartitionIndex::new(partition);
    let partition = TopicIdPartition { topic_id: TopicId::new(topic_id), partition };
    SharePartition { group: GroupId::new(group), partition }
}

fn value<T: Decode>(value: &Bytes, what: &str) -> Result<T, String> {
    let (version, body) = value_version(value)?;
    decode(body, version, what)
}

fn read_snapshot(bytes: &Bytes) -> Result<Snapshot, String> {
    let value: ShareSnapshotValue = value(bytes, "snapshot")?;
    let start_offset = Offset::new(value.start_offset);
    let batches = value.state_batches.iter().map(|it| StateBatch {
        first_offset: Offset::new(it.first_offset),
        last_offset: Offset::new(it.last_offset),
        delivery_state: it.delivery_state,
        delivery_count: it.delivery_count,
    });
    Ok(Snapshot {
        snapshot_epoch: value.snapshot_epoch,
        state_epoch: value.state_epoch,
        leader_epoch: value.leader_epoch,
        start_offset,
        delivery_complete_count: value.delivery_complete_count,
        created_ms: value.create_timestamp,
        written_ms: value.write_timestamp,
        deliveries: Deliveries::of(batches, start_offset)?,
    })
}

fn read_update(bytes: &Bytes) -> Result<Update, String> {
    let value: ShareUpdateValue = value(bytes, "update")?;
    let start_offset = Offset::new(value.start_offset);
    let batches = value.state_batches.iter().map(|it| StateBatch {
        first_offset: Offset::new(it.first_offset),
        last_offset: Offset::new(it.last_offset),
        delivery_state: it.delivery_state,
        delivery_count: it.delivery_count,
    });
    Ok(Update {
        snapshot_epoch: value.snapshot_epoch,
        leader_epoch: value.leader_epoch,
        start_offset,
        delivery_complete_count: value.delivery_complete_count,
        deliveries: Deliveries::of(batches, start_offset)?,
    })
}

fn snapshot_key(of: &SharePartition) -> Bytes {
    let key = ShareSnapshotKey {
        group_id: Str::from(of.group.as_str()),
        topic_id: of.partition.topic_id.uuid(),
        partition: of.partition.partition.get(),
        ..ShareSnapshotKey::default()
    };
    encode(SNAPSHOT, &key, 0)
}

pub(super) fn snapshot(of: &SharePartition, snapshot: &Snapshot) -> CoordinatorRecord {
    let batches = snapshot.deliveries.batches().map(|it| share_snapshot_value::StateBatch {
        first_offset: it.first_offset.get(),
        last_offset: it.last_offset.get(),
        delivery_state: it.delivery_state,
        delivery_count: it.delivery_count,
        ..share_snapshot_value::StateBatch::default()
    });
    let value = ShareSnapshotValue {
        snapshot_epoch: snapshot.snapshot_epoch,
        state_epoch: snapshot.state_epoch,
        leader_epoch: snapshot.leader_epoch,
        start_offset: snapshot.start_offset.get(),
        delivery_complete_count: snapshot.delivery_complete_count,
        create_timestamp: snapshot.created_ms,
        write_timestamp: snapshot.written_ms,
        state_batches: batches.collect(),
        ..ShareSnapshotValue::default()
    };
    CoordinatorRecord { key: snapshot_key(of), value: Some(encode(0, &value, 0)) }
}

/// Builds the tombstone that deletes a share partition.
pub(super) fn tombstone(of: &SharePartition) -> CoordinatorRecord {
    CoordinatorRecord { key: snapshot_key(of), value: None }
}

pub(super) fn update(of: &SharePartition, update: &Update) -> CoordinatorRecord {
    let key = ShareUpdateKey {
        group_id: Str::from(of.group.as_str()),
        topic_id: of.partition.topic_id.uuid(),
        partition: of.partition.partition.get(),
        ..ShareUpdateKey::default()
    };
    let batches = update.deliveries.batches().map(|it| share_update_value::StateBatch {
        first_offset: it.first_offset.get(),
        last_offset: it.last_offset.get(),
        delivery_state: it.delivery_state,
        delivery_count: it.delivery_count,
        ..share_update_value::StateBatch::default()
    });
    let value = ShareUpdateValue {
        snapshot_epoch: update.snapshot_epoch,
        leader_epoch: update.leader_epoch,
        start_offset: update.start_offset.get(),
        delivery_complete_count: update.delivery_complete_count,
        state_batches: batches.collect(),
        ..ShareUpdateValue::default()
    };
    CoordinatorRecord { key: encode(UPDATE, &key, 0), value: Some(encode(0, &value, 0)) }
}
