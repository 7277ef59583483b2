//! Translates the source's ACLs into those that a link creates here. Pure.
//!
//! - An ACL is restricted to the link's resources, so a wildcard or prefix never reaches a local one.
//!   Topic ACLs become one literal ACL per mirror. With `pipes`, they also reach the topics that
//!   the application would create here after a failover.
//! - Grants are copied for the principals in the link's `acls` option, denials for all principals.
//! - Role memberships are not copied, because a role of the same name here may have other permissions
//!   and other members. An ACL of a role is copied for each member that the role has at the source.
//! - ACLs on a former mirror stay as they were at its failover.

use super::resource_name_sets::{Scope, matches, prefix_of, starting_with};
use keld_config::LinkConfig;
use keld_definitions::{PIPE_POSITIONS_TOPIC, PIPES_TOPIC};
use keld_links::NameFilter;
use keld_security::acl::{
    Acl, AclOperation, GROUP, PatternType, Permission, ROLE, ResourceType, WILDCARD,
};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of ACLs that one cluster link copies. The fingerprints of that many take 1.3
/// MB of metadata.
pub(super) const ACLS_MAX: usize = 100_000;

/// The topics, groups and transactional ids that determine which resources a cluster link's copied
/// ACLs may cover.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    /// The names of the cluster link's mirror topics.
    pub(super) mirrors: BTreeSet<String>,
    /// The names of the mirrors that the link has yet to create. They get only denials.
    pub(super) planned: BTreeSet<String>,
    /// The names of the topics that were mirror topics of a cluster link and have been failed over.
    pub(super) former_mirrors: BTreeSet<String>,
    /// The names of all topics that are no mirrors of the link.
    pub(super) other_topics: BTreeSet<String>,
    /// The group ids in the source cluster and in this one. `None` if they could not be listed.
    pub(super) groups: Option<Names>,
    /// The transactional ids in the source cluster and in this one. `None` if they could not be
    /// listed.
    pub(super) transactional_ids: Option<Names>,
}

/// The group ids, or the transactional ids, in a cluster link's source cluster and in this cluster.
#[derive(Debug, Default)]
pub(super) struct Names {
    pub(super) at_source: BTreeSet<String>,
    /// The group ids or transactional ids in this cluster that may belong to a local application
    /// rather than to the cluster link.
    pub(super) here: BTreeSet<String>,
    /// The group ids that certainly belong to a local application, because they have offsets for a
    /// topic that never was a mirror. A subset of `here`.
    pub(super) certainly_local: BTreeSet<String>,
}

/// The inputs for computing which ACLs a cluster link should create in this cluster.
pub(super) struct Inputs<'a> {
    pub(super) config: &'a LinkConfig,
    pub(super) at_source: &'a [Acl],
    /// The ACLs in this cluster that the cluster link created.
    pub(super) carried: &'a BTreeSet<Acl>,
    /// The ACLs in this cluster that the cluster link did not create.
    pub(super) local: &'a BTreeSet<Acl>,
    pub(super) inventory: &'a Inventory,
}

/// The ACLs that a cluster link should maintain in this cluster, as computed from its source
/// cluster's ACLs.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) acls: BTreeSet<Acl>,
    /// The number of ACLs that the cluster link does not copy, because it has reached the limit
    /// [`ACLS_MAX`].
    pub(super) omitted: usize,
}

pub(super) fn plan(inputs: &Inputs<'_>) -> Plan {
    let Inputs { config, carried, inventory, .. } = *inputs;
    let selected = select(inputs);
    let mirrors = Scope::new(inventory.mirrors.clone(), &BTreeSet::new());
    let with_planned = Scope::new(&inventory.mirrors | &inventory.planned, &BTreeSet::new());
    let former_mirrors = Scope::new(inventory.former_mirrors.clone(), &BTreeSet::new());
    let groups = scope_of(inputs, &selected, ResourceType::Group, inventory.groups.as_ref());
    let ids = inventory.transactional_ids.as_ref();
    let ids = scope_of(inputs, &selected, ResourceType::TransactionalId, ids);
    let mut acls = BTreeSet::new();
    for acl in &selected {
        acls.extend(match acl.resource_type {
            ResourceType::Topic if acl.permission == Permission::Deny => {
                with_planned.restrict(&with_prefix(acl, &config.prefix))
            }
            ResourceType::Topic => mirrors.restrict(&with_prefix(acl, &config.prefix)),
            ResourceType::Group => groups.restrict(acl),
            _transactional_id => ids.restrict(acl),
        });
    }
    if config.has_pipes {
        acls.extend(for_future_topics(inputs, &selected));
    }
    // This also narrows the wildcard and prefixed ACLs that earlier versions copied unchanged.
    let on_topics = carried.iter().filter(|acl| acl.resource_type == ResourceType::Topic);
    acls.extend(on_topics.flat_map(|acl| former_mirrors.restrict(acl)));
    acls.retain(|acl| !inputs.local.contains(acl));
    limit(acls, carried, ACLS_MAX)
}

/// The ACLs for an application's topics that do not exist yet, such as a pipe's dead letters, and
/// for its users' access to their pipes.
fn for_future_topics(inputs: &Inputs<'_>, selected: &[Acl]) -> Vec<Acl> {
    let Inputs { config, carried, inventory, .. } = *inputs;
    let is_on_topic = |acl: &&Acl| acl.resource_type == ResourceType::Topic;
    // After the failover, the application has created some of them.
    if inventory.mirrors.is_empty() {
        return carried.iter().filter(is_on_topic).cloned().collect();
    }

    let on_topics = || selected.iter().filter(is_on_topic);
    let (mut names, mut prefixes) =
        names_and_prefixes(on_topics().filter(|acl| acl.permission == Permission::Allow));
    // The other names are those of internal topics, and of the grants for a node's files and secrets.
    let is_ordinary = |name: &str| name != "_" && !name.starts_with("__") && !name.starts_with('/');
    let chosen = NameFilter::new(&config.topics, &config.topics_exclude);
    names.retain(|it| is_ordinary(it) && chosen.has(it) && !inventory.other_topics.contains(it));
    prefixes.retain(|it| {
        is_ordinary(it)
            && selects_all_with((&config.topics, &config.topics_exclude), it)
            && starting_with(&inventory.other_topics, it).next().is_none()
    });

    let future = Scope::new(names, &prefixes);
    let mut acls: Vec<Acl> = on_topics().flat_map(|acl| future.restrict(acl)).collect();
    let pipes =
        Scope::new([PIPES_TOPIC, PIPE_POSITIONS_TOPIC].map(str::to_owned).into(), &[].into());
    let is_meant = |acl: &&Acl| acl.permission == Permission::Deny || acl.name.starts_with("__");
    acls.extend(on_topics().filter(is_meant).flat_map(|acl| pipes.restrict(acl)));
    acls
}

/// Limits the ACLs that a cluster link copies to `max`. Deny ACLs are kept first, then the allow
/// ACLs that were already copied (`carried`), then new allow ACLs.
fn limit(acls: BTreeSet<Acl>, carried: &BTreeSet<Acl>, max: usize) -> Plan {
    let omitted = acls.len().saturating_sub(max);
    let mut acls = Vec::from_iter(acls);
    acls.sort_by_cached_key(|acl| (acl.permission == Permission::Allow, !carried.contains(acl)));
    acls.truncate(max);
    Plan { acls: acls.into_iter().collect(), omitted }
}

/// Selects the source cluster's ACLs that the link copies. An ACL of a role is expanded to the
/// role's members. Resource patterns are not yet restricted to the link's resources.
fn select(inputs: &Inputs<'_>) -> Vec<Acl> {
    let principals = NameFilter::new(&inputs.config.acls, &[]);
    let roles = Roles::new(inputs.at_source);
    // Earlier versions copied a role's grants by name, and operators gave the role its members here.
    let grants = inputs.carried.iter().filter(|acl| acl.permission == Permission::Allow);
    let granted: BTreeSet<&str> = grants.map(|acl| acl.principal.as_str()).collect();
    let mut selected = Vec::new();
    for acl in inputs.at_source {
        let is_copied_type = match acl.resource_type {
            ResourceType::Topic => true,
            // With a prefix both clusters are active, each with its own groups and producers.
            ResourceType::Group | ResourceType::TransactionalId => inputs.config.prefix.is_empty(),
            ResourceType::Cluster | ResourceType::DelegationToken | ResourceType::User => false,
        };
        let is_denial = acl.permission == Permission::Deny;
        if !is_copied_type || !(is_denial || principals.has(&acl.principal)) {
            continue;
        }
        selected.extend(roles.for_members(acl));
        if is_denial || !is_of_type(&acl.principal, ROLE) || granted.contains(&*acl.principal) {
            selected.push(acl.clone());
        }
    }
    selected
}

/// Rewrites a topic ACL of the source cluster to match the mirror topics, whose names have the
/// link's `prefix`.
fn with_prefix(acl: &Acl, prefix: &str) -> Acl {
    match prefix_of(acl) {
        Some(own) => {
            Acl { pattern: PatternType::Prefixed, name: format!("{prefix}{own}"), ..acl.clone() }
        }
        None => Acl { name: format!("{prefix}{}", acl.name), ..acl.clone() },
    }
}

/// Computes the group ids or transactional ids to which a cluster link may apply ACLs.
///
/// An id is included if it exists in the source cluster or is named by an ACL there, unless a local
/// application uses it. The prefix of an allow ACL is included if no local id starts with it, so
/// that applications can use new ids after a failover. `listed` holds each cluster's existing ids.
/// If it is `None`, because listing them failed, nothing new is included.
fn scope_of(
    inputs: &Inputs<'_>,
    selected: &[Acl],
    resource_type: ResourceType,
    listed: Option<&Names>,
) -> Scope {
    let is_grant =
        |acl: &&Acl| acl.resource_type == resource_type && acl.permission == Permission::Allow;
    let (mut names, mut prefixes) = names_and_prefixes(inputs.carried.iter().filter(is_grant));
    if let Some(listed) = listed {
        // A name that the link's grants cover is in use here because its application has moved.
        let covered = Scope::new(names.clone(), &prefixes);
        let uncovered = listed.here.iter().filter(|name| !covered.contains(name));
        let unnamed = listed.certainly_local.iter().filter(|name| !names.contains(*name));
        let local: BTreeSet<String> = uncovered.chain(unnamed).cloned().collect();
        let (named, granted_prefixes) = names_and_prefixes(selected.iter().filter(is_grant));
        names.extend(named.into_iter().chain(listed.at_source.iter().cloned()));
        names.retain(|name| !local.contains(name));
        prefixes = granted_prefixes;
        prefixes.retain(|prefix| starting_with(&local, prefix).next().is_none());
    }
    if resource_type == ResourceType::Group {
        let groups = NameFilter::new(&inputs.config.groups, &inputs.config.groups_exclude);
        names.retain(|name| groups.has(name));
        let patterns = (&inputs.config.groups[..], &inputs.config.groups_exclude[..]);
        prefixes.retain(|prefix| selects_all_with(patterns, prefix));
    }
    Scope::new(names, &prefixes)
}

/// The literal names and the prefixes of `acls`. The wildcard is neither.
fn names_and_prefixes<'a>(
    acls: impl Iterator<Item = &'a Acl>,
) -> (BTreeSet<String>, BTreeSet<String>) {
    let (mut names, mut prefixes) = (BTreeSet::new(), BTreeSet::new());
    for acl in acls {
        match prefix_of(acl) {
            None => names.insert(acl.name.clone()),
            Some("") => continue,
            Some(prefix) => prefixes.insert(prefix.to_owned()),
        };
    }
    (names, prefixes)
}

/// Whether a link's patterns select every name that starts with `prefix`.
fn selects_all_with((included, excluded): (&[String], &[String]), prefix: &str) -> bool {
    let open_ended: Vec<String> =
        included.iter().filter(|pattern| pattern.ends_with('*')).cloned().collect();
    let may_exclude = |pattern: &String| match pattern.split_once('*') {
        Some((head, _)) => head.starts_with(prefix) || prefix.starts_with(head),
        None => pattern.starts_with(prefix),
    };
    NameFilter::new(&open_ended, &[]).has(prefix) && !excluded.iter().any(may_exclude)
}

fn is_of_type(principal: &str, principal_type: &str) -> bool {
    principal.split_once(':').is_some_and(|(found, _)| found == principal_type)
}

/// The members of each role, such as `Role:temps`, in a cluster link's source cluster. Role
/// membership is stored as ACLs.
struct Roles<'a> {
    /// The membership ACLs by role principal, such as `Role:temps`.
    members: BTreeMap<&'a str, Vec<&'a Acl>>,
    /// The deny ACLs that exclude a principal from a role.
    exclusions: Vec<&'a Acl>,
}

impl<'a> Roles<'a> {
    fn new(at_source: &'a [Acl]) -> Self {
        let mut members: BTreeMap<&str, Vec<&Acl>> = BTreeMap::new();
        // A role cannot be a member of a role.
        let is_membership = |acl: &&Acl| acl.role().is_some() && !is_of_type(&acl.principal, ROLE);
        for membership in at_source.iter().filter(is_membership) {
            members.entry(&membership.name).or_default().push(membership);
        }
        let exclusions = at_source.iter().filter(|acl| {
            (acl.resource_type, acl.operation, acl.permission)
                == (ResourceType::User, AclOperation::All, Permission::Deny)
        });
        Self { members, exclusions: exclusions.collect() }
    }

    /// If the principal of `acl` is a role, returns a copy of the ACL for each member of the role.
    /// Where one ACL cannot express the membership exactly, an allow ACL is dropped and a deny ACL
    /// is widened.
    fn for_members(&self, acl: &Acl) -> Vec<Acl> {
        let is_denial = acl.permission == Permission::Deny;
        let memberships = self.members.get(acl.principal.as_str()).into_iter().flatten();
        let for_member = |membership: &&Acl| {
            let host = match (acl.host.as_str(), membership.host.as_str()) {
                (WILDCARD, host) | (host, WILDCARD) => host,
                (host, other) if host == other || is_denial => host,
                _different => return None,
            };
            let principal = membership.principal.clone();
            (is_denial || !self.may_be_excluded(membership)).then(|| Acl {
                principal,
                host: host.to_owned(),
                ..acl.clone()
            })
        };
        memberships.filter_map(for_member).collect()
    }

    /// Whether a deny ACL that revokes the role could apply to a client that gets the role through
    /// the ACL `membership`.
    fn may_be_excluded(&self, membership: &Acl) -> bool {
        let is_collective = |principal: &str| principal == "User:*" || is_of_type(principal, GROUP);
        self.exclusions.iter().filter(|it| matches(it, &membership.name)).any(|exclusion| {
            exclusion.principal == membership.principal
                || is_collective(&exclusion.principal)
                || is_collective(&membership.principal)
        })
    }
}

#[cfg(test)]
mod tests;
