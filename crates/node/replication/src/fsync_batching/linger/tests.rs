//! Tests of the adaptive linger, including a timing model of clients and a disk.

use super::*;

const ROUND: Duration = Duration::from_micros(400);

fn used_to(round: Duration) -> Linger {
    let mut linger = Linger::default();
    for _ in 0..100 {
        linger.note_round(round);
    }
    linger
}

#[test]
fn linger_time_is_capped_by_the_sync_duration_and_by_linger_max() {
    assert_eq!(Linger::default().linger_time(), Duration::ZERO, "nothing is known of rounds yet");
    let linger_time = used_to(ROUND).linger_time();
    assert!(linger_time <= ROUND && linger_time > ROUND * 9 / 10, "{linger_time:?}");
    assert_eq!(used_to(Duration::from_secs(1)).linger_time(), LINGER_MAX);
}

#[test]
fn one_slow_sync_barely_raises_the_linger_time() {
    let mut linger = used_to(ROUND);
    linger.note_round(Duration::from_secs(2));
    assert!(linger.linger_time() < ROUND * 5 / 4);
}

#[test]
fn three_slow_syncs_in_a_row_are_reported_as_typical() {
    let slow = Duration::from_millis(150);
    let mut linger = used_to(ROUND);
    (0..2).for_each(|_| linger.note_round(slow));
    assert!(linger.round() < ROUND * 2);

    linger.note_round(slow);
    assert_eq!(linger.round(), slow);
}

#[test]
fn useless_lingers_back_off_exponentially_and_useful_ones_reduce_the_backoff() {
    let mut linger = used_to(ROUND);
    let mut pauses = Vec::new();
    for _ in 0..9 {
        linger.note_wait(false);
        pauses.push(std::iter::from_fn(|| linger.linger_time().is_zero().then_some(())).count());
    }
    assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 64, 64, 64]);
    for _ in 0..4 {
        assert!(!linger.linger_time().is_zero());
        linger.note_wait(true);
    }
    linger.note_wait(false);
    assert_eq!(std::iter::from_fn(|| linger.linger_time().is_zero().then_some(())).count(), 4);
}

/// A simulation of one client that keeps `depth` produce requests in flight to a broker that syncs
/// them to one disk. Times are in microseconds.
#[derive(Clone, Copy)]
struct Loop {
    depth: u64,
    /// The time that the simulated client needs to produce one request, in microseconds.
    making: u64,
    /// The fixed cost of a group commit round, in microseconds. `each` is the added cost per
    /// append.
    sync: u64,
    each: u64,
}

/// The result of a group commit simulation: the average number of appends per disk sync, and the
/// microseconds per append.
struct Outcome {
    appends: f64,
    micros: f64,
}

impl Loop {
    /// Simulates ten thousand group commit rounds. If `linger` is `None`, no round waits for
    /// further appends.
    fn run(self, mut linger: Option<Linger>) -> Outcome {
        const ROUNDS: u64 = 10_000;
        // Arrival times of the in-flight requests. The client produces a new one after each
        // response.
        let mut arrivals: Vec<u64> = (1..=self.depth).map(|n| n * self.making).collect();
        let (mut client_free, mut now, mut expected, mut appended) =
            (self.depth * self.making, 0, 0, 0);
        for _ in 0..ROUNDS {
            now = now.max(arrivals[0]);
            let here = |at: u64| arrivals.iter().filter(|due| **due <= at).count();
            if let Some(linger) = linger.as_mut().filter(|_| here(now) < expected) {
                let linger_time = u64::try_from(linger.linger_time().as_micros()).unwrap();
                if linger_time > 0 {
                    let complete = arrivals.get(expected - 1).copied().unwrap_or(u64::MAX);
                    let all_came = complete <= now + linger_time;
                    now = complete.min(now + linger_time);
                    linger.note_wait(all_came);
                }
            }
            let count = here(now);
            let took = self.sync + self.each * count as u64;
            now += took;
            if let Some(linger) = &mut linger {
                linger.note_round(Duration::from_micros(took));
            }
            expected = here(now);
            arrivals.drain(..count);
            for _ in 0..count {
                client_free = client_free.max(now) + self.making;
                arrivals.push(client_free);
            }
            appended += count;
        }
        Outcome { appends: appended as f64 / ROUNDS as f64, micros: now as f64 / appended as f64 }
    }
}

#[test]
fn linger_batches_the_in_flight_requests_of_a_fast_client_into_one_sync() {
    for (making, sync) in [(20, 150), (60, 300), (100, 800)] {
        let quick = Loop { depth: 5, making, sync, each: 40 };
        let (waits, does_not) = (quick.run(Some(Linger::default())), quick.run(None));
        assert!(does_not.appends < 2.6, "{making}: {}", does_not.appends);
        assert!(waits.appends > 4.9, "{making}: {}", waits.appends);
        assert!(waits.micros < does_not.micros * 1.01, "{making}: {}", waits.micros);
    }
}

#[test]
fn linger_costs_a_slow_client_little_throughput() {
    for (making, sync) in [(150, 150), (150, 300), (250, 300), (400, 150)] {
        let slow = Loop { depth: 5, making, sync, each: 40 };
        let (waits, does_not) = (slow.run(Some(Linger::default())), slow.run(None));
        assert!(waits.micros < does_not.micros * 1.06, "{making}: {}", waits.micros);
    }
}

#[test]
fn many_connections_with_one_request_each_share_one_sync() {
    let many = Loop { depth: 64, making: 3, sync: 200, each: 1 };
    let outcome = many.run(Some(Linger::default()));
    assert!(outcome.appends > 63.0, "{}", outcome.appends);
}

#[test]
fn a_lone_request_does_not_wait() {
    let lone = Loop { depth: 1, making: 50, sync: 300, each: 10 };
    let outcome = lone.run(Some(Linger::default()));
    assert!((outcome.micros - 360.0).abs() < 1.0, "{}", outcome.micros);
}
