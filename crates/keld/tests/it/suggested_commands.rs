//! Runs the commands that Keld's messages suggest (`tests/commands/suggested.sh`).

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use keld_testkit::setup;

use crate::{Dev, KELD, WITH_RIGHTS, text};

#[test]
fn every_suggested_command_works() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let [store, work] = ["store", "work"].map(|name| dir.path().join(name));
    fs::create_dir(&store).expect("created");
    fs::create_dir(&work).expect("created");
    let location = format!("keld.remote.location={}", store.display());
    let options = [WITH_RIGHTS[0], WITH_RIGHTS[1], location.as_str()];
    let dev = Dev::start_with(&dir.path().join("data"), &options);
    let source = Dev::start(&dir.path().join("source"));

    let binaries = Path::new(KELD).parent().expect("a directory");
    let path = format!("{}:{}", binaries.display(), std::env::var("PATH").unwrap_or_default());
    let output = Command::new("bash")
        .arg(setup::tests_directory().join("commands/suggested.sh"))
        .current_dir(work)
        .env("PATH", path)
        .env("KELD_BOOTSTRAP_SERVERS", &dev.address)
        .env("SOURCE", &source.address)
        .stdin(Stdio::null())
        .output()
        .expect("bash runs");
    assert!(output.status.success(), "{}", text(&output.stderr));
}
