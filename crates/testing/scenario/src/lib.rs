//! Data-driven tests. A scenario file has blocks of commands, a `----` line, and the expected
//! output up to a blank line.
//!
//! ```text
//! # A description of the case.
//! start 1 2
//! create t on=1,2
//! ----
//! broker 1 epoch=7 fenced
//!
//! disconnect 1
//! ----
//! ```
//!
//! A test passes a directory of such files to [`check`], with a [`Script`] that executes the
//! commands. If the output differs, the test fails and prints the differing lines.
//! `UPDATE_EXPECT=1` rewrites the files instead. This crate is for tests only and panics on any
//! error.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::str::FromStr;

/// Executes the commands of one scenario file in order.
pub trait Script {
    /// Whether a scenario command's argument `name=value` with this name is parsed as an option. If
    /// false, the whole argument is positional.
    fn is_option(_name: &str) -> bool {
        true
    }

    /// Executes a command and returns its output as newline-terminated lines.
    fn command(&mut self, command: &ParsedCommand<'_>) -> String;
}

/// A parsed command: a verb, positional words and `name=value` options.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ParsedCommand<'a> {
    /// The name of the scenario command, which is the first word of its line.
    pub verb: &'a str,
    /// The scenario command's positional arguments, in order.
    pub words: Vec<&'a str>,
    /// Option values by name. The last occurrence wins.
    pub options: BTreeMap<&'a str, &'a str>,
}

impl<'a> ParsedCommand<'a> {
    /// Parses a line, treating every `name=value` as an option.
    pub fn parse(line: &'a str) -> Self {
        Self::parse_with(line, |_| true)
    }

    fn parse_with(line: &'a str, is_option: impl Fn(&str) -> bool) -> Self {
        let mut parts = line.split_whitespace();
        let verb = parts.next().unwrap_or_default();
        let (mut words, mut options) = (Vec::new(), BTreeMap::new());
        for part in parts {
            match part.split_once('=') {
                Some((name, value)) if is_option(name) => {
                    options.insert(name, value);
                }
                Some(_) | None => words.push(part),
            }
        }
        Self { verb, words, options }
    }

    /// Returns the value of the command's option `name=value`, if it is given.
    pub fn option(&self, name: &str) -> Option<&'a str> {
        self.options.get(name).copied()
    }

    /// An option's value as a number; panics on anything else.
    pub fn number<T: FromStr>(&self, name: &str) -> Option<T> {
        self.option(name).map(|value| match value.parse() {
            Ok(number) => number,
            Err(_) => panic!("{name}={value} of {} is not a number", self.verb),
        })
    }

    /// Whether `word` is one of the command's positional arguments.
    pub fn has(&self, word: &str) -> bool {
        self.words.contains(&word)
    }
}

/// Parses a list such as `1,2,3`. `-` and the empty string are the empty list. Panics on other
/// input.
pub fn ids(text: &str) -> Vec<i32> {
    let parts = text.split(',').filter(|part| !matches!(*part, "" | "-"));
    let id = |part: &str| part.parse().unwrap_or_else(|_| panic!("{part} in {text} is not an ID"));
    parts.map(id).collect()
}

/// Runs every scenario file in `folder`, each with a fresh `Script` from `begin`. Panics if there
/// are fewer than `at_least` files or if any output differs from the expected one.
#[track_caller]
pub fn check<S: Script>(folder: &Path, at_least: usize, begin: impl Fn() -> S) {
    let update = std::env::var_os("UPDATE_EXPECT").is_some();
    let differing = run(folder, at_least, begin, update);
    assert!(differing.is_empty(), "{differing}");
}

/// Runs the scenario files in `folder`, and returns a diff for those whose actual output differs
/// from the expected one.
#[track_caller]
fn run<S: Script>(folder: &Path, at_least: usize, begin: impl Fn() -> S, update: bool) -> String {
    let paths = files(folder);
    assert!(paths.len() >= at_least, "only {} scenarios in {}", paths.len(), folder.display());
    let mut differing = String::new();
    for path in paths {
        let text = fs::read_to_string(&path)
            .unwrap_or_else(|error| panic!("cannot read {}: {error}", path.display()));
        let actual = outcome(&text, &mut begin());
        if actual == text {
            continue;
        }
        if update {
            fs::write(&path, &actual)
                .unwrap_or_else(|error| panic!("cannot write {}: {error}", path.display()));
        } else {
            differing.push_str(&format!("== {}\n{}", path.display(), difference(&text, &actual)));
        }
    }
    differing
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).and_then(|entries| {
        entries.map(|entry| entry.map(|entry| entry.path())).collect::<Result<Vec<_>, _>>()
    });
    let mut paths =
        entries.unwrap_or_else(|error| panic!("cannot list {}: {error}", folder.display()));
    paths.sort();
    paths
}

/// Runs the commands in the scenario file `text`. Returns that text with each expected output
/// replaced by the actual output.
#[track_caller]
fn outcome<S: Script>(text: &str, script: &mut S) -> String {
    let mut out = String::new();
    let mut commands: Vec<&str> = Vec::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        out.push_str(line);
        out.push('\n');
        if line == "----" {
            for command in commands.drain(..) {
                out.push_str(&script.command(&ParsedCommand::parse_with(command, S::is_option)));
            }
            for line in lines.by_ref() {
                if line.is_empty() {
                    out.push('\n');
                    break;
                }
            }
        } else if !line.is_empty() && !line.starts_with('#') {
            commands.push(line);
        }
    }
    assert!(commands.is_empty(), "commands without an outcome: {commands:?}");
    out
}

/// A line-by-line diff with line numbers.
fn difference(expected: &str, actual: &str) -> String {
    let mut out = String::new();
    let (mut left, mut right) = (expected.lines(), actual.lines());
    for number in 1.. {
        match (left.next(), right.next()) {
            (None, None) => break,
            (expected, actual) if expected == actual => {}
            (expected, actual) => {
                let (expected, actual) = (expected.unwrap_or("∅"), actual.unwrap_or("∅"));
                // Writing to a `String` cannot fail.
                writeln!(out, "{number}: -{expected}\n{number}: +{actual}").ok();
            }
        }
    }
    out
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test stops at the first surprise")]
mod tests {
    use super::*;

    /// A minimal `Script` for testing the scenario runner. Each command prints lines numbered from
    /// 1 up to the value of its `to=` option.
    struct Count;

    impl Script for Count {
        fn is_option(name: &str) -> bool {
            name != "word"
        }

        fn command(&mut self, command: &ParsedCommand<'_>) -> String {
            let last = command.number("to").unwrap_or(0);
            let lines = (1..=last).map(|number: i32| format!("{} {number}\n", command.words[0]));
            lines.collect()
        }
    }

    const GOOD: &str =
        "# Counts.\ncount a to=2\ncount b to=1\n----\na 1\na 2\nb 1\n\ncount c\n----\n";

    #[test]
    fn commands_have_words_and_options() {
        let command = ParsedCommand::parse_with("go a word=b c=d c=e", Count::is_option);
        assert_eq!((command.verb, &command.words[..]), ("go", &["a", "word=b"][..]));
        assert_eq!((command.option("c"), command.option("d")), (Some("e"), None));
        assert!(command.has("a") && !command.has("c"));
        assert_eq!(ParsedCommand::parse("go a=7").number("a"), Some(7));
        assert_eq!((ids("1,2"), ids("-"), ids("")), (vec![1, 2], vec![], vec![]));
    }

    #[test]
    fn outcomes_are_written_below_their_commands() {
        assert_eq!(outcome(GOOD, &mut Count), GOOD);
        let bare = "# Counts.\ncount a to=2\ncount b to=1\n----\nanything\n\ncount c\n----\n";
        assert_eq!(outcome(bare, &mut Count), GOOD);
    }

    #[test]
    #[should_panic(expected = "commands without an outcome: [\"count b\"]")]
    fn trailing_commands_without_an_outcome_panic() {
        outcome("count a\n----\n\ncount b\n", &mut Count);
    }

    #[test]
    fn a_mismatch_is_shown_as_a_diff_or_rewrites_the_file() {
        let folder = tempfile::tempdir().unwrap();
        let (good, bad) = (folder.path().join("1.txt"), folder.path().join("2.txt"));
        fs::write(&good, GOOD).unwrap();
        fs::write(&bad, GOOD.replace("a 2", "a 3")).unwrap();
        let shown = run(folder.path(), 2, || Count, false);
        assert_eq!(shown, format!("== {}\n6: -a 3\n6: +a 2\n", bad.display()));
        assert_eq!(run(folder.path(), 2, || Count, true), "");
        assert_eq!(fs::read_to_string(&bad).unwrap(), GOOD);
    }

    #[test]
    #[should_panic(expected = "only 0 scenarios in")]
    fn a_directory_without_scenarios_fails_the_check() {
        check(tempfile::tempdir().unwrap().path(), 1, || Count);
    }
}
