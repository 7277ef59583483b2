//! Tests that a topic that the principal may not describe looks like one that does not exist.

use super::support::{Client, World};
use keld_wire::messages as wire;

#[test]
fn without_describe_access_existing_and_missing_topics_get_the_same_response() {
    let world = World::new(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("auto.create.topics.enable", "false"),
    ]);
    world.create("hidden", 1, &[]);
    let [hidden, absent] = ["hidden", "absent"].map(|name| {
        let told = world.talk(|env| async move {
            let mut client = Client::connect(&env).await;
            let mut told = Vec::new();
            let topic = wire::metadata_request::MetadataRequestTopic {
                name: Some(name.into()),
                ..Default::default()
            };
            let metadata =
                wire::MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
            told.push(format!("{:?}", client.call(metadata, 12).await));
            let topic = wire::describe_topic_partitions_request::TopicRequest {
                name: name.into(),
                ..Default::default()
            };
            let describe =
                wire::DescribeTopicPartitionsRequest { topics: vec![topic], ..Default::default() };
            told.push(format!("{:?}", client.call(describe, 0).await));
            let topic = wire::list_offsets_request::ListOffsetsTopic {
                name: name.into(),
                partitions: vec![Default::default()],
                ..Default::default()
            };
            let offsets = wire::ListOffsetsRequest {
                replica_id: -1,
                topics: vec![topic],
                ..Default::default()
            };
            told.push(format!("{:?}", client.call(offsets, 5).await));
            let topic = wire::fetch_request::FetchTopic {
                topic: name.into(),
                partitions: vec![Default::default()],
                ..Default::default()
            };
            let fetch =
                wire::FetchRequest { session_epoch: -1, topics: vec![topic], ..Default::default() };
            told.push(format!("{:?}", client.call(fetch, 11).await));
            let topic_names = vec![name.into()];
            let delete =
                wire::DeleteTopicsRequest { topic_names, timeout_ms: 1000, ..Default::default() };
            told.push(format!("{:?}", client.call(delete, 5).await));
            told
        });
        told.into_iter().map(|answer| answer.replace(name, "NAME")).collect::<Vec<_>>()
    });
    assert_eq!(hidden, absent);
}
