//! Registration and unregistration of brokers and controllers, fencing and controlled shutdown.

use crate::api_error::ApiError;
use crate::command::{BrokerRef, DecideContext};
use crate::conditional_append;
use crate::controller::Controller;
use crate::object_topics;
use crate::partitions::BrokerEvent;
use keld_metadata::{
    BrokerRegistration, ClusterDelta, ClusterImage, LeaderRecoveryState, MetadataRecord,
    MetadataVersion, VersionedRecord,
};
use keld_types::{BrokerEpoch, BrokerId, DirectoryId, ErrorCode};
use keld_wire::messages::BrokerRegistrationRequest;
use keld_wire::metadata_records::register_broker_record::{BrokerEndpoint, BrokerFeature};
use keld_wire::metadata_records::{
    BrokerRegistrationChangeRecord, PartitionChangeRecord, RegisterBrokerRecord,
    RegisterControllerRecord, UnregisterBrokerRecord, UnregisterControllerRecord,
};
use std::sync::Arc;

type Records<T> = Result<(Vec<VersionedRecord>, T), ApiError>;

impl Controller {
    /// Looks up a broker's registration in the cluster metadata, and fails unless it has the given
    /// broker epoch.
    pub(crate) fn registered(
        image: &ClusterImage,
        broker: BrokerRef,
    ) -> Result<&Arc<BrokerRegistration>, ApiError> {
        let known = image.broker(broker.id).ok_or_else(|| {
            let why = format!("No broker registration found for broker id {}", broker.id);
            ApiError::new(ErrorCode::STALE_BROKER_EPOCH, why)
        })?;
        if known.epoch != broker.epoch {
            let why = format!(
                "Expected broker epoch {}, but got broker epoch {}",
                known.epoch, broker.epoch
            );
            return Err(ApiError::new(ErrorCode::STALE_BROKER_EPOCH, why));
        }
        Ok(known)
    }

    pub(crate) fn register_broker(
        &mut self,
        image: &ClusterImage,
        request: &BrokerRegistrationRequest,
        context: &DecideContext<'_>,
    ) -> Records<BrokerEpoch> {
        if &*request.cluster_id != self.cluster_id.as_str() {
            let why = format!(
                "Expected cluster ID {}, but got cluster ID {}",
                self.cluster_id, &*request.cluster_id
            );
            return Err(ApiError::new(ErrorCode::INCONSISTENT_CLUSTER_ID, why));
        }
        let id = BrokerId::new(request.broker_id);
        let existing = image.broker(id);
        if let Some(known) = existing
            && known.incarnation_id != request.incarnation_id
            && self.sessions.is_valid(BrokerRef { id, epoch: known.epoch }, context.now)
            && !self.is_successor(known, request)
        {
            let why = "Another broker is registered with that broker id. If the broker was \
                       recently restarted this should self-resolve once the heartbeat manager \
                       expires the broker's session.";
            return Err(ApiError::new(ErrorCode::DUPLICATE_BROKER_REGISTRATION, why));
        }
        if request.is_migrating_zk_broker {
            let why = "Controller does not support registering ZK brokers.";
            return Err(ApiError::new(ErrorCode::BROKER_ID_NOT_REGISTERED, why));
        }
        conditional_append::check_registration(image, request)?;
        object_topics::check_registration(image, request)?;
        let version = image.features.metadata_version();
        if version.has_directories() {
            check_directories(image, request)?;
        }
        let mut record = RegisterBrokerRecord {
            broker_id: request.broker_id,
            incarnation_id: request.incarnation_id,
            rack: request.rack.clone(),
            end_points: request
                .listeners
                .iter()
                .map(|listener| BrokerEndpoint {
                    name: listener.name.clone(),
                    host: listener.host.clone(),
                    port: listener.port,
                    security_protocol: listener.security_protocol,
                    ..BrokerEndpoint::default()
                })
                .collect(),
            features: checked_features(image, request)?,
            ..RegisterBrokerRecord::default()
        };
        if version.has_directories() {
            record.log_dirs.clone_from(&request.log_dirs);
        }
        let mut records = Vec::new();
        match existing.filter(|known| known.incarnation_id == request.incarnation_id) {
            Some(same) => {
                record.fenced = same.fenced;
                record.in_controlled_shutdown = same.in_controlled_shutdown;
                record.broker_epoch = same.epoch.get();
            }
            None => {
                let is_clean = existing
                    .is_some_and(|known| known.epoch.get() == request.previous_broker_epoch);
                let event = if image.features.is_elr_enabled() && !is_clean {
                    BrokerEvent { unclean: Some(id), ..BrokerEvent::default() }
                } else {
                    BrokerEvent { removed: Some(id), ..BrokerEvent::default() }
                };
                self.change_replicas(image, event, &mut records, |partition| {
                    partition.isr.contains(&id)
                        || (event.unclean.is_some() && partition.elr.contains(&id))
                })?;
                record.broker_epoch = context.next_offset.get();
            }
        }
        let epoch = BrokerEpoch::new(record.broker_epoch);
        let before = i64::try_from(records.len()).unwrap_or(i64::MAX);
        records.push(MetadataRecord::from(record).at(version.register_broker_version()));
        self.sessions.registered(BrokerRef { id, epoch }, context.next_offset + before);
        Ok((records, epoch))
    }

    /// Whether a registering broker process replaces one that must be dead. That is the case if the
    /// old process has sent no heartbeat since its connection broke or this controller became
    /// active, and the new process has the same endpoints.
    fn is_successor(
        &self,
        before: &BrokerRegistration,
        request: &BrokerRegistrationRequest,
    ) -> bool {
        let broker = BrokerRef { id: before.id, epoch: before.epoch };
        let places = before.endpoints.iter().map(|at| (at.host.as_str(), at.port));
        let own = request.listeners.iter().map(|at| (&*at.host, at.port));
        self.sessions.is_disconnected(broker) && places.eq(own)
    }

    pub(crate) fn register_controller(
        &self,
        image: &ClusterImage,
        record: RegisterControllerRecord,
    ) -> Records<()> {
        if !image.features.metadata_version().has_controller_registration() {
            return Err(ApiError::new(
                ErrorCode::UNSUPPORTED_VERSION,
                "The current MetadataVersion is too old to support controller registrations.",
            ));
        }
        let known = image.controllers.get(&BrokerId::new(record.controller_id));
        let records = if known.is_some_and(|known| **known == record) {
            Vec::new()
        } else {
            vec![MetadataRecord::from(record).at(0)]
        };
        Ok((records, ()))
    }

    pub(crate) fn unregister_controller(&self, image: &ClusterImage, id: BrokerId) -> Records<()> {
        if !image.features.metadata_version().has_controller_unregistration() {
            return Err(ApiError::new(
                ErrorCode::UNSUPPORTED_VERSION,
                "The current MetadataVersion is too old to support controller unregistration.",
            ));
        }
        if !image.controllers.contains_key(&id) {
            let why = format!("Controller ID {id} is not currently registered.");
            return Err(ApiError::new(ErrorCode::CONTROLLER_ID_NOT_REGISTERED, why));
        }
        let record = UnregisterControllerRecord {
            controller_id: id.get(),
            ..UnregisterControllerRecord::default()
        };
        Ok((vec![MetadataRecord::from(record).at(0)], ()))
    }

    pub(crate) fn unregister_broker(&self, image: &ClusterImage, id: BrokerId) -> Records<()> {
        let broker = image.broker(id).ok_or_else(|| {
            let why = format!("Broker ID {id} is not currently registered");
            ApiError::new(ErrorCode::BROKER_ID_NOT_REGISTERED, why)
        })?;
        let mut records = Vec::new();
        let event = BrokerEvent { removed: Some(id), ..BrokerEvent::default() };
        self.change_replicas(image, event, &mut records, |partition| partition.isr.contains(&id))?;
        let record = UnregisterBrokerRecord {
            broker_id: id.get(),
            broker_epoch: broker.epoch.get(),
            ..UnregisterBrokerRecord::default()
        };
        records.push(MetadataRecord::from(record).at(0));
        Ok((records, ()))
    }

    pub(crate) fn unfence_broker(
        &self,
        image: &ClusterImage,
        broker: BrokerRef,
        cordoned: Option<Vec<DirectoryId>>,
    ) -> Records<()> {
        let known = Self::registered(image, broker)?;
        let version = image.features.metadata_version();
        let mut records = Vec::new();
        if let Some(cordoned) = cordoned {
            records.extend(Self::cordoned_change(image, known, &cordoned));
        }
        if known.fenced {
            self.add_unfencing(image, broker, &mut records)?;
        }
        Self::end_recovery(image, broker.id, version, &mut records)?;
        Ok((records, ()))
    }

    /// The record that updates a broker's cordoned directories, or `None` if they are unchanged.
    pub(crate) fn cordoned_change(
        image: &ClusterImage,
        known: &BrokerRegistration,
        cordoned: &[DirectoryId],
    ) -> Option<VersionedRecord> {
        if !image.features.metadata_version().has_cordoned_directories()
            || known.cordoned_directories.as_deref() == Some(cordoned)
        {
            return None;
        }
        let record = BrokerRegistrationChangeRecord {
            broker_id: known.id.get(),
            broker_epoch: known.epoch.get(),
            cordoned_log_dirs: Some(cordoned.iter().map(|id| id.uuid()).collect()),
            ..BrokerRegistrationChangeRecord::default()
        };
        Some(MetadataRecord::from(record).at(3))
    }

    /// Adds the records that unfence a broker and elect leaders for offline partitions.
    pub(crate) fn add_unfencing(
        &self,
        image: &ClusterImage,
        broker: BrokerRef,
        records: &mut Vec<VersionedRecord>,
    ) -> Result<(), ApiError> {
        records.push(registration_change(broker, -1));
        let event = BrokerEvent { added: Some(broker.id), ..BrokerEvent::default() };
        self.change_replicas(image, event, records, |partition| partition.leader == BrokerId::NONE)
    }

    /// Adds the records that remove a broker from every ISR and fence it.
    pub(crate) fn add_fencing(
        &self,
        image: &ClusterImage,
        broker: BrokerRef,
        records: &mut Vec<VersionedRecord>,
    ) -> Result<(), ApiError> {
        let event = BrokerEvent { removed: Some(broker.id), ..BrokerEvent::default() };
        self.change_replicas(image, event, records, |partition| {
            partition.isr.contains(&broker.id)
        })?;
        records.push(registration_change(broker, 1));
        Ok(())
    }

    /// Adds metadata records that set the leader recovery state to `RECOVERED` for each
    /// single-replica partition that `leader` leads. After an unclean election, such a partition
    /// has no other replica to recover from. Leaders of other partitions report their recovery with
    /// AlterPartition.
    pub(crate) fn end_recovery(
        image: &ClusterImage,
        leader: BrokerId,
        version: MetadataVersion,
        records: &mut Vec<VersionedRecord>,
    ) -> Result<(), ApiError> {
        let mut delta = ClusterDelta::new(image);
        for known in records.iter() {
            delta.replay(&known.record).map_err(|error| {
                ApiError::new(ErrorCode::UNKNOWN_SERVER_ERROR, error.to_string())
            })?;
        }
        for topic in delta.image().topics.values() {
            for (index, partition) in topic.partitions.iter() {
                if partition.leader == leader
                    && partition.replicas.len() == 1
                    && partition.leader_recovery_state == LeaderRecoveryState::Recovering
                {
                    let record = PartitionChangeRecord {
                        partition_id: index.get(),
                        topic_id: topic.id.uuid(),
                        leader_recovery_state: LeaderRecoveryState::Recovered.id(),
                        ..PartitionChangeRecord::default()
                    };
                    records.push(MetadataRecord::from(record).at(version.partition_version()));
                }
            }
        }
        Ok(())
    }

    pub(crate) fn fence_broker(&self, image: &ClusterImage, broker: BrokerRef) -> Records<()> {
        let known = Self::registered(image, broker)?;
        let mut records = Vec::new();
        if !known.fenced {
            self.add_fencing(image, broker, &mut records)?;
        }
        Ok((records, ()))
    }

    pub(crate) fn begin_controlled_shutdown(
        &self,
        image: &ClusterImage,
        broker: BrokerRef,
    ) -> Records<()> {
        let known = Self::registered(image, broker)?;
        let mut records = Vec::new();
        if !known.in_controlled_shutdown {
            let record = BrokerRegistrationChangeRecord {
                broker_id: broker.id.get(),
                broker_epoch: broker.epoch.get(),
                in_controlled_shutdown: 1,
                ..BrokerRegistrationChangeRecord::default()
            };
            records.push(MetadataRecord::from(record).at(1));
        }
        let event = BrokerEvent { removed: Some(broker.id), ..BrokerEvent::default() };
        self.change_replicas(image, event, &mut records, |partition| {
            partition.isr.contains(&broker.id)
        })?;
        Ok((records, ()))
    }
}

fn registration_change(broker: BrokerRef, fenced: i8) -> VersionedRecord {
    let record = BrokerRegistrationChangeRecord {
        broker_id: broker.id.get(),
        broker_epoch: broker.epoch.get(),
        fenced,
        ..BrokerRegistrationChangeRecord::default()
    };
    MetadataRecord::from(record).at(0)
}

fn check_directories(
    image: &ClusterImage,
    request: &BrokerRegistrationRequest,
) -> Result<(), ApiError> {
    let refuse = |why: String| Err(ApiError::new(ErrorCode::INVALID_REGISTRATION, why));
    if request.log_dirs.is_empty() {
        return refuse("No directories specified in request".into());
    }
    if request.log_dirs.iter().any(|id| DirectoryId::new(*id).is_reserved()) {
        return refuse("Reserved directory ID in request".into());
    }
    let mut sorted = request.log_dirs.clone();
    sorted.sort_unstable();
    if sorted.windows(2).any(|pair| pair[0] == pair[1]) {
        return refuse("Duplicate directory ID in request".into());
    }
    for id in &request.log_dirs {
        let owner = image.brokers.values().find(|broker| {
            broker.id.get() != request.broker_id
                && broker.directories.contains(&DirectoryId::new(*id))
        });
        if let Some(owner) = owner {
            return refuse(format!(
                "Broker {} is already registered with directory {id}",
                owner.id
            ));
        }
    }
    Ok(())
}

fn checked_features(
    image: &ClusterImage,
    request: &BrokerRegistrationRequest,
) -> Result<Vec<BrokerFeature>, ApiError> {
    let check = |name: &str, min: i16, max: i16| {
        let finalized = image.features.level(name);
        if (min..=max).contains(&finalized) {
            return Ok(());
        }
        Err(ApiError::new(
            ErrorCode::UNSUPPORTED_VERSION,
            format!(
                "Unable to register because the broker does not support finalized version \
                 {finalized} of {name}. The broker wants a version between {min} and {max}, \
                 inclusive."
            ),
        ))
    };
    for feature in &request.features {
        check(&feature.name, feature.min_supported_version, feature.max_supported_version)?;
    }
    let names = |name: &str| request.features.iter().any(|feature| &*feature.name == name);
    if !names(MetadataVersion::FEATURE_NAME) {
        return Err(ApiError::new(
            ErrorCode::INVALID_REGISTRATION,
            "Request features do not contain 'metadata.version'",
        ));
    }
    for name in image.features.finalized.keys().filter(|name| !names(name)) {
        check(name, 0, 0)?;
    }
    Ok(request
        .features
        .iter()
        .map(|feature| BrokerFeature {
            name: feature.name.clone(),
            min_supported_version: feature.min_supported_version,
            max_supported_version: feature.max_supported_version,
            ..BrokerFeature::default()
        })
        .collect())
}
