//! `keld.remote.origin`: the earlier topics whose remote segments a restored or undeleted topic
//! adopted (`docs/design/restore.md`).
//!
//! ```text
//! value    origin [";" origin]…          oldest first
//! origin   NAME ":" TOPIC_ID             moved here by an undelete
//!          NAME ":" TOPIC_ID ":" ranges  borrowed by a restore
//! ranges   START "-" END ["," ranges]    by partition index; END is exclusive
//! ```

use keld_types::{Offset, PartitionIndex, TopicId, TopicName, Uuid};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

/// The topic option that lists the earlier topics whose remote segments a restored or undeleted
/// topic has taken over ([`Origins`]).
pub const REMOTE_ORIGIN: &str = "keld.remote.origin";
/// The value of the topic option `keld.mirror.link` while a topic is being restored. No cluster
/// link can have this name.
pub const RESTORE_LINK: &str = "keld.restore";

/// An earlier topic whose remote segments a restored or undeleted topic has taken over without
/// copying them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Origin {
    /// The name of the deleted or lost topic whose remote segments an undeleted or restored topic
    /// reuses.
    pub topic: TopicName,
    /// The ID of the deleted or lost topic whose remote segments an undeleted or restored topic
    /// reuses.
    pub id: TopicId,
    /// For a restored topic, the offset ranges that it reuses from the original topic's remote
    /// segments, by partition index. `None` for an undeleted topic, which reuses all offsets.
    pub ranges: Option<Vec<Range<Offset>>>,
}

impl Origin {
    /// Returns the offsets of `partition` that a restored or undeleted topic reads from the
    /// original topic's remote segments. Returns `None` if the partition was added after the
    /// restore.
    pub fn range(&self, partition: PartitionIndex) -> Option<Range<Offset>> {
        match &self.ranges {
            None => Some(Offset::ZERO..Offset::new(i64::MAX)),
            Some(ranges) => ranges.get(usize::try_from(partition.get()).ok()?).cloned(),
        }
    }

    fn parse(text: &str) -> Option<Self> {
        let range = |text: &str| {
            let (start, end) = text.split_once('-')?;
            let (start, end): (i64, i64) = (start.parse().ok()?, end.parse().ok()?);
            (start <= end).then(|| Offset::new(start)..Offset::new(end))
        };
        let mut parts = text.splitn(3, ':');
        let topic = parts.next()?.parse().ok()?;
        let id = TopicId::new(parts.next()?.parse::<Uuid>().ok()?);
        let ranges = match parts.next() {
            Some(ranges) => Some(ranges.split(',').map(range).collect::<Option<_>>()?),
            None => None,
        };
        Some(Self { topic, id, ranges })
    }
}

/// The earlier topics whose remote segments a restored or undeleted topic has taken over, oldest
/// first. Its `Display` form is the value of the topic option `keld.remote.origin`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Origins(pub Vec<Origin>);

impl Origins {
    /// Parses a value of the topic option `keld.remote.origin`. Returns `None` if it is malformed.
    pub fn parse(text: &str) -> Option<Self> {
        match text.trim() {
            "" => Some(Self::default()),
            text => text.split(';').map(Origin::parse).collect::<Option<_>>().map(Self),
        }
    }

    /// Parses `keld.remote.origin` from a topic's config overrides. A malformed value counts as
    /// unset.
    pub fn of(options: Option<&BTreeMap<String, String>>) -> Self {
        let value = options.and_then(|options| options.get(REMOTE_ORIGIN));
        value.and_then(|value| Self::parse(value)).unwrap_or_default()
    }

    /// The source of the last restore that gave the topic another name. Such a topic stands beside
    /// its source instead of replacing it, also after further restores. `name` is its name now.
    pub fn separate_source(&self, name: &str) -> Option<&Origin> {
        self.0.iter().enumerate().rev().find_map(|(index, source)| {
            let restored_as = self.0.get(index + 1).map_or(name, |next| next.topic.as_str());
            (source.ranges.is_some() && source.topic.as_str() != restored_as).then_some(source)
        })
    }

    /// Appends the deleted topic (`topic` and `id`) to this list of topics whose remote segments
    /// are reused. The result is the list for the new topic that an undelete creates.
    #[must_use]
    pub fn after_undelete(mut self, topic: TopicName, id: TopicId) -> Self {
        self.0.push(Origin { topic, id, ranges: None });
        self
    }
}

impl fmt::Display for Origins {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, origin) in self.0.iter().enumerate() {
            write!(f, "{}{}:{}", if index == 0 { "" } else { ";" }, origin.topic, origin.id)?;
            for (index, range) in origin.ranges.iter().flatten().enumerate() {
                write!(f, "{}{}-{}", if index == 0 { ':' } else { ',' }, range.start, range.end)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "qJ8oL0l0RkCkKmSvbSjSZQ";

    #[test]
    fn only_the_name_at_the_restore_decides_whether_a_topic_replaces_its_source() {
        let is_separate = |text: String, name| {
            Origins::parse(&text).expect("valid").separate_source(name).is_some()
        };
        assert!(is_separate(format!("a:{ID}:0-1"), "b"));
        assert!(is_separate(format!("a:{ID}:0-1;b:{ID}"), "a"));
        assert!(is_separate(format!("a:{ID}:0-1;b:{ID}:0-1"), "b"));
        assert!(!is_separate(format!("a:{ID}:0-1;a:{ID}:0-1"), "a"));
        assert!(!is_separate(format!("a:{ID}:0-1"), "a"));
        assert!(!is_separate(format!("a:{ID}:0-1;a:{ID}"), "b"));
        assert!(!is_separate(format!("a:{ID}"), "b"));
    }

    #[test]
    fn origins_round_trip() {
        let text = format!("orders:{ID}:0-10,7-7;orders.v2:{ID}");
        let origins = Origins::parse(&text).expect("valid");
        assert_eq!(origins.to_string(), text);
        let range = |origin: usize, index| origins.0[origin].range(PartitionIndex::new(index));
        assert_eq!(range(0, 0), Some(Offset::ZERO..Offset::new(10)));
        assert_eq!(range(0, 2), None);
        assert_eq!(range(1, 2), Some(Offset::ZERO..Offset::new(i64::MAX)));
    }

    #[test]
    fn an_origin_cannot_name_a_path() {
        for text in ["../x:ID", "..:ID", "/etc:ID", "a:../b", "a", "a:ID:", "a:ID:5-4", "a:ID:0--1"]
        {
            assert_eq!(Origins::parse(&text.replace("ID", ID)), None, "{text}");
        }
    }
}
