//! Sends the serialized records of one produce request.

use axum::http::StatusCode;
use keld_client::{
    ClientError, Producer, ProducerConfig, ProducerRecord, RecordMetadata, TopicDescription,
};
use keld_http::access::{AclOperation, on_topic};
use keld_types::PartitionIndex;

use crate::error::{RestError, Result};
use crate::producer_pool::SessionProducer;
use crate::request::Request;

/// Sends the valid records in order, and returns the outcome of each. Fails only before sending.
///
/// The request's own client must have described `topic`. That authenticates the caller at a broker,
/// and shows whether an idle producer's metadata is outdated.
pub(crate) async fn send<E: From<ClientError>>(
    request: &Request,
    topic: &TopicDescription,
    mut records: Vec<Result<ProducerRecord, E>>,
) -> Result<Vec<Result<RecordMetadata, E>>> {
    // A reused producer would give the records of many small requests to one sticky partition.
    if request.body.len() <= ProducerConfig::default().batch_bytes {
        let partition = random_partition(request, topic);
        for record in records.iter_mut().flatten().filter(|record| record.key.is_none()) {
            record.partition = record.partition.or(partition);
        }
    }

    // A caller who has lost the ACL gets the same error as one who never had it.
    let may_write = request.identity.allows(on_topic(AclOperation::Write, topic.name.as_str()));
    let sender = match request.producers.take(&request.session, topic).filter(|_| may_write) {
        Some(sender) => sender,
        None => SessionProducer::start(&request.client, &request.session, &topic.name)?,
    };

    let key = (request.identity.principal().name(), request.param("topic"));
    let sending = send_now(&sender.producer, records);
    let sent = request.throttles.run(&sender.client, key, sending).await;
    let outcomes = sent
        .map_err(|error| RestError::new(StatusCode::TOO_MANY_REQUESTS, 42901, error.to_string()))?;

    if outcomes.iter().all(|outcome| outcome.is_ok()) {
        request.producers.put(sender);
    }
    Ok(outcomes)
}

/// One of the partitions of `topic` that have a leader.
fn random_partition(request: &Request, topic: &TopicDescription) -> Option<PartitionIndex> {
    let mut online = topic.partitions.iter().filter(|it| it.leader.is_some());
    let index = request.client.env().random.below(online.clone().count() as u64);
    online.nth(usize::try_from(index).ok()?).map(|it| it.index)
}

async fn send_now<E: From<ClientError>>(
    producer: &Producer,
    records: Vec<Result<ProducerRecord, E>>,
) -> Vec<Result<RecordMetadata, E>> {
    let mut deliveries = Vec::with_capacity(records.len());
    for record in records {
        deliveries.push(match record {
            Ok(record) => producer.send(record).await.map_err(E::from),
            Err(error) => Err(error),
        });
    }
    // No more records follow, so the last batches need not wait for `linger.ms`.
    producer.flush().await;

    let mut outcomes = Vec::with_capacity(deliveries.len());
    for delivery in deliveries {
        outcomes.push(match delivery {
            Ok(delivery) => delivery.await.map_err(E::from),
            Err(error) => Err(error),
        });
    }
    outcomes
}
