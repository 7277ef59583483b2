//! The slowest requests of the last hour, merged from all brokers.

use keld_client::Admin;
use keld_diagnostics::{DiagnosticsQuery, Subject};
use keld_types::ErrorCode;
use serde_json::{Value, json};

use crate::diagnostics;
use crate::failure::Failure;

/// Returns the requests as JSON objects, slowest first.
pub async fn slowest(admin: &Admin) -> Result<Vec<Value>, Failure> {
    let mut requests = Vec::new();
    for (broker, lines) in diagnostics::ask(admin, &DiagnosticsQuery::Slow).await {
        match lines {
            Ok(lines) => requests.extend(lines.into_iter().map(|mut line| {
                line["broker"] = json!(broker.get());
                line
            })),
            Err(error) if error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => {
                return Err(Failure::failed("this login has no right to see what brokers do")
                    .with_hint(
                        "let a super user give it: `keld acl add NAME describe-configs --cluster`",
                    ));
            }
            // `keld cluster health` reports unreachable nodes.
            Err(_) => {}
        }
    }
    let took = |request: &Value| request["took_ms"].as_f64().unwrap_or_default();
    requests.sort_by(|one, other| took(other).total_cmp(&took(one)));
    Ok(requests)
}

/// Whether a request concerns the given topic, client or user.
pub fn is_about(request: &Value, subject: &Subject) -> bool {
    match subject {
        Subject::Cluster => true,
        Subject::Topic(name) => {
            request["topics"].as_array().into_iter().flatten().any(|topic| topic == name.as_str())
        }
        Subject::Client(name) => {
            request["client"] == name.as_str() || request["user"] == name.as_str()
        }
        Subject::Group(_) => false,
    }
}

/// Formats a request's latency breakdown, longest phase first.
pub fn spent(request: &Value) -> String {
    let parts = request["spent_ms"].as_object().into_iter().flatten();
    let mut parts: Vec<(&str, f64)> =
        parts.map(|(name, ms)| (name.as_str(), ms.as_f64().unwrap_or_default())).collect();
    parts.sort_by(|one, other| other.1.total_cmp(&one.1));
    let parts = parts.into_iter().filter(|(_, ms)| *ms >= 0.1);
    parts.map(|(name, ms)| format!("{name} {ms:.1} ms")).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_part_is_told_first() {
        let request = json!({
            "topics": ["orders"], "client": "loader", "user": "anna",
            "spent_ms": { "handled": 0.02, "disk": 3.25, "replicas": 790.0 },
        });
        assert_eq!(spent(&request), "replicas 790.0 ms, disk 3.2 ms");
        let name = |name: &str| name.to_owned();
        assert!(is_about(&request, &Subject::Topic(name("orders"))));
        assert!(is_about(&request, &Subject::Client(name("anna"))));
        assert!(!is_about(&request, &Subject::Client(name("orders"))));
    }
}
