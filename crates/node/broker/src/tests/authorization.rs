//! Checks every API, at every version and on both listener types, against every kind of ACL. The
//! oracle evaluates the ACLs one by one.

mod duplicate_topics;
mod link_acls;
mod links;
mod requests;

use super::support::{Client, World};
use crate::request_handling::apis::{APIS, find};
use bytes::Bytes;
use keld_controller::{Command, Reply};
use keld_env::Env;
use keld_security::acl::{
    Acl, AclFilter, AclOperation as Op, CLUSTER_NAME, PatternType, Permission, ResourceType,
    WILDCARD,
};
use keld_types::{ErrorCode, Uuid};
use keld_wire::messages as wire;
use keld_wire::{ApiKey, Response, encode_request, parse_response};
use requests::{NAME, RequestKind, RequiredAcl, request};
use std::collections::BTreeMap;
use std::time::Duration;

const BROKER: u16 = 9092;
const CONTROLLER: u16 = 9093;
const AUTHORIZER: [(&str, &str); 2] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("auto.create.topics.enable", "false"),
];

fn acl(right: RequiredAcl, pattern: PatternType, name: &str, permission: Permission) -> Acl {
    let (resource_type, operation) = right;
    let name = if resource_type == ResourceType::Cluster { CLUSTER_NAME } else { name };
    Acl {
        resource_type,
        pattern: if name == CLUSTER_NAME { PatternType::Literal } else { pattern },
        name: name.to_owned(),
        principal: "User:ANONYMOUS".to_owned(),
        host: WILDCARD.to_owned(),
        operation,
        permission,
    }
}

/// Whether `acls` grant an operation on the test's resource of the given type. All of the ACLs are
/// assumed to apply to the test principal.
fn has(acls: &[Acl], (resource_type, operation): RequiredAcl) -> bool {
    let name = if resource_type == ResourceType::Cluster { CLUSTER_NAME } else { NAME };
    let is_about = |acl: &&Acl| {
        acl.resource_type == resource_type
            && match acl.pattern {
                PatternType::Literal => acl.name == name || acl.name == WILDCARD,
                PatternType::Prefixed => name.starts_with(&acl.name),
            }
    };
    let is = |acl: &Acl| acl.operation == Op::All || acl.operation == operation;
    let about: Vec<&Acl> = acls.iter().filter(is_about).collect();
    let denies = about.iter().any(|acl| acl.permission == Permission::Deny && is(acl));
    !denies && about.iter().any(|acl| acl.permission == Permission::Allow && is(acl))
}

/// An encoded test request, with the port, API and version with which it is sent.
#[derive(Clone, Debug)]
struct Sent {
    port: u16,
    key: ApiKey,
    version: i16,
    frame: Bytes,
}

/// Builds the test requests for the API `key`, grouped by the ACL permissions that they need.
fn requests(world: &World, key: ApiKey, topic_id: Uuid) -> BTreeMap<Vec<RequiredAcl>, Vec<Sent>> {
    let mut by_needs = BTreeMap::<Vec<RequiredAcl>, Vec<Sent>>::new();
    for port in [BROKER, CONTROLLER] {
        let is_controller = port == CONTROLLER;
        if find(key, is_controller).is_none() {
            continue;
        }
        let versions = world.node.node_context.versions_of(key);
        for version in versions.min..=versions.max {
            let asked = request(RequestKind { key, version, topic_id, is_controller });
            let frame = encode_request(1, None, &asked.request, version)
                .unwrap_or_else(|error| panic!("{key:?} {version}: {error}"));
            let frame = frame.to_bytes().unwrap().slice(4..);
            by_needs.entry(asked.needs).or_default().push(Sent { port, key, version, frame });
        }
    }
    by_needs
}

/// Sends `requests` and returns, for each, whether its response has an authorization error. An
/// entry is `None` if the connection was closed instead.
async fn refusals(env: Env, requests: Vec<Sent>) -> Vec<Option<bool>> {
    let mut refused = Vec::with_capacity(requests.len());
    for Sent { port, key, version, frame } in requests {
        let mut client = Client::connect_to(&env, port).await;
        client.send_frame(&frame).await;
        let Some(answer) = client.receive_frame().await else {
            refused.push(None);
            continue;
        };
        let (_, response, _) = parse_response(answer, key, version).unwrap();
        let told = format!("{response:?}");
        let codes = [
            ErrorCode::TOPIC_AUTHORIZATION_FAILED,
            ErrorCode::GROUP_AUTHORIZATION_FAILED,
            ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
            ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
        ];
        // Before version 3 it has no error code.
        let is_empty = matches!(&response, Response::DescribeLogDirs(it) if it.results.is_empty());
        let is_told = codes.iter().any(|code| told.contains(&format!("{code:?}")));
        refused.push(Some(is_told || is_empty));
    }
    refused
}

impl World {
    /// Replaces all ACLs.
    fn set_acls(&self, acls: &[Acl]) {
        let filters = vec![AclFilter::ALL.to_deletion()];
        let delete = wire::DeleteAclsRequest { filters, ..Default::default() };
        let creations = acls.iter().map(Acl::to_creation).collect();
        let create = wire::CreateAclsRequest { creations, ..Default::default() };
        for command in [Command::DeleteAcls(delete), Command::CreateAcls(create)] {
            let submitted = self.node.quorum.submit(command);
            let reply = self.simulation.run(&self.process, submitted).unwrap();
            assert!(matches!(reply, Reply::DeleteAcls(_) | Reply::CreateAcls(_)), "{reply:?}");
        }
    }

    /// Returns the id of the topic that the test requests name, and recreates the topic if one of
    /// them deleted it.
    fn topic(&self) -> Uuid {
        let known = self.node.node_context.image().topic_ids.get(NAME).copied();
        known.unwrap_or_else(|| self.create(NAME, 1, &[])).uuid()
    }

    /// Waits until the group that the test requests name has a coordinator.
    fn begin_group(&self) {
        self.talk(|env| async move {
            let find = || wire::FindCoordinatorRequest {
                coordinator_keys: vec![NAME.into()],
                ..Default::default()
            };
            let mut client = Client::connect(&env).await;
            while client.call(find(), 4).await.coordinators[0].error_code != ErrorCode::NONE {
                let later = env.clock.monotonic() + Duration::from_millis(100);
                env.clock.sleep_until(later).await;
            }
        });
        self.run_for(Duration::from_secs(1));
    }

    fn enable(&self, feature: &'static str) {
        self.talk(|env| async move {
            let update = wire::update_features_request::FeatureUpdateKey {
                feature: feature.into(),
                max_version_level: 1,
                upgrade_type: 1,
                ..Default::default()
            };
            let request = wire::UpdateFeaturesRequest {
                timeout_ms: 1_000,
                feature_updates: vec![update],
                ..Default::default()
            };
            let updated = Client::connect(&env).await.call(request, 2).await;
            assert_eq!(updated.error_code, ErrorCode::NONE, "{:?}", updated.error_message);
        });
    }
}

#[test]
fn every_api_requires_its_acls() {
    use PatternType::{Literal, Prefixed};
    use Permission::{Allow, Deny};
    let world = World::new(&AUTHORIZER);
    world.set_acls(&[acl((ResourceType::Cluster, Op::Alter), Literal, "", Allow)]);
    world.enable("share.version");
    world.set_acls(&[acl((ResourceType::Group, Op::Describe), Literal, NAME, Allow)]);
    world.begin_group();
    let (mut count, mut wrong) = (0, Vec::new());
    for key in APIS.iter().map(|api| api.key) {
        let needs = requests(&world, key, world.topic()).into_keys().collect::<Vec<_>>();
        for needs in needs {
            let mut check = |acls: &[Acl], case: &str| {
                world.set_acls(acls);
                let sent = requests(&world, key, world.topic()).remove(&needs).unwrap();
                let expected = needs.iter().any(|need| !has(acls, *need));
                let asked = sent.clone();
                let refused = world.talk(|env| refusals(env, asked));
                for (Sent { port, version, .. }, refused) in sent.iter().zip(refused) {
                    count += 1;
                    if refused != Some(expected) {
                        wrong.push(format!("{key:?} {version} at {port} with {case}: {refused:?}"));
                    }
                }
            };
            check(&[], "no entries");
            let all = |pattern, name| -> Vec<Acl> {
                needs.iter().map(|need| acl(*need, pattern, name, Allow)).collect()
            };
            for (case, pattern, name) in [
                ("its own", Literal, NAME),
                ("a prefix", Prefixed, "team."),
                ("every one", Literal, WILDCARD),
                ("another one", Literal, "team"),
                ("another prefix", Prefixed, "team.x"),
            ] {
                check(&all(pattern, name), case);
            }
            for need in &needs {
                let mut acls = all(Literal, NAME);
                acls.push(acl(*need, Prefixed, "team", Deny));
                check(&acls, "a denial");
            }
            let mut role = all(Literal, NAME);
            role.iter_mut().for_each(|acl| acl.principal = "Role:team".to_owned());
            role.push(Acl::giving("team", "User:ANONYMOUS"));
            check(&role, "a role");
        }
    }
    assert!(wrong.is_empty(), "of {count} requests are refused or not:\n{}", wrong.join("\n"));
}

#[test]
fn a_super_user_may_do_everything() {
    let options = [AUTHORIZER[0], AUTHORIZER[1], ("super.users", "User:eve;User:ANONYMOUS")];
    let world = World::new(&options);
    world.enable("share.version");
    let right = (ResourceType::Topic, Op::All);
    world.set_acls(&[acl(right, PatternType::Literal, WILDCARD, Permission::Deny)]);
    for key in APIS.iter().map(|api| api.key) {
        for sent in requests(&world, key, world.topic()).into_values() {
            let refused = world.talk(|env| refusals(env, sent));
            assert!(refused.iter().all(|it| *it == Some(false)), "{key:?} {refused:?}");
        }
    }
}

/// Revoking an ACL must affect an open fetch session, although only the session's first request
/// lists its partitions.
#[test]
fn revoking_read_access_takes_effect_in_an_open_fetch_session() {
    let world = World::new(&AUTHORIZER);
    let topic_id = world.topic();
    let read =
        |permission| acl((ResourceType::Topic, Op::Read), PatternType::Literal, NAME, permission);
    let fetch = |session_id, session_epoch, topics| wire::FetchRequest {
        max_bytes: 1 << 20,
        session_id,
        session_epoch,
        topics,
        ..Default::default()
    };
    let partition =
        wire::fetch_request::FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = wire::fetch_request::FetchTopic {
        topic_id,
        partitions: vec![partition],
        ..Default::default()
    };
    world.set_acls(&[read(Permission::Allow)]);
    let first = fetch(0, 0, vec![topic]);
    let opened = world.talk(|env| async move { Client::connect(&env).await.call(first, 13).await });
    assert_eq!(opened.responses[0].partitions[0].error_code, ErrorCode::NONE);
    for (epoch, permission, codes) in [
        (1, Permission::Deny, vec![ErrorCode::TOPIC_AUTHORIZATION_FAILED]),
        (2, Permission::Allow, vec![]),
    ] {
        world.set_acls(&[read(permission)]);
        let next = fetch(opened.session_id, epoch, Vec::new());
        let told =
            world.talk(|env| async move { Client::connect(&env).await.call(next, 13).await });
        let partitions = told.responses.iter().flat_map(|topic| &topic.partitions);
        let found: Vec<_> = partitions.map(|it| it.error_code).filter(|it| !it.is_none()).collect();
        assert_eq!((told.error_code, found), (ErrorCode::NONE, codes), "{permission:?}");
    }
}

/// Sends a ShareFetch request as a share group member, and returns the error code and the partition
/// results.
async fn share(
    client: &mut Client,
    epoch: i32,
    topics: Vec<wire::share_fetch_request::FetchTopic>,
) -> (ErrorCode, Vec<wire::share_fetch_response::PartitionData>) {
    let request = wire::ShareFetchRequest {
        group_id: Some(NAME.into()),
        member_id: Some("m".into()),
        share_session_epoch: epoch,
        max_wait_ms: 500,
        min_bytes: 1,
        max_bytes: 1 << 20,
        max_records: 10,
        batch_size: 10,
        topics,
        ..Default::default()
    };
    let answer = client.call(request, 2).await;
    let partitions = answer.responses.into_iter().flat_map(|topic| topic.partitions);
    (answer.error_code, partitions.collect())
}

#[test]
fn a_share_session_cannot_fetch_or_acknowledge_while_access_is_revoked() {
    use PatternType::Literal;
    use wire::share_fetch_request as asked;
    let options = [
        AUTHORIZER[0],
        AUTHORIZER[1],
        ("share.coordinator.state.topic.replication.factor", "1"),
        ("share.coordinator.state.topic.min.isr", "1"),
    ];
    let world = World::new(&options);
    world.set_acls(&[acl((ResourceType::Cluster, Op::Alter), Literal, "", Permission::Allow)]);
    world.enable("share.version");
    let topic_id = world.topic();
    let to = |of, operation, permission| acl((of, operation), Literal, NAME, permission);
    let group = to(ResourceType::Group, Op::All, Permission::Allow);
    let topic = to(ResourceType::Topic, Op::All, Permission::Allow);
    let denied = to(ResourceType::Topic, Op::Read, Permission::Deny);
    let named = move |batches| {
        let partition =
            asked::FetchPartition { acknowledgement_batches: batches, ..Default::default() };
        vec![asked::FetchTopic { topic_id, partitions: vec![partition], ..Default::default() }]
    };
    world.set_acls(&[group.clone(), topic.clone()]);
    world.begin_group();
    let (mut client, mut epoch, given) = world.talk(move |env| async move {
        let mut client = Client::connect(&env).await;
        let (mut topics, mut member_epoch) = (named(Vec::new()), 0);
        for epoch in 0..100 {
            let joining = wire::ShareGroupHeartbeatRequest {
                group_id: NAME.into(),
                member_id: "m".into(),
                member_epoch,
                subscribed_topic_names: Some(vec![NAME.into()]),
                ..Default::default()
            };
            let joined = Client::connect(&env).await.call(joining, 1).await;
            if joined.error_code.is_none() {
                member_epoch = joined.member_epoch;
            }
            env.clock.sleep_until(env.clock.monotonic() + Duration::from_millis(100)).await;
            let (code, partitions) = share(&mut client, epoch, std::mem::take(&mut topics)).await;
            assert_eq!(code, ErrorCode::NONE);
            let lots = partitions.into_iter().flat_map(|it| it.acquired_records);
            if let Some(given) = lots.last() {
                return (client, epoch + 1, given);
            }
            // The group starts at the latest offset.
            let records = super::support::batch(&["a"]);
            let produce = super::data_path::named(NAME, records);
            Client::connect(&env).await.call(produce, 9).await;
        }
        panic!("no record in a hundred tries");
    });
    for (acls, code, of_partition) in [
        (
            vec![group.clone(), topic.clone(), denied],
            ErrorCode::NONE,
            ErrorCode::TOPIC_AUTHORIZATION_FAILED,
        ),
        (vec![topic.clone()], ErrorCode::GROUP_AUTHORIZATION_FAILED, ErrorCode::NONE),
        (vec![group, topic], ErrorCode::NONE, ErrorCode::NONE),
    ] {
        world.set_acls(&acls);
        let accepted = asked::AcknowledgementBatch {
            first_offset: given.first_offset,
            last_offset: given.last_offset,
            acknowledge_types: vec![1],
            ..Default::default()
        };
        let (back, found, partitions) = world.talk(move |env| async move {
            let records = super::support::batch(&["b"]);
            Client::connect(&env).await.call(super::data_path::named(NAME, records), 9).await;
            let (found, partitions) = share(&mut client, epoch, named(vec![accepted])).await;
            (client, found, partitions)
        });
        client = back;
        // A request that is denied as a whole does not advance the session epoch.
        epoch += i32::from(found.is_none());
        let told = partitions
            .first()
            .map(|it| (it.error_code, it.acknowledge_error_code, it.acquired_records.is_empty()));
        let expected = (of_partition, of_partition, !of_partition.is_none());
        assert_eq!((found, told), (code, code.is_none().then_some(expected)), "{acls:?}");
    }
}
