//! Topics and partitions.

use crate::newtype::{integer_newtype, string_newtype};
use crate::uuid::Uuid;
use std::fmt;
use std::str::FromStr;

string_newtype! {
    /// A topic's name. `new` wraps without checking (names in existing metadata are valid);
    /// `parse` checks what Kafka checks.
    TopicName
}
integer_newtype! {
    /// The number of a partition within its topic, from 0.
    PartitionIndex(i32)
}

/// A topic ID (KIP-516). A topic that is recreated under the same name gets a new one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct TopicId(Uuid);

impl TopicId {
    /// The all-zero topic ID, which means "no ID" in requests that identify a topic by name.
    pub const ZERO: Self = Self(Uuid::ZERO);
    /// The id of `__cluster_metadata`.
    pub const METADATA: Self = Self(Uuid::ONE);

    /// Wraps a UUID as a topic ID.
    pub const fn new(uuid: Uuid) -> Self {
        Self(uuid)
    }

    /// The plain UUID.
    pub const fn uuid(self) -> Uuid {
        self.0
    }

    /// Returns the ID for the new topic that is created when this topic is undeleted. Its first
    /// half is derived from this ID, and its second half comes from `random`.
    #[must_use]
    pub const fn continuation(self, random: Uuid) -> Self {
        let folded = self.0.most_significant().rotate_left(29) ^ self.0.least_significant();
        // Without the top bit, the text form cannot start with a dash.
        Self(Uuid::from_parts(folded & (u64::MAX >> 1), random.least_significant()))
    }

    /// Returns the ID that this topic gets when it is renamed. It depends on this ID alone, so a
    /// broker recognizes its replicas without any record of the rename.
    #[must_use]
    pub const fn after_rename(self) -> Self {
        self.continuation(Uuid::from_parts(0, self.0.least_significant().wrapping_add(1)))
    }

    /// Whether this is the ID of a topic that was created by undeleting or renaming the topic
    /// `earlier`.
    pub fn continues(self, earlier: Self) -> bool {
        earlier.continuation(self.0) == self
    }
}

impl fmt::Display for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The reason why a topic name is invalid, worded as in Kafka.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidTopicName(String);

impl fmt::Display for InvalidTopicName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for InvalidTopicName {}

impl TopicName {
    /// The maximum length of a topic name. It is 249 so that the directory name
    /// `name-partition.<uuid>-delete` fits the file name limit.
    pub const LENGTH_MAX: usize = 249;

    /// A name that tools describe to learn whether ACLs hide topics from their user. Only a wildcard
    /// ACL covers it, and a Keld broker also denies it if any existing topic is denied.
    pub const ACCESS_PROBE: &str = "0-keld-checks-access-to-all-topics";

    /// Whether this is one of the internal topics `__consumer_offsets`, `__transaction_state` and
    /// `__share_group_state`.
    pub fn is_internal(&self) -> bool {
        matches!(
            self.as_str(),
            "__consumer_offsets" | "__transaction_state" | "__share_group_state"
        )
    }

    /// Whether two topic names collide because they differ only in `.` and `_`, which metric names
    /// cannot tell apart.
    pub fn collides_with(&self, other: &Self) -> bool {
        self.as_str().replace('.', "_") == other.as_str().replace('.', "_")
    }
}

impl FromStr for TopicName {
    type Err = InvalidTopicName;

    /// Parses a topic name, with the same checks and error messages as Kafka's `Topic.validate`.
    fn from_str(name: &str) -> Result<Self, InvalidTopicName> {
        let refuse = |why: &str| Err(InvalidTopicName(format!("Topic name is invalid: {why}")));
        if name.is_empty() {
            return refuse("the empty string is not allowed");
        }
        if name == "." {
            return refuse("'.' is not allowed");
        }
        if name == ".." {
            return refuse("'..' is not allowed");
        }
        if name.len() > Self::LENGTH_MAX {
            return refuse(&format!(
                "the length of '{name}' is longer than the max allowed length {}",
                Self::LENGTH_MAX
            ));
        }
        if !name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-')) {
            return refuse(&format!(
                "'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
            ));
        }
        Ok(Self::new(name))
    }
}

/// A partition by topic name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TopicPartition {
    /// The topic's name.
    pub topic: TopicName,
    /// The partition's number.
    pub partition: PartitionIndex,
}

impl TopicPartition {
    /// Pairs a topic and a partition.
    pub fn new(topic: TopicName, partition: PartitionIndex) -> Self {
        Self { topic, partition }
    }
}

impl fmt::Display for TopicPartition {
    /// Formats as `topic-N`, which is also the name of the partition's directory.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// A partition by topic id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TopicIdPartition {
    /// The topic's id.
    pub topic_id: TopicId,
    /// The partition's number.
    pub partition: PartitionIndex,
}

impl fmt::Display for TopicIdPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.topic_id, self.partition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_name_validation_matches_kafka() {
        for good in ["a", "A.b_c-9", &"x".repeat(249)] {
            assert!(good.parse::<TopicName>().is_ok(), "{good}");
        }
        for bad in ["", ".", "..", "a b", "a/b", "é", &"x".repeat(250)] {
            assert!(bad.parse::<TopicName>().is_err(), "{bad}");
        }
    }

    #[test]
    fn names_that_differ_in_dot_and_underscore_collide() {
        let name = TopicName::new;
        assert!(name("a.b_c").collides_with(&name("a_b.c")));
        assert!(!name("a.b").collides_with(&name("a-b")));
    }
}
