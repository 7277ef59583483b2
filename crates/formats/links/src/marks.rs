//! What makes a topic a mirror: options of the topic, which stand in the metadata. Apache Kafka replays
//! them and does not know them; a topic that is no mirror has none.

use keld_types::{LeaderEpoch, TopicId, TopicName, Uuid};
use std::collections::BTreeMap;

/// The link whose source a topic mirrors; without it clients may write.
pub const MIRROR_LINK: &str = "keld.mirror.link";
/// The id that the topic has at its source.
pub const MIRROR_SOURCE_ID: &str = "keld.mirror.source.id";
/// The least leader epoch in which this cluster leads the mirror.
pub const MIRROR_EPOCH: &str = "keld.mirror.epoch";
/// All that a topic loses when it is no mirror any more.
pub const MIRROR_OPTIONS: [&str; 3] = [MIRROR_LINK, MIRROR_SOURCE_ID, MIRROR_EPOCH];

/// What a topic's options say of it as a mirror.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Marks {
    /// The link that brings its records.
    pub link: Option<String>,
    /// The id that its source had when it began.
    pub source_id: Option<TopicId>,
    /// The least epoch in which this cluster leads it: its batches are all older.
    pub epoch_min: LeaderEpoch,
}

impl Marks {
    /// Of a topic with these options of its own.
    pub fn of(options: Option<&BTreeMap<String, String>>) -> Self {
        let text = |name: &str| {
            let value = options.and_then(|options| options.get(name));
            value.map(|value| value.trim()).filter(|value| !value.is_empty())
        };
        let epoch = text(MIRROR_EPOCH).and_then(|epoch| epoch.parse().ok()).unwrap_or(0);
        Self {
            link: text(MIRROR_LINK).map(str::to_owned),
            source_id: text(MIRROR_SOURCE_ID)
                .and_then(|id| id.parse::<Uuid>().ok())
                .map(TopicId::new),
            epoch_min: LeaderEpoch::new(epoch),
        }
    }
}

/// Whether an option belongs to a link or a mirror: no setting to copy, or to remove.
pub fn is_of_links(option: &str) -> bool {
    option.starts_with("keld.link.") || option.starts_with("keld.mirror.")
}

/// Whether a topic belongs to the cluster that it is in, as Kafka's own and all that are named like them.
pub fn stays_home(topic: &TopicName) -> bool {
    topic.as_str().starts_with("__")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_say_what_a_mirror_is() {
        let options = |pairs: &[(&str, &str)]| -> BTreeMap<String, String> {
            let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
            pairs.iter().map(owned).collect()
        };
        let id = Uuid::from_parts(1, 2);
        let marks = Marks::of(Some(&options(&[
            (MIRROR_LINK, " west"),
            (MIRROR_SOURCE_ID, &id.to_string()),
            (MIRROR_EPOCH, "1000000"),
        ])));
        assert_eq!(marks.link.as_deref(), Some("west"));
        assert_eq!(marks.source_id, Some(TopicId::new(id)));
        assert_eq!(marks.epoch_min, LeaderEpoch::new(1_000_000));
        let none = Marks::of(None);
        assert_eq!(Marks::of(Some(&options(&[(MIRROR_LINK, ""), (MIRROR_EPOCH, "x")]))), none);
        assert!(MIRROR_OPTIONS.into_iter().all(is_of_links) && !is_of_links("keld.durability"));
    }
}
