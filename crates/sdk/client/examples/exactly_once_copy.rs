//! Copies ten records to another topic exactly once: each transaction commits the copies together
//! with the consumer's offsets.
//!
//! Usage: `cargo run -p keld-client --example exactly_once_copy -- [BOOTSTRAP] [FROM] [TO]`

use keld_client::{
    Client, Consumer, ConsumerRecord, GroupProtocol, IsolationLevel, OffsetReset, ProducerRecord,
    TopicName, TransactionError, TransactionalProducer,
};
use std::error::Error;
use std::time::Duration;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let bootstrap = arguments.next().unwrap_or_else(|| "localhost:9092".to_owned());
    let from: TopicName = arguments.next().as_deref().unwrap_or("orders").parse()?;
    let to: TopicName = arguments.next().as_deref().unwrap_or("orders-copy").parse()?;

    let client = Client::builder(bootstrap).client_id("copy-example").connect().await?;
    // Each running instance needs its own transactional ID.
    let mut producer = TransactionalProducer::builder(&client, "copy-example-1").init().await?;
    let mut consumer = Consumer::builder(&client)
        .group_id("copy-example")
        .group_protocol(GroupProtocol::Consumer)
        .offset_reset(OffsetReset::Earliest)
        .isolation(IsolationLevel::ReadCommitted)
        .auto_commit(false)
        .build()?;
    consumer.subscribe([from])?;

    let mut copied = 0;
    while copied < 10 {
        let records = consumer.poll(Duration::from_secs(1)).await?;
        if records.is_empty() {
            continue;
        }
        match copy(&mut producer, &consumer, &records, &to).await {
            Ok(()) => copied += records.len(),
            Err(TransactionError::Abortable(error)) => {
                eprintln!("retrying the transaction: {error}");
                producer.abort().await?;
                // In reverse order, each partition ends up at its first record of this poll.
                for record in records.iter().rev() {
                    consumer.seek(&record.partition, record.offset)?;
                }
            }
            // After a restart, the copy continues from the last committed transaction.
            Err(error) => return Err(error.into()),
        }
    }
    println!("copied {copied} records to {to}");
    consumer.close(Duration::from_secs(10)).await?;
    producer.close(Duration::from_secs(10)).await?;
    Ok(())
}

async fn copy(
    producer: &mut TransactionalProducer,
    consumer: &Consumer,
    records: &[ConsumerRecord],
    to: &TopicName,
) -> Result<(), TransactionError> {
    producer.begin()?;
    for record in records {
        let copy = ProducerRecord {
            topic: to.clone(),
            partition: None,
            timestamp: Some(record.timestamp),
            key: record.key.clone(),
            value: record.value.clone(),
            headers: record.headers.clone(),
        };
        producer.send(copy).await?;
    }
    // This fails if the consumer has lost its partitions to another member.
    let group = consumer.group_metadata().map_err(TransactionError::Abortable)?;
    producer.send_offsets(&consumer.next_offsets(), &group).await?;
    producer.commit().await
}
