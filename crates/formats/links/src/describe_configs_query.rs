//! The link queries that a broker serves through DescribeConfigs, and their responses.
//!
//! A query is the name of a hidden broker config, and each line of the response is the value of one
//! config entry. A broker that cannot answer, such as an Apache Kafka broker, sends no lines.

use crate::broker_status_report::{Report, status_option};
use crate::failback_check::{History, history_option};
use crate::log_checksums::{Digest, DigestQuery};
use keld_types::TopicName;
use std::collections::BTreeMap;
use std::fmt;

/// A query to one broker about cluster links or mirrored logs. The query is sent as a pseudo config
/// name in a DescribeConfigs request, and `Display` produces that name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LinkQuery {
    /// Asks for the broker's status report on a cluster link.
    Status {
        /// The link name.
        link: String,
    },
    /// Asks the broker to compare the partitions of a topic that it leads with the same partitions
    /// in the cluster link's source cluster.
    History {
        /// The link name.
        link: String,
        /// The topic in this cluster to compare with the source cluster's topic.
        topic: TopicName,
    },
    /// Asks for the log checksums of the broker's replica of a partition.
    Digest(DigestQuery),
}

/// One broker's response to a [`LinkQuery`]. Each variant answers the query variant of the same
/// name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LinkResponse {
    /// The entries of the broker's status report on a cluster link.
    Status(Vec<Report>),
    /// The result of comparing each local partition with its source partition, by partition index.
    History(BTreeMap<i32, History>),
    /// The log checksums from the query's first offset up to [`Digest::next`].
    Digest(Digest),
}

impl LinkQuery {
    /// Parses a cluster link query from the pseudo config name that carries it in a DescribeConfigs
    /// request. Returns `None` for any other name.
    pub fn parse(name: &str) -> Option<Self> {
        let Some(rest) = name.strip_prefix("keld.link.") else {
            return DigestQuery::parse(name).map(Self::Digest);
        };
        // A link name has no dots, but a topic name may.
        let (link, rest) = rest.split_once('.')?;
        let link = link.to_owned();
        match rest.strip_prefix("history.") {
            Some(topic) => Some(Self::History { link, topic: TopicName::new(topic) }),
            None => (rest == "status").then_some(Self::Status { link }),
        }
    }
}

impl fmt::Display for LinkQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Status { link } => f.write_str(&status_option(link)),
            Self::History { link, topic } => f.write_str(&history_option(link, topic.as_str())),
            Self::Digest(query) => query.fmt(f),
        }
    }
}

impl LinkResponse {
    /// Encodes the response as text lines, each of which is sent as the value of one
    /// DescribeConfigs entry.
    pub fn lines(&self) -> Vec<String> {
        match self {
            Self::Status(report) => report.iter().map(Report::to_string).collect(),
            Self::History(verdicts) => {
                verdicts.iter().map(|(index, verdict)| verdict.line(*index)).collect()
            }
            Self::Digest(digest) => digest.lines(),
        }
    }

    /// Decodes a broker's response `lines` to the cluster link query `query`, skipping unknown
    /// lines. Returns `None` if the query asked for log checksums and they are missing or
    /// malformed.
    pub fn parse(query: &LinkQuery, lines: &[String]) -> Option<Self> {
        let each = lines.iter().map(String::as_str);
        match query {
            LinkQuery::Status { .. } => {
                Some(Self::Status(each.filter_map(Report::parse).collect()))
            }
            LinkQuery::History { .. } => {
                Some(Self::History(each.filter_map(History::parse).collect()))
            }
            LinkQuery::Digest(query) => {
                let mut digest = Digest::new(query.from, query.each);
                digest.take(lines).then_some(Self::Digest(digest))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_query_and_response_formats_are_stable() {
        let released: [(&str, &[&str]); 3] = [
            (
                "keld.link.west.status",
                &[
                    "link\tactive\tcluster-1\t40\t\t-1",
                    "mirror\torders\t2",
                    "topic\tlogs\twhy\tfailed",
                    "group\tbilling\twhy\tlogs,orders",
                    "partition\torders\t0\t10\t8\t20\t512\t\t3\t-1",
                    "failover\tpayments\t5000\t70",
                ],
            ),
            ("keld.link.west.history.a.history.status", &["0\tshared\t", "1\tconflict\twhy"]),
            (
                "keld.log.digest.3.5.90.16.a.b",
                &["stretch\t0\t11\t00000000deadbeef", "next\t16", "damage\t16\twhy"],
            ),
        ];
        for (name, expected) in released {
            let query = LinkQuery::parse(name).expect("a query");
            assert_eq!(query.to_string(), name);
            let lines: Vec<String> = expected.iter().map(|line| (*line).to_owned()).collect();
            let response = LinkResponse::parse(&query, &lines).expect("a response");
            assert_eq!(response.lines(), expected);
        }
    }

    #[test]
    fn a_link_option_is_not_a_query() {
        for name in ["keld.link.west.bootstrap.servers", "keld.link.status", "log.dirs"] {
            assert_eq!(LinkQuery::parse(name), None, "{name}");
        }
    }
}
