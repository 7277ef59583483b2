//! AlterClientQuotas.

use crate::api_error::{ApiError, outcome};
use crate::command::{Decision, Reply};
use crate::controller::Controller;
use keld_metadata::{ClusterImage, MetadataRecord, QuotaEntity};
use keld_types::ErrorCode;
use keld_wire::messages::alter_client_quotas_response::{EntityData, EntryData};
use keld_wire::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, alter_client_quotas_request,
};
use keld_wire::metadata_records::{ClientQuotaRecord, client_quota_record};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The valid quota entity types.
const ENTITY_TYPES: [&str; 3] = ["user", "client-id", IP];
const IP: &str = "ip";
/// Quota keys for users and client IDs, and whether each may be fractional.
const CLIENT_QUOTA_KEYS: [(&str, bool); 4] = [
    ("producer_byte_rate", false),
    ("consumer_byte_rate", false),
    ("request_percentage", true),
    ("controller_mutation_rate", true),
];
const IP_QUOTA_KEYS: [(&str, bool); 1] = [("connection_creation_rate", false)];

fn invalid(why: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::INVALID_REQUEST, why)
}

impl Controller {
    pub(crate) fn alter_client_quotas(
        &self,
        image: &ClusterImage,
        request: &AlterClientQuotasRequest,
    ) -> Decision {
        let mut records = Vec::new();
        let mut seen = BTreeSet::new();
        let entries = request.entries.iter().map(|entry| {
            let altered = entity_of(entry).and_then(|entity| {
                if !seen.insert(entity.clone()) {
                    return Err(invalid("Ignoring duplicate entity"));
                }
                alter(image, &entity, entry)
            });
            let altered = altered.map(|changes| records.extend(changes));
            let (error_code, error_message) = outcome(&altered);
            let entity = entry.entity.iter().map(|part| EntityData {
                entity_type: part.entity_type.clone(),
                entity_name: part.entity_name.clone(),
                ..EntityData::default()
            });
            EntryData {
                error_code,
                error_message,
                entity: entity.collect(),
                ..EntryData::default()
            }
        });
        let response = AlterClientQuotasResponse {
            entries: entries.collect(),
            ..AlterClientQuotasResponse::default()
        };
        if request.validate_only {
            records.clear();
        }
        let records = records.into_iter().map(|record: MetadataRecord| record.at(0)).collect();
        Decision::new(records, Reply::AlterClientQuotas(response))
    }
}

fn entity_of(entry: &alter_client_quotas_request::EntryData) -> Result<QuotaEntity, ApiError> {
    let mut parts = BTreeMap::new();
    for part in &entry.entity {
        let kind = part.entity_type.as_str();
        if parts.insert(kind, part.entity_name.as_deref()).is_some() {
            return Err(invalid(format!(
                "Invalid client quota entity, duplicate entity entry {kind}"
            )));
        }
        if !ENTITY_TYPES.contains(&kind) {
            return Err(invalid(format!("Unhandled client quota entity type: {kind}")));
        }
        if part.entity_name.as_deref() == Some("") {
            return Err(invalid(format!("Empty {kind} not supported")));
        }
    }
    match parts.get(IP) {
        None if parts.is_empty() => return Err(invalid("Invalid empty client quota entity")),
        Some(_) if parts.len() > 1 => {
            return Err(invalid(
                "Invalid quota entity combination, IP entity should not be combined with User or \
                 ClientId",
            ));
        }
        Some(Some(address)) if address.parse::<IpAddr>().is_err() => {
            return Err(invalid(format!("{address} is not a valid IP or resolvable host.")));
        }
        _ => {}
    }
    let pairs = parts.into_iter();
    Ok(QuotaEntity::new(pairs.map(|(kind, name)| (kind.to_owned(), name.map(str::to_owned)))))
}

fn alter(
    image: &ClusterImage,
    entity: &QuotaEntity,
    entry: &alter_client_quotas_request::EntryData,
) -> Result<Vec<MetadataRecord>, ApiError> {
    let is_ip = entity.pairs().iter().any(|(kind, _)| kind == IP);
    let allowed: &[(&str, bool)] = if is_ip { &IP_QUOTA_KEYS } else { &CLIENT_QUOTA_KEYS };
    let known = image.client_quotas.get(entity);
    let mut seen = BTreeSet::new();
    let mut records = Vec::new();
    for change in &entry.ops {
        let key = change.key.as_str();
        if !seen.insert(key) {
            return Err(invalid(format!("Duplicate quota key {key}")));
        }
        let before = known.and_then(|quotas| quotas.get(key));
        let is_new = if change.remove {
            before.is_some()
        } else {
            check(allowed, key, change.value)?;
            before.is_none_or(|before| before.to_bits() != change.value.to_bits())
        };
        if !is_new {
            continue;
        }
        let parts = entity.pairs().iter().map(|(kind, name)| client_quota_record::EntityData {
            entity_type: kind.as_str().into(),
            entity_name: name.as_deref().map(Into::into),
            ..client_quota_record::EntityData::default()
        });
        records.push(MetadataRecord::from(ClientQuotaRecord {
            entity: parts.collect(),
            key: change.key.clone(),
            value: if change.remove { 0.0 } else { change.value },
            remove: change.remove,
            ..ClientQuotaRecord::default()
        }));
    }
    Ok(records)
}

fn check(allowed: &[(&str, bool)], key: &str, value: f64) -> Result<(), ApiError> {
    let Some((_, has_fraction)) = allowed.iter().find(|(known, _)| *known == key) else {
        return Err(invalid(format!("Invalid configuration key {key}")));
    };
    // This also rejects NaN.
    if !matches!(value.partial_cmp(&0.0), Some(std::cmp::Ordering::Greater)) {
        return Err(invalid(format!("Quota {key} must be greater than 0")));
    }
    if !has_fraction && value % 1.0 > 1e-6 {
        return Err(invalid(format!("{key} cannot be a fractional value.")));
    }
    Ok(())
}
