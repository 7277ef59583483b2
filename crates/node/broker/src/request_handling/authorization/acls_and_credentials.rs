//! Authorization of the ACL, SCRAM credential and delegation token APIs.

use super::{Authorize, Decision, Permissions, error_text};
use keld_wire::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use keld_wire::messages::create_acls_response::AclCreationResult;
use keld_wire::messages::delete_acls_response::DeleteAclsFilterResult;
use keld_wire::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, CreateAclsRequest,
    CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
};
use std::collections::BTreeSet;

super::require_with_message! {
    DescribeAclsRequest => DescribeAclsResponse,
    DescribeUserScramCredentialsRequest => DescribeUserScramCredentialsResponse,
}

// The token handlers authorize these: owners are allowed, and others need an ACL on the owner.
super::no_acl_required! {
    CreateDelegationTokenRequest, RenewDelegationTokenRequest, ExpireDelegationTokenRequest,
    DescribeDelegationTokenRequest,
}

impl Authorize for CreateAclsRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        permissions.require("", |error_code| {
            let refused = AclCreationResult {
                error_code,
                error_message: error_text(error_code),
                ..AclCreationResult::default()
            };
            let results = vec![refused; self.creations.len()];
            CreateAclsResponse { results, ..CreateAclsResponse::default() }
        })
    }
}

impl Authorize for DeleteAclsRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        permissions.require("", |error_code| {
            let refused = DeleteAclsFilterResult {
                error_code,
                error_message: error_text(error_code),
                ..DeleteAclsFilterResult::default()
            };
            let filter_results = vec![refused; self.filters.len()];
            DeleteAclsResponse { filter_results, ..DeleteAclsResponse::default() }
        })
    }
}

impl Authorize for AlterUserScramCredentialsRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        permissions.require("", |error_code| {
            let deleted = self.deletions.iter().map(|deletion| &deletion.name);
            let users: BTreeSet<_> =
                deleted.chain(self.upsertions.iter().map(|upsertion| &upsertion.name)).collect();
            let results = users.into_iter().map(|user| AlterUserScramCredentialsResult {
                user: user.clone(),
                error_code,
                error_message: error_text(error_code),
                ..AlterUserScramCredentialsResult::default()
            });
            AlterUserScramCredentialsResponse {
                results: results.collect(),
                ..AlterUserScramCredentialsResponse::default()
            }
        })
    }
}
