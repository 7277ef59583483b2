//! Sets of global transaction identifiers (GTIDs), which name a position on every server of a
//! replication topology.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::cursor::uuid_text;

/// MySQL's `UUID:1-5:TAG:7,…`, or MariaDB's `DOMAIN-SERVER-SEQUENCE,…`.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct GtidSet {
    /// MySQL: sorted, inclusive ranges that do not touch, by server UUID and tag.
    ranges: BTreeMap<(u128, String), Vec<(u64, u64)>>,
    /// MariaDB: the server ID and sequence number of each domain's last transaction.
    domains: BTreeMap<u64, (u64, u64)>,
}

impl GtidSet {
    /// Parses the value of `gtid_executed` or `gtid_binlog_pos`.
    pub fn parse(text: &str) -> Option<Self> {
        let mut set = Self::default();
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            let Some((uuid, ranges)) = part.split_once(':') else {
                let mut numbers = part.splitn(3, '-').map(|number| number.parse::<u64>().ok());
                let domain = numbers.next()??;
                set.domains.insert(domain, (numbers.next()??, numbers.next()??));
                continue;
            };

            let uuid = u128::from_str_radix(&uuid.replace('-', ""), 16).ok()?;
            let mut tag = "";
            for range in ranges.split(':') {
                if range.starts_with(|letter: char| letter.is_ascii_digit()) {
                    let (first, last) = range.split_once('-').unwrap_or((range, range));
                    set.insert((uuid, tag.to_owned()), (first.parse().ok()?, last.parse().ok()?));
                } else {
                    tag = range;
                }
            }
        }
        Some(set)
    }

    pub(super) fn of_mysql(uuid: u128, tag: String, number: u64) -> Self {
        Self { ranges: BTreeMap::from([((uuid, tag), vec![(number, number)])]), ..Self::default() }
    }

    pub(super) fn of_mariadb(domain: u64, server: u64, sequence: u64) -> Self {
        Self { domains: BTreeMap::from([(domain, (server, sequence))]), ..Self::default() }
    }

    fn insert(&mut self, source: (u128, String), range: (u64, u64)) {
        let ranges = self.ranges.entry(source).or_default();
        ranges.push(range);
        ranges.sort_unstable();
        ranges.dedup_by(|next, kept| {
            let touches = next.0 <= kept.1.saturating_add(1);
            if touches {
                kept.1 = kept.1.max(next.1);
            }
            touches
        });
    }

    /// Adds the transactions `later`.
    pub(super) fn add(&mut self, later: &Self) {
        for (source, ranges) in &later.ranges {
            for range in ranges {
                self.insert(source.clone(), *range);
            }
        }
        self.domains.extend(later.domains.clone());
    }

    /// Whether this set has every transaction of `other`.
    pub fn contains(&self, other: &Self) -> bool {
        let has_ranges = other.ranges.iter().all(|(source, wanted)| {
            let own = self.ranges.get(source).map_or(&[][..], Vec::as_slice);
            wanted.iter().all(|range| own.iter().any(|it| it.0 <= range.0 && range.1 <= it.1))
        });
        has_ranges
            && other.domains.iter().all(|(domain, wanted)| {
                self.domains.get(domain).is_some_and(|own| own == wanted || own.1 > wanted.1)
            })
    }

    /// Encodes the set for MySQL's `COM_BINLOG_DUMP_GTID`.
    ///
    /// | bytes | content |
    /// |---|---|
    /// | 8 | the number of sources; with tags it is in the middle 6 bytes, between two bytes 1 |
    /// | 16 | for each source, its UUID |
    /// | 1 + n | with tags, twice the tag's length, and the tag |
    /// | 8 + 16 n | the number of ranges, and each range's start and exclusive end |
    pub fn encode(&self) -> Vec<u8> {
        let has_tags = self.ranges.keys().any(|(_, tag)| !tag.is_empty());
        let count = self.ranges.len() as u64;
        let count = if has_tags { (1 << 56) | (count << 8) | 1 } else { count };
        let mut out = count.to_le_bytes().to_vec();
        for ((uuid, tag), ranges) in &self.ranges {
            out.extend(uuid.to_be_bytes());
            if has_tags {
                // A tag has at most 32 characters.
                out.push(u8::try_from(tag.len() * 2).unwrap_or_default());
                out.extend(tag.bytes());
            }
            out.extend((ranges.len() as u64).to_le_bytes());
            for (first, last) in ranges {
                out.extend(first.to_le_bytes());
                out.extend(last.saturating_add(1).to_le_bytes());
            }
        }
        out
    }
}

impl fmt::Display for GtidSet {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::new();
        for ((uuid, tag), ranges) in &self.ranges {
            let mut fields = vec![uuid_text(&uuid.to_be_bytes()).unwrap_or_default()];
            fields.extend((!tag.is_empty()).then(|| tag.clone()));
            fields.extend(ranges.iter().map(|(first, last)| match first == last {
                true => first.to_string(),
                false => format!("{first}-{last}"),
            }));
            parts.push(fields.join(":"));
        }
        for (domain, (server, sequence)) in &self.domains {
            parts.push(format!("{domain}-{server}-{sequence}"));
        }
        formatter.write_str(&parts.join(","))
    }
}

impl From<GtidSet> for String {
    fn from(set: GtidSet) -> Self {
        set.to_string()
    }
}

impl TryFrom<String> for GtidSet {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        Self::parse(&text).ok_or_else(|| format!("{text} is not a set of GTIDs"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UUID: &str = "00672340-03f9-11f2-a387-02fc00000001";

    fn set(text: &str) -> GtidSet {
        GtidSet::parse(&text.replace('U', UUID)).expect("a set")
    }

    #[test]
    fn ranges_merge_and_gaps_stay() {
        let mut executed = set("U:1-3:5:tag:1");
        assert!(!executed.contains(&set("U:4")) && !executed.contains(&set("U:tag:2")));

        executed.add(&set("U:4"));
        assert!(executed.contains(&set("U:2-5")));
        assert_eq!(executed.to_string(), format!("{UUID}:1-5,{UUID}:tag:1"));
        assert_eq!(set(&executed.to_string()), executed);
    }

    #[test]
    fn the_same_sequence_number_from_another_server_is_another_transaction() {
        assert!(set("0-2-8,1-1-1").contains(&set("0-1-7")));
        assert!(!set("0-2-7").contains(&set("0-1-7")));
        assert_eq!(GtidSet::parse("0-1-7'; DROP"), None);
    }
}
