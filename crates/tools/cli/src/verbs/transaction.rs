//! `keld transaction`: inspects transactions and aborts open or hanging ones.

use clap::{Args, Subcommand};
use keld_client::{Admin, TransactionFilter};
use keld_env::Env;
use keld_types::{ErrorCode, Offset, PartitionIndex, TopicPartition, TransactionalId};
use serde_json::json;

use super::{Connect, Shown, Topics};
use keld_ops::failure::{Failure, Outcome};
use keld_ops::hanging;
use keld_ops::shared::{topic_name, words};
use keld_terminal::console::Terminal;
use keld_terminal::output::Rows;

pub(super) const EXAMPLES: &str = "\
Examples:
  keld transaction list
  keld transaction list --state Ongoing -o json
  keld transaction describe billing
  keld transaction abort billing                     # what is open now; its producer is fenced
  keld transaction find-hanging orders
  keld transaction abort -t orders -p 0 --start-offset 17   # one that hangs

A transaction hangs when no coordinator will end it. Readers of committed records wait at its start.";

#[derive(Debug, Subcommand)]
pub(super) enum Transaction {
    /// List transactional IDs with their states.
    List {
        /// Filter by state, such as Ongoing (repeatable).
        #[arg(short, long)]
        state: Vec<String>,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Show a transaction's producer, duration and partitions.
    Describe {
        /// Transactional IDs.
        #[arg(required = true)]
        ids: Vec<String>,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Abort a transactional ID's open transaction, or a hanging transaction in a partition.
    Abort(Abort),
    /// List hanging transactions, which no coordinator will complete.
    FindHanging {
        #[command(flatten)]
        topics: Topics,
        /// Minimum idle time in minutes. A transaction younger than the brokers'
        /// transaction.max.timeout.ms may still complete by itself.
        #[arg(long, value_name = "MINUTES", default_value_t = 15)]
        older_than: u32,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
}

#[derive(Debug, Args)]
pub(super) struct Abort {
    /// Transactional ID.
    #[arg(required_unless_present = "topic", conflicts_with = "topic")]
    id: Option<String>,
    /// Topic of the hanging transaction.
    #[arg(short, long, requires = "partition", requires = "start_offset")]
    topic: Option<String>,
    /// Partition of the hanging transaction.
    #[arg(short, long, requires = "topic")]
    partition: Option<i32>,
    /// First offset of the hanging transaction, as shown by `find-hanging`.
    #[arg(long, requires = "topic")]
    start_offset: Option<i64>,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
}

pub(super) async fn run(console: &mut Terminal, env: &Env, verb: Transaction) -> Outcome {
    let now_ms = env.clock.wall_ms();
    match verb {
        Transaction::List { state, connect, shown } => {
            let filter = TransactionFilter { states: state, ..TransactionFilter::default() };
            let mut rows = Rows::new(&["id", "state", "producer_id", "coordinator"]);
            let mut listings = connect.admin(env)?.list_transactions(&filter).await?;
            listings.sort_by(|a, b| a.id.cmp(&b.id));
            for listing in listings {
                rows.push(vec![
                    json!(listing.id.as_str()),
                    json!(listing.state),
                    json!(listing.producer_id.get()),
                    json!(listing.coordinator.get()),
                ]);
            }
            rows.print(console, shown.form());
            Ok(())
        }
        Transaction::Describe { ids, connect, shown } => {
            let ids: Vec<TransactionalId> = ids.into_iter().map(TransactionalId::new).collect();
            let rows = describe(&connect.admin(env)?, &ids, now_ms).await?;
            rows.print(console, shown.form());
            Ok(())
        }
        Transaction::Abort(abort) => {
            abort.connect.confirm(console, "abort a transaction")?;
            let admin = abort.connect.admin(env)?;
            let done = match (&abort.id, &abort.topic) {
                (Some(id), _) => fence(&admin, &TransactionalId::new(id.as_str())).await?,
                (None, Some(topic)) => {
                    let index = PartitionIndex::new(abort.partition.unwrap_or_default());
                    let partition = TopicPartition::new(topic_name(topic)?, index);
                    let start = Offset::new(abort.start_offset.unwrap_or_default());
                    abort_hanging(&admin, &partition, start).await?
                }
                (None, None) => {
                    return Err(Failure::usage("name a transactional id, or a topic"));
                }
            };
            abort.shown.done(console, &done);
            Ok(())
        }
        Transaction::FindHanging { topics, older_than, connect, shown } => {
            let admin = connect.admin(env)?;
            let partitions = hanging::partitions(&admin, &topics.any()?, None).await?;
            let silent_since_ms = now_ms.saturating_sub(i64::from(older_than) * 60_000);
            let columns =
                ["topic", "partition", "start_offset", "producer_id", "epoch", "silent_minutes"];
            let mut rows = Rows::new(&columns);
            for open in hanging::find(&admin, &partitions, None, silent_since_ms).await? {
                let silent_ms = now_ms.saturating_sub(open.producer.last_timestamp);
                rows.push(vec![
                    json!(open.partition.topic.as_str()),
                    json!(open.partition.partition.get()),
                    json!(open.producer.transaction_start.map(Offset::get)),
                    json!(open.producer.id.get()),
                    json!(open.producer.epoch),
                    json!(silent_ms / 60_000),
                ]);
            }
            rows.print(console, shown.form());
            Ok(())
        }
    }
}

async fn describe(admin: &Admin, ids: &[TransactionalId], now_ms: i64) -> Result<Rows, Failure> {
    let mut rows = Rows::new(&[
        "id",
        "state",
        "producer_id",
        "epoch",
        "coordinator",
        "timeout_ms",
        "open_ms",
        "partitions",
    ]);
    for (id, result) in admin.describe_transactions(ids).await? {
        let found = result.map_err(|error| unknown(&id, &error))?;
        let partitions: Vec<String> = found.partitions.iter().map(ToString::to_string).collect();
        rows.push(vec![
            json!(id.as_str()),
            json!(found.state),
            json!(found.producer_id.get()),
            json!(found.producer_epoch),
            json!(found.coordinator.get()),
            json!(found.timeout_ms),
            json!(found.started_ms.map(|started| now_ms.saturating_sub(started))),
            json!(partitions),
        ]);
    }
    Ok(rows)
}

fn unknown(id: &TransactionalId, error: &keld_client::ApiError) -> Failure {
    let reason = match error.code {
        ErrorCode::TRANSACTIONAL_ID_NOT_FOUND => "is not known".to_owned(),
        _ => words(error),
    };
    Failure::failed(format!("transactional id {id} {reason}"))
        .with_hint("`keld transaction list` shows them all")
}

/// Aborts an ID's open transaction by fencing its producer. Checks first that the ID exists,
/// because fencing would create it.
async fn fence(admin: &Admin, id: &TransactionalId) -> Result<String, Failure> {
    let described = admin.describe_transactions(std::slice::from_ref(id)).await?.remove(id);
    let found = match described {
        Some(result) => result.map_err(|error| unknown(id, &error))?,
        None => return Err(Failure::failed(format!("nobody tells of transactional id {id}"))),
    };
    if found.started_ms.is_none() {
        return Ok(format!("transactional id {id} has nothing open ({})", found.state));
    }
    admin.fence_producer(id).await??;
    Ok(format!("aborted the transaction of {id}; its producer is fenced"))
}

async fn abort_hanging(
    admin: &Admin,
    partition: &TopicPartition,
    start: Offset,
) -> Result<String, Failure> {
    let producers = admin.active_producers(std::slice::from_ref(partition), None).await?;
    let producers = producers.into_values().next().transpose()?.unwrap_or_default();
    let found = producers.iter().find(|producer| producer.transaction_start == Some(start));
    let Some(transaction) = found.and_then(|found| hanging::aborted(partition, found)) else {
        let message = format!("no open transaction begins at offset {start} of {partition}");
        return Err(Failure::failed(message)
            .with_hint("`keld transaction find-hanging` shows where they begin"));
    };
    admin.abort_transaction(&transaction).await??;
    Ok(format!("aborted the transaction from offset {start} of {partition}"))
}
