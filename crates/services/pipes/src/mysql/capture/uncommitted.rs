//! Holds a transaction's records until it commits.
//!
//! The binlog keeps the row events that a rollback has undone if their transaction has also written
//! a table without transactions, or created a temporary one.

use super::size;
use crate::pipe_record::Item;

/// The records of an open transaction.
#[derive(Debug, Default)]
pub(super) struct HeldRecords {
    pub(super) items: Vec<Item>,
    /// The estimated memory of the records and the savepoints.
    pub(super) bytes: usize,
    /// The name of each savepoint in lower case, and the number of records before it.
    savepoints: Vec<(String, usize)>,
}

impl HeldRecords {
    pub(super) fn extend(&mut self, items: Vec<Item>) {
        self.bytes += size(&items);
        self.items.extend(items);
    }

    pub(super) fn set_savepoint(&mut self, name: String) {
        self.bytes += size_of::<(String, usize)>() + name.len();
        self.savepoints.push((name, self.items.len()));
    }

    /// Discards the records after `savepoint`, or else all. Returns false if it is unknown.
    pub(super) fn roll_back(&mut self, savepoint: Option<&str>) -> bool {
        let Some(savepoint) = savepoint else {
            *self = Self::default();
            return true;
        };
        let Some(index) = self.savepoints.iter().rposition(|(name, _)| name == savepoint) else {
            return false;
        };

        self.savepoints.truncate(index + 1);
        self.bytes -= size(&self.items.split_off(self.savepoints[index].1));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rollback_goes_to_the_newest_savepoint_of_its_name() {
        let mut held = HeldRecords::default();
        for name in ["a", "b", "a", "c"] {
            held.extend(vec![Item::default()]);
            held.set_savepoint(name.to_owned());
        }
        for (savepoint, is_known, records) in
            [(Some("a"), true, 3), (Some("c"), false, 3), (Some("b"), true, 2), (None, true, 0)]
        {
            assert_eq!((held.roll_back(savepoint), held.items.len()), (is_known, records));
        }
    }
}
