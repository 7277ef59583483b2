//! Tests of Keld's readers when their metadata names a leader that has become a follower.

use super::repair::write;
use super::{Cluster, Duration, PartitionIndex, TopicName, host};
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
