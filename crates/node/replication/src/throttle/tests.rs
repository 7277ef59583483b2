//! Tests of the windowed rate, the allowance, and that every limit is enforced.

use super::*;
use proptest::prelude::*;

const WINDOW: ThrottleWindow = ThrottleWindow { samples: 11, sample: Duration::from_secs(1) };

fn ms(ms: u64) -> Monotonic {
    Duration::from_millis(ms)
}

/// Simulates replication under a quota of `limit` bytes per second, sending as much as allowed in
/// chunks of at most `piece` bytes. Returns the time in milliseconds and the size of each transfer.
fn copy(limit: u64, piece: u64, until_ms: u64) -> Vec<(u64, u64)> {
    let mut window = RateWindow::new(WINDOW);
    let (mut now_ms, mut passed) = (0, Vec::new());
    while now_ms < until_ms {
        match window.allowance(Some(limit), ms(now_ms)) {
            Allowance::Nothing(pause) => now_ms += (pause.as_micros() as u64).div_ceil(1000),
            Allowance::Bytes(bytes) => {
                let bytes = bytes.min(piece);
                window.record(bytes, ms(now_ms));
                passed.push((now_ms, bytes));
                now_ms += 1;
            }
            Allowance::Unlimited => panic!("there is a limit"),
        }
    }
    passed
}

#[test]
fn the_rate_is_averaged_since_the_oldest_sample_and_over_at_least_one_second() {
    let mut window = RateWindow::new(WINDOW);
    assert!(window.rate(ms(500)).abs() < f64::EPSILON);
    window.record(1000, ms(500));
    // The rate is averaged over at least one second.
    assert!((window.rate(ms(600)) - 1000.0).abs() < f64::EPSILON);
    window.record(1000, ms(2500));
    assert!((window.rate(ms(2500)) - 1000.0).abs() < f64::EPSILON);
    assert!((window.rate(ms(4500)) - 500.0).abs() < f64::EPSILON);
    // 11 s after its last bytes the first sample is forgotten.
    assert!((window.rate(ms(11_499)) - 2000.0 / 10.999).abs() < 0.001);
    assert!((window.rate(ms(11_500)) - 1000.0 / 9.0).abs() < 0.001);
    assert!(window.rate(ms(13_500)).abs() < f64::EPSILON);
}

#[test]
fn the_allowance_is_zero_until_the_rate_drops_to_the_limit() {
    let mut window = RateWindow::new(WINDOW);
    assert_eq!(window.allowance(None, ms(0)), Allowance::Unlimited);
    assert_eq!(window.allowance(Some(1000), ms(0)), Allowance::Bytes(1000));
    window.record(1000, ms(0));
    // At the limit is not above it.
    assert_eq!(window.allowance(Some(1000), ms(10)), Allowance::Bytes(100));
    window.record(500, ms(10));
    assert_eq!(window.allowance(Some(1000), ms(10)), Allowance::Nothing(ms(500)));
    assert_eq!(window.allowance(Some(1000), ms(1250)), Allowance::Nothing(ms(250)));
    assert_eq!(window.allowance(Some(1000), ms(1500)), Allowance::Bytes(100));
    assert_eq!(window.allowance(Some(1000), ms(3500)), Allowance::Bytes(2000));
    // A changed limit applies immediately.
    assert_eq!(window.allowance(Some(100), ms(3500)), Allowance::Nothing(ms(1000)));
    assert_eq!(window.allowance(None, ms(3500)), Allowance::Unlimited);
    // A zero limit is rechecked after every sample length.
    assert_eq!(window.allowance(Some(0), ms(3500)), Allowance::Nothing(ms(1000)));
    window.restart();
    assert_eq!(window.allowance(Some(100), ms(3500)), Allowance::Bytes(100));
}

#[test]
fn transferred_bytes_are_subtracted_from_the_allowance() {
    assert_eq!(Allowance::Bytes(10).less(4), Allowance::Bytes(6));
    assert_eq!(Allowance::Bytes(10).less(10), Allowance::Nothing(Duration::ZERO));
    assert_eq!(Allowance::Unlimited.less(u64::MAX), Allowance::Unlimited);
    assert_eq!(Allowance::Nothing(ms(5)).less(1), Allowance::Nothing(ms(5)));
    assert_eq!(Allowance::Bytes(10).bytes_max(), 10);
    assert_eq!(Allowance::Nothing(ms(5)).bytes_max(), 0);
}

#[test]
fn partitions_are_throttled_by_name_or_all() {
    let one = PartitionIndex::new(1);
    let some = ThrottledPartitions::Some(Arc::new(BTreeSet::from([one])));
    assert!(some.contains(one) && !some.contains(PartitionIndex::new(0)));
    assert!(ThrottledPartitions::All.contains(one) && !ThrottledPartitions::None.contains(one));
}

proptest! {
    /// Checks that throttled replication stays within 10 % of its byte rate limit, both over 30 s
    /// and over every 11 s window.
    #[test]
    fn throughput_stays_within_ten_percent_of_the_limit(limit in 10_000_u64..1_000_000_000, piece in 1_u64..20_000_000) {
        let until_ms = 30_000;
        // Make chunks large enough to reach the limit at one per millisecond.
        let piece = piece.max(limit / 500);
        let passed = copy(limit, piece, until_ms);
        let total: u64 = passed.iter().map(|(_, bytes)| *bytes).sum();
        let share = total as f64 / (limit as f64 * until_ms as f64 / 1000.0);
        prop_assert!((0.95..1.05).contains(&share), "{share} of the limit");
        for from in (1000..19_000).step_by(500) {
            let within = passed.iter().filter(|(at, _)| (from..from + 11_000).contains(at));
            let bytes: u64 = within.map(|(_, bytes)| *bytes).sum();
            let share = bytes as f64 / (limit as f64 * 11.0);
            prop_assert!((0.9..1.1).contains(&share), "{share} of the limit from {from} ms on");
        }
    }

    /// Checks that a byte rate measurement never keeps more than the configured number of samples
    /// plus one.
    #[test]
    fn memory_is_bounded(steps in prop::collection::vec((0_u64..5000, 0_u64..1_000_000), 1..200)) {
        let mut window = RateWindow::new(WINDOW);
        let mut now_ms = 0;
        for (later, bytes) in steps {
            now_ms += later;
            window.record(bytes, ms(now_ms));
            prop_assert!(window.samples.len() <= 12, "{}", window.samples.len());
        }
    }
}
