//! Writes the records that a sink has rejected to the dead-letter topic.

use keld_client::{ClientError, Producer, ProducerConfig, ProducerRecord};

use super::SinkRunner;
use crate::dead_letters::DeadLetter;
use crate::output_topics::RECORD_BYTES_MAX;
use crate::pipe_error::PipeError;

impl SinkRunner<'_> {
    /// Writes to the dead-letter topic, and waits for the acknowledgements.
    pub(super) async fn post(&mut self, dead_letters: Vec<DeadLetter>) -> Result<(), PipeError> {
        let (pipe, class) = (&self.job.pipe, self.job.classes.borrow().strictest());
        let limits = self.topics.dead_letter_limits(&pipe.errors, &class).await?;
        let mut records = Vec::with_capacity(dead_letters.len());
        for letter in dead_letters {
            records
                .push(Box::pin(self.letters.of_consumed(letter, limits.record_bytes_max)).await?);
        }
        let _wait = self.job.report.wait_for("the brokers to accept dead-letter records");
        self.produce(records).await.map_err(PipeError::from)
    }

    async fn produce(&mut self, records: Vec<ProducerRecord>) -> Result<(), ClientError> {
        let producer = match &self.dead_letters {
            Some(producer) => producer.clone(),
            None => {
                let config = ProducerConfig {
                    create_topics: false,
                    request_bytes_max: RECORD_BYTES_MAX,
                    ..ProducerConfig::default()
                };
                self.dead_letters.insert(Producer::new(&self.job.worker.client, config)?).clone()
            }
        };
        let mut sent = Vec::with_capacity(records.len());
        for record in records {
            sent.push(producer.send(record).await?);
        }
        for delivery in sent {
            delivery.await?;
        }
        Ok(())
    }
}
