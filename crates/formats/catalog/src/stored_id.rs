//! IDs of topics, catalogs and broker processes, in the form in which the restore catalog stores
//! them.

use keld_types::{TopicId, TopicIdPartition, Uuid};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The id of a topic, a catalog or a broker process, stored in Kafka's base64 form. It is safe to use
/// in an object key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Id(pub Uuid);

/// A topic id and a partition index.
pub type PartitionKey = (Id, i32);

impl Id {
    /// Converts a partition to the pair of topic ID and index that identifies it in the restore
    /// catalog.
    pub fn of_partition(id: TopicIdPartition) -> PartitionKey {
        (id.topic_id.into(), id.partition.get())
    }

    /// This id as a topic id.
    pub fn topic_id(self) -> TopicId {
        TopicId::new(self.0)
    }
}

impl From<TopicId> for Id {
    fn from(id: TopicId) -> Self {
        Self(id.uuid())
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for Id {
    type Err = <Uuid as FromStr>::Err;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(Self)
    }
}

impl TryFrom<String> for Id {
    type Error = <Uuid as FromStr>::Err;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<Id> for String {
    fn from(id: Id) -> Self {
        id.to_string()
    }
}
