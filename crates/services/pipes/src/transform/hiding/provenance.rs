//! Remembers from which characters of which text a record's fields were parsed, so that a hidden
//! field is hidden there too, and nowhere else.
//!
//! Hiding replaces characters one for one, so positions in characters stay valid.

use std::ops::Range;

use keld_filter::{JsonPath, PathPattern};
use keld_schemas::Segment;
use serde_json::Value;

use super::field::HiddenField;
use super::secret::{Secret, follows_name, scalar_text, tokens};
use crate::error::RecordError;
use crate::hiding_state::{Miss, ParsedField, ParsedText};
use crate::pipe_record::{Item, Payload};
use crate::transform::mask::masked;
use crate::transform::parse::Parse;

/// A text of this many bytes does not equal another field by chance.
const UNIQUE_BYTES_MIN: usize = 16;

/// A text or a field with more hidden characters.
struct Change {
    /// `None` for the secret itself.
    name: Option<String>,
    old: String,
    new: String,
}

impl Item {
    /// Notes which attributes have a suffix because `line`, their source, repeats their key.
    pub fn note_repeated_keys(&mut self, line: &str) {
        let attributes = self.node().value.get("attrs").and_then(Value::as_object);
        let names = attributes.into_iter().flat_map(|it| it.keys());
        let repeats: Vec<String> = names
            .filter(|name| without_suffix(name).is_some() && !line.contains(name.as_str()))
            .cloned()
            .collect();
        if !repeats.is_empty() {
            self.provenance.get_or_insert_default().repeats.extend(repeats);
        }
    }

    /// Notes that the field `name` has a suffix because the header of its row repeats a column.
    pub(crate) fn note_repeated_column(&mut self, name: &str) {
        self.provenance.get_or_insert_default().repeats.push(name.to_owned());
    }
}

/// Applies `parse`, the transform at `index`, and notes where its fields came from.
pub(super) fn parse_traced(parse: &Parse, index: usize, item: &mut Item) {
    let input = parse.input(item);
    item.has_missed = !parse.apply(item);
    let Some((text, path)) = input else { return };
    let is_layout = parse.is_line_layout();
    if item.has_missed {
        let miss = Some(Miss { step: index, is_layout, needed_by: None });
        let missed = ParsedText { text, path: Some(path), fields: Vec::new(), miss };
        item.provenance.get_or_insert_default().texts.push(missed);
        return;
    }

    let mut fields = Vec::new();
    for (name, value, span) in parse.fields(&text, item.timestamp_ms) {
        match (span, value.as_str()) {
            (Some(span), Some(value)) => {
                let spans = vec![in_characters(&text, span)];
                fields.push(ParsedField { name, value: value.to_owned(), spans });
            }
            _ => add_located(&text, &name, &value, &mut fields),
        }
    }
    item.note_repeated_keys(&text);

    let path = if path.segments().is_empty() { message_path() } else { path };
    let is_kept = path.get(item.node().value).is_some_and(|it| *it == text);
    let provenance = item.provenance.get_or_insert_default();
    provenance.is_line_parsed |= is_layout;
    for earlier in &mut provenance.texts {
        if !is_kept && earlier.text == text {
            // The rest of an unmatched text is still a risk.
            earlier.path = earlier.miss.map(|_| path.clone());
        }
    }
    provenance.texts.push(ParsedText { text, path: is_kept.then_some(path), fields, miss: None });
}

/// Notes that the message of a request in an access log has its method and the path of its URL.
pub(super) fn note_request(item: &mut Item) {
    // A record that the pipe has only consumed keeps its bytes until a transform changes it.
    let may_be_request = match &item.value {
        Payload::Bytes(bytes) => memchr::memmem::find(bytes, b"\"url\"").is_some(),
        _ => true,
    };
    if !may_be_request || item.json().is_err() {
        return;
    }

    let event = item.node().value;
    let parts = [&event["msg"], &event["attrs"]["method"], &event["attrs"]["url"]];
    let [Some(text), Some(method), Some(url)] = parts.map(Value::as_str) else { return };
    let path = text.strip_prefix(method).and_then(|rest| rest.strip_prefix(' '));
    if !path.is_some_and(|path| url.starts_with(path)) {
        return;
    }

    let field = |name: &str, value: &str, span| ParsedField {
        name: name.to_owned(),
        value: value.to_owned(),
        spans: vec![in_characters(text, span)],
    };
    let fields = vec![
        field("method", method, 0..method.len()),
        field("url", url, method.len() + 1..text.len()),
    ];
    let request =
        ParsedText { text: text.to_owned(), path: Some(message_path()), fields, miss: None };
    item.provenance.get_or_insert_default().texts.push(request);
}

/// The attributes that have another value of the key that `field` names.
pub(super) fn repeats(item: &Item, field: &HiddenField) -> Vec<PathPattern> {
    let is_message = field.has_name(&["msg", "message"]);
    let noted = item.provenance.as_ref().map_or(&[][..], |it| &it.repeats);
    if !is_message && noted.is_empty() {
        return Vec::new();
    }

    // Only the suffix shows the repeated message of an event that an earlier pipe has written.
    let is_copy = |name: &&String| {
        is_message && is_repeated_message(name)
            || noted.contains(name) && without_suffix(name).is_some_and(|it| field.has_name(&[it]))
    };
    let value = item.node().value;
    let (fields, parent) = match value.get("attrs") {
        Some(attributes) => (attributes.as_object(), ".attrs"),
        None => (value.as_object().filter(|_| !noted.is_empty()), ""),
    };
    let names = fields.into_iter().flat_map(|it| it.keys()).filter(is_copy);
    names.filter_map(|name| PathPattern::parse(&format!("{parent}.\"{name}\"")).ok()).collect()
}

pub(super) fn is_repeated_message(name: &str) -> bool {
    matches!(without_suffix(name), Some("msg" | "message"))
}

/// Follows the changes that transforms have made to the parsed texts.
pub(super) fn refresh(item: &mut Item) {
    let (Some(provenance), Payload::Json(record)) = (&mut item.provenance, &item.value) else {
        return;
    };
    for parsed in &mut provenance.texts {
        let current = parsed.path.as_ref().and_then(|path| path.get(record)?.as_str());
        let Some(current) = current.filter(|it| *it != parsed.text) else { continue };
        let is_only_hidden = current.chars().count() == parsed.text.chars().count()
            && current.chars().zip(parsed.text.chars()).all(|(new, old)| new == old || new == '*');
        if !is_only_hidden {
            for field in &mut parsed.fields {
                field.spans = locate(current, &field.name, &field.value);
            }
        }
        current.clone_into(&mut parsed.text);
    }
}

/// Hides `secret` in the texts that it was parsed from, and in their other fields that show it.
pub(super) fn cover(item: &mut Item, secret: &Secret<'_>) {
    let (Some(provenance), Payload::Json(record)) = (&mut item.provenance, &mut item.value) else {
        return;
    };

    // Each change has fewer visible characters than the text before it, so this ends.
    let mut changes =
        vec![Change { name: None, old: secret.text.clone(), new: secret.hidden.clone() }];
    while let Some(change) = changes.pop() {
        for parsed in &mut provenance.texts {
            // A field may be the whole text that it was parsed from.
            let is_whole = parsed.text == change.old
                && (change.name.is_some() || !parsed.is_at_its_path(record));
            let new = match is_whole {
                true => Some(change.new.clone()),
                false => parsed.without(&change, secret),
            };
            let Some(new) = new.filter(|new| *new != parsed.text) else { continue };

            for field in parsed.follow(&new, secret) {
                replace(record, field.name.as_deref(), &field);
                changes.push(field);
            }
            let name = parsed.path.as_ref().and_then(JsonPath::last_field).unwrap_or_default();
            let old = std::mem::replace(&mut parsed.text, new.clone());
            let text = Change { name: Some(name.to_owned()), old, new };
            // A copy of a text that is itself hidden whole was made to be kept.
            let is_own = is_whole && change.name.is_none();
            if let Some(path) = parsed.path.as_ref().filter(|_| !is_own) {
                // A `rename` may have moved the text.
                let is_moved = !is_whole && !path.get(record).is_some_and(|it| *it == text.old);
                replace(record, (!is_moved).then_some(name), &text);
            }
            if !is_own {
                changes.push(text);
            }
        }
    }
}

/// Notes that the transform `step` lacks a field that the transforms `parse_steps` can set.
pub(super) fn note_absent(item: &mut Item, parse_steps: &[usize], step: usize) {
    let texts = item.provenance.iter_mut().flat_map(|it| &mut it.texts);
    for miss in texts.filter_map(|it| it.miss.as_mut()).filter(|it| parse_steps.contains(&it.step))
    {
        miss.needed_by.get_or_insert(step);
    }
}

/// Fails if the record still has a text in which a field could not be found and hidden.
pub(super) fn check_unmatched(item: &Item) -> Result<(), RecordError> {
    let Some(provenance) = &item.provenance else { return Ok(()) };
    let record = item.node().value;
    for parsed in &provenance.texts {
        let Some(Miss { step, is_layout, needed_by: Some(hiding) }) = parsed.miss else { continue };
        let at_path = parsed.path.as_ref().and_then(|path| path.get(record)?.as_str());
        let text = at_path.or_else(|| has_text(record, &parsed.text).then_some(&parsed.text));
        let is_readable = text.is_some_and(|it| it.contains(char::is_alphanumeric));
        if is_readable && !(is_layout && provenance.is_line_parsed) {
            return Err(RecordError::Unmatched { parse: step + 1, hiding: hiding + 1 });
        }
    }
    Ok(())
}

impl ParsedText {
    fn is_at_its_path(&self, record: &Value) -> bool {
        self.path.as_ref().and_then(|path| path.get(record)).is_some_and(|it| *it == self.text)
    }

    /// The text with `change` applied to the field that has changed, if that is one of its own.
    fn without(&mut self, change: &Change, secret: &Secret<'_>) -> Option<String> {
        let has_name = |field: &ParsedField| match &change.name {
            Some(name) => field.name == *name,
            None => secret.has_name(&field.name),
        };
        // A type or a `compute` may have changed the secret's spelling.
        let is_exact = change.name.is_some()
            || self.fields.iter().any(|it| has_name(it) && it.value == change.old);
        let is_changed = |it: &ParsedField| has_name(it) && (!is_exact || it.value == change.old);
        if !self.fields.iter().any(is_changed) {
            return None;
        }

        let mut letters: Vec<char> = self.text.chars().collect();
        for field in self.fields.iter_mut().filter(|it| is_changed(it)) {
            if field.spans.is_empty() {
                letters.fill('*');
            }
            for span in &field.spans {
                let Some(place) = letters.get_mut(span.clone()) else { continue };
                let mut old = change.old.chars();
                let is_start =
                    place.iter().all(|it| old.next().is_some_and(|old| old == *it || *it == '*'));
                let mut new = change.new.chars().filter(|_| is_start);
                for letter in place {
                    if new.next() != Some(*letter) {
                        *letter = '*';
                    }
                }
            }
            field.value.clone_from(&change.new);
        }

        let text = String::from_iter(letters);
        Some(secret.hidden_in(&text).unwrap_or(text))
    }

    /// The changes of the fields that show `secret`, given that the text becomes `new`.
    fn follow(&mut self, new: &str, secret: &Secret<'_>) -> Vec<Change> {
        let mut changes = Vec::new();
        for field in self.fields.iter_mut().filter(|it| secret.is_shown_by(&it.value)) {
            let Some(span) = field.spans.first() else { continue };
            let part = |text: &str| String::from_iter(text.chars().take(span.end).skip(span.start));
            let (before, after) = (part(&self.text), part(new));
            let hidden = match field.value.contains(&before) {
                _ if before == after || field.value.starts_with(&after) => continue,
                true => field.value.replacen(&before, &after, 1),
                false => secret.hidden_in(&field.value).unwrap_or_else(|| masked(&field.value, 0)),
            };
            if hidden != field.value {
                let old = std::mem::replace(&mut field.value, hidden.clone());
                changes.push(Change { name: Some(field.name.clone()), old, new: hidden });
            }
        }
        changes
    }
}

fn message_path() -> JsonPath {
    vec![Segment::Field("msg".to_owned())].into()
}

/// `card` for `card_2`.
fn without_suffix(name: &str) -> Option<&str> {
    let (stem, suffix) = name.rsplit_once('_')?;
    suffix.parse::<usize>().ok().map(|_| stem)
}

fn in_characters(text: &str, bytes: Range<usize>) -> Range<usize> {
    let start = text[..bytes.start].chars().count();
    start..start + text[bytes].chars().count()
}

/// Adds each scalar of `value`, which a layout has found in `text`, to `fields`.
fn add_located(text: &str, name: &str, value: &Value, fields: &mut Vec<ParsedField>) {
    match value {
        Value::Array(items) => items.iter().for_each(|it| add_located(text, name, it, fields)),
        Value::Object(inner) => {
            inner.iter().for_each(|(name, it)| add_located(text, name, it, fields));
        }
        scalar => fields.extend(scalar_text(scalar).filter(|it| !it.is_empty()).map(|value| {
            ParsedField { name: name.to_owned(), spans: locate(text, name, &value), value }
        })),
    }
}

/// The likeliest places of a field: after its name, or else as a word, or else anywhere.
fn locate(text: &str, name: &str, value: &str) -> Vec<Range<usize>> {
    let quoted = Value::from(value).to_string();
    let escaped = &quoted[1..quoted.len() - 1];
    let mut found: Vec<_> = tokens(text, value).collect();
    if escaped != value {
        found.extend(tokens(text, escaped));
    }

    let is_edge =
        |it: Option<char>| it.is_none_or(|it| it.is_whitespace() || "\"'[]=,".contains(it));
    let is_word = |at: &Range<usize>| {
        is_edge(text[..at.start].chars().next_back()) && is_edge(text[at.end..].chars().next())
    };
    if found.iter().any(|at| follows_name(text, at, name)) {
        found.retain(|at| follows_name(text, at, name));
    } else if found.iter().any(is_word) {
        found.retain(is_word);
    }
    found.into_iter().map(|at| in_characters(text, at)).collect()
}

/// Applies `change` to the fields called `name`, and to all if it is `None` or the value is long.
fn replace(value: &mut Value, name: Option<&str>, change: &Change) {
    let name = name.filter(|_| change.old.len() < UNIQUE_BYTES_MIN);
    match value {
        Value::Array(items) => items.iter_mut().for_each(|it| replace(it, name, change)),
        Value::Object(fields) => {
            for (own, value) in fields {
                replace(value, name.filter(|name| name != own), change);
            }
        }
        scalar if name.is_none() && scalar_text(scalar).is_some_and(|it| it == change.old) => {
            *scalar = change.new.as_str().into();
        }
        _ => {}
    }
}

fn has_text(value: &Value, text: &str) -> bool {
    match value {
        Value::Array(items) => items.iter().any(|it| has_text(it, text)),
        Value::Object(fields) => fields.values().any(|it| has_text(it, text)),
        other => other == text,
    }
}
