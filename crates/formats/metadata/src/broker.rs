//! Broker registrations.

use crate::metadata_version::MetadataVersion;
use crate::record::{MetadataRecord, VersionedRecord};
use keld_types::{BrokerEpoch, BrokerId, DirectoryId, Uuid};
use keld_wire::Str;
use keld_wire::metadata_records::RegisterBrokerRecord;
use keld_wire::metadata_records::register_broker_record as wire;
use std::collections::BTreeMap;

/// An advertised listener of a broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BrokerEndpoint {
    /// The listener's name.
    pub name: String,
    /// Host name or address.
    pub host: String,
    /// The TCP port.
    pub port: u16,
    /// The security protocol: 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
    pub security_protocol: i16,
}

/// The supported range of a feature's levels.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VersionRange {
    /// The lowest supported level.
    pub min: i16,
    /// The highest supported level.
    pub max: i16,
}

/// A broker's registration in the cluster metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BrokerRegistration {
    /// The broker's node ID.
    pub id: BrokerId,
    /// The broker epoch, taken from the metadata log offset at registration.
    pub epoch: BrokerEpoch,
    /// A random ID that changes each time the broker process starts.
    pub incarnation_id: Uuid,
    /// The advertised listeners, in registration order.
    pub endpoints: Vec<BrokerEndpoint>,
    /// The feature levels that the broker supports.
    pub features: BTreeMap<String, VersionRange>,
    /// The broker's rack (`broker.rack`), if it has one.
    pub rack: Option<String>,
    /// Whether the broker is fenced, and so cannot lead or join an ISR.
    pub fenced: bool,
    /// Whether the broker is in controlled shutdown.
    pub in_controlled_shutdown: bool,
    /// Whether this is a ZooKeeper-mode broker that is being migrated.
    pub is_migrating_zk_broker: bool,
    /// The broker's online log directories, sorted.
    pub directories: Vec<DirectoryId>,
    /// Log directories that accept no new replicas. `None` before Kafka 4.3.
    pub cordoned_directories: Option<Vec<DirectoryId>>,
}

impl BrokerRegistration {
    /// Whether `directory`, a replica's assigned log directory, is online on this broker.
    pub fn has_online(&self, directory: Option<DirectoryId>) -> bool {
        match directory {
            None | Some(DirectoryId::LOST) => false,
            Some(DirectoryId::UNASSIGNED | DirectoryId::MIGRATING) => true,
            Some(other) => self.directories.is_empty() || self.directories.contains(&other),
        }
    }

    pub(crate) fn from_record(record: &RegisterBrokerRecord) -> Self {
        let mut directories: Vec<_> =
            record.log_dirs.iter().copied().map(DirectoryId::new).collect();
        directories.sort();
        Self {
            id: BrokerId::new(record.broker_id),
            epoch: BrokerEpoch::new(record.broker_epoch),
            incarnation_id: record.incarnation_id,
            endpoints: record
                .end_points
                .iter()
                .map(|endpoint| BrokerEndpoint {
                    name: endpoint.name.to_string(),
                    host: endpoint.host.to_string(),
                    port: endpoint.port,
                    security_protocol: endpoint.security_protocol,
                })
                .collect(),
            features: record
                .features
                .iter()
                .map(|feature| {
                    let range = VersionRange {
                        min: feature.min_supported_version,
                        max: feature.max_supported_version,
                    };
                    (feature.name.to_string(), range)
                })
                .collect(),
            rack: record.rack.as_ref().map(ToString::to_string),
            fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
            is_migrating_zk_broker: record.is_migrating_zk_broker,
            directories,
            cordoned_directories: record
                .cordoned_log_dirs
                .as_ref()
                .map(|dirs| dirs.iter().copied().map(DirectoryId::new).collect()),
        }
    }

    /// Converts the registration to a `RegisterBrokerRecord` for metadata `version`.
    pub fn to_record(&self, version: MetadataVersion) -> VersionedRecord {
        let directories = if version.has_directories() { self.directories.as_slice() } else { &[] };
        let record = RegisterBrokerRecord {
            broker_id: self.id.get(),
            is_migrating_zk_broker: self.is_migrating_zk_broker && version.level() >= 8,
            incarnation_id: self.incarnation_id,
            broker_epoch: self.epoch.get(),
            end_points: self
                .endpoints
                .iter()
                .map(|endpoint| wire::BrokerEndpoint {
                    name: Str::from(endpoint.name.as_str()),
                    host: Str::from(endpoint.host.as_str()),
                    port: endpoint.port,
                    security_protocol: endpoint.security_protocol,
                    ..wire::BrokerEndpoint::default()
                })
                .collect(),
            features: self
                .features
                .iter()
                .map(|(name, range)| wire::BrokerFeature {
                    name: Str::from(name.as_str()),
                    min_supported_version: range.min,
                    max_supported_version: range.max,
                    ..wire::BrokerFeature::default()
                })
                .collect(),
            rack: self.rack.as_deref().map(Str::from),
            fenced: self.fenced,
            in_controlled_shutdown: self.in_controlled_shutdown,
            log_dirs: directories.iter().map(|id| id.uuid()).collect(),
            cordoned_log_dirs: self
                .cordoned_directories
                .as_ref()
                .filter(|_| version.has_cordoned_directories())
                .map(|dirs| dirs.iter().map(|id| id.uuid()).collect()),
            ..RegisterBrokerRecord::default()
        };
        MetadataRecord::from(record).at(version.register_broker_version())
    }

    /// Whether the broker is neither fenced nor in controlled shutdown, and so may lead and join an
    /// ISR.
    pub const fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// The broker's endpoint for `listener`.
    pub fn endpoint(&self, listener: &str) -> Option<&BrokerEndpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.name == listener)
    }
}
