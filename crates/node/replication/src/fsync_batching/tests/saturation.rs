//! Tests of the choice between file syncs and a volume sync, in rounds of a few logs.

use super::*;

const PARTITIONS: usize = 8;
/// About 17 KiB per partition.
const RECORDS_PER_ROUND: usize = 100;
/// Nothing else takes this long, so it identifies a round that synced the volume.
const VOLUME_SYNC: Duration = Duration::from_millis(3);

fn delay(world: &World, operation: DiskOperation, path_contains: &str, latency: Duration) {
    world.process.disk().inject(DiskFault {
        operation: Some(operation),
        path_contains: path_contains.to_owned(),
        skip: 0,
        times: u64::MAX,
        effect: FaultEffect::Latency(latency),
    });
}

/// Partitions whose segments do not roll, and whose files all exist.
fn started(uses_journal: bool) -> World {
    let period = uses_journal.then_some(Duration::from_secs(1));
    let world = world_with_journal_bytes(5, PARTITIONS, period, 16 << 20);
    for partition in &world.partitions {
        partition.configure(Settings { log: LogConfig::default(), ..settings() });
    }
    (0..3).for_each(|_| assert!(outcomes(&world).iter().all(Result::is_ok)));
    delay(&world, DiskOperation::SyncVolume, "", VOLUME_SYNC);
    world
}

/// Commits records to every partition, and returns whether a volume sync did that.
fn syncs_volume(world: &World) -> bool {
    let clock = &world.process.env().clock;
    let begun = clock.monotonic();
    for index in 0..PARTITIONS * (RECORDS_PER_ROUND - 1) {
        append(&world.partitions, index % PARTITIONS).unwrap();
    }
    assert!(outcomes(world).iter().all(Result::is_ok));
    clock.monotonic() - begun == VOLUME_SYNC
}

#[test]
fn a_few_logs_sync_their_own_files() {
    assert!(!syncs_volume(&started(false)));
}

#[test]
fn a_few_logs_share_a_volume_sync_once_the_disk_is_saturated() {
    let world = started(true);
    delay(&world, DiskOperation::Write, "journal", Duration::from_millis(200));

    assert!((0..40).any(|_| syncs_volume(&world)));

    let committed: Vec<_> =
        world.partitions.iter().map(|held| held.offsets().unwrap().log_end.get()).collect();
    let found = world.process.disk().crashed(Crash::PowerLossAll);
    check(&found, &committed, &|| "a power loss".to_owned());
}
