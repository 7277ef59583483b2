//! The `mask` and `remove` transforms, applied to every place that has their field.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use keld_filter::{JsonPathError, PathPattern};
use keld_schemas::change_event::leading_wrapper_parts;
use keld_schemas::unchanged_toast::is_unchanged;
use keld_schemas::{Node, NodeMut, TypeTree, field_of};
use regex::Captures;
use serde_json::Value;

use super::field::{FieldPath, HiddenField};
use super::provenance;
use super::secret::{Secret, hidden_text};
use crate::error::RecordError;
use crate::pipe_record::{Item, Payload};
use crate::transform::Transform;
use crate::transform::mask::Mask;

/// A `mask` or `remove` transform.
#[derive(Clone, Debug)]
pub(in crate::transform) struct Hide {
    pub(super) fields: Vec<HiddenField>,
    /// `None` for `remove`.
    mask: Option<Mask>,
    /// The transform's index in its pipe.
    pub(super) index: usize,
    /// Whether a key has been a copy of the field. A tombstone has no value that would show it.
    pub(super) has_found_key: Arc<AtomicBool>,
}

/// The most that a transform has hidden in a value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Hit {
    Nothing,
    /// A field inside a text that has not been parsed.
    Text,
    Field,
}

/// The result of hiding the fields of one record.
struct Findings<'a> {
    hit: Hit,
    /// `None` if the record has no place for a copy.
    secrets: Option<Vec<Secret<'a>>>,
    /// A longer text has no copy in the record.
    copy_bytes_max: usize,
}

impl Hide {
    /// A `mask`, or without one a `remove`, of `paths`.
    pub(in crate::transform) fn new<'a>(
        paths: impl IntoIterator<Item = &'a str>,
        mask: Option<Mask>,
    ) -> Result<Self, JsonPathError> {
        let has_pattern = mask.as_ref().and_then(Mask::pattern).is_some();
        let fields = paths.into_iter().map(|path| HiddenField::parse(path, has_pattern));
        let fields = fields.collect::<Result<_, _>>()?;
        Ok(Self { fields, mask, index: 0, has_found_key: Arc::default() })
    }

    pub(in crate::transform) fn mask(&self) -> Option<&Mask> {
        self.mask.as_ref()
    }

    pub(super) fn link(&mut self, earlier: &[Transform], key: &[FieldPath]) {
        let has_pattern = self.mask().and_then(Mask::pattern).is_some();
        self.index = earlier.len();
        self.fields.iter_mut().for_each(|field| field.link(earlier, key, has_pattern));
    }

    pub(super) fn masks_any(&self, paths: &[FieldPath]) -> bool {
        self.mask.is_some()
            && self.fields.iter().flat_map(|it| &it.paths).any(|it| paths.contains(it))
    }

    pub(super) fn concerns_requests(&self) -> bool {
        self.fields.iter().any(|field| field.has_name(&["method", "url", "msg", "attrs"]))
    }

    /// Whether the text of `step` has the name of a hidden field.
    pub(super) fn is_read_by(&self, step: &Transform) -> bool {
        self.fields.iter().flat_map(|it| &it.names).any(|name| step.text.contains(name.as_str()))
    }

    /// Applies the transform. Returns whether it has hidden anything in the value.
    pub(in crate::transform) fn hides(&self, item: &mut Item) -> Result<bool, RecordError> {
        self.apply(item).map(|hit| hit != Hit::Nothing)
    }

    pub(super) fn apply(&self, item: &mut Item) -> Result<Hit, RecordError> {
        if matches!(item.value, Payload::Nothing) {
            self.hide_in_keys(item, &[], true);
            return Ok(Hit::Nothing);
        }

        let has_keys = item.key.is_some() || !item.headers.is_empty();
        let value = &*item.json()?;
        let is_change = is_change_event(value);
        let has_message = field_of(value, "msg").is_some();
        let has_copies = has_keys || has_message || item.provenance.is_some();
        let has_only_key = item.headers.is_empty() && !has_message && item.provenance.is_none();
        let is_whole = self.mask().and_then(Mask::pattern).is_none();
        let mut findings = Findings {
            hit: Hit::Nothing,
            secrets: has_copies.then(Vec::new),
            copy_bytes_max: match &item.key {
                Some(key) if has_only_key && is_whole => key.len(),
                _ => usize::MAX,
            },
        };
        // This comes first, because it compares the texts with their state after parsing.
        provenance::refresh(item);

        for field in &self.fields {
            let known = findings.secrets.as_ref().map_or(0, Vec::len);
            let repeats = provenance::repeats(item, field);
            let mut root = item.node_mut()?;
            let is_found = self.hide_field(field, &mut root, is_change, &mut findings);
            for path in &repeats {
                self.hide_at(field, path, &mut root, &mut findings);
            }

            let secrets = findings.secrets.as_deref().and_then(|all| all.get(known..));
            for secret in secrets.unwrap_or_default() {
                provenance::cover(item, secret);
                if has_message && !field.describes_event() {
                    hide_in_messages(item.json()?, secret);
                    provenance::refresh(item);
                }
            }
            if !is_found {
                provenance::note_absent(item, &field.parse_steps, self.index);
                if self.hide_in_line(field, item.json()?) {
                    findings.hit = findings.hit.max(Hit::Text);
                    provenance::refresh(item);
                }
            }
        }

        if has_keys {
            self.hide_in_keys(item, findings.secrets.as_deref().unwrap_or_default(), is_change);
        }
        Ok(findings.hit)
    }

    /// Returns whether the value has the field.
    fn hide_field<'a>(
        &'a self,
        field: &'a HiddenField,
        root: &mut NodeMut<'_>,
        is_change: bool,
        findings: &mut Findings<'a>,
    ) -> bool {
        let is_found = self.hide_at(field, &field.path, root, findings);
        let meant: &[PathPattern] = match is_found {
            false if is_change => &field.as_columns,
            false if is_log_event(root.value) => &field.in_log_event,
            _ => &[],
        };
        let in_after: &[PathPattern] = if is_change { &field.in_after } else { &[] };

        let mut has_other = false;
        for path in field.in_before.iter().chain(in_after).chain(meant) {
            has_other |= self.hide_at(field, path, root, findings);
        }
        is_found || has_other
    }

    fn hide_at<'a>(
        &'a self,
        field: &'a HiddenField,
        path: &PathPattern,
        root: &mut NodeMut<'_>,
        findings: &mut Findings<'a>,
    ) -> bool {
        if let Some(secrets) = &mut findings.secrets {
            for indexes in path.items(root.value) {
                let Some(found) = path.get(Node::untyped(root.value), &indexes) else { continue };
                if found.value.as_str().is_none_or(|it| it.len() <= findings.copy_bytes_max) {
                    Secret::collect(found.value, (&field.names, None), self.mask(), secrets);
                }
            }
        }

        let (is_found, is_changed) = self.change(path, root);
        if is_changed {
            findings.hit = Hit::Field;
        }
        is_found
    }

    /// Masks or removes the values at `path`. Returns whether there was one, and whether it changed.
    pub(super) fn change(&self, path: &PathPattern, root: &mut NodeMut<'_>) -> (bool, bool) {
        let Some(mask) = &self.mask else {
            let is_found = path.remove(root);
            return (is_found, is_found);
        };

        let mut is_changed = false;
        let mut mask = |text: &str| {
            let hidden = mask.mask(text);
            is_changed |= hidden != text;
            hidden
        };
        let is_found = path.change(root, &mut |node| {
            // A masked placeholder would overwrite the large value that it stands for.
            if node.value.is_null() || is_unchanged(node.value) {
                return;
            }
            let hidden = match (node.as_node().decimal(), &*node.value) {
                (Some(digits), _) => mask(&digits),
                (None, Value::String(text)) => mask(text),
                (None, other) => mask(&other.to_string()),
            };
            // Only bytes that are untouched keep their type.
            if *node.value != hidden || node.as_node().scale().is_some() {
                *node.value = hidden.into();
                *node.types = TypeTree::Plain;
            }
        });
        (is_found, is_changed)
    }

    /// A line that is not valid JSON is kept whole, as the value or the event's message.
    fn hide_in_line(&self, field: &HiddenField, event: &mut Value) -> bool {
        let line = if event.is_string() { Some(event) } else { event.get_mut("msg") };
        let (Some(in_text), Some(Value::String(text))) = (&field.in_text, line) else {
            return false;
        };

        let hide_value = |found: &Captures<'_>| {
            let (_, [name, value]) = found.extract();
            format!("{name}{}", hidden_text(self.mask(), value))
        };
        let hidden = in_text.replace_all(text, hide_value);
        let is_changed = hidden != text.as_str();
        if is_changed {
            *text = hidden.into_owned();
        }
        is_changed
    }
}

/// Hides the copies of `secret` in the free text of a log event.
fn hide_in_messages(event: &mut Value, secret: &Secret<'_>) {
    let Value::Object(fields) = event else { return };
    let hide = |value: &mut Value| {
        if let Some(hidden) = value.as_str().and_then(|text| secret.hidden_in(text)) {
            *value = hidden.into();
        }
    };

    fields.get_mut("msg").into_iter().for_each(hide);
    for (name, value) in
        fields.get_mut("attrs").and_then(Value::as_object_mut).into_iter().flatten()
    {
        if name == "context" || provenance::is_repeated_message(name) {
            hide(value);
        } else {
            hide_in_prose(value, secret);
        }
    }
}

/// Hides `secret` in the texts of several words in `value`, such as a stack trace. Another field that
/// equals the secret may do so by chance.
fn hide_in_prose(value: &mut Value, secret: &Secret<'_>) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|it| hide_in_prose(it, secret)),
        Value::Object(fields) => fields.values_mut().for_each(|it| hide_in_prose(it, secret)),
        Value::String(text) if *text != secret.text && text.contains(char::is_whitespace) => {
            if let Some(hidden) = secret.hidden_in(text) {
                *text = hidden;
            }
        }
        _ => {}
    }
}

pub(super) fn is_change_event(value: &Value) -> bool {
    let has_images = |event: &Value| {
        field_of(event, "op").is_some_and(Value::is_string)
            && (event.get("after").is_some() || event.get("before").is_some())
    };
    has_images(value) || leading_wrapper_parts(value).is_some_and(|(_, event)| has_images(event))
}

fn is_log_event(value: &Value) -> bool {
    ["ts", "level", "msg"].iter().any(|name| value.get(name).is_some())
}
