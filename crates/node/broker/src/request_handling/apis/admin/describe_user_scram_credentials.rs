//! DescribeUserScramCredentials: the SCRAM mechanisms and iteration counts of users.

use super::AdminApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_types::ErrorCode;
use keld_wire::Str;
use keld_wire::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use keld_wire::messages::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<AdminApi>,
    _context: &RequestContext,
    request: DescribeUserScramCredentialsRequest,
) -> Reply {
    let image = api.node_context.image();
    let mut known: BTreeMap<Str, Vec<CredentialInfo>> = BTreeMap::new();
    for record in image.scram.values() {
        known.entry(record.name.clone()).or_default().push(CredentialInfo {
            mechanism: record.mechanism,
            iterations: record.iterations,
            ..CredentialInfo::default()
        });
    }
    // Count the occurrences of each user to detect duplicates.
    let mut asked: BTreeMap<Str, usize> = BTreeMap::new();
    for user in request.users.into_iter().flatten() {
        *asked.entry(user.name).or_default() += 1;
    }
    if asked.is_empty() {
        asked = known.keys().map(|user| (user.clone(), 1)).collect();
    }
    let results = asked.into_iter().map(|(user, count)| {
        let refused = |error_code, why: &str| DescribeUserScramCredentialsResult {
            error_code,
            error_message: Some(format!("{why}{user}").into()),
            user: user.clone(),
            ..DescribeUserScramCredentialsResult::default()
        };
        if count > 1 {
            let why =
                "Cannot describe SCRAM credentials for the same user twice in a single request: ";
            return refused(ErrorCode::DUPLICATE_RESOURCE, why);
        }
        let Some(credential_infos) = known.remove(&user) else {
            let why = "Attempt to describe a user credential that does not exist: ";
            return refused(ErrorCode::RESOURCE_NOT_FOUND, why);
        };
        DescribeUserScramCredentialsResult {
            user,
            credential_infos,
            ..DescribeUserScramCredentialsResult::default()
        }
    });
    let results = results.collect();
    DescribeUserScramCredentialsResponse {
        results,
        ..DescribeUserScramCredentialsResponse::default()
    }
    .into()
}
