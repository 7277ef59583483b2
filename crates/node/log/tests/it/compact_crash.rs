//! Crash tests for compaction. A scripted workload runs on a simulated disk, and the log is
//! restarted from the state after each disk operation. The simulated crashes are a kill, and power
//! losses that keep any subset of the unsynced writes.
//!
//! After every crash the log opens without damage or leftover files. Each key has its newest
//! durable record and no superseded one after it, and no aborted record is visible. Producer
//! sequences continue, reads work from any offset, and the next compaction succeeds.

use crate::compacting::{DELETE_RETENTION_MS, Op, World, Writer};
use crate::support::*;
use keld_env::Disk;
use keld_env::sim::{Crash, SimDisk};
use std::collections::BTreeMap;

/// A small seeded random number generator.
struct Rng(u64);

impl Rng {
    fn roll(&mut self, sides: u64) -> u64 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % sides
    }
}

/// The state that a crash test expects the log to have after the first `changes` operations on the
/// simulated disk.
struct Expected {
    changes: usize,
    /// The offset below which all records were synced to disk.
    durable: i64,
    /// The offset below which the log is fully compacted, so that each key has at most one record.
    cleaned: i64,
    /// Compaction has not changed any record at or above this offset.
    touched: i64,
    sequences: BTreeMap<i64, i32>,
}

fn op(rng: &mut Rng) -> Op {
    match rng.roll(20) {
        0..=9 => {
            let id = rng.roll(2) as u8;
            let producer = match rng.roll(4) {
                0 => Writer::Plain,
                1 => Writer::Idempotent(id),
                _ => Writer::Transactional(id),
            };
            let records =
                (0..1 + rng.roll(4)).map(|_| (1 + rng.roll(7) as u8, rng.roll(4) > 0)).collect();
            Op::Batch { producer, records, codec: (rng.roll(2) * 3) as u8 }
        }
        10..=13 => Op::End { producer: rng.roll(2) as u8, commit: rng.roll(2) == 0 },
        14 => Op::Roll,
        15 => Op::Wait(DELETE_RETENTION_MS + 1),
        16 => Op::CompactSome(3 + rng.roll(5) as u8),
        _ => Op::Compact,
    }
}

fn run(seed: u64, steps: u32) -> (World, Vec<Expected>) {
    let mut world = World::new();
    world.config.segment_bytes = 700;
    world.log.set_config(world.config.clone());
    world.disk.record();
    let mut rng = Rng(seed);
    let mut known = Vec::new();
    for _ in 0..steps {
        world.run(&op(&mut rng));
        world.log.flush(world.now_ms).unwrap();
        if rng.roll(3) == 0 {
            world.directory.note_offsets(&world.log);
            world.directory.write_checkpoints().unwrap();
        }
        known.push(Expected {
            changes: world.disk.recorded(),
            durable: world.log.log_end_offset().get(),
            cleaned: world.cleaned,
            touched: world.touched,
            sequences: world.sequences.clone(),
        });
    }
    (world, known)
}

/// A guard that prints a description of the simulated crash if a test assertion panics.
struct Context<'a>(&'a str);

impl Drop for Context<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("in the state: {}", self.0);
        }
    }
}

/// Checks that the log recovers correctly from a simulated crash after the first `changes` disk
/// operations.
fn check(work: &World, known: &[Expected], changes: usize, disk: SimDisk, context: &str) {
    let _context = Context(context);
    let done = known.iter().rev().find(|known| known.changes <= changes);
    let next = known.iter().find(|known| known.changes > changes).or(done);
    let directory = open_directory(&disk);
    let mut log = open_log(&directory, &work.config)
        .unwrap_or_else(|error| panic!("{context}: does not open: {error}"));
    assert!(log.damaged().is_empty(), "{context}: damaged {:?}", log.damaged());
    let end = log.log_end_offset();
    let durable = done.map_or(0, |done| done.durable);
    assert!(end.get() >= durable, "{context}: ends at {end}, but {durable} was durable");
    log.set_high_watermark(end);
    for entry in disk.list(&file("")).unwrap() {
        let is_left = [".cleaned", ".swap", ".deleted"].iter().any(|m| entry.name.ends_with(m));
        assert!(!is_left, "{context}: {} is left", entry.name);
    }
    if let Some(done) = done.filter(|_| end.get() == durable) {
        let last = |id: &i64| {
            let infos = log.producers();
            infos.iter().find(|info| info.producer_id.get() == *id).map(|info| info.last_sequence)
        };
        for (id, next) in &done.sequences {
            assert_eq!(last(id), Some(next - 1), "{context}: producer {id}");
        }
    }
    let mut world = World {
        disk,
        directory,
        log,
        config: work.config.clone(),
        now_ms: work.now_ms,
        written: work.written.iter().filter(|(seen, _)| seen.offset < end.get()).cloned().collect(),
        txns: work.txns.clone(),
        open: BTreeMap::new(),
        sequences: BTreeMap::new(),
        cleaned: done.map_or(0, |done| done.cleaned),
        touched: next.map_or(0, |next| next.touched),
        counter: work.counter,
        is_restored: true,
    };
    let visible = world.check_all();
    // The log still accepts appends and can be compacted again.
    world.run(&Op::Batch { producer: Writer::Plain, records: vec![(1, true)], codec: 0 });
    world.run(&Op::Roll);
    world.run(&Op::Compact);
    let after = world.check_all();
    assert!(after.len() > visible.len() || end != world.log.last_stable_offset(), "{context}");
}

#[test]
fn every_state_a_crash_of_a_compaction_can_leave_is_recovered() {
    let mut count = 0;
    let seeds = [1, 2, 3];
    for seed in seeds {
        let (work, known) = run(seed, 60);
        assert!(known.last().unwrap().cleaned > 0, "seed {seed} compacts nothing");
        let recorded = work.disk.recorded();
        for changes in 0..=recorded {
            let mut crashes = vec![Crash::Killed, Crash::PowerLossAll];
            crashes.extend((0..4).map(|n| Crash::PowerLoss { seed: seed * 1000 + n }));
            let killed = work.disk.crashed_at(changes, Crash::Killed).unwrap();
            let unsynced = killed.unsynced();
            // Keep only one operation, or drop only one.
            for one in 0..unsynced.min(5) {
                let only = (0..unsynced).map(|n| n == unsynced - 1 - one).collect();
                let all_but = (0..unsynced).map(|n| n != unsynced - 1 - one).collect();
                crashes.extend([Crash::Keep(only), Crash::Keep(all_but)]);
            }
            for (crash, disk) in killed.distinct_crashes(&crashes) {
                let context = format!("seed {seed}, {changes} of {recorded} changes, {crash:?}");
                check(&work, &known, changes, disk, &context);
            }
            count += crashes.len();
        }
    }
    println!("crash enumeration of compaction: seeds {seeds:?}, {count} crashes");
    assert!(count >= 10_000, "only {count} crashes");
}
