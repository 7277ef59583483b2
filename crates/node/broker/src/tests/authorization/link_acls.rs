//! ACLs that a link copies from a second simulated node.

use super::AUTHORIZER;
use crate::node::Node;
use crate::tests::audit::alter;
use crate::tests::support::{Client, World, formatted_in, properties, topic_on};
use keld_controller::Command;
use keld_links::Report;
use keld_security::acl::{
    Acl, AclFilter, AclOperation, Action, AuthorizerConfig, CompiledAcls, PatternType, Permission,
    ResourceType, WILDCARD,
};
use keld_types::{ErrorCode, Principal};
use keld_wire::messages as wire;
use std::net::IpAddr;
use std::time::Duration;

const OPTIONS: [(&str, &str); 3] =
    [AUTHORIZER[0], ("super.users", "User:ANONYMOUS"), ("offsets.topic.num.partitions", "1")];
/// The number of users in the test. It is so large that the fingerprints of their ACLs do not fit
/// in one `acls.carried` config value, in which a cluster link records the ACLs that it copied.
const USERS: usize = 2_600;

fn allow(principal: &str, resource_type: ResourceType, name: &str) -> Acl {
    Acl {
        resource_type,
        pattern: PatternType::Literal,
        name: name.to_owned(),
        principal: principal.to_owned(),
        host: WILDCARD.to_owned(),
        operation: AclOperation::Read,
        permission: Permission::Allow,
    }
}

impl World {
    fn acls(&self) -> Vec<Acl> {
        self.node.node_context.image().acls.values().filter_map(Acl::from_record).collect()
    }

    /// Creates a group that exists only in this cluster: commits an offset for the group named
    /// `own` on a new topic that is also named `own`.
    fn begin_local_group(&self) {
        use wire::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
        self.create("own", 1, &[]);
        self.begin_group();
        let topic = OffsetCommitRequestTopic {
            name: "own".into(),
            partitions: vec![OffsetCommitRequestPartition::default()],
            ..Default::default()
        };
        let commit = wire::OffsetCommitRequest {
            group_id: "own".into(),
            topics: vec![topic],
            ..Default::default()
        };
        let done =
            self.talk(|env| async move { Client::connect(&env).await.call(commit, 9).await });
        assert_eq!(done.topics[0].partitions[0].error_code, ErrorCode::NONE);
    }
}

#[test]
fn a_link_copies_all_acls_of_its_mirrors_and_grants_no_local_access() {
    use ResourceType::{Group, Topic};
    let mut world = World::new(&OPTIONS);
    world.begin_local_group();
    let process = world.simulation.process_on("source", formatted_in("c291cmNlLWNsdXN0ZXItMQ", 1));
    let mut settings = properties(&["/data"], &OPTIONS);
    settings.set("listeners", "PLAINTEXT://source:9092,CONTROLLER://source:9093");
    settings.set("controller.quorum.voters", "1@source:9093");
    let starting = Node::start(settings, process.env().clone());
    let source = world.simulation.run(&process, starting).unwrap().unwrap();
    let at_source =
        |command| world.simulation.run(&process, source.quorum.submit(command)).unwrap();
    at_source(Command::CreateTopics(topic_on([&[1][..]].into_iter())));
    let users = (0..USERS).map(|user| allow(&format!("User:u{user}"), Topic, WILDCARD));
    let acls = users.chain([
        allow("User:u0", Group, "billing"),
        allow("User:u0", Group, "own"),
        allow("User:u0", ResourceType::TransactionalId, "till"),
        Acl { permission: Permission::Deny, ..allow("Role:temps", Topic, "t") },
        Acl::giving("temps", "User:u1"),
    ]);
    let creations = acls.map(|acl| acl.to_creation()).collect();
    at_source(Command::CreateAcls(wire::CreateAclsRequest { creations, ..Default::default() }));

    let link = [
        ("keld.link.w.bootstrap.servers", Some("source:9092")),
        ("keld.link.w.acls", Some("User:*")),
    ];
    let request = alter(4, "", &link);
    world.talk(|env| async move { Client::connect(&env).await.call(request, 1).await });
    world.run_for(Duration::from_secs(5));
    let report: Vec<Report> = world.node.links.report("w").unwrap();
    let rules = CompiledAcls::new(&AuthorizerConfig::default(), &world.acls());
    let host = IpAddr::from([127, 0, 0, 1]);
    let reads = |user: usize, resource_type, name| {
        let asker = rules.asker(&Principal::new("User", format!("u{user}").as_str()), host);
        rules.allow(&asker, host, Action { operation: AclOperation::Read, resource_type, name })
    };
    let refused: Vec<usize> = (0..USERS).filter(|user| !reads(*user, Topic, "t")).collect();
    assert_eq!(refused, [1], "only the member of the denied role; {report:?}");
    assert!(reads(0, Group, "billing"), "{report:?}");
    assert!(reads(0, ResourceType::TransactionalId, "till"), "{report:?}");
    assert!(!reads(0, Topic, "own") && !reads(0, Group, "own"));

    let filters = vec![AclFilter::ALL.to_deletion()];
    at_source(Command::DeleteAcls(wire::DeleteAclsRequest { filters, ..Default::default() }));
    world.run_for(Duration::from_secs(15));
    assert_eq!(world.acls().len(), 0);
}
