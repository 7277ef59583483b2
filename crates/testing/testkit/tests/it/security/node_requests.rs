//! Tests the permissions of every node request over real sockets, and that DescribeConfigs serves
//! none of them.

use super::fixture::{PASSWORD, SecuredNode};
use anyhow::ensure;
use keld_node_requests::NodeRequest;
use keld_security::acl::AclOperation::{
    self, All, Alter, AlterConfigs, ClusterAction, Delete, DescribeConfigs, Read, Write,
};
use keld_security::acl::{Acl, CLUSTER_NAME, PatternType, Permission, ResourceType, WILDCARD};
use keld_testkit::{Broker, NodeOptions, TestNode, ask, eventually};
use keld_types::ErrorCode;
use keld_wire::messages::describe_configs_request::DescribeConfigsResource;
use keld_wire::messages::{
    CreateAclsRequest, DescribeConfigsRequest, KeldNodeRequest, SaslAuthenticateRequest,
    SaslHandshakeRequest,
};
use keld_wire::{Request, Response, encode_request, parse_response};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

/// The operations that suffice on the cluster or on the topic `t`, each of which is needed.
type Needs = (ResourceType, &'static [AclOperation]);

const READ_NODE: Needs = (ResourceType::Cluster, &[DescribeConfigs]);
const ALTER_NODE: Needs = (ResourceType::Cluster, &[DescribeConfigs, Alter]);
const SET_PASSWORDS: Needs = (ResourceType::Cluster, &[Alter]);
const BETWEEN_NODES: Needs = (ResourceType::Cluster, &[ClusterAction]);
const DELETE_TOPIC: Needs = (ResourceType::Topic, &[DescribeConfigs, Delete]);
const FENCE_TOPIC: Needs = (ResourceType::Topic, &[AlterConfigs]);
const ERASE_TOPIC: Needs = (ResourceType::Topic, &[Read, Delete]);
const DESCRIBE_TOPIC: Needs = (ResourceType::Topic, &[AclOperation::Describe]);
const COUNT_USERS: Needs = (ResourceType::Topic, &[Delete]);
const CONSUME: Needs = (ResourceType::Group, &[Read]);
const MIRROR_PIPES: Needs = (ResourceType::Topic, &[Read]);
const RUN_VIEWS: Needs = (ResourceType::Topic, &[Read, Write]);

/// The body of each request as it is sent, with its permissions.
pub(crate) const REQUESTS: &[(&str, Needs)] = &[
    (r#"{"list_topic_sizes":{}}"#, READ_NODE),
    (r#"{"list_slow_requests":{}}"#, READ_NODE),
    (r#"{"describe_replication":{}}"#, READ_NODE),
    (r#"{"count_group_topics":{"group":"t"}}"#, (ResourceType::Group, &[AclOperation::Describe])),
    (r#"{"describe_tiering":{}}"#, READ_NODE),
    (r#"{"describe_traffic":{}}"#, READ_NODE),
    (r#"{"describe_lag":{}}"#, READ_NODE),
    (r#"{"find_unread":{"queries":[{"topic":"t","partition":0,"offsets":[0]}]}}"#, DESCRIBE_TOPIC),
    (r#"{"read_history":{"subject":{"topic":"t"}}}"#, READ_NODE),
    (r#"{"watch":{"subject":"cluster","duration_ms":0}}"#, READ_NODE),
    (r#"{"describe_link":{"link":"west"}}"#, READ_NODE),
    (r#"{"compare_with_source":{"link":"west","topic":"t"}}"#, READ_NODE),
    (r#"{"read_source_offsets":{}}"#, MIRROR_PIPES),
    (r#"{"read_source_commits":{"reader":"west","after":null}}"#, MIRROR_PIPES),
    (r#"{"apply_cut":{"link":"west","step":"preview"}}"#, READ_NODE),
    (r#"{"apply_cut":{"link":"west","step":"truncate"}}"#, ALTER_NODE),
    (r#"{"apply_cut":{"link":"west","step":"move_groups"}}"#, ALTER_NODE),
    (r#"{"drill_pipes":{"source":"a"}}"#, MIRROR_PIPES),
    (r#"{"digest_log":{"topic":"t","partition":0,"from":0,"to":9,"each":4}}"#, READ_NODE),
    (r#"{"describe_balancer":{"is_watched":false}}"#, READ_NODE),
    (r#"{"describe_produce_latency":{}}"#, READ_NODE),
    (r#"{"list_deleted_topics":{"id":null}}"#, READ_NODE),
    (r#"{"query_catalog":{"query":"sources"}}"#, ALTER_NODE),
    (r#"{"query_catalog":{"query":"take_over"}}"#, ALTER_NODE),
    (r#"{"describe_storage":{}}"#, READ_NODE),
    (r#"{"start_task":{"task":"scrub"}}"#, ALTER_NODE),
    (r#"{"start_task":{"task":{"compact":"t"}}}"#, ALTER_NODE),
    (r#"{"describe_task":{"task":"scrub"}}"#, READ_NODE),
    (r#"{"relay_controller_options":{"controller":100}}"#, READ_NODE),
    (r#"{"describe_controller_options":{}}"#, BETWEEN_NODES),
    (r#"{"list_certificates":{}}"#, READ_NODE),
    (r#"{"relay_controller_certificates":{"controller":100}}"#, READ_NODE),
    (r#"{"list_controller_certificates":{}}"#, BETWEEN_NODES),
    (r#"{"compare_password":{"user":"anna","mechanism":2,"stored_key":[]}}"#, SET_PASSWORDS),
    (r#"{"query_erasure":{"topic":"t","query":"lists"}}"#, ERASE_TOPIC),
    (r#"{"query_erasure":{"topic":"t","query":"confirm"}}"#, ERASE_TOPIC),
    (r#"{"acquire_lease":{"topic":"t","holder":"rename"}}"#, DELETE_TOPIC),
    (r#"{"acquire_lease":{"topic":"t","holder":"rename"}}"#, FENCE_TOPIC),
    (r#"{"release_lease":{"topic":"t","holder":"rename"}}"#, DELETE_TOPIC),
    (r#"{"release_lease":{"topic":"t","holder":"rename"}}"#, FENCE_TOPIC),
    (r#"{"count_copies":{"topic":"t","is_purge":false}}"#, ERASE_TOPIC),
    (r#"{"count_copies":{"topic":"t","is_purge":true}}"#, (ResourceType::Cluster, &[AlterConfigs])),
    (r#"{"count_versions":{"topic":"t"}}"#, ERASE_TOPIC),
    (r#"{"read_pipe_offsets":{"pipe":"p","topic":"t"}}"#, ERASE_TOPIC),
    (
        r#"{"fence_dead_letters":{"stamp":{"group":"t","partition":["AAAAAAAAAAAAAAAAAAAAAQ",0],"leader_epoch":0,"number":0}}}"#,
        BETWEEN_NODES,
    ),
    (r#"{"list_stalled_dead_letters":{}}"#, READ_NODE),
    (r#"{"resume_dead_letters":{"group":"t","topic":"u","partition":0}}"#, BETWEEN_NODES),
    (r#"{"describe_deliveries":{"group":"t","topic":"t","partition":9}}"#, CONSUME),
    (r#"{"restore_deliveries":{"group":"t","topic":"t","partition":9,"ranges":""}}"#, CONSUME),
    (r#"{"check_owner":{"writer":[],"read":["t"],"write":[],"delete":[]}}"#, RUN_VIEWS),
    (r#"{"describe_sql_table":{"topic":"t"}}"#, (ResourceType::Topic, &[Read])),
    (r#"{"count_groups":{"topic":"t"}}"#, DELETE_TOPIC),
    (r#"{"count_topic_users":{"topics":["t"]}}"#, COUNT_USERS),
];

/// A user's ACLs.
type Acls = Vec<(Permission, ResourceType, AclOperation)>;

/// The ACLs that grant exactly `needs`.
fn exactly((resource, operations): Needs) -> Acls {
    let acls = operations.iter().map(|operation| (Permission::Allow, resource, *operation));
    // A request about a group also reads its topic.
    let topic = (Permission::Allow, ResourceType::Topic, Read);
    acls.chain((resource == ResourceType::Group).then_some(topic)).collect()
}

/// The ACLs that grant everything but `operation`. On the topic they also deny the other way to a
/// lease, to unread records, and to all pipes.
fn all_but(resource: ResourceType, operation: AclOperation) -> Acls {
    let mut acls = vec![
        (Permission::Allow, ResourceType::Cluster, All),
        (Permission::Allow, ResourceType::Topic, All),
        (Permission::Deny, resource, operation),
    ];
    match (resource, operation) {
        (ResourceType::Topic, AlterConfigs) => acls.push((Permission::Deny, resource, Delete)),
        (ResourceType::Topic, Delete) => acls.push((Permission::Deny, resource, AlterConfigs)),
        (ResourceType::Topic, AclOperation::Describe) => {
            acls.push((Permission::Deny, ResourceType::Cluster, ClusterAction));
        }
        (ResourceType::Topic, Read) => {
            acls.extend(
                [Alter, ClusterAction].map(|it| (Permission::Deny, ResourceType::Cluster, it)),
            );
        }
        _ => {}
    }
    acls
}

fn user_with(acls: &Acls) -> String {
    format!("{acls:?}").replace(|it: char| !it.is_ascii_alphabetic(), "")
}

fn request(body: &str) -> KeldNodeRequest {
    KeldNodeRequest { node_id: 1, body: body.to_owned().into(), ..KeldNodeRequest::default() }
}

/// Sends `body` as `user`, and returns the error code.
fn send_as(address: &str, user: &str, body: &str) -> ErrorCode {
    let mut stream = TcpStream::connect(address).expect("connected");
    stream.set_read_timeout(Some(Duration::from_secs(60))).expect("a timeout");
    let mut call = |request: Request, version| {
        let frame = encode_request(1, None, &request, version).expect("encoded");
        stream.write_all(&frame.to_bytes().expect("no files")).expect("sent");
        let mut length = [0; 4];
        stream.read_exact(&mut length).expect("a response");
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut frame).expect("a response");
        parse_response(frame.into(), request.api_key(), version).expect("decoded").1
    };

    call(SaslHandshakeRequest { mechanism: "PLAIN".into(), ..Default::default() }.into(), 1);
    let auth_bytes = format!("\0{user}\0{PASSWORD}").into();
    call(SaslAuthenticateRequest { auth_bytes, ..Default::default() }.into(), 1);
    let Response::KeldNode(response) = call(request(body).into(), 0) else { panic!("another API") };
    assert_eq!(response.body.is_empty(), !response.error_code.is_none(), "{response:?}");
    response.error_code
}

#[test]
fn every_request_needs_each_of_its_permissions_and_no_other() {
    let mut users = BTreeMap::new();
    for (_, needs @ (resource, operations)) in REQUESTS {
        let denials = operations.iter().map(|operation| all_but(*resource, *operation));
        users.extend(denials.chain([exactly(*needs)]).map(|acls| (user_with(&acls), acls)));
    }
    let logins: Vec<_> = users.keys().map(|user| format!("user_{user}=\"{PASSWORD}\"")).collect();
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
    let secured = SecuredNode::start_with(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
        (
            "listener.name.open.plain.sasl.jaas.config",
            &format!("{module} required {};", logins.join(" ")),
        ),
    ]);
    let admin = secured.node.bootstrap();
    let (is_created, output) = super::keld(&["topic", "create", "t", "-b", &admin]);
    assert!(is_created, "{output}");

    let mut creations = Vec::new();
    for (user, acls) in &users {
        for &(permission, resource_type, operation) in acls {
            let name = if resource_type == ResourceType::Cluster { CLUSTER_NAME } else { "t" };
            let acl = Acl {
                resource_type,
                pattern: PatternType::Literal,
                name: name.to_owned(),
                principal: format!("User:{user}"),
                host: WILDCARD.to_owned(),
                operation,
                permission,
            };
            creations.push(acl.to_creation());
            if resource_type == ResourceType::Topic {
                for name in ["_keld-sql-", "/pipes/definitions"] {
                    creations.push(Acl { name: name.to_owned(), ..acl.clone() }.to_creation());
                }
            }
        }
    }
    ask(&admin, CreateAclsRequest { creations, ..Default::default() }).expect("created");

    let address = secured.address("OPEN");
    let mut covered = BTreeSet::new();
    for (body, needs @ (resource, operations)) in REQUESTS {
        let parsed: NodeRequest = serde_json::from_str(body).expect(body);
        covered.extend(format!("{parsed:?}").split('(').next().map(str::to_owned));

        // The broker learns of the ACLs shortly after the controller.
        eventually(&format!("{body} is allowed"), || {
            let code = send_as(&address, &user_with(&exactly(*needs)), body);
            ensure!(code.is_none(), "{code}");
            Ok(())
        });
        let expected = match resource {
            ResourceType::Cluster => ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
            ResourceType::Group => ErrorCode::GROUP_AUTHORIZATION_FAILED,
            _ => ErrorCode::TOPIC_AUTHORIZATION_FAILED,
        };
        for operation in *operations {
            let user = user_with(&all_but(*resource, *operation));
            assert_eq!(send_as(&address, &user, body), expected, "{body} without {operation}");
        }
    }
    assert_eq!(covered, NodeRequest::NAMES.iter().map(|name| (*name).to_owned()).collect());
}

#[test]
fn config_names_start_nothing_and_invalid_requests_are_refused() {
    let node = TestNode::started(Broker::Keld, NodeOptions::default()).expect("a node");
    let address = node.bootstrap();
    let (is_created, output) = super::keld(&["topic", "create", "t", "-b", &address]);
    assert!(is_created, "{output}");
    node.await_metadata();

    let of_broker = [
        "keld.figures.sizes",
        "keld.link.west.status",
        "keld.log.digest.0.0.9.4.t",
        "keld.balancer.report.status",
        "keld.deleted.topics",
        r#"keld.catalog."take_over""#,
        "keld.storage.start.scrub",
        "keld.controller.settings.1",
        "keld.certificates",
    ];
    let of_topic =
        ["keld.lease.acquire.rename", "keld.group.count", "keld.storage.erasure.confirm"];
    let keys = of_broker.map(|key| (4, "1", key)).into_iter();
    for (resource_type, name, key) in keys.chain(of_topic.map(|key| (2, "t", key))) {
        let resource = DescribeConfigsResource {
            resource_type,
            resource_name: name.into(),
            configuration_keys: Some(vec![key.into()]),
            ..Default::default()
        };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        let result = ask(&address, request).expect("a response").results.remove(0);
        assert_eq!((result.error_code, result.configs), (ErrorCode::NONE, Vec::new()), "{key}");
    }

    let send = |body: &str| ask(&address, request(body)).expect("a response");
    let release = r#"{"release_lease":{"topic":"t","holder":"other"}}"#;
    let progress = r#"{"describe_task":{"task":"scrub"}}"#;
    assert_eq!(send(release).body, "null");
    assert!(send(progress).body.starts_with(br#"{"Err""#));

    // The same probes see the effects of the node requests.
    send(r#"{"acquire_lease":{"topic":"t","holder":"rename"}}"#);
    send(r#"{"start_task":{"task":"scrub"}}"#);
    assert_eq!(send(release).body, r#""rename""#);
    assert!(send(progress).body.starts_with(br#"{"Ok""#));

    let long_name = format!(r#"{{"{}":{{}}}}"#, "x".repeat(100_000));
    for body in ["", r#"{"from_a_later_release":{}}"#, &long_name] {
        assert_eq!(send(body).error_code, ErrorCode::UNSUPPORTED_VERSION);
    }
    for body in [
        r#"{"acquire_lease":{"topic":"t","holder":"a\nb"}}"#,
        r#"{"digest_log":{"topic":"t","partition":0,"from":0,"to":9,"each":0}}"#,
        &" ".repeat(2 << 20),
    ] {
        assert_eq!(send(body).error_code, ErrorCode::INVALID_REQUEST);
    }
    let misrouted = ask(&address, KeldNodeRequest { node_id: 2, ..request(progress) });
    assert_eq!(misrouted.expect("a response").error_code, ErrorCode::INVALID_REQUEST);
}
