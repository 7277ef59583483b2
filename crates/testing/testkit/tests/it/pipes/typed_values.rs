//! Runs the seeded test of typed values, whose oracles are fastavro, PyIceberg and PostgreSQL.

use super::node_with;
use super::postgres_fixture::{Database, PASSWORD};
use crate::console::console;
use crate::registry::registry;
use keld_testkit::setup;
use std::process::Command;

#[test]
fn random_records_keep_their_values_in_every_reader_and_sink() {
    let [root, data] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let database = Database::start(data.path());
    let node = node_with(root.path(), &[("keld.registry.listeners", "http://127.0.0.1:0")]);

    let status = Command::new(setup::sql_python().expect("Python"))
        .arg("-B")
        .arg(setup::tests_directory().join("python/typed_values/test_typed_values.py"))
        .env("KELD", setup::keld_binary().expect("the binary"))
        .env("TABLES_PYTHON", setup::events_python().expect("Python"))
        .env("BOOTSTRAP", node.bootstrap())
        .env("REGISTRY", format!("http://{}", registry(&node)))
        .env("CONSOLE", console(&node))
        .env("LAKE", root.path())
        .env("PGPORT", &database.port)
        .env("PGPASSWORD", PASSWORD)
        .status();
    assert!(status.expect("Python runs").success());
}
