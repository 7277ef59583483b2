//! Tests of the plan.

use std::num::NonZeroU32;

use super::super::prunable_resources::Owned;
use super::*;
use crate::users::PasswordSource;

const PRUNING: PlanOptions = PlanOptions { prune: true, secrets: false };

fn topic(name: &str) -> TopicName {
    name.parse().expect("valid")
}

fn wanted(names: &[(&str, usize)]) -> DesiredState {
    let settings = BTreeMap::from([("retention.ms".to_owned(), "5".to_owned())]);
    let file = |partitions| Topic {
        partitions: Some(partitions),
        replicas: None,
        settings: settings.clone(),
    };
    let topics = names.iter().map(|(name, partitions)| (topic(name), file(*partitions)));
    DesiredState {
        topics: Some(topics.collect()),
        owned: owning("topic:*"),
        ..DesiredState::default()
    }
}

fn owning(text: &str) -> Option<Owned> {
    let file = tempfile::NamedTempFile::new().expect("temporary file");
    std::fs::write(file.path(), text).expect("written");
    Some(Owned::read(file.path()).expect("valid"))
}

fn current() -> ClusterState {
    let settings = [("retention.ms", "4"), ("segment.bytes", "9")];
    let settings = settings.map(|(name, value)| (name.to_owned(), Some(value.to_owned())));
    let present = CurrentTopic { partitions: 2, replicas: 1, settings: settings.into() };
    ClusterState {
        topics: [(topic("orders"), present)].into(),
        others: vec![topic("_schemas"), topic("old")],
        ..ClusterState::default()
    }
}

fn lines(plan: &Plan) -> Vec<String> {
    plan.changes.iter().map(ToString::to_string).collect()
}

#[test]
fn the_plan_has_only_differences_and_lists_undeclared_resources() {
    let folder = wanted(&[("clicks", 1), ("orders", 3)]);
    let plan = plan(&folder, &current(), PlanOptions::default()).expect("valid");
    assert_eq!(
        lines(&plan),
        [
            "create topic clicks: partitions=1, retention.ms=5",
            "change topic orders: partitions=3 (was 2)",
            "change topic orders: retention.ms=5 (was 4)",
        ]
    );
    assert_eq!(plan.left, ["segment.bytes of topic orders", "topic old"]);
}

#[test]
fn pruning_spares_internal_topics_and_needs_a_declared_topic() {
    let pruned = plan(&wanted(&[("orders", 2)]), &current(), PRUNING).expect("valid");
    assert_eq!(
        lines(&pruned),
        [
            "change topic orders: retention.ms=5 (was 4), segment.bytes reset to default (was 9)",
            "delete topic old",
        ]
    );
    assert!(pruned.left.is_empty() && pruned.changes.iter().all(Change::is_destructive));
    assert!(plan(&wanted(&[]), &current(), PRUNING).is_err());
    assert!(plan(&wanted(&[("orders", 1)]), &current(), PlanOptions::default()).is_err());
}

#[test]
fn pruning_without_an_owned_file_refuses_only_to_delete_a_topic() {
    let folder = DesiredState { owned: None, ..wanted(&[("orders", 2)]) };
    let failure = plan(&folder, &current(), PRUNING).expect_err("`old` is not owned");
    assert!(failure.message().ends_with("not declared: old"), "{}", failure.message());

    let alone = ClusterState { others: Vec::new(), ..current() };
    assert_eq!(plan(&folder, &alone, PRUNING).expect("valid").changes.len(), 1);
    let modest = DesiredState { owned: owning(""), ..folder };
    assert_eq!(plan(&modest, &current(), PRUNING).expect("valid").left, ["topic old"]);
}

#[test]
fn pruning_with_a_partial_flow_fails_or_keeps_the_topic() {
    let folder = wanted(&[("orders", 2)]);
    let deletes = |plan: &Plan| lines(plan).iter().any(|line| line == "delete topic old");
    let mut cluster = current();
    assert!(deletes(&plan(&folder, &cluster, PRUNING).expect("valid")));

    cluster.uncounted = Some("no broker can count them".to_owned());
    let hidden = plan(&folder, &cluster, PRUNING).expect_err("a hidden pipe may need it");
    assert!(hidden.message().contains("a pipe or a view needs old"), "{}", hidden.message());

    cluster.flow.unparsed.push("pipe web".to_owned());
    let unparsed = plan(&folder, &cluster, PRUNING).expect("valid");
    assert!(!deletes(&unparsed));
    assert!(unparsed.notes.iter().any(|note| note.contains("cannot read pipe web")));
}

#[test]
fn a_misnamed_file_does_not_delete_its_topic() {
    for name in ["Old", "old.properties", "old.txt"] {
        let folder = wanted(&[("orders", 2), (name, 1)]);
        let failure = plan(&folder, &current(), PRUNING).expect_err(name);
        assert!(failure.message().contains("would delete topic old"), "{}", failure.message());
    }
    assert!(plan(&wanted(&[("orders", 2), ("old.v2", 1)]), &current(), PRUNING).is_ok());
}

fn anna(acls: &str) -> DesiredState {
    let text = format!("password=env:ANNA\niterations=8192\nconsumer_byte_rate=5\n{acls}");
    let settings = keld_config::Properties::parse(&text).expect("syntax");
    let user = User::read("anna", settings.as_map(), "".as_ref()).expect("valid");
    DesiredState { users: Some([("anna".to_owned(), user)].into()), ..DesiredState::default() }
}

fn people(folder: &DesiredState) -> ClusterState {
    let anna = &folder.users.as_ref().expect("users")["anna"];
    let bob = anna.acls.iter().cloned().map(|mut acl| {
        acl.principal = "User:bob".to_owned();
        acl
    });
    ClusterState {
        passwords: BTreeMap::from([
            ("anna".to_owned(), vec![(ScramHash::Sha512.id(), 8192)]),
            ("bob".to_owned(), vec![(ScramHash::Sha256.id(), 4096)]),
            ("node".to_owned(), vec![(ScramHash::Sha512.id(), 4096)]),
        ]),
        acls: BTreeMap::from([
            ("User:anna".to_owned(), anna.acls.clone()),
            ("User:bob".to_owned(), bob.collect()),
        ]),
        user_quotas: BTreeMap::from([("anna".to_owned(), anna.quotas.clone())]),
        super_users: ["User:node".to_owned()].into(),
        ..ClusterState::default()
    }
}

#[test]
fn users_are_diffed_and_existing_passwords_are_reset_only_on_request() {
    let folder = anna("read=topic:orders");
    let new = plan(&folder, &ClusterState::default(), PlanOptions::default()).expect("valid");
    assert_eq!(
        lines(&new),
        [
            "create password of user anna: scram=SCRAM-SHA-512",
            "create ACL User:anna may READ topic orders",
            "change quotas of user anna: consumer_byte_rate=5",
        ]
    );
    let current = people(&folder);
    let same = plan(&folder, &current, PlanOptions::default()).expect("valid");
    assert_eq!((same.changes.len(), &same.left[..]), (0, &["user bob".to_owned()][..]));
    let secrets = PlanOptions { secrets: true, ..PlanOptions::default() };
    let again = plan(&folder, &current, secrets).expect("valid");
    assert_eq!(lines(&again), ["change password of user anna: scram=SCRAM-SHA-512"]);
    assert_ne!(new.id(), again.id());

    let moved = anna("write=topic:orders");
    let changed = plan(&moved, &current, PRUNING).expect("valid");
    assert_eq!(
        lines(&changed),
        [
            "create ACL User:anna may WRITE topic orders",
            "delete ACL User:anna may READ topic orders",
        ]
    );
}

#[test]
fn pruning_deletes_owned_users_but_never_node_users() {
    let folder = DesiredState { owned: owning("user:*"), ..anna("describe=cluster") };
    let current = people(&anna("read=topic:orders"));
    let pruned = plan(&folder, &current, PRUNING).expect("valid");
    let lines = lines(&pruned);
    assert!(lines.contains(&"delete SCRAM-SHA-256 password of user bob".to_owned()));
    assert!(lines.contains(&"delete ACL User:bob may READ topic orders".to_owned()));
    assert!(!lines.iter().any(|line| line.contains("node")), "{lines:?}");
}

#[test]
fn a_password_is_set_again_when_its_iteration_count_changes() {
    let mut folder = anna("");
    let current = people(&folder);
    let user = folder.users.as_mut().and_then(|users| users.get_mut("anna")).expect("anna");
    user.password = Some(Password {
        secret: PasswordSource::Variable("ANNA".to_owned()),
        hashes: vec![ScramHash::Sha512],
        iterations: NonZeroU32::new(16384),
    });
    let changed = plan(&folder, &current, PlanOptions::default()).expect("valid");
    assert_eq!(lines(&changed), ["change password of user anna: scram=SCRAM-SHA-512"]);
}
