//! Queries the diagnostics that Keld nodes offer beyond the Kafka protocol
//! (`crates/formats/diagnostics`).

use futures_util::future::join_all;
use keld_client::{Admin, ClientError};
use keld_diagnostics::DiagnosticsQuery;
use keld_types::BrokerId;
use serde_json::Value;

use crate::failure::Failure;

/// The error for a user who may not query the diagnostics.
pub(crate) fn unauthorized() -> Failure {
    Failure::failed("broker diagnostics require the DESCRIBE_CONFIGS permission on the cluster")
        .with_hint("have a super user run `keld acl add NAME describe-configs --cluster`")
}

/// Sends the query to every broker. Apache Kafka brokers return no data.
pub async fn ask(
    admin: &Admin,
    question: &DiagnosticsQuery,
) -> Vec<(BrokerId, Result<Vec<Value>, ClientError>)> {
    let brokers: Vec<BrokerId> = admin.client().metadata().brokers.keys().copied().collect();
    let name = question.to_string();
    let asked = brokers.iter().map(|id| admin.describe_lines(*id, &name));
    let read = |lines: Vec<String>| {
        lines.iter().filter_map(|line| serde_json::from_str(line).ok()).collect()
    };
    let told = join_all(asked).await.into_iter().map(|lines| lines.map(read));
    brokers.into_iter().zip(told).collect()
}
