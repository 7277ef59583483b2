//! Decides which records of a pipe's target or of a dead-letter topic came from erased records.
//! Performs no I/O.
//!
//! Other writers can use the same keys and fields for other people. So a record is erased only if it
//! is traced to an erased one, and a record that only satisfies the user's selection is reported.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use keld_pipes::{
    Carried, Item, MatchCounts, Payload, Pipe, RecordKind, StepRunner, Steps, Transform,
};
use keld_record::{Header, Record};
use keld_types::{Offset, PartitionIndex};

use super::Selection;

/// The most memory for the erased records of one topic. Further ones are not traced, so their
/// copies are reported instead of erased.
const ORIGINAL_BYTES_MAX: usize = 128 << 20;

/// The prefixes of the headers with a dead letter's origin: those of pipes, share groups, views and
/// the late records of streams.
const ORIGIN_PREFIXES: [&str; 4] =
    ["__connect.errors.", "__dlq.errors.", "__streams.errors.", "__streams.input."];

/// The selected records of one topic.
#[derive(Debug, Default)]
pub(super) struct Originals {
    records: BTreeMap<(PartitionIndex, Offset), Record>,
    bytes: usize,
}

/// A topic whose records flow on to others.
#[derive(Clone, Debug)]
pub(super) struct Source {
    pub(super) topic: String,
    pub(super) originals: Arc<Originals>,
    pub(super) relevance: Relevance,
    /// Whether compaction may have removed older values of the selected keys.
    pub(super) is_compacted: bool,
}

/// The meaning of a match between the user's selection and a record of some topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Relevance {
    /// The user has selected it: the topic is the named one, or a copy.
    Selected,
    /// It may have come from a selected record.
    Suspect,
    /// Nothing, because a transform, a lookup or a view has changed the keys or the values.
    Unknown,
}

/// The rule that selects the records of one derived topic.
#[derive(Clone, Debug)]
pub(super) struct Derivation {
    pub(super) relevance: Relevance,
    kind: Kind,
    /// Whether a letter with the name of another topic, even one that is gone, is no suspect.
    is_guess: bool,
}

#[derive(Clone, Debug)]
enum Kind {
    Outputs(Outputs),
    DeadLetters {
        source: Source,
        live_topics: Arc<BTreeSet<String>>,
        /// Whether the letters' pipe has a `mask` or `remove`.
        hides_fields: bool,
        /// Whether the selection is a condition.
        tests_values: bool,
    },
}

/// The records that a pipe has written for the selected ones.
#[derive(Clone, Debug, Default)]
struct Outputs {
    /// How many records each fingerprint stands for.
    expected: BTreeMap<Fingerprint, usize>,
    /// The fingerprints that other records have too.
    ambiguous: BTreeSet<Fingerprint>,
    /// Whether the pipe changes neither keys nor values, so that equal outputs had equal inputs.
    is_verbatim: bool,
    /// The keys whose older values the source may no longer have.
    compacted_keys: BTreeSet<Bytes>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Fingerprint {
    /// A timestamp, a key and a value.
    Whole(i64, Option<Bytes>, Option<Bytes>),
    /// A timestamp and a key that the user has selected.
    Keyed(i64, Bytes),
}

/// The decision about one record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    Erase,
    /// It may be a copy, and may be another person's record.
    Doubt,
    Keep,
}

/// The position that a dead letter names.
struct LetterOrigin<'a> {
    topic: &'a str,
    position: Option<(PartitionIndex, Offset)>,
    timestamp: Option<i64>,
}

impl Originals {
    pub(super) fn add(&mut self, partition: PartitionIndex, record: &Record) {
        if self.bytes > ORIGINAL_BYTES_MAX {
            return;
        }

        // Copies, because a record keeps its whole fetch response in memory.
        self.bytes += size_of::<Record>();
        let mut copy = |part: &Bytes| {
            self.bytes += part.len();
            Bytes::copy_from_slice(part)
        };
        let key = record.key.as_ref().map(&mut copy);
        let value = record.value.as_ref().map(&mut copy);
        let headers = (record.headers.iter())
            .map(|it| Header { key: copy(&it.key), value: it.value.as_ref().map(&mut copy) })
            .collect();
        let owned =
            Record { offset: record.offset, timestamp: record.timestamp, key, value, headers };
        self.records.insert((partition, record.offset), owned);
    }
}

impl Source {
    /// A topic whose records cannot be related to the selected ones.
    pub(super) fn opaque(topic: &str) -> Self {
        Self {
            topic: topic.to_owned(),
            originals: Arc::default(),
            relevance: Relevance::Unknown,
            is_compacted: false,
        }
    }

    /// The relevance of `selection` for the records after the transforms `steps`.
    fn relevance_after(&self, steps: &[Transform], selection: &Selection) -> Relevance {
        let keeps_keys = !steps.iter().any(Transform::changes_key);
        let is_kept = match selection {
            Selection::All => true,
            Selection::Keys(_) => keeps_keys,
            _ => keeps_keys && !steps.iter().any(Transform::changes_value),
        };
        if is_kept && self.relevance != Relevance::Unknown {
            Relevance::Suspect
        } else {
            Relevance::Unknown
        }
    }
}

impl Derivation {
    /// The rule that traces nothing, and doubts every record.
    pub(super) fn opaque() -> Self {
        Self {
            relevance: Relevance::Unknown,
            kind: Kind::Outputs(Outputs::default()),
            is_guess: false,
        }
    }

    /// The rule for the topics that `pipe` writes.
    pub(super) fn of_outputs(source: &Source, pipe: &Pipe, selection: &Selection) -> Self {
        let keeps_keys = !pipe.steps.iter().any(Transform::changes_key);
        let keeps_values = !pipe.steps.iter().any(Transform::changes_value);
        let has_selected_keys = keeps_keys
            && source.relevance == Relevance::Selected
            && matches!(selection, Selection::Keys(_));
        let tables = &pipe.latest();
        let matches = &MatchCounts::default();
        let steps = Steps { pipe, tables, matches, is_compacted: source.is_compacted };
        let mut runner = StepRunner::default();
        let mut last_partition = None;

        let mut outputs = Outputs { is_verbatim: keeps_keys && keeps_values, ..Outputs::default() };
        for ((partition, _), record) in &source.originals.records {
            let Record { timestamp, key, value, .. } = record.clone();
            if keeps_keys && source.is_compacted {
                outputs.compacted_keys.extend(key.clone());
            }
            if outputs.is_verbatim {
                outputs.expect(Fingerprint::Whole(timestamp, key.clone(), value.clone()));
            }
            // The selected records have all versions of their keys that matter here.
            if !keeps_keys && last_partition.replace(partition) != Some(partition) {
                runner.remember_keys(&source.topic, partition.get(), true);
            }

            // Without schemas and lookup tables, the result can differ from the pipe's. It then
            // matches no record.
            let mut item = Item {
                topic: source.topic.clone(),
                partition: partition.get(),
                offset: record.offset.get(),
                timestamp_ms: timestamp,
                key: key.clone(),
                value: value.clone().map_or(Payload::Nothing, Payload::Bytes),
                headers: record
                    .headers
                    .iter()
                    .map(|it| (it.key.clone(), it.value.clone()))
                    .collect(),
                ..Item::default()
            };
            let Ok(Carried { outcome, removals }) = runner.carry(steps, &mut item) else {
                continue;
            };

            // A delete that the steps derive has the key, and may have the old row.
            for removal in removals.iter().filter(|it| it.kind != RecordKind::SnapshotEnd) {
                outputs.expect(Fingerprint::Whole(timestamp, removal.key.clone(), removal.bytes()));
            }
            if outputs.is_verbatim {
                continue;
            }
            if outcome == Ok(true) {
                let value = if keeps_values { value } else { item.bytes() };
                outputs.expect(Fingerprint::Whole(timestamp, item.key, value));
            }
            if let Some(key) = key.filter(|_| has_selected_keys) {
                for _ in 0..removals.len() + usize::from(outcome != Ok(false)) {
                    outputs.expect(Fingerprint::Keyed(timestamp, key.clone()));
                }
            }
        }
        Self {
            relevance: source.relevance_after(&pipe.steps, selection),
            kind: Kind::Outputs(outputs),
            is_guess: false,
        }
    }

    /// The rule for the dead letters of a reader of `source` that has the transforms `steps`.
    pub(super) fn of_dead_letters(
        source: &Source,
        steps: &[Transform],
        selection: &Selection,
        live_topics: &Arc<BTreeSet<String>>,
    ) -> Self {
        Self {
            relevance: source.relevance_after(steps, selection),
            kind: Kind::DeadLetters {
                source: source.clone(),
                live_topics: Arc::clone(live_topics),
                hides_fields: steps.iter().any(Transform::is_protective),
                tests_values: matches!(selection, Selection::Condition(_)),
            },
            is_guess: false,
        }
    }

    /// This rule for a dead-letter topic to which no current flow leads.
    pub(super) fn guessed(self) -> Self {
        Self { is_guess: true, ..self }
    }

    /// Whether the user's selection must be tested on `record`.
    pub(super) fn tests(&self, record: &Record) -> bool {
        self.relevance != Relevance::Unknown
            && match &self.kind {
                Kind::Outputs(_) => true,
                Kind::DeadLetters { source, live_topics, .. } => {
                    LetterOrigin::all(record).any(|it| it.may_be_in(source, live_topics))
                }
            }
    }

    /// Decides about `record`, which `is_selected` if it was tested and satisfies the selection.
    pub(super) fn judge(&self, record: &Record, is_selected: bool) -> Verdict {
        let mut is_suspect = is_selected || self.relevance == Relevance::Unknown;
        match &self.kind {
            Kind::Outputs(outputs) => {
                for fingerprint in Fingerprint::of(record) {
                    if outputs.expected.contains_key(&fingerprint) {
                        return Verdict::Erase;
                    }
                    is_suspect |= outputs.ambiguous.contains(&fingerprint);
                }
                is_suspect |=
                    record.key.as_ref().is_some_and(|it| outputs.compacted_keys.contains(it));
            }
            Kind::DeadLetters { source, live_topics, hides_fields, tests_values } => {
                let mut origins: Vec<LetterOrigin<'_>> = LetterOrigin::all(record).collect();
                origins.retain(|it| it.may_be_in(source, live_topics));
                // The original may have expired, or been erased by an interrupted run.
                let is_own = is_selected
                    && source.relevance == Relevance::Selected
                    && origins.iter().any(|it| it.topic == source.topic);
                if is_own || origins.iter().any(|it| it.is_among(&source.originals, record)) {
                    return Verdict::Erase;
                }
                let is_related =
                    origins.iter().any(|it| !self.is_guess || it.topic == source.topic);
                // A selection cannot be tested on a record that the letter has only encrypted.
                let is_hidden = match (&record.key, &record.value) {
                    (Some(key), _) if *hides_fields && key.contains(&b'*') => true,
                    (None, value) => value.is_none() || *hides_fields && !*tests_values,
                    (Some(_), value) => value.is_none() && *tests_values,
                };
                if is_related && is_hidden && keld_connect::has_original(record) {
                    return Verdict::Doubt;
                }
                is_suspect &= is_related;
            }
        }
        if is_suspect && record.value.is_some() { Verdict::Doubt } else { Verdict::Keep }
    }

    /// Stops trusting the fingerprints that more of the `found` records have than were expected,
    /// because a transform can make two people's records equal. Returns whether there were any.
    pub(super) fn drop_ambiguous(&mut self, found: &Originals) -> bool {
        let Kind::Outputs(outputs) = &mut self.kind else { return false };
        if outputs.is_verbatim {
            return false;
        }

        let mut counts: BTreeMap<Fingerprint, usize> = BTreeMap::new();
        for fingerprint in found.records.values().flat_map(Fingerprint::of) {
            *counts.entry(fingerprint).or_default() += 1;
        }
        counts.retain(|it, count| outputs.expected.get(it).is_some_and(|most| *count > *most));
        outputs.expected.retain(|it, _| !counts.contains_key(it));

        let has_any = !counts.is_empty();
        outputs.ambiguous.extend(counts.into_keys());
        has_any
    }
}

impl Outputs {
    fn expect(&mut self, fingerprint: Fingerprint) {
        *self.expected.entry(fingerprint).or_default() += 1;
    }
}

impl Fingerprint {
    fn of(record: &Record) -> impl Iterator<Item = Self> + use<> {
        let whole = Self::Whole(record.timestamp, record.key.clone(), record.value.clone());
        let keyed = record.key.clone().map(|key| Self::Keyed(record.timestamp, key));
        std::iter::once(whole).chain(keyed)
    }
}

impl<'a> LetterOrigin<'a> {
    fn all(letter: &'a Record) -> impl Iterator<Item = Self> {
        ORIGIN_PREFIXES.into_iter().filter_map(move |prefix| {
            let text = |name: &str| -> Option<&'a str> {
                let value = Header::last_value(&letter.headers, &format!("{prefix}{name}"))?;
                std::str::from_utf8(value).ok()
            };
            let partition = text("partition").and_then(|it| it.parse().ok());
            let offset = text("offset").and_then(|it| it.parse().ok());
            Some(Self {
                topic: text("topic")?,
                position: partition.map(PartitionIndex::new).zip(offset.map(Offset::new)),
                timestamp: text("timestamp").and_then(|it| it.parse().ok()),
            })
        })
    }

    /// A name that no topic has can be the source's earlier one, or come from a `route`.
    fn may_be_in(&self, source: &Source, live_topics: &BTreeSet<String>) -> bool {
        self.topic == source.topic || !live_topics.contains(self.topic)
    }

    /// The position alone does not suffice, because a recreated topic reuses its offsets.
    fn is_among(&self, originals: &Originals, letter: &Record) -> bool {
        let original = self.position.and_then(|position| originals.records.get(&position));
        original.is_some_and(|original| match self.timestamp {
            Some(timestamp) => timestamp == original.timestamp,
            None if letter.key.is_none() && letter.value.is_none() => {
                letter.timestamp == original.timestamp
            }
            None => letter.key == original.key && letter.value == original.value,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTITION: PartitionIndex = PartitionIndex::new(0);

    fn record(offset: i64, key: &'static str, value: &'static str) -> Record {
        Record {
            offset: Offset::new(offset),
            timestamp: 7,
            key: Some(key.into()),
            value: Some(value.into()),
            headers: Vec::new(),
        }
    }

    fn originals(records: &[Record]) -> Originals {
        let mut originals = Originals::default();
        records.iter().for_each(|record| originals.add(PARTITION, record));
        originals
    }

    /// The topic `orders`, in which the key `anna` is selected.
    fn orders() -> (Source, Selection) {
        let anna = record(3, "anna", r#"{"shop":"north","n":1}"#);
        let source = Source {
            originals: Arc::new(originals(&[anna])),
            relevance: Relevance::Selected,
            ..Source::opaque("orders")
        };
        (source, Selection::Keys(["anna".into()].into()))
    }

    fn outputs(steps: &[&str]) -> Derivation {
        let steps =
            (1..).zip(steps).map(|(number, it)| (format!("step.{number}"), (*it).to_owned()));
        let topics = [("from", "orders"), ("to", "out")].map(|(name, it)| (name.into(), it.into()));
        let pipe = Pipe::parse("p", &steps.chain(topics).collect(), keld_connect::KINDS);
        let (source, selection) = orders();
        Derivation::of_outputs(&source, &pipe.expect("valid"), &selection)
    }

    #[test]
    fn another_writers_record_with_the_selected_key_is_only_doubted() {
        let rule = outputs(&[]);
        assert_eq!(
            rule.judge(&record(0, "anna", r#"{"shop":"north","n":1}"#), true),
            Verdict::Erase
        );
        assert_eq!(rule.judge(&record(1, "anna", "a supplier"), true), Verdict::Doubt);
        assert_eq!(rule.judge(&record(2, "ben", "{}"), false), Verdict::Keep);
    }

    #[test]
    fn outputs_that_a_transform_has_made_equal_are_not_erased() {
        let mut rule = outputs(&["key .shop", "project .shop"]);
        let [first, second] = [0, 1].map(|offset| record(offset, "north", r#"{"shop":"north"}"#));
        assert!(!rule.drop_ambiguous(&originals(std::slice::from_ref(&first))));
        assert_eq!(rule.judge(&first, false), Verdict::Erase);

        assert!(rule.drop_ambiguous(&originals(&[first.clone(), second])));
        assert_eq!(rule.judge(&first, false), Verdict::Doubt);
    }

    #[test]
    fn a_dead_letter_must_come_from_the_erased_topic_and_record() {
        let (source, selection) = orders();
        let live = Arc::new(["orders", "suppliers"].map(str::to_owned).into());
        let rule = Derivation::of_dead_letters(&source, &[], &selection, &live);
        let original = r#"{"shop":"north","n":1}"#;

        for prefix in ORIGIN_PREFIXES {
            for (topic, key, value, verdict) in [
                ("orders", "anna", "expired in the source", Verdict::Erase),
                ("orders", "ben", "before the topic was recreated", Verdict::Keep),
                ("suppliers", "anna", original, Verdict::Keep),
                ("earlier-name", "anna", original, Verdict::Erase),
                ("earlier-name", "anna", "unknown", Verdict::Doubt),
            ] {
                let mut letter = record(0, key, value);
                letter.headers = [("topic", topic), ("partition", "0"), ("offset", "3")]
                    .map(|(name, text)| Header::new(format!("{prefix}{name}"), text))
                    .into();
                let is_selected = rule.tests(&letter) && key == "anna";
                assert_eq!(rule.judge(&letter, is_selected), verdict, "{prefix} {topic} {value}");
            }
        }
    }
}
