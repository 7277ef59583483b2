//! Produces ten keyed records and prints where each was written.
//!
//! Usage: `cargo run -p keld-client --example produce -- [BOOTSTRAP] [TOPIC]`

use keld_client::{Client, Compression, Producer, ProducerRecord, TopicName};
use std::error::Error;
use std::time::Duration;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let bootstrap = arguments.next().unwrap_or_else(|| "localhost:9092".to_owned());
    let topic: TopicName = arguments.next().as_deref().unwrap_or("orders").parse()?;

    let client = Client::builder(bootstrap).client_id("produce-example").connect().await?;
    let producer = Producer::builder(&client).compression(Compression::Lz4).build()?;

    // `send` only adds the record to a batch. Awaiting the deliveries afterwards keeps batches full.
    let mut deliveries = Vec::new();
    for number in 0..10 {
        let record = ProducerRecord::new(topic.clone(), format!("order-{number}"))
            .with_key(format!("customer-{}", number % 4));
        deliveries.push(producer.send(record).await?);
    }
    for delivery in deliveries {
        let written = delivery.await?;
        println!("wrote {} at offset {}", written.partition, written.offset);
    }
    producer.close(Duration::from_secs(10)).await?;
    Ok(())
}
