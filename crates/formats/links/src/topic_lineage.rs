//! Relates a copy to its source by the second half of their IDs (`docs/design/topic-history.md`).
//!
//! | bits | field | a copy | a rename in place | an undelete |
//! |---|---|---|---|---|
//! | 40 | family | keeps it | keeps it | keeps it |
//! | 18 | branch | hashes the source's ID | keeps it | random |
//! | 6 | renames | 0 | adds 1 | random |
//!
//! The first half of a copy's ID is random, so that no ID is used twice.

use keld_types::{TopicId, Uuid};
use std::fmt;

const RENAME_BITS: u32 = 6;
const BRANCH_BITS: u32 = 18;

/// The multiplier of Fibonacci hashing.
const HASH_FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;

/// The family and the branch in a topic's ID.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Lineage(u64);

/// The part of the ID that a topic shares with all its copies, and with theirs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TopicFamily(u64);

impl TopicFamily {
    /// The family of the topic `id`.
    pub fn of(id: TopicId) -> Self {
        Self(Lineage::of(id).0 >> BRANCH_BITS)
    }
}

impl Lineage {
    /// The pseudo config with which a CreateTopics request gives a copy its lineage. The controller
    /// does not store it.
    pub const OPTION: &str = "keld.lineage";

    /// The lineage of the topic `id`.
    pub fn of(id: TopicId) -> Self {
        Self(id.uuid().least_significant() >> RENAME_BITS)
    }

    /// The lineage of a copy that leaves `source` in place, with or without a cutover.
    pub fn of_copy(source: TopicId) -> Self {
        let hash = source.uuid().most_significant().wrapping_mul(HASH_FACTOR);
        Self((TopicFamily::of(source).0 << BRANCH_BITS) | (hash >> (u64::BITS - BRANCH_BITS)))
    }

    /// The lineage of the topic to which `source` is renamed by copying.
    pub fn of_successor(source: TopicId) -> Self {
        Self(Self::of_copy(source).0 ^ 1)
    }

    /// Parses a value of [`Self::OPTION`].
    pub fn parse(text: &str) -> Option<Self> {
        let bits = u64::from_str_radix(text, 16).ok()?;
        (bits.leading_zeros() >= RENAME_BITS).then_some(Self(bits))
    }

    /// A new topic ID with this lineage.
    pub fn new_id(self, random: Uuid) -> TopicId {
        TopicId::new(Uuid::from_parts(random.most_significant(), self.0 << RENAME_BITS))
    }
}

impl fmt::Display for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

/// The ID under which the topic `deleted` is undeleted.
pub fn undeleted_id(deleted: TopicId, random: Uuid) -> TopicId {
    // The last bit stays, and a rename always changes it, so brokers can tell the two apart.
    let mask: u64 = (1 << (BRANCH_BITS + RENAME_BITS)) - 2;
    let half = deleted.uuid().least_significant() ^ (random.least_significant() & mask);
    deleted.continuation(Uuid::from_parts(0, half))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: TopicId = TopicId::new(Uuid::from_parts(7, 0x8123_4567_89ab_cdef));
    const RANDOM: Uuid = Uuid::from_parts(11, u64::MAX);

    #[test]
    fn a_family_lasts_through_copies_renames_and_undeletes() {
        let renamed = Lineage::of_successor(SOURCE).new_id(RANDOM).after_rename();
        assert_eq!(Lineage::of(renamed), Lineage::of_successor(SOURCE));
        assert_ne!(Lineage::of(renamed), Lineage::of_copy(SOURCE));

        let undeleted = undeleted_id(renamed, RANDOM);
        assert!(undeleted.continues(renamed));
        let last = Lineage::of_copy(undeleted).new_id(RANDOM);
        assert_eq!(TopicFamily::of(last), TopicFamily::of(SOURCE));
        assert_ne!(TopicFamily::of(last), TopicFamily::of(TopicId::new(RANDOM)));
    }

    #[test]
    fn the_format_is_fixed_because_stored_ids_have_it() {
        assert_eq!(Lineage::of_copy(SOURCE).to_string(), "2048d159e254e11");
        assert_eq!(Lineage::parse("2048d159e254e11"), Some(Lineage::of_copy(SOURCE)));
        for text in ["", "x", "ffffffffffffffff"] {
            assert_eq!(Lineage::parse(text), None);
        }
    }
}
