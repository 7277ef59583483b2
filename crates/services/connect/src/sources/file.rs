//! The `file` source: writes each line of its files exactly once (`docs/design/file-source.md`).
//!
//! A position belongs to a generation of a log, and not to the name or the inode of a file. A
//! generation is the content of one file, which a rename, a copy or a compression moves to another.
//! Positions are committed in the same transaction as the lines.
//!
//! | step | modules |
//! |---|---|
//! | find files | `scan`, `patterns`, `relatives`, `directories`, `rotated_names` |
//! | find rotations that the pipe has not seen | `middle_generations`, `rotation_scheme`, `retention` |
//! | give each its generation | `candidate`, `identify`, `matching`, `moved_lines`, `fingerprint` |
//! | keep positions | `catalog`, `position` |
//! | read records | `reading`, `reader`, `content`, `decoder` |
//! | commit and report | `tailer`, `problems` |

mod candidate;
mod catalog;
mod content;
mod decoder;
mod directories;
mod fingerprint;
mod identify;
mod matching;
mod middle_generations;
mod moved_lines;
mod patterns;
mod position;
mod problems;
mod reader;
mod reading;
mod record_format;
mod relatives;
mod retention;
mod rotated_names;
mod rotation_scheme;
mod row_format;
mod sample;
mod scan;
mod tailer;
#[cfg(test)]
mod tests;

use keld_pipes::{Kind, Options, Pipe, PipeDirection, Setting, SettingType};

pub(crate) use self::row_format::with_topic_schema;
pub(crate) use self::sample::{layouts, odd_row, read_sample};
use crate::connector_traits::{LEVEL_SCALE, Source};

pub(crate) const SOURCE: Source = Source {
    kind: &KIND,
    is_single_node: false,
    sample: |options, body, now_ns| read_sample(options, &[], body, now_ns),
    run: |ctx| Box::pin(tailer::run(ctx)),
};

const KIND: Kind = Kind {
    name: "file",
    about: "Follows files on each node that runs the pipe, with one record per log line, CSV row or JSON item.",
    settings: &[
        Setting {
            name: "paths",
            default: None,
            form: SettingType::Text,
            about: "absolute file paths, comma separated; * matches any characters in a name and ** any directories, as in /var/log/**/*.log",
        },
        Setting {
            name: "format",
            default: Some("lines"),
            form: SettingType::Word(&["lines", "csv", "tsv", "json"]),
            about: "the content: log lines, a table with a header row, or a JSON array or sequence of values",
        },
        Setting {
            name: "layout",
            default: Some("auto"),
            form: SettingType::Word(&["basic", "auto"]),
            about: "the fields of a log line: the level and a leading ISO 8601 time (basic), or all that the file's detected layout has (auto)",
        },
        Setting {
            name: "zone",
            default: Some("local"),
            form: SettingType::Text,
            about: "the time zone of log times that name none, such as Europe/Berlin or +02:00; local is that of the node that reads the file",
        },
        Setting {
            name: "gzip",
            default: Some("all"),
            form: SettingType::Word(&["named", "all"]),
            about: "the compressed files to read: those whose pattern ends in .gz, .zst, .xz or .bz2 (named), or all that match",
        },
        Setting {
            name: "events",
            default: Some("auto"),
            form: SettingType::Text,
            about: "where an event starts: at every line that continues no stack trace or log message (auto), \
                    only at those of them that are not indented (traces), at every line (lines), or at \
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
        Setting {
            name: "line.bytes.max",
            default: Some("33554432"),
            form: SettingType::Number(1024, 1 << 40),
            about: "the most bytes of one line or row that are written in parts; the rest is skipped, and a dead-letter record says so",
        },
        Setting {
            name: "gzip.ratio.max",
            default: Some("200"),
            form: SettingType::Number(1, 2000),
            about: "a compressed file is not read if its text is this many times its size, and above 64 MiB",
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
            name: "header.rows",
            default: Some("0"),
            form: SettingType::Number(0, 10),
            about: "the number of rows in the header; if 0, a row of units or a second row of names is recognized by its content",
        },
        Setting {
            name: "totals",
            default: Some("reject"),
            form: SettingType::Word(&["reject", "keep"]),
            about: "whether a row that is labelled as totals, and has the sums of the rows above it, is an error or data",
        },
        Setting {
            name: "infer.types",
            default: Some("false"),
            form: SettingType::Word(&["true", "false"]),
            about: "whether CSV columns of numbers or booleans get those types, and empty cells become null",
        },
        optional(
            "date.format.",
            "the strptime format of the dates or times in the CSV column NAME, such as %d.%m.%Y",
        ),
        Setting {
            name: "decimal",
            default: Some("point"),
            form: SettingType::Word(&["point", "comma"]),
            about: "the decimal mark of the numbers in CSV cells",
        },
        optional(
            "encoding",
            "the encoding of files without a byte-order mark, such as windows-1252 or gbk; if empty, utf-8",
        ),
    ],
};

const fn optional(name: &'static str, about: &'static str) -> Setting {
    Setting { name, default: Some(""), form: SettingType::Text, about }
}

/// The source's settings, if `pipe` has a `file` source.
pub(crate) fn options_of(pipe: &Pipe) -> Option<&Options> {
    match &pipe.way {
        PipeDirection::In { kind, options, .. } if kind.name == KIND.name => Some(options),
        _ => None,
    }
}
