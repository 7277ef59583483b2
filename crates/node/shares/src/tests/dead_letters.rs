//! Tests that each record whose delivery is abandoned produces exactly one dead-letter record.

use super::{RULES, batch};
use crate::acquire::{AcquireRequest, BatchPayload};
use crate::partition::{SessionEnd, SharePartition};
use crate::settings::DeliverySettings;
use keld_types::{MemberId, Offset};
use std::time::Duration;

#[test]
fn a_record_that_reaches_its_limit_during_a_write_is_dead_lettered_once() {
    let rules = DeliverySettings { deliveries_max: 2, has_dead_letters: true, ..RULES };
    let (member, now) = (MemberId::new("m"), Duration::ZERO);
    let deliver_and_lose = |partition: &mut SharePartition| {
        let wanted =
            AcquireRequest { member: &member, records_max: 1, is_strict: true, lot_size: 1 };
        let from = partition.next(&rules, now).expect("a record is available");
        let got =
            partition.acquire(&wanted, from, &[batch(0, 0, BatchPayload::Records)], &rules, now);
        assert_eq!(got.len(), 1);
        partition.release(&member, SessionEnd::Lost, &rules, now);
    };
    let mut partition = SharePartition::begin(Offset::ZERO);
    deliver_and_lose(&mut partition);
    assert!(partition.begin_write().is_some());
    deliver_and_lose(&mut partition);
    partition.end_write(true, &rules, now);
    assert_eq!(partition.take_dead_letters(), [], "the state does not say yet that it is given up");
    assert!(partition.begin_write().is_some());
    partition.end_write(true, &rules, now);
    assert_eq!(partition.take_dead_letters().len(), 1);
}
