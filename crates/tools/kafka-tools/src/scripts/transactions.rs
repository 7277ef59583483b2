//! `kafka-transactions`: list and describe transactions and producers, and abort hanging
//! transactions.

use keld_client::{
    AbortedTransaction, ActiveProducer, Admin, ApiError, ClientError, TransactionFilter,
};
use keld_env::Env;
use keld_types::{
    BrokerId, ErrorCode, Offset, PartitionIndex, ProducerId, TopicName, TopicPartition,
    TransactionalId,
};

use super::table_output;
use crate::options::{CommandSpec, OptionSpec, Options, ShortOption, value};
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::hanging_transactions;
use keld_ops::kafka_error_messages::kafka_message;
use keld_ops::shared_arguments::{admin, client_config, joined, properties};
use keld_terminal::stdio::Terminal;

pub(super) const PURPOSE: &str = "This tool is used to analyze the transactional state of \
    producers in the cluster. It can be used to detect and recover from hanging transactions.";

pub(super) const SPECS: &[OptionSpec] = &[
    value("bootstrap-server", "host:port,...", "REQUIRED: the brokers to connect to."),
    value("command-config", "file", "Properties file with client configs."),
];

pub(super) const SHORT: &[ShortOption] = &[("-v", "version")];

const TOPIC: OptionSpec = value("topic", "topic", "The topic.");
const PARTITION: OptionSpec = value("partition", "number", "The partition.");
const BROKER: OptionSpec = value("broker-id", "id", "The broker whose replicas are inspected.");

/// Kafka's default maximum transaction timeout, in minutes.
const TIMEOUT_MINUTES: i64 = 15;

pub(super) const COMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: "list",
        options: &[
            value(
                "duration-filter",
                "ms",
                "Only transactions that have been open for longer than this many milliseconds.",
            ),
            value("transactional-id-pattern", "regex", "Only transactional ids that match."),
        ],
        help: "List transactions.",
    },
    CommandSpec {
        name: "describe",
        options: &[value("transactional-id", "id", "REQUIRED: the transactional id.")],
        help: "Describe the state of an active transactional id.",
    },
    CommandSpec {
        name: "describe-producers",
        options: &[BROKER, TOPIC, PARTITION],
        help: "Describe the states of active producers of a partition.",
    },
    CommandSpec {
        name: "abort",
        options: &[
            TOPIC,
            PARTITION,
            value("start-offset", "offset", "The start offset of the transaction."),
            value(
                "producer-id",
                "id",
                "The producer ID. Use it with --producer-epoch and --coordinator-epoch instead of \
         --start-offset.",
            ),
            value("producer-epoch", "epoch", "The producer's epoch."),
            value("coordinator-epoch", "epoch", "The epoch of the coordinator."),
        ],
        help: "Abort a hanging transaction.",
    },
    CommandSpec {
        name: "find-hanging",
        options: &[
            BROKER,
            value(
                "max-transaction-timeout",
                "minutes",
                "Inspect transactions that have been open for more than this many minutes (default: \
         15).",
            ),
            TOPIC,
            PARTITION,
        ],
        help: "Find hanging transactions.",
    },
    CommandSpec {
        name: "forceTerminateTransaction",
        options: &[value("transactionalId", "id", "REQUIRED: the transactional id.")],
        help: "Abort the open transaction of a transactional ID, and fence its producer.",
    },
];

pub(super) async fn run(terminal: &mut Terminal, env: &Env, options: &Options) -> Outcome {
    let bootstrap = options.required("bootstrap-server")?;
    let file = properties(options.get("command-config"))?;
    let admin = admin(env, client_config(bootstrap, &file, "adminclient-1")?);
    let now_ms = env.clock.wall_ms();
    match options.command {
        "list" => list(terminal, &admin, options).await,
        "describe" => {
            describe(terminal, &admin, options.required("transactional-id")?, now_ms).await
        }
        "describe-producers" => describe_producers(terminal, &admin, options).await,
        "abort" => abort(&admin, options).await,
        "find-hanging" => find_hanging(terminal, &admin, options, now_ms).await,
        _ => terminate(&admin, options.required("transactionalId")?).await,
    }
}

/// Builds an error in the wording of Kafka's `kafka-transactions`, from the action that failed
/// (`what`) and the `reason`.
fn failed(what: impl std::fmt::Display, reason: impl std::fmt::Display) -> Failure {
    Failure::failed(format!("{what}: {reason}. Enable debug logging for additional detail."))
}

/// Returns a function that converts the client error of a failed request into an error in the
/// wording of Kafka's `kafka-transactions`. The message starts with `what`.
fn request_failed(what: &str) -> impl Fn(ClientError) -> Failure {
    move |error| match error {
        ClientError::Api { error, .. } => failed(what, kafka_message(&error)),
        error => failed(what, error),
    }
}

fn headers<const N: usize>(names: [&str; N]) -> Vec<Vec<String>> {
    vec![names.map(str::to_owned).to_vec()]
}

/// Formats an optional number. A missing one is shown as the text `None`.
fn or_none(number: Option<i64>) -> String {
    number.map_or_else(|| "None".to_owned(), |number| number.to_string())
}

async fn list(terminal: &mut Terminal, admin: &Admin, options: &Options) -> Outcome {
    let filter = TransactionFilter {
        open_longer_than_ms: options.number("duration-filter")?,
        pattern: options.get("transactional-id-pattern").map(str::to_owned),
        ..TransactionFilter::default()
    };
    let listings = admin.list_transactions(&filter).await;
    let mut rows = headers(["TransactionalId", "Coordinator", "ProducerId", "TransactionState"]);
    for listing in listings.map_err(request_failed("Failed to list transactions"))? {
        rows.push(vec![
            listing.id.to_string(),
            listing.coordinator.to_string(),
            listing.producer_id.to_string(),
            listing.state,
        ]);
    }
    table_output::print(terminal, &rows);
    Ok(())
}

async fn describe(terminal: &mut Terminal, admin: &Admin, id: &str, now_ms: i64) -> Outcome {
    let what = format!("Failed to describe transaction state of transactional-id `{id}`");
    let name = TransactionalId::new(id);
    let described = admin.describe_transactions(std::slice::from_ref(&name)).await;
    let found = described.map_err(request_failed(&what))?.remove(&name);
    let found = match found {
        Some(Ok(found)) => found,
        Some(Err(error)) if error.code != ErrorCode::TRANSACTIONAL_ID_NOT_FOUND => {
            return Err(failed(what, kafka_message(&error)));
        }
        Some(Err(_)) | None => {
            let reason = format!(
                "DescribeTransactions request for transactionalId `{id}` failed because the ID \
                 could not be found"
            );
            return Err(failed(what, reason));
        }
    };
    let mut rows = headers([
        "CoordinatorId",
        "TransactionalId",
        "ProducerId",
        "ProducerEpoch",
        "TransactionState",
        "TransactionTimeoutMs",
        "CurrentTransactionStartTimeMs",
        "TransactionDurationMs",
        "TopicPartitions",
    ]);
    rows.push(vec![
        found.coordinator.to_string(),
        id.to_owned(),
        found.producer_id.to_string(),
        found.producer_epoch.to_string(),
        found.state,
        found.timeout_ms.to_string(),
        or_none(found.started_ms),
        or_none(found.started_ms.map(|started| now_ms.saturating_sub(started))),
        joined(&found.partitions, ","),
    ]);
    table_output::print(terminal, &rows);
    Ok(())
}

fn partition(options: &Options) -> Result<TopicPartition, Failure> {
    let topic = options.required("topic")?;
    options.required("partition")?;
    let index = options.number("partition")?.unwrap_or_default();
    Ok(TopicPartition::new(TopicName::new(topic), PartitionIndex::new(index)))
}

fn broker(options: &Options) -> Result<Option<BrokerId>, Failure> {
    Ok(options.number("broker-id")?.map(BrokerId::new))
}

async fn producers(
    admin: &Admin,
    partition: &TopicPartition,
    broker: Option<BrokerId>,
    what: &str,
) -> Result<Vec<ActiveProducer>, Failure> {
    let found = admin.active_producers(std::slice::from_ref(partition), broker).await;
    let found = found.map_err(request_failed(what))?.remove(partition);
    let missing = ApiError { code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message: None };
    found.unwrap_or(Err(missing)).map_err(|error| failed(what, kafka_message(&error)))
}

async fn describe_producers(terminal: &mut Terminal, admin: &Admin, options: &Options) -> Outcome {
    let (partition, broker) = (partition(options)?, broker(options)?);
    let place = broker.map_or_else(|| "leader".to_owned(), |broker| format!("broker {broker}"));
    let what = format!("Failed to describe producers for partition {partition} on {place}");
    let mut rows = headers([
        "ProducerId",
        "ProducerEpoch",
        "LatestCoordinatorEpoch",
        "LastSequence",
        "LastTimestamp",
        "CurrentTransactionStartOffset",
    ]);
    for producer in producers(admin, &partition, broker, &what).await? {
        rows.push(vec![
            producer.id.to_string(),
            producer.epoch.to_string(),
            producer.coordinator_epoch.to_string(),
            producer.last_sequence.to_string(),
            producer.last_timestamp.to_string(),
            or_none(producer.transaction_start.map(Offset::get)),
        ]);
    }
    table_output::print(terminal, &rows);
    Ok(())
}

async fn abort(admin: &Admin, options: &Options) -> Outcome {
    let partition = partition(options)?;
    let start: Option<i64> = options.number("start-offset")?;
    let producer_id: Option<i64> = options.number("producer-id")?;
    let missing = |name| Failure::failed(format!("Missing required argument --{name}"));
    let transaction = match (start, producer_id) {
        (Some(start), _) => {
            let what = format!("Failed to validate producer state for partition {partition}");
            let producers = producers(admin, &partition, None, &what).await?;
            let start = Some(Offset::new(start));
            let found = producers.iter().find(|producer| producer.transaction_start == start);
            found.and_then(|found| hanging_transactions::aborted(&partition, found)).ok_or_else(
                || {
                    Failure::failed(format!(
                        "Could not find any open transactions starting at offset {} on partition \
                     {partition}",
                        or_none(start.map(Offset::get))
                    ))
                },
            )?
        }
        (None, Some(producer_id)) => AbortedTransaction {
            partition,
            producer_id: ProducerId::new(producer_id),
            producer_epoch: options
                .number("producer-epoch")?
                .ok_or_else(|| missing("producer-epoch"))?,
            // A producer with no marker yet reports -1, and coordinator epochs start at 0.
            coordinator_epoch: options
                .number("coordinator-epoch")?
                .map(|epoch: i32| epoch.max(0))
                .ok_or_else(|| missing("coordinator-epoch"))?,
        },
        (None, None) => {
            return Err(Failure::failed(
                "The transaction to abort must be identified either with --start-offset (for \
                 brokers on 3.0 or above) or with --producer-id, --producer-epoch, and \
                 --coordinator-epoch (for older brokers)",
            ));
        }
    };
    let spec = format!(
        "AbortTransactionSpec(topicPartition={}, producerId={}, producerEpoch={}, \
         coordinatorEpoch={})",
        transaction.partition,
        transaction.producer_id,
        transaction.producer_epoch,
        transaction.coordinator_epoch
    );
    let what = format!("Failed to abort transaction {spec}");
    let aborted = admin.abort_transaction(&transaction).await.map_err(request_failed(&what))?;
    aborted.map_err(|error| {
        let request = format!("WriteTxnMarkers request with {spec} failed");
        failed(
            what,
            match error.code {
                ErrorCode::INVALID_PRODUCER_EPOCH => {
                    format!("{request} due an invalid producer epoch")
                }
                ErrorCode::TRANSACTION_COORDINATOR_FENCED => format!(
                    "{request} since the provided coordinator epoch {} has been fenced by the \
                     active coordinator",
                    transaction.coordinator_epoch
                ),
                _ => format!("{request} due to unexpected error: {}", kafka_message(&error)),
            },
        )
    })
}

async fn find_hanging(
    terminal: &mut Terminal,
    admin: &Admin,
    options: &Options,
    now_ms: i64,
) -> Outcome {
    let broker = broker(options)?;
    let index: Option<i32> = options.number("partition")?;
    let partitions = match (options.get("topic"), index) {
        (None, _) if broker.is_none() => {
            return Err(Failure::failed(
                "The `find-hanging` command requires either --topic or --broker-id to limit the \
                 scope of the search",
            ));
        }
        (None, Some(_)) => {
            return Err(Failure::failed(
                "The --partition argument requires --topic to be provided",
            ));
        }
        (Some(topic), Some(index)) => {
            vec![TopicPartition::new(TopicName::new(topic), PartitionIndex::new(index))]
        }
        (topic, None) => {
            let topic = topic.map(TopicName::new);
            hanging_transactions::partitions(admin, topic.as_slice(), broker).await?
        }
    };
    let minutes = options.number("max-transaction-timeout")?.unwrap_or(TIMEOUT_MINUTES);
    let silent_since_ms = now_ms.saturating_sub(minutes.saturating_mul(60_000));
    let mut rows = headers([
        "Topic",
        "Partition",
        "ProducerId",
        "ProducerEpoch",
        "CoordinatorEpoch",
        "StartOffset",
        "LastTimestamp",
        "Duration(min)",
    ]);
    for open in hanging_transactions::find(admin, &partitions, broker, silent_since_ms).await? {
        let producer = open.producer;
        rows.push(vec![
            open.partition.topic.to_string(),
            open.partition.partition.to_string(),
            producer.id.to_string(),
            producer.epoch.to_string(),
            producer.coordinator_epoch.to_string(),
            producer.transaction_start.unwrap_or(Offset::NONE).to_string(),
            producer.last_timestamp.to_string(),
            (now_ms.saturating_sub(producer.last_timestamp) / 60_000).to_string(),
        ]);
    }
    table_output::print(terminal, &rows);
    Ok(())
}

async fn terminate(admin: &Admin, id: &str) -> Outcome {
    let what = format!("Failed to force terminate transactionalId `{id}`");
    let fenced = admin.fence_producer(&TransactionalId::new(id)).await;
    fenced.map_err(request_failed(&what))?.map_err(|error| failed(what, kafka_message(&error)))
}
