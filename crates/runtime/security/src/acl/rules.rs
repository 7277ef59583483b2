//! What a set of entries amounts to, made to be asked often.
//!
//! | who asks | answer |
//! |---|---|
//! | a super user | yes |
//! | anybody, before the entries are known | no |
//! | whom an entry denies it | no |
//! | whom an entry allows it, or something that implies it | yes |
//! | anybody, where no entry is about the resource | `allow.everyone.if.no.acl.found` |
//! | anybody else | no |
//!
//! An entry is about somebody when it names him, everybody, a group of his token (`Group:name`), or a
//! role that he has (`Role:name`). Who has a role says an entry, too: it gives everything to the user
//! `Role:name` ([`Acl::giving`]). A role has no roles.
//!
//! An entry is about a resource when its name is the resource's, or `*`, or when the resource's name
//! begins so. Prefixes are found by binary search: the last one that is not behind the name, and from
//! it the shorter ones that it begins with itself.

use super::entry::parse_principal;
use super::host::{Address, Hosts};
use super::{Acl, AclOperation, GROUP, PatternType, Permission, ROLE, ResourceType, WILDCARD};
use keld_types::Principal;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::iter::successors;
use std::net::IpAddr;
use std::sync::Arc;

/// What the operator decides beside the entries.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RulesConfig {
    /// `super.users`: they may do everything.
    pub super_users: BTreeSet<Principal>,
    /// `allow.everyone.if.no.acl.found`.
    pub allows_without_acl: bool,
}

/// A principal as [`Rules`] know it: found once a request, then compared as numbers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Asker {
    own: Number,
    /// Those of its groups and roles that entries name.
    also: Option<Arc<[Number]>>,
}

impl Asker {
    /// Whether the principal, or one of its groups or roles, is in `super.users`.
    pub fn is_super_user(&self) -> bool {
        self.own == Number::SUPER_USER
    }
}

/// Whom an entry is about.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Number(u32);

impl Number {
    /// Whom entries for everybody are about.
    const EVERYBODY: Self = Self(0);
    /// Somebody whom no entry names.
    const STRANGER: Self = Self(u32::MAX - 1);
    const SUPER_USER: Self = Self(u32::MAX);
}

/// Whom an entry gives a role: the role's name as a resource, and its own number.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Given {
    member: Number,
    name: Box<str>,
    role: Number,
}

/// What is to be done to which resource.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Action<'a> {
    /// What.
    pub operation: AclOperation,
    /// To what kind of resource.
    pub resource_type: ResourceType,
    /// To which one.
    pub name: &'a str,
}

/// Compiled entries.
#[derive(Clone, Debug, Default)]
pub struct Rules {
    is_loaded: bool,
    allows_without_acl: bool,
    /// Those whom something is known of, in order.
    askers: Vec<(Principal, Number)>,
    /// In the order of the members.
    given: Vec<Given>,
    /// By resource type.
    resources: [Resources; ResourceType::WORDS.len()],
}

/// The entries about resources of one type.
#[derive(Clone, Debug, Default)]
struct Resources {
    /// By the resource's name, in order.
    literal: Vec<(Box<str>, Grants)>,
    /// By how names begin, in order.
    prefixed: Vec<Prefix>,
    /// Those about every name.
    every: Option<Grants>,
}

#[derive(Clone, Debug)]
struct Prefix {
    begins: Box<str>,
    /// The next shorter one that this one begins with.
    shorter: Option<u32>,
    grants: Grants,
}

/// What the entries about one name give and take, in the order of the askers.
#[derive(Clone, Debug, Default)]
struct Grants(Vec<Grant>);

#[derive(Clone, Debug)]
struct Grant {
    asker: Number,
    hosts: Hosts,
    /// Operations as bits.
    allowed: u32,
    denied: u32,
}

/// What grants say about some operations.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Said {
    allowed: bool,
    denied: bool,
}

/// Why somebody may not do something.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The entries are not known yet: the node has just started.
    NotLoaded,
    /// An entry says so: how it reads its name, and the name.
    Denied(PatternType, String),
    /// No entry allows it.
    NotAllowed,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLoaded => f.write_str("this node does not know the ACLs yet"),
            Self::Denied(PatternType::Literal, name) => write!(f, "an ACL on {name} denies it"),
            Self::Denied(PatternType::Prefixed, name) => {
                write!(f, "an ACL on names that begin with {name} denies it")
            }
            Self::NotAllowed => f.write_str("no ACL allows it"),
        }
    }
}

/// Entries in the making: by name, then by asker and host.
type ByName = BTreeMap<Box<str>, BTreeMap<(Number, Hosts), (u32, u32)>>;

impl Rules {
    /// Of a node that does not know the entries yet: super users only.
    pub fn not_loaded(config: &RulesConfig) -> Self {
        Self { is_loaded: false, ..Self::new(config, &[]) }
    }

    /// What these entries amount to.
    pub fn new(config: &RulesConfig, acls: &[Acl]) -> Self {
        let mut named: BTreeSet<Principal> =
            acls.iter().filter_map(|acl| parse_principal(&acl.principal)).collect();
        let everybody = Principal::new("User", WILDCARD);
        named.remove(&everybody);
        named.extend(config.super_users.iter().cloned());
        let numbers = (1..).map(Number);
        let mut askers: Vec<(Principal, Number)> = named
            .into_iter()
            .zip(numbers)
            .map(|(principal, number)| {
                let is_super = config.super_users.contains(&principal);
                (principal, if is_super { Number::SUPER_USER } else { number })
            })
            .collect();
        if !config.super_users.contains(&everybody) {
            let place = askers.partition_point(|(known, _)| *known < everybody);
            askers.insert(place, (everybody.clone(), Number::EVERYBODY));
        }
        let mut rules = Self {
            is_loaded: true,
            allows_without_acl: config.allows_without_acl,
            askers,
            given: Vec::new(),
            resources: Default::default(),
        };
        for resource_type in ResourceType::WORDS {
            let about = acls.iter().filter(|acl| acl.resource_type == *resource_type);
            rules.resources[*resource_type as usize] = rules.compile(about, &everybody);
        }
        let given = acls.iter().filter_map(|acl| {
            let role = rules.number(ROLE, acl.role()?);
            let member = parse_principal(&acl.principal)?;
            let member = match member == everybody {
                true => Number::EVERYBODY,
                false => rules.number(member.kind(), member.name()),
            };
            Some(Given { member, name: acl.name.as_str().into(), role })
        });
        // One without rights gives none.
        let mut given: Vec<Given> = given.filter(|it| it.role != Number::STRANGER).collect();
        given.sort();
        given.dedup();
        rules.given = given;
        rules
    }

    fn compile<'a>(&self, acls: impl Iterator<Item = &'a Acl>, everybody: &Principal) -> Resources {
        let (mut literal, mut prefixed) = (ByName::new(), ByName::new());
        for acl in acls {
            let names = match acl.pattern {
                PatternType::Literal => &mut literal,
                PatternType::Prefixed => &mut prefixed,
            };
            let grants = names.entry(acl.name.as_str().into()).or_default();
            // An entry of nobody, or of a host that is no address, is one all the same: where it
            // stands, nobody is let in because there is none.
            let asker = parse_principal(&acl.principal).map(|principal| {
                if principal == *everybody {
                    Number::EVERYBODY
                } else {
                    self.number(principal.kind(), principal.name())
                }
            });
            let Some((asker, hosts)) = asker.zip(Hosts::parse(&acl.host)) else { continue };
            let (allowed, denied) = grants.entry((asker, hosts)).or_default();
            match acl.permission {
                Permission::Allow => *allowed |= acl.operation.allowed_bits(),
                Permission::Deny => *denied |= acl.operation.denied_bits(),
            }
        }
        let every = literal.remove(WILDCARD).map(Grants::new);
        let mut shorter: Vec<(u32, Box<str>)> = Vec::new();
        let prefixed = prefixed.into_iter().zip(0..).map(|((begins, grants), place)| {
            while shorter.last().is_some_and(|(_, known)| !begins.starts_with(&**known)) {
                shorter.pop();
            }
            let next = shorter.last().map(|(place, _)| *place);
            shorter.push((place, begins.clone()));
            Prefix { begins, shorter: next, grants: Grants::new(grants) }
        });
        let prefixed = prefixed.collect();
        let literal = literal.into_iter().map(|(name, grants)| (name, Grants::new(grants)));
        Resources { literal: literal.collect(), prefixed, every }
    }

    /// Who this is to these rules, and to no others, when it asks from there.
    pub fn asker(&self, principal: &Principal, host: IpAddr) -> Asker {
        let own = self.number(principal.kind(), principal.name());
        let is_alone = self.given.is_empty() && principal.groups().is_empty();
        if own == Number::SUPER_USER || is_alone {
            return Asker { own, also: None };
        }
        self.with_roles(own, principal, host)
    }

    fn with_roles(&self, own: Number, principal: &Principal, host: IpAddr) -> Asker {
        let groups = principal.groups().iter().map(|group| self.number(GROUP, group));
        let mut also: Vec<Number> = groups.filter(|group| *group != Number::STRANGER).collect();
        let member = Asker { own, also: Some(also.as_slice().into()) };
        let given_to = |member: Number| {
            let first = self.given.partition_point(|given| given.member < member);
            self.given.iter().skip(first).take_while(move |given| given.member == member)
        };
        // A denial wins here as well.
        let has = |given: &&Given| {
            let (operation, resource_type) = (AclOperation::All, ResourceType::User);
            self.allow(&member, host, Action { operation, resource_type, name: &given.name })
        };
        let members = [Number::EVERYBODY, own].into_iter().chain(also.iter().copied());
        let roles: Vec<Number> =
            members.flat_map(given_to).filter(has).map(|given| given.role).collect();
        also.extend(roles);
        if also.contains(&Number::SUPER_USER) {
            return Asker { own: Number::SUPER_USER, also: None };
        }
        also.sort();
        also.dedup();
        Asker { own, also: (!also.is_empty()).then(|| also.into()) }
    }

    fn number(&self, kind: &str, name: &str) -> Number {
        let known = |known: &Principal| (known.kind(), known.name()).cmp(&(kind, name));
        let place = self.askers.binary_search_by(|(principal, _)| known(principal));
        let found = place.ok().and_then(|place| self.askers.get(place));
        found.map_or(Number::STRANGER, |(_, number)| *number)
    }

    fn resources(&self, resource_type: ResourceType) -> &Resources {
        // In the order of the words.
        &self.resources[resource_type as usize]
    }

    /// Whether somebody may do something to a resource.
    pub fn allow(&self, asker: &Asker, host: IpAddr, action: Action<'_>) -> bool {
        if asker.own == Number::SUPER_USER {
            return true;
        }
        if !self.is_loaded {
            return false;
        }
        let host = Address::from(host);
        let (mut is_known, mut is_allowed) = (false, false);
        for (_, _, grants) in self.resources(action.resource_type).about(action.name) {
            is_known = true;
            let said = grants.say(asker, host, action.operation);
            if said.denied {
                return false;
            }
            is_allowed |= said.allowed;
        }
        is_allowed || (!is_known && self.allows_without_acl)
    }

    /// Whether somebody may do something to some resource of a type, whichever that is.
    pub fn allow_any(
        &self,
        asker: &Asker,
        host: IpAddr,
        operation: AclOperation,
        resource_type: ResourceType,
    ) -> bool {
        // As in Kafka: a name like any other, for super users and for the default.
        if self.allow(asker, host, Action { operation, resource_type, name: "hardcode" }) {
            return true;
        }
        if !self.is_loaded {
            return false;
        }
        let host = Address::from(host);
        let resources = self.resources(resource_type);
        let every = resources.every.as_ref().map(|grants| grants.say(asker, host, operation));
        match every.unwrap_or_default() {
            Said { denied: true, .. } => return false,
            Said { allowed: true, .. } => return true,
            Said { .. } => {}
        }
        let is_denied = |name: &str| {
            let mut beginnings = resources.beginnings(name);
            beginnings.any(|prefix| prefix.grants.say(asker, host, operation).denied)
        };
        let literal = resources.literal.iter().any(|(name, grants)| {
            let said = grants.say(asker, host, operation);
            said.allowed && !said.denied && !is_denied(name)
        });
        literal
            || resources.prefixed.iter().any(|prefix| {
                let said = prefix.grants.say(asker, host, operation);
                said.allowed && !is_denied(&prefix.begins)
            })
    }

    /// What somebody may do to a resource, as bits by Kafka's numbers.
    pub fn operations(
        &self,
        asker: &Asker,
        host: IpAddr,
        resource_type: ResourceType,
        name: &str,
    ) -> i32 {
        let operations = resource_type.operations().iter().copied();
        let allowed = operations.filter(|known| {
            self.allow(asker, host, Action { operation: *known, resource_type, name })
        });
        allowed.fold(0, |bits, operation| bits | operation.bit()).cast_signed()
    }

    /// Why [`Self::allow`] says no.
    pub fn refusal(&self, asker: &Asker, host: IpAddr, action: Action<'_>) -> Refusal {
        if !self.is_loaded {
            return Refusal::NotLoaded;
        }
        let host = Address::from(host);
        let mut about = self.resources(action.resource_type).about(action.name);
        let denies = about.find(|(_, _, grants)| grants.say(asker, host, action.operation).denied);
        denies.map_or(Refusal::NotAllowed, |(pattern, name, _)| {
            Refusal::Denied(pattern, name.to_owned())
        })
    }
}

impl Resources {
    /// All that is said about a resource: how its entries read their name, the name, and they.
    fn about(&self, name: &str) -> impl Iterator<Item = (PatternType, &str, &Grants)> {
        let place = self.literal.binary_search_by(|(known, _)| (**known).cmp(name));
        let literal = place.ok().and_then(|place| self.literal.get(place));
        let literal = literal.map(|(name, grants)| (PatternType::Literal, &**name, grants));
        let every = self.every.as_ref().map(|grants| (PatternType::Literal, WILDCARD, grants));
        let prefixed = self.beginnings(name);
        literal
            .into_iter()
            .chain(every)
            .chain(prefixed.map(|prefix| (PatternType::Prefixed, &*prefix.begins, &prefix.grants)))
    }

    /// The prefixes that a name begins with, the longest first.
    fn beginnings(&self, name: &str) -> impl Iterator<Item = &Prefix> {
        let behind = self.prefixed.partition_point(|prefix| *prefix.begins <= *name);
        let last = behind.checked_sub(1).and_then(|place| self.prefixed.get(place));
        let shorter = |prefix: &&Prefix| {
            let place = usize::try_from(prefix.shorter?).ok()?;
            self.prefixed.get(place)
        };
        successors(last, shorter).filter(move |prefix| name.starts_with(&*prefix.begins))
    }
}

impl Grants {
    fn new(grants: BTreeMap<(Number, Hosts), (u32, u32)>) -> Self {
        let grants = grants.into_iter();
        let grants = grants.map(|((asker, hosts), (allowed, denied))| Grant {
            asker,
            hosts,
            allowed,
            denied,
        });
        Self(grants.collect())
    }

    fn say(&self, asker: &Asker, host: Address, operation: AclOperation) -> Said {
        let mut said = Said::default();
        let mut look = |number: Number| {
            let first = self.0.partition_point(|grant| grant.asker < number);
            let its = self.0.iter().skip(first).take_while(|grant| grant.asker == number);
            for grant in its.filter(|grant| grant.hosts.has(host)) {
                said.allowed |= grant.allowed & operation.bit() != 0;
                said.denied |= grant.denied & operation.bit() != 0;
            }
        };
        look(Number::EVERYBODY);
        if asker.own != Number::EVERYBODY {
            look(asker.own);
        }
        asker.also.iter().flat_map(|also| also.iter()).for_each(|number| look(*number));
        said
    }
}
