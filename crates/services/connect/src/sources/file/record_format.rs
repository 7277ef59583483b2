//! The settings with which the `file` source turns a file's bytes into records.

use keld_config::{Encoding, encoding_of};
use keld_pipes::event_framing::{EventFramer, EventPosition, EventStart};
use keld_pipes::line_framing::TextSegment;
use keld_pipes::rows::{Row, RowError, RowOptions};
use keld_pipes::{
    Extraction, Item, LevelScale, LineReader, LineSyntax, LogOptions, LogZone, Options, Payload,
    Transform,
};

use super::row_format::{row_options, with_advice};
use crate::connector_traits::{LEVEL_SCALE, named_encoding};
use crate::pipe_error::PipeError;

/// How a `file` source reads each of its files.
#[derive(Debug)]
pub(super) struct RecordFormat {
    starts: EventStart,
    pub(super) bytes_max: usize,
    /// How many parts of one line or row are written. The next one reports that the rest is skipped.
    pub(super) parts_max: u32,
    pub(super) ratio_max: u64,
    pub(super) logs: LogOptions,
    pub(super) steps: Vec<Transform>,
    /// `None` for log lines.
    pub(super) rows: Option<RowOptions>,
    pub(super) encoding: Option<&'static Encoding>,
    /// Whether the records need their JSON tree, and not only their text.
    pub(super) needs_trees: bool,
}

impl RecordFormat {
    pub(super) fn new(options: &Options, steps: &[Transform]) -> Result<Self, PipeError> {
        let bytes_max = usize::try_from(options.number("event.bytes.max")).unwrap_or(usize::MAX);
        let parts_max = options.number("line.bytes.max").div_ceil(bytes_max as u64);

        Ok(Self {
            rows: row_options(options, steps, bytes_max)?,
            encoding: named_encoding(options)?,
            starts: event_start(options)?,
            bytes_max,
            parts_max: u32::try_from(parts_max).unwrap_or(u32::MAX),
            ratio_max: options.number("gzip.ratio.max"),
            logs: log_options(options, steps)?,
            steps: steps.to_vec(),
            needs_trees: !steps.is_empty(),
        })
    }

    /// The encoding of a file that starts with `head`, and the length of its byte-order mark.
    pub(super) fn encoding_of(&self, head: &[u8]) -> (&'static Encoding, usize) {
        encoding_of(head, self.encoding)
    }

    /// A framer for a log whose next bytes are at `position`.
    pub(super) fn event_framer(
        &self,
        position: EventPosition,
        encoding: &'static Encoding,
    ) -> EventFramer {
        EventFramer::new(position, encoding, self.starts.clone(), self.bytes_max)
            .with_transforms(&self.steps)
    }

    /// Whether the part with this number, from 1, comes after the one that reports the limit.
    pub(super) fn skips_part(&self, part: u32) -> bool {
        part.saturating_sub(1) > self.parts_max
    }

    fn hides_fields(&self) -> bool {
        self.steps.iter().any(Transform::is_protective)
    }

    /// Converts a row of the file at `path` to a pipe record.
    pub(super) fn row_item(&self, row: Row, path: &str, now_ns: i64) -> Item {
        let Row { item, error, line } = row;
        let error = error.map(|error| match error {
            RowError::Encoding(name) | RowError::HeaderEncoding(name) => {
                format!("{error}: {}", encoding_advice(name))
            }
            RowError::Date(_) if self.hides_fields() => {
                "a cell does not have the type of its column".to_owned()
            }
            _ => with_advice(&error),
        });
        let parse_error = error.map(|error| format!("{path}, line {line}: {error}"));
        Item { timestamp_ms: now_ns.div_euclid(1_000_000), parse_error, ..item }
    }

    /// Converts a line of the file at `path` to a pipe record.
    pub(super) fn line_item(
        &self,
        reader: &mut LineReader,
        piece: &TextSegment,
        encoding: &'static Encoding,
        path: &str,
        now_ns: i64,
    ) -> (Item, LineSyntax) {
        let now_ms = now_ns.div_euclid(1_000_000);
        if let Some(reason) = reader.refusal(piece) {
            let parse_error = Some(format!("{path}: {reason}"));
            let item = Item { timestamp_ms: now_ms, parse_error, ..Item::default() };
            return (item, LineSyntax::Continuation);
        }
        if piece.part > self.parts_max {
            let bytes = piece.invalid.clone().unwrap_or_else(|| piece.text.clone().into());
            let item = Item {
                value: Payload::Bytes(bytes),
                timestamp_ms: now_ms,
                parse_error: Some(skipped_rest(path, piece.end)),
                ..Item::default()
            };
            return (item, LineSyntax::Continuation);
        }
        if let Some(bytes) = &piece.invalid {
            let place = match piece.line {
                Some(line) => format!("line {line}"),
                None => format!("the line that ends at byte {}", piece.end),
            };
            let item = Item {
                value: Payload::Bytes(bytes.clone()),
                timestamp_ms: now_ms,
                parse_error: Some(format!("{path}: {place} {}", invalid_line(bytes, encoding))),
                ..Item::default()
            };
            return (item, LineSyntax::Continuation);
        }

        let is_plain = !self.needs_trees && piece.part == 0;
        if is_plain && let Some(item) = reader.read_request(&piece.text, path, now_ns) {
            return (item, LineSyntax::Access);
        }
        let (mut event, layout) = reader.read(&piece.text, now_ns);
        if is_plain && !event.attrs.contains_key("file") {
            return (event.into_text_item(path, now_ms), layout.syntax);
        }

        let own = event.attrs.insert("file".to_owned(), path.into());
        if let Some(own) = own.filter(|_| self.logs.extraction == Extraction::Full) {
            event.attrs.insert("source_file".to_owned(), own);
        }
        if piece.part > 0 {
            event.attrs.insert("part".to_owned(), piece.part.into());
        }

        let mut item = event.into_item(now_ms);
        if layout.syntax == LineSyntax::Logfmt && self.hides_fields() {
            item.note_repeated_keys(&piece.text);
        }
        // `parse` completes its times from the time of reading.
        if self.logs.extraction == Extraction::WholeLine {
            item.timestamp_ms = now_ms;
        }
        (item, layout.syntax)
    }
}

/// The error of the last part that is written of a line or row, which ends at the byte `end`.
pub(super) fn skipped_rest(path: &str, end: u64) -> String {
    format!(
        "{path}: a line or row is longer than source.line.bytes.max, so its rest after byte {end} \
         is skipped: take it from the file, and raise the setting for later ones"
    )
}

/// The next step for text that is invalid in the encoding `name`.
fn encoding_advice(name: &str) -> &'static str {
    match name {
        "UTF-8" => "set source.encoding, such as windows-1252",
        _ => "correct the file, or source.encoding if the file has no byte-order mark",
    }
}

/// The error for a line that is not text in `encoding`, without the line's location.
fn invalid_line(bytes: &[u8], encoding: &'static Encoding) -> String {
    let name = encoding.name();
    let looks_like_utf_16 =
        encoding.is_ascii_compatible() && bytes.windows(3).any(|it| matches!(it, [0, 1..=255, 0]));
    let advice = match looks_like_utf_16 {
        true => "its zero bytes suggest UTF-16, so set source.encoding to utf-16le or utf-16be",
        false => encoding_advice(name),
    };
    format!("is not valid {name}: {advice}")
}

fn log_options(options: &Options, steps: &[Transform]) -> Result<LogOptions, PipeError> {
    let extraction = match options.text("layout") {
        _ if steps.iter().any(Transform::parses_line) => Extraction::WholeLine,
        "auto" => Extraction::Full,
        _ => Extraction::Basic,
    };
    let zone = options.text("zone");
    let reads_times = options.text("format") == "lines" && extraction != Extraction::Basic
        || steps.iter().any(Transform::is_parse)
        || options.all("date.format.").next().is_some();
    if !reads_times && !matches!(zone, "UTC" | "local") {
        return Err(PipeError::config(
            "source.zone requires source.format=lines and source.layout=auto, a `parse` step, \
             or source.date.format",
        ));
    }

    let zone =
        LogZone::parse(zone).map_err(|it| PipeError::config(format!("source.zone: {it}")))?;
    let zone = steps.iter().find_map(Transform::line_zone).cloned().unwrap_or(zone);
    Ok(LogOptions { extraction, zone, scale: LevelScale::of_name(options.text(LEVEL_SCALE.name)) })
}

fn event_start(options: &Options) -> Result<EventStart, PipeError> {
    match options.text("events") {
        "auto" => Ok(EventStart::Auto),
        "lines" => Ok(EventStart::Each),
        "traces" => Ok(EventStart::Unindented),
        pattern => match regex::Regex::new(pattern) {
            Ok(pattern) => Ok(EventStart::Matching(pattern)),
            Err(_) => Err(PipeError::config(format!(
                "source.events={pattern} must be auto, lines, traces or a valid regular expression"
            ))),
        },
    }
}

#[cfg(test)]
mod tests {
    use keld_config::parse_encoding;

    use super::*;

    #[test]
    fn the_error_of_an_invalid_line_names_the_encoding_in_use() {
        for (bytes, name, start) in [
            (&b"Jos\xe9"[..], "utf-8", "is not valid UTF-8: set source.encoding"),
            (b"b\xd6", "gbk", "is not valid GBK: correct the file"),
            (b"o\0n\0e\0", "utf-8", "is not valid UTF-8: its zero bytes suggest UTF-16"),
        ] {
            let error = invalid_line(bytes, parse_encoding(name).expect("an encoding"));
            assert!(error.starts_with(start), "{error}");
        }
    }
}
