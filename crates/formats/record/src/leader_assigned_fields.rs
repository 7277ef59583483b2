//! In-place updates of the batch fields that the leader assigns.
//!
//! The CRC does not cover the base offset or leader epoch. It covers the timestamp, so changing
//! that recomputes it. Each function takes the bytes of one complete batch (as checked by
//! [`crate::RecordBatch`]) and does nothing if they are shorter than a header.

use crate::attributes::{Attributes, TimestampType};
use crate::crc::crc32c;
use crate::header::{
    ATTRIBUTES_POSITION, CRC_POSITION, CRC_START, HEADER_LENGTH, LEADER_EPOCH_POSITION,
    MAX_TIMESTAMP_POSITION,
};
use keld_types::{LeaderEpoch, Offset};

/// Overwrites the base offset in an encoded batch.
pub fn stamp_base_offset(batch: &mut [u8], base_offset: Offset) {
    put(batch, 0, &base_offset.get().to_be_bytes());
}

/// Overwrites the partition leader epoch in an encoded batch.
pub fn stamp_leader_epoch(batch: &mut [u8], epoch: LeaderEpoch) {
    put(batch, LEADER_EPOCH_POSITION, &epoch.get().to_be_bytes());
}

/// Overwrites the timestamp type and max timestamp in an encoded batch, and recomputes the CRC if
/// either changed.
pub fn stamp_max_timestamp(batch: &mut [u8], timestamp_type: TimestampType, max_timestamp: i64) {
    let Some(header) = batch.first_chunk::<HEADER_LENGTH>() else { return };
    let mut bits = [0; 2];
    bits.copy_from_slice(&header[ATTRIBUTES_POSITION..ATTRIBUTES_POSITION + 2]);
    let attributes = Attributes::new(i16::from_be_bytes(bits));
    let mut stored = [0; 8];
    stored.copy_from_slice(&header[MAX_TIMESTAMP_POSITION..MAX_TIMESTAMP_POSITION + 8]);
    if attributes.timestamp_type() == timestamp_type && i64::from_be_bytes(stored) == max_timestamp
    {
        return;
    }
    let attributes = attributes.with_timestamp_type(timestamp_type);
    put(batch, ATTRIBUTES_POSITION, &attributes.bits().to_be_bytes());
    put(batch, MAX_TIMESTAMP_POSITION, &max_timestamp.to_be_bytes());
    let crc = crc32c(&batch[CRC_START..]);
    put(batch, CRC_POSITION, &crc.to_be_bytes());
}

fn put(batch: &mut [u8], position: usize, value: &[u8]) {
    if batch.len() >= HEADER_LENGTH {
        batch[position..position + value.len()].copy_from_slice(value);
    }
}
