//! Converts the lines of one log file to events, and learns the file's layout as it does so.

mod fields;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::fmt;

use serde_json::{Map, Value};

use crate::colours::without_colours;
use crate::event_text::EventText;
use crate::log_layout::access::{AccessLine, AccessValue};
use crate::log_layout::dates::{LogZone, RuledOut};
use crate::log_layout::entry_start::with_whole_header;
use crate::log_layout::file_layout::FileLayout;
use crate::log_layout::invalid_json;
use crate::log_layout::levels::is_everyday_word;
use crate::log_layout::line_prefix::without_prefix;
use crate::log_layout::line_scan::{ColumnScan, LineScan};
use crate::log_layout::trace_lines::{TraceLine, has_trace};
use crate::log_layout::wrappers::Wrapper;
use crate::log_level::{Level, LevelScale};
use crate::log_line_parser::{Line, json_object, syslog_priority};
use crate::log_normalization::Event;
use crate::pipe_record::Item;

/// How many lines [`LogReader::preview`] learns from.
const PREVIEW_LINES_MAX: usize = 200;

/// After those, the reader learns from one line in this many, because that repeats much of the work.
const LEARNING_INTERVAL: u8 = 7;

/// A line without a time continues the previous event only if it is read this soon after it.
const CONTINUATION_NS: i64 = 2_000_000_000;

/// Images and archives give their files a fixed modification time before this one, in 2001.
const MODIFIED_NS_MIN: i64 = 1_000_000_000_000_000_000;

/// The event time until one is found.
const NO_TIME: i64 = i64::MIN;

/// The parts of a line that become fields of its event.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Extraction {
    /// The level, a leading ISO 8601 time, and the fields of a JSON line.
    #[default]
    Basic,
    /// Everything that the detected layout has.
    Full,
    /// The level and the time. The message is the whole line, for a `parse` transform.
    WholeLine,
}

/// The settings of a [`LogReader`].
#[derive(Clone, Debug, Default)]
pub struct LogOptions {
    /// The parts of a line that become fields.
    pub extraction: Extraction,
    /// The zone of times that name none.
    pub zone: LogZone,
    /// The meaning of numeric levels.
    pub scale: LevelScale,
}

/// The layout of one line.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct LineLayout {
    /// The syntax of the application's text.
    pub syntax: LineSyntax,
    /// `docker`, `cri`, `compose`, `kubectl` or `timestamps`, if a container's text is wrapped.
    pub wrapper: Option<&'static str>,
    /// Whether the line has a time.
    pub has_time: bool,
    /// Whether the line states a level.
    pub has_level: bool,
}

/// The syntax of a log line.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LineSyntax {
    /// A web server's access log.
    Access,
    /// A JSON object.
    Json,
    /// Pairs of `key=value`.
    Logfmt,
    /// A time, a host and a program.
    Syslog,
    /// Any other columns with a time or a level.
    Columns,
    /// A stack trace or a runtime's warning without a log header.
    Trace,
    /// A blank or indented line.
    Continuation,
    /// Text with neither a time nor a level, or invalid JSON.
    Unparsed,
}

impl LineSyntax {
    /// Whether a line of this syntax starts an event.
    pub const fn is_event(self) -> bool {
        !matches!(self, Self::Continuation | Self::Unparsed)
    }

    const fn has_fields(self) -> bool {
        matches!(self, Self::Access | Self::Logfmt)
    }

    /// The name in reports and in the `parse` transform.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Access => "access",
            Self::Json => "json",
            Self::Logfmt => "logfmt",
            Self::Syslog => "syslog",
            Self::Columns => "columns",
            Self::Trace => "trace",
            Self::Continuation => "continuation",
            Self::Unparsed => "unparsed",
        }
    }
}

impl fmt::Display for LineLayout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.syntax.name())?;
        self.wrapper.map_or(Ok(()), |wrapper| write!(f, " in {wrapper}"))
    }
}

/// Reads the lines of one file, in order.
#[derive(Clone, Debug)]
pub struct LogReader {
    options: LogOptions,
    layout: FileLayout,
    previewed: usize,
    lines_since_learning: u8,
    previous: Option<PreviousEvent>,
    /// Whether the last line was a request in an access log, without a wrapper.
    follows_request: bool,
    /// Whether the last line had a stack trace, which ends its event.
    follows_trace: bool,
    /// Whether the file has had a request or a line of logfmt.
    has_field_lines: bool,
    /// When the file was last written, if that is known.
    modified_ns: Option<i64>,
}

#[derive(Clone, Copy, Debug)]
struct PreviousEvent {
    ts_ns: i64,
    level: Option<Level>,
    read_ns: i64,
}

impl LogReader {
    /// A reader that has seen no line.
    pub fn new(options: LogOptions) -> Self {
        Self {
            options,
            layout: FileLayout::default(),
            previewed: 0,
            lines_since_learning: 0,
            previous: None,
            follows_request: false,
            follows_trace: false,
            has_field_lines: false,
            modified_ns: None,
        }
    }

    /// Sets the time at which the file was last written. It replaces the time of reading as the
    /// source of a missing year or date, so it must not be older than any line that is read.
    pub fn set_modified(&mut self, modified_ns: i64) {
        self.modified_ns = (modified_ns >= MODIFIED_NS_MIN).then_some(modified_ns);
    }

    /// The time of the last line that had one. It shows which pass of a repeated hour the next is in.
    pub fn last_time_ns(&self) -> Option<i64> {
        self.options.zone.previous_ns
    }

    /// Continues after a line for which [`Self::last_time_ns`] was `time_ns`.
    pub fn resume_after(&mut self, time_ns: Option<i64>) {
        self.options.zone.previous_ns = time_ns;
    }

    fn written_by(&self, now_ns: i64) -> i64 {
        self.modified_ns.map_or(now_ns, |modified_ns| modified_ns.min(now_ns))
    }

    /// Learns from `lines` before they are read, so that a file's first line is read like the rest.
    pub fn preview<'a>(&mut self, lines: impl IntoIterator<Item = &'a str>) {
        for line in lines.into_iter().take(PREVIEW_LINES_MAX - self.previewed) {
            self.read_line(line, 0, true);
            self.previewed += 1;
        }
    }

    /// Converts a line that is read at `now_ns`. Pass it to [`Self::preview`] first.
    pub fn read(&mut self, line: &str, now_ns: i64) -> (Event, LineLayout) {
        self.lines_since_learning = (self.lines_since_learning + 1) % LEARNING_INTERVAL;
        let learns = self.previewed == PREVIEW_LINES_MAX && self.lines_since_learning == 0;
        if self.options.extraction == Extraction::Basic {
            return self.read_line(line, now_ns, learns);
        }

        let (mut event, layout) = self.read_line(line, self.written_by(now_ns), learns);
        if layout.has_time {
            self.options.zone.previous_ns = Some(event.ts_ns);
        }
        self.follows_request = layout.syntax == LineSyntax::Access && layout.wrapper.is_none();
        let level = Level::of_name(&event.level);
        let previous = self.previous.filter(|it| now_ns - it.read_ns <= CONTINUATION_NS);
        if event.ts_ns == NO_TIME {
            event.ts_ns = previous.map_or(self.written_by(now_ns), |it| it.ts_ns);
        }
        if layout.syntax.is_event() {
            let read_ns = previous.filter(|_| !layout.has_time).map_or(now_ns, |it| it.read_ns);
            let may_continue = layout.syntax == LineSyntax::Columns && !self.follows_trace;
            let level = level.filter(|_| may_continue);
            self.previous = Some(PreviousEvent { ts_ns: event.ts_ns, level, read_ns });
        } else if !layout.has_level
            && let Some(inherited) = previous.and_then(|it| it.level)
        {
            // The rest of a message is kept as long as its first line.
            inherited.max(level.unwrap_or(Level::Info)).name().clone_into(&mut event.level);
        }
        (event, layout)
    }

    /// The result of [`Self::read`] and [`Event::into_text_item`], if `line` continues an access log.
    /// It copies the line's fields straight into the text.
    pub fn read_request(&mut self, line: &str, file: &str, now_ns: i64) -> Option<Item> {
        let is_plain = self.follows_request
            && self.options.extraction == Extraction::Full
            && !line.starts_with(['{', '<'])
            && !line.contains('\x1b');
        let access = is_plain.then(|| AccessLine::parse(line))??;
        let ts_ns = access.time.resolve(&self.options.zone, now_ns, RuledOut::default())?;
        self.previous = Some(PreviousEvent { ts_ns, level: None, read_ns: now_ns });

        let mut text = EventText::of_message(ts_ns, access.level(), access.message(), line.len());
        access.fields(|name, value| match value {
            AccessValue::Text(value) => text.string_field(name, value),
            AccessValue::Number(value) => text.number_field(name, value),
        });
        Some(text.into_item(file, now_ns.div_euclid(1_000_000)))
    }

    /// Whether `line` has no fields, although earlier lines were requests or logfmt.
    pub(crate) fn lacks_usual_fields(&self, line: &str) -> bool {
        self.has_field_lines && !self.clone().read(line, 0).1.syntax.has_fields()
    }

    fn read_line(&mut self, line: &str, now_ns: i64, learns: bool) -> (Event, LineLayout) {
        let line = without_colours(line);
        let wrapper = Wrapper::parse(&line);
        let text = wrapper.as_ref().map_or(Cow::Borrowed(&*line), |it| without_colours(&it.text));
        let (mut event, mut layout) = self.read_text(&with_whole_header(&text), now_ns, learns);
        self.has_field_lines |= layout.syntax.has_fields();
        self.read_trace(&text, &mut event, &mut layout);
        layout.wrapper = wrapper.as_ref().map(|it| it.name);
        layout.has_time |= wrapper.as_ref().is_some_and(|it| it.time_ns.is_some());

        match self.options.extraction {
            Extraction::Full => {}
            Extraction::WholeLine => {
                event = Event { level: event.level, ..Event::of_text(text, event.ts_ns) };
            }
            Extraction::Basic if layout.syntax == LineSyntax::Json && wrapper.is_none() => {}
            Extraction::Basic => {
                let mut basic = Event::of_line_without_level(&line, now_ns, self.options.scale);
                if basic.level.is_empty() {
                    basic.level = event.level;
                }
                return (basic, layout);
            }
        }

        // The runtime's time has a year and a zone, which the application's may lack.
        if let Some(wrapper) = wrapper {
            event.ts_ns = wrapper.time_ns.unwrap_or(event.ts_ns);
            for (name, value) in wrapper.attrs {
                event.attrs.entry(name).or_insert(value);
            }
        }
        (event, layout)
    }

    /// Corrects the reading of `text` if it has a stack trace, or is the output of a runtime.
    fn read_trace(&mut self, text: &str, event: &mut Event, layout: &mut LineLayout) {
        let is_unparsed = layout.syntax == LineSyntax::Unparsed;
        let may_be_trace = text.contains('\n')
            || is_unparsed && (text.contains("Error") || text.contains("Exception"))
            || layout.syntax != LineSyntax::Json && text.contains("Warning: ");
        self.follows_trace = false;
        if !may_be_trace {
            return;
        }

        let output = without_prefix(text);
        let first = TraceLine::of_first(output);
        self.follows_trace = has_trace(output);
        // Node.js prints `Trace` for `console.trace`, which is neither a level nor an error.
        let is_call_stack =
            self.follows_trace && (output.starts_with("Trace: ") || output.starts_with("Trace\n"));
        let is_notice = first == TraceLine::Warning || is_call_stack;
        let is_error = (self.follows_trace || is_unparsed) && first.starts_error();
        if is_notice {
            let level = if is_call_stack { Level::Info } else { Level::Warn };
            level.name().clone_into(&mut event.level);
            layout.has_level = true;
        } else if is_error || self.follows_trace && !layout.has_level {
            let level = Level::of_name(&event.level).unwrap_or(Level::Error).max(Level::Error);
            level.name().clone_into(&mut event.level);
        }

        // A class such as `Error`, or a time in the exception's message, is no header.
        let is_trace = self.follows_trace && (is_error || !layout.syntax.is_event());
        if (is_notice || is_trace) && output.len() == text.len() {
            let level = std::mem::take(&mut event.level);
            *event = Event { level, ..Event::of_text(text, NO_TIME) };
            *layout = LineLayout { syntax: LineSyntax::Trace, has_time: false, ..*layout };
        }
    }

    fn read_text(&mut self, text: &str, now_ns: i64, learns: bool) -> (Event, LineLayout) {
        let is_basic = self.options.extraction == Extraction::Basic;
        let layout = |syntax, event: &Event, has_level| LineLayout {
            syntax,
            wrapper: None,
            has_time: event.ts_ns != NO_TIME,
            has_level,
        };

        let repaired = || json_object(&invalid_json::with_quoted_constants(text)?);
        if let Some(object) = json_object(text).or_else(|| (!is_basic).then(repaired)?) {
            let mut event = match is_basic {
                true => Event::of_json_scaled(Value::Object(object), NO_TIME, self.options.scale),
                false => self.of_fields(object, now_ns),
            };
            let layout = layout(LineSyntax::Json, &event, !event.level.is_empty());
            if is_basic && !layout.has_time {
                event.ts_ns = now_ns;
            }
            return (event, layout);
        }

        if let Some(object) = invalid_json::valid_fields(text) {
            let known = self.of_fields(object, now_ns);
            let stated = Level::of_name(&known.level);
            let level = stated.or_else(|| Some(Line::read(text).level?.0)).map_or("", Level::name);
            let event = Event { level: level.to_owned(), ..Event::of_text(text, known.ts_ns) };
            let layout = layout(LineSyntax::Unparsed, &event, stated.is_some());
            return (event, layout);
        }

        let text = with_plain_spaces(text);
        let (priority, rest) = syslog_priority(&text);
        let scan = LineScan::of(rest);
        if learns && let LineScan::Columns(columns) = &scan {
            self.layout.learn(columns, !is_basic);
        }
        let found = self.layout.level(rest, &scan);
        let mut level = priority.map(|(level, _)| level).or(found.map(|it| it.level));
        let mut has_level = priority.is_some() || found.is_some_and(|it| !it.is_guessed);

        let mut event = Event::of_text("", NO_TIME);
        let syntax = match &scan {
            LineScan::Access(_) if is_basic => LineSyntax::Access,
            LineScan::Access(access) => {
                let time = access.time.resolve(&self.options.zone, now_ns, RuledOut::default());
                event.ts_ns = time.unwrap_or(NO_TIME);
                fields::add_request(&mut event, access);
                level = Some(access.level());
                has_level = true;
                LineSyntax::Access
            }
            LineScan::Logfmt(_) if is_basic => LineSyntax::Logfmt,
            LineScan::Logfmt(pairs) => {
                event = self.of_fields(fields::of_pairs(pairs), now_ns);
                has_level |= !event.level.is_empty();
                LineSyntax::Logfmt
            }
            LineScan::Columns(columns) => {
                // The basic layout takes its time from the line's start, and only counts this one.
                let time = match is_basic {
                    true => self.layout.has_time(columns).then_some(now_ns),
                    false => self.layout.time(columns, &self.options.zone, now_ns),
                };
                event.ts_ns = time.unwrap_or(NO_TIME);
                let unresolved = self.layout.written_time(columns).filter(|_| time.is_none());
                if let Some(text) = unresolved {
                    event.attrs.insert("time".to_owned(), text.into());
                }
                let has_header = time.is_some() || unresolved.is_some() || has_level;
                self.read_columns(columns, &mut event, has_header)
            }
        };

        // Any client can make a server log `Failed password`, so such a word must not fill the
        // critical class. Text without a header is more often the output of a crash.
        if !has_level
            && self.options.extraction == Extraction::Full
            && (syntax.is_event() || found.is_some_and(|it| is_everyday_word(rest, it.word)))
        {
            level = level.min(Some(Level::Warn));
        }
        if let Some(level) = level.filter(|_| event.level.is_empty()) {
            level.name().clone_into(&mut event.level);
        }
        let layout = layout(syntax, &event, has_level);
        (event, layout)
    }

    fn read_columns(
        &self,
        scan: &ColumnScan<'_>,
        event: &mut Event,
        has_header: bool,
    ) -> LineSyntax {
        let mut syntax = match has_header {
            true => LineSyntax::Columns,
            false if scan.is_continuation() => LineSyntax::Continuation,
            false => LineSyntax::Unparsed,
        };
        if self.options.extraction != Extraction::Basic {
            let header = self.layout.header(scan);
            fields::add_header(event, &header);
            if !header.host.is_empty() {
                syntax = LineSyntax::Syslog;
            }
        }
        syntax
    }

    fn of_fields(&self, mut object: Map<String, Value>, now_ns: i64) -> Event {
        let zone = &self.options.zone;
        let time = fields::take_time(&mut object, zone, now_ns);
        let mut event = Event::of_json_scaled(Value::Object(object), NO_TIME, self.options.scale);
        // MongoDB's `t` shows that `s` is the level, so it is removed only now.
        let time = time.or_else(|| fields::take_mongodb_time(&mut event.attrs, zone, now_ns));
        event.ts_ns = time.unwrap_or(event.ts_ns);
        fields::complete(&mut event);
        if let Cow::Owned(plain) = without_colours(&event.msg) {
            event.msg = plain;
        }
        event
    }
}

/// Restores the spaces of a line that has only no-break ones, as after a copy from a web page.
fn with_plain_spaces(text: &str) -> Cow<'_, str> {
    if text.bytes().any(|byte| matches!(byte, b' ' | b'\t')) || !text.contains('\u{a0}') {
        return Cow::Borrowed(text);
    }
    Cow::Owned(text.replace('\u{a0}', " "))
}
