//! `cargo xtask package test`: installs and runs the packages and the image.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Context;
use serde_json::Value;

use super::staging_dir::Tree;
use super::{Content, DIRECTORY, Pack, chart, deb, finish, image, output, rpm};
use crate::test::print_line;

/// The fictitious newer version to which the installation test upgrades the packages.
const NEXT: &str = "999.0.0";

/// Runs a script in its own mount, network and PID namespaces.
fn in_namespaces(script: &str) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--mount", "--net", "--pid", "--fork", "sh", script]);
    command
}

pub(super) fn run(content: &Content<'_>) -> anyhow::Result<()> {
    // Symbols are a large part of a debug build, and each package would compress them again.
    let stripped = Tree::new("stripped")?.root;
    let binary = stripped.join("keld");
    let original = content;
    let content = &Content { binary: &binary, ..*original };
    finish(Command::new("strip").arg(original.binary).arg("-o").arg(content.binary))?;
    finish(Command::new("strip").arg(original.sql_binary()).arg("-o").arg(content.sql_binary()))?;
    let next = Content { version: NEXT, ..*content };
    for (kind, pack) in [("deb", deb::pack as Pack), ("rpm", rpm::pack)] {
        print_line(&format!("-- {kind}"));
        let (package, next) = (pack(content)?, pack(&next)?);
        finish(in_namespaces("packaging/test.sh").arg(kind).args([package, next]))?;
    }
    print_line("-- chart");
    chart::test(content)?;
    print_line("-- image");
    let client = crate::setup::kcat()?;
    let (root, config) = unpacked(&image::pack(content)?)?;
    let words = |value: &Value| -> Vec<String> {
        value
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .map(str::to_owned)
            .collect()
    };
    let user = config["User"].as_str().context("the image has a user")?;
    let mut trial = in_namespaces("packaging/test-image.sh");
    trial.arg(&root.root).arg(user).arg(client).args(words(&config["Env"])).arg("--");
    finish(trial.args(words(&config["Cmd"])))?;
    // Free the space of several copies of a large test binary.
    fs::remove_dir_all(DIRECTORY).with_context(|| format!("remove {DIRECTORY}"))
}

/// Unpacks an image's root file system and returns it with the image's config.
fn unpacked(archive: &Path) -> anyhow::Result<(Tree, Value)> {
    let layout = Tree::new("image-unpacked")?;
    output(
        Command::new("tar").arg("--extract").arg("--file").arg(archive).arg("-C").arg(&layout.root),
    )?;
    let json = |path: &Path| -> anyhow::Result<Value> {
        Ok(serde_json::from_slice(&fs::read(path).with_context(|| format!("{}", path.display()))?)?)
    };
    let blob = |named: &Value| -> anyhow::Result<std::path::PathBuf> {
        let digest = named["digest"].as_str().context("a digest")?;
        Ok(layout.root.join("blobs").join(digest.replace(':', "/")))
    };
    let index = json(&layout.root.join("index.json"))?;
    let manifest = json(&blob(&index["manifests"][0])?)?;
    let root = Tree::new("image-root")?;
    for layer in manifest["layers"].as_array().context("layers")? {
        let mut tar = Command::new("tar");
        tar.args(["--extract", "--gzip", "--numeric-owner", "--preserve-permissions"]);
        output(tar.arg("--file").arg(blob(layer)?).arg("-C").arg(&root.root))?;
    }
    let mut config = json(&blob(&manifest["config"])?)?;
    Ok((root, config["config"].take()))
}
