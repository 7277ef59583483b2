//! Asks brokers for their tiered storage status.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use keld_client::{Admin, ClientError};
use keld_diagnostics::{DiagnosticsQuery, DiagnosticsResponse, TieringStatus};
use keld_types::BrokerId;

/// Asks each of `brokers` for its status. Apache Kafka and earlier versions of Keld give `None`.
pub(crate) async fn query(
    admin: &Admin,
    brokers: &[BrokerId],
) -> BTreeMap<BrokerId, Result<Option<TieringStatus>, ClientError>> {
    let query = DiagnosticsQuery::Tiering;
    let name = query.to_string();
    let parse = |lines: Vec<String>| match DiagnosticsResponse::parse(&query, &lines) {
        Some(DiagnosticsResponse::Tiering(status)) => Some(status),
        _ => None,
    };
    let responses = join_all(brokers.iter().map(|id| admin.describe_lines(*id, &name))).await;
    brokers.iter().copied().zip(responses.into_iter().map(|lines| lines.map(parse))).collect()
}
