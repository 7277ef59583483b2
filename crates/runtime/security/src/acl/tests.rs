//! Tests the indexed ACL authorizer against a naive reference implementation, on randomly generated
//! ACLs.

use super::entry::parse_principal;
use super::{
    Acl, AclFilter, AclOperation as Op, Action, AuthorizerConfig, CompiledAcls, PatternFilter,
    PatternType, Permission, Refusal, ResourceType,
};
use keld_types::Principal;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// A seeded random number generator.
struct Draw(u64);

impl Draw {
    fn below(&mut self, bound: usize) -> usize {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.0 >> 33).unwrap() % bound
    }

    fn of<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.below(from.len())]
    }
}

const NAMES: [&str; 9] = ["a", "ab", "abc", "abd", "b", "ba", "hardcode", "x", "abcabc"];
const PATTERNS: [&str; 10] = ["*", "a", "ab", "abc", "abd", "b", "ba", "h", "x", "abca"];
const PRINCIPALS: [&str; 5] = ["User:anna", "User:bob", "User:*", "Group:anna", "Role:boss"];
/// The principals to which the randomly generated ACLs may grant a role.
const MEMBERS: [&str; 5] = ["User:anna", "User:bob", "User:*", "Group:staff", "Role:boss"];
const SUPER_USERS: [&[&str]; 6] =
    [&[], &["User:bob"], &["User:x", "User:y"], &["User:*"], &["Role:boss"], &["Group:staff"]];
const HOSTS: [&str; 4] = ["*", "10.0.0.1", "10.0.0.2", "a.host"];
const OPERATIONS: [Op; 9] = [
    Op::All,
    Op::Read,
    Op::Write,
    Op::Delete,
    Op::Alter,
    Op::Describe,
    Op::AlterConfigs,
    Op::DescribeConfigs,
    Op::Create,
];
const TYPES: [ResourceType; 2] = [ResourceType::Topic, ResourceType::Group];

fn acl(draw: &mut Draw) -> Acl {
    if draw.below(4) == 0 {
        let mut given = Acl::giving("boss", draw.of(&MEMBERS));
        given.host = draw.of(&HOSTS).to_owned();
        given.operation = if draw.below(4) == 0 { Op::CreateTokens } else { Op::All };
        given.permission = if draw.below(4) == 0 { Permission::Deny } else { Permission::Allow };
        return given;
    }
    Acl {
        resource_type: draw.of(&TYPES),
        pattern: draw.of(PatternType::WORDS),
        name: draw.of(&PATTERNS).to_owned(),
        principal: draw.of(&PRINCIPALS).to_owned(),
        host: draw.of(&HOSTS).to_owned(),
        operation: draw.of(&OPERATIONS),
        permission: if draw.below(4) == 0 { Permission::Deny } else { Permission::Allow },
    }
}

fn principals(names: &[&str]) -> BTreeSet<Principal> {
    names.iter().map(|name| parse_principal(name).unwrap()).collect()
}

/// All principals that `who` acts as from `host`: the user, its groups, and the role if granted.
fn identities(acls: &[Acl], who: &Principal, host: &str) -> BTreeSet<String> {
    let groups = who.groups().iter().map(|group| format!("Group:{group}"));
    let mut all: BTreeSet<String> = groups.chain([who.to_string(), "User:*".to_owned()]).collect();
    let is_his = |acl: &&Acl| {
        acl.name == "Role:boss"
            && all.contains(&acl.principal)
            && (acl.host == "*" || acl.host == host)
            && acl.operation == Op::All
    };
    let said: Vec<Permission> = acls.iter().filter(is_his).map(|acl| acl.permission).collect();
    if said.contains(&Permission::Allow) && !said.contains(&Permission::Deny) {
        all.insert("Role:boss".to_owned());
    }
    all
}

/// A reference implementation of the authorizer that evaluates the ACLs one by one. Tests compare
/// the indexed authorizer with it.
fn oracle(
    acls: &[Acl],
    config: &AuthorizerConfig,
    who: &Principal,
    host: &str,
    asked: Action<'_>,
) -> bool {
    let identities = identities(acls, who, host);
    let is_super = |identity: &String| {
        let is_he = *identity != "User:*" || who.to_string() == "User:*";
        is_he && config.super_users.contains(&parse_principal(identity).unwrap())
    };
    // A role that appears in no ACL and no option grants nothing.
    if identities.iter().any(is_super) {
        return true;
    }
    let is_about = |acl: &&Acl| {
        acl.resource_type == asked.resource_type
            && match acl.pattern {
                PatternType::Literal => acl.name == "*" || acl.name == asked.name,
                PatternType::Prefixed => asked.name.starts_with(&acl.name),
            }
    };
    let about: Vec<&Acl> = acls.iter().filter(is_about).collect();
    let is_his =
        |acl: &Acl| identities.contains(&acl.principal) && (acl.host == "*" || acl.host == host);
    let implied: &[Op] = match asked.operation {
        Op::Describe => &[Op::Read, Op::Write, Op::Delete, Op::Alter],
        Op::DescribeConfigs => &[Op::AlterConfigs],
        _ => &[],
    };
    let is = |acl: &Acl| acl.operation == asked.operation || acl.operation == Op::All;
    if about.iter().any(|acl| acl.permission == Permission::Deny && is_his(acl) && is(acl)) {
        return false;
    }
    let allows = |acl: &&Acl| {
        let allowed = is(acl) || implied.contains(&acl.operation);
        acl.permission == Permission::Allow && is_his(acl) && allowed
    };
    about.iter().copied().any(|acl| allows(&acl)) || (about.is_empty() && config.allows_without_acl)
}

#[test]
fn compiled_acls_match_a_naive_evaluation_of_each_acl() {
    for seed in 0..400 {
        let mut draw = Draw(seed);
        let acls: Vec<Acl> = (0..draw.below(14)).map(|_| acl(&mut draw)).collect();
        let config = AuthorizerConfig {
            super_users: principals(draw.of(&SUPER_USERS)),
            allows_without_acl: draw.below(2) == 0,
            protected_topics: &[],
        };
        let rules = CompiledAcls::new(&config, &acls);
        for who in ["User:anna", "User:bob", "User:carl", "Group:anna", "User:*"] {
            let principal = parse_principal(who).unwrap();
            let groups = if who == "User:carl" { vec!["staff".to_owned()] } else { Vec::new() };
            let principal = principal.in_groups(groups);
            for host in ["10.0.0.1", "10.0.0.2", "10.0.0.3"] {
                let address: IpAddr = host.parse().unwrap();
                let asker = rules.asker(&principal, address);
                for operation in OPERATIONS.into_iter().skip(1) {
                    for (resource_type, name) in
                        TYPES.into_iter().flat_map(|kind| NAMES.map(|name| (kind, name)))
                    {
                        let asked = Action { operation, resource_type, name };
                        let expected = oracle(&acls, &config, &principal, host, asked);
                        let found = rules.allow(&asker, address, asked);
                        assert_eq!(
                            found, expected,
                            "seed {seed}: {who} from {host}, {asked:?} of {acls:#?}"
                        );
                    }
                }
            }
        }
    }
}

#[test]
fn authorizing_by_resource_type_needs_an_allow_acl_that_no_deny_acl_covers() {
    let write = |pattern, name: &str, permission| Acl {
        resource_type: ResourceType::Topic,
        pattern,
        name: name.to_owned(),
        principal: "User:anna".to_owned(),
        host: "*".to_owned(),
        operation: Op::Write,
        permission,
    };
    use PatternType::{Literal, Prefixed};
    use Permission::{Allow, Deny};
    type Entry = (PatternType, &'static str, Permission);
    let cases: [(&[Entry], bool); 9] = [
        (&[], false),
        (&[(Literal, "a", Allow)], true),
        (&[(Literal, "a", Allow), (Literal, "a", Deny)], false),
        (&[(Literal, "ab", Allow), (Prefixed, "a", Deny)], false),
        (&[(Prefixed, "ab", Allow), (Prefixed, "ab", Deny)], false),
        (&[(Prefixed, "a", Allow), (Prefixed, "ab", Deny)], true),
        (&[(Prefixed, "a", Allow), (Literal, "*", Deny)], false),
        (&[(Literal, "*", Allow), (Prefixed, "a", Deny)], true),
        (&[(Prefixed, "b", Allow), (Prefixed, "a", Deny)], true),
    ];
    let host: IpAddr = "10.0.0.1".parse().unwrap();
    for (entries, expected) in cases {
        let acls: Vec<Acl> = entries.iter().map(|(p, name, how)| write(*p, name, *how)).collect();
        let rules = CompiledAcls::new(&AuthorizerConfig::default(), &acls);
        let any = |who: &str| {
            let asker = rules.asker(&parse_principal(who).unwrap(), host);
            rules.allow_any(&asker, host, Op::Write, ResourceType::Topic)
        };
        assert_eq!(any("User:anna"), expected, "{entries:?}");
        assert!(!any("User:bob"), "{entries:?}");
    }
}

#[test]
fn only_super_users_are_authorized_before_acls_are_loaded() {
    let config = AuthorizerConfig {
        super_users: principals(&["User:admin", "User:CN=a,O=b"]),
        allows_without_acl: true,
        protected_topics: &[],
    };
    let host: IpAddr = "10.0.0.1".parse().unwrap();
    let asked = Action { operation: Op::Read, resource_type: ResourceType::Topic, name: "a" };
    for (rules, anna) in
        [(CompiledAcls::not_loaded(&config), false), (CompiledAcls::new(&config, &[]), true)]
    {
        let allow =
            |who| rules.allow(&rules.asker(&Principal::new("User", who), host), host, asked);
        assert!(allow("admin") && allow("CN=a,O=b"));
        assert_eq!(allow("anna"), anna);
    }
    let not_loaded = CompiledAcls::not_loaded(&config);
    let anna = not_loaded.asker(&Principal::new("User", "anna"), host);
    assert_eq!(not_loaded.refusal(&anna, host, asked), Refusal::NotLoaded);
}

#[test]
fn a_denial_names_the_matching_deny_acl() {
    let entry = Acl {
        resource_type: ResourceType::Topic,
        pattern: PatternType::Prefixed,
        name: "or".to_owned(),
        principal: "User:*".to_owned(),
        host: "10.0.0.0/8".to_owned(),
        operation: Op::Read,
        permission: Permission::Deny,
    };
    let rules = CompiledAcls::new(&AuthorizerConfig::default(), &[entry]);
    let why = |host: &str, name| {
        let asker = rules.asker(&Principal::anonymous(), host.parse().unwrap());
        let asked = Action { operation: Op::Read, resource_type: ResourceType::Topic, name };
        rules.refusal(&asker, host.parse().unwrap(), asked).to_string()
    };
    assert_eq!(why("10.3.4.5", "orders"), "an ACL on the prefix or denies it");
    assert_eq!(why("11.3.4.5", "orders"), "no ACL allows it");
    assert_eq!(why("10.3.4.5", "bills"), "no ACL allows it");
}

#[test]
fn acl_filters_match_on_every_field() {
    let acl = |pattern, name: &str| Acl {
        resource_type: ResourceType::Topic,
        pattern,
        name: name.to_owned(),
        principal: "User:anna".to_owned(),
        host: "*".to_owned(),
        operation: Op::Read,
        permission: Permission::Allow,
    };
    let (literal, prefixed, every) = (
        acl(PatternType::Literal, "orders"),
        acl(PatternType::Prefixed, "or"),
        acl(PatternType::Literal, "*"),
    );
    let chosen = |pattern, name: Option<&str>| {
        let filter = AclFilter { pattern, name: name.map(str::to_owned), ..AclFilter::ALL };
        [&literal, &prefixed, &every].map(|acl| filter.matches(acl))
    };
    assert_eq!(chosen(PatternFilter::Any, None), [true; 3]);
    assert_eq!(chosen(PatternFilter::Any, Some("or")), [false, true, false]);
    assert_eq!(chosen(PatternFilter::Match, Some("orders")), [true; 3]);
    assert_eq!(chosen(PatternFilter::Match, Some("o")), [false, false, true]);
    assert_eq!(chosen(PatternFilter::Is(PatternType::Literal), Some("*")), [false, false, true]);
    assert_eq!(chosen(PatternFilter::Is(PatternType::Prefixed), None), [false, true, false]);
    for filter in [
        AclFilter { resource_type: Some(ResourceType::Group), ..AclFilter::ALL },
        AclFilter { principal: Some("User:bob".to_owned()), ..AclFilter::ALL },
        AclFilter { host: Some("10.0.0.1".to_owned()), ..AclFilter::ALL },
        AclFilter { operation: Some(Op::Write), ..AclFilter::ALL },
        AclFilter { permission: Some(Permission::Deny), ..AclFilter::ALL },
    ] {
        assert!(!filter.matches(&literal), "{filter:?}");
        assert_eq!(AclFilter::from_request(&filter.to_request()), Some(filter.clone()));
        assert_eq!(AclFilter::from_deletion(&filter.to_deletion()), Some(filter));
    }
}

#[test]
fn invalid_acls_are_rejected_with_kafkas_error_messages() {
    let good = Acl {
        resource_type: ResourceType::Topic,
        pattern: PatternType::Literal,
        name: "a".to_owned(),
        principal: "User:anna".to_owned(),
        host: "*".to_owned(),
        operation: Op::Read,
        permission: Permission::Allow,
    };
    assert_eq!(Acl::from_creation(&good.to_creation()), Ok(good.clone()));
    let refused = |change: fn(&mut keld_wire::messages::create_acls_request::AclCreation)| {
        let mut asked = good.to_creation();
        change(&mut asked);
        Acl::from_creation(&asked).unwrap_err().to_string()
    };
    assert_eq!(refused(|asked| asked.resource_type = 1), "Invalid resourceType ANY");
    assert_eq!(refused(|asked| asked.resource_pattern_type = 2), "Invalid patternType MATCH");
    assert_eq!(refused(|asked| asked.operation = 1), "Invalid operation ANY");
    assert_eq!(refused(|asked| asked.permission_type = 0), "Invalid permissionType UNKNOWN");
    assert_eq!(refused(|asked| asked.resource_name = "".into()), "Invalid empty resource name");
    assert_eq!(
        refused(|asked| asked.resource_type = 4),
        "The only valid name for the CLUSTER resource is kafka-cluster"
    );
    assert!(refused(|asked| asked.principal = "anna".into()).ends_with("but got anna"));
}

#[test]
fn a_host_without_a_restricted_resource_may_do_all_that_the_other_may() {
    let [client, proxy] = ["10.0.0.1", "10.0.0.2"].map(|host| host.parse::<IpAddr>().unwrap());
    let anna = Principal::new("User", "anna");
    let mut restricted = 0;
    for seed in 0..500 {
        let mut draw = Draw(seed);
        let acls: Vec<Acl> = (0..8).map(|_| acl(&mut draw)).collect();
        let config = AuthorizerConfig {
            super_users: principals(draw.of(&SUPER_USERS)),
            allows_without_acl: draw.below(2) == 0,
            protected_topics: &[],
        };
        let rules = CompiledAcls::new(&config, &acls);
        if rules.restricted_resource(&anna, client, proxy).is_some() {
            assert!(acls.iter().any(|acl| acl.host.starts_with("10.")), "seed {seed}");
            restricted += 1;
            continue;
        }

        for (resource_type, name) in TYPES.into_iter().flat_map(|it| NAMES.map(|name| (it, name))) {
            let [own, proxied] = [client, proxy]
                .map(|host| rules.operations(&rules.asker(&anna, host), host, resource_type, name));
            assert_eq!(proxied & !own, 0, "seed {seed}: {resource_type} {name}");
        }
    }
    assert!((50..450).contains(&restricted), "{restricted}");
}

#[test]
fn an_acl_that_grants_a_role_is_recognized_and_displayed_as_one() {
    let given = Acl::giving("billing", "User:anna");
    assert_eq!(given.to_string(), "User:anna has the role billing");
    assert_eq!(given.role(), Some("billing"));
    assert_eq!(Acl::from_creation(&given.to_creation()), Ok(given.clone()));
    for other in [
        Acl { name: "User:billing".to_owned(), ..given.clone() },
        Acl { operation: Op::CreateTokens, ..given.clone() },
        Acl { permission: Permission::Deny, ..given.clone() },
        Acl { pattern: PatternType::Prefixed, ..given },
    ] {
        assert_eq!(other.role(), None, "{other}");
    }
}
