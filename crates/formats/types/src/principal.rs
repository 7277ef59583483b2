//! The authenticated identity of a connection's peer.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// An authenticated identity, displayed as `Type:name` as in Kafka's ACLs.
///
/// Equality compares only the type and name, not the groups.
#[derive(Clone, Debug)]
pub struct Principal {
    kind: Arc<str>,
    name: Arc<str>,
    /// The groups reported by an identity provider, or `None` if there are none.
    groups: Option<Arc<[String]>>,
}

impl Principal {
    /// A principal of the given type (`User` nearly always) and name.
    pub fn new(kind: impl Into<Arc<str>>, name: impl Into<Arc<str>>) -> Self {
        Self { kind: kind.into(), name: name.into(), groups: None }
    }

    /// Returns this principal with the given group memberships.
    #[must_use]
    pub fn in_groups(self, groups: Vec<String>) -> Self {
        Self { groups: (!groups.is_empty()).then(|| groups.into()), ..self }
    }

    /// The principal's groups.
    pub fn groups(&self) -> &[String] {
        self.groups.as_deref().unwrap_or_default()
    }

    /// The principal type, such as `User`.
    pub fn kind(&self) -> &str {
        &self.kind
    }

    /// The principal name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// `User:ANONYMOUS`, the principal of every connection on a PLAINTEXT listener.
    pub fn anonymous() -> Self {
        Self::new("User", "ANONYMOUS")
    }
}

/// How a client authenticated.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum AuthMethod {
    /// No authentication: the listener accepts any client.
    #[default]
    None,
    /// The client authenticated with its own credentials, by certificate or SASL.
    Own,
    /// The client authenticated with a delegation token, which it may have received from the
    /// token's owner.
    Token,
}

impl PartialEq for Principal {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Principal {}

impl PartialOrd for Principal {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Principal {
    fn cmp(&self, other: &Self) -> Ordering {
        (&self.kind, &self.name).cmp(&(&other.kind, &other.name))
    }
}

impl Hash for Principal {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.kind, &self.name).hash(state);
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}
