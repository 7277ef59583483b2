//! Decides what a pipe hides: every copy of a value that a `mask` or `remove` names
//! (`docs/design/dead-letters-and-masks.md`).
//!
//! [`link`] tells each transform once what the others mean for it, so that [`Transform::apply`]
//! gives the same result in a running pipe, in `keld pipe test` and in an erasure.

mod field;
mod hide;
mod keys;
mod provenance;
mod secret;
#[cfg(test)]
mod tests;

use self::field::FieldPath;
pub(super) use self::hide::Hide;
use self::hide::Hit;
use super::{Action, Transform};
use crate::error::RecordError;
use crate::lookup_tables::LookupTables;
use crate::pipe_record::{Item, Payload};

/// The prefix of Keld's own headers, which have no data of the record.
const OWN_HEADERS: &[u8] = b"__keld.";

/// The work of one transform for the pipe's `mask` and `remove` transforms.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct HidingDuties {
    index: usize,
    /// Whether a transform at or after this one has yet to hide something.
    is_pending: bool,
    /// Whether no later transform can hide or drop a text that `parse` has not matched.
    checks_unmatched: bool,
    /// Whether the method or the URL of a request must be found in its message.
    traces_requests: bool,
    /// The index of the `mask` whose result this `key` transform takes.
    masked_by: Option<usize>,
}

/// Prepares `steps`, which are those of one pipe. `source_key` is the field from which the source
/// takes the key, or empty.
pub(crate) fn link(steps: &mut [Transform], source_key: &str) {
    if !steps.iter().any(Transform::is_protective) {
        return;
    }

    let mut key = (!source_key.is_empty()).then(|| vec![FieldPath::field(source_key)]);
    for index in 0..steps.len() {
        let (earlier, [step, ..]) = steps.split_at_mut(index) else { break };
        step.duties.index = index;
        match &mut step.action {
            Action::Hide(hide) => hide.link(earlier, key.as_deref().unwrap_or_default()),
            Action::Key(path) => {
                let names = FieldPath::of(path).with_earlier_names(earlier);
                let masks = |it: &Transform| it.as_hide().is_some_and(|it| it.masks_any(&names));
                step.duties.masked_by = earlier.iter().position(masks);
                key = Some(names);
            }
            _ => {}
        }
    }

    let has_parse = steps.iter().any(Transform::is_parse);
    let last = steps.iter().rposition(|step| {
        step.is_protective()
            || has_parse && matches!(step.action, Action::Project(_) | Action::Filter(_))
    });
    let traces_requests = steps.iter().filter_map(Transform::as_hide).any(Hide::concerns_requests);
    for (index, step) in steps.iter_mut().enumerate() {
        step.duties.is_pending = Some(index) <= last;
        step.duties.checks_unmatched = has_parse && Some(index) == last;
        step.duties.traces_requests = traces_requests && (index == 0 || step.is_parse());
    }
}

impl Transform {
    /// Applies the transform. Returns false if the item is filtered out.
    pub fn apply(&self, item: &mut Item, latest: &LookupTables) -> Result<bool, RecordError> {
        let duties = &self.duties;
        if duties.traces_requests {
            provenance::note_request(item);
        }

        let is_kept = match &self.action {
            Action::Parse(parse) if duties.is_pending && !self.skips(item) => {
                provenance::parse_traced(parse, duties.index, item);
                if duties.traces_requests {
                    provenance::note_request(item);
                }
                true
            }
            _ => self.apply_by_kind(item, latest)?,
        };

        if self.changes_key() {
            item.hidden_key = duties.masked_by.and_then(|step| keys::masked_key(item, step));
        }
        if is_kept && duties.checks_unmatched {
            provenance::check_unmatched(item)?;
        }
        Ok(is_kept)
    }

    /// Applies a `mask` or `remove` transform. Returns whether it has hidden its field as well as it
    /// would if the field were not inside a text.
    pub(crate) fn hide(&self, item: &mut Item) -> Result<bool, RecordError> {
        let Some(hide) = self.as_hide() else { return Ok(false) };
        Ok(match hide.apply(item)? {
            Hit::Nothing => false,
            Hit::Text => hide.mask().is_some(),
            Hit::Field => true,
        })
    }

    pub(super) fn as_hide(&self) -> Option<&Hide> {
        if let Action::Hide(hide) = &self.action { Some(hide) } else { None }
    }
}

/// Hides in `item` what `steps` from `index` on would have hidden, had that one not failed with
/// `error`. Returns an error that quotes no hidden value.
pub(crate) fn conceal(
    steps: &[Transform],
    index: usize,
    item: &mut Item,
    latest: &LookupTables,
    error: RecordError,
) -> RecordError {
    let rest = steps.get(index..).unwrap_or_default();
    let Some(failed) = rest.first().filter(|step| step.duties.is_pending) else { return error };

    let topic = item.topic.clone();
    // The later paths are only right if the transforms that move fields succeed.
    let is_hidden = rest.iter().take_while(|step| step.duties.is_pending).all(|step| {
        step.apply(item, latest).is_ok()
            || !(step.is_protective() || matches!(step.action, Action::Rename { .. }))
    });
    if !is_hidden || provenance::check_unmatched(item).is_err() {
        withhold(item);
    }
    item.topic = topic;

    let may_quote = match &error {
        RecordError::NotJson(_) | RecordError::Path(_) | RecordError::Unmatched { .. } => false,
        RecordError::Compute(text) | RecordError::KeyNotFound { key: text, .. } => {
            text.contains(['{', '['])
                || steps.iter().any(Transform::is_parse)
                || ["msg", "key", "value", "header"].iter().any(|it| failed.text.contains(it))
                || rest.iter().filter_map(Transform::as_hide).any(|it| it.is_read_by(failed))
        }
        _ => true,
    };
    if may_quote { RecordError::Concealed(failed.text.clone()) } else { error }
}

/// The `mask` among `steps` whose result is the column `name` of a sink's row.
pub(crate) fn mask_of_column<'a>(steps: &'a [Transform], name: &str) -> Option<&'a Transform> {
    let masks = |(index, step): &(usize, &Transform)| {
        let mut fields =
            step.as_hide().filter(|it| it.mask().is_some()).into_iter().flat_map(|it| &it.fields);
        fields.any(|field| field.becomes_column(name, &steps[index + 1..]))
    };
    steps.iter().enumerate().find(masks).map(|(_, step)| step)
}

/// Leaves nothing of the record's data in `item`.
pub(crate) fn withhold(item: &mut Item) {
    item.key = None;
    item.value = Payload::Nothing;
    item.headers.retain(|(name, _)| name.starts_with(OWN_HEADERS));
}
