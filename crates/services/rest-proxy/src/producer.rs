//! Sends the serialized records of one produce request.

use std::time::Duration;

use axum::http::StatusCode;
use keld_client::{ClientError, Producer, ProducerConfig, ProducerRecord, RecordMetadata};

use crate::error::{RestError, Result};
use crate::request::Request;

/// How long the producer may take to stop once every record has an outcome.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends the valid records in order, and returns the outcome of each. Fails only before sending.
pub(crate) async fn send<E: From<ClientError>>(
    request: &Request,
    records: Vec<Result<ProducerRecord, E>>,
) -> Result<Vec<Result<RecordMetadata, E>>> {
    let key = (request.identity.principal().name(), request.param("topic"));
    let sent = request.throttles.run(&request.client, key, send_now(request, records)).await;
    sent.map_err(|error| RestError::new(StatusCode::TOO_MANY_REQUESTS, 42901, error.to_string()))?
}

async fn send_now<E: From<ClientError>>(
    request: &Request,
    records: Vec<Result<ProducerRecord, E>>,
) -> Result<Vec<Result<RecordMetadata, E>>> {
    let config = ProducerConfig { create_topics: false, ..ProducerConfig::default() };
    let producer = Producer::new(&request.client, config)?;
    let mut deliveries = Vec::with_capacity(records.len());
    for record in records {
        deliveries.push(match record {
            Ok(record) => producer.send(record).await.map_err(E::from),
            Err(error) => Err(error),
        });
    }
    let mut outcomes = Vec::with_capacity(deliveries.len());
    for delivery in deliveries {
        outcomes.push(match delivery {
            Ok(delivery) => delivery.await.map_err(E::from),
            Err(error) => Err(error),
        });
    }
    // An error status now would make the client repeat records that are written.
    if let Err(error) = producer.close(CLOSE_TIMEOUT).await {
        tracing::debug!(%error, "cannot close the producer of a REST request");
    }
    Ok(outcomes)
}
