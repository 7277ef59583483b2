//! Config resources: the topics, brokers and other entities that dynamic configs apply to.

use std::fmt;

/// The type of a config resource. Each variant lists its protocol ID.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum ConfigResourceType {
    /// A topic (protocol ID 2).
    Topic,
    /// A broker (protocol ID 4). The empty resource name selects the cluster-wide defaults.
    Broker,
    /// A broker's log levels (protocol ID 8). Never stored in the metadata.
    BrokerLogger,
    /// A client-metrics subscription (protocol ID 16).
    ClientMetrics,
    /// A group (protocol ID 32).
    Group,
    /// A resource type unknown to this release.
    Unknown(i8),
}

impl ConfigResourceType {
    /// Returns the config resource type that has protocol ID `id`.
    pub const fn from_id(id: i8) -> Self {
        match id {
            2 => Self::Topic,
            4 => Self::Broker,
            8 => Self::BrokerLogger,
            16 => Self::ClientMetrics,
            32 => Self::Group,
            other => Self::Unknown(other),
        }
    }

    /// Returns the number that identifies this resource type in the Kafka protocol.
    pub const fn id(self) -> i8 {
        match self {
            Self::Topic => 2,
            Self::Broker => 4,
            Self::BrokerLogger => 8,
            Self::ClientMetrics => 16,
            Self::Group => 32,
            Self::Unknown(id) => id,
        }
    }

    /// The type's name as Kafka prints it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Topic => "TOPIC",
            Self::Broker => "BROKER",
            Self::BrokerLogger => "BROKER_LOGGER",
            Self::ClientMetrics => "CLIENT_METRICS",
            Self::Group => "GROUP",
            Self::Unknown(_) => "UNKNOWN",
        }
    }
}

/// An entity that has dynamic configs, identified by type and name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ConfigResource {
    /// The resource type.
    pub resource_type: ConfigResourceType,
    /// The resource name.
    pub name: String,
}

impl ConfigResource {
    /// Creates a config resource.
    pub fn new(resource_type: ConfigResourceType, name: impl Into<String>) -> Self {
        Self { resource_type, name: name.into() }
    }

    /// The config resource of a topic.
    pub fn topic(name: impl Into<String>) -> Self {
        Self::new(ConfigResourceType::Topic, name)
    }

    /// The config resource of a group.
    pub fn group(name: impl Into<String>) -> Self {
        Self::new(ConfigResourceType::Group, name)
    }

    /// The config resource of one broker.
    pub fn broker(id: keld_types::BrokerId) -> Self {
        Self::new(ConfigResourceType::Broker, id.to_string())
    }

    /// The config resource for cluster-wide broker defaults.
    pub fn broker_default() -> Self {
        Self::new(ConfigResourceType::Broker, "")
    }
}

impl fmt::Display for ConfigResource {
    /// Formats the resource as Kafka does: `ConfigResource(type=TOPIC, name='x')`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ConfigResource(type={}, name='{}')", self.resource_type.name(), self.name)
    }
}
