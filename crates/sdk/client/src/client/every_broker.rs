//! Sends one request to every broker, while brokers stop and fail.

use super::{Client, Topics};
use crate::error::ClientError;
use futures_util::future::{BoxFuture, join_all};
use keld_types::{BrokerId, ErrorCode};
use keld_wire::Rpc;
use keld_wire::messages::DescribeClusterRequest;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

impl Client {
    /// Sends `request` to every live broker at once, and retries until `api_timeout`. `check`
    /// returns the error in a broker's response.
    ///
    /// After a failure, the brokers that are still live are all asked again, because they take over
    /// the groups and transactions of one that has left. The result lacks a live broker only if the
    /// [`OutagePolicy`](crate::OutagePolicy) allows partial results.
    pub async fn call_every_broker<R: Rpc + Clone>(
        &self,
        request: R,
        version_max: i16,
        check: fn(BrokerId, &R::Response) -> Result<(), ClientError>,
    ) -> Result<BTreeMap<BrokerId, R::Response>, ClientError> {
        let timeout = self.config().request_timeout;
        let is_retry = AtomicBool::new(false);
        let round = || async {
            let brokers = self.brokers_to_ask(is_retry.swap(true, Ordering::Relaxed)).await?;
            let mut calls = Vec::new();
            for broker in &brokers {
                calls.push(self.call_broker(*broker, request.clone(), version_max, timeout));
            }

            let mut responses = BTreeMap::new();
            for (broker, response) in brokers.into_iter().zip(join_all(calls).await) {
                let response = response?;
                check(broker, &response)?;
                responses.insert(broker, response);
            }
            Ok(responses)
        };
        self.retrying(R::NAME, round).await
    }

    fn brokers_to_ask(&self, is_retry: bool) -> BoxFuture<'_, Result<Vec<BrokerId>, ClientError>> {
        Box::pin(async move {
            self.refresh(Topics::None, false).await?;
            let mut brokers: Vec<BrokerId> = self.metadata().brokers.keys().copied().collect();

            // Metadata responses list a fenced broker for a few more seconds.
            if is_retry {
                let fenced = self.fenced_brokers().await;
                let is_omitted = |id| {
                    self.abandoned_broker(id).is_some()
                        && self.outage_policy().is_some_and(|policy| policy.omit(id))
                };
                brokers.retain(|id| !fenced.contains(id) && !is_omitted(*id));
                if brokers.is_empty() {
                    ClientError::check(
                        || "asking every broker".to_owned(),
                        ErrorCode::NETWORK_EXCEPTION,
                        Some("no broker is available"),
                    )?;
                }
            }
            Ok(brokers)
        })
    }

    /// The brokers that are known to be fenced. Apache Kafka before 4.0 does not list them.
    pub fn fenced_brokers(&self) -> BoxFuture<'_, Vec<BrokerId>> {
        Box::pin(async move {
            let request = DescribeClusterRequest {
                include_fenced_brokers: true,
                ..DescribeClusterRequest::default()
            };
            let brokers = self.call_any(request).await.unwrap_or_default().brokers;
            let fenced = brokers.iter().filter(|broker| broker.is_fenced);
            fenced.map(|broker| BrokerId::new(broker.broker_id)).collect()
        })
    }
}
