//! One row of the table of options, and the small enums of its columns.

use crate::support::Support;
use crate::validator::Validator;
use crate::value::Kind;

/// What kind of resource an option belongs to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Scope {
    /// A node: `server.properties` and dynamic broker configs.
    Broker,
    /// A topic's overrides.
    Topic,
    /// A group's overrides.
    Group,
    /// A client-metrics subscription (KIP-714).
    ClientMetrics,
    /// A link to another cluster.
    Link,
}

/// How much an option matters to most users, as Kafka ranks it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Importance {
    /// Most installations set it.
    High,
    /// Some installations set it.
    Medium,
    /// Few installations set it.
    Low,
}

/// Whether and where an option can be changed while the node runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UpdateMode {
    /// Only in `server.properties`, with a restart.
    ReadOnly,
    /// Dynamically for one broker.
    PerBroker,
    /// Dynamically for one broker or for all.
    ClusterWide,
    /// An override of a topic, group or subscription: always dynamic.
    Dynamic,
}

/// One option.
#[derive(Clone, PartialEq, Debug)]
pub struct Definition {
    /// What it belongs to.
    pub scope: Scope,
    /// Its name.
    pub name: &'static str,
    /// Its type.
    pub kind: Kind,
    /// Its default as text; `None` when it has none or the default is null.
    pub default: Option<&'static str>,
    /// Must be given: there is no default at all.
    pub required: bool,
    /// Which values are valid.
    pub validator: Validator,
    /// How much it matters.
    pub importance: Importance,
    /// Internal to Kafka: works, but is listed only where set.
    pub internal: bool,
    /// Whether it can be changed at run time.
    pub update_mode: UpdateMode,
    /// What Keld does with it.
    pub support: Support,
    /// One sentence on what it does.
    pub documentation: &'static str,
}

impl Definition {
    /// The value is a secret and must not be shown or logged.
    pub fn is_sensitive(&self) -> bool {
        self.kind == Kind::Password
    }
}
