//! Creates the pipes that a cluster link has mirrored, at their positions.
//!
//! After a failover, a replication slot has passed the position of its source, which therefore reads its
//! tables again.

use std::collections::BTreeMap;
use std::time::Duration;

use keld_client::{Admin, Append, Client, ClientError, OffsetSpec, SharedLog, TopicMetadata};
use keld_pipes::commit_order::{COUNTER_KEY, OrderCounter};
use keld_pipes::{Change, Classes, PipeDefinition, Record, State, TopicOrigin};
use keld_transport::timer;
use keld_types::{TopicName, TopicPartition};
use serde::Deserialize as _;
use serde_json::Value;

use crate::config_store::{
    ATTEMPTS_MAX, BATCH_BYTES, PipeStore, RETRY_BACKOFF, StoreError, make_topic, record_size,
};
use crate::connector_types::KINDS;
use crate::postgres::captured_tables::{CapturedTable, KEY_PREFIX};
use crate::sink_progress::list_offsets;
use crate::source_offsets::{self, PositionReader, to_value};

const ORIGINS_PER_BATCH: usize = 100;

/// Whether the mirrors have every record of the other cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Completeness {
    /// The other cluster has confirmed it.
    Complete,
    /// The mirrors end at the link's cut.
    Cut,
    /// Each mirror may lack its newest records.
    Unknown,
}

/// The pipes of another cluster.
#[derive(Debug)]
pub struct MirroredPipes {
    client: Client,
    state: State,
}

/// The pipes and event classes of this cluster that conflict with the source's.
#[derive(Debug, Default)]
pub struct Conflicts {
    /// The reason for each pipe, by name.
    pub pipes: BTreeMap<String, String>,
    /// Why the event classes stay as they are.
    pub classes: Option<String>,
}

/// The result of [`MirroredPipes::import`].
#[derive(Debug, Default)]
pub struct Imported {
    /// They are paused until [`Self::finish`].
    pipes: Vec<ImportedPipe>,
    warnings: Vec<String>,
    has_other_classes: bool,
}

#[derive(Debug)]
struct ImportedPipe {
    name: String,
    was_running: bool,
    reads_tables: bool,
}

impl Imported {
    /// Resumes the pipes that ran at the source, if it `is_fenced`. Their topics must be writable.
    /// Returns a message about each pipe.
    pub async fn finish(self, client: &Client, is_fenced: bool) -> Vec<String> {
        let mut store = PipeStore::new(client);
        let may_resume = is_fenced && !self.has_other_classes;
        // A resumed pipe writes to the same topic, so each later append would conflict with it.
        let running = self.pipes.iter().filter(|it| may_resume && it.was_running);
        let resumes: Vec<Change> = running.map(|it| Change::Resume(it.name.clone())).collect();
        let are_resumed = store.change_all(&resumes, KINDS).await.is_ok();

        let mut messages = self.warnings;
        for ImportedPipe { name, was_running, reads_tables } in self.pipes {
            let rereads = if reads_tables { ", and reads its tables again" } else { "" };
            let paused = format!(
                "pipe {name} is paused here: after `keld pipe resume {name}` it continues{rereads}"
            );
            if !was_running || !may_resume {
                messages.push(paused);
                continue;
            }
            let resumed = match are_resumed {
                true => Ok(true),
                false => store.change_as(&Change::Resume(name.clone()), KINDS, None).await,
            };
            messages.push(match resumed {
                Ok(_) => format!("pipe {name} continues here{rereads}"),
                Err(error) => format!("warning: {error}; {paused}"),
            });
        }
        messages
    }
}

impl MirroredPipes {
    /// Reads `mirror`, which mirrors `__keld_pipes`. If it does not exist, there are no pipes.
    pub async fn read(client: &Client, mirror: &str) -> Result<Self, StoreError> {
        let mut store = PipeStore::of_topic(client, mirror);
        store.catch_up(Duration::ZERO).await?;
        Ok(Self { client: client.clone(), state: store.state().clone() })
    }

    /// The other cluster's pipes and event classes.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Compares the pipes and event classes with those of this cluster.
    pub async fn conflicts(&self) -> Result<Conflicts, StoreError> {
        let mut store = PipeStore::without_statuses(&self.client);
        store.catch_up(Duration::ZERO).await?;
        let own = store.state();

        let is_taken =
            |(name, definition): &(&String, &PipeDefinition)| !own.may_import(name, definition);
        let reason = "this cluster has a pipe of that name that runs or has other settings";
        let pipes = self.state.pipes.iter().filter(is_taken);
        let is_lost = self.keeps_classes(own) && self.state.classes != Classes::default();
        Ok(Conflicts {
            pipes: pipes.map(|(name, _)| (name.clone(), reason.to_owned())).collect(),
            classes: is_lost.then(|| {
                "the source has other event classes: merge them with `keld pipe classes FILE` \
                 before you resume a pipe"
                    .to_owned()
            }),
        })
    }

    /// Whether this cluster, whose state is `own`, has event classes of its own.
    fn keeps_classes(&self, own: &State) -> bool {
        self.state.classes != own.classes
            && own.classes != Classes::default()
            && own.deposed.is_none()
    }

    /// Stores the current end offsets of mirrors, each of which comes with the ID of its source.
    pub async fn store_origins(
        &self,
        mirrors: Vec<(TopicName, String)>,
        completeness: Completeness,
    ) -> Result<(), StoreError> {
        let mut store = PipeStore::new(&self.client);
        for mirrors in mirrors.chunks(ORIGINS_PER_BATCH) {
            let names: Vec<TopicName> = mirrors.iter().map(|(name, _)| name.clone()).collect();
            self.client.refresh_topics(names, false).await?;
            let mut topics = Vec::new();
            for (name, _) in mirrors {
                topics.push(self.client.topic(name, false).await?);
            }
            let partitions = |topic: &TopicMetadata| -> Vec<TopicPartition> {
                topic
                    .partitions
                    .iter()
                    .map(|it| TopicPartition::new(topic.name.clone(), it.index))
                    .collect()
            };
            let all: Vec<_> = topics.iter().flat_map(&partitions).collect();
            let producers = Admin::new(self.client.clone()).active_producers(&all, None).await?;
            let first_open = |partition: TopicPartition| {
                let producers = producers.get(&partition)?.as_ref().ok()?.iter();
                let first = producers.filter_map(|it| it.transaction_start).min()?;
                Some((partition.partition.get(), first.get()))
            };
            if let Some((partition, Err(error))) = producers.iter().find(|(_, it)| it.is_err()) {
                let what = format!("describing the producers of {partition}");
                return Err(ClientError::Api { what, error: error.clone() }.into());
            }
            let ends = list_offsets(&self.client, all, OffsetSpec::Latest).await?;

            let origins = topics.iter().zip(mirrors).map(|(topic, (name, source_id))| {
                let ends =
                    partitions(topic).into_iter().map(|it| ends.get(&it).map_or(0, |it| it.get()));
                let earlier = self.state.origins.get(name.as_str());
                let origin = TopicOrigin::new(
                    topic.id.to_string(),
                    source_id.clone(),
                    ends.collect(),
                    earlier,
                );
                let is_consistent = completeness != Completeness::Unknown;
                let aborted_from = partitions(topic).into_iter().filter_map(first_open).collect();
                (name.to_string(), TopicOrigin { is_consistent, aborted_from, ..origin })
            });
            store.change_as(&Change::Origins(origins.collect()), KINDS, None).await?;
        }
        Ok(())
    }

    /// Creates the pipes in this cluster, with the positions in the topic `positions_mirror`.
    /// `source` is the ID of the other cluster.
    pub async fn import(
        &self,
        source: &str,
        positions_mirror: &str,
        completeness: Completeness,
    ) -> Result<Imported, StoreError> {
        let mirrored = stable_positions(&self.client, positions_mirror).await?;
        let own = stable_positions(&self.client, source_offsets::TOPIC).await?;
        let mut store = PipeStore::new(&self.client);
        store.catch_up(Duration::ZERO).await?;

        let conflicts = self.conflicts().await?;
        let classes = conflicts.classes.or(self.import_classes(&mut store).await?);
        let mut imported = Imported { has_other_classes: classes.is_some(), ..Imported::default() };
        imported.warnings.extend(classes.map(|reason| format!("warning: {reason}")));
        let mut records: Vec<Record> = Vec::new();
        let mut changes = Vec::new();
        for (name, definition) in &self.state.pipes {
            if let Some(reason) = conflicts.pipes.get(name) {
                let warning = format!("warning: pipe {name} was not taken over, because {reason}");
                imported.warnings.push(warning);
                continue;
            }

            let prefix = format!("{name}/");
            let of_pipe = |(key, _): &(&String, &Value)| key.starts_with(&prefix);
            let positions: Vec<_> = mirrored.iter().filter(of_pipe).collect();
            let stale = own.iter().filter(of_pipe).filter(|(key, _)| !mirrored.contains_key(*key));
            records.extend(stale.map(|(key, _)| (key.clone().into_bytes(), None)));
            records.extend(positions.iter().map(|it| self.position_record(*it, completeness)));

            let ownership = self.state.owners.get(name).cloned().map(Box::new);
            changes.push(Change::Import {
                name: name.clone(),
                definition: definition.clone(),
                ownership,
            });
            let generation = self.state.progress_of(name).generation;
            changes.push(Change::ImportGeneration(name.clone(), generation));
            if let Some(key) = self.state.letter_keys.get(name).cloned() {
                changes.push(Change::LetterKey { pipe: name.clone(), key });
            }
            for (topic, gap) in self.state.gaps.get(name).cloned().unwrap_or_default() {
                changes.push(Change::Gap { pipe: name.clone(), topic, gap });
            }
            let resyncs = self.resyncs(name, &positions, completeness);
            imported.pipes.push(ImportedPipe {
                name: name.clone(),
                was_running: !definition.is_paused,
                reads_tables: !resyncs.is_empty(),
            });
            changes.extend(resyncs);
        }

        // The definitions come after the positions, so that no pipe can be resumed without them.
        append_positions(&self.client, records).await?;
        store.change_all(&changes, KINDS).await?;

        let cluster = self.client.refresh_topics([], false).await?.cluster_id.clone();
        let term = store.state().next_term(&cluster.unwrap_or_default(), (source, &self.state));
        store.change_as(&Change::Term(term), KINDS, None).await?;
        Ok(imported)
    }

    /// Takes the other cluster's event classes, unless this one has its own. Returns why they are invalid.
    async fn import_classes(&self, store: &mut PipeStore) -> Result<Option<String>, StoreError> {
        if self.keeps_classes(store.state()) {
            return Ok(None);
        }

        // These say which configs of a class's topic a user has changed.
        for (topic, configs) in &self.state.class_topics {
            store
                .change_as(&Change::ClassTopic(topic.clone(), configs.clone()), KINDS, None)
                .await?;
        }
        match store.change_as(&Change::Classes(self.state.classes.settings()), KINDS, None).await {
            Err(StoreError::Rejected(error)) => {
                Ok(Some(format!("the source's event classes were not taken over: {error}")))
            }
            stored => stored.map(|_| None),
        }
    }

    fn position_record(
        &self,
        (key, value): (&String, &Value),
        completeness: Completeness,
    ) -> Record {
        let is_counter = key.split_once("/*/").is_some_and(|(_, name)| name == COUNTER_KEY);
        let text = if is_counter && completeness != Completeness::Complete {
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
            let is_needed = completeness != Completeness::Complete || requested > answered;
            let id = requested.max(answered).unwrap_or(0).saturating_add(1);
            is_needed.then(|| Change::Resync { pipe: pipe.to_owned(), topic, id })
        };
        positions.iter().filter_map(resync).collect()
    }
}

/// Pauses all pipes of this cluster, which is about to mirror their topics over `link`.
pub async fn depose(client: &Client, link: &str) -> Result<bool, StoreError> {
    let reason = format!("link {link} has been failed back, so its source runs them");
    PipeStore::new(client).change_as(&Change::Depose(reason), KINDS, None).await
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

    let largest = records.iter().map(record_size).max().unwrap_or(1);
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
