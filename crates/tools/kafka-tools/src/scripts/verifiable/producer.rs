//! `kafka-verifiable-producer`: produces increasing integers and reports each result.

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::FutureExt as _;
use keld_client::{Client, Delivery, Producer, ProducerRecord};
use keld_env::Env;
use serde_json::json;

use super::print_event;
use crate::options::{OptionSpec, Options, value};
use crate::scripts::producer_config;
use keld_ops::command_error::Outcome;
use keld_ops::shared_arguments::{client_config, properties, topic_name};
use keld_ops::shutdown_signal::Stop;
use keld_terminal::stdio::Terminal;

pub(in crate::scripts) const PURPOSE: &str = "This tool produces increasing integers to a topic and prints the result of each send \
         as JSON.";

pub(in crate::scripts) const SPECS: &[OptionSpec] = &[
    value("bootstrap-server", "host:port,...", "REQUIRED: the brokers to connect to."),
    value("topic", "topic", "REQUIRED: the topic to write to."),
    value("max-messages", "count", "Number of records, or -1 (default) to run until stopped."),
    value("throughput", "count", "Approximate records per second, or -1 (default) for no limit."),
    value("acks", "acks", "-1 (default), 0 or 1."),
    value("producer.config", "file", "Deprecated: --command-config."),
    value("command-config", "file", "Properties file with producer configs."),
    value("message-create-time", "ms", "The first record's time, in milliseconds since 1970."),
    value("value-prefix", "number", "Prefix of each value, followed by a dot."),
    value(
        "repeating-keys",
        "count",
        "Cycle through this many keys, starting at 0 (default: no key).",
    ),
];

/// An in-flight record.
struct InFlight {
    key: Option<String>,
    value: String,
    delivery: Delivery,
}

/// Counts of sent and acknowledged records.
#[derive(Default)]
struct SendCounts {
    sent: u64,
    acknowledged: u64,
}

pub(in crate::scripts) async fn run(
    terminal: &mut Terminal,
    env: &Env,
    options: &Options,
) -> Outcome {
    let topic = topic_name(options.required("topic")?)?;
    let bootstrap = options.required("bootstrap-server")?;
    let mut settings =
        properties(options.get("command-config").or(options.get("producer.config")))?;
    if !settings.contains("acks") {
        settings.set("acks", options.get("acks").unwrap_or("-1"));
    }
    let most: i64 = options.number("max-messages")?.unwrap_or(-1);
    let rate: i64 = options.number("throughput")?.unwrap_or(-1);
    let prefix: Option<i32> = options.number("value-prefix")?;
    let keys: Option<u64> = options.number("repeating-keys")?;
    let created: Option<i64> = options.number("message-create-time")?.filter(|ms| *ms >= 0);
    let config = client_config(bootstrap, &settings, "verifiable-producer")?;
    let client = Client::lazy(env.clone(), config);
    let producer = Producer::new(&client, producer_config(&settings)?)?;
    print_event(terminal, env, "startup_complete", json!({}));
    let mut stop = Stop::on_signals(env)?;
    let began = env.clock.monotonic();
    let (mut under_way, mut done) = (VecDeque::new(), SendCounts::default());
    for number in 0..u64::try_from(most).unwrap_or(u64::MAX) {
        let due = match rate {
            ..=0 => began,
            rate => began + Duration::from_secs_f64(number as f64 / rate as f64),
        };
        let pause = async {
            if due > env.clock.monotonic() {
                env.clock.sleep_until(due).await;
            }
        };
        tokio::select! {
            biased;
            () = stop.requested() => break,
            () = pause => {}
        }
        let key = keys.map(|keys| (number % keys.max(1)).to_string());
        let value = match prefix {
            Some(prefix) => format!("{prefix}.{number}"),
            None => number.to_string(),
        };
        let mut record = ProducerRecord::new(topic.clone(), value.clone());
        record.key = key.clone().map(Into::into);
        let elapsed = i64::try_from((env.clock.monotonic() - began).as_millis()).unwrap_or(0);
        record.timestamp = created.map(|created| created + elapsed);
        under_way.push_back(InFlight { key, value, delivery: producer.send(record).await? });
        done.sent += 1;
        while let Some(first) = under_way.front_mut() {
            let Some(answer) = (&mut first.delivery).now_or_never() else { break };
            report(terminal, env, &topic, (&first.key, &first.value), answer, &mut done);
            under_way.pop_front();
        }
    }
    producer.flush().await;
    for InFlight { key, value, delivery } in under_way {
        report(terminal, env, &topic, (&key, &value), delivery.await, &mut done);
    }
    print_event(terminal, env, "shutdown_complete", json!({}));
    let seconds = (env.clock.monotonic() - began).as_secs_f64().max(0.001);
    let figures = json!({
        "sent": done.sent,
        "acked": done.acknowledged,
        "target_throughput": rate,
        "avg_throughput": done.acknowledged as f64 / seconds,
    });
    print_event(terminal, env, "tool_data", figures);
    Ok(())
}

fn report(
    terminal: &mut Terminal,
    env: &Env,
    topic: &keld_types::TopicName,
    (key, value): (&Option<String>, &str),
    answer: Result<keld_client::RecordMetadata, keld_client::ClientError>,
    done: &mut SendCounts,
) {
    match answer {
        Ok(written) => {
            done.acknowledged += 1;
            let record = json!({
                "key": key,
                "value": value,
                "offset": written.offset.get(),
                "topic": topic.as_str(),
                "partition": written.partition.partition.get(),
            });
            print_event(terminal, env, "producer_send_success", record);
        }
        Err(error) => {
            let record = json!({
                "key": key,
                "value": value,
                "topic": topic.as_str(),
                "message": error.to_string(),
            });
            print_event(terminal, env, "producer_send_error", record);
        }
    }
}
