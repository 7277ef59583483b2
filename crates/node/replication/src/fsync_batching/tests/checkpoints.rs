//! Tests of checkpoints with a long period, which run in steps.

use super::*;

/// Partitions whose segments do not roll, and whose next appends are journaled.
fn journaling(partitions: usize, period_s: u64) -> World {
    let world = world_with_period(5, partitions, Some(Duration::from_secs(period_s)));
    for partition in &world.partitions {
        partition.configure(Settings { log: LogConfig::default(), ..settings() });
    }
    (0..3).for_each(|_| assert!(outcomes(&world).iter().all(Result::is_ok)));
    world.simulation.run_for(Duration::from_secs(5)).unwrap();
    world
}

/// The seconds until a segment is synced, after a write to all partitions.
fn seconds_until_synced(partitions: usize, period_s: u64, keeps_writing: bool) -> Option<u64> {
    let world = journaling(partitions, period_s);
    assert!(outcomes(&world).iter().all(Result::is_ok));

    let disk = world.process.disk();
    let segment = Path::new("/d/t-7/00000000000000000000.log");
    (1..10).find(|_| {
        for _ in 0..2 {
            if keeps_writing {
                append(&world.partitions, 0).unwrap();
            }
            world.simulation.run_for(Duration::from_millis(501)).unwrap();
        }
        disk.crashed(Crash::PowerLossAll).content(segment).unwrap()
            == disk.content(segment).unwrap()
    })
}

#[test]
fn many_active_segments_are_synced_less_often_but_within_the_period() {
    assert_eq!(seconds_until_synced(8, 30, true), Some(1));
    assert_eq!(seconds_until_synced(130, 30, true), Some(3));
    assert_eq!(seconds_until_synced(130, 2, true), Some(2));
    assert_eq!(seconds_until_synced(130, 1, true), Some(1));
    assert_eq!(seconds_until_synced(130, 30, false), Some(1), "the writes stopped");
}

#[test]
fn committed_records_survive_a_power_loss_while_files_are_recycled_in_steps() {
    let world = journaling(40, 30);
    let disk = world.process.disk();

    let known = run(&world, 400, 2, 5);

    assert!(known.len() > 70, "{} rounds do not overwrite a journal file", known.len());
    for (changes, committed) in &known {
        for crash in [Crash::PowerLossAll, Crash::PowerLoss { seed: *changes as u64 }] {
            let found = disk.crashed_at(*changes, crash.clone()).unwrap();
            check(&found, committed, &|| format!("{changes} changes, {crash:?}"));
        }
    }
}

#[test]
fn the_journal_grows_without_a_checkpoint_and_keeps_its_records() {
    let world = world_with_journal_bytes(5, 130, Some(Duration::from_secs(30)), 256 << 20);
    for partition in &world.partitions {
        partition.configure(Settings { log: LogConfig::default(), ..settings() });
    }
    let commit = || {
        assert!(outcomes(&world).iter().all(Result::is_ok));
        world.simulation.run_for(Duration::from_millis(10)).unwrap();
    };
    let disk = world.process.disk();
    let segment = Path::new("/d/t-7/00000000000000000000.log");
    let synced_bytes = || disk.crashed(Crash::PowerLossAll).content(segment).unwrap().len();
    (0..3).for_each(|_| commit());
    let before = synced_bytes();

    (0..50).for_each(|_| commit());

    assert_eq!(disk.content(Path::new("/d/.keld-journal-0")).unwrap().len(), 2 << 20);
    assert_eq!(synced_bytes(), before);
    check(&disk.crashed(Crash::PowerLossAll), &[53; 130], &|| "a power loss".to_owned());
}

#[test]
fn committed_records_survive_every_crash_while_the_journal_grows() {
    let world = world_with_journal_bytes(7, 2, Some(Duration::from_secs(30)), 1 << 20);

    enumerate_in(&world, 200, 1, 7);

    let journal = world.process.disk().content(Path::new("/d/.keld-journal-0")).unwrap();
    assert_eq!(journal.len(), 512 << 10);
}
