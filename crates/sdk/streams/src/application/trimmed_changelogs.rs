//! Decides which changelogs the application trims by stream time. The broker expires the others by
//! its own clock.

use super::Settings;
use keld_client::wire::messages::DeleteRecordsRequest;
use keld_client::wire::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use keld_client::{Client, ClientError};
use keld_types::{ErrorCode, TopicName};
use std::collections::BTreeSet;

/// Returns those of the `expiring` changelogs, which need not exist yet, that are trimmed.
pub(super) async fn choose(
    client: &Client,
    settings: &Settings,
    mut expiring: BTreeSet<TopicName>,
) -> Result<BTreeSet<TopicName>, ClientError> {
    if !settings.trim_changelogs || expiring.is_empty() {
        return Ok(BTreeSet::new());
    }

    for topic in denied(client, &expiring).await? {
        tracing::warn!(
            %topic,
            "the changelog is left to the broker's retention, which can delete the open windows of \
             a backfill: grant the ACL Delete on it, or turn `trim_changelogs` off"
        );
        expiring.remove(&topic);
    }
    Ok(expiring)
}

/// Asks to delete the records before offset 0, of which there are none. Every broker checks the
/// ACLs first, even for a topic that it does not have.
async fn denied(
    client: &Client,
    topics: &BTreeSet<TopicName>,
) -> Result<Vec<TopicName>, ClientError> {
    let topic = |name: &TopicName| DeleteRecordsTopic {
        name: name.as_str().into(),
        partitions: vec![DeleteRecordsPartition::default()],
        ..DeleteRecordsTopic::default()
    };
    let request = DeleteRecordsRequest {
        topics: topics.iter().map(topic).collect(),
        ..DeleteRecordsRequest::default()
    };

    let mut response = Err(ClientError::Bootstrap { reasons: "no broker is known".to_owned() });
    let brokers: Vec<_> = client.metadata().brokers.keys().copied().collect();
    for broker in brokers {
        let timeout = client.config().request_timeout;
        response = client.call_broker(broker, request.clone(), i16::MAX, timeout).await;
        if response.is_ok() {
            break;
        }
    }

    let mut denied = response?.topics;
    denied.retain(|topic| {
        topic.partitions.iter().any(|it| it.error_code == ErrorCode::TOPIC_AUTHORIZATION_FAILED)
    });
    Ok(denied.iter().map(|topic| TopicName::new(topic.name.as_str())).collect())
}
