//! Tests of a cut between a transaction coordinator and a leader that share no partition.

use super::super::{Address, Cluster, Duration, ErrorCode, host, wire};
use super::{JOINING, one, options};
use keld_transport::Peer;
use wire::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};

#[test]
fn a_transaction_is_verified_and_committed_through_a_third_broker() {
    for (from, to) in [(1, 2), (2, 1)] {
        let cluster = Cluster::with(3, options);
        cluster.create(1, &[&[1], &[2]]);
        let mut producer = cluster.producer_at(1);
        let began = cluster.now();
        cluster.simulation.net().block(&host(from), &host(to));

        cluster.wait("the write is verified", |cluster| {
            let response = cluster.ask(2, producer.write(1, 0, "two"), JOINING);
            let code = response.responses[0].partition_responses[0].error_code;
            assert!(code.is_none() || code.is_retriable(), "{code:?}");
            code.is_none()
        });
        producer.take(&cluster.ask(1, producer.end(true), 5));
        cluster.wait("the commit is visible", |cluster| cluster.seen_at(2) == one("two"));
        let stall = cluster.now() - began;
        assert!(stall < Duration::from_secs(15), "{stall:?}");

        // The direct link is used again, so the relay is not missed.
        cluster.simulation.net().heal();
        cluster.run_for(10_000);
        cluster.brokers[&3].0.stop();
        cluster.write_at(2, &producer, "three");
    }
}

#[test]
fn an_overtaken_marker_does_not_end_an_open_transaction() {
    let cluster = Cluster::with(2, options);
    cluster.create(1, &[&[1], &[2]]);
    let mut producer = cluster.producer_at(1);
    let markers = &cluster.node(1).dispatch.apis.transactions.markers;
    let mut overtaken = wire::WriteTxnMarkersRequest::default();
    markers.order.stamp(&mut overtaken, 0);

    cluster.write_at(2, &producer, "committed");
    producer.take(&cluster.ask(1, producer.end(true), 5));
    cluster.wait("it is complete", |it| it.state_at(1, &producer.name) == "CompleteCommit");
    cluster.write_at(2, &producer, "open");

    // As in transaction version 1, the marker has the epoch of the open transaction.
    overtaken.markers.push(WritableTxnMarker {
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        transaction_result: true,
        topics: vec![WritableTxnMarkerTopic {
            name: "t".into(),
            partition_indexes: vec![1],
            ..Default::default()
        }],
        ..Default::default()
    });
    let send = |request: wire::WriteTxnMarkersRequest| {
        let address = Address { host: host(2), port: 9092 };
        let peer = Peer::new(cluster.client.env(), "broker-1-transactions", address);
        let call = async move { peer.call(request, Duration::from_secs(5)).await };
        cluster.simulation.run(&cluster.client, call).unwrap().unwrap()
    };
    assert!(send(overtaken.clone()).markers.is_empty());
    assert_eq!(cluster.seen_at(2), one("committed"));

    markers.order.stamp(&mut overtaken, 0);
    assert_eq!(send(overtaken).markers[0].topics[0].partitions[0].error_code, ErrorCode::NONE);
}
