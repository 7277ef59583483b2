//! Decides whether a writable topic may fail back, that is, become a mirror of the topic with the
//! same name in a cluster link's source cluster.
//!
//! A failback truncates the local log by leader epoch. That is correct only if the two logs share
//! their history. Epochs alone cannot show this, because unrelated topics start in the same epochs.
//! So each partition leader compares records with the source first. The broker returns one line per
//! partition when DescribeConfigs asks for [`history_option`] alone:
//!
//! ```text
//! index  verdict  reason
//! ```

use crate::broker_status_report::field;
use std::collections::BTreeMap;

/// Builds the pseudo config name with which a DescribeConfigs request asks a broker for a failback
/// check. The broker then compares its partitions of `topic` with the source cluster of the cluster
/// link `link`.
pub fn history_option(link: &str, topic: &str) -> String {
    format!("keld.link.{link}.history.{topic}")
}

/// The result of comparing a local partition's log with the partition of the same name in a cluster
/// link's source cluster, before a failback.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum History {
    /// The local and the source partition have the same record at the same offset and leader epoch.
    Shared,
    /// Failback is allowed although the local partition and its source have no record that can be
    /// compared. Either the local log is empty, or one of the two partitions was a mirror before.
    Compatible,
    /// The local and the source partition have no record that can be compared, and neither was ever
    /// a mirror.
    Disjoint,
    /// The local partition cannot mirror the source partition. Holds the reason.
    Conflict(String),
    /// The local partition could not be compared with the source partition. Holds the reason.
    Unknown(String),
}

impl History {
    /// Encodes the result of comparing partition `index` with its source as one line of a broker's
    /// response.
    pub fn line(&self, index: i32) -> String {
        let (verdict, reason) = match self {
            Self::Shared => ("shared", ""),
            Self::Compatible => ("compatible", ""),
            Self::Disjoint => ("disjoint", ""),
            Self::Conflict(reason) => ("conflict", reason.as_str()),
            Self::Unknown(reason) => ("unknown", reason.as_str()),
        };
        format!("{index}\t{verdict}\t{}", field(reason))
    }

    /// Parses a [`line`](Self::line) into the partition index and the result of comparing that
    /// partition with its source.
    pub fn parse(line: &str) -> Option<(i32, Self)> {
        let mut fields = line.split('\t');
        let index = fields.next()?.parse().ok()?;
        let verdict = match (fields.next()?, fields.next()?) {
            ("shared", _) => Self::Shared,
            ("compatible", _) => Self::Compatible,
            ("disjoint", _) => Self::Disjoint,
            ("conflict", reason) => Self::Conflict(reason.to_owned()),
            (_, reason) => Self::Unknown(reason.to_owned()),
        };
        Some((index, verdict))
    }

    /// Combines the failback check's per-partition results, `verdicts`, into one result for a topic
    /// with `partitions` partitions. Results take precedence in this order: `Conflict`, `Unknown`,
    /// `Shared`, `Disjoint`, `Compatible`.
    pub fn of_topic(partitions: i32, verdicts: &BTreeMap<i32, Self>) -> Self {
        let unreported = Self::Unknown("its leader in this cluster does not respond".to_owned());
        let rank = |verdict: &Self| match verdict {
            Self::Conflict(_) => 0,
            Self::Unknown(_) => 1,
            Self::Shared => 2,
            Self::Disjoint => 3,
            Self::Compatible => 4,
        };
        let all = (0..partitions).map(|index| (index, verdicts.get(&index).unwrap_or(&unreported)));
        match all.min_by_key(|(_, verdict)| rank(verdict)) {
            Some((index, Self::Conflict(why))) => {
                Self::Conflict(format!("partition {index}: {why}"))
            }
            Some((index, Self::Unknown(why))) => Self::Unknown(format!("partition {index}: {why}")),
            Some((_, verdict)) => verdict.clone(),
            None => Self::Compatible,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_conflict_outweighs_shared_records_and_a_missing_verdict_is_unknown() {
        let topic = |partitions, verdicts: &[History]| {
            let lines = (0..).zip(verdicts).map(|(index, verdict)| verdict.line(index));
            History::of_topic(partitions, &lines.filter_map(|line| History::parse(&line)).collect())
        };
        let conflict = History::Conflict("differs".to_owned());
        assert_eq!(
            topic(3, &[History::Shared, conflict]),
            History::Conflict("partition 1: differs".to_owned())
        );
        assert_eq!(topic(2, &[History::Disjoint, History::Shared]), History::Shared);
        assert_eq!(topic(2, &[History::Compatible, History::Disjoint]), History::Disjoint);
        assert!(matches!(topic(2, &[History::Shared]), History::Unknown(_)));
    }
}
