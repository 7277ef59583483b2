//! `cargo xtask tidy`: checks rules about the repository's text that no compiler checks.
//!
//! - Each Rust file begins with `//!` and has no marker of unfinished work.
//! - Sans-IO crates use no I/O, clock, randomness or hash map.
//! - Only the SDK has doc tests, because CI runs no others.
//! - A document has one top-level heading, and its paths, tests, links and anchors exist.
//! - The index of the manual links to each of its pages.
//! - Each clause of `docs/reference/guarantees.md` names a test.
//! - Only generated files are large.
//! - `docs/design/dependencies.md` lists every dependency.

mod index;
mod links;

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};
use regex::Regex;

use crate::layers::{GROUPS, SANS_IO};

/// The maximum size in bytes of a file in the repository, unless it is generated.
const BYTES_MAX: u64 = 256 * 1024;

/// The path prefixes of generated files and lock files, which are exempt from the repository's file
/// size limit.
const LARGE: [&str; 5] = [
    "Cargo.lock",
    "crates/formats/wire/src/",
    "crates/formats/wire/schemas/",
    "docs/reference/configuration.md",
    "tests/",
];

/// The comment markers of unfinished work that are banned in the repository, each with advice. The
/// strings are split so that this file passes the check.
const BANNED: [(&str, &str); 6] = [
    (concat!("FIX", "ME"), "fix it, or open an issue and say why it can wait"),
    (concat!("XX", "X:"), "fix it, or open an issue and say why it can wait"),
    (concat!("TO", "DO"), "finish it, or open an issue and remove the marker"),
    (concat!("#[ig", "nore"), "make the test run, or delete it"),
    (concat!("to", "do!("), "finish it"),
    (concat!("unimple", "mented!("), "finish it"),
];

/// Identifiers that sans-IO crates may use only in tests.
const IO_NAMES: [&str; 11] = [
    "Instant",
    "std::fs",
    "std::thread",
    "std::env::",
    "std::process",
    "tokio::",
    "rand::",
    "HashMap",
    "HashSet",
    "TcpStream",
    "SystemTime",
];

/// The only I/O-related import that sans-IO crates may use. It is a trait whose implementation the
/// caller supplies.
const ALLOWED_IMPORT: &str = "use ring::rand::SecureRandom;";

pub(crate) fn run() -> anyhow::Result<()> {
    let files = tracked_files()?;
    let index_text = fs::read_to_string(index::PATH).context("read the manual's index")?;
    let indexed_paths = links::linked_paths(index::PATH, &index_text);
    let mut problems = Vec::new();
    for file in &files {
        let path = Path::new(file);
        let Ok(metadata) = path.metadata() else { continue };
        let may_be_large = LARGE.iter().any(|prefix| file.starts_with(prefix));
        if metadata.len() > BYTES_MAX && !may_be_large {
            problems.push(format!("{file}: larger than {BYTES_MAX} bytes"));
        }
        let extension = path.extension().and_then(|extension| extension.to_str()).unwrap_or("");
        if !matches!(extension, "rs" | "md" | "toml" | "tsv" | "sh" | "py" | "go" | "js" | "java") {
            continue;
        }
        let Ok(text) = fs::read_to_string(path) else { continue };
        problems.extend(check_text(file, &text));
        if extension == "rs" && file.starts_with("crates/") && !file.starts_with("crates/sdk/") {
            let advice = "CI runs doc tests only in crates/sdk: write a unit test, or use ```text";
            problems.extend(doc_test_lines(&text).map(|line| format!("{file}:{line}: {advice}")));
        }
        if extension == "md" {
            problems.extend(index::check(file, &indexed_paths));
            problems.extend(check_document(file, &text, &|path| Path::new(path).exists()));
            let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
            problems.extend(check_tests(file, &text, &read));
            problems.extend(links::check(file, &text, &|path| Path::new(path).exists(), &read));
        }
    }
    problems.extend(check_dependencies(
        &fs::read_to_string("Cargo.toml").context("read Cargo.toml")?,
        &fs::read_to_string("docs/design/dependencies.md").unwrap_or_default(),
    ));
    ensure!(problems.is_empty(), "{}", problems.join("\n"));
    Ok(())
}

/// The files of the working tree that are not ignored.
pub(crate) fn tracked_files() -> anyhow::Result<Vec<String>> {
    let output = Command::new("git")
        .args(["ls-files", "--cached", "--others", "--exclude-standard"])
        .output()
        .context("run git ls-files")?;
    ensure!(output.status.success(), "git ls-files failed");
    let text = String::from_utf8(output.stdout).context("read git ls-files")?;
    Ok(text.lines().map(str::to_owned).collect())
}

fn check_text(file: &str, text: &str) -> Vec<String> {
    let mut problems = Vec::new();
    let is_rust = file.ends_with(".rs");
    let is_generated = text.starts_with("// Written by `cargo xtask codegen`");
    if is_rust && !is_generated && !text.starts_with("//!") {
        problems.push(format!("{file}: must begin with `//!`"));
    }
    let sans_io = matches!(
        file.split('/').collect::<Vec<_>>()[..],
        ["crates", _, name, "src", ..] if SANS_IO.contains(&name)
    ) && is_rust
        && !is_test_file(file);
    // Unit tests are at the end of a file.
    let tests_at = text.lines().position(|line| line.trim() == "#[cfg(test)]");
    for (at, line) in text.lines().enumerate() {
        for (word, advice) in BANNED {
            if line.contains(word) {
                problems.push(format!("{file}:{}: `{word}`: {advice}", at + 1));
            }
        }
        let is_code =
            !line.trim_start().starts_with("//") && tests_at.is_none_or(|tests| at < tests);
        if sans_io && is_code && line != ALLOWED_IMPORT {
            for word in IO_NAMES.iter().filter(|word| names(line, word)) {
                problems.push(format!("{file}:{}: `{word}` in a sans-IO crate", at + 1));
            }
        }
        if line.ends_with([' ', '\t']) && (is_rust || file.ends_with(".toml")) {
            problems.push(format!("{file}:{}: trailing whitespace", at + 1));
        }
    }
    problems
}

/// The numbers of the lines at which a Rust code block of a doc comment begins.
fn doc_test_lines(text: &str) -> impl Iterator<Item = usize> {
    let fences = text.lines().zip(1..).filter_map(|(line, number)| {
        let line = line.trim_start();
        let language = line.strip_prefix("/// ```").or_else(|| line.strip_prefix("//! ```"))?;
        Some((language, number))
    });
    let is_rust = |language: &str| !matches!(language, "text" | "sh" | "json" | "sql");
    fences.step_by(2).filter_map(move |(language, number)| is_rust(language).then_some(number))
}

/// Whether the line contains `word` as a whole identifier.
fn names(line: &str, word: &str) -> bool {
    line.match_indices(word).any(|(at, _)| {
        let before = line[..at].chars().next_back();
        let after = line[at + word.len()..].chars().next();
        let joins = |letter: Option<char>| letter.is_some_and(|c| c.is_alphanumeric() || c == '_');
        !joins(before) && (word.ends_with(':') || !joins(after))
    })
}

fn is_test_file(file: &str) -> bool {
    file.ends_with("/tests.rs") || file.contains("/tests/")
}

fn check_document(file: &str, text: &str, exists: &dyn Fn(&str) -> bool) -> Vec<String> {
    let mut problems = Vec::new();
    let mut fenced = false;
    let mut headings = 0;
    let mut prose = String::new();
    for line in text.lines() {
        if line.trim_start().starts_with("```") {
            fenced = !fenced;
        } else if !fenced {
            headings += usize::from(line.starts_with("# "));
            prose.push_str(line);
            prose.push('\n');
        }
    }
    if headings != 1 {
        problems.push(format!("{file}: {headings} top-level headings, expected one"));
    }
    for quoted in prose.split('`').skip(1).step_by(2) {
        let ours = ["crates/", "docs/", "xtask/", "tests/", "bench/", ".ci/"];
        if !ours.iter().any(|folder| quoted.starts_with(folder)) {
            continue;
        }
        // A pattern (`docs/design/<crate>.md`, `tests/*/run`) or a sentence names no one path.
        if quoted.contains(['<', '*', '{', ' ', '$']) {
            continue;
        }
        let path = quoted.split([':', '#']).next().unwrap_or(quoted);
        // A crate's own page may name paths from the crate's root.
        let own = file
            .strip_prefix("docs/design/")
            .and_then(|page| page.strip_suffix(".md"))
            .map(|name| GROUPS.map(|(group, _)| format!("crates/{group}/{name}/{path}")));
        if !exists(path) && !own.iter().flatten().any(|own| exists(own)) {
            problems.push(format!("{file}: names `{path}`, which does not exist"));
        }
    }
    problems
}

/// Checks that every test that a document cites as `path::name` exists, and that each documented
/// guarantee cites a test.
fn check_tests(file: &str, text: &str, read: &dyn Fn(&str) -> String) -> Vec<String> {
    let mut problems = Vec::new();
    for quoted in text.split('`').skip(1).step_by(2) {
        let Some((path, name)) = quoted.split_once(".rs::") else { continue };
        if !names(&read(&format!("{path}.rs")), &format!("fn {name}")) {
            problems.push(format!("{file}: there is no test `{name}` in `{path}.rs`"));
        }
    }
    if file == "docs/reference/guarantees.md" {
        // A clause is a paragraph that begins with its number.
        let clauses = text.split("\n\n").filter(|paragraph| paragraph.starts_with("**"));
        let untested = clauses.filter(|clause| !clause.contains(".rs::"));
        problems.extend(untested.map(|clause| {
            format!("{file}: no test is named for {}", clause.split(' ').next().unwrap_or_default())
        }));
    }
    problems
}

/// Checks that every third-party dependency in the Cargo manifest has a table row in `document`.
fn check_dependencies(manifest: &str, document: &str) -> Vec<String> {
    let name = Regex::new(r"^([A-Za-z0-9_-]+)\s*=").expect("a constant pattern");
    manifest
        .lines()
        .skip_while(|line| line.trim() != "[workspace.dependencies]")
        .skip(1)
        .take_while(|line| !line.starts_with('['))
        .filter_map(|line| name.captures(line).map(|found| found[1].to_owned()))
        .filter(|name| !name.starts_with("keld-"))
        .filter(|name| !document.contains(&format!("| `{name}` |")))
        .map(|name| format!("docs/design/dependencies.md: no line for `{name}`"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rust_blocks_in_doc_comments_are_found() {
        let text = "//! ```text\n//! ```\n  /// ```\n  /// ```\n/// ```no_run\n/// ```\n";
        assert_eq!(Vec::from_iter(doc_test_lines(text)), [3, 5]);
    }

    #[test]
    fn source_files_need_a_module_doc_and_no_banned_markers_or_trailing_spaces() {
        assert_eq!(check_text("a.rs", "//! A.\nfn a() {}\n"), [""; 0]);
        assert_eq!(check_text("a.rs", "fn a() {}\n"), ["a.rs: must begin with `//!`"]);
        let marked = format!("//! A.\n// {}\n", BANNED[0].0);
        assert_eq!(check_text("a.rs", &marked).len(), 1);
        assert_eq!(check_text("a.rs", "//! A. \n").len(), 1);
    }

    #[test]
    fn sans_io_crates_use_no_io_outside_tests() {
        let file = "crates/node/raft/src/a.rs";
        let found = |line: &str| check_text(file, &format!("//! A.\n{line}\n")).len();
        assert_eq!(found("use std::time::Instant;"), 1);
        assert_eq!(found("let x: HashMap<u8, u8>;"), 1);
        assert_eq!(found("let x: MyHashMapped;"), 0);
        assert_eq!(found("use std::time::Duration;"), 0);
        assert_eq!(found("// Instant is not used"), 0);
        assert_eq!(found("#[cfg(test)]\nuse std::fs;"), 0);
        assert_eq!(check_text("crates/node/log/src/a.rs", "//! A.\nuse std::fs;\n").len(), 0);
    }

    #[test]
    fn documents_have_one_heading_and_name_real_paths() {
        let check = |text: &str| check_document("a.md", text, &|path| path == "docs/a.md");
        assert_eq!(check("# A\n`docs/a.md` `docs/a.md:7` `docs/<x>.md`\n```\n# b\n```\n").len(), 0);
        assert_eq!(check("# A\n`docs/b.md`\n"), ["a.md: names `docs/b.md`, which does not exist"]);
        let page = |path: &str| {
            check_document("docs/design/log.md", &format!("# A\n`{path}`\n"), &|path| {
                path == "crates/node/log/tests/it/a.rs"
            })
        };
        assert_eq!((page("tests/it/a.rs").len(), page("tests/it/b.rs").len()), (0, 1));
        assert_eq!(check("# A\n# B\n").len(), 1);
        assert_eq!(check("text\n").len(), 1);
    }

    #[test]
    fn tests_referenced_in_documents_must_exist() {
        let check = |text: &str| {
            check_tests("docs/reference/guarantees.md", text, &|path| match path {
                "a/b.rs" => "fn it_holds() {}".to_owned(),
                _ => String::new(),
            })
        };
        assert_eq!(check("# A\n\n**1.1** It holds.\n`a/b.rs::it_holds`\n\nMore.\n"), [""; 0]);
        assert_eq!(
            check("`a/b.rs::it`"),
            ["docs/reference/guarantees.md: there is no test `it` in `a/b.rs`"]
        );
        assert_eq!(check("`a/c.rs::it_holds`").len(), 1);
        assert_eq!(
            check("# A\n\n**1.2** It holds.\n"),
            ["docs/reference/guarantees.md: no test is named for **1.2**"]
        );
    }

    #[test]
    fn every_external_dependency_must_be_documented() {
        let manifest = "[workspace.dependencies]\nkeld-a = \"1\"\nbytes = \"1\"\n\n# x\nsnap = \"1\"\n[profile.dev]\nx = 1\n";
        assert_eq!(
            check_dependencies(manifest, "| `bytes` | why |"),
            ["docs/design/dependencies.md: no line for `snap`"]
        );
    }
}
