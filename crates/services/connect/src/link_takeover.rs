//! Creates the pipes that a cluster link has mirrored, paused and at their positions.
//!
//! A link mirrors each topic by itself. So after a failover, a source's position can be ahead of its
//! records or behind them, and a CDC source must read its tables again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_client::{Append, Client, ClientError, SharedLog};
use keld_pipes::commit_order::{COUNTER_KEY, OrderCounter};
use keld_pipes::{Change, Classes, Pipe, PipeDefinition, Record, State, TopicOrigin};
use keld_transport::timer;
use keld_types::{TopicName, TopicPartition};
use serde::Deserialize as _;
use serde_json::Value;

use crate::config_store::{ATTEMPTS_MAX, PipeStore, RETRY_BACKOFF, StoreError, make_topic};
use crate::connector_types::KINDS;
use crate::postgres::captured_tables::{CapturedTable, KEY_PREFIX};
use crate::source_offsets::{self, PositionReader, to_value};

/// The size of one batch of positions, which is below the default of `max.message.bytes`.
const BATCH_BYTES: usize = 256 << 10;

/// Whether the mirrors have every record of the other cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Completeness {
    /// The other cluster has confirmed it.
    Complete,
    /// Each mirror may lack its newest records.
    Unknown,
}

/// The pipes of another cluster.
#[derive(Debug)]
pub struct MirroredPipes {
    client: Client,
    state: State,
}

impl MirroredPipes {
    /// Reads `mirror`, which mirrors `__keld_pipes`. If it does not exist, there are no pipes.
    pub async fn read(client: &Client, mirror: &str) -> Result<Self, StoreError> {
        let mut store = PipeStore::of_topic(client, mirror);
        store.catch_up(Duration::ZERO).await?;
        Ok(Self { client: client.clone(), state: store.state().clone() })
    }

    /// Those of `topics` that one of the pipes consumes.
    pub fn inputs_among<'a>(&self, topics: &'a BTreeSet<String>) -> Vec<&'a str> {
        let pipes = self.state.pipes.iter().map(|(name, it)| it.parse(name, KINDS));
        let pipes: Vec<Pipe> = pipes.flatten().collect();
        let names = topics.iter().map(String::as_str);
        names.filter(|topic| pipes.iter().any(|pipe| pipe.consumes(topic))).collect()
    }

    /// Stores the current end offsets of mirrors, each of which comes with the ID of its source.
    pub async fn store_origins(&self, mirrors: Vec<(TopicName, String)>) -> Result<(), StoreError> {
        let mut store = PipeStore::new(&self.client);
        for (name, source_id) in mirrors {
            let topic = self.client.topic(&name, false).await?;
            let mut ends = Vec::new();
            for partition in &topic.partitions {
                let partition = TopicPartition::new(name.clone(), partition.index);
                ends.push(SharedLog::sharing(&self.client, partition, 0).end().await?.get());
            }

            let earlier = self.state.origins.get(name.as_str());
            let origin = TopicOrigin::new(topic.id.to_string(), source_id, ends, earlier);
            store.change_as(&Change::Origin(name.to_string(), origin), KINDS, None).await?;
        }
        Ok(())
    }

    /// Creates the pipes in this cluster, with the positions in the topic `positions_mirror`.
    /// Returns a message about each pipe.
    pub async fn import(
        &self,
        positions_mirror: &str,
        completeness: Completeness,
    ) -> Result<Vec<String>, StoreError> {
        let mirrored = stable_positions(&self.client, positions_mirror).await?;
        let own = stable_positions(&self.client, source_offsets::TOPIC).await?;
        let mut store = PipeStore::new(&self.client);
        store.catch_up(Duration::ZERO).await?;

        let mut messages = Vec::new();
        if self.state.classes != Classes::default() && self.state.classes != store.state().classes {
            let advice = "set them with `keld pipe classes FILE` before you resume a pipe";
            messages.push(format!("warning: the source has other event classes: {advice}"));
        }
        for (name, definition) in &self.state.pipes {
            let paused = PipeDefinition { is_paused: true, ..definition.clone() };
            if store.state().pipes.get(name).is_some_and(|there| *there != paused) {
                messages.push(format!(
                    "warning: pipe {name} was not taken over, because this cluster has a pipe of \
                     that name that runs or has other settings"
                ));
                continue;
            }

            // The definition comes after the positions, so that it cannot be resumed without them.
            let prefix = format!("{name}/");
            let of_pipe = |(key, _): &(&String, &Value)| key.starts_with(&prefix);
            let positions: Vec<_> = mirrored.iter().filter(of_pipe).collect();
            let stale = own.iter().filter(of_pipe).filter(|(key, _)| !mirrored.contains_key(*key));
            let mut records: Vec<Record> =
                stale.map(|(key, _)| (key.clone().into_bytes(), None)).collect();
            records.extend(positions.iter().map(|it| self.position_record(*it, completeness)));
            append_positions(&self.client, records).await?;

            let ownership = self.state.owners.get(name).cloned().map(Box::new);
            let change = Change::Import { name: name.clone(), definition: paused, ownership };
            store.change_as(&change, KINDS, None).await?;
            let generation = self.state.progress_of(name).generation;
            store
                .change_as(&Change::ImportGeneration(name.clone(), generation), KINDS, None)
                .await?;
            if let Some(key) = self.state.letter_keys.get(name).cloned() {
                store
                    .change_as(&Change::LetterKey { pipe: name.clone(), key }, KINDS, None)
                    .await?;
            }
            let resyncs = self.resyncs(name, &positions, completeness);
            for resync in &resyncs {
                store.change_as(resync, KINDS, None).await?;
            }

            let rereads = if resyncs.is_empty() { "" } else { ", and reads its tables again" };
            messages.push(format!(
                "pipe {name} is paused here: after `keld pipe resume {name}` it continues{rereads}"
            ));
        }
        Ok(messages)
    }

    fn position_record(
        &self,
        (key, value): (&String, &Value),
        completeness: Completeness,
    ) -> Record {
        let is_counter = key.split_once("/*/").is_some_and(|(_, name)| name == COUNTER_KEY);
        let text = if is_counter && completeness == Completeness::Unknown {
            // The topics may have higher numbers than the mirrored counter.
            to_value(&OrderCounter::new(self.client.env().clock.wall_ms())).to_string()
        } else {
            value.to_string()
        };
        (key.clone().into_bytes(), Some(text.into_bytes()))
    }

    /// The requests for the tables that the source `pipe` must read again.
    fn resyncs(
        &self,
        pipe: &str,
        positions: &[(&String, &Value)],
        completeness: Completeness,
    ) -> Vec<Change> {
        let prefix = format!("{pipe}/*/{KEY_PREFIX}");
        let resync = |(key, table): &(&String, &Value)| {
            let topic = key.strip_prefix(&prefix)?.to_owned();
            let answered = CapturedTable::deserialize(*table).ok()?.resync.map(|it| it.id);
            let requested = self.state.resyncs.get(&(pipe.to_owned(), topic.clone())).copied();
            let is_needed = completeness == Completeness::Unknown || requested > answered;
            let id = requested.max(answered).unwrap_or(0).saturating_add(1);
            is_needed.then(|| Change::Resync { pipe: pipe.to_owned(), topic, id })
        };
        positions.iter().filter_map(resync).collect()
    }
}

/// The positions in `topic` before its first open transaction, which a lost cluster never ends.
async fn stable_positions(
    client: &Client,
    topic: &str,
) -> Result<BTreeMap<String, Value>, ClientError> {
    let mut reader = match PositionReader::of_topic(client, topic, "").await {
        Err(error) if error.is_topic_denied() => return Err(error),
        Err(ClientError::Topic { .. }) => return Ok(BTreeMap::new()),
        reader => reader?,
    };
    while reader.read_more().await? {}
    Ok(reader.known)
}

async fn append_positions(client: &Client, records: Vec<Record>) -> Result<(), StoreError> {
    if records.is_empty() {
        return Ok(());
    }
    make_topic(client, source_offsets::TOPIC).await?;
    let log = SharedLog::new(client, source_offsets::partition(source_offsets::TOPIC));

    let size = |(key, value): &Record| key.len() + value.as_ref().map_or(0, Vec::len);
    let largest = records.iter().map(size).max().unwrap_or(1);
    'batches: for batch in records.chunks((BATCH_BYTES / largest).max(1)) {
        for _ in 0..ATTEMPTS_MAX {
            let appended = async { log.append(log.end().await?, batch).await };
            match appended.await {
                Ok(Append::Written) => continue 'batches,
                Err(error) if !error.is_retriable() => return Err(error.into()),
                _ => timer::sleep(&*client.env().clock, RETRY_BACKOFF).await,
            }
        }
        return Err(StoreError::Conflict);
    }
    Ok(())
}
