//! DescribeAcls: lists the ACLs that match a filter.

use super::AdminApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_security::acl::{Acl, AclFilter};
use keld_types::ErrorCode;
use keld_wire::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use keld_wire::messages::{DescribeAclsRequest, DescribeAclsResponse};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<AdminApi>,
    context: &RequestContext,
    request: DescribeAclsRequest,
) -> Reply {
    if context.access.is_none() {
        let response = DescribeAclsResponse {
            error_code: ErrorCode::SECURITY_DISABLED,
            error_message: Some("No Authorizer is configured on the broker".into()),
            ..DescribeAclsResponse::default()
        };
        return response.into();
    }
    let Some(filter) = AclFilter::from_request(&request) else {
        let response = DescribeAclsResponse {
            error_code: ErrorCode::INVALID_REQUEST,
            error_message: Some("The filter has an unknown type or operation".into()),
            ..DescribeAclsResponse::default()
        };
        return response.into();
    };
    let image = api.node_context.image();
    let mut resources: BTreeMap<(i8, String, i8), Vec<Acl>> = BTreeMap::new();
    for acl in image.acls.values().filter_map(Acl::from_record).filter(|acl| filter.matches(acl)) {
        let key = (acl.resource_type.code(), acl.name.clone(), acl.pattern.code());
        resources.entry(key).or_default().push(acl);
    }
    let resources = resources.into_iter().map(|((resource_type, name, pattern_type), mut acls)| {
        acls.sort();
        DescribeAclsResource {
            resource_type,
            resource_name: name.into(),
            pattern_type,
            acls: acls.iter().map(describe).collect(),
            ..DescribeAclsResource::default()
        }
    });
    let resources = resources.collect();
    DescribeAclsResponse { resources, ..DescribeAclsResponse::default() }.into()
}

fn describe(acl: &Acl) -> AclDescription {
    AclDescription {
        principal: acl.principal.as_str().into(),
        host: acl.host.as_str().into(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
        ..AclDescription::default()
    }
}
