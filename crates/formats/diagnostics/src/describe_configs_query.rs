//! Diagnostics queries, encoded as the names of hidden broker configs that DescribeConfigs returns
//! only on request. `query_response.rs` has the responses.

use std::fmt;

use crate::consumer_lag::UnreadQuery;

const PREFIX: &str = "keld.figures.";

/// The resource that a diagnostics query or metric series is about.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Subject {
    /// The diagnostics query or metric is about the whole node. The results of all nodes together
    /// describe the cluster.
    Cluster,
    /// The diagnostics query or metric is about the topic with this name.
    Topic(String),
    /// The diagnostics query or metric is about the consumer group with this ID.
    Group(String),
    /// The diagnostics query or metric is about the clients with this client ID or user name.
    Client(String),
}

/// A diagnostics query to a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DiagnosticsQuery {
    /// Asks for the size of each topic on the node.
    Sizes,
    /// Asks for the node's slowest requests of the last hour.
    Slow,
    /// Asks for the state of the node's object store and tiered partitions.
    Tiering,
    /// Asks for the bytes between racks and the object store requests of each topic on the node.
    Traffic,
    /// Asks for the lag of the groups that the node coordinates.
    Lag,
    /// Asks a partition leader for the first unread record after each group's committed offset, to
    /// measure consumer lag. Only brokers send this query.
    Unread(Vec<UnreadQuery>),
    /// Asks for the last 24 hours of metric history of the given node, topic, group or client.
    MetricSeries(Subject),
    /// Asks the node to sample for a short period, starting now, what client requests are waiting
    /// for. The sampling covers the whole node, one topic or one group.
    Watch {
        /// The node, topic or group for which the node samples what client requests are waiting
        /// for.
        subject: Subject,
        /// The sampling duration, in milliseconds.
        ms: u32,
    },
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => f.write_str("cluster"),
            Self::Topic(name) => write!(f, "topic.{name}"),
            Self::Group(name) => write!(f, "group.{name}"),
            Self::Client(name) => write!(f, "client.{name}"),
        }
    }
}

impl Subject {
    fn parse(text: &str) -> Option<Self> {
        if text == "cluster" {
            return Some(Self::Cluster);
        }
        // The name itself may contain dots.
        let (kind, name) = text.split_once('.')?;
        let name = name.to_owned();
        Some(match kind {
            "topic" => Self::Topic(name),
            "group" => Self::Group(name),
            "client" => Self::Client(name),
            _ => return None,
        })
    }
}

impl fmt::Display for DiagnosticsQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Sizes => write!(f, "{PREFIX}sizes"),
            Self::Tiering => write!(f, "{PREFIX}tiering"),
            Self::Traffic => write!(f, "{PREFIX}traffic"),
            Self::Slow => write!(f, "{PREFIX}slow"),
            Self::Lag => write!(f, "{PREFIX}lag"),
            Self::Unread(queries) => {
                let json = serde_json::to_string(queries).map_err(|_| fmt::Error)?;
                write!(f, "{PREFIX}unread.{json}")
            }
            Self::MetricSeries(subject) => write!(f, "{PREFIX}day.{subject}"),
            Self::Watch { subject, ms } => write!(f, "{PREFIX}watch.{ms}.{subject}"),
        }
    }
}

impl DiagnosticsQuery {
    /// Whether the config `name` encodes a query that only brokers may send.
    pub fn is_between_brokers(name: &str) -> bool {
        name.strip_prefix(PREFIX).is_some_and(|text| text.starts_with("unread."))
    }

    /// Parses a diagnostics query from the name of the hidden broker config that encodes it in a
    /// DescribeConfigs request.
    pub fn parse(name: &str) -> Option<Self> {
        let text = name.strip_prefix(PREFIX)?;
        match text {
            "sizes" => return Some(Self::Sizes),
            "tiering" => return Some(Self::Tiering),
            "traffic" => return Some(Self::Traffic),
            "slow" => return Some(Self::Slow),
            "lag" => return Some(Self::Lag),
            _ => {}
        }
        match text.split_once('.')? {
            ("day", subject) => Some(Self::MetricSeries(Subject::parse(subject)?)),
            ("unread", json) => serde_json::from_str(json).ok().map(Self::Unread),
            ("watch", rest) => {
                let (ms, subject) = rest.split_once('.')?;
                Some(Self::Watch { subject: Subject::parse(subject)?, ms: ms.parse().ok()? })
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_round_trip() {
        let name = || "a.b c/☃".to_owned();
        for question in [
            DiagnosticsQuery::Sizes,
            DiagnosticsQuery::Slow,
            DiagnosticsQuery::Tiering,
            DiagnosticsQuery::Traffic,
            DiagnosticsQuery::MetricSeries(Subject::Cluster),
            DiagnosticsQuery::MetricSeries(Subject::Group(name())),
            DiagnosticsQuery::Watch { subject: Subject::Topic(name()), ms: 1000 },
            DiagnosticsQuery::Watch { subject: Subject::Client(String::new()), ms: 0 },
        ] {
            assert_eq!(DiagnosticsQuery::parse(&question.to_string()), Some(question));
        }
        for other in
            ["keld.figures.", "keld.figures.day.all", "keld.figures.watch.x.cluster", "log.dirs"]
        {
            assert_eq!(DiagnosticsQuery::parse(other), None, "{other}");
        }
    }
}
