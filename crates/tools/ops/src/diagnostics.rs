//! Queries the diagnostics that Keld nodes offer beyond the Kafka protocol
//! (`crates/formats/diagnostics`).

use futures_util::future::join_all;
use keld_client::{Admin, ClientError};
use keld_diagnostics::{DiagnosticsQuery, DiagnosticsResponse};
use keld_types::BrokerId;

use crate::command_error::Failure;

/// Creates the error for a user who is not authorized to query the brokers' diagnostics.
pub(crate) fn unauthorized() -> Failure {
    Failure::failed("broker diagnostics require the DESCRIBE_CONFIGS permission on the cluster")
        .with_hint("have a super user run `keld acl add NAME describe-configs --cluster`")
}

/// Sends a Keld diagnostics query to every broker. Apache Kafka brokers do not support it, so their
/// response is `None` or empty.
pub(crate) async fn query_brokers(
    admin: &Admin,
    query: &DiagnosticsQuery,
) -> Vec<(BrokerId, Result<Option<DiagnosticsResponse>, ClientError>)> {
    let brokers: Vec<BrokerId> = admin.client().metadata().brokers.keys().copied().collect();
    let name = query.to_string();
    let requests = brokers.iter().map(|id| admin.describe_lines(*id, &name));
    let parse = |lines: Vec<String>| DiagnosticsResponse::parse(query, &lines);
    let responses = join_all(requests).await.into_iter().map(|lines| lines.map(parse));
    brokers.into_iter().zip(responses).collect()
}
