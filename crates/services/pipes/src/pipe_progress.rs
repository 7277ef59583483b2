//! Identifies the target and the input logs for which a pipe's positions are valid
//! (`docs/design/retention-holds.md#positions`). Like the positions, it outlives the pipe.

use serde::{Deserialize, Serialize};

use crate::chosen_settings::Settings;
use crate::input_gap::InputStarts;

/// The settings that name a target.
const TARGET_NAMES: [&str; 8] = [
    "to",
    "sink.folder",
    "sink.location",
    "sink.catalog.namespace",
    "sink.catalog.table",
    "sink.database",
    "sink.table",
    "sink.index",
];

/// The settings that say how to reach it. A server can move, so a replaced pipe may change them.
const TARGET_ADDRESSES: [&str; 5] =
    ["sink.url", "sink.host", "sink.port", "sink.catalog.uri", "sink.catalog.warehouse"];

/// The value of the record `progress/NAME`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PipeProgress {
    /// Grows with each change that the nodes apply by restarting the pipe.
    pub revision: u64,
    /// Grows when the positions that a destination stores must no longer count.
    pub generation: u32,
    /// The truncations of the inputs in this generation, oldest first.
    pub truncations: Vec<Truncation>,
    /// The offsets below which the user has accepted that records are missing.
    pub accepted: InputStarts,
    /// The old and the new name of each input whose rename the pipe has followed, oldest first.
    pub renames: Vec<(String, String)>,
    /// The rename for which the pipe is paused.
    pub pending_rename: Option<PendingRename>,
    /// Absent until a node first runs the pipe.
    pub(crate) target: Option<Target>,
    /// Whether the pipe that wrote to `target` was deleted.
    pub(crate) is_deleted: bool,
}

/// The rename of a topic that a pipe uses. It is stored, so that a second command can finish it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PendingRename {
    /// The old name.
    pub from: String,
    /// The new name.
    pub to: String,
    /// The topic's ID under the old name.
    pub topic_id: String,
    /// Whether the pipe was paused before.
    pub was_paused: bool,
}

/// The end of the records that a partition still had after an unclean leader election.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Truncation {
    /// The ID of the topic.
    pub topic_id: String,
    /// The name of the topic.
    pub topic: String,
    /// Its partition count at that time.
    pub partition_count: usize,
    /// The partition index.
    pub partition: i32,
    /// The first offset whose record is another one now.
    pub offset: i64,
    /// The leader epoch of the pipe's committed offset, which tells two truncations apart.
    pub leader_epoch: i32,
}

/// Hashes of a target's settings, because other owners can read the record.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Target {
    name: u64,
    address: u64,
}

impl Target {
    pub(crate) fn of(settings: &Settings) -> Self {
        let value =
            |name: &str| settings.get(name).map_or("", |it| it.trim().trim_end_matches('/'));
        let kind = Some(value("sink")).filter(|kind| *kind != "topic").unwrap_or_default();
        // The credentials in a URL can change, and must not be guessable from the hash.
        let without_credentials = |name| {
            let url = value(name).split('?').next().unwrap_or_default();
            url.rsplit(['@']).next().unwrap_or_default().rsplit("://").next().unwrap_or_default()
        };
        Self {
            name: fnv1a([kind].into_iter().chain(TARGET_NAMES.map(value))),
            address: fnv1a(TARGET_ADDRESSES.map(without_credentials)),
        }
    }
}

/// A hash of the `settings` that name a pipe's target, without the address of its server.
pub fn target_hash(settings: &Settings) -> u64 {
    Target::of(settings).name
}

/// A hash that is the same in every release.
fn fnv1a<'a>(texts: impl IntoIterator<Item = &'a str>) -> u64 {
    let bytes = texts.into_iter().flat_map(|text| text.bytes().chain([0]));
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
    })
}

impl PipeProgress {
    /// Whether the positions are those of another target than the one in `settings`.
    pub fn has_other_target(&self, settings: &Settings) -> bool {
        let wanted = Target::of(settings);
        self.target
            .is_some_and(|known| known.name != wanted.name || self.is_deleted && known != wanted)
    }

    /// The progress of a pipe with `settings`, whose committed offsets are deleted if it
    /// [has another target](Self::has_other_target).
    pub(crate) fn adopted(&self, settings: &Settings) -> Self {
        let target = Target::of(settings);
        let kept = Self { target: Some(target), is_deleted: false, ..self.clone() };
        if !self.has_other_target(settings) {
            return kept;
        }

        // Only PostgreSQL keeps its positions apart from the table that they are about.
        let is_postgres = settings.get("sink").is_some_and(|it| it.trim() == "postgres");
        match is_postgres && self.target.is_some_and(|known| known.name != target.name) {
            true => kept.reset(),
            false => Self { accepted: InputStarts::new(), ..kept },
        }
    }

    /// The progress with which a destination takes every record again.
    pub(crate) fn reset(&self) -> Self {
        Self {
            revision: self.revision + 1,
            generation: self.generation.wrapping_add(1),
            truncations: Vec::new(),
            accepted: InputStarts::new(),
            ..self.clone()
        }
    }

    /// Whether the user has accepted the topic with this ID, and the gaps below `offset` in it.
    pub fn accepts(&self, (topic, topic_id): (&str, &str), partition: i32, offset: i64) -> bool {
        let accepted = self.accepted.get(topic).filter(|it| it.topic_id == topic_id);
        accepted.is_some_and(|it| offset <= it.offsets.get(&partition).copied().unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(text: &str) -> Settings {
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    #[test]
    fn a_replaced_pipe_may_follow_its_server_but_a_new_one_starts_over() {
        let known =
            PipeProgress::default().adopted(&settings("sink=http sink.url=http://a/in?key=1"));
        let deleted = PipeProgress { is_deleted: true, ..known.clone() };
        for (text, expected) in [
            ("sink=http sink.url=https://user:secret@a/in?key=2 sink.batch=9", [false, false]),
            ("sink=http sink.url=http://b/in", [false, true]),
            ("to=copy", [true, true]),
        ] {
            assert_eq!([&known, &deleted].map(|it| it.has_other_target(&settings(text))), expected);
        }
    }

    #[test]
    fn only_another_postgres_table_ends_the_stored_positions() {
        let generation = |first: &str, second: &str| {
            PipeProgress::default().adopted(&settings(first)).adopted(&settings(second)).generation
        };
        assert_eq!(generation("sink=postgres sink.table=a", "sink=postgres sink.table=b"), 1);
        assert_eq!(generation("sink=postgres sink.host=a", "sink=postgres sink.host=b"), 0);
        assert_eq!(generation("sink=table sink.location=a", "sink=table sink.location=b"), 0);
    }
}
