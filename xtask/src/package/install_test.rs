//! `cargo xtask package test`: installs and runs the packages and the image.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Context;
use serde_json::Value;

use super::staging_dir::Tree;
use super::{Content, DIRECTORY, Pack, chart, deb, finish, fixtures, image, output, rpm};
use crate::test::print_line;

/// The fictitious newer version to which the installation test upgrades the packages.
const NEXT: &str = "999.0.0";

/// Runs a script in its own mount, network and PID namespaces.
fn in_namespaces(shell: &str, script: &str) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--mount", "--net", "--pid", "--fork", shell, script]);
    command
}

pub(super) fn run(content: &Content<'_>, is_wanted: &dyn Fn(&str) -> bool) -> anyhow::Result<()> {
    // Symbols are a large part of a debug build, and each package would compress them again.
    let stripped = Tree::new("stripped")?.root;
    let binary = stripped.join("keld");
    let original = content;
    let content = &Content { binary: &binary, ..*original };
    finish(Command::new("strip").arg(original.binary).arg("-o").arg(content.binary))?;
    finish(Command::new("strip").arg(original.sql_binary()).arg("-o").arg(content.sql_binary()))?;
    let next = Content { version: NEXT, ..*content };
    for (kind, pack) in [("deb", deb::pack as Pack), ("rpm", rpm::pack)] {
        if !is_wanted(kind) {
            continue;
        }
        print_line(&format!("-- {kind}"));
        let (package, next) = (pack(content)?, pack(&next)?);
        finish(in_namespaces("sh", "packaging/test.sh").arg(kind).args([package, next]))?;
    }
    if is_wanted("chart") {
        print_line("-- chart");
        chart::test(content)?;
    }
    if is_wanted("fixtures") {
        print_line("-- fixtures");
        fixtures::test(content)?;
    }
    if is_wanted("image") || is_wanted("test-image") {
        // Both images have the large layers, which are compressed once.
        let layers = image::Image::new(content)?;
        if is_wanted("image") {
            print_line("-- image");
            let (mut trial, command) = image_trial("sh", "packaging/test-image.sh", &layers)?;
            finish(trial.arg("--").args(command))?;
        }
        if is_wanted("test-image") {
            print_line("-- test-image");
            let layers = layers.for_testcontainers()?;
            finish(&mut image_trial("bash", "packaging/testcontainers/test.sh", &layers)?.0)?;
        }
    }
    // Free the space of several copies of a large test binary.
    fs::remove_dir_all(DIRECTORY).with_context(|| format!("remove {DIRECTORY}"))
}

/// Unpacks an image. Returns the command that runs `script` with the image's root, user and
/// variables, and the words of the image's own command.
fn image_trial(
    shell: &str,
    script: &str,
    layers: &image::Image<'_>,
) -> anyhow::Result<(Command, Vec<String>)> {
    let client = crate::setup::kcat()?;
    let (root, config) = unpacked(&image::write(layers)?)?;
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
    let mut trial = in_namespaces(shell, script);
    trial.arg(&root.root).arg(user).arg(client).args(words(&config["Env"]));
    Ok((trial, words(&config["Cmd"])))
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
