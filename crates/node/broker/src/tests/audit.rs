//! Tests of the audit events for client requests.

use super::support::{Client, World};
use crate::node::Node;
use crate::security::audit::AuditDestination;
use futures_util::FutureExt as _;
use keld_security::acl::{Acl, AclOperation, PatternType, Permission, ResourceType};
use keld_types::ErrorCode;
use keld_wire::Str;
use keld_wire::messages as wire;
use keld_wire::messages::incremental_alter_configs_request as altering;
use serde_json::{Value, json};

/// The audit events recorded since the last call.
pub(super) fn told(node: &Node) -> Vec<Value> {
    let log = node.audit().expect("a log");
    let batch = log.next(AuditDestination::File).now_or_never();
    let lines = batch.into_iter().flat_map(|batch| batch.lines);
    lines.map(|line| serde_json::from_slice(&line).expect("JSON")).collect()
}

/// Sets options of a resource. `None` deletes an option.
pub(super) fn alter(
    resource_type: i8,
    name: &str,
    options: &[(&str, Option<&str>)],
) -> wire::IncrementalAlterConfigsRequest {
    let configs = options.iter().map(|(name, value)| altering::AlterableConfig {
        name: (*name).into(),
        config_operation: if value.is_some() { 0 } else { 1 },
        value: value.map(Str::from),
        ..Default::default()
    });
    let resource = altering::AlterConfigsResource {
        resource_type,
        resource_name: name.into(),
        configs: configs.collect(),
        ..Default::default()
    };
    wire::IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() }
}

const OPTIONS: [(&str, &str); 4] = [
    ("keld.audit.file", "/audit"),
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
    ("keld.audit.events", "changes,refusals,uses"),
];

#[test]
fn changes_are_audited_with_old_and_new_values_and_without_secrets() {
    let world = World::new(&OPTIONS);
    world.create("t", 1, &[("retention.ms", "1000")]);
    world.talk(|env| async move {
        let mut client = Client::connect(&env).await;
        for options in [
            &[("retention.ms", Some("2000")), ("cleanup.policy", Some("compact"))][..],
            &[("retention.ms", None)],
            &[("retention.ms", Some("wrong"))],
        ] {
            client.call(alter(2, "t", options), 1).await;
        }
        let secret = [("listener.name.x.ssl.key.password", Some("hush"))];
        client.call(alter(4, "1", &secret), 1).await;
        let acl = Acl {
            resource_type: ResourceType::Topic,
            pattern: PatternType::Literal,
            name: "t".to_owned(),
            principal: "User:anna".to_owned(),
            host: "*".to_owned(),
            operation: AclOperation::Read,
            permission: Permission::Allow,
        };
        let creations = vec![acl.to_creation()];
        client.call(wire::CreateAclsRequest { creations, ..Default::default() }, 3).await;
        let deleted = wire::DeleteTopicsRequest {
            topic_names: vec!["t".into(), "u".into()],
            timeout_ms: 1000,
            ..Default::default()
        };
        client.call(deleted, 4).await;
    });
    let told = told(&world.node);
    let first = &told[0];
    assert!(first["time"].as_str().unwrap().ends_with('Z'), "{first}");
    for (name, value) in [
        ("node", json!(1)),
        ("event", json!("change")),
        ("principal", json!("User:ANONYMOUS")),
        ("client_id", json!("test")),
        ("api", json!("IncrementalAlterConfigs")),
        ("resource_type", json!("TOPIC")),
        ("resource", json!("t")),
        ("allowed", json!(true)),
    ] {
        assert_eq!(first[name], value, "{first}");
    }
    let value = |name: &str, before: Value, after: Value| json!({ "name": name, "before": before, "after": after });
    let changes: Vec<(&Value, Value)> =
        told.iter().map(|event| (&event["error"], event["changes"].clone())).collect();
    let none = &Value::Null;
    assert_eq!(
        changes[0],
        (
            none,
            json!([
                value("retention.ms", json!("1000"), json!("2000")),
                value("cleanup.policy", Value::Null, json!("compact")),
            ])
        )
    );
    assert_eq!(changes[1], (none, json!([value("retention.ms", json!("2000"), Value::Null)])));
    assert_eq!(changes[2].0, &json!("INVALID_CONFIG"));
    let secret = value("listener.name.x.ssl.key.password", Value::Null, json!("[hidden]"));
    assert_eq!(changes[3].1, json!([secret]));
    let acl = value("acl", Value::Null, json!("User:anna may READ topic t"));
    assert_eq!(changes[4], (none, json!([acl])));
    assert_eq!([&told[5]["resource"], &told[5]["error"]], [&json!("t"), none]);
    let unknown = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.to_string();
    assert_eq!([&told[6]["resource"], &told[6]["error"]], [&json!("u"), &json!(unknown)]);
    assert!(!format!("{told:?}").contains("hush"));
}

#[test]
fn repeated_denials_and_accesses_are_audited_only_once() {
    let options = [OPTIONS[0], OPTIONS[1], OPTIONS[3]];
    let world = World::new(&options);
    let ask = |name: &'static str| {
        world.talk(move |env| async move {
            let topic = wire::metadata_request::MetadataRequestTopic {
                name: Some(name.into()),
                ..Default::default()
            };
            let request = wire::MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
            let create = wire::CreatePartitionsRequest {
                topics: vec![wire::create_partitions_request::CreatePartitionsTopic {
                    name: name.into(),
                    count: 2,
                    assignments: None,
                    ..Default::default()
                }],
                ..Default::default()
            };
            let mut client = Client::connect(&env).await;
            client.call(request, 9).await;
            client.call(create, 3).await;
        });
    };
    world.create("t", 1, &[]);
    ask("t");
    ask("t");
    let events = told(&world.node);
    let kinds: Vec<_> = events.iter().map(|event| (&event["event"], &event["api"])).collect();
    let (refusal, change) = (json!("refusal"), json!("change"));
    let (metadata, create) = (json!("Metadata"), json!("CreatePartitions"));
    assert_eq!(kinds, [(&refusal, &metadata), (&change, &create), (&change, &create)]);
    assert_eq!(events[0]["reason"], "no ACL allows it");
    assert_eq!(events[0]["operation"], "DESCRIBE");
    assert!(events.iter().all(|event| event["allowed"] == false), "{events:?}");

    let world = World::new(&OPTIONS);
    world.create("t", 1, &[]);
    world.talk(|env| async move {
        for _ in 0..3 {
            Client::connect(&env)
                .await
                .call(super::data_path::named("t", super::support::batch(&["a"])), 9)
                .await;
        }
    });
    let events = told(&world.node);
    assert_eq!(events.len(), 1, "{events:?}");
    assert_eq!([&events[0]["event"], &events[0]["operation"]], ["use", "WRITE"]);
}
