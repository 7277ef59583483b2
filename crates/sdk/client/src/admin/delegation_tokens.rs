//! Admin calls for delegation tokens.

use super::{Admin, check};
use crate::error::ClientError;
use keld_types::Principal;
use keld_wire::messages::create_delegation_token_request::CreatableRenewers;
use keld_wire::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;
use keld_wire::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
};
use std::fmt;

/// A delegation token. Times are in milliseconds since the Unix epoch.
#[derive(Clone, PartialEq, Eq)]
pub struct DelegationToken {
    /// The token ID, used as the SASL user name.
    pub id: String,
    /// The token's HMAC. Its base64 encoding is the SASL password.
    pub secret: Vec<u8>,
    /// The principal that the token authenticates as.
    pub owner: Principal,
    /// The principal that requested the token.
    pub requester: Principal,
    /// The principals other than the owner that may renew or expire the token.
    pub renewers: Vec<Principal>,
    /// The time at which the token was issued.
    pub issued_ms: i64,
    /// The time at which the token expires unless it is renewed.
    pub expires_ms: i64,
    /// The latest time to which the token can be renewed.
    pub ends_ms: i64,
}

impl fmt::Debug for DelegationToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DelegationToken")
            .field("id", &self.id)
            .field("owner", &self.owner)
            .finish_non_exhaustive()
    }
}

impl Admin {
    /// Creates a token for `owner`, or for the caller if `None`. A `lifetime_ms` below 1 selects
    /// the broker's maximum lifetime.
    pub async fn create_delegation_token(
        &self,
        owner: Option<&Principal>,
        renewers: &[Principal],
        lifetime_ms: i64,
    ) -> Result<DelegationToken, ClientError> {
        let asked = renewers.iter().map(|renewer| CreatableRenewers {
            principal_type: renewer.kind().into(),
            principal_name: renewer.name().into(),
            ..CreatableRenewers::default()
        });
        let request = CreateDelegationTokenRequest {
            owner_principal_type: owner.map(|owner| owner.kind().into()),
            owner_principal_name: owner.map(|owner| owner.name().into()),
            renewers: asked.collect(),
            max_lifetime_ms: lifetime_ms,
            ..CreateDelegationTokenRequest::default()
        };
        let made = self.client.call_any(request).await?;
        check("CreateDelegationToken", made.error_code, None)?;
        let requester = match &*made.token_requester_principal_name {
            // Responses before version 3 do not name the requester.
            "" => Principal::new(&*made.principal_type, &*made.principal_name),
            name => Principal::new(&*made.token_requester_principal_type, name),
        };
        Ok(DelegationToken {
            id: made.token_id.to_string(),
            secret: made.hmac.to_vec(),
            owner: Principal::new(&*made.principal_type, &*made.principal_name),
            requester,
            renewers: renewers.to_vec(),
            issued_ms: made.issue_timestamp_ms,
            expires_ms: made.expiry_timestamp_ms,
            ends_ms: made.max_timestamp_ms,
        })
    }

    /// Renews a token for `period_ms` from now. Returns its new expiry time in Unix milliseconds.
    pub async fn renew_delegation_token(
        &self,
        secret: &[u8],
        period_ms: i64,
    ) -> Result<i64, ClientError> {
        let request = RenewDelegationTokenRequest {
            hmac: secret.to_vec().into(),
            renew_period_ms: period_ms,
            ..RenewDelegationTokenRequest::default()
        };
        let renewed = self.client.call_any(request).await?;
        check("RenewDelegationToken", renewed.error_code, None)?;
        Ok(renewed.expiry_timestamp_ms)
    }

    /// Expires a token after `period_ms`, or immediately if that is negative. Returns the expiry
    /// time in Unix milliseconds.
    pub async fn expire_delegation_token(
        &self,
        secret: &[u8],
        period_ms: i64,
    ) -> Result<i64, ClientError> {
        let request = ExpireDelegationTokenRequest {
            hmac: secret.to_vec().into(),
            expiry_time_period_ms: period_ms,
            ..ExpireDelegationTokenRequest::default()
        };
        let ended = self.client.call_any(request).await?;
        check("ExpireDelegationToken", ended.error_code, None)?;
        Ok(ended.expiry_timestamp_ms)
    }

    /// Returns the tokens of `owners` (all if `None`) that the caller may describe.
    pub async fn describe_delegation_tokens(
        &self,
        owners: Option<&[Principal]>,
    ) -> Result<Vec<DelegationToken>, ClientError> {
        let owners = owners.map(|owners| {
            let owners = owners.iter().map(|owner| DescribeDelegationTokenOwner {
                principal_type: owner.kind().into(),
                principal_name: owner.name().into(),
                ..DescribeDelegationTokenOwner::default()
            });
            owners.collect()
        });
        let request =
            DescribeDelegationTokenRequest { owners, ..DescribeDelegationTokenRequest::default() };
        let found = self.client.call_any(request).await?;
        check("DescribeDelegationToken", found.error_code, None)?;
        let tokens = found.tokens.into_iter().map(|token| DelegationToken {
            id: token.token_id.to_string(),
            secret: token.hmac.to_vec(),
            owner: Principal::new(&*token.principal_type, &*token.principal_name),
            requester: Principal::new(
                &*token.token_requester_principal_type,
                &*token.token_requester_principal_name,
            ),
            renewers: token
                .renewers
                .iter()
                .map(|it| Principal::new(&*it.principal_type, &*it.principal_name))
                .collect(),
            issued_ms: token.issue_timestamp,
            expires_ms: token.expiry_timestamp,
            ends_ms: token.max_timestamp,
        });
        Ok(tokens.collect())
    }
}
