//! Streams, cancelled polls and the revocation hook, with each rebalance protocol on a real node.

use crate::group_protocol::support::{FAST_HEARTBEATS, PARTITIONS, TestGroup, poll, until};
use keld_client::{
    Assignor, Consumer, ConsumerBuilder, GroupProtocol, Offset, OffsetAndMetadata, StreamExt as _,
    TopicPartition,
};
use keld_testkit::{Broker, NodeOptions, TestNode};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revocation_waits_for_the_hook_although_every_poll_is_cancelled() {
    let with = |options: NodeOptions, (name, value)| options.with(name, value);
    let options = FAST_HEARTBEATS.into_iter().fold(NodeOptions::default(), with);
    let node = TestNode::started(Broker::under_test(), options).expect("a node");

    let protocols = [
        ("eager", Some(Assignor::Range)),
        ("cooperative", Some(Assignor::CooperativeSticky)),
        ("consumer", None),
    ];
    for (name, assignor) in protocols {
        let configure = |builder: ConsumerBuilder| match assignor {
            Some(assignor) => builder
                .group_protocol(GroupProtocol::Classic)
                .assignors([assignor])
                .heartbeat_interval(Duration::from_millis(100)),
            None => builder,
        };
        // A periodic commit would replace the hook's.
        let configure = |builder| configure(builder).auto_commit_interval(Duration::MAX);
        let group = TestGroup::new(&node.bootstrap(), name).await;
        hand_over(group.join(configure), group.join(configure)).await;
    }
}

async fn cancelled_poll(consumer: &mut Consumer) {
    let polled = tokio::time::timeout(Duration::from_millis(200), consumer.recv()).await;
    assert!(polled.is_err(), "{polled:?}");
}

async fn hand_over(mut first: Consumer, mut second: Consumer) {
    // Each partition has one record, and positions cover only the records that were received.
    for count in 1..=PARTITIONS {
        first.stream().next().await.expect("no end").expect("a record");
        let positions = first.next_offsets();
        assert_eq!(positions.values().filter(|it| it.offset > Offset::ZERO).count(), count);
    }

    let calls = Arc::new(AtomicUsize::new(0));
    let flushed = Arc::new(Notify::new());
    let shared = (Arc::clone(&calls), Arc::clone(&flushed));
    first.before_revocation(move |partitions: Vec<TopicPartition>| {
        shared.0.fetch_add(1, Ordering::Relaxed);
        let flushed = Arc::clone(&shared.1);
        async move {
            flushed.notified().await;
            let offset = OffsetAndMetadata { offset: Offset::new(1), metadata: "hook".to_owned() };
            partitions.into_iter().map(|it| (it, offset.clone())).collect::<BTreeMap<_, _>>()
        }
    });
    until("the hook is called", async || {
        poll(&mut second).await;
        cancelled_poll(&mut first).await;
        calls.load(Ordering::Relaxed) > 0
    })
    .await;

    cancelled_poll(&mut first).await;
    poll(&mut second).await;
    assert_eq!((first.assignment().len(), second.assignment().len()), (PARTITIONS, 0));

    flushed.notify_one();
    until("each consumer has half", async || {
        cancelled_poll(&mut first).await;
        assert_eq!(poll(&mut second).await, 0, "a record was repeated");
        [&first, &second].iter().all(|it| it.next_offsets().len() == PARTITIONS / 2)
    })
    .await;
    assert_eq!(calls.load(Ordering::Relaxed), 1);
    let committed = second.committed(&second.assignment()).await.expect("a response");
    let committed: Vec<String> = committed.into_values().flatten().map(|it| it.metadata).collect();
    assert_eq!(committed, ["hook", "hook"]);
}
