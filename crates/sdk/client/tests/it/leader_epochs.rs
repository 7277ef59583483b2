//! Tests of the requests that readers send when a partition's leader epoch changes.

use crate::connecting::config;
use crate::consuming::{tp, world};
use crate::fake_broker::FakeBroker;
use keld_client::{Client, ClientError, Consumer, ConsumerConfig, SharedLog};
use keld_types::{LeaderEpoch, Offset, TopicPartition};
use keld_wire::ApiKey;
use std::time::Duration;

/// The number of requests of `api` since the last call.
fn take_count(broker: &FakeBroker, api: ApiKey) -> usize {
    broker.state().requests.drain(..).filter(|it| *it == api).count()
}

#[test]
fn idle_readers_confirm_the_end_once_per_leader_epoch() {
    let (simulation, broker, _server, process) = world(1, 3);
    let env = process.env().clone();
    let test = async move {
        let client = Client::connect(env, config()).await?;
        let end = Offset::new(3);
        for (epoch, expected) in [(Some(1), 1), (Some(1), 0), (Some(2), 1), (None, 4)] {
            broker.state().metadata_epoch = epoch;
            broker.state().leader_epoch = epoch;
            client.refresh_topics([tp(0).topic], false).await?;

            for _ in 0..2 {
                let log = SharedLog::new(&client, tp(0));
                assert_eq!(log.read(end, Duration::ZERO).await?.next, end);
                assert_eq!(log.stored_batches(end).await?.next, end);
            }
            assert_eq!(take_count(&broker, ApiKey::ListOffsets), expected, "{epoch:?}");
        }
        Ok::<_, ClientError>(())
    };
    simulation.run(&process, test).expect("ends").expect("works");
}

#[test]
fn a_stale_leader_epoch_is_retried_with_backoff_or_ignored_below_metadata_version_9() {
    for version in [8, 9] {
        let (simulation, broker, _server, process) = world(1, 3);
        broker.state().metadata_version_max = Some(version);
        broker.state().metadata_epoch = Some(1);
        broker.state().leader_epoch = Some(2);
        let env = process.env().clone();
        let test = async move {
            let client = Client::connect(env, config()).await?;
            let timeout = 10 * client.config().retry_backoff;
            let mut consumer = Consumer::new(&client, ConsumerConfig::default())?;
            consumer.assign([tp(0)])?;
            consumer.seek(&tp(0), Offset::ZERO)?;

            if version == 9 {
                assert!(consumer.poll(timeout).await?.is_empty());
                let fetches = take_count(&broker, ApiKey::Fetch);
                assert!((8..=11).contains(&fetches), "{fetches} fetches");
                broker.state().metadata_epoch = Some(2);
            }
            assert_eq!(consumer.poll(timeout).await?.len(), 3, "version {version}");
            let TopicPartition { topic, partition } = tp(0);
            let listed = client.metadata().partition(&topic, partition).map(|it| it.leader_epoch);
            assert_eq!(listed.map(LeaderEpoch::get), broker.state().metadata_epoch);
            Ok::<_, ClientError>(())
        };
        simulation.run(&process, test).expect("ends").expect("works");
    }
}
