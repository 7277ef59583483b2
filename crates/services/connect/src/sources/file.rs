//! The `file` source: tails files exactly once across rotation, truncation and restarts.
//!
//! A file is identified by its device and inode. A renamed file is read to its end, and its
//! replacement from the start. Positions are committed in the same transaction as the lines.
//!
//! | event | action |
//! |---|---|
//! | the file grows | new lines are read; an unterminated line waits for its newline |
//! | the file is renamed or deleted | it is read to its end, then forgotten |
//! | the file is shorter than the position | it was truncated, and is read from the start |
//! | the last CSV row has no line break | it is read once it has all columns and the file is idle |
//! | another file reuses the inode | its first bytes differ, so it is read from the start |

mod discovery;
mod row_format;
mod tailed_file;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use keld_pipes::line_framing::{Encoding, MultilineStart, TextSegment};
use keld_pipes::rows::{InputState, RowCheckpoint, RowOptions, RowReader};
use keld_pipes::{Event, Item, Kind, LevelScale, Options, Setting, SettingType};
use keld_transport::timer;

use self::discovery::{FileId, Glob, read, scan};
pub(crate) use self::row_format::with_topic_schema;
use self::row_format::{format_hint, row_item, row_options};
use self::tailed_file::{FilePosition, TailedFile};
use crate::connector_traits::{LEVEL_SCALE, Source, SourceContext, SourceFuture};
use crate::pipe_error::PipeError;
use crate::source_offsets::{Position, PositionScope, Positions};
use crate::status::PipeState;

pub(crate) const SOURCE: Source = Source { kind: &KIND, is_single_node: false, sample, run };

const KIND: Kind = Kind {
    name: "file",
    about: "Follows files on each node that runs the pipe, with one record per log line, CSV row or JSON item.",
    settings: &[
        Setting {
            name: "paths",
            default: None,
            form: SettingType::Text,
            about: "absolute file paths, comma separated; * matches any characters in a name, as in /var/log/shop/*.log",
        },
        Setting {
            name: "format",
            default: Some("lines"),
            form: SettingType::Word(&["lines", "csv", "tsv", "json"]),
            about: "the content: log lines, a table with a header row, or a JSON array or sequence of values",
        },
        Setting {
            name: "events",
            default: Some("lines"),
            form: SettingType::Text,
            about: "where an event starts: at every line (lines), at every unindented line (traces), or at \
                    every line that matches a regular expression, such as ^[0-9]{4}-",
        },
        Setting {
            name: "from",
            default: Some("start"),
            form: SettingType::Word(&["start", "end"]),
            about: "where to start reading files that exist when the pipe first runs",
        },
        Setting {
            name: "event.bytes.max",
            default: Some("524288"),
            form: SettingType::Number(1024, 900_000),
            about: "the maximum event size in bytes; a longer line is split into events with attrs.part, and a longer row is an error",
        },
        LEVEL_SCALE,
        optional("key", "the CSV column or JSON field that holds the record key"),
        optional("separator", "the character between CSV fields; if empty, it is detected"),
        optional("columns", "the column names of files without a header row, comma separated"),
        Setting {
            name: "skip.lines",
            default: Some("0"),
            form: SettingType::Number(0, 1000),
            about: "the number of lines above the header row",
        },
        Setting {
            name: "decimal",
            default: Some("point"),
            form: SettingType::Word(&["point", "comma"]),
            about: "the decimal mark of CSV cells that a schema types as numbers",
        },
        optional(
            "encoding",
            "the encoding of rows that are not UTF-8 or UTF-16; if empty, windows-1252",
        ),
    ],
};

const fn optional(name: &'static str, about: &'static str) -> Setting {
    Setting { name, default: Some(""), form: SettingType::Text, about }
}

/// How often to scan for new files.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);

/// The poll interval while no file has new data.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The key of a stored source position whose presence shows that the pipe has run before.
const BEGUN: &str = "begun";

/// The maximum number of events that the `file` source writes in one Kafka transaction.
const EVENTS_MAX: usize = 5000;

fn sample(options: &Options, body: &[u8], now_ns: i64) -> Result<Vec<Item>, PipeError> {
    if let Some(rows) = row_options(options, bytes_max(options))? {
        return sample_rows(rows, body, now_ns);
    }
    let mut followed = TailedFile::of_sample(begins(options)?, bytes_max(options));
    followed.push(body);
    let mut pieces = Vec::new();
    while let Some(piece) = followed.next_piece() {
        pieces.push(piece);
    }
    pieces.extend(followed.rest());
    let scale = level_scale(options);
    Ok(pieces.into_iter().map(|piece| item(scale, piece, "sample", now_ns)).collect())
}

fn sample_rows(options: RowOptions, body: &[u8], now_ns: i64) -> Result<Vec<Item>, PipeError> {
    let (encoding, mark) = Encoding::of_head(body);
    let mut reader = RowReader::new(options, encoding, RowCheckpoint::start(mark as u64));
    reader.push(body.get(mark..).unwrap_or_default());
    let rows = std::iter::from_fn(|| reader.next_row(InputState::Closed));
    let items = rows.map(|row| row_item(row, "sample", now_ns));
    items
        .map(|mut item| item.parse_error.take().map_or(Ok(item), |it| Err(PipeError::data(it))))
        .collect()
}

fn bytes_max(options: &Options) -> usize {
    usize::try_from(options.number("event.bytes.max")).unwrap_or(usize::MAX)
}

fn level_scale(options: &Options) -> LevelScale {
    LevelScale::of_name(options.text(LEVEL_SCALE.name))
}

fn begins(options: &Options) -> Result<MultilineStart, PipeError> {
    match options.text("events") {
        "lines" => Ok(MultilineStart::Each),
        "traces" => Ok(MultilineStart::Unindented),
        pattern => match regex::Regex::new(pattern) {
            Ok(pattern) => Ok(MultilineStart::Matching(pattern)),
            Err(_) => Err(PipeError::config(format!(
                "source.events={pattern} must be lines, traces or a valid regular expression"
            ))),
        },
    }
}

fn item(scale: LevelScale, piece: TextSegment, path: &str, now_ns: i64) -> Item {
    let mut event = Event::of_line_scaled(&piece.text, now_ns, scale);
    event.attrs.insert("file".to_owned(), path.into());
    if piece.part > 0 {
        event.attrs.insert("part".to_owned(), piece.part.into());
    }
    if piece.is_guessed {
        event.attrs.insert("encoding".to_owned(), "guessed".into());
    }
    event.into_item(now_ns.div_euclid(1_000_000))
}

fn run(ctx: SourceContext) -> SourceFuture {
    Box::pin(async move {
        let options = &ctx.options;
        let globs = options.list("paths").map(Glob::parse).collect::<Result<Vec<_>, _>>()?;
        let globs: Arc<[Glob]> = globs.into();
        let (begins, bytes_max) = (begins(options)?, bytes_max(options));
        let scale = level_scale(options);
        let rows = row_options(options, bytes_max)?;
        let has_format = ctx.pipe.settings.contains_key("source.format");
        let (mut positions, mut known) = Positions::begin(&ctx, PositionScope::Worker).await?;
        let mut is_new = known.remove(BEGUN).is_none();
        let mut known: BTreeMap<FileId, FilePosition> = known
            .into_iter()
            .filter_map(|(name, at)| {
                Some((FileId::parse(&name)?, serde_json::from_value(at).ok()?))
            })
            .collect();
        let mut files: BTreeMap<FileId, TailedFile> = BTreeMap::new();
        let env = &ctx.worker.env;
        let mut look_at = env.clock.monotonic();
        let mut turn = 0;
        loop {
            let now = env.clock.monotonic();
            let mut changes: Vec<Position> = Vec::new();
            if now >= look_at {
                look_at = now + SCAN_INTERVAL;
                let lost = known.iter().map(|(id, at)| (*id, at.path.clone())).collect();
                let there = files.iter().map(|(id, file)| (*id, file.path.clone())).collect();
                let (disk, folders) = (Arc::clone(&env.disk), ctx.worker.folders.clone());
                let globs = Arc::clone(&globs);
                let work = move || scan(&*disk, &globs, &folders, there, lost);
                let wait = ctx.report.wait_for("the file system");
                let found = env.block("look for files", work).await;
                drop(wait);
                let found = found.ok_or_else(|| {
                    PipeError::unavailable("internal error while scanning for files")
                })?;
                ctx.report
                    .is(PipeState::Running, found.problems.first().map_or("", |problem| problem));
                for (id, file) in &mut files {
                    let path = found.paths.get(id);
                    file.is_named = path.is_some();
                    if let Some(path) = path {
                        file.path.clone_from(path);
                    }
                }
                for new in found.new {
                    let (id, is_named, at) = (new.id, new.is_named, known.remove(&new.id));
                    let is_from_end = is_new && options.text("from") == "end";
                    if let Some(hint) = format_hint(&new.path, &new.head).filter(|_| !has_format) {
                        ctx.report.warn(&hint);
                    }
                    let begins = begins.clone();
                    let mut file =
                        TailedFile::new(new, begins, bytes_max, at.as_ref(), is_from_end);
                    if let Some(rows) = &rows {
                        file.read_rows(rows.clone(), at.as_ref());
                    }
                    file.is_named = is_named;
                    // Store a position even before anything is read.
                    changes.push((id.to_string(), Some(file.position())));
                    files.insert(id, file);
                }
                // Forget the positions of files that no longer exist.
                let gone = std::mem::take(&mut known).into_keys();
                changes.extend(gone.map(|id| (id.to_string(), None)));
                if std::mem::take(&mut is_new) {
                    changes.push((BEGUN.to_owned(), Some(true.into())));
                }
            }
            let wanted = files.iter().filter_map(|(id, file)| Some((*id, file.wanted()?)));
            let mut wanted: Vec<_> = wanted.collect();
            // Rotate the order, so that no file starves.
            turn = (turn + 1) % wanted.len().max(1);
            wanted.rotate_left(turn);
            let wait = ctx.report.wait_for("the file system");
            let reads = env.block("read files", move || read(wanted)).await;
            drop(wait);
            for (id, bytes) in
                reads.ok_or_else(|| PipeError::unavailable("internal error while reading files"))?
            {
                if let Some(file) = files.get_mut(&id) {
                    file.take(bytes, now);
                }
            }
            let now_ns = ctx.now_ns();
            let mut items = Vec::new();
            let mut done = Vec::new();
            for (id, file) in &mut files {
                let before = file.end;
                while items.len() < EVENTS_MAX
                    && let Some(piece) = file.next_piece()
                {
                    items.push(item(scale, piece, &file.path, now_ns));
                }
                while items.len() < EVENTS_MAX
                    && let Some(row) = file.next_row(now)
                {
                    items.push(row_item(row, &file.path, now_ns));
                }
                file.is_behind = items.len() >= EVENTS_MAX;
                if !file.is_behind {
                    items.extend(
                        file.overdue(now).map(|piece| item(scale, piece, &file.path, now_ns)),
                    );
                }
                if file.is_done(now) {
                    done.push(*id);
                    changes.push((id.to_string(), None));
                } else if file.end != before {
                    changes.push((id.to_string(), Some(file.position())));
                }
            }
            for id in done {
                files.remove(&id);
            }
            if items.is_empty() && changes.is_empty() {
                timer::sleep(&*env.clock, POLL_INTERVAL).await;
                continue;
            }
            positions.write(&ctx, items, changes).await?;
        }
    })
}
