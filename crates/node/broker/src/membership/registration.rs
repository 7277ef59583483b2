//! Builds this node's controller and broker registrations.

use crate::common::node_context::NodeContext;
use crate::data_plane::replicas::logs::LogDirectories;
use crate::network::listeners::Listeners;
use keld_config::Listener;
use keld_controller::{
    CONDITIONAL_APPEND_FEATURE, OBJECT_TOPICS_FEATURE, RENAME_FEATURE, REPORTS_FEATURE,
    object_store_features, supported_features,
};
use keld_metadata::VersionRange;
use keld_types::BrokerEpoch;
use keld_wire::Str;
use keld_wire::messages::BrokerRegistrationRequest;
use keld_wire::messages::broker_registration_request as request;
use keld_wire::metadata_records::RegisterControllerRecord;
use keld_wire::metadata_records::register_controller_record as record;
use std::sync::Arc;

/// The versions of Keld's own features. Apache Kafka accepts an unknown feature that includes 0.
const OWN_RANGE: VersionRange = VersionRange { min: 0, max: 1 };

/// The components from which this node's broker and controller registrations are built.
#[derive(Debug)]
pub(crate) struct Registration {
    pub(crate) node_context: Arc<NodeContext>,
    pub(crate) listeners: Arc<Listeners>,
    pub(crate) logs: Arc<LogDirectories>,
}

impl Registration {
    pub(crate) fn controller(&self) -> RegisterControllerRecord {
        let config = self.node_context.config();
        let (_, listeners) = self.listeners.advertised();
        RegisterControllerRecord {
            controller_id: config.node_id.get(),
            incarnation_id: self.node_context.incarnation_id,
            zk_migration_ready: false,
            end_points: listeners
                .iter()
                .map(|listener| record::ControllerEndpoint {
                    name: Str::from(listener.name.as_str()),
                    host: host(listener),
                    port: listener.port,
                    security_protocol: listener.protocol.id(),
                    ..record::ControllerEndpoint::default()
                })
                .collect(),
            features: features()
                .map(|(name, range)| record::ControllerFeature {
                    name: Str::from(name),
                    min_supported_version: range.min,
                    max_supported_version: range.max,
                    ..record::ControllerFeature::default()
                })
                .collect(),
            ..RegisterControllerRecord::default()
        }
    }

    pub(crate) fn broker(&self) -> BrokerRegistrationRequest {
        let config = self.node_context.config();
        let (listeners, _) = self.listeners.advertised();
        let of_store = object_store_features(&config).into_iter().map(|name| (name, OWN_RANGE));
        BrokerRegistrationRequest {
            broker_id: config.node_id.get(),
            cluster_id: Str::from(self.node_context.cluster_id.as_str()),
            incarnation_id: self.node_context.incarnation_id,
            listeners: listeners
                .iter()
                .map(|listener| request::Listener {
                    name: Str::from(listener.name.as_str()),
                    host: host(listener),
                    port: listener.port,
                    security_protocol: listener.protocol.id(),
                    ..request::Listener::default()
                })
                .collect(),
            features: features()
                .map(|(name, range)| (name.to_owned(), range))
                .chain(of_store)
                .map(|(name, range)| request::Feature {
                    name: Str::from(name),
                    min_supported_version: range.min,
                    max_supported_version: range.max,
                    ..request::Feature::default()
                })
                .collect(),
            rack: config.rack.as_deref().map(Str::from),
            is_migrating_zk_broker: false,
            log_dirs: self.logs.online_ids().into_iter().map(|id| id.uuid()).collect(),
            previous_broker_epoch: self.logs.previous_broker_epoch().map_or(-1, BrokerEpoch::get),
            ..BrokerRegistrationRequest::default()
        }
    }
}

/// The features in a registration: Kafka's, and those that mark what a Keld node supports.
fn features() -> impl Iterator<Item = (&'static str, VersionRange)> {
    let own = [REPORTS_FEATURE, RENAME_FEATURE, CONDITIONAL_APPEND_FEATURE, OBJECT_TOPICS_FEATURE];
    supported_features().chain(own.map(|name| (name, OWN_RANGE)))
}

fn host(listener: &Listener) -> Str {
    Str::from(listener.host.as_deref().unwrap_or("localhost"))
}
