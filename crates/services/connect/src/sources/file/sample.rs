//! Reads sample input as the `file` source reads a file, for `keld pipe test`.

use std::borrow::Cow;
use std::convert::Infallible;
use std::io::Read as _;
use std::time::Duration;

use flate2::read::MultiGzDecoder;
use keld_pipes::event_framing::EventPosition;
use keld_pipes::line_framing::TextSegment;
use keld_pipes::rows::{InputState, RowCheckpoint, RowOptions, RowReader};
use keld_pipes::{Extraction, Item, LineLayout, LineReader, LogOptions, Options, Transform};

use super::content::{GZIP_MARK, slice};
use super::record_format::RecordFormat;
use crate::pipe_error::PipeError;

/// The maximum size of a gzip sample's text.
const INFLATED_BYTES_MAX: u64 = 16 << 20;

/// The file name in the sample's records.
const PATH: &str = "sample";

/// The records of `body`, before the transforms `steps`.
pub(crate) fn read_sample(
    options: &Options,
    steps: &[Transform],
    body: &[u8],
    now_ns: i64,
) -> Result<Vec<Item>, PipeError> {
    let mut format = RecordFormat::new(options, steps)?;
    format.needs_trees = true;
    let body = inflated(body)?;
    let Some(rows) = &format.rows else {
        let (mut reader, pieces) = lines(&format, &body);
        let (encoding, _) = format.encoding_of(&body);
        let items =
            pieces.iter().map(|it| format.line_item(&mut reader, it, encoding, PATH, now_ns).0);
        return valid(items);
    };

    let mut reader = row_reader(&format, rows, &body);
    let rows = std::iter::from_fn(|| reader.next_row(InputState::Closed));
    valid(rows.map(|row| format.row_item(row, PATH, now_ns)))
}

/// Fails at the first item that the source could not parse.
fn valid(items: impl Iterator<Item = Item>) -> Result<Vec<Item>, PipeError> {
    items
        .map(|mut item| item.parse_error.take().map_or(Ok(item), |it| Err(PipeError::data(it))))
        .collect()
}

/// The warnings about the CSV rows of `body`.
pub(crate) fn odd_row(options: &Options, steps: &[Transform], body: &[u8]) -> Option<String> {
    let format = RecordFormat::new(options, steps).ok()?;
    let mut reader = row_reader(&format, format.rows.as_ref()?, &inflated(body).ok()?);
    while reader.next_row(InputState::Closed).is_some() {}
    reader.take_warning()
}

fn row_reader(format: &RecordFormat, options: &RowOptions, body: &[u8]) -> RowReader {
    let (encoding, mark) = format.encoding_of(body);
    let mut reader = RowReader::new(options.clone(), encoding, RowCheckpoint::start(mark as u64));
    reader.push(body.get(mark..).unwrap_or_default());
    let read = |from: u64, end: u64| Ok::<_, Infallible>(slice(body, from, end).to_vec());
    let Ok(()) = reader.consult_file(body.len() as u64, read);
    reader
}

/// The layout that `source.layout=auto` finds in each line of `body`.
pub(crate) fn layouts(
    options: &Options,
    body: &[u8],
    now_ns: i64,
) -> Result<Vec<LineLayout>, PipeError> {
    let mut format = RecordFormat::new(options, &[])?;
    if format.rows.is_some() {
        return Ok(Vec::new());
    }

    format.logs = LogOptions { extraction: Extraction::Full, ..format.logs };
    let (mut reader, pieces) = lines(&format, &inflated(body)?);
    Ok(pieces.iter().map(|piece| reader.read(&piece.text, now_ns).1).collect())
}

/// The events' text, and a reader that has previewed it.
fn lines(format: &RecordFormat, body: &[u8]) -> (LineReader, Vec<TextSegment>) {
    let (encoding, mark) = format.encoding_of(body);
    let mut events = format.event_framer(EventPosition::at(mark as u64, Some(1)), encoding);
    events.push(body.get(mark..).unwrap_or_default(), Duration::ZERO);
    events.close();
    let pieces: Vec<_> = std::iter::from_fn(|| events.next_event()).collect();

    let mut reader = LineReader::new(format.logs.clone(), &format.steps);
    reader.preview(pieces.iter().map(|piece| piece.text.as_str()));
    (reader, pieces)
}

fn inflated(body: &[u8]) -> Result<Cow<'_, [u8]>, PipeError> {
    if !body.starts_with(GZIP_MARK) {
        return Ok(Cow::Borrowed(body));
    }

    let mut text = Vec::new();
    let mut decoder = MultiGzDecoder::new(body).take(INFLATED_BYTES_MAX);
    decoder
        .read_to_end(&mut text)
        .map_err(|error| PipeError::data(format!("invalid gzip: {error}")))?;
    if decoder.limit() == 0 {
        return Err(PipeError::data(format!(
            "its text exceeds {INFLATED_BYTES_MAX} bytes: use fewer lines"
        )));
    }
    Ok(Cow::Owned(text))
}
