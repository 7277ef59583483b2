//! A leader's partition at one moment, for whoever wants to know what producers wait for. Nothing is kept
//! for it: it shows in what is there anyway.

use crate::partition::{CountsWhen, Partition};
use crate::state::{Role, State};
use keld_log::PartitionLog;
use keld_types::{BrokerId, Offset};
use std::sync::Arc;

/// See the module.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Glance {
    /// The first offset that is left.
    pub log_start: Offset,
    /// The end of the log.
    pub log_end: Offset,
    /// The log's end when this node began to lead.
    pub led_from: Offset,
    /// The end of what is committed.
    pub high_watermark: Offset,
    /// The same without what open transactions hold back.
    pub last_stable: Offset,
    /// Bytes of the log.
    pub bytes: u64,
    /// What somebody waits for who wrote here; `None` where nobody does.
    pub awaited: Option<Awaited>,
    /// Replicas that are not in sync, and for how many milliseconds, as far as that is known.
    pub out_of_sync: Vec<(BrokerId, Option<i64>)>,
}

/// What appends wait for before they are committed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Awaited {
    /// This node's disk.
    pub is_disk: bool,
    /// Replicas in sync that do not have them yet.
    pub replicas: Vec<BrokerId>,
}

impl Partition {
    /// `None` unless this node leads the partition and can use its log.
    pub fn glance(&self) -> Option<Glance> {
        self.peek(|state| {
            let log = state.log.as_ref().filter(|log| !log.is_failed())?;
            let Role::Leader(leadership) = &state.role else { return None };
            let now_ms = state.brokers.as_ref().map(|brokers| brokers.now_ms());
            let replicas = state.followers.replicas().iter();
            let out_of_sync = replicas.filter(|replica| !leadership.isr.contains(&replica.id));
            let out_of_sync = out_of_sync.map(|replica| {
                let behind_ms = now_ms.map(|now_ms| now_ms - replica.last_caught_up_ms);
                // One that never was has no time.
                (replica.id, behind_ms.filter(|ms| *ms < i64::MAX / 4))
            });
            Some(Glance {
                log_start: log.log_start_offset(),
                log_end: log.log_end_offset(),
                led_from: leadership.epoch_start,
                high_watermark: log.high_watermark(),
                last_stable: log.last_stable_offset(),
                bytes: log.size_bytes(),
                awaited: awaited(state, log, &leadership.isr),
                out_of_sync: out_of_sync.collect(),
            })
        })
    }

    /// Bytes of its log here, whoever leads; none while its directory is offline.
    pub fn size_bytes(&self) -> u64 {
        self.peek(|state| state.log.as_ref().map_or(0, PartitionLog::size_bytes))
    }
}

fn awaited(state: &State, log: &PartitionLog, isr: &[BrokerId]) -> Option<Awaited> {
    // Whoever has given up holds his place no more.
    let waits = state.commits.iter().filter(|(_, slot)| Arc::strong_count(slot) > 1);
    let required = waits.map(|(required, _)| *required).max()?;
    let counts_durable =
        state.settings.counts_when == CountsWhen::Durable || state.held_at.is_some();
    let replicas = state.followers.replicas().iter();
    let lacking = replicas.filter(|it| isr.contains(&it.id) && it.log_end < required);
    Some(Awaited {
        is_disk: counts_durable && log.durable_offset() < required,
        replicas: lacking.map(|replica| replica.id).collect(),
    })
}
