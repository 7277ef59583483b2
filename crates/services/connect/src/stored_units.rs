//! Stores the units of the plain number fields that a pipe's `convert` has written times to, so that
//! a restart keeps them. Other steps may choose another unit, so the units apply only to the same ones.

use std::collections::BTreeMap;

use keld_client::{Client, ClientError, Producer, ProducerConfig, ProducerRecord};
use keld_pipes::{FirstUnits, Pipe};
use keld_types::{PartitionIndex, TopicName};
use serde::{Deserialize, Serialize};

use crate::config_store::make_topic;
use crate::pipe_error::PipeError;
use crate::position_reader::{self, TOPIC};

/// The key of the record among the positions, after the pipe's name.
const KEY: &str = "/*convert/units";

/// The units that are stored for one pipe.
#[derive(Debug, Default, Deserialize, Serialize)]
pub(crate) struct StoredUnits {
    steps: Vec<String>,
    units: BTreeMap<String, i64>,
}

impl StoredUnits {
    /// Reads the units of `pipe` into `units`. The user of `keld pipe run` need not have access to them.
    pub(crate) async fn load(
        client: &Client,
        pipe: &Pipe,
        units: &FirstUnits,
    ) -> Result<Self, ClientError> {
        if pipe.subject().is_none() {
            return Ok(Self::default());
        }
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
                tracing::warn!(pipe = pipe.name, %error, "`convert` keeps its units only until a restart");
                Ok(())
            }
            written => Ok(written?),
        }
    }
}
