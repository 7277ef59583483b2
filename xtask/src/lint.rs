//! `cargo xtask lint`: lints the files that are not Rust, each with its language's usual tool.
//!
//! Source outside `tests/` is also type-checked. The files in `xtask/lint-exemptions.txt` predate
//! this check and are skipped.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Context, Result, ensure};

use crate::setup;
use crate::tidy::tracked_files;

const EXEMPTIONS: &str = include_str!("../lint-exemptions.txt");

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Language {
    Go,
    Java,
    JavaScript,
    Python,
    /// A crate outside the workspace, which `cargo clippy` does not see.
    Rust,
    Shell,
}

pub(crate) fn run() -> Result<()> {
    let exempt: Vec<&str> = EXEMPTIONS.lines().filter(|line| !line.starts_with('#')).collect();
    let mut files = tracked_files()?;
    // Minified files are third-party libraries, listed in docs/design/dependencies.md.
    files.retain(|file| !exempt.contains(&file.as_str()) && !file.ends_with(".min.js"));
    let mut problems = check(Path::new("."), &files)?;
    let gone = exempt.iter().filter(|file| !Path::new(file).exists());
    problems.extend(gone.map(|file| format!("xtask/lint-exemptions.txt: remove {file}")));
    ensure!(problems.is_empty(), "{}", problems.join("\n"));
    Ok(())
}

/// Runs the linters on `files`, which are relative to `root`. Returns the output of each linter
/// that reports a problem.
fn check(root: &Path, files: &[String]) -> Result<Vec<String>> {
    let mut by_language: BTreeMap<Language, Vec<&str>> = BTreeMap::new();
    for file in files {
        if let Some(language) = language(&root.join(file)) {
            by_language.entry(language).or_default().push(file);
        }
    }
    let mut problems = Vec::new();
    for (language, files) in by_language {
        problems.extend(lint(root, language, &files)?);
        let source: Vec<&str> = files.into_iter().filter(|file| !is_test(file)).collect();
        if !source.is_empty() {
            problems.extend(check_types(root, language, &source)?);
        }
    }
    Ok(problems)
}

fn language(path: &Path) -> Option<Language> {
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("go") => Some(Language::Go),
        Some("java") => Some(Language::Java),
        Some("js" | "mjs" | "cjs" | "ts") => Some(Language::JavaScript),
        Some("py") => Some(Language::Python),
        Some("rs") if path.ends_with("packaging/fixtures/rust/src/lib.rs") => Some(Language::Rust),
        Some("sh") => Some(Language::Shell),
        Some(_) => None,
        None => {
            let text = fs::read_to_string(path).ok()?;
            let first = text.lines().next()?;
            (first.starts_with("#!") && first.ends_with("sh")).then_some(Language::Shell)
        }
    }
}

fn is_test(file: &str) -> bool {
    file.split('/').any(|part| part == "tests")
}

fn lint(root: &Path, language: Language, files: &[&str]) -> Result<Vec<String>> {
    let mut command = match language {
        Language::Go => {
            // `go vet` checks the whole package of a file.
            let vet = |file: &&str| {
                let package = root.join(file).with_file_name("");
                let arguments = ["vet", setup::GO_COMPILER_FLAGS, "."];
                failure(Command::new("go").args(arguments).current_dir(package)).transpose()
            };
            return files.iter().filter_map(vet).collect();
        }
        Language::Java => {
            let mut javac = Command::new("javac");
            javac.args(["-Xlint:all,-path", "-Werror", "-proc:none", "-d", "target/lint", "-cp"]);
            let streams = setup::program_jars()?.join("*");
            let serializers = setup::avro_jars()?.join("*");
            let libraries = format!("{}:{}", streams.display(), serializers.display());
            let loggers = setup::java_events()?;
            javac.arg(format!("{}:{libraries}:{loggers}", setup::fixture_class_path()?));
            javac
        }
        Language::JavaScript => {
            let mut biome = Command::new(setup::javascript_linters()?.join("biome"));
            biome.args(["lint", "--error-on-warnings"]);
            biome
        }
        Language::Python => {
            let mut ruff = Command::new(setup::python_linters()?);
            ruff.args(["-m", "ruff", "check", "--no-cache", "--target-version=py314"]);
            ruff
        }
        Language::Rust => {
            let mut clippy = Command::new("clippy-driver");
            clippy.args(["--edition=2024", "--crate-type=lib", "--emit=metadata", "-Dwarnings"]);
            clippy.args(["-Dmissing-docs", "--out-dir=target/lint"]);
            clippy
        }
        Language::Shell => Command::new(setup::shellcheck()?),
    };
    Ok(Vec::from_iter(failure(command.args(files).current_dir(root))?))
}

fn check_types(root: &Path, language: Language, files: &[&str]) -> Result<Vec<String>> {
    match language {
        Language::Python => {
            let mut mypy = Command::new(setup::python_linters()?);
            mypy.args(["-m", "mypy", "--strict", "--cache-dir=/dev/null"]);
            Ok(Vec::from_iter(failure(mypy.args(files).current_dir(root))?))
        }
        Language::JavaScript => {
            let linters = setup::javascript_linters()?;
            let mut tsc = Command::new(linters.join("tsc"));
            tsc.args(["--skipLibCheck", "--types", "node", "--typeRoots"])
                .arg(linters.join("../@types"));
            tsc.args(["--noEmit", "--allowJs", "--checkJs", "--strict", "--pretty", "false"]);
            tsc.args(["--target", "esnext", "--module", "esnext", "--moduleResolution", "bundler"]);
            let output = failure(tsc.args(files).current_dir(root))?.unwrap_or_default();
            // `tsc` also checks the exempt files that these import. Their errors do not count.
            let is_exempt = |line: &str| {
                line.split_once('(')
                    .is_some_and(|(file, _)| EXEMPTIONS.lines().any(|it| it == file))
            };
            let errors = output.lines().filter(|line| !line.starts_with(' ') && !is_exempt(line));
            Ok(errors.map(str::to_owned).collect())
        }
        // Their linters have compiled them, or there are no types.
        Language::Go | Language::Java | Language::Rust | Language::Shell => Ok(Vec::new()),
    }
}

/// Runs a tool, and returns its output if it fails.
fn failure(command: &mut Command) -> Result<Option<String>> {
    let Output { status, stdout, stderr } =
        command.output().with_context(|| format!("start {command:?}"))?;
    let output = String::from_utf8_lossy(&[stdout, stderr].concat()).into_owned();
    let output = if output.is_empty() { format!("{command:?}: {status}") } else { output };
    Ok((!status.success()).then_some(output))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(file: &str, text: &str) -> String {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("tests")).unwrap();
        fs::write(root.path().join("go.mod"), "module sample\n").unwrap();
        fs::write(root.path().join(file), text).unwrap();
        check(root.path(), &[file.to_owned()]).unwrap().join("\n")
    }

    #[test]
    fn each_tool_rejects_a_fault_and_accepts_its_fix() {
        let go = "package a\nimport \"fmt\"\nfunc A() { fmt.Printf(\"%d\", \"x\") }\n";
        let typed = "/** @type {number} */\nexport const a = 'x';\n";
        for (file, text, (fault, fix), finding) in [
            ("tests/a.py", "import os\n", ("import os", "print()"), "F401"),
            ("a.py", "A: int = 'x'\n", ("int", "str"), "[assignment]"),
            ("tests/a.js", "debugger;\n", ("debugger", "console.log()"), "noDebugger"),
            ("a.js", typed, ("number", "string"), "TS2322"),
            ("run", "#!/bin/sh\nls $1\n", ("$1", "\"$1\""), "SC2086"),
            ("a.go", go, ("%d", "%s"), "wrong type"),
            ("A.java", "class A { java.util.List a; }\n", ("List", "List<A>"), "[rawtypes]"),
        ] {
            let found = problems(file, text);
            assert!(found.contains(finding), "{file}: {found}");
            assert_eq!(problems(file, &text.replace(fault, fix)), "", "{file}");
        }
    }
}
