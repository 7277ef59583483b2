//! Tests of mirroring, with a source partition and its mirror in separate clusters.

use super::*;
use crate::partition::Mirror;
use crate::partition::tests::{World, append, batch_of_sizes, registration, settings, world};
use crate::{Blocking, Read, ReadFrom, ReadRequest, TransactionMarker};
use keld_record::{BatchBuilder, BatchProducer, Compression};
use keld_types::{IsolationLevel, RequiredAcks};

const EPOCH: LeaderEpoch = LeaderEpoch::new(1_000_000);

fn of_link() -> Option<Mirror> {
    Some(Mirror { link: "west".into(), is_following: true })
}

fn source(epoch: i32) -> World {
    let source = world(settings(i64::MAX, 1));
    source.partition.apply(&registration(1, epoch, 0, &[1]));
    source
}

fn mirror() -> World {
    let mirror = world(crate::Settings { mirror: of_link(), ..settings(i64::MAX, 1) });
    mirror.partition.apply(&registration(1, EPOCH.get(), 0, &[1]));
    mirror.partition.begin_mirroring().unwrap();
    mirror
}

fn ask(source: &Partition, position: &MirrorPosition) -> Read {
    let request = ReadRequest {
        offset: position.fetch_offset,
        bytes_max: 1 << 20,
        min_one_batch: true,
        from: ReadFrom::Consumer(IsolationLevel::ReadUncommitted),
        current_leader_epoch: None,
        last_fetched_epoch: position.last_fetched_epoch,
    };
    source.read(&request, Blocking::Allowed).unwrap()
}

/// Makes the `mirror` partition fetch once from `source`, and truncate or append as the response
/// requires. Returns the mirror's log end offset.
fn follow(mirror: &Arc<Partition>, source: &Partition) -> Offset {
    let position = mirror.mirror_position().expect("it leads a mirror");
    let read = ask(source, &position);
    if let Some(diverging) = read.diverging {
        let target = mirror.mirror_diverges_at(&position, diverging).unwrap().expect("in time");
        let cut = mirror.truncate_mirror(&position, target).unwrap().expect("in time");
        return cut.log_end;
    }
    let fetched = Fetched {
        records: read.data.expect("records").read_all().unwrap(),
        high_watermark: read.offsets.high_watermark,
        log_start: read.offsets.log_start,
    };
    mirror.append_mirrored(&position, &fetched).unwrap().expect("in time")
}

fn stored(partition: &Partition) -> Vec<u8> {
    let all = MirrorPosition {
        leader_epoch: EPOCH,
        fetch_offset: Offset::ZERO,
        last_fetched_epoch: None,
        log_start: Offset::ZERO,
    };
    ask(partition, &all).data.expect("records").read_all().unwrap().to_vec()
}

#[test]
fn a_mirror_copies_the_source_bytes_and_refuses_client_writes() {
    let (source, mirror) = (source(3), mirror());
    for sizes in [&[1, 2][..], &[3]] {
        append(&source.partition, &batch_of_sizes(sizes)).unwrap();
    }
    assert_eq!(follow(&mirror.partition, &source.partition), Offset::new(3));
    assert_eq!(stored(&mirror.partition), stored(&source.partition));
    let refused = append(&mirror.partition, &batch_of_sizes(&[1])).unwrap_err();
    assert!(refused.to_string().contains("link west"), "{refused}");
    // A consumer that starts at the end gets this cluster's epoch and later validates it.
    let end = mirror.partition.end_offset_for_epoch(EPOCH, None).unwrap();
    assert_eq!(end.map(|end| end.end_offset), Some(Offset::new(3)));
}

#[test]
fn a_mirror_truncates_where_it_diverges_from_the_source() {
    let (first, mirror) = (source(3), mirror());
    append(&first.partition, &batch_of_sizes(&[1, 2])).unwrap();
    append(&first.partition, &batch_of_sizes(&[3])).unwrap();
    follow(&mirror.partition, &first.partition);
    // A new source leader has only the first batch and continues in its own epoch.
    let second = source(3);
    append(&second.partition, &batch_of_sizes(&[1, 2])).unwrap();
    second.partition.apply(&registration(1, 4, 1, &[1]));
    append(&second.partition, &batch_of_sizes(&[9])).unwrap();
    assert_eq!(follow(&mirror.partition, &second.partition), Offset::new(2), "the common point");
    assert_eq!(follow(&mirror.partition, &second.partition), Offset::new(3));
    assert_eq!(stored(&mirror.partition), stored(&second.partition));

    // The mirror fails over while the source keeps writing. Then the source fails back.
    mirror.partition.configure(settings(i64::MAX, 1));
    assert_eq!(mirror.partition.mirror_position(), None);
    append(&mirror.partition, &batch_of_sizes(&[5, 6])).unwrap();
    append(&second.partition, &batch_of_sizes(&[7])).unwrap();
    second.partition.configure(crate::Settings { mirror: of_link(), ..settings(i64::MAX, 1) });
    second.partition.apply(&registration(1, 2 * EPOCH.get(), 2, &[1]));
    second.partition.begin_mirroring().unwrap();
    assert_eq!(follow(&second.partition, &mirror.partition), Offset::new(3));
    assert_eq!(follow(&second.partition, &mirror.partition), Offset::new(5));
    assert_eq!(stored(&mirror.partition), stored(&second.partition));
}

const PRODUCER: BatchProducer =
    BatchProducer { id: ProducerId::new(7), epoch: ProducerEpoch::new(0), base_sequence: 0 };

const COMMIT: TransactionMarker = TransactionMarker {
    producer_id: PRODUCER.id,
    producer_epoch: PRODUCER.epoch,
    committed: true,
    coordinator_epoch: 0,
    has_own_epoch: false,
};

/// Opens a transaction of [`PRODUCER`] with one record.
fn open_transaction(partition: &Arc<Partition>, base_sequence: i32) {
    let producer = BatchProducer { base_sequence, ..PRODUCER };
    let mut builder = BatchBuilder::new(Compression::None).producer(producer).transactional(true);
    builder.append(keld_env::sim::WALL_START_MS, None, Some(b"open"), &[]).unwrap();
    let batch = builder.finish_batch().unwrap();
    let first = crate::FirstBatch {
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        base_sequence,
        has_own_epoch: false,
    };
    let guard = partition.begin_verification(first).unwrap();
    let (acks, origin) = (RequiredAcks::AllInSync, AppendOrigin::Client);
    let open = crate::Append {
        batch: &batch,
        origin,
        acks,
        leader_epoch: None,
        must_begin_at_zero: false,
    };
    partition.append_in_transaction(&open, guard).unwrap();
}

fn has_open_transaction(partition: &Partition) -> bool {
    let offsets = partition.offsets().unwrap();
    offsets.last_stable < offsets.log_end
}

#[test]
fn a_transaction_left_open_by_the_source_is_aborted_after_failover_only() {
    let (source, mirror) = (source(3), mirror());
    open_transaction(&source.partition, 0);
    follow(&mirror.partition, &source.partition);
    assert_eq!(mirror.partition.left_open(EPOCH), [], "the source may still end it");
    mirror.partition.configure(settings(i64::MAX, 1));
    let [left] = mirror.partition.left_open(EPOCH)[..] else { panic!("one is open") };
    mirror.partition.abort_left_open(&left).unwrap();
    assert!(!has_open_transaction(&mirror.partition));

    open_transaction(&mirror.partition, 1);
    mirror.partition.abort_left_open(&left).unwrap_err();
    assert!(has_open_transaction(&mirror.partition), "the next transaction is not affected");
}

#[test]
fn a_following_mirror_refuses_a_marker_until_the_transaction_is_closed() {
    let (source, mirror) = (source(3), mirror());
    open_transaction(&source.partition, 0);
    follow(&mirror.partition, &source.partition);
    let refused = mirror.partition.append_marker(&COMMIT).unwrap_err();
    assert!(matches!(refused, PartitionError::Mirror { .. }), "{refused}");
    source.partition.append_marker(&COMMIT).unwrap();
    follow(&mirror.partition, &source.partition);
    mirror.partition.append_marker(&COMMIT).unwrap();
    assert_eq!(stored(&mirror.partition), stored(&source.partition));
}

#[test]
fn a_marker_written_before_following_is_truncated_with_the_rest() {
    // `new` mirrored an open transaction of `old`, failed over and aborted it.
    let (old, new) = (source(3), mirror());
    open_transaction(&old.partition, 0);
    follow(&new.partition, &old.partition);
    new.partition.configure(settings(i64::MAX, 1));
    new.partition.abort_left_open(&new.partition.left_open(EPOCH)[0]).unwrap();

    let marked = Some(Mirror { link: "east".into(), is_following: false });
    old.partition.configure(crate::Settings { mirror: marked, ..settings(i64::MAX, 1) });
    append(&old.partition, &batch_of_sizes(&[1])).unwrap_err();
    old.partition.append_marker(&COMMIT).unwrap();
    assert!(!has_open_transaction(&old.partition));

    old.partition.configure(crate::Settings { mirror: of_link(), ..settings(i64::MAX, 1) });
    old.partition.apply(&registration(1, 2 * EPOCH.get(), 1, &[1]));
    old.partition.begin_mirroring().unwrap();
    assert_eq!(follow(&old.partition, &new.partition), Offset::new(1));
    assert_eq!(follow(&old.partition, &new.partition), Offset::new(2));
    assert_eq!(stored(&old.partition), stored(&new.partition));
}

#[test]
fn a_follower_forgets_its_open_transaction_if_its_leader_restarts_at_its_end() {
    let old = source(3);
    open_transaction(&old.partition, 0);
    old.partition.configure(crate::Settings { mirror: of_link(), ..settings(i64::MAX, 1) });
    old.partition.apply(&registration(2, 2 * EPOCH.get(), 1, &[1, 2]));
    let position = || old.partition.follower_position().unwrap().expect("it follows");
    let end = position().fetch_offset;
    let from = |log_start| Fetched { records: bytes::Bytes::new(), high_watermark: end, log_start };
    assert!(!old.partition.needs_restart(&position(), &from(Offset::ZERO)));
    assert!(old.partition.needs_restart(&position(), &from(end)));

    old.partition.reset_to_leader(&position(), end, end).unwrap().expect("in time");
    assert_eq!(old.partition.with_log(|log| log.first_unstable_offset()), Some(None));
    assert!(!old.partition.needs_restart(&position(), &from(end)));
}
