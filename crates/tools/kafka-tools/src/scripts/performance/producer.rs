//! `kafka-producer-perf-test`: measures producer throughput and ack latency.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use keld_client::{Client, Producer};
use keld_config::Properties;
use keld_env::Env;

use crate::options::{OptionSpec, Options, flag, value};
use crate::scripts::producer_config;
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::kcat_format::unescape;
use keld_ops::load_generator::{Load, LoadRecorder, LoadResult, RandomPayload, produce};
use keld_ops::shared_arguments::{add_pairs, client_config, properties, topic_name};
use keld_terminal::stdio::Terminal;

pub(in crate::scripts) const PURPOSE: &str =
    "This tool is used to verify the producer performance.";

pub(in crate::scripts) const SPECS: &[OptionSpec] = &[
    value("bootstrap-server", "host:port,...", "The brokers to connect to."),
    value("topic", "topic", "REQUIRED: the topic to write to."),
    value("num-records", "count", "REQUIRED: the number of records."),
    value("record-size", "bytes", "Size of each record."),
    value("payload-file", "file", "Pick each record at random from this file."),
    value("payload-delimiter", "text", "Record delimiter in the payload file (default: newline)."),
    flag("payload-monotonic", "Use increasing integers as records."),
    value("throughput", "records/s", "REQUIRED: maximum records per second, or -1 for no limit."),
    value("producer-props", "key=value ...", "Deprecated: --command-property."),
    value("command-property", "key=value ...", "Producer configs."),
    value("producer.config", "file", "Deprecated: --command-config."),
    value("command-config", "file", "Properties file with producer configs."),
    flag("print-metrics", "No effect: it applies only to the Java producer."),
    value(
        "warmup-records",
        "count",
        "Number of warm-up records, which the steady-state summary excludes.",
    ),
    value("reporting-interval", "ms", "Reporting interval in milliseconds (default: 5000)."),
];

/// Options that take all words up to the next option.
const MULTI_VALUE_OPTIONS: [&str; 2] = ["--producer-props", "--command-property"];

/// Expands a multi-value option such as `--producer-props a=1 b=2` into one option per value.
pub(in crate::scripts) fn expand_multi_value_options(arguments: &[String]) -> Vec<String> {
    let (mut words, mut of) = (Vec::new(), None);
    for word in arguments {
        if word.starts_with("--") {
            of = MULTI_VALUE_OPTIONS.iter().find(|option| *option == word);
            if of.is_none() {
                words.push(word.clone());
            }
        } else {
            match of {
                Some(option) => words.push(format!("{option}={word}")),
                None => words.push(word.clone()),
            }
        }
    }
    words
}

pub(in crate::scripts) async fn run(
    terminal: &mut Terminal,
    env: &Env,
    options: &Options,
) -> Outcome {
    let topic = topic_name(options.required("topic")?)?;
    let records: u64 = options.number("num-records")?.unwrap_or(0);
    if records == 0 {
        options.required("num-records")?;
        return Err(Failure::usage("--num-records should be greater than zero"));
    }
    options.required("throughput")?;
    let throughput: f64 = options.number("throughput")?.unwrap_or(-1.0);
    let warmup: u64 = options.number("warmup-records")?.unwrap_or(0);
    if warmup >= records {
        return Err(Failure::usage(
            "The value for --warmup-records must be strictly fewer than the number of records in the \
             test, --num-records.",
        ));
    }
    let settings = settings(options)?;
    let interval: u64 = options.number("reporting-interval")?.unwrap_or(5_000);
    let payload = Payload::of(env, options)?;
    let bootstrap = settings.get("bootstrap.servers").unwrap_or_default();
    let client =
        Client::lazy(env.clone(), client_config(bootstrap, &settings, "perf-producer-client")?);
    let producer = Producer::new(&client, producer_config(&settings)?)?;
    if warmup > 0 {
        terminal.line(format!(
            "Warmup first {warmup} records. Steady state results will print after the complete test \
             summary."
        ));
    }
    let rate = (throughput > 0.0).then_some(throughput);
    let began = env.clock.monotonic();
    let mut shown = ProgressPrinter { terminal, interval: Duration::from_millis(interval.max(1)) };
    let mut all = LoadResult::default();
    let mut steady = None;
    for (number, count) in [(0, warmup), (warmup, records - warmup)] {
        let (tally, from) = (LoadRecorder::default(), env.clock.monotonic());
        let load = Load { topic: topic.clone(), rate, records: count, until: None };
        let work = produce(env, &producer, &load, &tally, |at, _| payload.value(number + at));
        shown.until_done(env, &tally, work).await?;
        all.add(&tally.all());
        if warmup > 0 && number > 0 {
            steady = Some((tally.all(), env.clock.monotonic() - from));
        }
    }
    terminal.line(total(&all, env.clock.monotonic() - began, ""));
    if let Some((figures, elapsed)) = steady {
        terminal.line(total(&figures, elapsed, " steady state"));
    }
    Ok(())
}

fn settings(options: &Options) -> Result<Properties, Failure> {
    let file = options.get("command-config").or(options.get("producer.config"));
    let mut settings = properties(file)?;
    add_pairs(&mut settings, options.all("producer-props"));
    add_pairs(&mut settings, options.all("command-property"));
    if let Some(bootstrap) = options.get("bootstrap-server") {
        settings.set("bootstrap.servers", bootstrap);
    }
    if !settings.contains("bootstrap.servers") {
        return Err(Failure::usage(
            "At least one of --bootstrap-server, --command-property, --producer-props, --producer.config or --command-config must be specified.",
        ));
    }
    Ok(settings)
}

/// Where `kafka-producer-perf-test` gets the values of the records that it produces.
enum Payload {
    RandomPayload(RandomPayload),
    Numbers,
    File(Vec<Bytes>, u64),
}

impl Payload {
    fn of(env: &Env, options: &Options) -> Result<Self, Failure> {
        let kinds = ["record-size", "payload-file", "payload-monotonic"];
        let kind = options.exactly_one(
            &kinds,
            "one of the arguments --record-size --payload-file --payload-monotonic is required",
        )?;
        if kind == "payload-monotonic" {
            return Ok(Self::Numbers);
        }
        if kind == "record-size" {
            let size: usize = options.number("record-size")?.unwrap_or(0);
            if size == 0 {
                return Err(Failure::usage("--record-size should be greater than zero"));
            }
            return Ok(Self::RandomPayload(RandomPayload::new(&*env.random, size)));
        }
        let path = options.required("payload-file")?;
        let text = keld_ops::input_files::text(path)?;
        let delimiter = unescape(options.get("payload-delimiter").unwrap_or("\\n"))?;
        let delimiter = String::from_utf8_lossy(&delimiter);
        let lines = text.split(&*delimiter).filter(|line| !line.is_empty());
        let lines: Vec<Bytes> = lines.map(|line| Bytes::from(line.to_owned())).collect();
        if lines.is_empty() {
            return Err(Failure::failed("File does not exist or empty file provided."));
        }
        Ok(Self::File(lines, env.random.next_u64()))
    }

    fn value(&self, number: u64) -> Bytes {
        match self {
            Self::RandomPayload(letters) => letters.value(number),
            Self::Numbers => Bytes::from(number.to_string()),
            Self::File(lines, seed) => {
                // Hash the number so that consecutive records pick unrelated lines.
                let mixed = (number ^ seed).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 33;
                let at = usize::try_from(mixed % lines.len() as u64).unwrap_or(0);
                lines.get(at).cloned().unwrap_or_default()
            }
        }
    }
}

/// Prints the periodic progress lines of `kafka-producer-perf-test`.
struct ProgressPrinter<'a> {
    terminal: &'a mut Terminal,
    interval: Duration,
}

impl ProgressPrinter<'_> {
    async fn until_done(
        &mut self,
        env: &Env,
        tally: &LoadRecorder,
        work: impl Future<Output = Outcome>,
    ) -> Outcome {
        let mut work = pin!(work);
        let mut looked = env.clock.monotonic();
        loop {
            tokio::select! {
                biased;
                outcome = &mut work => return outcome,
                () = env.clock.sleep_until(looked + self.interval) => {}
            }
            let now = env.clock.monotonic();
            let figures = tally.take_recent();
            let (records, mb) = rates(&figures, now - looked);
            self.terminal.line(format!(
                "{} records sent, {records:.1} records/sec ({mb:.2} MB/sec), {:.1} ms avg latency, {:.1} ms max latency.",
                figures.records,
                figures.mean_ms(),
                figures.max_ms()
            ));
            self.terminal.flush();
            looked = now;
        }
    }
}

/// Returns the throughput over `elapsed`, in records per second and in MiB per second.
fn rates(figures: &LoadResult, elapsed: Duration) -> (f64, f64) {
    let seconds = elapsed.as_secs_f64().max(0.001);
    (figures.records as f64 / seconds, figures.bytes as f64 / seconds / f64::from(1 << 20))
}

fn total(figures: &LoadResult, elapsed: Duration, what: &str) -> String {
    let (records, mb) = rates(figures, elapsed);
    let time = |part| figures.quantile_ms(part).unwrap_or(0.0).round();
    format!(
        "{}{what} records sent, {records:.6} records/sec ({mb:.2} MB/sec), {:.2} ms avg latency, {:.2} ms max latency, {} ms 50th, {} ms 95th, {} ms 99th, {} ms 99.9th.",
        figures.records,
        figures.mean_ms(),
        figures.max_ms(),
        time(0.5),
        time(0.95),
        time(0.99),
        time(0.999)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_may_have_several_values() {
        let words = |line: &str| -> Vec<String> { line.split(' ').map(str::to_owned).collect() };
        assert_eq!(
            expand_multi_value_options(&words(
                "--topic t --producer-props a=1 b=2 --throughput -1"
            )),
            words("--topic t --producer-props=a=1 --producer-props=b=2 --throughput -1")
        );
    }
}
