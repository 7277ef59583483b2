//! Tests of ACL sync plans, checked by the authorizer's decisions on the resulting ACLs.

use super::*;
use keld_security::acl::{Action, AuthorizerConfig, CompiledAcls};
use keld_types::Principal;
use std::net::IpAddr;

/// Parses `allow|deny PRINCIPAL topic|group|txn NAME`. A name ending in `...` is a prefix.
fn acl(text: &str) -> Acl {
    let words: Vec<&str> = text.split(' ').collect();
    let [permission, principal, resource_type, name] = words[..] else { panic!("{text}") };
    let prefix = name.strip_suffix("...");
    Acl {
        resource_type: type_of(resource_type),
        pattern: if prefix.is_some() { PatternType::Prefixed } else { PatternType::Literal },
        name: prefix.unwrap_or(name).to_owned(),
        principal: principal.to_owned(),
        host: WILDCARD.to_owned(),
        operation: AclOperation::All,
        permission: if permission == "allow" { Permission::Allow } else { Permission::Deny },
    }
}

fn type_of(word: &str) -> ResourceType {
    match word {
        "topic" => ResourceType::Topic,
        "group" => ResourceType::Group,
        "txn" => ResourceType::TransactionalId,
        _user => ResourceType::User,
    }
}

fn names(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

/// A test fixture: a cluster link with the ACLs of its source cluster and of this cluster.
struct Setup {
    config: LinkConfig,
    at_source: Vec<Acl>,
    carried: BTreeSet<Acl>,
    local: BTreeSet<Acl>,
    inventory: Inventory,
}

impl Setup {
    fn new(options: &[(&str, &str)], mirrors: &[&str], at_source: &[&str]) -> Self {
        let defaults = [("bootstrap.servers", "a:1"), ("acls", "*")];
        let options = defaults.iter().chain(options);
        let options = options.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        Self {
            config: LinkConfig::new(&options.collect()).unwrap(),
            at_source: at_source.iter().map(|text| acl(text)).collect(),
            carried: BTreeSet::new(),
            local: BTreeSet::new(),
            inventory: Inventory {
                mirrors: names(mirrors),
                groups: Some(Names::default()),
                transactional_ids: Some(Names::default()),
                ..Inventory::default()
            },
        }
    }

    /// Runs one ACL sync, and checks that a second one would change nothing.
    fn sync(&mut self) {
        let next = |setup: &Self| {
            let Self { config, at_source, carried, local, inventory } = setup;
            plan(&Inputs { config, at_source, carried, local, inventory }).acls
        };
        self.carried = next(self);
        assert_eq!(next(self), self.carried);
    }

    /// Returns those resource names in `candidates` that the ACLs of this cluster allow `user` to
    /// access.
    fn allowed<'a>(&self, user: &str, resource_type: &str, candidates: &[&'a str]) -> Vec<&'a str> {
        let acls: Vec<Acl> = self.carried.union(&self.local).cloned().collect();
        let rules = CompiledAcls::new(&AuthorizerConfig::default(), &acls);
        let host = IpAddr::from([127, 0, 0, 1]);
        let asker = rules.asker(&Principal::new("User", user), host);
        let (operation, resource_type) = (AclOperation::Describe, type_of(resource_type));
        let is_allowed =
            |name: &&str| rules.allow(&asker, host, Action { operation, resource_type, name });
        candidates.iter().copied().filter(is_allowed).collect()
    }

    fn reads(&self, user: &str, topic: &str) -> bool {
        !self.allowed(user, "topic", &[topic]).is_empty()
    }
}

#[test]
fn copied_topic_acls_apply_only_to_mirror_topics() {
    for (prefix, mirror, local) in [("", "pay", "payroll"), ("w.", "w.pay", "w.payroll")] {
        let at_source = [
            "allow User:a topic *",
            "allow User:b topic pay...",
            "allow User:c topic payroll",
            "deny User:own topic *",
        ];
        let mut setup = Setup::new(&[("prefix", prefix)], &[mirror], &at_source);
        setup.local.insert(acl("allow User:own topic *"));
        setup.sync();
        for (user, allowed) in
            [("a", vec![mirror]), ("b", vec![mirror]), ("c", vec![]), ("own", vec![local])]
        {
            assert_eq!(setup.allowed(user, "topic", &[mirror, local]), allowed, "{user}");
        }
    }
}

#[test]
fn denials_apply_even_if_their_principal_is_not_selected() {
    let at_source = ["allow User:* topic t", "deny Role:temps topic t", "deny Group:x topic t"];
    let mut setup = Setup::new(&[("acls", "User:*")], &["t"], &at_source);
    setup.at_source.push(Acl::giving("temps", "User:tim"));
    setup.sync();
    assert!(setup.reads("vera", "t") && !setup.reads("tim", "t"));
    assert!(setup.carried.contains(&acl("deny Group:x topic t")));
    setup.at_source.pop();
    setup.sync();
    assert!(setup.reads("tim", "t"), "the user has left the role");
}

#[test]
fn roles_of_the_same_name_stay_separate() {
    let at_source = ["allow Role:ops topic t", "deny User:out user Role:ops"];
    let mut setup = Setup::new(&[], &["t"], &at_source);
    setup.at_source.extend(["User:there", "User:out"].map(|user| Acl::giving("ops", user)));
    setup.local.extend([acl("allow Role:ops topic own"), Acl::giving("ops", "User:here")]);
    setup.sync();
    for (user, allowed) in [("there", vec!["t"]), ("here", vec!["own"]), ("out", vec![])] {
        assert_eq!(setup.allowed(user, "topic", &["t", "own"]), allowed, "{user}");
    }
}

#[test]
fn copied_acls_grant_no_access_to_local_groups_or_transactional_ids() {
    for kind in ["group", "txn"] {
        let at_source = [
            format!("allow User:all {kind} *"),
            format!("allow User:named {kind} pay-own"),
            format!("allow User:pay {kind} pay-..."),
            format!("allow User:app {kind} app-..."),
            format!("deny User:app {kind} app-secret"),
        ];
        let mut setup = Setup::new(&[], &["t"], &at_source.each_ref().map(String::as_str));
        let list = |setup: &mut Setup, here: Option<&[&str]>| {
            let listed = here.map(|here| Names {
                at_source: names(&["pay-1", "*"]),
                here: names(here),
                ..Names::default()
            });
            match kind {
                "group" => setup.inventory.groups = listed,
                _ => setup.inventory.transactional_ids = listed,
            }
            setup.sync();
        };
        list(&mut setup, None);
        assert_eq!(setup.carried, BTreeSet::new(), "unknown local names grant nothing");
        // Before the applications move, after they have moved, and while a coordinator is down.
        for here in [Some(&["pay-own"][..]), Some(&["pay-own", "pay-1", "app-new"]), None] {
            list(&mut setup, here);
            let candidates = ["pay-own", "pay-1", "app-new", "app-secret", "other"];
            for (user, allowed) in [
                ("all", vec!["pay-1", "app-new", "app-secret"]),
                ("named", vec![]),
                ("pay", vec!["pay-1"]),
                ("app", vec!["app-new"]),
            ] {
                assert_eq!(setup.allowed(user, kind, &candidates), allowed, "{user} {here:?}");
            }
        }
    }
}

#[test]
fn group_acls_follow_the_link_s_group_selection() {
    let options = [("groups", "a*,b1"), ("groups.exclude", "ax-no")];
    let at_source =
        ["a1...", "ax...", "b...", "b1", "c"].map(|it| format!("allow User:u group {it}"));
    let mut setup = Setup::new(&options, &["t"], &at_source.each_ref().map(String::as_str));
    setup.sync();
    let candidates = ["a1-new", "ax-no", "b1", "b2", "c"];
    assert_eq!(setup.allowed("u", "group", &candidates), ["a1-new", "b1"]);
}

#[test]
fn acls_of_earlier_versions_are_narrowed_and_former_mirrors_keep_theirs() {
    let at_source = ["allow User:a topic *", "allow Role:r topic t"];
    let mut setup = Setup::new(&[], &["t"], &at_source);
    setup.carried = setup.at_source.iter().cloned().collect();
    setup.local.insert(Acl::giving("r", "User:member"));
    setup.inventory.former_mirrors = names(&["promoted"]);
    setup.sync();
    assert_eq!(setup.allowed("a", "topic", &["t", "promoted", "own"]), ["t", "promoted"]);
    assert!(setup.reads("member", "t"));
    setup.at_source.clear();
    setup.sync();
    assert_eq!(setup.carried, BTreeSet::from([acl("allow User:a topic promoted")]));
}

#[test]
fn a_local_acl_is_never_claimed() {
    let mut setup = Setup::new(&[], &["t"], &["allow User:a topic t", "allow User:b topic t"]);
    setup.local.insert(acl("allow User:b topic t"));
    setup.sync();
    assert_eq!(setup.carried, BTreeSet::from([acl("allow User:a topic t")]));
}

#[test]
fn the_limit_drops_new_grants_first_and_denials_last() {
    let [new, old, denial] =
        ["allow User:a topic t", "allow User:b topic t", "deny User:c topic t"].map(acl);
    let all = BTreeSet::from([new, old.clone(), denial.clone()]);
    let carried = BTreeSet::from([old.clone()]);
    let two = limit(all.clone(), &carried, 2);
    assert_eq!((two.acls, two.omitted), (BTreeSet::from([old, denial.clone()]), 1));
    assert_eq!(limit(all, &carried, 1).acls, BTreeSet::from([denial]));
}

#[test]
fn the_users_of_an_application_keep_their_pipes_and_future_topics() {
    let at_source = [
        "allow User:anna topic anna...",
        "allow User:anna topic pay...",
        "allow User:anna topic __keld_pipes",
        "allow User:anna topic /srv...",
        "deny User:anna topic anna-secret",
        "allow User:all topic *",
    ];
    let mut setup = Setup::new(&[("pipes", "true")], &["anna-orders", "pay"], &at_source);
    setup.inventory.other_topics = names(&["payroll"]);
    let topics = [
        "anna-errors",
        "pay",
        "__keld_pipes",
        "anna-secret",
        "payroll",
        "/srv/in",
        "__keld_mirrored_pipes",
    ];
    setup.sync();
    assert_eq!(setup.allowed("anna", "topic", &topics), topics[..3]);
    assert_eq!(setup.allowed("all", "topic", &topics), ["anna-errors", "pay", "anna-secret"]);

    setup.inventory.former_mirrors = std::mem::take(&mut setup.inventory.mirrors);
    setup.inventory.other_topics = names(&["payroll", "anna-errors", "anna-orders", "pay"]);
    setup.sync();
    assert_eq!(setup.allowed("anna", "topic", &topics), topics[..3]);
}
