//! Naming a topic twice in one request does not bypass authorization.

use super::{AUTHORIZER, NAME, acl};
use crate::tests::quotas::limit_every;
use crate::tests::support::{Client, World};
use keld_security::acl::{AclOperation, PatternType, Permission, ResourceType};
use keld_types::Uuid;
use keld_wire::messages as wire;
use wire::create_topics_request::CreatableTopic;
use wire::delete_topics_request::DeleteTopicState;

#[test]
fn an_invalid_duplicate_does_not_let_a_deletion_through() {
    let world = World::new(&AUTHORIZER);
    let id = world.topic();
    let entry = |name: Option<&str>, topic_id| DeleteTopicState {
        name: name.map(Into::into),
        topic_id,
        ..Default::default()
    };
    for valid in [entry(Some(NAME), Uuid::ZERO), entry(None, id)] {
        let topics = vec![valid, entry(Some(NAME), id)];
        let request = wire::DeleteTopicsRequest { topics, timeout_ms: 1_000, ..Default::default() };
        world.talk(|env| async move { Client::connect(&env).await.call(request, 6).await });
        assert!(world.node.node_context.image().topic_ids.contains_key(NAME));
    }
}

#[test]
fn a_throttled_duplicate_does_not_let_a_creation_through() {
    let world = World::new(&AUTHORIZER);
    let quotas = (ResourceType::Cluster, AclOperation::AlterConfigs);
    world.set_acls(&[acl(quotas, PatternType::Literal, "", Permission::Allow)]);
    let topic = CreatableTopic {
        name: NAME.into(),
        num_partitions: 13,
        replication_factor: 1,
        ..Default::default()
    };
    let topics = vec![topic; 2];
    let request = wire::CreateTopicsRequest { topics, timeout_ms: 1_000, ..Default::default() };
    world.talk(|env| async move {
        limit_every(&env, "user", "controller_mutation_rate", 1.0).await;
        Client::connect(&env).await.call(request, 7).await
    });
    assert!(!world.node.node_context.image().topic_ids.contains_key(NAME));
}
