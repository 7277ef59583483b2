//! The faults. They overlap freely, except where that would leave no intact copy of a committed
//! record: no two replicas are corrupted at the same offsets, and a disk that has lost confirmed
//! writes catches up before the next fault begins.

use super::run::{BROKERS, PARTITION_DIR, Run};
use keld_env::sim::{Crash, DiskFault, DiskOperation, FaultEffect, SimDisk, SplitMix};
use keld_env::{Disk as _, OpenMode};
use keld_metadata::PartitionRegistration;
use keld_record::{BatchHeader, HEADER_LENGTH};
use keld_types::{BrokerEpoch, BrokerId};
use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Matches the paths of the partition's segments, indexes and snapshots.
const SEGMENT_FILES: &str = "/t-0/0";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fault {
    HungDisk,
    SlowDisk,
    FullDisk,
    BitRot,
    LostSegment,
    IgnoredFlushes,
    FailedSync,
    Absence,
    PowerLoss,
}

const ALL: [Fault; 9] = [
    Fault::HungDisk,
    Fault::SlowDisk,
    Fault::FullDisk,
    Fault::BitRot,
    Fault::LostSegment,
    Fault::IgnoredFlushes,
    Fault::FailedSync,
    Fault::Absence,
    Fault::PowerLoss,
];

/// A seed's kinds of faults, and what the earlier ones have destroyed.
#[derive(Debug)]
pub(super) struct Faults {
    kinds: Vec<Fault>,
    /// The offsets that each broker may have lost.
    corrupted: Vec<(i32, Range<i64>)>,
    /// The broker that has lost confirmed writes and is not in sync again, and its earlier epoch.
    catching_up: Option<(i32, BrokerEpoch)>,
}

/// A segment file, and the offsets up to the next one.
struct SegmentOnDisk {
    path: PathBuf,
    offsets: Range<i64>,
    is_active: bool,
}

impl Faults {
    pub(super) fn new(random: &mut SplitMix) -> Self {
        let mut kinds = Vec::new();
        while kinds.len() < 2 {
            kinds = ALL.into_iter().filter(|_| random.below(2) == 0).collect();
        }
        Self { kinds, corrupted: Vec::new(), catching_up: None }
    }

    /// Notes that broker `id` loses `offsets`, unless another broker may have lost one of them.
    fn may_corrupt(&mut self, id: i32, offsets: Range<i64>) -> bool {
        let is_last_copy = self.corrupted.iter().any(|(other, lost)| {
            *other != id && lost.start < offsets.end && offsets.start < lost.end
        });
        if !is_last_copy {
            self.corrupted.push((id, offsets));
        }
        !is_last_copy
    }
}

impl Fault {
    /// Injects one of the seed's faults into a random broker, if that is possible now.
    pub(super) fn inject_any(run: &mut Run) {
        if let Some((id, epoch)) = run.faults.catching_up {
            if !is_in_sync(run, id) || run.cluster.epoch(id) <= epoch {
                return;
            }
            run.faults.catching_up = None;
        }

        let fault = run.faults.kinds[run.random.below(run.faults.kinds.len() as u64) as usize];
        let id = BROKERS[run.random.below(3) as usize];
        match fault {
            Self::BitRot => flip_bit(run, id),
            _ if run.hosts[&id].down.is_some() => None,
            Self::HungDisk => delay_syncs(run, id, 3000..6000),
            Self::SlowDisk => delay_syncs(run, id, 100..900),
            Self::FullDisk => fill_disk(run, id),
            Self::LostSegment => lose_segment(run, id),
            Self::IgnoredFlushes => ignore_flushes(run, id),
            Self::FailedSync => fail_sync(run, id),
            Self::Absence => leave(run, id),
            Self::PowerLoss => lose_power(run, id, None),
        };
    }
}

fn registration(run: &Run) -> Option<PartitionRegistration> {
    run.cluster.partition(&run.cluster.controller.1, 0)
}

fn is_in_sync(run: &Run, id: i32) -> bool {
    registration(run).is_some_and(|known| known.isr.contains(&BrokerId::new(id)))
}

fn millis(random: &mut SplitMix, range: Range<u64>) -> Duration {
    Duration::from_millis(range.start + random.below(range.end - range.start))
}

fn pick<T>(random: &mut SplitMix, mut choices: Vec<T>) -> Option<T> {
    let count = choices.len() as u64;
    (count > 0).then(|| choices.swap_remove(random.below(count) as usize))
}

fn heal_later(run: &mut Run, id: i32) {
    let at = run.cluster.now() + millis(&mut run.random, 2000..5000);
    run.host(id).heals_at = Some(at);
}

fn delay_syncs(run: &mut Run, id: i32, each_ms: Range<u64>) -> Option<()> {
    let each = millis(&mut run.random, each_ms);
    run.history.note_fault(&format!("each sync of broker {id} takes {each:?}"));
    run.hosts[&id].machine.slow_sync(each);
    heal_later(run, id);
    Some(())
}

/// Leaves only the reserve, which the metadata log and the checkpoints can use.
fn fill_disk(run: &mut Run, id: i32) -> Option<()> {
    run.history.note_fault(&format!("the disk of broker {id} is full"));
    let disk = run.cluster.disk(id);
    let space = disk.space(Path::new("/data")).unwrap();
    disk.set_capacity(space.total_bytes - space.usable_bytes + (40 << 10));
    disk.inject(DiskFault {
        operation: Some(DiskOperation::Write),
        path_contains: SEGMENT_FILES.to_owned(),
        skip: 0,
        times: u64::MAX,
        effect: FaultEffect::Error(ErrorKind::StorageFull),
    });
    run.host(id).may_fail = true;
    heal_later(run, id);
    Some(())
}

/// The pages of the failed sync stay in the cache, and never reach the disk.
fn fail_sync(run: &mut Run, id: i32) -> Option<()> {
    let path = pick(&mut run.random, vec![SEGMENT_FILES, ".log", ".keld-journal", "leader-epoch"])?;
    run.history.note_fault(&format!("broker {id} fails to sync a file that matches {path}"));
    run.cluster.disk(id).inject(DiskFault {
        operation: Some(DiskOperation::Sync),
        path_contains: path.to_owned(),
        skip: 0,
        times: 1,
        effect: FaultEffect::Error(ErrorKind::Other),
    });
    run.host(id).may_fail = true;
    run.host(id).has_stale_cache = true;
    Some(())
}

/// The broker stays away for longer than `retention.ms` and `delete.retention.ms`.
fn leave(run: &mut Run, id: i32) -> Option<()> {
    if run.running().len() < BROKERS.len() {
        return None;
    }
    let until = run.cluster.now() + millis(&mut run.random, 5000..7000);
    run.history.note_fault(&format!("broker {id} is away until {until:?}"));
    let disk = match run.random.below(3) {
        0 if !run.hosts[&id].may_fail => run.cluster.stop(id).crashed(Crash::Killed),
        1 => run.cut_power(id),
        _ => run.cluster.kill(id),
    };
    run.host(id).down = Some((disk, until));
    Some(())
}

/// Cuts the power of the broker or of all that run. It comes back with the disk `stale`, if given.
fn lose_power(run: &mut Run, id: i32, mut stale: Option<SimDisk>) -> Option<()> {
    let mut ids = if run.random.below(3) == 0 { vec![id] } else { run.running() };
    let first = run.random.below(ids.len() as u64) as usize;
    ids.rotate_left(first);
    run.history.note_fault(&format!("the brokers {ids:?} lose power"));

    let disks: Vec<SimDisk> = ids.iter().map(|id| run.cut_power(*id)).collect();
    if ids.len() > 1 && run.random.below(2) == 0 {
        run.restart_controller();
    }
    for (other, disk) in ids.into_iter().zip(disks) {
        run.start(other, stale.take_if(|_| other == id).unwrap_or(disk));
        run.cluster.run_for(run.random.below(300));
    }
    Some(())
}

/// The broker's disk confirms flushes without making them, until a power loss. Another running
/// replica is in sync then, so the disks that lie are a minority of those that have the records.
fn ignore_flushes(run: &mut Run, id: i32) -> Option<()> {
    let epoch = registration(run).filter(|_| is_in_sync(run, id))?.leader_epoch;
    let write = run.workload.send_random(&run.cluster, &mut run.random);
    run.cluster.run_for(50);
    run.workload.is_acknowledged(write).then_some(())?;

    let stale = run.cluster.disk(id).crashed(Crash::PowerLossAll);
    for _ in 0..1 + run.random.below(4) {
        run.workload.send_random(&run.cluster, &mut run.random);
        run.cluster.run_for(run.random.below(200));
    }
    let has_witness = run.running().into_iter().any(|other| other != id && is_in_sync(run, other));
    if !has_witness || !is_in_sync(run, id) || registration(run)?.leader_epoch != epoch {
        return None;
    }

    run.history.note_fault(&format!("the disk of broker {id} has ignored its last flushes"));
    run.faults.catching_up = Some((id, run.cluster.epoch(id)));
    run.running().into_iter().for_each(|other| run.cluster.disk(other).heal());
    lose_power(run, id, Some(stale))
}

/// The segments of the partition, and its checkpointed recovery point. Above that, recovery cannot
/// tell a corrupt last batch from a torn write.
fn segments(disk: &SimDisk) -> Option<(Vec<SegmentOnDisk>, i64)> {
    let checkpoint = disk.content(Path::new("/data/recovery-point-offset-checkpoint")).ok()?;
    let checkpoint = String::from_utf8(checkpoint).ok()?;
    let recovery_point = checkpoint.lines().find_map(|line| line.strip_prefix("t 0 "))?;

    let dir = Path::new(PARTITION_DIR);
    let entries = disk.list(dir).ok()?;
    let bases = entries.iter().filter_map(|it| it.name.strip_suffix(".log")?.parse::<i64>().ok());
    let bases: Vec<i64> = bases.collect();
    let segment = |(index, base): (usize, &i64)| SegmentOnDisk {
        path: dir.join(format!("{base:020}.log")),
        offsets: *base..bases.get(index + 1).copied().unwrap_or(i64::MAX),
        is_active: index + 1 == bases.len(),
    };
    Some((bases.iter().enumerate().map(segment).collect(), recovery_point.parse().ok()?))
}

/// The positions and headers of a file's batches, up to the first that is corrupt.
fn intact_batches(content: &[u8]) -> Vec<(usize, BatchHeader)> {
    let mut batches = Vec::new();
    let mut position = 0;
    while let Ok(header) = BatchHeader::parse_stored(&content[position..])
        && let Some(batch) = content.get(position..position + header.size())
        && keld_record::stored_crc(batch) == header.crc
    {
        batches.push((position, header));
        position += header.size();
    }
    batches
}

/// Flips a bit of an acknowledged batch, outside its base offset and leader epoch, which no checksum
/// covers.
fn flip_bit(run: &mut Run, id: i32) -> Option<()> {
    let down = run.hosts[&id].down.as_ref().map(|(disk, _)| disk.clone());
    let disk = down.unwrap_or_else(|| run.cluster.disk(id).clone());
    let (segments, recovery_point) = segments(&disk)?;
    let segment = pick(&mut run.random, segments)?;
    let batches = intact_batches(&disk.content(&segment.path).ok()?);

    let writes = run.workload.writes();
    let is_acknowledged = |index: &usize| {
        let header = &batches[*index].1;
        let offset = header.base_offset.get();
        offset < recovery_point
            && writes
                .iter()
                .any(|it| it.offset == Some(offset) && it.timestamp == header.max_timestamp)
    };
    let index = pick(&mut run.random, (0..batches.len()).filter(is_acknowledged).collect())?;
    let (start, header) = batches[index];

    // The log cannot tell which offsets between the neighbours the batch had.
    let previous = index.checked_sub(1).map(|before| batches[before].1.next_offset().get());
    let to = match batches.get(index + 1) {
        Some((_, following)) => following.base_offset.get(),
        None if segment.is_active => header.next_offset().get(),
        None => segment.offsets.end,
    };
    run.faults.may_corrupt(id, previous.unwrap_or(segment.offsets.start)..to).then_some(())?;

    let length = if run.random.below(2) == 0 { HEADER_LENGTH } else { header.size() };
    let byte = pick(&mut run.random, (8..12).chain(16..length).collect::<Vec<usize>>())?;
    let mask = 1_u8 << run.random.below(8);
    let offset = header.base_offset;
    run.history
        .note_fault(&format!("broker {id}: byte {byte} of offset {offset} has {mask} flipped"));
    disk.flip_bits(&segment.path, (start + byte) as u64, mask).ok()
}

/// Removes or shortens a sealed segment of a running broker, and runs the health check.
fn lose_segment(run: &mut Run, id: i32) -> Option<()> {
    let replica = run.cluster.replica(id).filter(|it| it.is_online() && !it.is_damaged())?;
    let committed = replica.offsets().filter(|_| !run.hosts[&id].may_fail)?.high_watermark.get();
    let disk = run.cluster.disk(id).clone();
    let (mut segments, recovery_point) = segments(&disk)?;
    segments.retain(|it| it.offsets.end <= committed.min(recovery_point));
    let SegmentOnDisk { path, offsets, .. } = pick(&mut run.random, segments)?;
    let length = disk.content(&path).ok().filter(|content| !content.is_empty())?.len() as u64;
    run.faults.may_corrupt(id, offsets.clone()).then_some(())?;

    if run.random.below(2) == 0 {
        run.history.note_fault(&format!("broker {id} loses the segment of {offsets:?}"));
        disk.remove_file(&path).unwrap();
        disk.sync_dir(Path::new(PARTITION_DIR)).unwrap();
    } else {
        let kept = run.random.below(length);
        run.history.note_fault(&format!("broker {id} keeps {kept} bytes of {offsets:?}"));
        let file = disk.open(&path, OpenMode::Write).unwrap();
        file.truncate(kept).unwrap();
        file.sync_data().unwrap();
    }
    run.cluster.node(id).partitions.check_files();
    Some(())
}
