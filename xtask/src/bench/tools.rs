//! `cargo xtask bench tools [--gigabytes N]`: measures how fast the release binary saves, loads and
//! searches a topic on a local broker, and verifies that the loaded copy is identical.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::cargo::cargo;
use crate::package::{self, BINARY as KELD};
use crate::test::print_line;

const DIRECTORY: &str = "target/bench/tools";
const RESULTS: &str = "docs/benchmarks/data/tools.jsonl";

/// The default size in GB of the topic on which the command-line tools are benchmarked.
const GIGABYTES: u64 = 5;

/// How long the benchmark lets the disk rest before each measured command that writes.
const DISK_IDLE_TIME: Duration = Duration::from_secs(30);

/// A broker process that is started for the benchmark of the command-line tools. It is killed when
/// this value is dropped.
struct Broker {
    child: Child,
    address: String,
}

impl Drop for Broker {
    fn drop(&mut self) {
        // It may have ended already.
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

impl Broker {
    fn start() -> Result<Self> {
        let mut dev = Command::new(KELD);
        dev.args(["dev", "--no-sql", "--port", "0", "--data"])
            .arg(Path::new(DIRECTORY).join("data"));
        // Disable HTTP, because another node may be using its default port.
        dev.args(["--override", "keld.http.listeners="]).stdout(Stdio::piped());
        let mut child = dev.spawn().context("start the broker")?;
        let mut line = String::new();
        let out = child.stdout.take().context("its output")?;
        BufReader::new(out).read_line(&mut line)?;
        let address = line.split(' ').nth(4).context("its address")?.to_owned();
        Ok(Self { child, address })
    }

    /// Runs a `keld` command. Returns its JSON output, if any, and its duration in seconds.
    fn run(&self, line: &str) -> Result<(Value, f64)> {
        #[expect(clippy::disallowed_methods, reason = "it measures real programs")]
        let start = Instant::now();
        let mut command = Command::new(KELD);
        command.args(line.split(' ')).env("KELD_BOOTSTRAP_SERVERS", &self.address);
        let output = command.stderr(Stdio::inherit()).output()?;
        let seconds = start.elapsed().as_secs_f64();
        ensure!(output.status.success(), "keld {line}: {}", output.status);
        Ok((serde_json::from_slice(&output.stdout).unwrap_or_default(), seconds))
    }

    fn bytes(&self, topic: &str) -> Result<u64> {
        let (usage, _) = self.run(&format!("topic usage {topic} --over 0 -o json"))?;
        usage[0]["bytes"].as_u64().with_context(|| format!("the size of {topic}: {usage}"))
    }

    /// A SHA-256 digest of a partition's records with their offsets and timestamps.
    fn sum(&self, topic: &str, partition: i32) -> Result<String> {
        let read = format!(
            "set -o pipefail; {KELD} consume {topic} -p {partition} -o beginning -e -b {} \
             -f '%o %T %K %S %s\\n' | sha256sum",
            self.address
        );
        let output = Command::new("bash").args(["-c", &read]).output()?;
        ensure!(output.status.success(), "{read}: {}", output.status);
        Ok(String::from_utf8(output.stdout)?)
    }
}

/// Runs `work` while a helper process keeps memory for `gigabytes` GB of data pre-faulted and
/// resident in the virtual machine.
fn with_memory<T>(gigabytes: u64, work: impl FnOnce() -> Result<T>) -> Result<T> {
    // The helper exits when its standard input closes, so it cannot outlive this program.
    let mut memory = Command::new("target/release/keld-bench");
    memory.args(["memory", &(gigabytes * 1_400_000_000).to_string()]);
    let mut memory = memory.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    BufReader::new(memory.stdout.take().context("its output")?).read_line(&mut String::new())?;
    let done = work();
    ensure!(memory.wait()?.success(), "the helper did not reserve memory");
    done
}

pub(super) fn run(arguments: &[String]) -> Result<()> {
    let gigabytes = match arguments {
        [] => GIGABYTES,
        [flag, number] if flag == "--gigabytes" => number.parse().context("a number")?,
        other => anyhow::bail!("tools takes --gigabytes N, not {other:?}"),
    };
    package::build()?;
    cargo(&["build", "--release", "--quiet", "--package", "keld-bench"])?;
    if Path::new(DIRECTORY).exists() {
        fs::remove_dir_all(DIRECTORY)?;
    }
    fs::create_dir_all(DIRECTORY)?;
    let broker = Broker::start()?;
    broker.run("topic create records -p 4 -c retention.ms=-1")?;
    with_memory(gigabytes, || {
        while broker.bytes("records")? < gigabytes * 1_000_000_000 {
            broker.run("bench produce -t records --size 1000 --seconds 2 -X acks=1")?;
        }
        // Read the topic back into the page cache.
        broker.run("consume records --grep nowhere")
    })?;
    let bytes = broker.bytes("records")?;
    let file = format!("{DIRECTORY}/records.keld");
    let mut results = String::new();
    for (what, line) in [
        ("consume --grep", "consume records --grep nowhere".to_owned()),
        ("topic save", format!("topic save records {file} -o json")),
        ("topic load", format!("topic load {file} --as copy -o json")),
    ] {
        let (_, seconds) = if what.starts_with("topic") {
            #[expect(clippy::disallowed_methods, reason = "a real disk takes real time")]
            std::thread::sleep(DISK_IDLE_TIME);
            with_memory(gigabytes, || broker.run(&line))?
        } else {
            broker.run(&line)?
        };
        let rate = bytes as f64 / 1e6 / seconds;
        print_line(&format!("{what:<26} {seconds:>7.2} s {rate:>8.0} MB/s"));
        let topic_gb = bytes as f64 / 1e9;
        let run = json!({"command": what, "seconds": seconds, "mb_s": rate, "topic_gb": topic_gb});
        results += &format!("{run}\n");
    }
    for partition in 0..4 {
        let same = broker.sum("records", partition)? == broker.sum("copy", partition)?;
        ensure!(same, "partition {partition} differs after save and load");
    }
    print_line("the loaded copy has every record, with its offset and timestamp");
    fs::write(RESULTS, results).context(RESULTS)?;
    drop(broker);
    Ok(fs::remove_dir_all(DIRECTORY)?)
}
