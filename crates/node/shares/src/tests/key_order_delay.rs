//! Randomized tests of per-key ordering and delayed delivery.

use super::RULES;
use crate::acknowledge::{AcknowledgeType, Acknowledged};
use crate::acquire::AcquireRequest;
use crate::partition::{SessionEnd, SharePartition};
use crate::per_record_acquisition::RecordConstraints;
use crate::settings::DeliverySettings;
use keld_types::{MemberId, Offset};
use std::collections::BTreeMap;
use std::time::Duration;

const RECORDS: i64 = 60;

/// A seeded random number generator.
struct Numbers(u64);

impl Numbers {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % bound
    }
}

#[test]
fn records_of_a_key_are_delivered_in_order_and_one_at_a_time() {
    for seed in 0..200 {
        println!("seed {seed}");
        let mut numbers = Numbers(seed);
        let rules = DeliverySettings { deliveries_max: i16::MAX, locks_max: 7, ..RULES };
        let keys: Vec<Option<u64>> =
            (0..RECORDS).map(|_| Some(numbers.below(6)).filter(|key| *key != 5)).collect();
        let singles = keys.iter().zip(0..).map(|(key, offset)| RecordConstraints {
            offset: Offset::new(offset),
            key: *key,
            not_before: Duration::ZERO,
        });
        let singles: Vec<RecordConstraints> = singles.collect();
        let mut partition = SharePartition::begin(Offset::new(0));
        let members = ["a", "b", "c"].map(MemberId::new);
        let mut held: BTreeMap<i64, usize> = BTreeMap::new();
        let mut finished: BTreeMap<u64, i64> = BTreeMap::new();
        let (mut count, mut now) = (0, Duration::ZERO);
        for _ in 0..20_000 {
            let which = usize::try_from(numbers.below(3)).expect("small");
            let member = &members[which];
            match numbers.below(20) {
                0 => {
                    now += rules.lock;
                    held.clear();
                    partition.expire(&rules, now);
                }
                1 => {
                    partition.release(member, SessionEnd::Clean, &rules, now);
                    held.retain(|_, holder| *holder != which);
                }
                2..10 => {
                    let Some(from) = partition.next(&rules, now) else { continue };
                    let wanted =
                        AcquireRequest { member, records_max: 4, is_strict: true, lot_size: 4 };
                    let all = (&singles[..], Offset::new(RECORDS));
                    for lot in partition.acquire_each(&wanted, from, all, &rules, now) {
                        for offset in lot.first.get()..=lot.last.get() {
                            let key = keys[usize::try_from(offset).expect("in the log")];
                            let is_alone = held.keys().all(|other| {
                                key.is_none()
                                    || keys[usize::try_from(*other).expect("there")] != key
                            });
                            assert!(is_alone, "{offset} beside {held:?}");
                            let before = key.and_then(|key| finished.get(&key)).copied();
                            assert!(before.is_none_or(|before| before < offset), "{offset}");
                            assert_eq!(held.insert(offset, which), None);
                        }
                    }
                }
                kind => {
                    let own = held.iter().find(|(_, holder)| **holder == which);
                    let Some(offset) = own.map(|(offset, _)| *offset) else { continue };
                    held.remove(&offset);
                    let is_accepted = kind < 16;
                    let types = [if is_accepted {
                        AcknowledgeType::Accept
                    } else {
                        AcknowledgeType::Release
                    }];
                    let at = Offset::new(offset);
                    let said = [Acknowledged { first: at, last: at, types: &types }];
                    partition.acknowledge(member, &said, &rules, now).expect("it has the record");
                    partition.begin_write().expect("news");
                    partition.end_write(true, &rules, now);
                    if is_accepted {
                        count += 1;
                        if let Some(key) = keys[usize::try_from(offset).expect("in the log")] {
                            finished.insert(key, offset);
                        }
                    }
                }
            }
            partition.window.check();
        }
        assert_eq!((count, partition.start()), (RECORDS, Offset::new(RECORDS)));
    }
}

#[test]
fn a_delayed_record_is_delivered_when_due_and_does_not_block_later_records() {
    let rules = DeliverySettings { locks_max: 2, ..RULES };
    let second = Duration::from_secs(1);
    let singles = [0, 1, 2, 3].map(|offset| RecordConstraints {
        offset: Offset::new(offset),
        key: None,
        not_before: if offset < 2 { 5 * second } else { Duration::ZERO },
    });
    let all = (&singles[..], Offset::new(4));
    let member = MemberId::new("a");
    let wanted = AcquireRequest { member: &member, records_max: 9, is_strict: false, lot_size: 9 };
    let mut partition = SharePartition::begin(Offset::new(0));
    let mut fetch = |now| {
        let from = partition.next(&rules, now)?;
        let got = partition.acquire_each(&wanted, from, all, &rules, now);
        let got = got.iter().map(|lot| (lot.first.get(), lot.last.get(), lot.deliveries));
        Some((got.collect::<Vec<_>>(), partition.alarm()))
    };
    assert_eq!(fetch(Duration::ZERO), Some((vec![(2, 3, 1)], Some(5 * second))));
    assert_eq!(fetch(second), None);
    assert_eq!(fetch(5 * second).map(|(got, _)| got), Some(vec![(0, 1, 1)]));
}
