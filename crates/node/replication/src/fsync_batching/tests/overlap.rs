//! Tests of journal rounds that overlap and overtake each other, while segments roll.

use super::*;
use keld_env::{BoxFuture, DIRECT_BLOCK_BYTES};
use std::task::Context;

/// A simulated write yields before and after it reaches the disk. This makes each take 1 or 9 ms.
pub(super) fn delayed(env: Env, mut task: BoxFuture<()>) -> BoxFuture<()> {
    let mut is_pending =
        move || task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending();
    Box::pin(async move {
        while is_pending() {
            let delay = Duration::from_millis(1 + env.random.next_u64() % 2 * 8);
            env.clock.sleep_until(env.clock.monotonic() + delay).await;
        }
    })
}

/// Whether a record has reached the journal before one that precedes it.
fn has_gap(disk: &SimDisk) -> bool {
    ["/d/.keld-journal-0", "/d/.keld-journal-1"].into_iter().any(|path| {
        let content = disk.content(Path::new(path)).unwrap_or_default();
        let blocks = content.chunks(DIRECT_BLOCK_BYTES);
        !blocks.map(|block| !block.starts_with(b"KJR1")).is_sorted()
    })
}

#[test]
fn committed_records_survive_every_crash_with_reordered_writes() {
    const APPENDS: usize = 120;
    let world = world_with(7, 3, true);
    let env = world.process.env();
    world.starts.delays.get_or_init(|| env.clone());
    let disk = world.process.disk();
    disk.record();

    let mut known = Vec::new();
    let mut was_reordered = false;
    for millisecond in 0..APPENDS * 3 + 50 {
        let index = millisecond / 3;
        if index * 3 == millisecond && index < APPENDS {
            append(&world.partitions, index / 2 % 3).unwrap();
        }
        world.simulation.run_for(Duration::from_millis(1)).unwrap();

        let committed = |it: &Arc<Partition>| it.offsets().unwrap().high_watermark.get();
        known.push((disk.recorded(), world.partitions.iter().map(committed).collect::<Vec<_>>()));
        was_reordered |= has_gap(disk);
    }

    assert!(was_reordered);
    check_every_crash(&world, &known, APPENDS, 7);
}
