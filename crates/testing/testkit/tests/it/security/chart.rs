//! The security values of the Helm chart, on nodes that run with what the chart renders.

use keld_testkit::{free_port, setup};
use std::process::Command;

#[test]
fn each_security_value_has_the_effect_that_its_name_promises() {
    let Some(helm) = setup::helm().expect("Helm is installed") else {
        println!("NOT RUN: the chart needs helm, or micromamba to install it");
        return;
    };
    let directory = tempfile::tempdir().expect("a directory");
    let output = Command::new(setup::chart_python().expect("Python"))
        .arg(setup::tests_directory().join("python/chart_security.py"))
        .args([helm, setup::keld_binary().expect("the binary"), directory.path().to_owned()])
        .args([(); 6].map(|()| free_port().expect("a port").to_string()))
        .output()
        .expect("Python runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
