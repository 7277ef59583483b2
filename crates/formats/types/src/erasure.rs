//! The lists of records that `keld topic erase` removes (`docs/design/erasure.md`).
//!
//! A list is the value of the topic option `keld.erasure.<id>`. It has one word per partition and
//! leader epoch, such as `0@3:5-7,19` for the offsets 5, 6, 7 and 19 of partition 0, written in epoch
//! 3, or is the word `none`. The epoch protects offsets that a truncation or a restore reuses.

use crate::epoch::LeaderEpoch;
use crate::offset::Offset;
use crate::topic::PartitionIndex;
use std::collections::BTreeMap;
use std::ops::Range;

const PREFIX: &str = "keld.erasure.";
const CONFIRMED_SUFFIX: &str = ".confirmed";
const EMPTY_LIST: &str = "none";
const ID_LENGTH_MAX: usize = 64;

/// The length at which a list continues in another option. A config value holds 32,767 bytes.
const VALUE_BYTES_MAX: usize = 32_000;

/// A topic option of an erasure.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ErasureOption<'a> {
    /// The list with this ID.
    List(&'a str),
    /// The mark that every broker has confirmed the list with this ID.
    Confirmed(&'a str),
}

/// The records to erase in the partitions of one topic.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ErasureList(pub BTreeMap<PartitionIndex, ErasedOffsets>);

/// The records to erase in one partition.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ErasedOffsets {
    /// For each leader epoch, the starts and exclusive ends of ranges that do not touch.
    ranges: BTreeMap<LeaderEpoch, BTreeMap<Offset, Offset>>,
    /// The offset below which all records are erased. It is never part of a stored list, because a
    /// mirror can keep records for longer than its source.
    floor: Option<Offset>,
}

impl<'a> ErasureOption<'a> {
    /// Parses the name of a topic option. Returns `None` for any other option.
    pub fn parse(name: &'a str) -> Option<Self> {
        let rest = name.strip_prefix(PREFIX)?;
        let confirmed = rest.strip_suffix(CONFIRMED_SUFFIX);
        let id = confirmed.unwrap_or(rest);
        let is_valid = (1..=ID_LENGTH_MAX).contains(&id.len())
            && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        is_valid.then_some(if confirmed.is_some() { Self::Confirmed(id) } else { Self::List(id) })
    }

    /// The name of the topic option.
    pub fn name(self) -> String {
        match self {
            Self::List(id) => format!("{PREFIX}{id}"),
            Self::Confirmed(id) => format!("{PREFIX}{id}{CONFIRMED_SUFFIX}"),
        }
    }

    /// Whether the option may have `value`.
    pub fn accepts(self, value: &str) -> bool {
        match self {
            Self::List(_) => ErasureList::default().add_value(value).is_some(),
            Self::Confirmed(_) => value == "true",
        }
    }

    /// Returns the IDs of the lists among the option `names`, each with whether it is confirmed.
    pub fn lists(names: impl IntoIterator<Item = &'a str>) -> BTreeMap<&'a str, bool> {
        let options: Vec<Self> = names.into_iter().filter_map(Self::parse).collect();
        let lists = options.iter().filter_map(|option| match *option {
            Self::List(id) => Some((id, options.contains(&Self::Confirmed(id)))),
            Self::Confirmed(_) => None,
        });
        lists.collect()
    }
}

impl ErasureList {
    /// Adds the records of an option's value. Returns `None` if it is malformed.
    pub fn add_value(&mut self, value: &str) -> Option<()> {
        if value == EMPTY_LIST {
            return Some(());
        }

        for word in value.split(' ') {
            let (partition, rest) = word.split_once('@')?;
            let (epoch, ranges) = rest.split_once(':')?;
            let partition = PartitionIndex::new(partition.parse().ok()?);
            let epoch = LeaderEpoch::new(epoch.parse().ok()?);
            for range in ranges.split(',') {
                let (first, last) = range.split_once('-').unwrap_or((range, range));
                let first: i64 = first.parse().ok()?;
                let end = last.parse::<i64>().ok()?.checked_add(1).filter(|end| *end > first)?;
                let offsets = self.0.entry(partition).or_default();
                offsets.insert(epoch, Offset::new(first)..Offset::new(end));
            }
        }
        Some(())
    }

    /// Encodes the list as the values of one or more options.
    pub fn values(&self) -> Vec<String> {
        let mut values = Vec::new();
        let mut value = String::new();
        for (partition, offsets) in &self.0 {
            for (epoch, ranges) in &offsets.ranges {
                for (index, (start, end)) in ranges.iter().enumerate() {
                    if value.len() >= VALUE_BYTES_MAX {
                        values.push(std::mem::take(&mut value));
                    }
                    let word = || format!("{}@{}:", partition.get(), epoch.get());
                    let before = match (value.is_empty(), index) {
                        (true, _) => word(),
                        (false, 0) => format!(" {}", word()),
                        (false, _) => ",".to_owned(),
                    };
                    let (first, last) = (start.get(), end.get() - 1);
                    let until = if last > first { format!("-{last}") } else { String::new() };
                    value.push_str(&format!("{before}{first}{until}"));
                }
            }
        }

        values.push(if value.is_empty() { EMPTY_LIST.to_owned() } else { value });
        values
    }
}

impl ErasedOffsets {
    /// Adds the offsets of `range`, which were written in `epoch`.
    pub fn insert(&mut self, epoch: LeaderEpoch, range: Range<Offset>) {
        let ranges = self.ranges.entry(epoch).or_default();
        let Range { mut start, mut end } = range;
        while let Some((&other_start, &other_end)) = ranges.range(..=end).next_back()
            && other_end >= start
        {
            ranges.remove(&other_start);
            (start, end) = (start.min(other_start), end.max(other_end));
        }
        ranges.insert(start, end);
    }

    /// Returns these records together with all records below `floor`.
    #[must_use]
    pub fn with_floor(&self, floor: Offset) -> Self {
        Self { ranges: self.ranges.clone(), floor: Some(floor) }
    }

    /// Whether the record at `offset`, which was written in `epoch`, is to be erased.
    pub fn contains(&self, epoch: LeaderEpoch, offset: Offset) -> bool {
        self.is_below_floor(offset)
            || self.ranges.get(&epoch).is_some_and(|it| reaches(it, &(offset..offset.next())))
    }

    /// Whether `range` has an offset that is to be erased in some epoch.
    pub fn overlaps(&self, range: &Range<Offset>) -> bool {
        !range.is_empty()
            && (self.is_below_floor(range.start)
                || self.ranges.values().any(|ranges| reaches(ranges, range)))
    }

    /// The offset after the last listed record, or 0 if there is none.
    pub fn end(&self) -> Offset {
        let ends = self.ranges.values().filter_map(|ranges| ranges.values().next_back());
        ends.copied().max().unwrap_or(Offset::ZERO)
    }

    /// The listed offsets, by epoch and then in ascending order.
    pub fn ranges(&self) -> impl Iterator<Item = Range<Offset>> + '_ {
        self.ranges.values().flatten().map(|(start, end)| *start..*end)
    }

    fn is_below_floor(&self, offset: Offset) -> bool {
        self.floor.is_some_and(|floor| offset < floor)
    }
}

fn reaches(ranges: &BTreeMap<Offset, Offset>, range: &Range<Offset>) -> bool {
    ranges.range(..range.end).next_back().is_some_and(|(_, end)| *end > range.start)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(values: &[String]) -> ErasureList {
        let mut list = ErasureList::default();
        for value in values {
            list.add_value(value).unwrap();
        }
        list
    }

    #[test]
    fn ranges_are_merged_and_bound_to_their_epoch() {
        let merged = list(&["0@3:5-7,19 1@-1:2".to_owned(), "0@3:8,6,10".to_owned()]);
        assert_eq!(merged.values(), ["0@3:5-8,10,19 1@-1:2"]);

        let offsets = &merged.0[&PartitionIndex::new(0)];
        let has = |epoch, offset| offsets.contains(LeaderEpoch::new(epoch), Offset::new(offset));
        assert_eq!([has(3, 4), has(3, 8), has(3, 9), has(4, 8)], [false, true, false, false]);
        assert!(!offsets.overlaps(&(Offset::new(11)..Offset::new(19))));
        assert!(offsets.with_floor(Offset::new(2)).contains(LeaderEpoch::new(9), Offset::new(1)));
    }

    #[test]
    fn a_long_list_continues_in_further_values() {
        let offsets: Vec<String> = (0..20_000).map(|it| (it * 2).to_string()).collect();
        let long = list(&[format!("2@1:{}", offsets.join(","))]);
        let values = long.values();
        assert!(values.len() > 1 && values.iter().all(|value| value.len() < 32_767));
        assert_eq!(list(&values), long);
        assert_eq!(ErasureList::default().values(), ["none"]);
    }

    #[test]
    fn malformed_options_are_refused() {
        for value in ["", "0@1", "0@1:", "0@1:5-4", "0@1:-3", "0@1:9223372036854775807"] {
            assert!(!ErasureOption::List("a").accepts(value), "{value}");
        }
        let names = ["keld.erasure.a", "keld.erasure.b", "keld.erasure.b.confirmed", "x"];
        assert_eq!(ErasureOption::lists(names), [("a", false), ("b", true)].into());
        assert_eq!(ErasureOption::parse("keld.erasure.a.b"), None);
    }
}
