//! The slowest requests of the last hour, merged from all brokers.

use keld_client::Admin;
use keld_diagnostics::{DiagnosticsQuery, Subject};
use keld_types::ErrorCode;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::diagnostics;
use crate::failure::Failure;

/// A slow request, as its broker reports it.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SlowRequest {
    /// When the broker handled the request, in epoch milliseconds.
    pub at_ms: i64,
    /// The API name, such as `Produce`.
    pub api: String,
    /// The client ID.
    pub client: String,
    /// The authenticated user.
    pub user: String,
    /// The client's address.
    pub host: String,
    /// The topics that the request names.
    pub topics: Vec<String>,
    /// The request's total latency in milliseconds.
    pub took_ms: f64,
    /// The milliseconds spent in each phase, in the order of the phases.
    spent_ms: Map<String, Value>,
    /// The ID of the broker that handled the request.
    pub broker: i32,
}

/// Returns the requests of all brokers, slowest first.
pub async fn slowest(admin: &Admin) -> Result<Vec<SlowRequest>, Failure> {
    admin.client().refresh_topics([], false).await?;
    let mut requests = Vec::new();
    for (broker, lines) in diagnostics::ask(admin, &DiagnosticsQuery::Slow).await {
        match lines {
            Ok(lines) => {
                let parsed = lines.iter().filter_map(|line| SlowRequest::deserialize(line).ok());
                requests.extend(parsed.map(|it| SlowRequest { broker: broker.get(), ..it }));
            }
            Err(error) if error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => {
                return Err(diagnostics::unauthorized());
            }
            // `keld cluster health` reports unreachable nodes.
            Err(_) => {}
        }
    }
    requests.sort_by(|one, other| other.took_ms.total_cmp(&one.took_ms));
    Ok(requests)
}

impl SlowRequest {
    /// Whether the request concerns the given topic, client or user.
    pub(crate) fn is_about(&self, subject: &Subject) -> bool {
        match subject {
            Subject::Cluster => true,
            Subject::Topic(name) => self.topics.contains(name),
            Subject::Client(name) => self.client == *name || self.user == *name,
            Subject::Group(_) => false,
        }
    }

    /// Formats the latency breakdown, longest phase first.
    pub fn breakdown(&self) -> String {
        let phases = self.spent_ms.iter();
        let mut phases: Vec<(&str, f64)> =
            phases.map(|(name, ms)| (name.as_str(), ms.as_f64().unwrap_or_default())).collect();
        phases.sort_by(|one, other| other.1.total_cmp(&one.1));
        let phases = phases.into_iter().filter(|(_, ms)| *ms >= 0.1);
        phases.map(|(name, ms)| format!("{name} {ms:.1} ms")).collect::<Vec<_>>().join(", ")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_brokers_line_keeps_its_fields_and_lists_the_longest_phase_first() {
        let line = json!({
            "at_ms": 7, "api": "Produce", "client": "loader", "user": "anna", "host": "::1",
            "topics": ["orders"], "took_ms": 793.0,
            "spent_ms": { "handled": 0.02, "disk": 3.25, "replicas": 790.0 }, "broker": 0,
        });
        let request = SlowRequest::deserialize(&line).expect("valid");
        assert_eq!(json!(request).to_string(), line.to_string());
        assert_eq!(request.breakdown(), "replicas 790.0 ms, disk 3.2 ms");
        let name = |name: &str| name.to_owned();
        assert!(request.is_about(&Subject::Topic(name("orders"))));
        assert!(request.is_about(&Subject::Client(name("anna"))));
        assert!(!request.is_about(&Subject::Client(name("orders"))));
    }
}
