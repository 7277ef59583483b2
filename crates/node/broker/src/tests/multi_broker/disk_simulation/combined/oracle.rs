//! Compares the replicas' logs with the acknowledged writes and with each other.

use super::workload::Write;
use keld_log::{PartitionLog, ReadBounds};
use std::collections::BTreeMap;

pub(super) const RETENTION_MS: i64 = 3000;

/// The topic's cleanup policy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Cleanup {
    Never,
    Retention,
    Compaction,
}

/// A record's key and value.
type Content = (String, Option<String>);

/// The records of one replica, by offset.
#[derive(Debug)]
pub(super) struct Records {
    start: i64,
    end: i64,
    by_offset: BTreeMap<i64, Content>,
}

/// Reads a whole log, and verifies its checksums.
pub(super) fn read(log: &mut PartitionLog) -> Result<Records, String> {
    let mut next = log.log_start_offset();
    let end = log.log_end_offset();
    let bounds = ReadBounds {
        offset_max: end,
        bytes_max: 1 << 20,
        min_one_batch: true,
        with_aborted: false,
    };
    let mut records = Records { start: next.get(), end: end.get(), by_offset: BTreeMap::new() };
    while next < end {
        let data = log.read(next, &bounds).map_err(|error| error.to_string())?;
        let before = next;
        for batch in keld_record::batches(data.read_all().unwrap()) {
            let batch = batch.ok().filter(|batch| batch.verify_crc().is_ok());
            let batch = batch.ok_or_else(|| format!("the batch at offset {next} is corrupt"))?;
            for record in batch.records().unwrap().map(Result::unwrap) {
                let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
                let key = text(record.key.as_deref().unwrap());
                let content = (key, record.value.as_deref().map(text));
                if records.by_offset.insert(record.offset.get(), content).is_some() {
                    return Err(format!("offset {} is stored twice", record.offset));
                }
            }
            next = batch.header().next_offset();
        }
        if next <= before {
            return Err(format!("there is no batch at offset {next}"));
        }
    }
    Ok(records)
}

impl Records {
    /// The newest record of each key, with its offset.
    fn newest(&self) -> BTreeMap<&str, (i64, Option<&str>)> {
        let mut newest = BTreeMap::new();
        for (offset, (key, value)) in &self.by_offset {
            newest.insert(key.as_str(), (*offset, value.as_deref()));
        }
        newest
    }

    /// Checks that every acknowledged write is here, unless the cleanup policy may have removed it.
    pub(super) fn check_writes(
        &self,
        writes: &[Write],
        cleanup: Cleanup,
        now_ms: i64,
    ) -> Result<(), String> {
        let newest = self.newest();
        for write in writes {
            let Some(offset) = write.offset else { continue };
            let Write { key, value, .. } = write;
            let is_right = match (self.by_offset.get(&offset), cleanup) {
                (Some(found), _) => found.0 == *key && found.1 == *value,
                (None, Cleanup::Never) => false,
                (None, Cleanup::Retention) => {
                    offset < self.start && now_ms - write.timestamp > RETENTION_MS
                }
                (None, Cleanup::Compaction) => match newest.get(key.as_str()) {
                    Some((at, _)) => *at > offset,
                    // A tombstone without an acknowledgement may have been committed.
                    None => writes.iter().any(|other| {
                        other.key == *key
                            && other.value.is_none()
                            && other.offset.is_none_or(|at| at >= offset)
                    }),
                },
            };
            if !is_right {
                return Err(format!("the acknowledged write of {key} at offset {offset} is lost"));
            }
        }
        Ok(())
    }

    /// Checks that this replica has converged with `other`.
    pub(super) fn check_equal(&self, other: &Self, cleanup: Cleanup) -> Result<(), String> {
        if self.end != other.end {
            return Err(format!("the log ends at {} instead of {}", self.end, other.end));
        }
        if cleanup != Cleanup::Compaction {
            let start = self.start.max(other.start);
            let is_equal = self.by_offset.range(start..).eq(other.by_offset.range(start..));
            return if is_equal { Ok(()) } else { Err("the records differ".to_owned()) };
        }

        if let Some((offset, _)) = self.by_offset.iter().find(|(_, (_, value))| value.is_none()) {
            return Err(format!("the tombstone at offset {offset} does not expire"));
        }
        let is_equal = self.newest() == other.newest();
        if is_equal { Ok(()) } else { Err("the keys' newest records differ".to_owned()) }
    }

    /// The offset and key of each record, with a minus before a deleted key.
    pub(super) fn summary(&self) -> String {
        let entry = |(offset, (key, value)): (&i64, &Content)| {
            format!("{offset}:{}{key:.7}", if value.is_none() { "-" } else { "" })
        };
        self.by_offset.iter().map(entry).collect::<Vec<_>>().join(" ")
    }
}
