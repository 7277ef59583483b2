//! Reads the log lines of a pipe's file, so that neither the basic layout nor a part of a line keeps
//! a field from a `mask` or `remove`.

use serde_json::json;

use crate::line_framing::{Completeness, TextSegment};
use crate::log_layout::wrappers::Wrapper;
use crate::log_line_parser::json_object;
use crate::log_normalization::Event;
use crate::log_reader::{Extraction, LineLayout, LineSyntax, LogOptions, LogReader};
use crate::pipe_record::Item;
use crate::transform::Transform;

/// A program that buffers its output writes it in multiples of this size.
const BLOCK_BYTES: u64 = 4096;

/// A [`LogReader`] that reads a line in full if a transform would otherwise miss its field.
#[derive(Debug)]
pub struct LineReader {
    reader: LogReader,
    hidden: Option<Box<HiddenFields>>,
    hides_fields: bool,
}

/// The transforms that hide data, and a reader that extracts every field.
#[derive(Debug)]
struct HiddenFields {
    steps: Vec<Transform>,
    reader: LogReader,
}

impl LineReader {
    /// A reader for a pipe with the transforms `steps`.
    pub fn new(options: LogOptions, steps: &[Transform]) -> Self {
        let hidden = HiddenFields::of(&options, steps).map(Box::new);
        let hides_fields = steps.iter().any(Transform::is_protective);
        Self { reader: LogReader::new(options), hidden, hides_fields }
    }

    /// The reason why no record may have the text of `line`, not even a dead-letter record: it is
    /// only a part of a line, and a transform hides fields.
    pub fn refusal(&self, line: &TextSegment) -> Option<String> {
        if !self.hides_fields || !self.is_part(line) {
            return None;
        }

        let number = line.line.map(|number| format!(" in line {number}")).unwrap_or_default();
        let advice = if line.part > 0 { ", and check source.event.bytes.max" } else { "" };
        Some(format!(
            "the text{number} that ends at byte {} is left out, because it is only a part of a line, \
             in which `mask` and `remove` cannot find their fields: take it from the file{advice}",
            line.end
        ))
    }

    fn is_part(&self, line: &TextSegment) -> bool {
        if line.part == 0 && line.completeness == Completeness::Whole {
            return false;
        }
        if line.invalid.is_some() {
            return true;
        }

        let wrapper = Wrapper::parse(&line.text);
        let text = wrapper.as_ref().map_or(&*line.text, |it| &*it.text);
        if text.trim().is_empty() || json_object(text).is_some() {
            return false;
        }
        // A missing line break alone shows nothing.
        line.part > 0
            || line.completeness != Completeness::Unterminated
            || text.starts_with('{')
            || !text.matches('"').count().is_multiple_of(2)
            || line.end.is_multiple_of(BLOCK_BYTES)
            || self.reader.lacks_usual_fields(&line.text)
    }

    /// See [`LogReader::preview`].
    pub fn preview<'a>(&mut self, lines: impl Iterator<Item = &'a str> + Clone) {
        if let Some(hidden) = &mut self.hidden {
            hidden.reader.preview(lines.clone());
        }
        self.reader.preview(lines);
    }

    /// See [`LogReader::set_modified`].
    pub fn set_modified(&mut self, modified_ns: i64) {
        self.reader.set_modified(modified_ns);
    }

    /// See [`LogReader::last_time_ns`].
    pub fn last_time_ns(&self) -> Option<i64> {
        self.reader.last_time_ns()
    }

    /// See [`LogReader::resume_after`].
    pub fn resume_after(&mut self, time_ns: Option<i64>) {
        self.reader.resume_after(time_ns);
    }

    /// See [`LogReader::read`].
    pub fn read(&mut self, line: &str, now_ns: i64) -> (Event, LineLayout) {
        let (event, layout) = self.reader.read(line, now_ns);
        let has_all_fields = layout.syntax == LineSyntax::Json && layout.wrapper.is_none();
        let hidden = self.hidden.as_mut().filter(|_| !has_all_fields);
        let full = hidden.and_then(|it| it.reveal(line, &event, now_ns));
        (full.unwrap_or(event), layout)
    }

    /// See [`LogReader::read_request`].
    pub fn read_request(&mut self, line: &str, file: &str, now_ns: i64) -> Option<Item> {
        self.reader.read_request(line, file, now_ns)
    }
}

impl HiddenFields {
    /// Returns `None` if `steps` hide nothing, or get all fields anyway.
    fn of(options: &LogOptions, steps: &[Transform]) -> Option<Self> {
        if options.extraction != Extraction::Basic || steps.iter().any(Transform::is_parse) {
            return None;
        }

        let steps: Vec<_> = steps.iter().filter(|step| step.is_protective()).cloned().collect();
        let reader = LogReader::new(LogOptions { extraction: Extraction::Full, ..options.clone() });
        (!steps.is_empty()).then_some(Self { steps, reader })
    }

    /// The full reading of `line`, if a transform finds its field there, but not in `basic`.
    fn reveal(&mut self, line: &str, basic: &Event, now_ns: i64) -> Option<Event> {
        // Mask the message first, so that the extracted fields contain no masked text.
        let mut text = Item::new(json!({ "msg": line }), 0);
        self.hide(&mut text);
        let (full, _) = self.reader.read(text.json().ok()?.get("msg")?.as_str()?, now_ns);

        let [in_full, in_basic] = [&full, basic].map(|it| self.hide(&mut it.clone().into_item(0)));
        in_full.iter().zip(in_basic).any(|(full, basic)| *full && !basic).then_some(full)
    }

    /// Applies the transforms, and returns for each whether it changed `item`.
    fn hide(&self, item: &mut Item) -> Vec<bool> {
        self.steps.iter().map(|step| step.hide(item) == Ok(true)).collect()
    }
}
