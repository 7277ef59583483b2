//! Writes an event straight to JSON text, for a pipe in which no transform needs its tree.
//!
//! The text equals that of [`Event::into_json`], whose maps hash and allocate each name.

use serde::Serialize;

use crate::log_level::Level;
use crate::log_normalization::{Event, record_timestamp_ms};
use crate::pipe_record::{Item, Payload};
use crate::timestamps;

/// The bytes that a typical event adds to its line.
const OVERHEAD_BYTES: usize = 320;

const ATTRS_START: &[u8] = b"\"attrs\":{";

/// The text of an event, up to the place of its next attribute.
pub(crate) struct EventText {
    text: Vec<u8>,
    level: String,
    ts_ns: i64,
}

impl EventText {
    fn start(ts_ns: i64, level_name: &str, line_bytes: usize) -> Self {
        let text = Vec::with_capacity(line_bytes + OVERHEAD_BYTES);
        let mut own = Self { text, level: String::new(), ts_ns };
        own.text.extend_from_slice(b"{\"ts\":\"");
        timestamps::write(ts_ns, &mut own.text);
        own.text.extend_from_slice(b"\",");
        own.string_field("level", level_name);
        own
    }

    /// The text of an event that has only these fields and attributes.
    pub(crate) fn of_message(ts_ns: i64, level: Level, message: &str, line_bytes: usize) -> Self {
        let mut own = Self::start(ts_ns, level.name(), line_bytes);
        level.name().clone_into(&mut own.level);
        if !message.is_empty() {
            own.string_field("msg", message);
        }
        own.text.extend_from_slice(ATTRS_START);
        own
    }

    fn new(mut event: Event, line_bytes: usize) -> Self {
        let level = event.level.to_lowercase();
        let known = if level.is_empty() { Some(Level::Info) } else { Level::of_name(&event.level) };
        let name = known.map_or(level.as_str(), |it| it.name());
        let mut own = Self::start(event.ts_ns, name, line_bytes);
        own.level = level;
        for (name, text) in event.take_texts() {
            own.string_field(name, &text);
        }

        own.text.extend_from_slice(ATTRS_START);
        for (name, value) in &event.attrs {
            own.write_string(name, b':');
            own.write(value, b',');
        }
        own
    }

    /// Adds a field whose name needs no escapes.
    pub(crate) fn string_field(&mut self, name: &'static str, value: &str) {
        self.write_plain(name, b':');
        self.write_string(value, b',');
    }

    /// Like [`Self::string_field`], for a number.
    pub(crate) fn number_field(&mut self, name: &'static str, value: u64) {
        self.write_plain(name, b':');
        self.write(&value, b',');
    }

    fn write_string(&mut self, value: &str, separator: u8) {
        if needs_escapes(value.as_bytes()) {
            self.write(value, separator);
        } else {
            self.write_plain(value, separator);
        }
    }

    fn write_plain(&mut self, value: &str, separator: u8) {
        self.text.push(b'"');
        self.text.extend_from_slice(value.as_bytes());
        self.text.push(b'"');
        self.text.push(separator);
    }

    fn write(&mut self, value: &(impl Serialize + ?Sized), separator: u8) {
        // Writing to memory does not fail.
        serde_json::to_writer(&mut self.text, value).ok();
        self.text.push(separator);
    }

    /// Ends the text with the attribute `file`.
    pub(crate) fn into_item(mut self, file: &str, now_ms: i64) -> Item {
        self.text.extend_from_slice(b"\"file\":");
        self.write_string(file, b'}');
        self.text.push(b'}');

        let timestamp_ms = record_timestamp_ms(self.ts_ns, now_ms);
        Item {
            value: Payload::Bytes(self.text.into()),
            level: self.level,
            timestamp_ms,
            ..Item::default()
        }
    }
}

/// The loop has no early exit, so that the compiler can vectorize it.
fn needs_escapes(mut bytes: &[u8]) -> bool {
    let mut is_found = false;
    while let [byte, rest @ ..] = bytes {
        is_found |= (*byte < b' ') | (*byte == b'"') | (*byte == b'\\');
        bytes = rest;
    }
    is_found
}

impl Event {
    /// Like [`Self::into_item`] after adding the attribute `file`, which the event must not have.
    pub fn into_text_item(self, file: &str, now_ms: i64) -> Item {
        let line_bytes = self.msg.len();
        EventText::new(self, line_bytes).into_item(file, now_ms)
    }
}
