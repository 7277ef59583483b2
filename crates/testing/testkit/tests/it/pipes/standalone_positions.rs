//! `keld pipe run` notices that its target or its input has changed while it was stopped.

use std::fs::{self, File};
use std::process::{Command, Stdio};

use keld_testkit::{eventually, setup};

use super::retention_holds::{await_values, run};
use super::{Killed, node};

#[test]
fn another_target_gets_the_whole_input_and_a_recreated_input_is_a_gap() {
    let folder = tempfile::tempdir().expect("a directory");
    let node = node(folder.path());
    let log = folder.path().join("log");
    let start = |to: &str| {
        let file = folder.path().join("copy.properties");
        fs::write(&file, format!("from=in\nto={to}\n")).expect("written");
        let mut command = Command::new(setup::keld_binary().expect("the binary"));
        command.args(["pipe", "run", "-b", &node.bootstrap()]).arg(file);
        Killed(
            command
                .stdout(Stdio::null())
                .stderr(File::create(&log).expect("created"))
                .spawn()
                .expect("keld runs"),
        )
    };
    let stop = |mut pipe: Killed| {
        eventually("the pipe has committed", || {
            let lag = run(&node, "group describe keld-pipe-copy -o json", "");
            lag.replace(' ', "").contains(r#""lag":0"#).then_some(()).ok_or(lag)
        });
        Command::new("kill").arg(pipe.0.id().to_string()).status().expect("kill runs");
        pipe.0.wait().expect("it ends");
    };

    run(&node, "produce in", "a\n");
    for to in ["first", "second"] {
        let pipe = start(to);
        await_values(&node, to, "a");
        stop(pipe);
    }

    run(&node, "produce in", "unread\n");
    run(&node, "topic delete in", "");
    run(&node, "topic create in", "");
    run(&node, "produce in", "b\n");
    for _ in 0..2 {
        let _pipe = start("second");
        eventually("the pipe reports the gap", || {
            let text = fs::read_to_string(&log).expect("read");
            text.contains("topic in was recreated").then_some(()).ok_or(text)
        });
    }
    await_values(&node, "second", "a");
}
