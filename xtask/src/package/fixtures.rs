//! The test fixtures for Python, Node.js, Java, Go and Rust, whose sources and scripts are in
//! `packaging/fixtures`.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Context;

use super::staging_dir::Tree;
use super::{Content, finish, output};
use crate::setup;

pub(super) fn pack(content: &Content<'_>) -> anyhow::Result<PathBuf> {
    let directory = Tree::new("fixtures")?.root;
    let compression_level = if content.is_quick { "0" } else { "9" };

    let mut build = Command::new("python3");
    build.arg("packaging/fixtures/build.py").arg(content.binary).arg(content.version);
    finish(build.arg(&directory).arg(setup::fixture_class_path()?).arg(compression_level))?;
    Ok(directory)
}

/// Installs each package from its file, and runs the manual's examples.
pub(super) fn test(content: &Content<'_>) -> anyhow::Result<()> {
    let libraries = |python: PathBuf| {
        output(Command::new(python).args(["-c", "import site; print(site.getsitepackages()[0])"]))
    };
    let python_path = [libraries(setup::python_linters()?)?, libraries(setup::python()?)?];

    let mut test = Command::new("packaging/fixtures/test.sh");
    test.arg(pack(content)?).arg(python_path.join(":")).arg(setup::node_modules()?);
    finish(test.arg(setup::fixture_class_path()?)).context("an example of the manual failed")
}
