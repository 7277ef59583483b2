//! Sets of resource names, and their intersection with the pattern of an ACL.

use keld_security::acl::{Acl, PatternType, WILDCARD};
use std::collections::BTreeSet;
use std::ops::Bound;

/// The set of resources of one type, such as groups, to which a cluster link may apply ACLs. It
/// consists of exact names and name prefixes.
#[derive(Debug, Default)]
pub(super) struct Scope {
    names: BTreeSet<String>,
    /// The name prefixes of the included resources. No prefix starts with another, and no entry of
    /// `names` starts with one of them.
    prefixes: BTreeSet<String>,
}

impl Scope {
    pub(super) fn new(mut names: BTreeSet<String>, prefixes: &BTreeSet<String>) -> Self {
        let mut shortest = BTreeSet::<String>::new();
        for prefix in prefixes {
            if !shortest.last().is_some_and(|last| prefix.starts_with(last)) {
                shortest.insert(prefix.clone());
            }
        }
        // A group can be named `*`, but a literal ACL with that name would match every group.
        names.retain(|name| name != WILDCARD && covering_prefix(&shortest, name).is_none());
        Self { names, prefixes: shortest }
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.names.contains(name) || covering_prefix(&self.prefixes, name).is_some()
    }

    /// Narrows `acl` to this set of resources: returns ACLs that cover exactly the resources that
    /// are both in the set and matched by `acl`.
    pub(super) fn restrict(&self, acl: &Acl) -> Vec<Acl> {
        let Some(prefix) = prefix_of(acl) else {
            return self.contains(&acl.name).then(|| acl.clone()).into_iter().collect();
        };
        if covering_prefix(&self.prefixes, prefix).is_some() {
            return vec![acl.clone()];
        }
        let with = |pattern, name: &String| Acl { pattern, name: name.clone(), ..acl.clone() };
        let names = starting_with(&self.names, prefix).map(|it| with(PatternType::Literal, it));
        let prefixes = starting_with(&self.prefixes, prefix);
        names.chain(prefixes.map(|it| with(PatternType::Prefixed, it))).collect()
    }
}

/// Returns the resource name prefix that an ACL matches. It is empty for the wildcard, and `None`
/// for an ACL on one literal name.
pub(super) fn prefix_of(acl: &Acl) -> Option<&str> {
    match acl.pattern {
        PatternType::Prefixed => Some(&acl.name),
        PatternType::Literal => (acl.name == WILDCARD).then_some(""),
    }
}

/// Whether the pattern of `acl` matches the resource `name`.
pub(super) fn matches(acl: &Acl, name: &str) -> bool {
    prefix_of(acl).map_or(acl.name == name, |prefix| name.starts_with(prefix))
}

/// Whether some resource is matched by both ACLs.
pub(super) fn overlap(one: &Acl, other: &Acl) -> bool {
    one.resource_type == other.resource_type
        && (matches(one, &other.name) || matches(other, &one.name))
}

/// The elements of `names` that start with `prefix`.
pub(super) fn starting_with<'a>(
    names: &'a BTreeSet<String>,
    prefix: &'a str,
) -> impl Iterator<Item = &'a String> {
    let from = names.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
    from.take_while(move |name| name.starts_with(prefix))
}

/// Returns the element of `prefixes` that `name` starts with, if any. Requires that no element of
/// `prefixes` starts with another.
fn covering_prefix<'a>(prefixes: &'a BTreeSet<String>, name: &str) -> Option<&'a String> {
    let mut up_to = prefixes.range::<str, _>((Bound::Unbounded, Bound::Included(name)));
    up_to.next_back().filter(|prefix| name.starts_with(prefix.as_str()))
}
