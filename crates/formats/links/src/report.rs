//! What a broker says of a link: lines of text that DescribeConfigs carries, as the value of an option
//! that is there for whoever asks for it by name.
//!
//! ```text
//! link       state  cluster-id  groups-ms  words
//! topic      name  words
//! partition  topic  index  source-end  own-end  behind-ms  bytes  words
//! failover   topic  ago-ms  took-ms
//! ```
//!
//! Fields have tabs between them; numbers that are not known are −1.

use std::fmt;
use std::str::FromStr;

/// The option that a link's report is the value of.
pub fn status_option(link: &str) -> String {
    format!("keld.link.{link}.status")
}

/// The link whose report an option is.
pub fn link_of_status(option: &str) -> Option<&str> {
    option.strip_prefix("keld.link.")?.strip_suffix(".status")
}

/// How a link does.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LinkState {
    /// The source answers, and what it has is followed.
    Active,
    /// Somebody paused it.
    Paused,
    /// The source has not answered yet.
    Connecting,
    /// The source does not answer, or is not to be followed.
    Failed,
}

impl fmt::Display for LinkState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Active => "active",
            Self::Paused => "paused",
            Self::Connecting => "connecting",
            Self::Failed => "failed",
        })
    }
}

impl FromStr for LinkState {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let all = [Self::Active, Self::Paused, Self::Connecting, Self::Failed];
        all.into_iter().find(|state| state.to_string() == text).ok_or(())
    }
}

/// One partition that a broker leads.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionReport {
    /// The mirror's topic.
    pub topic: String,
    /// Its number.
    pub index: i32,
    /// The end of what is committed at the source.
    pub source_end: i64,
    /// The end here.
    pub own_end: i64,
    /// Everything older than this is here; −1 while that is not known.
    pub behind_ms: i64,
    /// Bytes that came since this broker leads it.
    pub bytes: i64,
    /// What is wrong with it, or was.
    pub words: String,
}

/// One line of a report.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Report {
    /// The link, as one broker sees it.
    Link {
        /// How it does.
        state: LinkState,
        /// The source's cluster.
        cluster_id: String,
        /// How long ago this broker had all committed offsets that are its to carry.
        groups_ms: i64,
        /// What is wrong.
        words: String,
    },
    /// A topic that is not followed, or no more; from the one broker that looks after topics.
    Topic {
        /// Its name here.
        name: String,
        /// Why.
        words: String,
    },
    /// A partition.
    Partition(PartitionReport),
    /// A topic that was taken from its source while this broker led some of it.
    Failover {
        /// The topic.
        topic: String,
        /// How long ago.
        ago_ms: i64,
        /// How long before that the source was last heard of: nobody could write meanwhile.
        took_ms: i64,
    },
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plain = |text: &str| text.replace(['\t', '\n', '\r'], " ");
        match self {
            Self::Link { state, cluster_id, groups_ms, words } => {
                write!(f, "link\t{state}\t{cluster_id}\t{groups_ms}\t{}", plain(words))
            }
            Self::Topic { name, words } => write!(f, "topic\t{name}\t{}", plain(words)),
            Self::Partition(it) => write!(
                f,
                "partition\t{}\t{}\t{}\t{}\t{}\t{}\t{}",
                it.topic,
                it.index,
                it.source_end,
                it.own_end,
                it.behind_ms,
                it.bytes,
                plain(&it.words)
            ),
            Self::Failover { topic, ago_ms, took_ms } => {
                write!(f, "failover\t{topic}\t{ago_ms}\t{took_ms}")
            }
        }
    }
}

impl Report {
    /// Reads a line; `None` for one of a later version.
    pub fn parse(line: &str) -> Option<Self> {
        let mut fields = line.split('\t');
        let mut next = || fields.next();
        let text = |field: Option<&str>| field.map(str::to_owned);
        let number = |field: Option<&str>| field?.parse::<i64>().ok();
        Some(match next()? {
            "link" => Self::Link {
                state: next()?.parse().ok()?,
                cluster_id: text(next())?,
                groups_ms: number(next())?,
                words: text(next())?,
            },
            "topic" => Self::Topic { name: text(next())?, words: text(next())? },
            "partition" => Self::Partition(PartitionReport {
                topic: text(next())?,
                index: next()?.parse().ok()?,
                source_end: number(next())?,
                own_end: number(next())?,
                behind_ms: number(next())?,
                bytes: number(next())?,
                words: text(next())?,
            }),
            "failover" => Self::Failover {
                topic: text(next())?,
                ago_ms: number(next())?,
                took_ms: number(next())?,
            },
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_again() {
        let partition = PartitionReport {
            topic: "t".to_owned(),
            index: 3,
            source_end: 10,
            own_end: 8,
            behind_ms: 20,
            bytes: 5,
            words: "a\tb".to_owned(),
        };
        let link = Report::Link {
            state: LinkState::Failed,
            cluster_id: String::new(),
            groups_ms: -1,
            words: "no".to_owned(),
        };
        let failover = Report::Failover { topic: "t".to_owned(), ago_ms: 5, took_ms: 7 };
        for line in [link, failover] {
            assert_eq!(Report::parse(&line.to_string()), Some(line));
        }
        let read = Report::parse(&Report::Partition(partition.clone()).to_string());
        let words = "a b".to_owned();
        assert_eq!(read, Some(Report::Partition(PartitionReport { words, ..partition })));
        for bad in ["", "link", "link\tnew\t\t1\t", "partition\tt\tx", "group\tg"] {
            assert_eq!(Report::parse(bad), None, "{bad}");
        }
    }
}
