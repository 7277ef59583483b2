//! Tests of the background audit of the remote segments.

use super::Tiered;
use keld_diagnostics::FaultKind;
use keld_types::{Offset, PartitionIndex};
use std::time::Duration;

const SLOW_TASKS: (&str, &str) = ("remote.log.manager.task.interval.ms", "10000");
/// The time until the first audit, and until the one after a fault.
const NEXT_AUDIT: Duration = Duration::from_secs(601);

#[test]
fn a_missing_or_truncated_object_is_found_without_a_consumer() {
    let tiered = Tiered::filled(&[SLOW_TASKS]);
    let mut objects = tiered.bucket.objects().into_iter();
    let (key, bytes) = objects.find(|(key, _)| key.ends_with(".indexes")).unwrap();
    tiered.bucket.remove(&key);
    tiered.world.run_for(NEXT_AUDIT);
    let (kind, message) = tiered.fault().unwrap();
    assert!(kind == FaultKind::ObjectMissing && message.contains(&key), "{message}");

    tiered.bucket.replace(&key, bytes);
    let key = key.replace(".indexes", ".log");
    let bytes = tiered.bucket.objects()[&key].clone();
    tiered.bucket.replace(&key, bytes.slice(..100));
    tiered.world.run_for(NEXT_AUDIT);
    let (kind, message) = tiered.fault().unwrap();
    assert!(kind == FaultKind::ObjectDamaged && message.contains(&key), "{message}");

    tiered.bucket.replace(&key, bytes);
    tiered.world.run_for(NEXT_AUDIT);
    assert_eq!(tiered.fault(), None);
}

#[test]
fn a_damaged_or_archived_object_is_found_without_a_consumer() {
    let tiered = Tiered::filled(&[SLOW_TASKS]);
    let mut logs = tiered.bucket.objects();
    logs.retain(|key, _| key.ends_with(".log"));
    let (oldest, _) = logs.first_key_value().unwrap();
    let (newest, intact) = logs.last_key_value().unwrap();
    let mut damaged = intact.to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    tiered.bucket.replace(newest, damaged.into());
    for _ in 0..2 {
        tiered.world.run_for(NEXT_AUDIT);
        let (kind, message) = tiered.fault().unwrap();
        assert!(kind == FaultKind::ObjectDamaged && message.contains(newest), "{message}");
    }
    assert_eq!(tiered.store().cache_bytes, 0);

    tiered.bucket.replace(newest, intact.clone());
    tiered.bucket.set_archived(oldest, true);
    tiered.world.run_for(NEXT_AUDIT);
    let (kind, message) = tiered.fault().unwrap();
    assert!(kind == FaultKind::ObjectArchived && message.contains(oldest), "{message}");
    assert_eq!(tiered.store().fault, None);

    tiered.bucket.set_archived(oldest, false);
    tiered.world.run_for(NEXT_AUDIT);
    assert_eq!(tiered.fault(), None);
}

#[test]
fn audits_stay_within_their_budget_and_reach_every_chunk() {
    // Each chunk counts as 1 MiB, and the three segments have at most 16 chunks.
    let tiered = Tiered::filled(&[SLOW_TASKS, ("keld.remote.audit.bytes", "8388608")]);
    let mut logs = tiered.bucket.objects();
    logs.retain(|key, _| key.ends_with(".log"));
    let stored = logs.values().map(|bytes| bytes.len() as u64).sum::<u64>();

    // A fault of another partition keeps the interval short.
    tiered.write(1, 0..1);
    let other = tiered.world.node.partitions.partition("t", PartitionIndex::new(1)).unwrap();
    other.roll().unwrap();
    let is_other = |key: &String| key.contains("/1/") && key.ends_with(".indexes");
    let other_key = || tiered.bucket.objects().into_keys().find(is_other);
    tiered.wait("the upload", || other_key().is_some());
    other.trim_local(Offset::new(1)).unwrap();
    tiered.bucket.remove(&other_key().unwrap());

    let before = tiered.store().downloaded_bytes;
    tiered.world.run_for(NEXT_AUDIT);
    let downloaded = tiered.store().downloaded_bytes - before;
    assert!((stored / 3..stored).contains(&downloaded), "{downloaded} of {stored} bytes");

    let (key, bytes) = logs.last_key_value().unwrap();
    let mut damaged = bytes.to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    tiered.bucket.replace(key, damaged.into());
    tiered.world.run_for(2 * NEXT_AUDIT);
    let partitions = tiered.world.node.tiering_status.status().partitions;
    let mut faults = partitions.into_iter().filter_map(|it| it.fault);
    assert!(faults.any(|it| it.kind == FaultKind::ObjectDamaged && it.message.contains(key)));
}
