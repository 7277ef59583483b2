//! Drives random changes through random steps to every kind of sink, and compares each destination
//! with a model. `tests/python/histories/model` is the test.
//!
//! `KELD_SEED` selects a seed, or a range such as `1-300`. `cargo xtask scenarios` sets
//! `KELD_TEST_ROUNDS`, which runs six seeds for each round.

use crate::registry::call;
use keld_testkit::{Program, eventually, free_port, setup};
use serde_json::Value;
use std::process::Command;

fn seeds() -> String {
    std::env::var("KELD_SEED").unwrap_or_else(|_| {
        let rounds = std::env::var("KELD_TEST_ROUNDS").ok();
        format!("1-{}", rounds.map_or(3, |rounds| rounds.parse::<u32>().expect("a number") * 6))
    })
}

#[test]
fn every_destination_equals_the_model_or_has_stopped_and_has_no_masked_value() {
    let data = tempfile::tempdir().expect("a directory");
    let port = free_port().expect("a port").to_string();
    let address = format!("127.0.0.1:{port}");
    let _opensearch =
        Program::search(&data.path().display().to_string(), &port).expect("OpenSearch starts");

    let mut command = Command::new(setup::events_python().expect("Python installs"));
    command.current_dir(setup::tests_directory().join("python/histories"));
    command.args(["-m", "model", &seeds(), "--opensearch", &format!("http://{address}")]);
    command.arg("--keld").arg(setup::keld_binary().expect("the binary"));
    command.arg("--kcat").arg(setup::kcat().expect("kcat installs"));
    command.arg("--postgres").arg(setup::postgres().expect("PostgreSQL installs"));

    eventually("OpenSearch listens", || {
        call(&address, "GET", "/", &Value::Null).map_err(|error| error.to_string())
    });
    let status = command.status().expect("Python runs");
    assert!(status.success(), "{status}: the output above names the seeds");
}
