//! Discovery of group and transaction coordinators. A result is cached until the coordinator moves.

use super::Client;
use crate::error::ClientError;
use futures_util::future::BoxFuture;
use keld_types::{BrokerId, ErrorCode, GroupId, TransactionalId};
use keld_wire::messages::FindCoordinatorRequest;
use keld_wire::{ApiKey, Rpc, Str, VersionRange};
use std::fmt;
use std::time::Duration;

/// The last version of FindCoordinator that looks up a single group or transactional ID per
/// request.
const ONE_KEY_VERSION: i16 = 3;

/// A coordinator lookup key: a group ID or a transactional ID.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum CoordinatorKey {
    Group(GroupId),
    Transactions(TransactionalId),
}

impl CoordinatorKey {
    fn key(&self) -> Str {
        match self {
            Self::Group(group) => Str::from(group.as_str()),
            Self::Transactions(id) => Str::from(id.as_str()),
        }
    }

    /// The `key_type` of a FindCoordinator request.
    const fn key_type(&self) -> i8 {
        match self {
            Self::Group(_) => 0,
            Self::Transactions(_) => 1,
        }
    }
}

impl fmt::Display for CoordinatorKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Group(group) => write!(f, "group {group}"),
            Self::Transactions(id) => write!(f, "transactional id {id}"),
        }
    }
}

impl From<&GroupId> for CoordinatorKey {
    fn from(group: &GroupId) -> Self {
        Self::Group(group.clone())
    }
}

impl From<&TransactionalId> for CoordinatorKey {
    fn from(id: &TransactionalId) -> Self {
        Self::Transactions(id.clone())
    }
}

impl Client {
    /// Returns the coordinator of a group or transactional ID, from the cache or else with a
    /// FindCoordinator request.
    pub(crate) async fn coordinator(
        &self,
        of: impl Into<CoordinatorKey>,
    ) -> Result<BrokerId, ClientError> {
        let of = of.into();
        if let Some(broker) = self.state().coordinators.get(&of) {
            return Ok(*broker);
        }
        match self.find_coordinator(of).await {
            Ok(broker) => Ok(broker),
            Err(error) => Err(self.wait_for_coordinator(error).await),
        }
    }

    fn find_coordinator(&self, of: CoordinatorKey) -> BoxFuture<'_, Result<BrokerId, ClientError>> {
        Box::pin(async move {
            let (address, connection) = self.any().await?;
            let what = || format!("finding the coordinator of {of}");
            let takes_several =
                connection.versions(ApiKey::FindCoordinator).contains(ONE_KEY_VERSION + 1);
            let node = if takes_several {
                let request = FindCoordinatorRequest {
                    key_type: of.key_type(),
                    coordinator_keys: vec![of.key()],
                    ..FindCoordinatorRequest::default()
                };
                let response = self.call_on(&address, &connection, request, i16::MAX).await?;
                let found = response.coordinators.into_iter().next().unwrap_or_default();
                ClientError::check(what, found.error_code, found.error_message.as_deref())?;
                found.node_id
            } else {
                let request = FindCoordinatorRequest {
                    key: of.key(),
                    key_type: of.key_type(),
                    ..FindCoordinatorRequest::default()
                };
                let response =
                    self.call_on(&address, &connection, request, ONE_KEY_VERSION).await?;
                ClientError::check(what, response.error_code, response.error_message.as_deref())?;
                response.node_id
            };
            let broker = BrokerId::new(node);
            self.state().coordinators.insert(of, broker);
            Ok(broker)
        })
    }

    /// The versions of `api` that both the client and the coordinator support. A failure evicts
    /// the cached coordinator.
    pub(crate) async fn coordinator_versions(
        &self,
        of: impl Into<CoordinatorKey>,
        api: ApiKey,
    ) -> Result<VersionRange, ClientError> {
        let of = of.into();
        let broker = self.coordinator(of.clone()).await?;
        let connected = self.broker(broker).await;
        if connected.is_err() {
            self.state().coordinators.remove(&of);
        }
        Ok(connected?.1.versions(api))
    }

    /// Sends a request to the coordinator without retries. A failure evicts the cached coordinator.
    pub(crate) async fn call_coordinator<R: Rpc>(
        &self,
        of: impl Into<CoordinatorKey>,
        request: R,
        version_max: i16,
        timeout: Duration,
    ) -> Result<R::Response, ClientError> {
        let of = of.into();
        let broker = self.coordinator(of.clone()).await?;
        let answer = self.call_broker(broker, request, version_max, timeout).await;
        if answer.is_err() {
            self.state().coordinators.remove(&of);
        }
        answer
    }

    /// Evicts the cached coordinator if `code` says that it has moved or is unavailable.
    pub(crate) fn check_coordinator(&self, of: impl Into<CoordinatorKey>, code: ErrorCode) {
        if matches!(code, ErrorCode::NOT_COORDINATOR | ErrorCode::COORDINATOR_NOT_AVAILABLE) {
            self.state().coordinators.remove(&of.into());
        }
    }
}
