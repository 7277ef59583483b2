//! Consumes ten records as a member of a KIP-848 consumer group, at least once.
//!
//! Usage: `cargo run -p keld-client --example consume -- [BOOTSTRAP] [TOPIC]`

use keld_client::{Client, Consumer, GroupProtocol, IsolationLevel, OffsetReset, TopicName};
use std::error::Error;
use std::time::Duration;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let bootstrap = arguments.next().unwrap_or_else(|| "localhost:9092".to_owned());
    let topic: TopicName = arguments.next().as_deref().unwrap_or("orders").parse()?;

    let client = Client::builder(bootstrap).client_id("consume-example").connect().await?;
    let mut consumer = Consumer::builder(&client)
        .group_id("consume-example")
        .group_protocol(GroupProtocol::Consumer)
        .offset_reset(OffsetReset::Earliest)
        .isolation(IsolationLevel::ReadCommitted)
        .auto_commit(false)
        .build()?;
    consumer.subscribe([topic])?;

    let mut consumed = 0;
    while consumed < 10 {
        let records = consumer.poll(Duration::from_secs(1)).await?;
        for record in &records {
            let value = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default());
            println!("{} at offset {}: {value}", record.partition, record.offset);
        }
        // Committing after processing means that a crash repeats records instead of losing them.
        if !records.is_empty() {
            consumer.commit().await?;
        }
        consumed += records.len();
    }
    consumer.close(Duration::from_secs(10)).await?;
    Ok(())
}
