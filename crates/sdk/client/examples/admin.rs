//! Creates a topic, then lists the cluster's topics and groups.
//!
//! Usage: `cargo run -p keld-client --example admin -- [BOOTSTRAP] [TOPIC]`

use keld_client::{Admin, Client, ErrorCode, NewTopic, TopicName};
use std::error::Error;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let bootstrap = arguments.next().unwrap_or_else(|| "localhost:9092".to_owned());
    let topic: TopicName = arguments.next().as_deref().unwrap_or("orders").parse()?;

    let admin = Admin::new(Client::builder(bootstrap).client_id("admin-example").connect().await?);

    // The call fails only if no broker responds. Each topic has its own result.
    let topic = NewTopic::new(topic).with_partitions(3).with_config("retention.ms", "86400000");
    for (name, result) in admin.create_topics(&[topic], false).await? {
        match result {
            Ok(_) => println!("created {name}"),
            Err(error) if error.code == ErrorCode::TOPIC_ALREADY_EXISTS => {
                println!("{name} already exists");
            }
            Err(error) => return Err(error.into()),
        }
    }
    for topic in admin.list_topics(false).await? {
        println!("topic {}", topic.name);
    }
    for group in admin.list_groups(&[], &[]).await? {
        println!("group {}: {}", group.group, group.state);
    }
    Ok(())
}
