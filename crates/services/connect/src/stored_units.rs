//! Stores the units of the plain numbers that a pipe has written times to, by `convert` or as JSON, so
//! that a restart keeps them. Other steps may choose another unit, so they apply only to the same ones.

use std::collections::BTreeMap;

use keld_client::{Client, ClientError, Producer, ProducerConfig, ProducerRecord};
use keld_pipes::{FirstUnits, Item, Pipe};
use keld_schemas::{Leaf, TypeTree};
use keld_types::{PartitionIndex, TopicName};
use serde::{Deserialize, Serialize};

use crate::config_store::make_topic;
use crate::pipe_context::PipeContext;
use crate::pipe_error::PipeError;
use crate::position_reader::{self, TOPIC};
use crate::schema_decoding::{RecordDecoder, has_wrapper};

/// The key of the record among the positions, after the pipe's name.
const KEY: &str = "/*convert/units";

/// The units that are stored for one pipe.
#[derive(Debug, Default, Deserialize, Serialize)]
pub(crate) struct StoredUnits {
    steps: Vec<String>,
    units: BTreeMap<String, i64>,
}

/// Keeps one unit in each field of a sink that writes times as JSON numbers.
#[derive(Debug, Default)]
pub(crate) struct JsonUnits {
    units: FirstUnits,
    /// Read for the first record that has a time.
    stored: Option<StoredUnits>,
    /// The topic and the types of the last such record, and whether it had another unit.
    last: (String, TypeTree, bool),
}

impl JsonUnits {
    /// Gives the times of `item` the units that the sink has written first.
    pub(crate) async fn keep(
        &mut self,
        job: &PipeContext,
        decoder: &RecordDecoder,
        item: &mut Item,
    ) -> Result<(), PipeError> {
        let is_count =
            |it| matches!(it, Leaf::Count(_) | Leaf::ImpliedCount(..) | Leaf::DurationCount(_));
        // Kafka Connect's wrapper and the schema of `convert` name the unit.
        if !decoder.writes_json()
            || !item.types.has(is_count)
            || has_wrapper(item)
            || job.pipe.subject().is_some()
        {
            return Ok(());
        }

        if (&self.last.0, &self.last.1) != (&item.topic, &item.types) {
            let differs = Box::pin(self.note(job, item)).await?;
            self.last = (item.topic.clone(), item.types.clone(), differs);
        }
        if let (topic, types, true) = &self.last
            && let Ok(value) = item.json()
        {
            self.units.rescale(value, types, topic);
        }
        Ok(())
    }

    async fn note(&mut self, job: &PipeContext, item: &Item) -> Result<bool, PipeError> {
        let (client, pipe) = (&job.worker.client, &job.pipe);
        let stored = match self.stored.take() {
            Some(stored) => stored,
            None => StoredUnits::load(client, pipe, &self.units).await?,
        };
        let differs = self.units.note(&item.types, &item.topic);
        self.stored.insert(stored).save(client, pipe, &self.units).await?;
        Ok(differs)
    }
}

impl StoredUnits {
    /// Reads the units of `pipe` into `units`. The user of `keld pipe run` need not have access to them.
    pub(crate) async fn load(
        client: &Client,
        pipe: &Pipe,
        units: &FirstUnits,
    ) -> Result<Self, ClientError> {
        let found = match position_reader::read(client, &format!("{}{KEY}", pipe.name)).await {
            Err(error) if error.is_topic_denied() => None,
            Err(ClientError::Topic { .. }) => None,
            found => found?.remove(""),
        };

        let steps: Vec<String> = pipe.steps.iter().map(|step| step.text.clone()).collect();
        let stored = found.and_then(|it| Self::deserialize(it).ok()).filter(|it| it.steps == steps);
        let stored = stored.unwrap_or(Self { steps, units: BTreeMap::new() });
        units.restore(stored.units.clone());
        Ok(stored)
    }

    /// Stores `units` if they have changed.
    pub(crate) async fn save(
        &mut self,
        client: &Client,
        pipe: &Pipe,
        units: &FirstUnits,
    ) -> Result<(), PipeError> {
        let units = units.to_map();
        if units == self.units {
            return Ok(());
        }

        self.units = units;
        let record = ProducerRecord {
            partition: Some(PartitionIndex::new(0)),
            key: Some(format!("{}{KEY}", pipe.name).into()),
            ..ProducerRecord::new(TopicName::new(TOPIC), serde_json::json!(self).to_string())
        };
        let written = async {
            make_topic(client, TOPIC).await?;
            let config = ProducerConfig { create_topics: false, ..ProducerConfig::default() };
            Producer::new(client, config)?.send(record).await?.await.map(drop)
        };
        match written.await {
            Err(error) if error.is_topic_denied() => {
                tracing::warn!(pipe = pipe.name, %error, "the pipe keeps its units only until a restart");
                Ok(())
            }
            written => Ok(written?),
        }
    }
}
