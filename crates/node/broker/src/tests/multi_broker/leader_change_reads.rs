//! Tests of Keld's readers just after a leader change.

use super::repair::write;
use super::{Cluster, Duration, ErrorCode, PartitionIndex, TopicName, host};
use futures_util::future::join4;
use keld_client::{Consumer, OffsetReset, SharedLog};
use keld_types::{Offset, TopicPartition};

#[test]
fn a_reader_keeps_its_position_when_its_leader_returns_as_an_empty_follower() {
    let cluster = Cluster::new(3);
    cluster.create(1, &[&[3, 2]]);
    write(&cluster, "first", Some("value"));
    write(&cluster, "second", Some("value"));
    let partition = TopicPartition::new(TopicName::new("t"), PartitionIndex::new(0));
    // Each reader has its own metadata.
    let clients = [(); 2].map(|()| cluster.admin_under(None).client().clone());
    for client in clients.clone() {
        let refresh = async move { client.refresh_topics([TopicName::new("t")], false).await };
        cluster.simulation.run(&cluster.client, refresh).unwrap().unwrap();
    }

    cluster.reassign(&[2]);
    cluster.wait("the replica is removed", |cluster| cluster.replica(3).is_none());
    cluster.simulation.net().partition(&host(2), &host(3));
    cluster.reassign(&[2, 3]);
    cluster.wait("the replica is back", |cluster| cluster.replica(3).is_some());

    let read = async move {
        let position = Offset::new(1);
        let builder = Consumer::builder(&clients[0]).offset_reset(OffsetReset::Earliest);
        let mut consumer = builder.build().unwrap();
        consumer.assign([partition.clone()]).unwrap();
        consumer.seek(&partition, position).unwrap();
        let records = consumer.poll(Duration::from_secs(2)).await.unwrap();
        assert_eq!(records.first().map(|it| it.offset), Some(position));

        let log = SharedLog::sharing(&clients[1], partition, 1024);
        assert_eq!(log.read(position, Duration::ZERO).await.unwrap().records[0].offset, position);
    };
    cluster.simulation.run(&cluster.client, read).unwrap();
}

#[test]
fn a_lagging_high_watermark_is_not_taken_for_the_end_of_the_log() {
    let mut cluster = Cluster::new(3);
    cluster.create(1, &[&[1, 2, 3]]);
    write(&cluster, "first", Some("value"));
    let replica = cluster.replica(2).unwrap();
    let lagging = Offset::new(1);
    cluster.wait("broker 2 knows the high watermark", |_| {
        replica.with_log(|log| log.high_watermark()) == Some(lagging)
    });

    // Broker 2 cannot advance its high watermark until broker 3 fetches from it.
    cluster.simulation.net().partition(&host(1), &host(3));
    cluster.simulation.net().partition(&host(2), &host(3));
    assert_eq!(cluster.produce(1, "value", 1), (ErrorCode::NONE, 1));
    let end = Offset::new(2);
    cluster.wait("broker 2 has the record", |_| {
        replica.with_log(|log| log.log_end_offset()) == Some(end)
    });
    cluster.kill(1);
    cluster.wait("broker 2 leads", |cluster| cluster.known(2, 0).leader.get() == 2);
    assert_eq!(replica.with_log(|log| log.high_watermark()), Some(lagging));

    let partition = TopicPartition::new(TopicName::new("t"), PartitionIndex::new(0));
    let client = cluster.admin_under(None).client().clone();
    let logs = [(); 3].map(|()| SharedLog::new(&client, partition.clone()));
    let net = cluster.simulation.net().clone();
    let env = cluster.client.env().clone();
    let heal = async move {
        env.clock.sleep_until(env.clock.monotonic() + Duration::from_secs(1)).await;
        net.heal();
    };
    let read = async move {
        let (batches, from_end, from_start, ()) = join4(
            logs[0].stored_batches(lagging),
            logs[1].read(lagging, Duration::ZERO),
            logs[2].read(Offset::ZERO, Duration::ZERO),
            heal,
        )
        .await;
        [batches.unwrap().next, from_end.unwrap().next, from_start.unwrap().high_watermark]
    };
    assert_eq!(cluster.simulation.run(&cluster.client, read).unwrap(), [end; 3]);
}
