//! Tests that the `keld` commands in the messages of all crates parse with the real command line,
//! and that `tests/commands/suggested.sh` runs each of them.
//!
//! The commands are taken from the string literals in the sources and the console's pages, so a
//! rare message is covered too. A command without a placeholder may be a mere mention, which can
//! lack required arguments.

use std::path::{Path, PathBuf};

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};

use super::{NAMES, command};

/// How many lines around a message are searched for the options that fill its placeholders.
const NEARBY_LINES: usize = 8;

/// The test modules whose names do not start with `test`. They have wrong commands on purpose.
const TEST_MODULES: [&str; 2] = ["suggested_commands", "reference_docs"];

/// The commands that the binary itself defines.
const BINARY_COMMANDS: [&str; 9] =
    ["completions", "console", "container", "demo", "dev", "help", "man", "start", "storage"];

fn source_files(directory: &Path, files: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        let name = path.file_stem().expect("a name").to_string_lossy().into_owned();
        if name.starts_with("test") || TEST_MODULES.contains(&name.as_str()) {
            continue;
        }
        if path.is_dir() {
            source_files(&path, files);
        } else if path.extension().is_some_and(|extension| extension == "rs" || extension == "js") {
            files.push(path);
        }
    }
}

/// Each command in `source` without its leading `keld`, and the lines around it.
fn suggestions(source: &str) -> Vec<(String, String)> {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let code = code.replace("\\\n", "").replace("\\`", "`").replace("${", "{");
    let lines: Vec<&str> = code.lines().filter(|line| !line.trim().starts_with("//")).collect();

    let mut found = Vec::new();
    for (number, line) in lines.iter().enumerate() {
        for (at, _) in line.match_indices("keld ") {
            if line[..at].ends_with(['`', '"']) || line[..at].ends_with(": ") {
                let text = line[at + "keld ".len()..].split(['`', '"']).next().unwrap_or_default();
                let last = (number + NEARBY_LINES).min(lines.len());
                let nearby = lines[number.saturating_sub(NEARBY_LINES)..last].concat();
                found.push((text.to_owned(), nearby));
            }
        }
    }
    found
}

/// Parses the command `text`. Returns `None` if its subcommand or an option's name is not literal.
fn check(cli: &mut Command, text: &str, nearby: &str) -> Option<Result<(), String>> {
    let parts = text.split('\'').enumerate();
    let parts = parts.map(|(index, part)| if index % 2 == 1 { "quoted" } else { part });
    let unquoted: String = parts.collect();
    let words =
        unquoted.split_whitespace().take_while(|word| !["|", "#", "<<<", "..."].contains(word));
    let words: Vec<&str> = words.collect();
    let verb = words.first().filter(|verb| NAMES.iter().any(|(name, _)| name == *verb))?;
    let is_variable = |word: &str| word.starts_with('{') || word.starts_with(char::is_uppercase);
    let has_subcommands = cli.find_subcommand(verb)?.has_subcommands();
    if (has_subcommands && words.get(1).is_some_and(|it| is_variable(it) || it.contains('|')))
        || words.contains(&"{flag}")
    {
        return None;
    }

    let has_placeholder = text.contains('{') && !text.ends_with("...");
    let mut line = vec!["keld"];
    for word in &words {
        line.push(match word.split_once('{') {
            Some((option, _)) if option.starts_with('-') && !option.ends_with('=') => option,
            _ if is_variable(word) => "1",
            _ => *word,
        });
    }

    // A trailing placeholder can expand to options or be empty.
    let optional = words.iter().rev().take_while(|word| word.starts_with('{')).count();
    let mut problem = String::new();
    for dropped in (0..=optional).rev() {
        let Err(error) = cli.try_get_matches_from_mut(&line[..line.len() - dropped]) else {
            return Some(Ok(()));
        };
        let is_valid = match (error.kind(), error.get(ContextKind::InvalidArg)) {
            (ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand, _) => {
                true
            }
            (ErrorKind::MissingSubcommand, _) => true,
            (ErrorKind::MissingRequiredArgument, Some(ContextValue::Strings(missing))) => {
                let is_nearby = |argument: &String| {
                    let option = argument.split(' ').next().unwrap_or_default();
                    option.starts_with("--") && nearby.contains(&format!("\"{option}\""))
                };
                !has_placeholder || missing.iter().all(is_nearby)
            }
            (ErrorKind::InvalidValue | ErrorKind::ValueValidation, _) => {
                let value = error.get(ContextKind::InvalidValue).map(ToString::to_string);
                value.is_some_and(|value| value == "1" || (value.is_empty() && !has_placeholder))
            }
            _ => false,
        };
        if is_valid {
            return Some(Ok(()));
        }
        problem = error.to_string();
    }
    Some(Err(problem))
}

/// The words of a command without its placeholders, example addresses, quotes and alternatives.
fn literal_words(text: &str) -> Vec<&str> {
    let words = text.split_whitespace().take_while(|word| !["|", "#", "<<<"].contains(word));
    let is_literal = |word: &&str| {
        let is_option = word.starts_with('-');
        !word.contains(['{', '|', '\\'])
            && !word.ends_with("...")
            && !word.ends_with(":9092")
            && (is_option || !word.contains(char::is_uppercase))
    };
    words.map(|word| word.trim_matches(['\'', '"', ',', ';'])).filter(is_literal).collect()
}

/// Whether `script` has a command with all literal words of the suggestion `text`, in their order.
fn is_run(script: &str, text: &str) -> bool {
    let wanted = literal_words(text);
    let commands = script.lines().flat_map(|line| line.split("keld ").skip(1));
    commands.map(literal_words).any(|words| {
        let mut rest = words.iter();
        words.first() == wanted.first() && wanted.iter().all(|word| rest.any(|it| it == word))
    })
}

/// The suggestions of all crates, each with its file and the lines around it.
fn all_suggestions() -> Vec<(PathBuf, String, String)> {
    let mut files = Vec::new();
    source_files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."), &mut files);

    let mut all = Vec::new();
    for file in files {
        let source = std::fs::read_to_string(&file).expect("a source file");
        let found = suggestions(&source).into_iter();
        all.extend(found.map(|(text, nearby)| (file.clone(), text, nearby)));
    }
    all
}

#[test]
fn every_suggested_command_is_run() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/commands/suggested.sh");
    let script = std::fs::read_to_string(path).expect("the script");
    assert!(!is_run(&script, "group redrive {group} --no-such-option"));

    let mut missing = Vec::new();
    for (file, text, _) in all_suggestions() {
        let verb = text.split(' ').next().unwrap_or_default();
        let is_command = crate::is_command(verb)
            || crate::is_kafka_script(verb)
            || BINARY_COMMANDS.contains(&verb);
        if is_command && !is_run(&script, &text) {
            missing.push(format!("{}: keld {text}", file.display()));
        }
    }
    assert!(missing.is_empty(), "add to tests/commands/suggested.sh:\n{}", missing.join("\n"));
}

#[test]
fn every_suggested_command_parses() {
    let mut cli = command();
    let mut checked = 0;
    let mut problems = Vec::new();
    for (file, text, nearby) in all_suggestions() {
        let Some(result) = check(&mut cli, &text, &nearby) else { continue };
        checked += 1;
        if let Err(problem) = result {
            problems.push(format!("{}: keld {text}\n{problem}", file.display()));
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
    assert!(checked > 100, "only {checked} commands were found");
}

#[test]
fn a_wrong_suggestion_is_detected() {
    let mut cli = command();
    for (source, is_valid) in [
        (r#"format!("run `keld group redrive {}`", arguments(group, &["--to-source"]))"#, true),
        (r#"format!("run `keld group redrive {group}`")"#, false),
        (r#"format!("run `keld topic grow {topic} --count {count}`")"#, false),
        (r#"hint("see `keld topic show`")"#, false),
        (r"empty: `Start one with \`keld consume ${name} -g billing\``", true),
        (r"empty: `Start one with \`keld consume ${name} --member billing\``", false),
        (r#"hint("see `keld topic describe`")"#, true),
    ] {
        let (text, nearby) = suggestions(source).remove(0);
        assert_eq!(check(&mut cli, &text, &nearby).expect(source).is_ok(), is_valid, "{source}");
    }
}
