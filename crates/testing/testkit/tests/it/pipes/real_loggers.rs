//! Layout detection and the `parse` step read what real loggers and servers write.

use std::fs;
use std::process::Command;

use keld_testkit::setup;
use serde_json::Value;

fn output(command: &mut Command) -> (String, String) {
    let output = command.env("TZ", "UTC").output().expect("it runs");
    let [out, error] =
        [output.stdout, output.stderr].map(|it| String::from_utf8(it).expect("text"));
    assert!(output.status.success(), "{error}");
    (out, error)
}

/// Checks the events that a pipe with `setting` makes of `log`, and returns the command's notes.
fn check(log: &str, setting: &str) -> String {
    let directory = tempfile::tempdir().expect("a directory");
    fs::write(directory.path().join("p.properties"), "source=file\nsource.paths=/log")
        .expect("written");
    fs::write(directory.path().join("log"), log).expect("written");
    let mut keld = Command::new(setup::keld_binary().expect("the binary"));
    keld.current_dir(&directory).args([
        "pipe",
        "test",
        "p.properties",
        "log",
        "--json",
        "-c",
        setting,
    ]);

    let (traces, notes) = output(&mut keld);
    let traces: Vec<Value> = serde_json::from_str(&traces).expect("JSON");
    let levels = ["debug", "info", "warn", "error"].into_iter().cycle();
    for ((trace, level), line) in traces.iter().zip(levels).zip(log.lines()) {
        let event = &trace["steps"].as_array().and_then(|it| it.last()).expect("a step")["value"];
        let found = ["level", "logger", "msg"].map(|name| &event[name]);
        assert_eq!(found, [level, "shop.trace", "debug dump failed"], "{line}");
        let clock = &event["ts"].as_str().expect("a time")[11..23];
        assert!(line.replace(',', ".").contains(clock), "{line}: {event}");
    }
    notes
}

#[test]
fn java_patterns_are_detected_and_parsed() {
    let patterns = [
        "%d{HH:mm:ss.SSS} [%t] %-5level %logger - %msg%n",
        "%d %p [%t] %c: %m%n",
        "%d{yyyy-MM-dd'T'HH:mm:ss.SSSXXX} %5p 42 --- [%15.15t] %-40.40logger : %m%n",
        "[%d{ISO8601}][%-5p][%-25c] %m%n",
        "%-5p|%d{dd MMM yyyy HH:mm:ss.SSS}|%c|%m%n",
    ];
    let mut java = keld_testkit::java(128, setup::java_events().expect("installed"));
    let (log, _) =
        output(java.arg(setup::tests_directory().join("java/LogLayouts.java")).args(patterns));

    let lines = Vec::from_iter(log.lines());
    assert_eq!(lines.len(), patterns.len() * 8, "{log}");
    for (pattern, lines) in patterns.iter().zip(lines.chunks(8)) {
        let log = lines.join("\n");
        assert!(check(&log, "source.layout=auto").contains("8 of 8 lines understood"));
        assert!(check(&log, &format!("step.1=parse log4j '{pattern}'")).contains("matches 8 of 8"));
    }
}

#[test]
fn python_formats_are_detected() {
    for format in [
        "%(asctime)s - %(name)s - %(levelname)s - %(message)s",
        "%(asctime)s %(levelname)s:%(name)s:%(message)s",
        "[%(asctime)s] [%(process)d] [%(levelname)-8s] %(name)s: %(message)s",
        "%(levelname)s %(asctime)s %(name)s %(message)s",
    ] {
        let script = setup::tests_directory().join("python/log_layouts.py");
        let (log, _) = output(Command::new("python3").arg(script).arg(format));
        assert!(check(&log, "source.layout=auto").contains("4 of 4 lines understood"));
    }
}

#[test]
fn servers_and_the_loggers_of_other_languages_are_detected() {
    let programs = [
        setup::keld_binary(),
        setup::debian_loggers(),
        setup::go_loggers(),
        setup::postgres(),
        setup::rsyslog(),
    ];
    let mut python = Command::new("python3");
    python.arg(setup::tests_directory().join("loggers/check.py"));
    python.args(programs.map(|program| program.expect("installed")));
    output(python.arg(keld_testkit::free_port().expect("a port").to_string()));
}
