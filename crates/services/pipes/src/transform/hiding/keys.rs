//! Hides a field in the record's key and headers, unless different rows would then share a key.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use keld_filter::read_json;
use keld_schemas::{NodeMut, TypeTree};
use serde_json::Value;

use super::OWN_HEADERS;
use super::hide::{Hide, is_change_event};
use super::secret::{Secret, hidden_text, scalar_text};
use crate::hiding_state::HiddenKey;
use crate::pipe_record::{Item, Payload};
use crate::postgres::{NEW_KEY, OLD_KEY};

/// The mark of a key that was taken from a field which the transform `step` may have masked.
pub(super) fn masked_key(item: &Item, step: usize) -> Option<HiddenKey> {
    let is_needed = matches!(item.value, Payload::Nothing) || is_change_event(item.node().value);
    item.key.as_ref()?.contains(&b'*').then_some(HiddenKey { step, is_needed })
}

impl Hide {
    /// Hides the fields and the `secrets` of the value in the key and the headers of `item`.
    pub(super) fn hide_in_keys(&self, item: &mut Item, secrets: &[Secret<'_>], is_change: bool) {
        for (name, value) in &mut item.headers {
            let Some(bytes) = value.as_ref().filter(|_| !name.starts_with(OWN_HEADERS)) else {
                continue;
            };
            let is_key = name == NEW_KEY || name == OLD_KEY;
            let by_path = is_key.then(|| self.without_fields(bytes, &mut TypeTree::Unknown));
            if let Some(hidden) = by_path.flatten().or_else(|| without_secrets(bytes, secrets)) {
                *value = Some(hidden);
            }
        }

        let Some(key) = item.key.clone() else { return };
        let is_taken = self.fields.iter().any(|field| field.is_key);
        let is_remembered = matches!(item.value, Payload::Nothing)
            && !key.starts_with(b"{")
            && self.has_found_key.load(Ordering::Relaxed);
        let hidden = if is_taken {
            self.whole_key(&key)
        } else if let Some(hidden) = self.without_fields(&key, &mut item.key_types) {
            item.key = Some(hidden).filter(|it| it != "{}");
            item.hidden_key = Some(HiddenKey { step: self.index, is_needed: is_change });
            return;
        } else if is_remembered {
            self.whole_key(&key)
        } else {
            // A value that the record still shows in another field is no secret in the key either.
            let copies = secrets.iter().filter(|secret| {
                may_have(&key, secret) && !has_scalar(item.node().value, &secret.text)
            });
            let Some(hidden) = without_secrets(&key, copies) else { return };
            self.has_found_key.store(true, Ordering::Relaxed);
            Some(hidden).filter(|it| self.mask().is_some() || it.iter().any(|it| *it != b'*'))
        };

        if hidden.as_ref() != Some(&key) {
            let is_needed = is_change || is_taken && hidden.is_none();
            item.hidden_key = Some(HiddenKey { step: self.index, is_needed });
            item.key = hidden;
            item.key_types = TypeTree::Unknown;
        }
    }

    fn whole_key(&self, key: &[u8]) -> Option<Bytes> {
        self.mask().map(|mask| hidden_text(Some(mask), &String::from_utf8_lossy(key)).into())
    }

    /// The JSON object `key` after the transform, if that changes it.
    fn without_fields(&self, key: &[u8], types: &mut TypeTree) -> Option<Bytes> {
        let names = || self.fields.iter().flat_map(|field| &field.names);
        // Most keys have none of the fields, and are not worth parsing.
        let may_have_field = key.trim_ascii_start().starts_with(b"{")
            && (key.contains(&b'\\')
                || names().any(|name| memchr::memmem::find(key, name.as_bytes()).is_some()));
        let mut value = may_have_field.then(|| read_json(key).ok())??;

        let mut root = NodeMut { value: &mut value, types };
        let mut is_changed = false;
        for path in self.fields.iter().flat_map(|field| &field.in_key) {
            is_changed |= self.change(path, &mut root).1;
        }
        is_changed.then(|| value.to_string().into())
    }
}

/// Whether `key` may have a copy of `secret`. A field inside a hidden object does not count, because
/// such an object is more often left out for its size, and has the record's ID.
fn may_have(key: &[u8], secret: &Secret<'_>) -> bool {
    secret.inner_name.is_none()
        && (secret.mask.is_some_and(|mask| mask.pattern().is_some())
            || memchr::memmem::find(key, secret.text.as_bytes()).is_some())
}

/// The text `bytes` without the copies of `secrets`, if it has any.
fn without_secrets<'a, 'b: 'a>(
    bytes: &[u8],
    secrets: impl IntoIterator<Item = &'a Secret<'b>>,
) -> Option<Bytes> {
    let text = std::str::from_utf8(bytes).ok()?;
    let mut changed: Option<String> = None;
    for secret in secrets {
        let current = changed.as_deref().unwrap_or(text);
        changed = match secret.is_whole_copy(current) {
            true => Some(secret.hidden.clone()),
            false => secret.hidden_in(current).or(changed),
        };
    }
    changed.map(Bytes::from)
}

fn has_scalar(value: &Value, text: &str) -> bool {
    match value {
        Value::Array(items) => items.iter().any(|it| has_scalar(it, text)),
        Value::Object(fields) => fields.values().any(|it| has_scalar(it, text)),
        scalar => scalar_text(scalar).is_some_and(|it| it == text),
    }
}
