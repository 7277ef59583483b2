//! `kafka-e2e-latency`: measures end-to-end latency, one record at a time.

use std::time::Duration;

use bytes::Bytes;
use keld_client::{
    Admin, Client, ClientError, Consumer, ConsumerConfig, NewTopic, OffsetSpec, Producer,
    ProducerRecord,
};
use keld_env::Env;
use keld_record::Header;
use keld_types::TopicPartition;

use crate::options::{OptionSpec, Options, value};
use crate::scripts::producer_config;
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::kafka_error_messages::kafka_message;
use keld_ops::load_generator::{LoadResult, RandomPayload};
use keld_ops::shared_arguments::{client_config, properties, topic_name};
use keld_terminal::stdio::Terminal;

pub(in crate::scripts) const PURPOSE: &str = "This tool measures end-to-end latency in Kafka by sending messages and timing their reception.";

pub(in crate::scripts) const SPECS: &[OptionSpec] = &[
    value("bootstrap-server", "host:port,...", "REQUIRED: the brokers to connect to."),
    value("topic", "topic", "REQUIRED: the topic to use."),
    value("num-records", "count", "REQUIRED: the number of records."),
    value("producer-acks", "acks", "REQUIRED: 1 or all."),
    value("record-size", "bytes", "REQUIRED: size of each record."),
    value("command-config", "file", "Properties file with client configs."),
    value("record-key-size", "bytes", "Key size in bytes (default: no key)."),
    value("num-headers", "count", "Number of headers per record."),
    value("record-header-key-size", "bytes", "Size of a header's name."),
    value("record-header-size", "bytes", "Size of a header's value; -1 for null."),
];

/// The options that `kafka-e2e-latency` took as positional arguments before Kafka 4.2, in their
/// order.
const POSITIONAL_ARGUMENTS: [&str; 6] = [
    "--bootstrap-server",
    "--topic",
    "--num-records",
    "--producer-acks",
    "--record-size",
    "--command-config",
];

/// The timeout for receiving a record.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(60);

/// Converts positional arguments to named options.
pub(in crate::scripts) fn name_positionals(
    terminal: &mut Terminal,
    arguments: &[String],
) -> Vec<String> {
    if arguments.len() < 5
        || arguments
            .iter()
            .any(|word| word.starts_with("--") || word.starts_with("-bootstrap-server"))
    {
        return arguments.to_vec();
    }
    terminal.line(format!(
        "WARNING: Positional argument usage is deprecated and will be removed in Apache Kafka 5.0. \
         Please use named arguments instead: {}",
        POSITIONAL_ARGUMENTS.join(", ")
    ));
    let pairs = POSITIONAL_ARGUMENTS.iter().zip(arguments);
    pairs.flat_map(|(option, value)| [(*option).to_owned(), value.clone()]).collect()
}

pub(in crate::scripts) async fn run(
    terminal: &mut Terminal,
    env: &Env,
    options: &Options,
) -> Outcome {
    let bootstrap = options.required("bootstrap-server")?;
    let topic = topic_name(options.required("topic")?)?;
    for needed in ["num-records", "producer-acks", "record-size"] {
        options.required(needed)?;
    }
    let records: u64 = options.number("num-records")?.unwrap_or(0);
    let acks = options.required("producer-acks")?;
    if !["1", "all"].contains(&acks) {
        return Err(Failure::usage(
            "Invalid value for --producer-acks. Latency testing requires synchronous \
             acknowledgement. Please use '1' or 'all'.",
        ));
    }
    let mut settings = properties(options.get("command-config"))?;
    settings.set("acks", acks);
    settings.set("linger.ms", "0");
    let client =
        Client::connect(env.clone(), client_config(bootstrap, &settings, "e2e-latency")?).await?;
    if let Err(ClientError::Topic { .. }) = client.topic(&topic, false).await {
        terminal.line(format!(
            "Topic \"{topic}\" does not exist. Will create topic with 1 partition(s) and replication factor = 1"
        ));
        let mut new = NewTopic::new(topic.clone()).with_partitions(1);
        new.replication_factor = Some(1);
        for made in Admin::new(client.clone()).create_topics(&[new], false).await?.into_values() {
            made.map_err(|error| {
                Failure::failed(format!(
                    "Creation of topic {topic} failed: {}",
                    kafka_message(&error)
                ))
            })?;
        }
    }
    let producer = Producer::new(&client, producer_config(&settings)?)?;
    let fetch_wait_max = Duration::ZERO;
    let mut consumer =
        Consumer::new(&client, ConsumerConfig { fetch_wait_max, ..ConsumerConfig::default() })?;
    let partitions = client.topic(&topic, true).await?.partitions.into_iter();
    let partitions =
        partitions.map(|partition| TopicPartition::new(topic.clone(), partition.index));
    let partitions: Vec<TopicPartition> = partitions.collect();
    consumer.assign(partitions.iter().cloned())?;
    for partition in &partitions {
        consumer.seek_to(partition, OffsetSpec::Latest)?;
        consumer.position(partition).await?;
    }
    let text = |option| -> Result<Option<RandomPayload>, Failure> {
        let size: Option<i64> = options.number(option)?;
        let size = size.and_then(|size| usize::try_from(size).ok());
        Ok(size.map(|size| RandomPayload::new(&*env.random, size)))
    };
    let (values, keys) = (text("record-size")?, text("record-key-size")?);
    let header = (text("record-header-key-size")?, text("record-header-size")?);
    let headers: u64 = options.number("num-headers")?.unwrap_or(0);
    let is_null_header = options.get("record-header-size") == Some("-1");
    let of = |letters: &Option<RandomPayload>, number| {
        letters.as_ref().map_or_else(Bytes::new, |letters| letters.value(number))
    };
    let mut figures = LoadResult::default();
    for number in 0..records {
        let mut record = ProducerRecord::new(topic.clone(), of(&values, number));
        record.key = keys.as_ref().map(|keys| keys.value(number)).filter(|key| !key.is_empty());
        record.headers = (0..headers)
            .map(|at| Header {
                key: of(&header.0, at),
                value: (!is_null_header).then(|| of(&header.1, at)),
            })
            .collect();
        let sent = record.value.clone();
        let began = env.clock.monotonic();
        producer.send(record).await?.await?;
        let mut found = Vec::new();
        while found.is_empty() && env.clock.monotonic() - began < RECEIVE_TIMEOUT {
            found = consumer.poll(RECEIVE_TIMEOUT).await?;
        }
        let took = env.clock.monotonic() - began;
        match &found[..] {
            [] => {
                let after = RECEIVE_TIMEOUT.as_millis();
                return Err(Failure::failed(format!(
                    "poll() timed out before finding a result (timeout:[{after}ms])"
                )));
            }
            [only] if only.value == sent => {}
            [_] => return Err(Failure::failed("The message read did not match the message sent")),
            several => {
                let count = several.len();
                return Err(Failure::failed(format!(
                    "Only one result was expected during this test. We found [{count}]"
                )));
            }
        }
        if number % 1000 == 0 {
            terminal.line(format!("{number}\t{}", took.as_secs_f64() * 1000.0));
            terminal.flush();
        }
        figures.time(took);
    }
    let time = |part| figures.quantile_ms(part).unwrap_or(0.0).floor();
    terminal.line(format!("Avg latency: {:.4} ms", figures.mean_ms()));
    terminal.line(format!(
        "Percentiles: 50th = {}, 99th = {}, 99.9th = {}",
        time(0.5),
        time(0.99),
        time(0.999)
    ));
    Ok(())
}
