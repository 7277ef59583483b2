//! Measures a single node: startup time, idle memory, idle CPU and binary size.

use std::fs;
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Context;
use keld_env::os::free_port;
use serde_json::json;

use crate::Options;
use crate::footprint_broker_process::{Broker, complete, now, pause, write_properties};

/// An arbitrary valid cluster ID.
const CLUSTER_ID: &str = "4L6g3nShT-eMCtK--X86sw";

/// How long a started broker settles before its idle resource use is measured. `IDLE` is the
/// duration of that measurement.
const SETTLE: Duration = Duration::from_secs(3);
const IDLE: Duration = Duration::from_secs(10);

/// A broker under measurement: its name, and a function that builds the commands to format its
/// storage and start it.
struct Subject<'a> {
    name: &'a str,
    command: &'a dyn Fn(&[&str], Verb) -> Command,
}

#[derive(Clone, Copy)]
enum Verb {
    Format,
    Start,
}

pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    fs::create_dir_all(&options.out)?;
    let binary_mb = fs::metadata(&options.keld).context("the keld binary")?.len() as f64 / 1e6;
    let keld = |arguments: &[&str], verb| {
        let mut command = Command::new(&options.keld);
        match verb {
            Verb::Format => command.args(["storage", "format"]),
            Verb::Start => command.arg("start"),
        };
        command.args(arguments);
        command
    };
    let jars = options.kafka_jars.clone();
    let kafka = |arguments: &[&str], verb| {
        let mut command = Command::new("java");
        let jars = jars.as_deref().unwrap_or(Path::new("."));
        command.args(["-Xmx1g", "-Xms1g", "-cp", &format!("{}/*", jars.display())]);
        match verb {
            Verb::Format => command.args(["kafka.tools.StorageTool", "format"]),
            Verb::Start => command.arg("kafka.Kafka"),
        };
        command.args(arguments);
        command
    };
    let mut subjects = vec![Subject { name: "keld", command: &keld }];
    if jars.is_some() {
        subjects.push(Subject { name: "kafka", command: &kafka });
    }
    let mut raw = fs::File::create(options.out.join("node.jsonl"))?;
    for subject in &subjects {
        measure(subject, options.runs, &mut raw)?;
    }
    writeln!(raw, "{}", json!({"system": "keld", "figure": "binary_mb", "value": binary_mb}))?;
    Ok(())
}

fn measure(subject: &Subject<'_>, runs: usize, raw: &mut fs::File) -> anyhow::Result<()> {
    for run in 1..=runs {
        eprintln!("{}: run {run} of {runs}", subject.name);
        let dir = tempfile::tempdir()?;
        let (port, controller) = (free_port()?, free_port()?);
        write_properties(dir.path(), port, controller)?;
        let properties = dir.path().join("server.properties").display().to_string();
        complete((subject.command)(&["-t", CLUSTER_ID, "-c", &properties], Verb::Format))?;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let mut broker = Broker::start((subject.command)(&[&properties], Verb::Start), address)?;
        let start_ms = broker.first_answer()?.as_secs_f64() * 1e3;
        pause(SETTLE);
        let (before, began) = (broker.cpu_time()?, now());
        pause(IDLE);
        let used = broker.cpu_time()?.saturating_sub(before);
        let idle_percent = used.as_secs_f64() / began.elapsed().as_secs_f64() * 100.0;
        let resident_mb = broker.resident_bytes()? as f64 / 1e6;
        writeln!(
            raw,
            "{}",
            json!({"system": subject.name, "run": run, "start_ms": start_ms,
                   "resident_mb": resident_mb, "idle_percent": idle_percent})
        )?;
        eprintln!("  start {start_ms:.1} ms, idle {resident_mb:.1} MB, {idle_percent:.2} % CPU");
    }
    Ok(())
}
