//! Infers from one rotated file of a log which paths its other rotated files have.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use regex::Regex;

use super::directories::{Directories, NAMES_MAX};
use super::rotated_names::{directory_of, log_name, name_of, stem, uncompressed};

/// Stands for the log's name within the name of a rotated file.
const LOG: &str = "\0";

/// A path with at least this many digits has a date or a time.
const DATE_DIGITS: usize = 6;

/// The parts of a name that change from one rotation to the next: numbers, months, weekdays and
/// IDs.
static VARIABLE: LazyLock<Regex> = LazyLock::new(|| {
    let months = "jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec";
    let weekdays = "(?:mon|tues?|wed(?:nes)?|thu(?:rs)?|fri|sat(?:ur)?|sun)(?:day)?";
    let ids = "[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{8,}";
    Regex::new(&format!("(?i-u)(?:{ids}|{months}|{weekdays}|[0-9])+")).expect("a valid expression")
});

/// How a file's path compares with a [`RotationScheme`]. A later variant is a closer fit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Fit {
    /// The name differs in a word, as `app-blue.log` does from `app-green.log`.
    Similar,
    /// The path differs only in numbers, but another program may use it, as with `app2.log`.
    Ambiguous,
    /// The path also has the log's whole name, or its stem and a date.
    Certain,
}

pub(super) struct RotationScheme<'a> {
    /// The real paths of the log and of its rotated file.
    log: &'a str,
    example: &'a str,
}

fn mask(name: &str) -> String {
    VARIABLE.replace_all(name, "#").into_owned()
}

/// The punctuation of `name`, and whether each word between it has a digit.
fn outline(name: &str) -> Vec<(bool, Option<char>)> {
    let is_mark = |it: char| !it.is_alphanumeric();
    let words = name.split_inclusive(is_mark);
    words
        .map(|word| (word.contains(char::is_numeric), word.chars().find(|it| is_mark(*it))))
        .collect()
}

/// The files beside the `log` that have its stem and a further number in their names, and that
/// are not rotated from a log with a usual name.
pub(super) fn numbered_namesakes(log: &str, listings: &mut Directories) -> Vec<PathBuf> {
    let (directory, log) = (directory_of(log), name_of(log));
    let listing = listings.list(directory);
    let start = if listing.names.len() <= NAMES_MAX { "" } else { stem(log) };
    let names = listing.starting_with(start).map(|it| it.text.to_string_lossy());
    let namesakes = names.filter(|name| {
        let has_number = |(before, after): (&str, &str)| {
            before.contains(char::is_numeric) || after.contains(char::is_numeric)
        };
        uncompressed(name).split_once(stem(log)).is_some_and(has_number) && {
            let origin = log_name(name);
            origin == **name || origin != log && !directory.join(origin).exists()
        }
    });
    namesakes.map(|name| directory.join(&*name)).collect()
}

impl<'a> RotationScheme<'a> {
    pub(super) fn new(log: &'a str, example: &'a str) -> Self {
        Self { log, example }
    }

    /// `name` without its extensions, and with [`LOG`] for the log's name.
    fn form(&self, name: &str) -> String {
        let (log, name) = (name_of(self.log), uncompressed(name));
        if name.contains(log) {
            return name.replacen(log, LOG, 1);
        }
        let extension = log.strip_prefix(stem(log)).unwrap_or_default();
        name.strip_suffix(extension).unwrap_or(name).replacen(stem(log), LOG, 1)
    }

    fn own_form(&self) -> String {
        self.form(name_of(self.example))
    }

    pub(super) fn has_log_name(&self) -> bool {
        self.own_form().contains(LOG)
    }

    /// The last directory that the log's path and the example's have in common, and the example's
    /// directories below it.
    fn split(&self) -> (&'a Path, &'a Path) {
        let (home, directory) = (directory_of(self.log), directory_of(self.example));
        let root = directory.ancestors().find(|it| home.starts_with(it)).unwrap_or(directory);
        (root, directory.strip_prefix(root).unwrap_or(Path::new("")))
    }

    /// The example's directory, and those whose paths differ from it only in numbers.
    fn directories(&self, listings: &mut Directories) -> Vec<PathBuf> {
        let (root, below) = self.split();
        let mut found = vec![root.to_owned()];
        for part in below {
            let masked = mask(&part.to_string_lossy());
            if part == masked.as_str() || !self.has_log_name() {
                found.iter_mut().for_each(|it| it.push(part));
                continue;
            }
            for parent in std::mem::take(&mut found) {
                let listing = listings.list(&parent);
                let names = listing.names.iter().filter(|it| it.is_directory);
                let names = names.filter(|it| mask(&it.text.to_string_lossy()) == masked);
                found.extend(names.map(|it| parent.join(&it.text)));
            }
        }
        found
    }

    /// The names in `directory` that may have the example's form.
    fn names(&self, directory: &Path, listings: &mut Directories) -> Vec<String> {
        let start = if self.own_form().starts_with(LOG) { stem(name_of(self.log)) } else { "" };
        let listing = listings.list(directory);
        let files = listing.starting_with(start).filter(|it| !it.is_directory && !it.is_link);
        files.map(|it| it.text.to_string_lossy().into_owned()).collect()
    }

    /// The files that fit, except for those that `relatives` finds by their names.
    pub(super) fn files(&self, listings: &mut Directories) -> Vec<(PathBuf, Fit)> {
        let (log, example) = (name_of(self.log), name_of(self.example));
        let is_usual = |name: &str| name != log && log_name(name) == log;
        let own = self.own_form();
        let (own_mask, own_outline) = (mask(&own), outline(&own));
        let digits = |text: &str| text.bytes().filter(u8::is_ascii_digit).count();
        let has_dated_directory = digits(&self.split().1.to_string_lossy()) >= DATE_DIGITS;
        let is_dated = own.contains(LOG) && (has_dated_directory || digits(&own) >= DATE_DIGITS);

        let mut found = Vec::new();
        for directory in self.directories(listings) {
            let is_beside = directory == directory_of(self.example);
            if is_beside && is_usual(example) {
                continue;
            }
            for name in self.names(&directory, listings) {
                let form = self.form(&name);
                let has_suffix = name.starts_with(log) && name != log;
                let is_own = (is_beside || has_dated_directory)
                    && (has_suffix || is_dated && form.len() == own.len());
                let fit = match mask(&form) == own_mask {
                    _ if is_beside && is_usual(&name) => continue,
                    true if is_own => Fit::Certain,
                    true => Fit::Ambiguous,
                    false if has_suffix || outline(&form) == own_outline => Fit::Similar,
                    false => continue,
                };
                found.push((directory.join(name), fit));
            }
        }
        found
    }

    /// The index of the rotated file at `path`, if the scheme numbers its files as in `app.log.2`.
    pub(super) fn index(&self, path: &str) -> Option<u16> {
        let form = self.form(name_of(path));
        let number = form.trim_matches(|it: char| !it.is_ascii_digit());
        let index = number.parse().ok().filter(|it: &u16| *it < 1000 && it.to_string() == number);
        index.filter(|_| form.contains(LOG) && form.replace(number, "#") == mask(&self.own_form()))
    }

    /// The indexes of the files beside the example.
    pub(super) fn indexes(&self, listings: &mut Directories) -> Vec<u16> {
        let names = self.names(directory_of(self.example), listings);
        names.iter().filter_map(|name| self.index(name)).collect()
    }

    /// The path of the rotated file with `index`.
    pub(super) fn path(&self, index: u16) -> Option<String> {
        let own = self.index(self.example)?.to_string();
        let plain = uncompressed(self.example);
        let (before, after) = plain.rsplit_once(&own)?;
        Some(format!("{before}{index}{after}{}", self.example.strip_prefix(plain)?))
    }
}
