//! Builds the test executables of the workspace or of one crate, and lists their tests.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::cargo;
use crate::profile::Profile;

/// Selecting the two binaries beside a crate gives its dependencies the workspace's features, so
/// nothing is compiled again. They have no library and no test named `it`, so no target flag of
/// another crate selects anything in them.
const FEATURE_ANCHORS: [&str; 2] = ["keld", "keld-sql"];

/// The crates whose tests start `keld`, without being its own.
const KELD_USERS: [&str; 5] =
    ["keld-client", "keld-endurance", "keld-sql", "keld-streams", "keld-testkit"];

#[derive(Default, Debug)]
pub(super) struct Built {
    executables: Vec<Executable>,
    binaries: BTreeMap<String, String>,
    /// The Cargo flags that select the profile and the packages.
    flags: Vec<String>,
    /// The crate of [`build_package`], if it has a library.
    pub(super) library: Option<String>,
}

#[derive(Default, Debug)]
pub(super) struct Executable {
    pub(super) package: String,
    /// The package's directory, in which Cargo would run the tests.
    pub(super) directory: PathBuf,
    pub(super) path: PathBuf,
    pub(super) is_integration: bool,
}

#[derive(Debug)]
pub(super) struct Test<'a> {
    pub(super) executable: &'a Executable,
    pub(super) name: String,
}

/// Builds the tests and binaries of all crates but the `excluded` ones.
pub(super) fn build_workspace(profile: Profile, excluded: &[&str]) -> Result<Built> {
    let mut flags = vec![profile.flag(), "--workspace".to_owned()];
    flags.extend(excluded.iter().map(|name| format!("--exclude={name}")));

    let mut built = Built { flags, ..Built::default() };
    built.compile(&[], &cargo::packages(&["--no-deps"])?)?;
    Ok(built)
}

/// Builds the tests of one crate, which is named with or without its `keld-` prefix.
pub(super) fn build_package(profile: Profile, name: &str) -> Result<Built> {
    let packages = cargo::packages(&["--no-deps"])?;
    let is_named = |package: &&Value| {
        package["name"] == name || package["name"] == format!("keld-{name}").as_str()
    };
    let package = packages.iter().find(is_named);
    let package = package.with_context(|| format!("no crate `{name}`; see ARCHITECTURE.md"))?;
    let name = package["name"].as_str().unwrap_or_default();
    let mut built = Built { flags: anchored_flags(profile, &[name]), ..Built::default() };

    if KELD_USERS.contains(&name) {
        cargo::cargo(&["build", &profile.flag(), "--package=keld"])?;
    }

    let flags = target_flags(package);
    built.library = flags.iter().any(|flag| flag == "--lib").then(|| name.to_owned());
    built.compile(&flags, &packages)?;
    built.executables.retain(|executable| executable.package == name);
    Ok(built)
}

/// Builds only the tests that Cargo's `flags` select, and no binary.
pub(super) fn build_targets(profile: Profile, flags: &[&str]) -> Result<Built> {
    let flags: Vec<String> = flags.iter().map(ToString::to_string).collect();

    let mut built = Built { flags: anchored_flags(profile, &[]), ..Built::default() };
    built.compile(&flags, &cargo::packages(&["--no-deps"])?)?;
    Ok(built)
}

/// The Cargo flags that select `packages` with the workspace's features.
pub(super) fn anchored_flags(profile: Profile, packages: &[&str]) -> Vec<String> {
    let packages = FEATURE_ANCHORS.iter().chain(packages).map(|name| format!("--package={name}"));
    packages.chain([profile.flag()]).collect()
}

/// The flags that select a package's tests, and the examples that tests may start.
fn target_flags(package: &Value) -> Vec<String> {
    let flag = |target: &Value| {
        let name = target["name"].as_str()?;
        match target["kind"][0].as_str()? {
            "example" => Some(format!("--example={name}")),
            _ if target["test"] != true => None,
            "lib" => Some("--lib".to_owned()),
            kind => Some(format!("--{kind}={name}")),
        }
    };
    package["targets"].as_array().into_iter().flatten().filter_map(flag).collect()
}

impl Built {
    fn compile(&mut self, target_flags: &[String], packages: &[Value]) -> Result<()> {
        // `cargo test --example` would build an example as a test.
        let (examples, tests): (Vec<_>, Vec<_>) =
            target_flags.iter().partition(|flag| flag.starts_with("--example"));
        if !examples.is_empty() {
            cargo::finish(cargo::command().arg("build").args(&self.flags).args(examples))?;
        }

        let mut command = cargo::command();
        command.args(["test", "--no-run", "--message-format=json-render-diagnostics"]);
        command.args(&self.flags).args(tests);

        for message in cargo::messages(&mut command).context("the tests do not compile")? {
            let Some(path) = message["executable"].as_str() else { continue };
            if message["profile"]["test"] != true {
                let name = message["target"]["name"].as_str().unwrap_or_default();
                self.binaries.insert(name.to_owned(), path.to_owned());
                continue;
            }

            let manifest = message["manifest_path"].as_str().unwrap_or_default();
            let package = packages.iter().find(|package| package["manifest_path"] == manifest);
            let package = package.and_then(|package| package["name"].as_str());
            self.executables.push(Executable {
                package: package.with_context(|| format!("no package in {manifest}"))?.to_owned(),
                directory: Path::new(manifest).with_file_name(""),
                path: path.into(),
                is_integration: message["target"]["kind"][0] == "test",
            });
        }
        Ok(())
    }

    /// All tests, with the cheap ones first: unit tests, and then the testkit's last.
    pub(super) fn tests(&self) -> Result<Vec<Test<'_>>> {
        let mut executables = Vec::from_iter(&self.executables);
        executables
            .sort_by_key(|it| (it.is_integration, it.package == "keld-testkit", &it.package));

        let mut tests = Vec::new();
        for executable in executables {
            let path = executable.path.display();
            let list = Command::new(&executable.path).args(["--list", "--format=terse"]).output();
            let list = list.with_context(|| format!("start {path}"))?;
            ensure!(list.status.success(), "{path} --list ended with {}", list.status);

            let list = String::from_utf8_lossy(&list.stdout);
            let names = list.lines().filter_map(|line| line.strip_suffix(": test"));
            tests.extend(names.map(|name| Test { executable, name: name.to_owned() }));
        }
        Ok(tests)
    }

    /// The path of a binary that the build produced.
    pub(super) fn binary(&self, name: &str) -> Result<&str> {
        self.binaries.get(name).map(String::as_str).with_context(|| format!("{name} was not built"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_targets_with_tests_and_examples_are_selected() {
        let target = |kind: &str, name: &str, has_tests: bool| serde_json::json!({ "kind": [kind], "name": name, "test": has_tests });
        let package = serde_json::json!({ "targets": [
            target("lib", "a", true),
            target("bin", "b", false),
            target("test", "it", true),
            target("example", "c", false),
            target("custom-build", "build", false),
        ] });
        assert_eq!(target_flags(&package), ["--lib", "--test=it", "--example=c"]);
    }
}
