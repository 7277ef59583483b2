//! Names the tables in a catalog, so that two topics share one only if the user says so.
//!
//! The table property `keld.PIPE.topic` has the topic that a pipe writes to the table.

use keld_tables::Table;
use ring::digest::{SHA256, digest};

const PLACEHOLDER: &str = "{topic}";

/// The end of the name of the table property that has a pipe's topic.
pub(super) const TOPIC_PROPERTY: &str = "topic";

/// The setting `sink.catalog.table`.
pub(super) struct TableNames(pub(super) String);

/// The topics that any pipe writes to `table`.
pub(super) fn topics_of(table: &Table) -> impl Iterator<Item = &str> {
    let is_topic = |name: &str| name.rsplit('.').next() == Some(TOPIC_PROPERTY);
    table.properties("keld.").filter(move |(name, _)| is_topic(name)).map(|(_, topic)| topic)
}

impl TableNames {
    /// Whether all topics have the same name.
    pub(super) fn is_fixed(&self) -> bool {
        !self.0.contains(PLACEHOLDER)
    }

    pub(super) fn usual(&self, topic: &str) -> String {
        self.0.replace(PLACEHOLDER, &topic.replace(['.', '-'], "_"))
    }

    /// The name for a topic whose usual one is taken.
    pub(super) fn distinct(&self, topic: &str) -> String {
        let hash = digest(&SHA256, topic.as_bytes());
        let hash = u32::from_be_bytes(hash.as_ref().first_chunk().copied().unwrap_or_default());
        format!("{}_{hash:08x}", self.usual(topic))
    }

    /// Another topic that has got `table` because its name differs from `topic` only in punctuation,
    /// or in case, which some catalogs ignore.
    pub(super) fn namesake<'a>(&self, table: &'a Table, topic: &str) -> Option<&'a str> {
        if self.is_fixed() || topics_of(table).any(|known| known == topic) {
            return None;
        }
        topics_of(table).find(|other| self.usual(other).eq_ignore_ascii_case(&self.usual(topic)))
    }
}
