//! CreateDelegationToken, RenewDelegationToken, ExpireDelegationToken, DescribeDelegationToken.
//!
//! These APIs reject unauthenticated clients and clients that authenticated with a token.

use super::AdminApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use bytes::Bytes;
use keld_config::Secret;
use keld_controller::{Command, Reply as ControllerReply, Token, TokenCommand};
use keld_security::acl::{AclOperation, ResourceType};
use keld_security::delegation_token::TokenKey;
use keld_types::{AuthMethod, ErrorCode, Principal};
use keld_wire::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use keld_wire::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use keld_wire::metadata_records::DelegationTokenRecord;
use keld_wire::{ApiKey, Str};
use std::sync::Arc;

/// The timestamp in a delegation token response that carries an error instead of a token.
const NO_TIME: i64 = -1;
/// The first version of the delegation token APIs whose responses include the token's requester.
const REQUESTER_VERSION: i16 = 3;
/// The only principal type that delegation tokens support.
const USER: &str = "User";

/// Whether this is a delegation token request from a client that may not make one, because it is
/// unauthenticated or authenticated with a token.
pub(crate) fn is_refused(context: &RequestContext) -> bool {
    let key = context.api_key;
    let is_about_tokens = matches!(
        key,
        ApiKey::CreateDelegationToken
            | ApiKey::RenewDelegationToken
            | ApiKey::ExpireDelegationToken
            | ApiKey::DescribeDelegationToken
    );
    is_about_tokens && context.proof != AuthMethod::Own
}

/// Returns the principal type and name of a delegation token's requester, for a response of
/// `version`. Both are empty in versions before `REQUESTER_VERSION`.
fn requester_in(version: i16, (kind, name): (&str, &str)) -> (Str, Str) {
    if version < REQUESTER_VERSION {
        return Default::default();
    }
    (kind.into(), name.into())
}

/// Splits a principal of the form `type:name`. Without a colon, the type is `User`.
fn parts(principal: &str) -> (&str, &str) {
    principal.split_once(':').unwrap_or((USER, principal))
}

fn principal(kind: &str, name: &str) -> Principal {
    Principal::new(kind, name)
}

async fn changed(decided: impl Future<Output = ControllerReply>) -> Result<Box<Token>, ErrorCode> {
    match decided.await {
        ControllerReply::Token(changed) => changed,
        ControllerReply::Refused(error) => Err(error.code),
        _other => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
    }
}

/// Handles CreateDelegationToken by submitting it to the controller.
pub(crate) fn create(
    api: &Arc<AdminApi>,
    context: &RequestContext,
    request: CreateDelegationTokenRequest,
) -> Reply {
    let requester = context.principal.clone();
    let owner = match request.owner_principal_name.as_deref() {
        None | Some("") => requester.clone(),
        Some(name) => principal(request.owner_principal_type.as_deref().unwrap_or(USER), name),
    };
    let (token_requester_principal_type, token_requester_principal_name) =
        requester_in(context.version, (requester.kind(), requester.name()));
    let answer = CreateDelegationTokenResponse {
        principal_type: owner.kind().into(),
        principal_name: owner.name().into(),
        token_requester_principal_type,
        token_requester_principal_name,
        issue_timestamp_ms: NO_TIME,
        expiry_timestamp_ms: NO_TIME,
        max_timestamp_ms: NO_TIME,
        ..CreateDelegationTokenResponse::default()
    };
    let is_for_another = owner != requester;
    let may_for =
        || context.authorize(AclOperation::CreateTokens, ResourceType::User, &owner.to_string());
    let error_code = if is_refused(context) {
        ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED
    } else if is_for_another && !may_for() {
        ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED
    } else if request.renewers.iter().any(|renewer| renewer.principal_type != USER) {
        ErrorCode::INVALID_PRINCIPAL_TYPE
    } else {
        ErrorCode::NONE
    };
    if error_code != ErrorCode::NONE {
        return CreateDelegationTokenResponse { error_code, ..answer }.into();
    }
    let renewers = request.renewers.iter();
    let renewers = renewers.map(|it| principal(&it.principal_type, &it.principal_name)).collect();
    let lifetime_ms = request.max_lifetime_ms;
    let command = TokenCommand::Create { owner, requester, renewers, lifetime_ms };
    let decided = api.quorum.submit(Command::ChangeToken(command));
    Reply::later(async move {
        match changed(decided).await {
            Ok(token) => CreateDelegationTokenResponse {
                issue_timestamp_ms: token.record.issue_timestamp,
                expiry_timestamp_ms: token.record.expiration_timestamp,
                max_timestamp_ms: token.record.max_timestamp,
                token_id: token.record.token_id.clone(),
                hmac: token.secret,
                ..answer
            },
            Err(error_code) => CreateDelegationTokenResponse { error_code, ..answer },
        }
    })
}

/// Asks the controller to change a token's expiry, if the client may. Returns the error code and
/// the new expiry.
fn change_end(
    api: &AdminApi,
    context: &RequestContext,
    command: TokenCommand,
) -> impl Future<Output = (ErrorCode, i64)> + use<> {
    let submit = || api.quorum.submit(Command::ChangeToken(command));
    let decided = (!is_refused(context)).then(submit);
    async move {
        let Some(decided) = decided else {
            return (ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED, NO_TIME);
        };
        match changed(decided).await {
            Ok(token) => (ErrorCode::NONE, token.record.expiration_timestamp),
            Err(code) => (code, NO_TIME),
        }
    }
}

/// Handles RenewDelegationToken by asking the controller to extend the token's expiry time.
pub(crate) fn renew(
    api: &Arc<AdminApi>,
    context: &RequestContext,
    request: RenewDelegationTokenRequest,
) -> Reply {
    let command = TokenCommand::Renew {
        secret: Bytes::copy_from_slice(&request.hmac),
        requester: context.principal.clone(),
        period_ms: request.renew_period_ms,
    };
    let end = change_end(api, context, command);
    Reply::later(async move {
        let (error_code, expiry_timestamp_ms) = end.await;
        RenewDelegationTokenResponse { error_code, expiry_timestamp_ms, ..Default::default() }
    })
}

/// Handles ExpireDelegationToken by asking the controller to change the token's expiry time.
pub(crate) fn expire(
    api: &Arc<AdminApi>,
    context: &RequestContext,
    request: ExpireDelegationTokenRequest,
) -> Reply {
    let command = TokenCommand::Expire {
        secret: Bytes::copy_from_slice(&request.hmac),
        requester: context.principal.clone(),
        period_ms: request.expiry_time_period_ms,
    };
    let end = change_end(api, context, command);
    Reply::later(async move {
        let (error_code, expiry_timestamp_ms) = end.await;
        ExpireDelegationTokenResponse { error_code, expiry_timestamp_ms, ..Default::default() }
    })
}

/// DescribeDelegationToken: returns the requested tokens that the principal may describe.
pub(crate) fn describe(
    api: &Arc<AdminApi>,
    context: &RequestContext,
    request: DescribeDelegationTokenRequest,
) -> Reply {
    let refused = |error_code| {
        DescribeDelegationTokenResponse { error_code, ..DescribeDelegationTokenResponse::default() }
            .into()
    };
    if is_refused(context) {
        return refused(ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED);
    }
    let config = api.node_context.config();
    let Some(key) = config.delegation.secret.as_ref().map(Secret::reveal).map(TokenKey::new) else {
        return refused(ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED);
    };
    let owners = request.owners.map(|owners| {
        let owners = owners.iter();
        owners
            .map(|it| principal(&it.principal_type, &it.principal_name).to_string())
            .collect::<Vec<_>>()
    });
    let own = context.principal.to_string();
    let image = api.node_context.image();
    let is_shown = |token: &&DelegationTokenRecord| {
        let belongs_to = |who: &str| {
            *token.owner == *who || token.renewers.iter().any(|renewer| **renewer == *who)
        };
        owners.as_ref().is_none_or(|asked| asked.iter().any(|owner| belongs_to(owner)))
            && (belongs_to(&own)
                || context.permits(
                    AclOperation::Describe,
                    ResourceType::DelegationToken,
                    &token.token_id,
                )
                || context.permits(AclOperation::DescribeTokens, ResourceType::User, &token.owner))
    };
    let tokens = image.delegation_tokens.values().filter(is_shown);
    DescribeDelegationTokenResponse {
        tokens: tokens.map(|token| described(token, &key, context.version)).collect(),
        ..DescribeDelegationTokenResponse::default()
    }
    .into()
}

fn described(
    token: &DelegationTokenRecord,
    key: &TokenKey,
    version: i16,
) -> DescribedDelegationToken {
    let (owner_kind, owner) = parts(&token.owner);
    let (token_requester_principal_type, token_requester_principal_name) =
        requester_in(version, parts(&token.requester));
    let renewers = token.renewers.iter().map(|renewer| {
        let (kind, name) = parts(renewer);
        DescribedDelegationTokenRenewer {
            principal_type: kind.into(),
            principal_name: name.into(),
            ..DescribedDelegationTokenRenewer::default()
        }
    });
    DescribedDelegationToken {
        principal_type: owner_kind.into(),
        principal_name: owner.into(),
        token_requester_principal_type,
        token_requester_principal_name,
        issue_timestamp: token.issue_timestamp,
        expiry_timestamp: token.expiration_timestamp,
        max_timestamp: token.max_timestamp,
        token_id: token.token_id.clone(),
        hmac: key.secret_of(&token.token_id).into(),
        renewers: renewers.collect(),
        ..DescribedDelegationToken::default()
    }
}
