//! Decides whether this cluster would let a principal read a mirror that the source denies it. Pure.

use super::resource_name_sets::matches;
use keld_security::acl::{Acl, AclOperation, Permission, ResourceType, WILDCARD};
use std::collections::BTreeSet;

const EVERY_USER: &str = "User:*";

/// Whether the `local` ACLs may allow a read that `denial`, which names one topic, forbids.
/// `is_open_by_default` is `allow.everyone.if.no.acl.found`.
pub(super) fn is_open(denial: &Acl, local: &BTreeSet<Acl>, is_open_by_default: bool) -> bool {
    let is_read = |acl: &&Acl| matches!(acl.operation, AclOperation::Read | AclOperation::All);
    if !is_read(&denial) {
        return false;
    }
    let on_topic =
        |acl: &&Acl| acl.resource_type == ResourceType::Topic && matches(acl, &denial.name);
    if !local.iter().any(|acl| on_topic(&acl)) {
        return is_open_by_default;
    }

    let (denials, grants): (Vec<&Acl>, Vec<&Acl>) = local
        .iter()
        .filter(on_topic)
        .filter(is_read)
        .partition(|it| it.permission == Permission::Deny);
    let is_denied = denials.iter().any(|it| {
        [denial.principal.as_str(), EVERY_USER].contains(&it.principal.as_str())
            && [denial.host.as_str(), WILDCARD].contains(&it.host.as_str())
    });
    // A role or a group may have any user as a member.
    let is_one_user = |acl: &Acl| acl.principal.starts_with("User:") && acl.principal != EVERY_USER;
    !is_denied
        && grants
            .iter()
            .any(|it| it.principal == denial.principal || !is_one_user(it) || !is_one_user(denial))
}
