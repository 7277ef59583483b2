//! A source and its mirror, each a partition of its own cluster.

use super::*;
use crate::partition::Mirror;
use crate::partition::tests::{World, append, batch_of_sizes, registration, settings, world};
use crate::{Read, ReadFrom, ReadRequest, TransactionMarker, Waiting};
use keld_record::{BatchBuilder, BatchProducer, Compression};
use keld_types::{IsolationLevel, RequiredAcks};

const EPOCH: LeaderEpoch = LeaderEpoch::new(1_000_000);

fn of_link() -> Option<Mirror> {
    Some(Mirror { link: "west".into() })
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
    source.read(&request, Waiting::Allowed).unwrap()
}

/// One fetch of a mirror: cuts it, or brings what is new.
fn follow(mirror: &Arc<Partition>, source: &Partition) -> Offset {
    let position = mirror.mirror_position().expect("it leads a mirror");
    let read = ask(source, &position);
    if let Some(diverging) = read.diverging {
        let cut = mirror.truncate_mirror(&position, diverging).unwrap().expect("in time");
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
fn a_mirror_has_the_sources_bytes_and_takes_none_of_clients() {
    let (source, mirror) = (source(3), mirror());
    for sizes in [&[1, 2][..], &[3]] {
        append(&source.partition, &batch_of_sizes(sizes)).unwrap();
    }
    assert_eq!(follow(&mirror.partition, &source.partition), Offset::new(3));
    assert_eq!(stored(&mirror.partition), stored(&source.partition));
    let refused = append(&mirror.partition, &batch_of_sizes(&[1])).unwrap_err();
    assert!(refused.to_string().contains("link west"), "{refused}");
    // Who begins at the end is told this cluster's epoch, which then must be known.
    let end = mirror.partition.end_offset_for_epoch(EPOCH, None).unwrap();
    assert_eq!(end.map(|end| end.end_offset), Some(Offset::new(3)));
}

#[test]
fn what_the_source_lost_is_cut_and_after_a_failover_histories_part() {
    let (first, mirror) = (source(3), mirror());
    append(&first.partition, &batch_of_sizes(&[1, 2])).unwrap();
    append(&first.partition, &batch_of_sizes(&[3])).unwrap();
    follow(&mirror.partition, &first.partition);
    // Another leader has only the first batch, and writes on in its own epoch.
    let second = source(3);
    append(&second.partition, &batch_of_sizes(&[1, 2])).unwrap();
    second.partition.apply(&registration(1, 4, 1, &[1]));
    append(&second.partition, &batch_of_sizes(&[9])).unwrap();
    assert_eq!(follow(&mirror.partition, &second.partition), Offset::new(2), "the common point");
    assert_eq!(follow(&mirror.partition, &second.partition), Offset::new(3));
    assert_eq!(stored(&mirror.partition), stored(&second.partition));

    // It takes over, while the source writes on, and then follows.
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

#[test]
fn transactions_that_the_source_left_open_are_known_and_end() {
    let (source, mirror) = (source(3), mirror());
    let producer =
        BatchProducer { id: ProducerId::new(7), epoch: ProducerEpoch::new(0), base_sequence: 0 };
    let mut builder = BatchBuilder::new(Compression::None).producer(producer).transactional(true);
    builder.append(keld_env::sim::WALL_START_MS, None, Some(b"open"), &[]).unwrap();
    let batch = builder.finish_batch().unwrap();
    let first = crate::FirstBatch {
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        base_sequence: 0,
        has_own_epoch: false,
    };
    let guard = source.partition.begin_verification(first).unwrap();
    let acks = RequiredAcks::AllInSync;
    let origin = AppendOrigin::Client;
    let open = crate::Append { batch: &batch, origin, acks, leader_epoch: None };
    source.partition.append_in_transaction(&open, guard).unwrap();
    follow(&mirror.partition, &source.partition);
    let marker = TransactionMarker {
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        committed: false,
        coordinator_epoch: 0,
        has_own_epoch: false,
    };
    mirror.partition.append_marker(&marker).unwrap();
    assert_eq!(stored(&mirror.partition), stored(&source.partition), "it is not this cluster's");
    assert_eq!(mirror.partition.left_open(EPOCH), [], "as long as the source may end it");
    mirror.partition.configure(settings(i64::MAX, 1));
    let left = mirror.partition.left_open(EPOCH);
    assert_eq!(left.iter().map(|open| open.producer_id).collect::<Vec<_>>(), [producer.id]);
    mirror.partition.append_marker(&marker).unwrap();
    assert_eq!(mirror.partition.left_open(EPOCH), []);
    let offsets = mirror.partition.offsets().unwrap();
    assert_eq!(offsets.last_stable, offsets.log_end);
}
