//! Checks the records that consumers received against the acks that producers received.
//!
//! Producers number their records per partition. A history is valid if every consumer received each
//! acknowledged record once, at the acknowledged offset and in producer order, no consumer received
//! a record that was never sent, and all consumers agree on the record at each offset. An
//! unacknowledged record may appear once or not at all.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// One producer writing to one partition. Each such pair numbers its test records separately.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Sender {
    /// The producer's name, without spaces.
    pub producer: String,
    /// The partition that the producer sends these records to.
    pub partition: i32,
}

impl Sender {
    /// Identifies the records that the test producer named `producer` sends to `partition`.
    pub fn new(producer: &str, partition: i32) -> Self {
        Self { producer: producer.to_owned(), partition }
    }
}

/// A record that the broker acknowledged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Acknowledged {
    /// The producer that sent the record, and the partition that it was sent to.
    pub sender: Sender,
    /// The record's position among those that its producer sent to this partition, starting at 0.
    pub sequence: u64,
    /// The offset that the broker's acknowledgement reported for the record. `None` if the broker
    /// reported the record as a duplicate, without an offset.
    pub offset: Option<i64>,
    /// The time of the ack, in milliseconds.
    pub at_ms: u64,
}

/// A record that a consumer received.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Received {
    /// The record's partition.
    pub partition: i32,
    /// The record's offset.
    pub offset: i64,
    /// The test record's value: `producer partition sequence`, optionally followed by a space and
    /// more text.
    pub value: String,
}

/// Everything that one consumer received, from the start to the end of each partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsumedRecords {
    /// The consumer's name.
    pub reader: String,
    /// The records, in the order received.
    pub records: Vec<Received>,
}

/// The records that a test's producers sent and had acknowledged, and those that its consumers
/// received.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct History {
    /// The number of records that each producer sent to each partition.
    pub sent: BTreeMap<Sender, u64>,
    /// All acknowledged records.
    pub acknowledged: Vec<Acknowledged>,
    /// The records that each consumer received.
    pub readings: Vec<ConsumedRecords>,
}

/// A violated delivery guarantee.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Violation {
    /// A consumer never received an acknowledged record.
    Lost {
        /// The name of the consumer that never received the record.
        reader: String,
        /// The acknowledged record that was lost.
        record: Acknowledged,
    },
    /// A consumer received a record at an offset other than the acknowledged one.
    Moved {
        /// The name of the consumer that received the record at a different offset.
        reader: String,
        /// The record with the offset at which it was acknowledged.
        record: Acknowledged,
        /// The offset at which the consumer received the record.
        found: i64,
    },
    /// A consumer received the same record at two offsets.
    Duplicated {
        /// The name of the consumer that received the record twice.
        reader: String,
        /// The producer and partition of the duplicated record.
        sender: Sender,
        /// The duplicated record's position among those that its producer sent to the partition.
        sequence: u64,
        /// The two offsets at which the consumer received the same record.
        offsets: [i64; 2],
    },
    /// A consumer received two records in a different order than their producer sent them to the
    /// partition.
    Reordered {
        /// The name of the consumer that received the records out of order.
        reader: String,
        /// The producer and partition of the reordered records.
        sender: Sender,
        /// The sequence numbers that the producer gave to the two reordered records. The first
        /// belongs to the record that the consumer received first.
        sequences: [u64; 2],
    },
    /// A consumer received a record that was never sent.
    Invented {
        /// The name of the consumer that received the record.
        reader: String,
        /// The received record that no producer sent.
        record: Received,
    },
    /// A consumer received a record whose offset is not greater than that of the previous record
    /// from the same partition.
    NotAscending {
        /// The name of the consumer that saw offsets that did not increase.
        reader: String,
        /// The partition whose offsets did not increase.
        partition: i32,
        /// The two consecutive offsets that did not increase, in the order received.
        offsets: [i64; 2],
    },
    /// Two consumers disagree about the record at an offset.
    Disagreement {
        /// The names of the two consumers that received different records at the same offset.
        readers: [String; 2],
        /// The partition in which the two consumers disagree.
        partition: i32,
        /// The offset at which the two consumers disagree.
        offset: i64,
    },
    /// Two records were acknowledged at the same offset.
    AcknowledgedTwice {
        /// The first of the two records that were acknowledged at the same offset.
        first: Acknowledged,
        /// The second of the two records that were acknowledged at the same offset.
        second: Acknowledged,
    },
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

/// The longest gap between two consecutive acks that a producer received for one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AckGap {
    /// The producer and partition whose acks paused.
    pub sender: Sender,
    /// The time of the last ack before the gap, in milliseconds.
    pub from_ms: u64,
    /// The time between the two consecutive acks, in milliseconds.
    pub length_ms: u64,
}

/// The offset at which a consumer first received each record, keyed by the record's producer,
/// partition and sequence number.
type Found = BTreeMap<(Sender, u64), i64>;

impl History {
    /// Checks the recorded sends, acks and reads for violated delivery guarantees, and returns all
    /// violations in no particular order.
    pub fn violations(&self) -> Vec<Violation> {
        let mut violations = self.acknowledged_twice();
        for reading in &self.readings {
            let found = self.examine(reading, &mut violations);
            for record in &self.acknowledged {
                let reader = reading.reader.clone();
                let record = record.clone();
                match found.get(&(record.sender.clone(), record.sequence)) {
                    None => violations.push(Violation::Lost { reader, record }),
                    Some(found) if record.offset.is_some_and(|offset| offset != *found) => {
                        violations.push(Violation::Moved { reader, record, found: *found });
                    }
                    Some(_) => {}
                }
            }
        }
        if let Some((first, others)) = self.readings.split_first() {
            others.iter().for_each(|other| compare(first, other, &mut violations));
        }
        violations
    }

    /// The longest gap between acks for each pair of producer and partition that has at least two
    /// acks.
    pub fn silences(&self) -> Vec<AckGap> {
        let mut times: BTreeMap<&Sender, Vec<u64>> = BTreeMap::new();
        for record in &self.acknowledged {
            times.entry(&record.sender).or_default().push(record.at_ms);
        }
        let longest = |(sender, mut times): (&Sender, Vec<u64>)| {
            times.sort_unstable();
            let pairs = times.iter().zip(times.iter().skip(1));
            let (length_ms, from_ms) = pairs.map(|(from, to)| (to - from, *from)).max()?;
            Some(AckGap { sender: sender.clone(), from_ms, length_ms })
        };
        times.into_iter().filter_map(longest).collect()
    }

    /// The longest gap between consecutive acks, over all pairs of producer and partition.
    pub fn longest_silence(&self) -> Option<AckGap> {
        self.silences().into_iter().max_by_key(|silence| silence.length_ms)
    }

    fn acknowledged_twice(&self) -> Vec<Violation> {
        let mut places: BTreeMap<(i32, i64), &Acknowledged> = BTreeMap::new();
        let mut violations = Vec::new();
        for second in &self.acknowledged {
            let Some(offset) = second.offset else { continue };
            let place = (second.sender.partition, offset);
            if let Some(first) = places.insert(place, second) {
                let (first, second) = (first.clone(), second.clone());
                violations.push(Violation::AcknowledgedTwice { first, second });
            }
        }
        violations
    }

    /// Checks the records that one consumer received, and adds any problems to `violations`.
    /// Returns the offset of each received record that a producer really sent.
    fn examine(&self, reading: &ConsumedRecords, violations: &mut Vec<Violation>) -> Found {
        let reader = || reading.reader.clone();
        let mut found = Found::new();
        let mut last_offset: BTreeMap<i32, i64> = BTreeMap::new();
        let mut last_sequence: BTreeMap<Sender, u64> = BTreeMap::new();
        for record in &reading.records {
            let Received { partition, offset, .. } = *record;
            if let Some(before) = last_offset.insert(partition, offset)
                && before >= offset
            {
                let offsets = [before, offset];
                violations.push(Violation::NotAscending { reader: reader(), partition, offsets });
            }
            let Some((sender, sequence)) = self.origin(record) else {
                violations.push(Violation::Invented { reader: reader(), record: record.clone() });
                continue;
            };
            if let Some(first) = found.get(&(sender.clone(), sequence)) {
                let (reader, offsets) = (reader(), [*first, offset]);
                violations.push(Violation::Duplicated { reader, sender, sequence, offsets });
                continue;
            }
            found.insert((sender.clone(), sequence), offset);
            let last = last_sequence.entry(sender.clone()).or_insert(sequence);
            if *last > sequence {
                let sequences = [*last, sequence];
                violations.push(Violation::Reordered { reader: reader(), sender, sequences });
            }
            *last = sequence.max(*last);
        }
        found
    }

    /// Identifies a received record by its producer, partition and position in the send order.
    /// Returns `None` if no producer sent it.
    fn origin(&self, record: &Received) -> Option<(Sender, u64)> {
        let mut words = record.value.split(' ');
        let producer = words.next()?;
        let partition: i32 = words.next()?.parse().ok()?;
        let sequence: u64 = words.next()?.parse().ok()?;
        let sender = Sender::new(producer, partition);
        let is_sent = self.sent.get(&sender).is_some_and(|count| sequence < *count);
        (is_sent && partition == record.partition).then_some((sender, sequence))
    }
}

/// Reports every offset at which two consumers disagree.
fn compare(first: &ConsumedRecords, second: &ConsumedRecords, violations: &mut Vec<Violation>) {
    let [one, two] = [first, second].map(|reading| {
        let place = |record: &Received| ((record.partition, record.offset), record.value.clone());
        reading.records.iter().map(place).collect::<BTreeMap<(i32, i64), String>>()
    });
    let places: BTreeSet<&(i32, i64)> = one.keys().chain(two.keys()).collect();
    for (partition, offset) in places {
        if one.get(&(*partition, *offset)) != two.get(&(*partition, *offset)) {
            violations.push(Violation::Disagreement {
                readers: [first.reader.clone(), second.reader.clone()],
                partition: *partition,
                offset: *offset,
            });
        }
    }
}

#[cfg(test)]
mod tests;
