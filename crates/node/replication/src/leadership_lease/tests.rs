//! Tests the lease against a model controller that fences a broker after a session timeout.

use super::*;
use proptest::prelude::*;

const SESSION_MS: u64 = 9000;
const INTERVAL_MS: u64 = 2000;
const TICK_MS: u64 = 100;

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn lease() -> Lease {
    Lease::new(ms(SESSION_MS), Duration::ZERO)
}

#[test]
fn a_session_long_pause_loses_the_lease_before_the_background_task_runs() {
    let lease = lease();
    lease.heard(ms(1000), ms(1001));
    assert!(lease.holds(ms(9999)));
    assert!(!lease.holds(ms(10_000)), "the first request after the pause");
    assert_eq!(lease.ran(ms(10_000)), Some(ms(8999)));
    assert!(lease.is_lost() && !lease.holds(ms(10_000)));
}

#[test]
fn only_metadata_newer_than_the_loss_restores_the_lease() {
    let lease = lease();
    lease.ran(ms(15_000));
    // Neither a heartbeat response nor metadata from before the loss restores the lease.
    lease.heard(ms(15_001), ms(15_002));
    assert!(!lease.holds(ms(15_002)));
    assert!(!lease.complete(ms(14_999)));
    assert!(!lease.holds(ms(15_003)));
    assert!(lease.complete(ms(15_001)));
    assert!(lease.holds(ms(15_003)) && !lease.is_lost());
    assert!(!lease.complete(ms(15_004)), "there is nothing to end");
}

#[test]
fn a_heartbeat_response_after_a_pause_does_not_hide_the_pause() {
    let lease = lease();
    // A heartbeat is sent and answered after the pause, before the background task detects it.
    assert_eq!(lease.heard(ms(20_000), ms(20_001)), Some(ms(20_001)));
    assert!(!lease.holds(ms(20_001)));
    assert_eq!(lease.ran(ms(20_002)), None);
    assert!(lease.is_lost());
}

#[test]
fn a_running_broker_keeps_the_lease_while_the_controller_is_unreachable() {
    let lease = lease();
    for now in (0..3_600_000).step_by(400) {
        assert_eq!(lease.ran(ms(now)), None);
        assert!(lease.holds(ms(now)) && lease.holds(ms(now + 399)));
    }
}

#[test]
fn a_second_pause_requires_newer_metadata_to_restore_the_lease() {
    let lease = lease();
    lease.ran(ms(15_000));
    lease.ran(ms(30_000));
    assert!(!lease.complete(ms(20_000)));
    assert!(lease.complete(ms(30_000)));
}

#[test]
fn a_slow_startup_does_not_count_as_a_pause() {
    let lease = lease();
    lease.begin(ms(60_000));
    assert_eq!(lease.ran(ms(60_100)), None);
    assert!(lease.holds(ms(68_999)) && !lease.holds(ms(69_000)));
}

#[derive(Clone, Debug)]
enum Event {
    /// A test event: the broker process runs normally for the given number of timer ticks.
    Run(u64),
    /// A test event: the broker process is paused for the given number of milliseconds.
    Pause(u64),
    /// A test event: the controller becomes reachable (`true`) or unreachable (`false`) for the
    /// broker.
    Reach(bool),
    /// A test event: the broker receives up-to-date cluster metadata.
    Learn,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        4 => (1..200_u64).prop_map(Event::Run),
        2 => (0..4000_u64).prop_map(Event::Pause),
        2 => (4000..30_000_u64).prop_map(Event::Pause),
        2 => any::<bool>().prop_map(Event::Reach),
        3 => Just(Event::Learn),
    ]
}

/// Applies `events` to a broker's leadership lease and checks two properties. If the broker's
/// session expired while its process was paused, it serves nothing until it has newer metadata. If
/// it was never paused for half a session timeout, it always serves.
fn check(events: Vec<Event>) {
    let lease = lease();
    let (mut now, mut heard, mut beat) = (0, 0, 0);
    let (mut is_reached, mut must_refuse) = (true, false);
    // The current pause and the longest so far.
    let (mut still, mut longest) = (0, 0);
    for event in events {
        match event {
            Event::Run(ticks) => {
                still = 0;
                for _ in 0..ticks {
                    now += TICK_MS;
                    lease.ran(ms(now));
                    if is_reached && now - beat >= INTERVAL_MS {
                        lease.heard(ms(now), ms(now));
                        (heard, beat) = (now, now);
                    }
                    assert!(!must_refuse || !lease.holds(ms(now)), "served at {now}");
                    if longest + TICK_MS < SESSION_MS / 2 {
                        assert!(lease.holds(ms(now)), "refused at {now}");
                    }
                }
            }
            Event::Pause(millis) => {
                let was_heard = now - heard < SESSION_MS / 2;
                now += millis;
                must_refuse |= was_heard && now - heard >= SESSION_MS;
                still += millis;
                longest = longest.max(still);
                assert!(!must_refuse || !lease.holds(ms(now)), "served first at {now}");
            }
            Event::Reach(reached) => is_reached = reached,
            Event::Learn if is_reached => {
                still = 0;
                lease.ran(ms(now));
                lease.complete(ms(now));
                must_refuse = false;
                assert!(lease.holds(ms(now)), "refused at {now}, with the metadata of then");
            }
            Event::Learn => {}
        }
    }
}

proptest! {
    #[test]
    fn the_lease_is_lost_if_a_pause_expires_the_session_and_survives_short_pauses(
        events in proptest::collection::vec(event(), 1..60)
    ) {
        check(events);
    }
}
