//! Who is at the other end of a connection.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// An authenticated identity, printed `Type:name` as in Kafka's ACLs.
///
/// Two are the same when their type and name are, whatever groups each was said to be in.
#[derive(Clone, Debug)]
pub struct Principal {
    kind: Arc<str>,
    name: Arc<str>,
    /// As an identity provider names them; `None` where it named none.
    groups: Option<Arc<[String]>>,
}

impl Principal {
    /// A principal of the given type (`User` nearly always) and name.
    pub fn new(kind: impl Into<Arc<str>>, name: impl Into<Arc<str>>) -> Self {
        Self { kind: kind.into(), name: name.into(), groups: None }
    }

    /// The same as a member of these groups.
    #[must_use]
    pub fn in_groups(self, groups: Vec<String>) -> Self {
        Self { groups: (!groups.is_empty()).then(|| groups.into()), ..self }
    }

    /// The groups that it is a member of.
    pub fn groups(&self) -> &[String] {
        self.groups.as_deref().unwrap_or_default()
    }

    /// Its type.
    pub fn kind(&self) -> &str {
        &self.kind
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// `User:ANONYMOUS`, what every connection of a PLAINTEXT listener is.
    pub fn anonymous() -> Self {
        Self::new("User", "ANONYMOUS")
    }
}

/// How somebody has shown who he is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Proof {
    /// Not at all: whoever reaches the listener is let in.
    #[default]
    None,
    /// By a certificate or a login of his own.
    Own,
    /// By a delegation token, which he or somebody else has.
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
