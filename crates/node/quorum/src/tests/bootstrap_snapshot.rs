//! A directory whose first records are in the snapshot at offset 0, as Kafka 4.4 formats it.

use super::{DIR, formatted, layers, on_disk, open, register_and_unfence, world};
use keld_env::Disk;
use keld_metadata::snapshot::SnapshotId;
use std::path::Path;

#[test]
fn the_records_of_the_snapshot_at_offset_0_reach_the_log() {
    let (mut simulation, process) = world(1);
    let layers = layers(&[], true);
    formatted(process.env(), &layers);
    let disk: &dyn Disk = &*process.env().disk;
    let checkpoint = Path::new(DIR).join("bootstrap.checkpoint");
    let dir = Path::new(DIR).join("__cluster_metadata-0");
    let snapshot = dir.join(format!("{}.checkpoint", SnapshotId::BOOTSTRAP));
    disk.create_dir_all(&dir).expect("created");
    disk.rename(&checkpoint, &snapshot).expect("moved");

    let (mut core, directory) = open(process.env(), &layers).expect("starts");
    register_and_unfence(&mut core);
    let before = core.image().to_records();
    core.close(0).expect("closes");
    drop((core, directory));

    // Like a broker, the node now has only the log.
    disk.remove_file(&snapshot).expect("removed");
    let process = on_disk(&mut simulation, process.kill());
    let (core, _directory) = open(process.env(), &layers).expect("starts again");
    assert_eq!(core.image().features.level("transaction.version"), 2);
    assert_eq!(core.image().to_records(), before);
}
