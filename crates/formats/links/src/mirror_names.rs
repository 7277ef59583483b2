//! Maps the names of source topics to those of their mirrors, and back.

use keld_definitions::{PIPE_POSITIONS_TOPIC, PIPES_TOPIC};
use keld_types::TopicName;

/// The start of a link's client ID at its source. The link's name follows.
pub const LINK_CLIENT_PREFIX: &str = "keld-link-";

/// The mirror of the source's pipe definitions. It has another name, so no node runs its pipes.
pub const MIRRORED_PIPES: &str = "__keld_mirrored_pipes";

/// The mirror of the positions of the source's pipes.
pub const MIRRORED_PIPE_POSITIONS: &str = "__keld_mirrored_pipe_positions";

/// The topic with the cut of the link that has `pipes=true`.
pub const LINK_CUT_TOPIC: &str = "__keld_link_cut";

/// The internal topics that a link with `pipes=true` mirrors, each with the name of its mirror.
const PIPE_TOPICS: [(&str, &str); 2] =
    [(PIPES_TOPIC, MIRRORED_PIPES), (PIPE_POSITIONS_TOPIC, MIRRORED_PIPE_POSITIONS)];

/// The name of the mirror of `source`, if that topic stores the state of pipes.
pub fn pipe_mirror_name(source: &TopicName) -> Option<TopicName> {
    let found = PIPE_TOPICS.iter().find(|(name, _)| *name == source.as_str());
    found.map(|(_, mirror)| TopicName::new(*mirror))
}

/// The name that `mirror` has at the source, or `None` if it lacks the link's `prefix`.
pub fn source_name(mirror: &TopicName, prefix: &str) -> Option<TopicName> {
    match PIPE_TOPICS.iter().find(|(_, name)| *name == mirror.as_str()) {
        Some((source, _)) => Some(TopicName::new(*source)),
        None => mirror.as_str().strip_prefix(prefix).map(TopicName::new),
    }
}
