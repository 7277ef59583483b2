//! Passes a record through a pipe's steps, so that each target has the rows that the steps select
//! (`docs/design/removals.md`).
//!
//! A removal reaches every topic that can have its key. A row that leaves a topic, or gets another
//! key, is deleted there. Each derived record is built from the input, and passes all steps itself.

mod change;
mod key_owners;
mod new_keys;
mod passes;
mod pipe_ends;
mod reach;
#[cfg(test)]
mod tests;
mod truncation_times;

use std::collections::BTreeMap;

use bytes::Bytes;

use self::change::Change;
use self::key_owners::KeyOwners;
pub use self::key_owners::OWNED_KEYS_MIN;
use self::new_keys::NewKeys;
use self::reach::Shape;
use self::truncation_times::TruncationTimes;
use crate::change_event::{ORDER, SNAPSHOT, SNAPSHOT_EMPTY, SNAPSHOT_MISSING, SnapshotMark};
use crate::error::StageError;
use crate::lookup_tables::LookupTables;
use crate::pipe::Pipe;
use crate::pipe_record::{Item, RecordKind};
use crate::postgres::OLD_KEY;
use crate::transform::{MatchCounts, Transform};

/// The key of a [`RecordKind::SnapshotEnd`]. It is JSON, like the keys of the table's rows.
const SNAPSHOT_END_KEY: &str = r#"{"__keld":"snapshot"}"#;

/// The pipe whose steps a record passes.
#[derive(Clone, Copy, Debug)]
pub struct Steps<'a> {
    /// The pipe.
    pub pipe: &'a Pipe,
    /// The data of its `enrich` and `convert` steps.
    pub tables: &'a LookupTables,
    /// Counts the matches of each step.
    pub matches: &'a MatchCounts,
    /// Whether the record's topic is compacted.
    pub is_compacted: bool,
}

/// The result of the steps for one input record.
#[derive(Debug)]
pub struct Carried {
    /// Whether the record itself is kept, or why it has failed.
    pub outcome: Result<bool, StageError>,
    /// Further removals, which must be written before the record.
    pub removals: Vec<Item>,
}

/// The reason why a pipe cannot delete the key that its `key` step gave a row, and must stop.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum UnknownKey {
    /// Neither the record nor an earlier one that the runner has seen shows the key.
    #[error(
        "`{step}` cannot find the key that it gave a row of {topic}, so it cannot delete it: the \
         change lacks the old row, which REPLICA IDENTITY FULL would add to later ones; to go on \
         without deletes, make `{filter}` the first step"
    )]
    NoOldRow {
        /// The `key` step.
        step: String,
        /// The input topic.
        topic: String,
        /// The step that drops all removals.
        filter: &'static str,
    },
    /// The earlier keys exceed this many bytes.
    #[error(
        "the keys that `key` must remember to delete them exceed {0} bytes: raise enrich.bytes.max"
    )]
    Full(u64),
}

/// Runs the steps on the records of a pipe, which must be in order within each partition.
#[derive(Debug, Default)]
pub struct StepRunner {
    /// The last delete event of each partition. It describes the tombstone that follows it.
    deletes: BTreeMap<(String, i32), Item>,
    /// For the partitions whose earlier records the runner has seen.
    new_keys: BTreeMap<(String, i32), NewKeys>,
    /// For each input topic, the newest snapshot whose end all output topics have got.
    ended: BTreeMap<String, i64>,
    owners: KeyOwners,
    times: TruncationTimes,
}

fn partition_of(item: &Item) -> (String, i32) {
    (item.topic.clone(), item.partition)
}

impl StepRunner {
    /// Applies the steps to `item`. After [`UnknownKey::NoOldRow`] it is unchanged, and can be
    /// passed again once [`Self::remember_keys`] has been called for its partition.
    pub fn carry(&mut self, steps: Steps<'_>, item: &mut Item) -> Result<Carried, UnknownKey> {
        if steps.pipe.is_database_source() {
            self.times.separate(item);
        }
        if !steps.pipe.steps.is_empty() {
            steps.pipe.classify(item, steps.is_compacted);
        }
        let has_snapshot = || SnapshotMark::of(&item.headers).id > 0;
        if steps.pipe.steps.is_empty()
            || item.parse_error.is_some()
            || item.kind == RecordKind::Event && self.new_keys.is_empty() && !has_snapshot()
        {
            return Ok(Carried { outcome: steps.apply(item), removals: Vec::new() });
        }

        let input = item.clone();
        if !self.new_keys.is_empty() {
            // The record is delivered again, so the keys are those of a later state.
            let partition = partition_of(item);
            self.new_keys.retain(|own, keys| *own != partition || keys.next_offset <= item.offset);
        }
        let carried = match item.kind.is_removal() {
            true => self.carry_removal(steps, &input, item),
            false => self.carry_row(steps, &input, item),
        };
        let mut carried = carried.inspect_err(|_| item.clone_from(&input))?;

        if let (Ok(true), Some(key)) = (&carried.outcome, item.key.as_deref())
            && !input.kind.is_removal()
            && steps.has(Transform::changes_key)
        {
            let is_row = input.kind != RecordKind::Event;
            match is_row && steps.pipe.replaces_rows() && self.owners.is_overtaken(key, &input) {
                true => carried.outcome = Ok(false),
                false => self.owners.note(key, &input),
            }
        }
        let written = (carried.outcome == Ok(true)).then_some(&*item);
        self.end_snapshot(steps, &input, written, &mut carried.removals);
        self.remember(steps, input, item, &carried)?;
        Ok(carried)
    }

    /// Starts to remember the new keys of a partition. Its earlier records must be passed to
    /// [`Self::carry`] next. They are complete if they include the latest one of every key.
    pub fn remember_keys(&mut self, topic: &str, partition: i32, is_complete: bool) {
        self.new_keys.insert((topic.to_owned(), partition), NewKeys::new(is_complete));
    }

    /// The offset up to which the runner remembers the new keys of the partition of `item`.
    pub fn remembered_offset(&self, item: &Item) -> Option<i64> {
        Some(self.new_keys.get(&partition_of(item))?.next_offset)
    }

    /// Whether the runner knows the delete event that `tombstone` follows.
    pub fn knows_delete(&self, tombstone: &Item) -> bool {
        self.delete_before(tombstone).is_some()
    }

    /// Takes over what `other` has learned from records whose results were not written.
    pub fn adopt(&mut self, other: Self) {
        self.deletes.extend(other.deletes);
        self.new_keys.extend(other.new_keys);
    }

    /// Takes over only which rows `other` has seen take a key.
    pub fn adopt_owners(&mut self, other: Self) {
        self.owners.adopt(other.owners);
    }

    fn delete_before(&self, tombstone: &Item) -> Option<&Item> {
        // A transaction marker may lie between them. The records of a source have no offsets.
        let is_adjacent = |it: &Item| (0..=2).contains(&(tombstone.offset - it.offset));
        let delete = self.deletes.get(&partition_of(tombstone))?;
        Some(delete).filter(|it| it.key == tombstone.key && is_adjacent(it))
    }

    fn remember(
        &mut self,
        steps: Steps<'_>,
        input: Item,
        output: &Item,
        carried: &Carried,
    ) -> Result<(), UnknownKey> {
        if !self.new_keys.is_empty()
            && let Some(keys) = self.new_keys.get_mut(&partition_of(&input))
        {
            keys.next_offset = input.offset + 1;
            match (&input.key, input.kind, &carried.outcome) {
                // The tombstone after a delete event needs the key too.
                (None, ..) | (_, RecordKind::Delete, _) | (.., Err(_)) => {}
                // The steps drop all updates, so the earlier row stays.
                (_, RecordKind::Update, Ok(false)) if carried.removals.is_empty() => {}
                (Some(key), RecordKind::Tombstone, _) | (Some(key), _, Ok(false)) => {
                    keys.set(key, None);
                }
                (Some(key), _, Ok(true)) => keys.set(key, output.key.as_deref()),
            }
            let bytes_max = steps.pipe.lookup_bytes_max();
            if self.new_keys.values().map(|it| it.bytes).sum::<u64>() > bytes_max {
                return Err(UnknownKey::Full(bytes_max));
            }
        }
        if input.kind == RecordKind::Delete && steps.has(Transform::places_rows) {
            self.deletes.insert(partition_of(&input), input);
        }
        Ok(())
    }

    /// Applies the steps to a row, and deletes its earlier version wherever it does not replace it.
    fn carry_row(
        &self,
        steps: Steps<'_>,
        input: &Item,
        item: &mut Item,
    ) -> Result<Carried, UnknownKey> {
        let mut carried = Carried { outcome: steps.apply(item), removals: Vec::new() };
        let Ok(is_kept) = carried.outcome else { return Ok(carried) };
        let is_rekeyed = steps.has(Transform::changes_key);
        if is_rekeyed && is_kept && input.header(OLD_KEY.as_bytes()).is_some() {
            steps.rekey_headers(&Change::new(input.clone(), None), item);
        }

        let can_move = !is_kept
            || is_rekeyed
            || input.key.is_none()
            || steps.has(|step| step.topic().is_some());
        if !can_move || !matches!(input.kind, RecordKind::Update | RecordKind::Row) {
            return Ok(carried);
        }
        // A condition on `before` selects changes, and not the rows of a table.
        let selects_changes = |it: &Transform| it.selection().is_some() && it.has_path_to("before");
        if !steps.pipe.keeps_rows() || steps.has(selects_changes) {
            return Ok(carried);
        }

        let change = Change::new(input.clone(), None);
        if is_kept && input.key.is_none() && !is_rekeyed {
            steps.insert_if_new(&change, item);
        }
        let written = is_kept.then(|| steps.canonical(input, &item.topic));
        let shape = if change.has_envelope() { Shape::Event("u") } else { Shape::Plain };
        let mut former = steps.topics(&change, shape);
        former.retain(|topic| is_rekeyed || Some(*topic) != written);
        if former.is_empty() {
            return Ok(carried);
        }

        let is_keyed = is_rekeyed || input.key.is_some();
        let old_topic = steps.topic_of_old_row(&change);
        // Compaction may have removed the change that moved the row.
        let is_exact = !steps.is_compacted && !steps.has(|step| !step.depends_only_on_row());
        if !is_keyed || is_exact && change.has_old_row() {
            former.retain(|topic| old_topic.as_deref() == Some(*topic));
        }

        let mut wanted = Vec::new();
        if change.has_envelope() {
            wanted
                .extend(steps.topics(&change, Shape::Event("d")).into_iter().map(|it| (it, true)));
        }
        if is_keyed {
            wanted
                .extend(steps.topics(&change, Shape::Tombstone).into_iter().map(|it| (it, false)));
        }
        wanted.retain(|(topic, _)| former.contains(topic));
        if !steps.pipe.writes_topics() {
            // Only the readers of a topic expect both.
            let all = wanted.clone();
            wanted.retain(|(topic, is_event)| !is_event || !all.contains(&(*topic, false)));
        }
        if wanted.is_empty() {
            return Ok(carried);
        }

        let key = if is_rekeyed { self.former_key(steps, &change)? } else { None };
        if is_rekeyed {
            wanted
                .retain(|(topic, _)| key.is_some() && (Some(*topic) != written || key != item.key));
        }
        for (topic, is_event) in wanted {
            let removal = match is_event {
                true => change.delete_event(old_topic.as_deref() == Some(topic)),
                false => Some(change.tombstone()),
            };
            let Some(removal) = removal else { continue };
            let removal = Item { is_derived: true, ..steps.pass(removal, topic, key.as_ref()) };
            // A delete event may have become a tombstone itself.
            let is_same = |it: &Item| it.topic == removal.topic && it.value == removal.value;
            if !carried.removals.iter().any(is_same) {
                carried.removals.push(removal);
            }
        }
        Ok(carried)
    }

    /// Sends a removal to every topic that can have its rows.
    fn carry_removal(
        &self,
        steps: Steps<'_>,
        input: &Item,
        item: &mut Item,
    ) -> Result<Carried, UnknownKey> {
        let mut carried = Carried { outcome: Ok(false), removals: Vec::new() };
        if input.kind == RecordKind::SnapshotEnd {
            return Ok(carried);
        }
        if !steps.has(Transform::places_rows) {
            *item = steps.pass(input.clone(), &input.topic, None);
            return Ok(Carried { outcome: Ok(true), ..carried });
        }

        let is_tombstone = input.kind == RecordKind::Tombstone;
        let change = Change::new(input.clone(), self.delete_before(input).filter(|_| is_tombstone));
        let shape = match input.kind {
            RecordKind::Delete => Shape::Event("d"),
            RecordKind::Truncation => Shape::Event("t"),
            _ => Shape::Tombstone,
        };
        let is_rekeyed = steps.has(Transform::changes_key) && input.kind != RecordKind::Truncation;
        let names_no_row =
            is_tombstone && input.key.is_none() && !(is_rekeyed && change.has_envelope());
        let with_rows = if names_no_row { Vec::new() } else { steps.topics_with_rows(&change) };
        let mut topics = steps.topics(&change, shape);
        let is_only_for_rows = topics.iter().all(|topic| with_rows.contains(topic));
        topics.retain(|topic| with_rows.contains(topic));

        // A topic that gets no rows is a log of removals, which the steps see as they are.
        let mut event = Item { kind: RecordKind::Event, ..input.clone() };
        let outcome = match is_only_for_rows {
            true => steps.apply_uncounted(&mut event),
            false => steps.apply(&mut event),
        };
        let selected =
            (outcome == Ok(true)).then(|| steps.canonical(input, &event.topic).to_owned());
        if !is_only_for_rows && !selected.as_deref().is_some_and(|it| topics.contains(&it)) {
            carried.outcome = outcome;
            *item = event;
        }

        let old_topic = steps.topic_of_old_row(&change);
        if input.kind == RecordKind::Delete
            && input.key.is_none()
            && !is_rekeyed
            && change.has_old_row()
        {
            // Without a key, a copy deletes the row that equals the old one, and must have it.
            topics.retain(|topic| old_topic.as_deref() == Some(*topic));
        }
        let mut key = None;
        if is_rekeyed && !topics.is_empty() {
            key = match self.former_key(steps, &change) {
                Err(_) if !steps.pipe.keeps_rows() => None,
                Ok(None) => return Ok(carried),
                known => known?,
            };
        }

        for topic in topics {
            let is_selected = [&old_topic, &selected].iter().any(|it| it.as_deref() == Some(topic));
            // The old row of another topic must not show in this one.
            let reduced =
                (input.kind == RecordKind::Delete && change.has_old_row() && !is_selected)
                    .then(|| change.delete_event(false))
                    .flatten();
            let is_derived = reduced.is_some() || carried.outcome != Ok(false);
            let mut removal =
                steps.pass(reduced.unwrap_or_else(|| input.clone()), topic, key.as_ref());
            if is_rekeyed {
                steps.rekey_headers(&change, &mut removal);
            }
            if is_derived {
                carried.removals.push(Item { is_derived, ..removal });
            } else {
                *item = removal;
                carried.outcome = Ok(true);
            }
        }
        Ok(carried)
    }

    /// The key that the `key` step gave the row which `change` replaces. `None` if no target has it.
    fn former_key(&self, steps: Steps<'_>, change: &Change) -> Result<Option<Bytes>, UnknownKey> {
        let input = &change.input;
        // The source has found this key in its own output.
        if steps.pipe.is_database_source() && input.header(SNAPSHOT_MISSING.as_bytes()).is_some() {
            return Ok(input.key.clone());
        }
        let keys = self.new_keys.get(&partition_of(input));
        let remembered = || keys?.get(input.key.as_deref()?);
        let of_old_row = || steps.new_key(change.old_row()?, true);
        let of_key = || steps.new_key(change.row_of_key(input.key.clone()), false);
        // A topic may have no earlier record of the key, and then neither has the target.
        let absent = || keys.is_some_and(|it| it.is_complete).then_some(None);
        // The end of a repeated snapshot removes all earlier rows, whatever their keys are.
        let mark = SnapshotMark::of(&input.headers);
        let has_looked = keys.is_some() || steps.pipe.is_database_source();
        let is_within = !mark.is_complete || change.is_of_snapshot();
        let is_replaced = mark.id > 0 && (change.is_snapshot_row() || is_within && has_looked);
        // The delete event of a key change removes the earlier row, and its insert replaces none.
        let is_new = input.kind == RecordKind::Update && input.header(OLD_KEY.as_bytes()).is_some();
        let had_no_row = (is_new || change.was_elsewhere()) && !steps.is_compacted;
        let absent = || absent().or((is_replaced || had_no_row).then_some(None));
        let of_same_row = || steps.new_key(change.same_row()?, true);

        let found = remembered().or_else(of_old_row).or_else(of_key);
        // A log of changes has no such end, and a migration may have changed the row's key.
        let is_log = !steps.pipe.writes_topics() && !steps.pipe.replaces_rows();
        let found = match is_log && keys.is_none() && mark.id > 0 && change.is_snapshot_row() {
            true => found,
            false => found.or_else(of_same_row).or_else(absent),
        };
        let found = found.map(|key| key.filter(|key| !self.owners.is_taken(key, input)));
        found.ok_or_else(|| {
            let step = steps.pipe.steps.iter().rfind(|step| step.changes_key());
            UnknownKey::NoOldRow {
                step: step.map(|it| it.text.clone()).unwrap_or_default(),
                topic: input.topic.clone(),
                filter: if change.has_envelope() {
                    "filter .op in (c, r, u)"
                } else {
                    "filter value"
                },
            }
        })
    }

    /// Marks the end of a repeated snapshot in each topic that gets no record from `input`.
    fn end_snapshot(
        &mut self,
        steps: Steps<'_>,
        input: &Item,
        written: Option<&Item>,
        removals: &mut Vec<Item>,
    ) {
        let id = SnapshotMark::of(&input.headers).completed();
        if id == 0 || written.is_some() && !steps.has(|step| step.topic().is_some()) {
            return;
        }
        // A sink may get this record again, and does not keep the marks as a topic does.
        if steps.pipe.writes_topics() {
            if self.ended.get(&input.topic).is_some_and(|ended| *ended >= id) {
                return;
            }
            self.ended.insert(input.topic.clone(), id);
        }

        let change = Change::new(input.clone(), None);
        let shape = if input.kind == RecordKind::Row { Shape::Plain } else { Shape::Event("r") };
        for topic in change.reach(&steps.pipe.steps, false).topics(shape) {
            let topic = steps.canonical(input, topic);
            let mut outputs = removals.iter().chain(written);
            if outputs.any(|it| steps.canonical(input, &it.topic) == topic) {
                continue;
            }
            let mut headers = input.headers.clone();
            headers.retain(|(name, _)| name == SNAPSHOT || name == ORDER);
            headers.push((SNAPSHOT_EMPTY.into(), Some("true".into())));
            removals.push(Item {
                topic: topic.to_owned(),
                partition: input.partition,
                offset: input.offset,
                timestamp_ms: input.timestamp_ms,
                key: Some(SNAPSHOT_END_KEY.into()),
                headers,
                kind: RecordKind::SnapshotEnd,
                is_derived: true,
                ..Item::default()
            });
        }
    }
}
