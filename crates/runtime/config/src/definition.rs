//! The definition of one config option: a row of `definitions.tsv`.

use crate::support_level::Support;
use crate::validator::Validator;
use crate::value::Kind;

/// The type of resource that an option configures.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Scope {
    /// The option configures a node, through `server.properties` or dynamic broker configs.
    Broker,
    /// The option configures a topic.
    Topic,
    /// The option configures a group, such as a consumer group or share group.
    Group,
    /// The option configures a client metrics subscription (KIP-714).
    ClientMetrics,
    /// The option configures a cluster link, which mirrors topics from another cluster.
    Link,
}

/// An option's importance, as ranked in Kafka's documentation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Importance {
    /// Most installations need to set this option.
    High,
    /// Some installations need to set this option.
    Medium,
    /// Few installations need to set this option.
    Low,
}

/// Whether and where an option can be changed while the node runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UpdateMode {
    /// The option can be changed only in `server.properties`, and takes effect after a restart.
    ReadOnly,
    /// The option can be changed at runtime for an individual broker.
    PerBroker,
    /// The option can be changed at runtime for an individual broker or for the whole cluster.
    ClusterWide,
    /// The option belongs to a topic, group or client metrics subscription, and can always be
    /// changed at runtime.
    Dynamic,
}

/// The definition of a config option: its name, type, default and constraints.
#[derive(Clone, PartialEq, Debug)]
pub struct Definition {
    /// The type of resource that the option configures.
    pub scope: Scope,
    /// The option name.
    pub name: &'static str,
    /// The type of the option's value, such as a boolean or a list.
    pub kind: Kind,
    /// The default value as text, or `None` if there is none or it is null.
    pub default: Option<&'static str>,
    /// Whether the option must be set because it has no default.
    pub required: bool,
    /// The constraint on valid values.
    pub validator: Validator,
    /// The option's importance in the documentation.
    pub importance: Importance,
    /// Whether this is a Kafka-internal option, which works but is listed only when set.
    pub internal: bool,
    /// Whether and at which level the option can be changed at runtime.
    pub update_mode: UpdateMode,
    /// Whether Keld honours, ignores or rejects the option.
    pub support: Support,
    /// A one-sentence description of the option.
    pub documentation: &'static str,
}

impl Definition {
    /// Whether the value is a secret that must not be shown or logged.
    pub fn is_sensitive(&self) -> bool {
        self.kind == Kind::Password
    }
}
