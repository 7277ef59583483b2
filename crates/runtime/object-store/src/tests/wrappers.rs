//! Tests of the simulated store's faults, and of the wrappers that count and hedge requests.

use std::sync::Arc;
use std::time::Duration;

use keld_env::sim::Simulation;
use keld_transport::timer;

use crate::sim::{LATE_MAX, Outage, SimBucket, SimFaults};
use crate::{HedgedStore, MeteredStore, ObjectStore, RequestCounts, RetryingStore, StoreError};

#[test]
fn simulated_writes_can_take_effect_after_a_timeout() {
    let mut simulation = Simulation::new(1);
    let (client, bucket) = (simulation.process("client"), SimBucket::new(1));
    let clock = Arc::clone(&client.env().clock);
    let store = bucket.client(Arc::clone(&clock));
    let test = async move {
        bucket.set_faults(SimFaults { lost_response_percent: 100, ..SimFaults::INSTANT });
        assert!(matches!(store.put("a/1", "x".into()).await, Err(StoreError::Timeout { .. })));
        bucket.set_faults(SimFaults { late_percent: 100, ..SimFaults::INSTANT });
        assert!(matches!(store.put("b/2", "y".into()).await, Err(StoreError::Timeout { .. })));
        bucket.set_faults(SimFaults { damage_percent: 100, ..SimFaults::INSTANT });
        assert_eq!(store.list_directories("").await, Ok(vec!["a".to_owned()]));
        timer::sleep(&*clock, LATE_MAX).await;
        let damaged = store.get("b/2", None).await.expect("read").expect("the late write");
        assert_ne!(damaged, "y");
        assert_eq!(bucket.objects()["b/2"], "y");
    };
    simulation.run(&client, test).expect("done");
}

#[test]
fn only_a_slow_read_is_hedged_and_every_request_is_counted() {
    let mut simulation = Simulation::new(1);
    let (client, bucket) = (simulation.process("client"), SimBucket::new(1));
    let env = client.env().clone();
    let metered = Arc::new(MeteredStore::new(bucket.client(Arc::clone(&env.clock))));
    let store = HedgedStore::new(metered.clone(), Arc::clone(&env.clock));
    let test = async move {
        let mut upload = store.start_upload("a").await.expect("started");
        upload.put_part("hello".into()).await.expect("written");
        upload.complete().await.expect("completed");
        assert_eq!(store.get("a", Some(0..2)).await, Ok(Some("he".into())));

        for (range, expected) in [(Some(2..9), "llo"), (None, "hello")] {
            // The first request takes up to an hour, and the second none.
            let delay_max = Duration::from_hours(1);
            bucket.set_faults(SimFaults { delay_max, ..SimFaults::INSTANT });
            let (healed, clock) = (bucket.clone(), Arc::clone(&env.clock));
            let heal = async move {
                timer::sleep(&*clock, Duration::from_millis(1)).await;
                healed.set_faults(SimFaults::INSTANT);
            };
            env.spawn.spawn("heal", Box::pin(heal));
            let started = env.clock.monotonic();
            assert_eq!(store.get("a", range).await, Ok(Some(expected.into())));
            assert_eq!(env.clock.monotonic() - started, Duration::from_secs(1));
        }

        bucket.set_faults(SimFaults { outage: Some(Outage::Down), ..SimFaults::INSTANT });
        assert!(store.delete("a").await.is_err());
    };
    simulation.run(&client, test).expect("done");
    let expected = RequestCounts {
        get: 5,
        put: 3,
        list: 0,
        delete: 1,
        errors: 1,
        bytes_read: 10,
        bytes_written: 5,
    };
    assert_eq!(metered.counts(), expected);
}

#[test]
fn a_retried_read_outlasts_a_short_outage_but_reports_a_long_one_and_a_denial() {
    let mut simulation = Simulation::new(1);
    let client = simulation.process("client");
    let bucket = SimBucket::new(1);
    let env = client.env().clone();
    let store = RetryingStore::new(bucket.client(Arc::clone(&env.clock)), Arc::clone(&env.clock));
    let outage = |outage| SimFaults { outage: Some(outage), ..SimFaults::INSTANT };
    let test = async move {
        store.put("a", "1".into()).await.expect("written");
        bucket.set_faults(outage(Outage::Down));
        let healed = bucket.clone();
        let clock = Arc::clone(&env.clock);
        let heal = async move {
            timer::sleep(&*clock, Duration::from_secs(10)).await;
            healed.set_faults(SimFaults::INSTANT);
        };
        env.spawn.spawn("heal", Box::pin(heal));
        assert_eq!(store.get("a", None).await, Ok(Some("1".into())));

        for (fault, seconds) in [(Outage::Down, 16..21), (Outage::Denied, 0..1)] {
            bucket.set_faults(outage(fault));
            let started = env.clock.monotonic();
            assert!(store.list("", "").await.is_err());
            assert!(seconds.contains(&(env.clock.monotonic() - started).as_secs()));
        }
    };
    simulation.run(&client, test).expect("done");
}
