//! Checks that `keld`, `keld-sql` and both test tiers compile each library with the same features.
//!
//! Cargo compiles a library, and every crate above it, once per feature set. One difference in
//! Tokio doubles most of the build.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};

use crate::cargo;

/// The crates that the default test tier does not compile. The SQL crates need DataFusion, and the
/// others test only their own harness.
pub(crate) const EXTENDED_CRATES: [&str; 5] =
    ["keld-sql", "keld-sql-engine", "keld-sql-views", "keld-bench", "keld-endurance"];

pub(crate) fn run() -> Result<()> {
    let workspace = feature_sets(&["--workspace", "--edges=normal,build,dev"])?;
    let mut problems = Vec::new();
    for binary in ["keld", "keld-sql"] {
        let own = feature_sets(&["--package", binary, "--edges=normal,build"])?;
        problems.extend(differences(binary, &own, &workspace));
    }

    let mut flags = vec!["--workspace", "--edges=normal,build,dev"];
    flags.extend(EXTENDED_CRATES.into_iter().flat_map(|name| ["--exclude", name]));
    problems.extend(differences("the default tier", &feature_sets(&flags)?, &workspace));

    ensure!(
        problems.is_empty(),
        "{}\nrequest the missing features in that binary's Cargo.toml",
        problems.join("\n")
    );
    Ok(())
}

/// One line for each build of a package: its name and version, `|`, and its features.
fn feature_sets(flags: &[&str]) -> Result<BTreeSet<String>> {
    let mut command = cargo::command();
    command.args(["tree", "--prefix=none", "--format={p}|{f}"]).args(flags);
    let output = command.output().context("start cargo tree")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect())
}

fn differences(binary: &str, own: &BTreeSet<String>, workspace: &BTreeSet<String>) -> Vec<String> {
    let describe = |line: &String| {
        let (package, features) = line.split_once('|').unwrap_or((line, ""));
        let prefix = format!("{package}|");
        let others: Vec<_> = workspace.iter().filter_map(|it| it.strip_prefix(&prefix)).collect();
        format!("{package} has [{features}] in {binary}, but [{}] in the tests", others.join("; "))
    };
    own.difference(workspace).map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_library_with_other_features_is_reported_and_an_extra_library_is_not() {
        let set = |lines: &[&str]| lines.iter().map(|line| (*line).to_owned()).collect();
        let own = set(&["a v1|x", "b v1|"]);
        let workspace = set(&["a v1|x,y", "b v1|", "c v1|z"]);
        assert_eq!(
            differences("keld", &own, &workspace),
            ["a v1 has [x] in keld, but [x,y] in the tests"]
        );
    }
}
