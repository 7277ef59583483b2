//! Copies PostgreSQL, MySQL and MariaDB through random migrations, kills, restores and failovers.
//! `tests/python/histories/run.py` is the test.
//!
//! `KELD_SEED` selects a seed, or a range such as `0-299`. `cargo xtask scenarios` sets
//! `KELD_TEST_ROUNDS`, which runs ten seeds for each round.

use keld_testkit::setup;
use std::process::Command;

/// The seeds to run instead of the script's default.
fn chosen_seeds() -> Option<String> {
    std::env::var("KELD_SEED").ok().or_else(|| {
        let rounds: u32 = std::env::var("KELD_TEST_ROUNDS").ok()?.parse().expect("a number");
        Some(format!("1-{}", rounds * 10))
    })
}

#[test]
fn copies_equal_their_source_after_a_random_history() {
    let mysql = setup::mysql().expect("MySQL installs").expect("micromamba is on the path");
    let mut command = Command::new(setup::events_python().expect("Python installs"));
    command.arg(setup::tests_directory().join("python/histories/run.py"));
    command.arg("--keld").arg(setup::keld_binary().expect("the binary"));
    command.arg("--postgres").arg(setup::postgres().expect("PostgreSQL installs"));
    command.arg("--mysql").arg(mysql);
    command.arg("--mariadb").arg(setup::mariadb().expect("MariaDB installs"));

    let status = command.args(chosen_seeds()).status().expect("Python runs");
    assert!(status.success(), "{status}: the output above names the seeds");
}

#[test]
fn the_databases_of_zabbix_and_roundcube_are_copied_through_a_broker_failover() {
    let mut command = Command::new(setup::events_python().expect("Python installs"));
    command.arg(setup::tests_directory().join("python/histories/applications.py")).arg("--small");
    command.arg("--keld").arg(setup::keld_binary().expect("the binary"));
    command.arg("--postgres").arg(setup::postgres().expect("PostgreSQL installs"));
    command.arg("--mariadb").arg(setup::mariadb().expect("MariaDB installs"));
    command.arg("--packages").arg(setup::application_databases().expect("the packages install"));

    let status = command.status().expect("Python runs");
    assert!(status.success(), "{status}: the output above names the table");
}
