//! Admin calls for SCRAM credentials and client quotas.

use super::{Admin, ApiResult, check};
use crate::error::{ApiError, ClientError};
use futures_util::future::BoxFuture;
use keld_security::sasl::scram::ScramHash;
use keld_types::ErrorCode;
use keld_wire::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use keld_wire::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use keld_wire::messages::describe_client_quotas_request::ComponentData;
use keld_wire::messages::describe_user_scram_credentials_request::UserName;
use keld_wire::messages::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, DescribeClientQuotasRequest,
    DescribeUserScramCredentialsRequest,
};
use std::collections::BTreeMap;
use std::num::NonZeroU32;

/// A quota entity: a name for each entity type (`user`, `client-id`, `ip`). `None` is the default
/// entity.
pub type QuotaEntity = BTreeMap<String, Option<String>>;

/// A filter on one entity type, for [`Admin::describe_client_quotas`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum QuotaMatch {
    /// Matches the quota entity, such as a user or a client ID, that has the given name.
    Name(String),
    /// Matches the default quota entity of the entity type, such as the default user.
    Default,
    /// Matches every quota entity of the entity type, such as every user.
    Any,
}

/// A change to a user's SCRAM credentials.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ScramChange {
    /// Creates or replaces the user's SCRAM credential for one mechanism.
    Set {
        /// The SCRAM mechanism's hash function.
        hash: ScramHash,
        /// The PBKDF2 iteration count.
        iterations: NonZeroU32,
        /// The password. The client salts and hashes it and never sends it in clear.
        password: String,
    },
    /// Deletes the user's SCRAM credential for the mechanism with the given hash function.
    Delete(ScramHash),
}

/// The mechanism and the iterations of each user's credentials.
type CredentialsByUser = BTreeMap<String, Vec<(i8, i32)>>;

impl Admin {
    /// Returns the client quotas of the entities (users, client IDs or IP addresses) that match the
    /// filter `wanted`. An entity is left out if it has an entity type that the filter does not
    /// name.
    pub async fn describe_client_quotas(
        &self,
        wanted: &[(&str, QuotaMatch)],
    ) -> Result<Vec<(QuotaEntity, BTreeMap<String, f64>)>, ClientError> {
        let components = wanted.iter().map(|(kind, wanted)| {
            let (match_type, name) = match wanted {
                QuotaMatch::Name(name) => (0, Some(name)),
                QuotaMatch::Default => (1, None),
                QuotaMatch::Any => (2, None),
            };
            ComponentData {
                entity_type: (*kind).into(),
                match_type,
                r#match: name.map(Into::into),
                ..ComponentData::default()
            }
        });
        let request = DescribeClientQuotasRequest {
            components: components.collect(),
            strict: true,
            ..DescribeClientQuotasRequest::default()
        };
        let response = self.client.call_any(request).await?;
        check("DescribeClientQuotas", response.error_code, response.error_message.as_ref())?;
        let entries = response.entries.into_iter().flatten().map(|entry| {
            let parts = entry.entity.into_iter();
            let parts = parts
                .map(|it| (it.entity_type.to_string(), it.entity_name.map(|it| it.to_string())));
            let values = entry.values.into_iter().map(|it| (it.key.to_string(), it.value));
            (parts.collect(), values.collect())
        });
        Ok(entries.collect())
    }

    /// Sets the quotas of an entity. A value of `None` removes that quota.
    pub async fn alter_client_quotas(
        &self,
        entity: &QuotaEntity,
        changes: &BTreeMap<String, Option<f64>>,
    ) -> Result<ApiResult<()>, ClientError> {
        let parts = entity.iter().map(|(kind, name)| EntityData {
            entity_type: kind.into(),
            entity_name: name.as_ref().map(Into::into),
            ..EntityData::default()
        });
        let changes = changes.iter().map(|(key, value)| OpData {
            key: key.into(),
            value: value.unwrap_or_default(),
            remove: value.is_none(),
            ..OpData::default()
        });
        let entry =
            EntryData { entity: parts.collect(), ops: changes.collect(), ..EntryData::default() };
        let request = AlterClientQuotasRequest {
            entries: vec![entry],
            ..AlterClientQuotasRequest::default()
        };
        let response = self.client.call_any(request).await?;
        let mut results = response.entries.iter();
        Ok(results.try_for_each(|it| ApiError::check(it.error_code, it.error_message.as_deref())))
    }

    /// Returns the SCRAM credentials of `users`, or of all users if the list is empty. Each
    /// credential is a pair of the mechanism's protocol code and the iteration count.
    pub async fn describe_scram_credentials(
        &self,
        users: &[String],
    ) -> Result<BTreeMap<String, Vec<(i8, i32)>>, ClientError> {
        self.describe_scram_credentials_boxed(users).await
    }

    fn describe_scram_credentials_boxed<'a>(
        &'a self,
        users: &'a [String],
    ) -> BoxFuture<'a, Result<CredentialsByUser, ClientError>> {
        Box::pin(async move {
            let named =
                users.iter().map(|user| UserName { name: user.into(), ..UserName::default() });
            let request = DescribeUserScramCredentialsRequest {
                users: (!users.is_empty()).then(|| named.collect()),
                ..DescribeUserScramCredentialsRequest::default()
            };
            let response = self.client.call_any(request).await?;
            let what = "DescribeUserScramCredentials";
            check(what, response.error_code, response.error_message.as_ref())?;
            let mut known = BTreeMap::new();
            for result in response.results {
                if result.error_code != ErrorCode::RESOURCE_NOT_FOUND {
                    check(what, result.error_code, result.error_message.as_ref())?;
                    let infos =
                        result.credential_infos.iter().map(|it| (it.mechanism, it.iterations));
                    known.insert(result.user.to_string(), infos.collect());
                }
            }
            Ok(known)
        })
    }

    /// Creates, replaces or deletes a user's SCRAM credentials.
    pub async fn alter_scram_credentials(
        &self,
        user: &str,
        changes: &[ScramChange],
    ) -> Result<ApiResult<()>, ClientError> {
        self.alter_scram_credentials_boxed(user, changes).await
    }

    fn alter_scram_credentials_boxed<'a>(
        &'a self,
        user: &'a str,
        changes: &'a [ScramChange],
    ) -> BoxFuture<'a, Result<ApiResult<()>, ClientError>> {
        Box::pin(async move {
            let mut request = AlterUserScramCredentialsRequest::default();
            for change in changes {
                match change {
                    ScramChange::Delete(hash) => request.deletions.push(ScramCredentialDeletion {
                        name: user.into(),
                        mechanism: hash.id(),
                        ..ScramCredentialDeletion::default()
                    }),
                    ScramChange::Set { hash, iterations, password } => {
                        let random = &self.client.env().random;
                        let salt = [random.bytes16(), random.bytes16()].concat();
                        request.upsertions.push(ScramCredentialUpsertion {
                            name: user.into(),
                            mechanism: hash.id(),
                            iterations: i32::try_from(iterations.get()).unwrap_or(i32::MAX),
                            salted_password: hash
                                .salted_password(password, &salt, *iterations)
                                .into(),
                            salt: salt.into(),
                            ..ScramCredentialUpsertion::default()
                        });
                    }
                }
            }
            let response = self.client.call_any(request).await?;
            let mut results = response.results.iter();
            Ok(results
                .try_for_each(|it| ApiError::check(it.error_code, it.error_message.as_deref())))
        })
    }
}
