//! `kafka-console-share-consumer`: prints a share group's records to standard output.

use std::time::Duration;

use keld_client::{AcknowledgeType, Client, ShareConsumer, ShareConsumerConfig};
use keld_config::Properties;
use keld_env::Env;
use keld_types::{GroupId, TopicName};

use super::console_consumer::{Printer, printer, warn_deprecated};
use crate::options::{OptionSpec, Options, flag, value};
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::shared_arguments::{add_pairs, client_config, number, properties};
use keld_ops::shutdown_signal::Stop;
use keld_terminal::share_consumer_output::ShareOutput;
use keld_terminal::stdio::Terminal;

pub(super) const PURPOSE: &str = "This tool helps to read data from Kafka topics using share groups and outputs it to standard \
     output.";

pub(super) const SPECS: &[OptionSpec] = &[
    value("topic", "topic", "REQUIRED: the topic to read."),
    value("consumer-property", "key=value", "Deprecated: --command-property."),
    value("command-property", "key=value", "Consumer config (repeatable)."),
    value("consumer-config", "file", "Deprecated: --command-config."),
    value("command-config", "file", "Properties file with consumer configs."),
    value(
        "formatter",
        "class",
        "Formatter class. Only DefaultMessageFormatter and NoOpMessageFormatter are supported.",
    ),
    value("property", "key=value", "Deprecated: --formatter-property."),
    value(
        "formatter-property",
        "key=value",
        "The properties of kafka-console-consumer. print.delivery=true adds the delivery \
         count.",
    ),
    value("formatter-config", "file", "Properties file with the same properties."),
    value("max-messages", "count", "Exit after this many records."),
    value("timeout-ms", "ms", "Exit if no record arrives within this many milliseconds."),
    flag("reject", "Reject each record after printing it, so that it is not redelivered."),
    flag("release", "Release each record after printing it, so that it is redelivered."),
    flag("reject-message-on-error", "Reject records that cannot be formatted, and continue."),
    value("bootstrap-server", "host:port,...", "REQUIRED: the brokers to connect to."),
    value("key-deserializer", "class", "Short for --formatter-property key.deserializer=."),
    value("value-deserializer", "class", "Short for --formatter-property value.deserializer=."),
    flag("enable-systest-events", "Print a shutdown event on exit."),
    value("group", "group", "Share group (default: console-share-consumer)."),
];

const DEPRECATED: [(&str, &str); 3] = [
    ("consumer-property", "command-property"),
    ("consumer-config", "command-config"),
    ("property", "formatter-property"),
];

pub(super) async fn run(terminal: &mut Terminal, env: &Env, options: &Options) -> Outcome {
    let Some(topic) = options.get("topic") else {
        return Err(Failure::usage("--topic is a required argument"));
    };
    let bootstrap = options.required("bootstrap-server")?;
    let kind = match (options.has("reject"), options.has("release")) {
        (true, true) => {
            let message = "At most one of --reject and --release may be specified.";
            return Err(Failure::usage(message));
        }
        (true, false) => AcknowledgeType::Reject,
        (false, true) => AcknowledgeType::Release,
        (false, false) => AcknowledgeType::Accept,
    };
    warn_deprecated(terminal, options, &DEPRECATED)?;
    let mut settings =
        properties(options.get("command-config").or(options.get("consumer-config")))?;
    add_pairs(&mut settings, options.all("consumer-property"));
    add_pairs(&mut settings, options.all("command-property"));
    let mut config = ShareConsumerConfig::new(group(options, &settings)?);
    apply_share_settings(&mut config, &settings)?;
    let limit: i64 = options.number("max-messages")?.unwrap_or(-1);
    let limit = u64::try_from(limit).ok();
    take_no_more_than(&mut config, limit);
    let printer = printer(options)?;
    let client =
        Client::lazy(env.clone(), client_config(bootstrap, &settings, "console-share-consumer")?);
    let mut consumer = ShareConsumer::new(&client, config)?;
    consumer.subscribe([TopicName::new(topic)]);
    let timeout: i64 = options.number("timeout-ms")?.unwrap_or(-1);
    let timeout = u64::try_from(timeout).ok().map(Duration::from_millis);
    let mut stop = Stop::on_signals(env)?;
    let mut sharing = ShareOutput { env, terminal, consumer, kind, limit, count: 0 };
    let outcome = tokio::select! {
        outcome = read(&mut sharing, &printer, timeout) => outcome,
        () = stop.requested() => Ok(()),
    };
    if let Err(failure) = &outcome {
        let message = failure.message();
        sharing
            .terminal
            .error(format!("Error processing message, terminating consumer process: {message}"));
    }
    let count = sharing.count;
    let closed = sharing.close().await;
    terminal.error(format!("Processed a total of {count} messages"));
    if options.has("enable-systest-events") {
        terminal.line("shutdown_complete");
    }
    outcome.and(closed)
}

/// Consumes and prints records until the record limit is reached, no record arrives for `timeout`,
/// or standard output closes.
async fn read(
    sharing: &mut ShareOutput<'_>,
    printer: &Printer,
    timeout: Option<Duration>,
) -> Outcome {
    let clock = sharing.env.clock.clone();
    let mut heard = clock.monotonic();
    while !sharing.is_over() {
        let wait = timeout.unwrap_or(Duration::from_secs(1)).min(Duration::from_secs(1));
        let records = sharing.poll(wait).await?;
        if records.is_empty() {
            if timeout.is_some_and(|timeout| clock.monotonic() - heard >= timeout) {
                sharing
                    .terminal
                    .error("Error processing message, terminating consumer process: timeout");
                return Ok(());
            }
            continue;
        }
        heard = clock.monotonic();
        let print = |it: &keld_client::ShareRecord| printer.print(&it.record, Some(it.deliveries));
        sharing.write(&records, print).await;
    }
    if sharing.terminal.is_closed {
        sharing.terminal.error("Unable to write to standard out, closing consumer.");
    }
    Ok(())
}

/// Configures a share consumer to acquire at most `limit` records per poll, leaving the rest to the
/// group's other members.
pub fn take_no_more_than(config: &mut ShareConsumerConfig, limit: Option<u64>) {
    if let Some(limit) = limit {
        let limit = i32::try_from(limit).unwrap_or(i32::MAX).max(1);
        config.poll_records_max = config.poll_records_max.min(limit);
        config.is_strict = true;
    }
}

fn group(options: &Options, settings: &Properties) -> Result<GroupId, Failure> {
    match (options.get("group"), settings.get("group.id")) {
        (Some(first), Some(second)) if first != second => Err(Failure::usage(format!(
            "The group ids provided in different places (directly using '--group', via \
             '--consumer-property', or via '--consumer-config') do not match. Detected group ids: \
             '{first}', '{second}'"
        ))),
        (first, second) => Ok(GroupId::new(first.or(second).unwrap_or("console-share-consumer"))),
    }
}

/// Applies Kafka share consumer properties to `config`.
pub fn apply_share_settings(config: &mut ShareConsumerConfig, settings: &Properties) -> Outcome {
    config.accepts_by_itself = false;
    for (name, field) in [
        ("max.poll.records", &mut config.poll_records_max),
        ("fetch.min.bytes", &mut config.fetch_bytes_min),
        ("fetch.max.bytes", &mut config.fetch_bytes_max),
    ] {
        if let Some(text) = settings.get(name) {
            *field = number(name, text)?;
        }
    }
    if let Some(text) = settings.get("fetch.max.wait.ms") {
        config.fetch_wait_max = Duration::from_millis(number("fetch.max.wait.ms", text)?);
    }
    match settings.get("share.acquire.mode").map(str::trim) {
        None | Some("batch_optimized") => {}
        Some("record_limit") => config.is_strict = true,
        Some(other) => {
            return Err(Failure::usage(format!(
                "Invalid value {other} for configuration share.acquire.mode: String must be one of: \
                 batch_optimized, record_limit"
            )));
        }
    }
    config.rack = settings.get("client.rack").map(str::to_owned);
    Ok(())
}
