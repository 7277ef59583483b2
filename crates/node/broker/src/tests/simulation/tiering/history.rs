//! The committed records of a partition, which the oracle learns from the replicas' local logs.

use crate::node::Node;
use bytes::Bytes;
use keld_log::{PartitionLog, ReadBounds};
use keld_record::batches;
use keld_replication::Partition;
use keld_types::{Offset, PartitionIndex};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A replica's offsets at one moment.
pub(super) struct Replica {
    pub(super) node: i32,
    partition: Arc<Partition>,
    pub(super) log_start: i64,
    pub(super) local_start: i64,
    pub(super) last_stable: i64,
    pub(super) high_watermark: i64,
    pub(super) log_end: i64,
}

/// A committed record batch.
pub(super) struct Batch {
    pub(super) end: i64,
    pub(super) max_timestamp: i64,
    pub(super) bytes: Bytes,
}

/// The committed batches of a partition, and the highest offsets that any replica has had.
#[derive(Default)]
pub(super) struct PartitionHistory {
    /// The partition's committed batches, by base offset.
    pub(super) batches: BTreeMap<i64, Batch>,
    pub(super) end: i64,
    pub(super) log_start: i64,
    pub(super) last_stable: i64,
}

impl Replica {
    pub(super) fn of(node: &Node, topic: &str, index: i32) -> Option<Self> {
        let partition = node.partitions.partition(topic, PartitionIndex::new(index))?;
        let replica = |log: &mut PartitionLog| Self {
            node: node.config().node_id.get(),
            partition: Arc::clone(&partition),
            log_start: log.log_start_offset().get(),
            local_start: log.local_start_offset().get(),
            last_stable: log.last_stable_offset().get(),
            high_watermark: log.high_watermark().get(),
            log_end: log.log_end_offset().get(),
        };
        partition.with_log(replica)
    }

    /// The committed local batches from `offset` to the end of its segment.
    fn read(&self, offset: i64) -> Result<Bytes, String> {
        let bounds = ReadBounds {
            offset_max: Offset::new(self.high_watermark),
            bytes_max: 1 << 20,
            min_one_batch: true,
            with_aborted: false,
        };
        let read = |log: &mut PartitionLog| {
            let data = log.read(Offset::new(offset), &bounds).map_err(|it| it.to_string())?;
            data.read_all().map_err(|it| it.to_string())
        };
        self.partition.with_log(read).unwrap_or_else(|| Err("the log is gone".to_owned()))
    }
}

impl PartitionHistory {
    /// Extends the partition's known history with the committed batches in `replica` that follow
    /// it.
    pub(super) fn learn(&mut self, replica: &Replica) -> Result<(), String> {
        self.log_start = self.log_start.max(replica.log_start);
        self.last_stable = self.last_stable.max(replica.last_stable);
        while (replica.local_start..replica.high_watermark).contains(&self.end) {
            let from = self.end;
            self.merge(replica.read(from)?, from)?;
            if self.end == from {
                return Err(format!("node {} has no batch at offset {from}", replica.node));
            }
        }
        Ok(())
    }

    /// Checks the record batches in `bytes`, which were read at `offset`, and adds the new ones to
    /// the partition's known history. The batches must be consecutive, begin with the one that
    /// contains `offset`, and match those already known. Returns the offset after the last whole
    /// batch.
    pub(super) fn merge(&mut self, bytes: Bytes, offset: i64) -> Result<i64, String> {
        let mut next = None;
        for batch in batches(bytes).map_while(Result::ok) {
            let header = *batch.header();
            let (base, end) = (header.base_offset.get(), header.next_offset().get());
            if !next.map_or((base..end).contains(&offset), |next| next == base) {
                return Err(format!(
                    "offsets {base}..{end} in place of {}",
                    next.unwrap_or(offset)
                ));
            }
            next = Some(end);
            let bytes = Bytes::copy_from_slice(batch.bytes());
            match self.batches.get(&base) {
                Some(known) if known.bytes == bytes => {}
                None if base == self.end && batch.verify_crc().is_ok() => {
                    let max_timestamp = header.max_timestamp;
                    self.batches.insert(base, Batch { end, max_timestamp, bytes });
                    self.end = end;
                }
                _ => return Err(format!("the batch at {base} is not the committed one")),
            }
        }
        Ok(next.unwrap_or(offset))
    }

    /// The offsets and values of the records from `offset` on, which must begin a batch.
    pub(super) fn values(&self, offset: i64) -> Vec<(i64, Bytes)> {
        let mut values = Vec::new();
        for (_, known) in self.batches.range(offset..) {
            for batch in batches(known.bytes.clone()) {
                for record in batch.unwrap().records().unwrap() {
                    let record = record.unwrap();
                    values.push((record.offset.get(), record.value.unwrap_or_default()));
                }
            }
        }
        values
    }
}
