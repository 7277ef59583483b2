//! Delegation tokens: a user has one made for his programs.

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

/// A delegation token. Times are milliseconds since 1970.
#[derive(Clone, PartialEq, Eq)]
pub struct DelegationToken {
    /// What programs log in as.
    pub id: String,
    /// What they prove to have: as a password it is written in base 64.
    pub secret: Vec<u8>,
    /// Whom it stands for.
    pub owner: Principal,
    /// Who asked for it.
    pub requester: Principal,
    /// Who may renew and end it beside its owner.
    pub renewers: Vec<Principal>,
    /// When it was made.
    pub issued_ms: i64,
    /// Until when it holds, unless it is renewed.
    pub expires_ms: i64,
    /// Until when it can be renewed.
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
    /// Has a token made, for another owner too where that is allowed; with a lifetime below 1 the
    /// brokers' own.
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
            // Before version 3 it is not said.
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

    /// Has a token hold for so long from now on; until when it does.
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

    /// Has a token end after so long, at once where that is below 0; when it does.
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

    /// The tokens of these owners, or of all, as far as one may know of them.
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
