//! CreateAcls and DeleteAcls.

use crate::api_error::ApiError;
use crate::command::{DecideContext, Decision, Reply};
use crate::controller::Controller;
use keld_links::Lineage;
use keld_metadata::{ClusterImage, MetadataRecord, VersionedRecord};
use keld_security::acl::{Acl, AclFilter, uncovered_denials};
use keld_types::{ErrorCode, TopicName, Uuid};
use keld_wire::messages::create_acls_response::AclCreationResult;
use keld_wire::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use keld_wire::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
};
use keld_wire::metadata_records::RemoveAccessControlEntryRecord;
use std::collections::{BTreeMap, BTreeSet};

/// Kafka's limit on the metadata records that one request may generate.
const RECORDS_PER_REQUEST_MAX: usize = 10_000;

/// The most ACLs that a DeleteAcls response lists. Each filter lists all that it matches, also those
/// that another filter matched.
const MATCHES_MAX: usize = 10 * RECORDS_PER_REQUEST_MAX;

fn too_many() -> Decision {
    let why = "Unable to perform excessively large batch operation.";
    Decision::refused(ApiError::new(ErrorCode::POLICY_VIOLATION, why))
}

impl Controller {
    /// Handles CreateAcls. Creating an ACL that already exists succeeds without a new metadata
    /// record.
    pub(crate) fn create_acls(
        &self,
        image: &ClusterImage,
        request: &CreateAclsRequest,
        context: &mut DecideContext<'_>,
    ) -> Decision {
        let keys: BTreeSet<(&str, &str)> = request
            .creations
            .iter()
            .map(|it| (it.principal.as_str(), it.resource_name.as_str()))
            .collect();
        let mut known: BTreeSet<Acl> = image
            .acls
            .values()
            .filter(|it| keys.contains(&(it.principal.as_str(), it.resource_name.as_str())))
            .filter_map(Acl::from_record)
            .collect();
        let mut ids: BTreeSet<Uuid> = BTreeSet::new();
        let mut records = Vec::new();
        let mut results = Vec::with_capacity(request.creations.len());
        for asked in &request.creations {
            let created = Acl::from_creation(asked)
                .map_err(|error| ApiError::new(ErrorCode::INVALID_REQUEST, error.to_string()))
                .map(|acl| {
                    if known.contains(&acl) {
                        return;
                    }
                    let id = loop {
                        let id = (context.uuids)();
                        if !image.acls.contains_key(&id) && ids.insert(id) {
                            break id;
                        }
                    };
                    records.push(MetadataRecord::from(acl.to_record(id)).at(0));
                    known.insert(acl);
                });
            results.push(match created {
                Ok(()) => AclCreationResult::default(),
                Err(error) => AclCreationResult {
                    error_code: error.code,
                    error_message: error.wire_message(),
                    ..AclCreationResult::default()
                },
            });
        }
        if records.len() > RECORDS_PER_REQUEST_MAX {
            return too_many();
        }
        let response = CreateAclsResponse { results, ..CreateAclsResponse::default() };
        Decision::new(records, Reply::CreateAcls(response))
    }

    pub(crate) fn delete_acls(
        &self,
        image: &ClusterImage,
        request: &DeleteAclsRequest,
    ) -> Decision {
        // `None` if a filter matches any principal.
        let principals: Option<BTreeSet<&str>> =
            request.filters.iter().map(|it| it.principal_filter.as_deref()).collect();
        let known: BTreeMap<Acl, Uuid> = image
            .acls
            .iter()
            .filter(|(_, it)| {
                principals.as_ref().is_none_or(|all| all.contains(it.principal.as_str()))
            })
            .filter_map(|(id, record)| Some((Acl::from_record(record)?, *id)))
            .collect();
        let mut gone: BTreeSet<Uuid> = BTreeSet::new();
        let mut filter_results = Vec::with_capacity(request.filters.len());
        let mut match_count = 0;
        for asked in &request.filters {
            if match_count > MATCHES_MAX {
                return too_many();
            }
            let Some(filter) = AclFilter::from_deletion(asked) else {
                filter_results.push(DeleteAclsFilterResult {
                    error_code: ErrorCode::INVALID_REQUEST,
                    error_message: Some("Unknown patternFilter or entryFilter.".into()),
                    ..DeleteAclsFilterResult::default()
                });
                continue;
            };
            let chosen = known.iter().filter(|(acl, _)| filter.matches(acl));
            let matching_acls = chosen.map(|(acl, id)| {
                gone.insert(*id);
                match_count += 1;
                deleted(acl)
            });
            filter_results.push(DeleteAclsFilterResult {
                error_message: None,
                matching_acls: matching_acls.collect(),
                ..DeleteAclsFilterResult::default()
            });
        }
        if gone.len() > RECORDS_PER_REQUEST_MAX {
            return too_many();
        }
        let records = gone.into_iter().map(|id| {
            let record =
                RemoveAccessControlEntryRecord { id, ..RemoveAccessControlEntryRecord::default() };
            MetadataRecord::from(record).at(0)
        });
        let response = DeleteAclsResponse { filter_results, ..DeleteAclsResponse::default() };
        Decision::new(records.collect(), Reply::DeleteAcls(response))
    }
}

/// The records that deny reading the new topic `name` to those who may not read the topic that it is
/// a copy of. The user who copies need not be allowed to see or to change ACLs.
pub(crate) fn denials_of_copy(
    image: &ClusterImage,
    lineage: Lineage,
    name: &TopicName,
    context: &mut DecideContext<'_>,
) -> Vec<VersionedRecord> {
    let acls = image.acls.values().filter_map(Acl::from_record);
    let denials: Vec<Acl> = acls.filter(Acl::denies_reading).collect();
    let sources = image.topics.values().filter(|topic| Lineage::of_copy(topic.id) == lineage);
    let missing: BTreeSet<Acl> = sources
        .flat_map(|source| uncovered_denials(&denials, source.name.as_str(), name.as_str()))
        .collect();
    missing.iter().map(|acl| MetadataRecord::from(acl.to_record((context.uuids)())).at(0)).collect()
}

fn deleted(acl: &Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        error_message: None,
        resource_type: acl.resource_type.code(),
        resource_name: acl.name.as_str().into(),
        pattern_type: acl.pattern.code(),
        principal: acl.principal.as_str().into(),
        host: acl.host.as_str().into(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
        ..DeleteAclsMatchingAcl::default()
    }
}
