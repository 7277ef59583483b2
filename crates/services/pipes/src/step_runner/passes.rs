//! The ways to run a pipe's steps on one record: to write it, or to learn its topic or its key.

use bytes::Bytes;
use serde_json::Value;

use super::Steps;
use super::change::Change;
use super::reach::Shape;
use crate::change_event::ORDER;
use crate::error::StageError;
use crate::pipe_record::{Item, Payload, RecordKind};
use crate::postgres::{HAS_UNCHANGED, NEW_KEY, OLD_KEY};
use crate::transform::Transform;
use crate::transform::changes::bare_event;

impl Steps<'_> {
    pub(super) fn has(self, test: impl Fn(&Transform) -> bool) -> bool {
        self.pipe.steps.iter().any(test)
    }

    pub(super) fn apply(self, item: &mut Item) -> Result<bool, StageError> {
        self.pipe.carry_counted(item, self.tables, self.matches)
    }

    pub(super) fn apply_uncounted(self, item: &mut Item) -> Result<bool, StageError> {
        self.pipe.carry(item, self.tables)
    }

    /// Applies the steps to a removal for `topic`. `key` is the one from a `key` step.
    pub(super) fn pass(self, mut removal: Item, topic: &str, key: Option<&Bytes>) -> Item {
        // No step fails or drops a removal.
        self.apply_uncounted(&mut removal).ok();
        if self.pipe.subject().is_none() && self.has(Transform::changes_value) {
            removal.keep_removal();
        }
        if let Some(key) = key {
            removal.key = Some(key.clone());
            removal.key_types = Default::default();
            removal.hidden_key = None;
        }
        if removal.kind == RecordKind::Delete && removal.value == Payload::Nothing {
            match removal.key {
                Some(_) => removal.kind = RecordKind::Tombstone,
                None => removal.value = bare_event("d"),
            }
        }
        Item { topic: topic.to_owned(), ..removal }
    }

    /// `topic`, or that of `input` if their records end in the same place.
    pub(super) fn canonical<'t>(self, input: &'t Item, topic: &'t str) -> &'t str {
        let is_default = !self.pipe.follows_routes() || self.pipe.target_topic() == Some(topic);
        if is_default { &input.topic } else { topic }
    }

    /// The topics that a record of this `shape` can reach with the key of `change`.
    pub(super) fn topics<'t>(self, change: &'t Change, shape: Shape) -> Vec<&'t str>
    where
        Self: 't,
    {
        let has_key = change.input.kind != RecordKind::Truncation;
        let mut topics = Vec::new();
        for topic in change.reach(&self.pipe.steps, has_key).topics(shape) {
            let topic = self.canonical(&change.input, topic);
            if !topics.contains(&topic) {
                topics.push(topic);
            }
        }
        topics
    }

    /// The topics that can have a row with the key of `change`.
    pub(super) fn topics_with_rows<'t>(self, change: &'t Change) -> Vec<&'t str>
    where
        Self: 't,
    {
        let shapes: &[Shape] = match change.has_envelope() {
            true => &[Shape::Event("c"), Shape::Event("r"), Shape::Event("u")],
            false => &[Shape::Plain],
        };
        shapes.iter().flat_map(|shape| self.topics(change, *shape)).collect()
    }

    /// The topic that the old row goes to, if `change` has that row and the steps keep it.
    pub(super) fn topic_of_old_row(self, change: &Change) -> Option<String> {
        let mut row = change.old_row()?;
        let mut place = |_, step: &Transform, row: &mut Item| match step.selection() {
            Some(_) => step.apply(row, self.tables),
            // The row may have passed a step that fails now.
            None => Ok(step.subject().is_some() || step.apply(row, self.tables).unwrap_or(true)),
        };
        let is_kept = self.tables.run_steps(&mut row, &self.pipe.steps, &mut place).ok()?;
        is_kept.then(|| self.canonical(&change.input, &row.topic).to_owned())
    }

    /// Turns the update `item` of a table without a key into an insert, if its topic never got the old
    /// row. A copy would look for that row.
    pub(super) fn insert_if_new(self, change: &Change, item: &mut Item) {
        let input = &change.input;
        if input.header(ORDER.as_bytes()).is_none()
            || !self.has(Transform::places_rows)
            || self.has(|step| !step.depends_only_on_row() || step.has_path_to("op"))
            || !change.has_old_row()
            || self.topic_of_old_row(change).as_deref() == Some(self.canonical(input, &item.topic))
        {
            return;
        }
        if let Some(event) = item.json().ok().filter(|it| it["op"] == "u") {
            event["op"] = "c".into();
            event["before"] = Value::Null;
            item.is_derived = true;
        }
    }

    /// The key that the steps give `row`, if that is known. Unless the row `is_whole`, its missing
    /// fields are unknown.
    pub(super) fn new_key(self, mut row: Item, is_whole: bool) -> Option<Option<Bytes>> {
        let mut is_exact = is_whole;
        let Ok(_) = self.tables.run_steps(&mut row, &self.pipe.steps, |_, step, row| {
            is_exact &= step.apply_to_old_row(row, self.tables, is_whole);
            Ok::<_, std::convert::Infallible>(true)
        });
        (row.key.is_some() || is_exact).then_some(row.key)
    }

    /// Gives the two events of a key change each other's new key, or else separates them.
    pub(super) fn rekey_headers(self, change: &Change, item: &mut Item) {
        let mut is_linked = true;
        item.headers.retain_mut(|(name, key)| {
            if name == NEW_KEY || name == OLD_KEY {
                *key = self.new_key(change.row_of_key(key.take()), false).flatten();
                is_linked = key.is_some();
                return is_linked;
            }
            true
        });
        item.headers.retain(|(name, _)| is_linked || name != HAS_UNCHANGED);
    }
}
