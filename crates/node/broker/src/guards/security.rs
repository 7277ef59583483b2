//! Authorization of the ACL, SCRAM credential and delegation token APIs.

use super::{Guard, May, Verdict, words};
use keld_wire::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use keld_wire::messages::create_acls_response::AclCreationResult;
use keld_wire::messages::delete_acls_response::DeleteAclsFilterResult;
use keld_wire::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, CreateAclsRequest,
    CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
};
use std::collections::BTreeSet;

super::whole_in_words! {
    DescribeAclsRequest => DescribeAclsResponse,
    DescribeUserScramCredentialsRequest => DescribeUserScramCredentialsResponse,
}

// The token handlers authorize these: owners are allowed, and others need an ACL on the owner.
super::open! {
    CreateDelegationTokenRequest, RenewDelegationTokenRequest, ExpireDelegationTokenRequest,
    DescribeDelegationTokenRequest,
}

impl Guard for CreateAclsRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        may.whole("", |error_code| {
            let refused = AclCreationResult {
                error_code,
                error_message: words(error_code),
                ..AclCreationResult::default()
            };
            let results = vec![refused; self.creations.len()];
            CreateAclsResponse { results, ..CreateAclsResponse::default() }
        })
    }
}

impl Guard for DeleteAclsRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        may.whole("", |error_code| {
            let refused = DeleteAclsFilterResult {
                error_code,
                error_message: words(error_code),
                ..DeleteAclsFilterResult::default()
            };
            let filter_results = vec![refused; self.filters.len()];
            DeleteAclsResponse { filter_results, ..DeleteAclsResponse::default() }
        })
    }
}

impl Guard for AlterUserScramCredentialsRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        may.whole("", |error_code| {
            let deleted = self.deletions.iter().map(|deletion| &deletion.name);
            let users: BTreeSet<_> =
                deleted.chain(self.upsertions.iter().map(|upsertion| &upsertion.name)).collect();
            let results = users.into_iter().map(|user| AlterUserScramCredentialsResult {
                user: user.clone(),
                error_code,
                error_message: words(error_code),
                ..AlterUserScramCredentialsResult::default()
            });
            AlterUserScramCredentialsResponse {
                results: results.collect(),
                ..AlterUserScramCredentialsResponse::default()
            }
        })
    }
}
