//! The topic options that mark a topic as a mirror.
//!
//! They are stored in the metadata log, where Apache Kafka replays and ignores them. A topic that is
//! no mirror has none of them.

use crate::mirror_leader_epochs::MIRROR_EPOCH_MAX;
use crate::mirror_losses::MIRROR_LOSSES;
use crate::remote_segment_origins::{Origins, REMOTE_ORIGIN, RESTORE_LINK, is_origin_option};
use keld_types::{LeaderEpoch, TopicId, TopicName, Uuid};
use std::collections::BTreeMap;

/// The topic option that names the cluster link that mirrors into the topic. Clients can write to
/// the topic only while this option is unset.
pub const MIRROR_LINK: &str = "keld.mirror.link";
/// The topic option that holds the ID of a mirror's source topic.
pub const MIRROR_SOURCE_ID: &str = "keld.mirror.source.id";
/// The topic option that sets the minimum leader epoch of a mirror topic's partitions. It keeps
/// their epochs above those of the source topic.
pub const MIRROR_EPOCH: &str = "keld.mirror.epoch";
/// The topic options that mark a topic as a mirror. A failover removes them.
pub const MIRROR_OPTIONS: [&str; 3] = [MIRROR_LINK, MIRROR_SOURCE_ID, MIRROR_EPOCH];

/// The topic of the audit log. It describes its own cluster, although its name has one underscore.
pub const AUDIT_TOPIC: &str = "_keld_audit";

/// The parsed `keld.mirror.*` topic options, which mark a topic as the mirror of a cluster link.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MirrorOptions {
    /// The name of the cluster link that mirrors into the topic. `None` for a writable topic.
    pub link: Option<String>,
    /// The id that the source topic had when mirroring began.
    pub source_id: Option<TopicId>,
    /// The minimum leader epoch of the mirror topic's partitions in this cluster. All batches
    /// copied from the source cluster have lower epochs.
    pub epoch_min: LeaderEpoch,
}

impl MirrorOptions {
    /// Parses the mirror options from a topic's config overrides. Empty and malformed values count
    /// as unset.
    pub fn of(options: Option<&BTreeMap<String, String>>) -> Self {
        let text = |name: &str| mark(options?, name);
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

/// Returns the trimmed value of the `keld.mirror.*` topic option `name`, or `None` if the option is
/// absent or has its default value.
fn mark<'a>(options: &'a BTreeMap<String, String>, name: &str) -> Option<&'a str> {
    options.get(name).map(|value| value.trim()).filter(|value| sets_mark(name, value))
}

/// Whether setting `option` to `value` marks a topic as a mirror or as restored. That is so if
/// `option` is `keld.remote.origin` or a `keld.mirror.*` topic option, and `value` is not its
/// default.
pub fn sets_mark(option: &str, value: &str) -> bool {
    let value = value.trim();
    let is_default = value.is_empty() || (option == MIRROR_EPOCH && value == "0");
    let is_mark = MIRROR_OPTIONS.contains(&option) || option == MIRROR_LOSSES;
    (is_mark || is_origin_option(option)) && !is_default
}

/// Validates the changed `keld.mirror.*` options and `keld.remote.origin` of `topic`. `before` and
/// `after` are the topic's config overrides before and after the change.
///
/// Unchanged values pass, so a topic stored by a Keld version without this check can still be
/// altered.
pub fn validate_marks(
    topic: &TopicName,
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
) -> Result<(), String> {
    let is_name_character = |it: char| it.is_ascii_alphanumeric() || it == '-' || it == '_';
    let is_epoch = |epoch: i32| (0..=MIRROR_EPOCH_MAX).contains(&epoch);
    for option in MIRROR_OPTIONS.into_iter().chain([MIRROR_LOSSES, REMOTE_ORIGIN]) {
        let changed = mark(after, option).filter(|value| Some(*value) != mark(before, option));
        let Some(value) = changed else { continue };
        let reason = match option {
            _ if topic.is_internal() => format!("the internal topic {topic} cannot be a mirror"),
            REMOTE_ORIGIN if Origins::parse(value).is_some() => continue,
            REMOTE_ORIGIN => "expected NAME:TOPIC_ID[:START-END,...]".to_owned(),
            _ if mark(after, MIRROR_LINK).is_none() => {
                format!("topic {topic} is not a mirror ({MIRROR_LINK} is not set)")
            }
            MIRROR_LINK if value != RESTORE_LINK && !value.chars().all(is_name_character) => {
                "a link name has only letters, digits, - and _".to_owned()
            }
            MIRROR_SOURCE_ID if value.parse::<Uuid>().is_err() => "not a topic id".to_owned(),
            MIRROR_EPOCH if !value.parse().is_ok_and(is_epoch) => {
                format!("it must be at most {MIRROR_EPOCH_MAX}, so that leader epochs can increase")
            }
            _ => continue,
        };
        return Err(format!("Invalid value {value} for configuration {option}: {reason}"));
    }
    Ok(())
}

/// Whether a config option belongs to a cluster link, a mirror topic or a restored topic. Code that
/// copies or removes configs must leave such options alone.
pub fn is_link_option(option: &str) -> bool {
    option.starts_with("keld.link.")
        || option.starts_with("keld.mirror.")
        || is_origin_option(option)
}

/// Whether a topic is internal to its cluster, so that cluster links never mirror it. This covers
/// Kafka's internal topics, all others that start with `__`, and the reports of a standby's SQL servers.
pub fn is_cluster_internal(topic: &TopicName) -> bool {
    topic.as_str().starts_with("__") || topic.as_str() == keld_definitions::sql::STANDBY_TOPIC
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mirror_options_are_parsed_from_topic_configs() {
        let options = |pairs: &[(&str, &str)]| -> BTreeMap<String, String> {
            let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
            pairs.iter().map(owned).collect()
        };
        let id = Uuid::from_parts(1, 2);
        let marks = MirrorOptions::of(Some(&options(&[
            (MIRROR_LINK, " west"),
            (MIRROR_SOURCE_ID, &id.to_string()),
            (MIRROR_EPOCH, "1000000"),
        ])));
        assert_eq!(marks.link.as_deref(), Some("west"));
        assert_eq!(marks.source_id, Some(TopicId::new(id)));
        assert_eq!(marks.epoch_min, LeaderEpoch::new(1_000_000));
        let none = MirrorOptions::of(None);
        assert_eq!(
            MirrorOptions::of(Some(&options(&[(MIRROR_LINK, ""), (MIRROR_EPOCH, "x")]))),
            none
        );
        assert!(
            MIRROR_OPTIONS.into_iter().all(is_link_option) && !is_link_option("keld.durability")
        );
    }
}
