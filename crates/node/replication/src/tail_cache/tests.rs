//! Tests that the in-memory cache of recent batches (tail cache) returns the same data as the log,
//! across all log operations.

use super::*;
use crate::partition::tests::{World, append, batch_of_sizes, registration, settings, world};
use crate::{Blocking, Partition, ReadFrom, ReadRequest, Waiter};
use keld_types::IsolationLevel;
use proptest::prelude::*;

const CONSUMER: ReadFrom = ReadFrom::Consumer(IsolationLevel::ReadUncommitted);

/// One operation that a randomized test of the cache of recent batches performs on a partition.
#[derive(Clone, Debug)]
enum Step {
    /// A test step that appends a single-record batch of this size.
    Append(usize),
    Truncate(i64),
    DeleteRecords(i64),
    Roll,
    /// A test step that appends directly to the log as a follower would, bypassing the cache of
    /// recent batches.
    AppendAsFollower(usize),
    ReplaceAll,
    Evict,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        8 => (1usize..3000).prop_map(Step::Append),
        2 => (30_000usize..40_000).prop_map(Step::Append),
        1 => (0i64..5).prop_map(Step::Truncate),
        1 => (0i64..5).prop_map(Step::DeleteRecords),
        1 => Just(Step::Roll),
        1 => (1usize..3000).prop_map(Step::AppendAsFollower),
        1 => Just(Step::ReplaceAll),
        1 => Just(Step::Evict),
    ];
    proptest::collection::vec(step, 1..40)
}

fn tailed(world: &World) -> Arc<TailCaches> {
    let tails = TailCaches::new(1 << 20);
    world.partition.enable_tail_cache(&tails);
    world.partition.apply(&registration(1, 0, 0, &[1]));
    wait_at_end(&world.partition);
    tails
}

fn request(offset: Offset, bytes_max: usize, min_one_batch: bool) -> ReadRequest {
    ReadRequest {
        offset,
        bytes_max,
        min_one_batch,
        from: CONSUMER,
        current_leader_epoch: None,
        last_fetched_epoch: None,
    }
}

fn wait_at_end(partition: &Partition) {
    let end = partition.offsets().unwrap().high_watermark;
    let seen = partition.read(&request(end, 1, true), Blocking::Allowed).unwrap().seen;
    assert!(partition.watch(&Waiter::new(1), 0, CONSUMER, seen));
}

fn perform(world: &World, tails: &TailCaches, step: &Step) {
    let partition = &world.partition;
    let end = partition.offsets().unwrap().log_end;
    match step {
        Step::Append(size) => {
            append(partition, &batch_of_sizes(&[*size])).unwrap();
        }
        Step::Truncate(back) => {
            let to = Offset::new((end.get() - back).max(0));
            partition.with_log(|log| log.truncate_to(to, 0).unwrap()).unwrap();
        }
        Step::DeleteRecords(back) => {
            let offsets = partition.offsets().unwrap();
            let to = (offsets.high_watermark + -*back).max(offsets.log_start);
            partition.delete_records(Some(to)).unwrap();
        }
        Step::Roll => {
            // Lower the segment size, so that the next append rolls.
            let settings = partition.settings();
            let mut small = (*settings).clone();
            small.log.segment_bytes = 50_000;
            partition.configure(small);
        }
        Step::AppendAsFollower(size) => {
            let mut bytes = batch_of_sizes(&[*size]).bytes().to_vec();
            bytes[..8].copy_from_slice(&end.get().to_be_bytes());
            bytes[12..16].copy_from_slice(&0i32.to_be_bytes());
            let taken = partition.with_log(|log| {
                log.append_as_follower(&bytes.into(), keld_types::LeaderEpoch::new(0), 0)
            });
            taken.unwrap().unwrap();
            // Seen by readers from the next append on.
        }
        Step::ReplaceAll => {
            let to = end.next();
            partition.with_log(|log| log.truncate_fully_and_start_at(to, 0).unwrap()).unwrap();
        }
        Step::Evict => {
            let slot = partition.state().tail.slot.clone();
            if let Some(slot) = slot {
                slot.clear();
            }
            assert_eq!(tails.bytes(), 0);
        }
    }
}

/// Returns the total length of the complete record batches at the start of `bytes`.
fn whole(bytes: &Bytes) -> usize {
    let batches = keld_record::batches(bytes.clone()).map_while(Result::ok);
    batches.map(|batch| batch.header().size()).sum()
}

/// Asserts that a read through the in-memory cache of recent batches equals a read from the log
/// files. Returns whether the cache served the read.
fn compare(world: &World, offset: Offset, bytes_max: usize, min_one_batch: bool) -> bool {
    let request = request(offset, bytes_max, min_one_batch);
    let by_tail = world.partition.read(&request, Blocking::Allowed).map(|read| read.data.unwrap());
    let (had, by_log) = {
        let mut state = world.partition.state();
        let bounds = ReadBounds {
            offset_max: state.log.as_ref().unwrap().high_watermark(),
            bytes_max,
            min_one_batch,
            with_aborted: false,
        };
        let state = &mut *state;
        let log = state.log.as_mut().unwrap();
        let allowed = log.check_read(offset, bounds.offset_max);
        let had = allowed.is_ok_and(|max| state.tail.read(log, offset, max, &bounds).is_some());
        (had, log.read(offset, &bounds))
    };
    match (by_tail, by_log) {
        (Ok(tail), Ok(log)) => {
            assert_eq!(tail.is_first_batch_incomplete, log.is_first_batch_incomplete);
            // `has_more` need not be set for a zero-byte request.
            assert!(bytes_max == 0 || tail.has_more == log.has_more);
            let (tail, log) = (tail.read_all().unwrap(), log.read_all().unwrap());
            // The log does not know every batch boundary, so a size-limited read may end a few
            // batches earlier or with a partial batch.
            let (by_tail, by_log) = (whole(&tail), whole(&log));
            assert!(by_log <= by_tail && by_tail - by_log <= bytes_max / 8);
            assert_eq!(tail[..by_log], log[..by_log]);
            assert_eq!(tail.is_empty(), log.is_empty());
        }
        (Err(_), Err(_)) => {}
        (tail, log) => panic!("{tail:?} from the tail, {log:?} from the log"),
    }
    had
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]
    #[test]
    fn cached_reads_match_log_reads(
        steps in steps(),
        reads in proptest::collection::vec((0i64..12, 0usize..80_000, any::<bool>()), 1..8),
    ) {
        let world = world(settings(i64::MAX, 1));
        let tails = tailed(&world);
        for step in &steps {
            perform(&world, &tails, step);
            for (back, bytes_max, min_one_batch) in &reads {
                let end = world.partition.offsets().unwrap().log_end;
                let offset = Offset::new((end.get() - back).max(0));
                compare(&world, offset, *bytes_max, *min_one_batch);
            }
        }
    }
}

#[test]
fn a_caught_up_consumer_is_served_from_memory() {
    let world = world(settings(i64::MAX, 1));
    let tails = tailed(&world);
    assert_eq!(tails.bytes(), 0, "nothing is held for nobody");
    for size in [10, 5000, 20_000] {
        let appended = append(&world.partition, &batch_of_sizes(&[size])).unwrap();
        let offset = appended.info.first_offset;
        assert!(compare(&world, offset, 1 << 20, true), "{size}");
        let request = request(offset, 1 << 20, true);
        let data = world.partition.read(&request, Blocking::Refused).unwrap().data.unwrap();
        assert!(data.bytes.is_some() && data.ranges.is_empty(), "{size}: bytes in memory");
    }
    let request = request(Offset::ZERO, 1 << 20, true);
    append(&world.partition, &batch_of_sizes(&[10_000])).unwrap();
    let data = world.partition.read(&request, Blocking::Refused).unwrap().data.unwrap();
    assert!(data.bytes.is_none() && data.ranges.len() == 1, "a longer answer is a range");
    assert!(compare(&world, Offset::ZERO, 1 << 20, true));
    assert!(tails.bytes() > 35_000);
}

#[test]
fn an_unread_tail_cache_is_dropped() {
    let world = world(settings(i64::MAX, 1));
    let tails = tailed(&world);
    let megabyte = batch_of_sizes(&[500_000, 500_000]);
    append(&world.partition, &megabyte).unwrap();
    assert!(world.partition.state().tail.is_open());
    for _ in 0..4 {
        append(&world.partition, &megabyte).unwrap();
    }
    assert!(!world.partition.state().tail.is_open());
    assert_eq!(tails.bytes(), 0);
    wait_at_end(&world.partition);
    append(&world.partition, &batch_of_sizes(&[100])).unwrap();
    assert!(tails.bytes() > 0, "a fetch is waiting again");
}

#[test]
fn total_cache_size_is_bounded_and_the_least_recently_read_tail_is_evicted() {
    let tails = TailCaches::new(100_000);
    let worlds: Vec<World> = (0..3).map(|_| world(settings(i64::MAX, 1))).collect();
    for world in &worlds {
        world.partition.enable_tail_cache(&tails);
        world.partition.apply(&registration(1, 0, 0, &[1]));
        wait_at_end(&world.partition);
        append(&world.partition, &batch_of_sizes(&[25_000])).unwrap();
    }
    let offset = Offset::ZERO;
    for world in &worlds {
        assert!(compare(world, offset, 1 << 20, true), "all fit");
    }
    compare(&worlds[0], offset, 1 << 20, true);
    append(&worlds[2].partition, &batch_of_sizes(&[20_000])).unwrap();
    assert!(tails.bytes() <= 100_000, "{}", tails.bytes());
    assert!(compare(&worlds[0], offset, 1 << 20, true), "read last but one");
    assert!(!compare(&worlds[1], offset, 1 << 20, true), "read longest ago");
    drop(worlds);
    assert_eq!(tails.bytes(), 0, "what is gone is not counted");
}

#[test]
fn bytes_copied_into_responses_are_bounded_by_the_cache_limit() {
    let world = world(settings(i64::MAX, 1));
    let tails = tailed(&world);
    append(&world.partition, &batch_of_sizes(&[20_000])).unwrap();
    let read = || {
        let request = request(Offset::ZERO, 1 << 20, true);
        world.partition.read(&request, Blocking::Allowed).unwrap().data.unwrap()
    };
    // A thousand stalled consumers hold their responses.
    let answers: Vec<_> = (0..1000).map(|_| read()).collect();
    let copies = answers.iter().filter(|data| data.bytes.is_some()).count();
    assert!(tails.copied_bytes() <= 1 << 20, "{} bytes", tails.copied_bytes());
    assert_eq!(copies, (1 << 20) / answers[0].length);
    let expected = answers[0].read_all().unwrap();
    for data in &answers {
        assert_eq!(data.length, expected.len());
        assert_eq!(data.read_all().unwrap(), expected, "a range has the same bytes");
    }
    drop((answers, expected));
    assert_eq!(tails.copied_bytes(), 0);
    assert!(read().bytes.is_some());
}
