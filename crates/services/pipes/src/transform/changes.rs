//! Applies one transform to a record that changes a table: a removal stays one, and a placeholder
//! for an unchanged large value is never taken for data (`docs/design/removals.md`).

use keld_filter::{Condition, JsonPath, Operand, PathPattern};
use keld_schemas::{Segment, TypeTree};
use serde_json::{Value, json};

use super::{Action, Transform};
use crate::change_event::{is_unchanged, operation_in, payload, payload_mut};
use crate::error::RecordError;
use crate::expression::inputs::condition_reads_only;
use crate::lookup_tables::LookupTables;
use crate::pipe_record::{Item, Payload, RecordKind, within_row};
use crate::type_headers::TypeHeaders;

/// How a transform decides where a record goes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Selection<'a> {
    Filter(&'a Condition),
    Route(&'a str, Option<&'a Condition>),
}

impl Transform {
    /// Like [`Self::apply_action`], with the rules for the kind of `item`.
    pub(super) fn apply_by_kind(
        &self,
        item: &mut Item,
        latest: &LookupTables,
    ) -> Result<bool, RecordError> {
        if item.kind.is_removal() {
            self.apply_to_removal(item, latest);
            return Ok(true);
        }
        if item.literals.is_some() {
            return self.apply_with_placeholders(item, latest);
        }
        self.apply_action(item, latest)
    }

    /// How it chooses a record's topics, if it is a `filter` or a `route`.
    pub(crate) fn selection(&self) -> Option<Selection<'_>> {
        match &self.action {
            Action::Filter(condition) => Some(Selection::Filter(condition)),
            Action::Route { topic, when } => Some(Selection::Route(topic, when.as_ref())),
            _ => None,
        }
    }

    /// Whether it decides where the row of a key goes: `filter`, `route` or `key`.
    pub fn places_rows(&self) -> bool {
        self.selection().is_some() || self.changes_key()
    }

    /// Whether its result for a row is the same in each change event that has this row.
    pub(crate) fn depends_only_on_row(&self) -> bool {
        let is_of_row = |path: &PathPattern| {
            let is_of_change = |name| ["op", "before", "source", "ts_ms"].contains(&name);
            !leading_name(path.leading_segments()).is_some_and(is_of_change)
        };
        match &self.action {
            Action::Enrich { .. } => false,
            Action::Compute(assignment) => assignment.reads_only(&is_of_row),
            _ => self.condition().is_none_or(|it| condition_reads_only(it, &is_of_row)),
        }
    }

    fn condition(&self) -> Option<&Condition> {
        match self.selection()? {
            Selection::Filter(condition) => Some(condition),
            Selection::Route(_, when) => when,
        }
    }

    /// The [`StepRunner`](crate::StepRunner) chooses the topics and the key of a removal.
    fn apply_to_removal(&self, item: &mut Item, latest: &LookupTables) {
        if self.places_rows() {
            return;
        }
        if self.subject().is_some() && !item.keep_removal() {
            return;
        }
        if self.apply_action(item, latest).is_err() && self.changes_value() {
            item.reduce_removal();
        }
    }

    /// Applies the transform to a row that a key had earlier, to find the key that `key` gave it.
    /// Unless it `is_whole`, its missing fields are unknown. Returns false if that leaves the
    /// result of this transform unknown.
    pub(crate) fn apply_to_old_row(
        &self,
        row: &mut Item,
        latest: &LookupTables,
        is_whole: bool,
    ) -> bool {
        let value = row.node().value;
        let (is_known, target) = match &self.action {
            Action::Filter(_) | Action::Route { .. } | Action::Convert { .. } => return true,
            Action::Compute(assignment) => (
                assignment.reads_only(&|path| is_whole || path.is_in(value)),
                assignment.target().leading_segments(),
            ),
            Action::Enrich { key, place, .. } => {
                (is_whole || key.get(value).is_some(), place.segments())
            }
            // Such an object may lack fields.
            Action::Key(path) if !is_whole && path.get(value).is_some_and(Value::is_object) => {
                row.key = None;
                return false;
            }
            _ => return self.apply(row, latest).is_ok(),
        };

        let is_known = is_known && self.apply(row, latest).is_ok();
        if !is_known && let Ok(mut root) = row.node_mut() {
            JsonPath::from(target.to_vec()).take_node(&mut root);
        }
        is_known
    }

    fn apply_with_placeholders(
        &self,
        item: &mut Item,
        latest: &LookupTables,
    ) -> Result<bool, RecordError> {
        let value = item.clone().json().map(Value::take).unwrap_or_default();
        let mut literals = item.literals.clone().unwrap_or_default();
        let is_placeholder = |path: &[Segment]| {
            JsonPath::from(path.to_vec()).get(&value).is_some_and(|found| match column(path) {
                Some(name) => literals.is_unchanged(name, found),
                None => is_unchanged(found),
            })
        };

        let is_kept = self.apply_action(item, latest)?;
        if let Some(condition) = self.condition().filter(|_| !is_kept || item.has_missed) {
            // The row would be deleted from its target, although it may still match.
            let result = condition.decide(&mut |comparison| match comparison.operand() {
                Operand::Field(path)
                    if !comparison.tests_presence() && is_placeholder(path.leading_segments()) =>
                {
                    None
                }
                _ => item.with_view(|view| comparison.holds(view)),
            });
            result.ok_or(RecordError::Unchanged)?;
        }

        let written = match &self.action {
            Action::Rename { from, to } => Some((to.segments(), !is_placeholder(from.segments()))),
            Action::Compute(assignment) => Some((
                assignment.target().leading_segments(),
                assignment.reads_only(&|path| !is_placeholder(path.leading_segments())),
            )),
            _ => None,
        };
        if let Some((path, is_literal)) = written.filter(|_| !item.has_missed)
            && let Some(name) = column(path)
        {
            literals.set(name, is_literal);
        }
        if self.changes_value()
            && let Payload::Json(value) = &mut item.value
        {
            literals.store(payload_mut(value), &mut item.headers);
        }
        item.literals = Some(literals);
        Ok(is_kept)
    }
}

impl Item {
    /// Reduces a delete or truncate event that readers would no longer recognize. Returns whether
    /// it is still whole.
    pub(crate) fn keep_removal(&mut self) -> bool {
        let expected = if self.kind == RecordKind::Truncation { "t" } else { "d" };
        let is_whole =
            self.clone().json().is_ok_and(|it| operation_in(payload(it)) == Some(expected));
        if !is_whole {
            self.reduce_removal();
        }
        is_whole
    }

    /// Replaces a removal's value with one that has no field of its input.
    fn reduce_removal(&mut self) {
        self.value = match self.kind {
            RecordKind::Truncation => bare_event("t"),
            _ => Payload::Nothing,
        };
        self.types = TypeTree::Unknown;
        let [_, value_types] = TypeHeaders::NAMES;
        self.headers.retain(|(name, _)| name != value_types);
    }
}

/// A change event with only its `operation`.
pub(crate) fn bare_event(operation: &str) -> Payload {
    Payload::Json(json!({ "before": null, "after": null, "op": operation }))
}

/// The first field of `path` within Kafka Connect's wrapper.
fn leading_name(path: &[Segment]) -> Option<&str> {
    match path {
        [Segment::Field(name), rest @ ..] if name == "payload" => leading_name(rest),
        [Segment::Field(name), ..] => Some(name),
        _ => None,
    }
}

/// The column of the row that `path` names.
fn column(path: &[Segment]) -> Option<&str> {
    if let [Segment::Field(name)] = within_row(path) { Some(name) } else { None }
}
