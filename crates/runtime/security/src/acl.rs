//! Authorization with Kafka ACLs.
//!
//! An [`Acl`] is one entry, and an [`AclFilter`] selects entries. [`CompiledAcls`] is a set of ACLs
//! compiled for lookup. It is rebuilt on each change and queried by every request without locking,
//! and without allocating unless the principal has groups or roles.
//!
//! The semantics are those of Kafka's `StandardAuthorizer`. CIDR hosts (`10.0.0.0/8`), groups and
//! roles are Keld extensions that are stored as ordinary Kafka ACLs.

mod denials;
mod entry;
mod enums;
mod filter;
mod host;
mod rules;
#[cfg(test)]
mod tests;

pub use denials::uncovered_denials;
pub use entry::{Acl, InvalidAcl};
pub use enums::{AclOperation, PatternType, Permission, ResourceType};
pub use filter::{AclFilter, PatternFilter};
pub use rules::{Action, AuthorizerConfig, CompiledAcls, Refusal, ResolvedPrincipal};

/// The only valid resource name for [`ResourceType::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// Each of these makes a principal an administrator, because with it the principal can already act
/// as any other user.
pub const ADMIN_ACTIONS: [Action<'static>; 2] = {
    let resource_type = ResourceType::Cluster;
    [
        Action { operation: AclOperation::Alter, resource_type, name: CLUSTER_NAME },
        Action { operation: AclOperation::ClusterAction, resource_type, name: CLUSTER_NAME },
    ]
};
/// The principal type of the groups that an identity provider's token lists for a user, as in
/// `Group:name`.
pub const GROUP: &str = "Group";
/// The principal type of roles, as in `Role:name`. A role's ACLs apply to every principal that is
/// granted the role.
pub const ROLE: &str = "Role";
/// Matches any principal name, host or resource name in an ACL.
pub const WILDCARD: &str = "*";
