//! Who may do what: Kafka's access control lists, and the rules by which they are read.
//!
//! An [`Acl`] is one entry, an [`AclFilter`] chooses some. [`Rules`] is what a set of entries amounts
//! to, compiled once a change and then asked by every request without a lock, and without an
//! allocation but for members of groups and roles. The rules are those of Kafka's
//! `StandardAuthorizer`; ranges of addresses as hosts (`10.0.0.0/8`), groups and roles are ours, and
//! stand in entries as Kafka has them.

mod entry;
mod filter;
mod host;
mod rules;
#[cfg(test)]
mod tests;
mod words;

pub use entry::{Acl, InvalidAcl};
pub use filter::{AclFilter, PatternFilter};
pub use rules::{Action, Asker, Refusal, Rules, RulesConfig};
pub use words::{AclOperation, PatternType, Permission, ResourceType};

/// The one name of the resource type [`ResourceType::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// The type of principals that are groups of an identity provider's tokens.
pub const GROUP: &str = "Group";
/// The type of principals that are roles.
pub const ROLE: &str = "Role";
/// Whom, where and what an entry with this name is about: all of them.
pub const WILDCARD: &str = "*";
