//! Stores the console's dashboards: the text of each, under its name in a compacted topic.
//!
//! A dashboard has no owner and grants nothing, because each viewer runs its queries.

mod script;

use std::collections::BTreeMap;

use bytes::Bytes;
use keld_client::{Admin, NewTopic, Producer, ProducerConfig, ProducerRecord};
use keld_definitions::DASHBOARDS_TOPIC;
use keld_types::TopicName;
use serde::Serialize;

pub use self::script::{Dashboard, TEXT_BYTES_MAX};
use crate::command_error::{Failure, Outcome};
use crate::sql_definitions;

const NAME_BYTES_MAX: usize = 200;

/// A dashboard's row in a list.
#[derive(Debug, Serialize)]
pub struct DashboardListing {
    name: String,
    /// The number of panels, unless the text is invalid.
    panels: Option<usize>,
    problem: Option<String>,
}

/// Lists the dashboards by name.
pub async fn list(admin: &Admin) -> Result<Vec<DashboardListing>, Failure> {
    let listings =
        texts(admin).await?.into_iter().map(|(name, text)| match Dashboard::parse(&text) {
            Ok(dashboard) => {
                DashboardListing { name, panels: Some(dashboard.panels.len()), problem: None }
            }
            Err(error) => DashboardListing { name, panels: None, problem: Some(error.to_string()) },
        });
    Ok(listings.collect())
}

/// Reads one dashboard.
pub async fn get(admin: &Admin, name: &str) -> Result<Dashboard, Failure> {
    check(name, texts(admin).await?.get(name).ok_or_else(|| unknown(name))?)
}

/// Stores a dashboard. It fails if the name is in use, unless it `replaces` that dashboard.
pub async fn create(admin: &Admin, name: &str, text: &str, replaces: bool) -> Outcome {
    let dashboard = check(name, text)?;
    let stored = texts(admin).await?;
    if !replaces && stored.get(name).is_some_and(|other| *other != dashboard.text) {
        return Err(Failure::failed(format!("dashboard {name} already exists"))
            .with_hint("choose another name, or overwrite it with --replace"));
    }

    // Creating a topic needs an ACL even if it exists.
    if admin.list_topics(true).await?.iter().all(|it| it.name.as_str() != DASHBOARDS_TOPIC) {
        // Small segments let compaction keep the topic short, because every request reads all of it.
        let topic =
            NewTopic::new(TopicName::new(DASHBOARDS_TOPIC)).with_config("segment.bytes", "1048576");
        admin.create_state_topic(topic).await?;
    }
    write(admin, name, Some(dashboard.text.into())).await
}

/// Deletes a dashboard, also an invalid one.
pub async fn delete(admin: &Admin, name: &str) -> Outcome {
    if !texts(admin).await?.contains_key(name) {
        return Err(unknown(name));
    }
    write(admin, name, None).await
}

/// Validates a dashboard's name and text.
pub(crate) fn check(name: &str, text: &str) -> Result<Dashboard, Failure> {
    if name.trim().is_empty() || name.len() > NAME_BYTES_MAX || name.contains(char::is_control) {
        return Err(Failure::failed(format!(
            "a dashboard's name must have 1 to {NAME_BYTES_MAX} bytes and no control character"
        )));
    }
    Dashboard::parse(text).map_err(|error| Failure::failed(format!("dashboard {name}: {error}")))
}

/// The text of each dashboard, by name.
pub(crate) async fn texts(admin: &Admin) -> Result<BTreeMap<String, String>, Failure> {
    let values = Box::pin(sql_definitions::read_topic(admin, DASHBOARDS_TOPIC)).await?.into_iter();
    Ok(values.map(|(name, text)| (name, String::from_utf8_lossy(&text).into_owned())).collect())
}

async fn write(admin: &Admin, name: &str, value: Option<Bytes>) -> Outcome {
    let record =
        ProducerRecord::new(TopicName::new(DASHBOARDS_TOPIC), "").with_key(name.to_owned());
    let producer = Producer::new(admin.client(), ProducerConfig::default())?;
    producer.send(ProducerRecord { value, ..record }).await?.await?;
    Ok(())
}

fn unknown(name: &str) -> Failure {
    Failure::failed(format!("dashboard {name} does not exist"))
        .with_hint("`keld dashboard list` lists the dashboards")
}
