//! `kafka-share-consumer-perf-test`: measures share consumer throughput.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::try_join_all;
use keld_client::{Client, ShareConsumer, ShareConsumerConfig};
use keld_env::Env;
use keld_types::GroupId;

use crate::options::{OptionSpec, Options, flag, maybe, value};
use crate::scripts::apply_share_settings;
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::shared_arguments::{add_pairs, client_config, properties, topic_name};
use keld_ops::time_spec;
use keld_terminal::stdio::Terminal;

pub(in crate::scripts) const PURPOSE: &str =
    "This tool is used to verify the share consumer performance.";

pub(in crate::scripts) const SPECS: &[OptionSpec] = &[
    value("bootstrap-server", "host:port,...", "REQUIRED: the brokers to connect to."),
    value("topic", "topic", "REQUIRED: the topic to read."),
    value("num-records", "count", "REQUIRED: the number of records."),
    value("messages", "count", "Deprecated: --num-records."),
    value("group", "group", "Share group (default: perf-share-consumer)."),
    value("threads", "count", "Number of share consumers (default: 1)."),
    value("fetch-size", "bytes", "Maximum bytes per fetch (default: 1048576)."),
    value(
        "socket-buffer-size",
        "bytes",
        "No effect: the operating system sizes the socket buffer.",
    ),
    value("consumer.config", "file", "Deprecated: --command-config."),
    value("command-config", "file", "Properties file with consumer configs."),
    value("command-property", "key=value", "Consumer config (repeatable)."),
    flag("print-metrics", "No effect: it applies only to the Java consumer."),
    flag("show-consumer-stats", "Also print statistics for each consumer."),
    flag("show-detailed-stats", "Also print statistics for each reporting interval."),
    maybe(
        "timeout",
        "ms",
        "Exit if no record arrives within this many milliseconds (default: 10000).",
    ),
    value("reporting-interval", "ms", "Reporting interval in milliseconds (default: 5000)."),
    value(
        "date-format",
        "format",
        "Date format. Only the default is supported: yyyy-MM-dd HH:mm:ss:SSS.",
    ),
    flag("hide-header", "Omit the header line."),
];

/// The numbers of bytes and records that share consumers have read in a performance test.
#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    bytes: u64,
    records: u64,
}

/// Formats one line of throughput statistics for the interval from `from_ms` to `to_ms`. The rates
/// are computed from `read`, and the totals come from `all`.
fn format_stats(read: Totals, all: Totals, from_ms: i64, to_ms: i64) -> String {
    let megabytes = |bytes: u64| bytes as f64 / f64::from(1 << 20);
    let seconds = (to_ms - from_ms).max(1) as f64 / 1000.0;
    format!(
        "{}, {}, {:.4}, {:.4}, {:.4}, {}, {}",
        time(from_ms),
        time(to_ms),
        megabytes(all.bytes),
        megabytes(read.bytes) / seconds,
        read.records as f64 / seconds,
        all.records,
        to_ms - from_ms
    )
}

fn time(ms: i64) -> String {
    let now = time_spec::now(ms);
    format!("{}:{:03}", now.strftime("%Y-%m-%d %H:%M:%S"), ms.rem_euclid(1000))
}

pub(in crate::scripts) async fn run(
    terminal: &mut Terminal,
    env: &Env,
    options: &Options,
) -> Outcome {
    let count = options.exactly_one(
        &["messages", "num-records"],
        "Exactly one of the following arguments is required: [messages], [num-records]",
    )?;
    let wanted: u64 = options.number(count)?.unwrap_or(0);
    let topic = topic_name(options.required("topic")?)?;
    let bootstrap = options.required("bootstrap-server")?;
    let mut settings =
        properties(options.get("command-config").or(options.get("consumer.config")))?;
    add_pairs(&mut settings, options.all("command-property"));
    settings.set("fetch.max.bytes", options.get("fetch-size").unwrap_or("1048576"));
    let group = GroupId::new(options.get("group").unwrap_or("perf-share-consumer"));
    let consumers: usize = options.number("threads")?.unwrap_or(1).max(1);
    let timeout_ms: i64 = options.number("timeout")?.unwrap_or(10_000);
    let interval: i64 = options.number("reporting-interval")?.unwrap_or(5_000);
    if interval <= 0 {
        return Err(Failure::failed("Reporting interval must be greater than 0."));
    }
    if !options.has("hide-header") {
        terminal.line(
            "start.time, end.time, data.consumed.in.MB, MB.sec, nMsg.sec, data.consumed.in.nMsg, \
             fetch.time.ms",
        );
    }
    let config = client_config(bootstrap, &settings, "perf-share-consumer-client")?;
    let client = Client::lazy(env.clone(), config);
    let total = AtomicU64::new(0);
    let start_ms = env.clock.wall_ms();
    let mut readings = Vec::new();
    for index in 1..=consumers {
        let mut config = ShareConsumerConfig::new(group.clone());
        apply_share_settings(&mut config, &settings)?;
        config.accepts_by_itself = true;
        let mut consumer = ShareConsumer::new(&client, config)?;
        consumer.subscribe([topic.clone()]);
        readings.push(read(env, consumer, (index, wanted, &total), (timeout_ms, interval)));
    }
    let readings = try_join_all(readings).await?;
    let end_ms = env.clock.wall_ms();
    let mut all = Totals::default();
    for (index, (read, progress)) in (1..).zip(readings) {
        if options.has("show-detailed-stats") {
            progress.iter().for_each(|line| terminal.line(line));
        }
        if options.has("show-consumer-stats") {
            terminal.line(format!(
                "Share consumer {index} having client id perf-share-consumer-client consumption \
                 metrics- {}",
                format_stats(read, read, start_ms, end_ms)
            ));
        }
        all.bytes += read.bytes;
        all.records += read.records;
    }
    if all.records < wanted {
        terminal.line(format!(
            "WARNING: Exiting before consuming the expected number of records: timeout ({timeout_ms} ms) \
             exceeded. You can use the --timeout option to increase the timeout."
        ));
    }
    terminal.line(format_stats(all, all, start_ms, end_ms));
    Ok(())
}

/// Runs one of the performance test's share consumers, until all of those consumers together have
/// read `wanted` records.
async fn read(
    env: &Env,
    mut consumer: ShareConsumer,
    (index, wanted, total): (usize, u64, &AtomicU64),
    (timeout_ms, interval): (i64, i64),
) -> Result<(Totals, Vec<String>), Failure> {
    let (mut read, mut told, mut progress) = (Totals::default(), Totals::default(), Vec::new());
    let mut now_ms = env.clock.wall_ms();
    let (mut heard_ms, mut told_ms) = (now_ms, now_ms);
    while total.load(Ordering::SeqCst) < wanted && now_ms - heard_ms <= timeout_ms {
        let found = consumer.poll(Duration::from_millis(100)).await?;
        now_ms = env.clock.wall_ms();
        if !found.is_empty() {
            heard_ms = now_ms;
        }
        total.fetch_add(found.len() as u64, Ordering::SeqCst);
        read.records += found.len() as u64;
        let parts = found.iter().flat_map(|it| it.record.key.iter().chain(&it.record.value));
        read.bytes += parts.map(|part| part.len() as u64).sum::<u64>();
        if now_ms - told_ms >= interval {
            let since =
                Totals { bytes: read.bytes - told.bytes, records: read.records - told.records };
            let line = format_stats(since, read, told_ms, now_ms);
            progress.push(format!("{line} for share consumer {index}"));
            (told, told_ms) = (read, now_ms);
        }
    }
    consumer.commit().await?;
    consumer.close(Duration::from_secs(10)).await?;
    Ok((read, progress))
}
