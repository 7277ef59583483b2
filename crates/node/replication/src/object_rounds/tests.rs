//! Tests of an object partition's leader.

use super::*;
use crate::partition::tests::{World, append, batch_of_sizes, registration, settings, world};
use crate::{
    Allowance, Blocking, BrokerStatus, FollowerFetch, IsrChange, IsrProposer, ReadFrom,
    ReadRequest, ReplicationContext, Settings,
};
use keld_metadata::PartitionRegistration;
use keld_types::{BrokerEpoch, DirectoryId};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

const EPOCH: LeaderEpoch = LeaderEpoch::new(1);
const IN_SYNC: i32 = 2;
const MOVED: i32 = 3;

#[derive(Debug, Default)]
struct Brokers {
    now_ms: AtomicI64,
}

impl ReplicationContext for Brokers {
    fn broker(&self, _: BrokerId) -> Option<BrokerStatus> {
        None
    }

    fn is_online(&self, _: BrokerId, _: Option<DirectoryId>) -> bool {
        true
    }

    fn local_epoch(&self) -> BrokerEpoch {
        BrokerEpoch::new(1)
    }

    fn holds_lease(&self) -> bool {
        true
    }

    fn now_ms(&self) -> i64 {
        self.now_ms.load(Ordering::Relaxed)
    }

    fn lag_max_ms(&self) -> i64 {
        1_000
    }

    fn propose(&self, _: Arc<dyn IsrProposer>, _: Arc<IsrChange>) {}
}

/// A leader with one record that no round has taken.
fn leader() -> (World, Arc<Brokers>) {
    let world = world(Settings { is_object: true, ..settings(i64::MAX, 1) });
    let brokers = Arc::new(Brokers::default());
    world.partition.replicate_with(Arc::<Brokers>::clone(&brokers));
    let isr = vec![BrokerId::new(1), BrokerId::new(IN_SYNC)];
    world
        .partition
        .apply(&PartitionRegistration { isr, ..registration(1, 1, 0, &[1, IN_SYNC, MOVED]) });
    append(&world.partition, &batch_of_sizes(&[5])).unwrap();
    (world, brokers)
}

fn upload(partition: &Partition) -> RoundClaim {
    let Unstored::Batches(claim, _) = partition.claim_for_round(EPOCH, 1) else {
        panic!("no batch")
    };
    let offsets = claim.offsets.clone();
    let pointer = RoundPointer { key: "round".into(), offsets, position: 0, length: 0, crc32c: 0 };
    partition.note_uploaded(&claim, pointer, &mut Vec::new());
    claim
}

fn fetch(partition: &Arc<Partition>, follower: i32, offset: i64) -> Bytes {
    let request = ReadRequest {
        offset: Offset::new(offset),
        bytes_max: 1 << 20,
        min_one_batch: true,
        from: ReadFrom::Replica,
        current_leader_epoch: None,
        last_fetched_epoch: None,
    };
    let fetch = FollowerFetch {
        id: BrokerId::new(follower),
        broker_epoch: BrokerEpoch::new(-1),
        log_start: Offset::ZERO,
        arrived_ms: Some(0),
        is_sync_report: false,
        wants_pointers: true,
    };
    let read =
        partition.read_as_follower(&request, &fetch, Allowance::Unlimited, Blocking::Allowed);
    read.unwrap().data.unwrap().read_all().unwrap()
}

fn high_watermark(partition: &Partition) -> i64 {
    partition.offsets().unwrap().high_watermark.get()
}

#[test]
fn followers_wait_for_the_upload_and_the_commit_for_its_confirmation() {
    let (world, _) = leader();
    let partition = &world.partition;
    assert!(fetch(partition, IN_SYNC, 0).is_empty());

    let claim = upload(partition);
    assert!(RoundPointer::is_pointer_field(&fetch(partition, IN_SYNC, 0)));
    fetch(partition, IN_SYNC, 1);
    assert_eq!(high_watermark(partition), 0);
    partition.note_confirmed(&claim, &mut Vec::new());
    assert_eq!(high_watermark(partition), 1);
}

#[test]
fn a_replica_that_is_moved_or_far_behind_gets_bytes() {
    let (world, brokers) = leader();
    upload(&world.partition);
    let has_batch = |follower| whole_batches(&fetch(&world.partition, follower, 0)).is_some();
    assert!(has_batch(MOVED) && !has_batch(IN_SYNC));

    brokers.now_ms.store(POINTER_LIFETIME_MS + 1, Ordering::Relaxed);
    assert!(has_batch(IN_SYNC));
}

#[test]
fn a_stall_refuses_writes_but_shrinks_no_isr_and_ends_with_the_mode() {
    let (world, brokers) = leader();
    let partition = &world.partition;
    fetch(partition, IN_SYNC, 0);
    brokers.now_ms.store(STALL_TIMEOUT_MS + 1, Ordering::Relaxed);
    let refused = append(partition, &batch_of_sizes(&[5]));
    assert!(matches!(refused, Err(PartitionError::StoreStalled { .. })), "{refused:?}");
    partition.shrink_isr();
    assert_eq!(partition.pending_isr_change(), None);

    partition.configure(settings(i64::MAX, 1));
    append(partition, &batch_of_sizes(&[5])).unwrap();
    assert!(whole_batches(&fetch(partition, IN_SYNC, 0)).is_some());
}

#[test]
fn a_round_of_an_earlier_epoch_commits_nothing() {
    let (world, _) = leader();
    let partition = &world.partition;
    let claim = upload(partition);
    partition.apply(&registration(1, 2, 1, &[1]));
    partition.note_confirmed(&claim, &mut Vec::new());
    assert_eq!((high_watermark(partition), partition.awaits_round(&claim)), (0, false));

    let claimed = partition.claim_for_round(LeaderEpoch::new(2), 1);
    assert!(matches!(claimed, Unstored::Batches(again, _) if again.offsets == claim.offsets));
}
