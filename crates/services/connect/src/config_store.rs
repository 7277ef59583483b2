//! Reads pipe configurations from `__keld_pipes`, and changes them with conditional appends.

use std::collections::BTreeMap;
use std::time::Duration;

use keld_client::{Admin, Append, Client, ClientError, NewTopic, SharedLog, StateRead};
use keld_pipes::{Change, ChangeError, ConnectorTypes, Pipe, Record, Requester, State, TOPIC};
use keld_transport::timer;
use keld_types::{Offset, PartitionIndex, TopicName, TopicPartition};

/// The backoff after a conflicting write, or while a new topic's metadata propagates.
pub(crate) const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// The maximum number of attempts to store a pipe configuration change that conflicts with other
/// writers.
pub(crate) const ATTEMPTS_MAX: u32 = 100;

/// The size of one appended batch, which is below the default of `max.message.bytes`.
pub(crate) const BATCH_BYTES: usize = 256 << 10;

/// The reason why [`PipeStore::change_as`] did not store a change.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The change is invalid, or the requester may not make it.
    #[error(transparent)]
    Rejected(#[from] ChangeError),
    /// The change was not stored, because every attempt conflicted with another writer of
    /// `__keld_pipes`.
    #[error("the change conflicted with too many concurrent changes: try again")]
    Conflict,
    /// The cluster could not be read or written.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// A client for the pipe configurations and statuses in `__keld_pipes`.
#[derive(Debug)]
pub struct PipeStore {
    client: Client,
    log: SharedLog,
    state: State,
    /// The offset of the next record of the topic `__keld_pipes` to apply to `state`.
    pub(crate) next: Offset,
    /// The offset of the record with which each pipe got its current owner.
    pub(crate) owned_since: BTreeMap<String, Offset>,
    has_statuses: bool,
}

impl PipeStore {
    /// A store for the cluster of `client`. Nothing is read until [`Self::catch_up`].
    pub fn new(client: &Client) -> Self {
        Self::of_topic(client, TOPIC)
    }

    /// Like [`Self::new`], for a running pipe. Statuses are most of the topic, and every pipe would
    /// otherwise parse those of all others.
    pub(crate) fn without_statuses(client: &Client) -> Self {
        Self { has_statuses: false, ..Self::new(client) }
    }

    /// Like [`Self::new`], for a mirror of `__keld_pipes`.
    pub(crate) fn of_topic(client: &Client, topic: &str) -> Self {
        let partition = TopicPartition::new(TopicName::new(topic), PartitionIndex::new(0));
        let log = SharedLog::new(client, partition);
        Self {
            client: client.clone(),
            log,
            state: State::default(),
            next: Offset::ZERO,
            owned_since: BTreeMap::new(),
            has_statuses: true,
        }
    }

    /// Returns the pipe configurations and statuses as of the last read of `__keld_pipes`.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Reads the topic `__keld_pipes` to its end, waiting up to `wait` if there is nothing new.
    /// Returns false immediately if the topic does not exist.
    pub async fn catch_up(&mut self, mut wait: Duration) -> Result<bool, ClientError> {
        loop {
            let read = match self.log.read_state(self.next, wait).await? {
                // No pipe has been created yet.
                StateRead::Missing => {
                    (self.state, self.next) = (State::default(), Offset::ZERO);
                    self.owned_since.clear();
                    return Ok(false);
                }
                StateRead::StartOver(start) => {
                    (self.state, self.next) = (State::default(), start);
                    self.owned_since.clear();
                    continue;
                }
                StateRead::Records(read) => read,
            };
            for record in &read.records {
                let is_status =
                    record.key.as_deref().is_some_and(|key| key.starts_with(b"status/"));
                if is_status && !self.has_statuses {
                    continue;
                }
                let headers = record.headers.iter().map(|it| (&it.key[..], it.value.as_deref()));
                let writer = Requester::from_headers(headers);
                let (key, value) = (record.key.as_deref(), record.value.as_deref());
                let pipe = key.and_then(|key| str::from_utf8(key).ok()?.strip_prefix("pipe/"));
                let former = pipe.and_then(|name| self.state.owner_of(name)).map(str::to_owned);
                let taken = self.state.apply_written_by(key, value, writer.as_ref());
                if let Some(name) = pipe {
                    match self.state.owner_of(name) {
                        None => self.owned_since.remove(name),
                        owner if owner == former.as_deref() => None,
                        Some(_) => self.owned_since.insert(name.to_owned(), record.offset),
                    };
                }
                if let Err(error) = taken {
                    tracing::warn!(offset = %record.offset, %error, "skipped an unreadable record of {TOPIC}");
                }
            }
            self.next = read.next;
            if self.next >= read.high_watermark {
                return Ok(true);
            }
            wait = Duration::ZERO;
        }
    }

    /// Stores a change of the pipe configurations or event classes in the cluster. Returns false if
    /// there was nothing to change. The user of this store's client owns a declared pipe.
    pub async fn change(
        &mut self,
        change: &Change,
        kinds: ConnectorTypes,
    ) -> Result<bool, StoreError> {
        self.change_as(change, kinds, None).await
    }

    /// Stores a pipe's gap, progress or kept value. Does nothing for a change that needs a stored pipe,
    /// or if the pipe's user may not use the topic, as with `keld pipe run`.
    pub(crate) async fn note(&mut self, change: &Change) -> Result<(), StoreError> {
        // Such a change parses no pipe's settings.
        let kinds = ConnectorTypes { sources: &[], sinks: &[] };
        match Box::pin(self.change_as(change, kinds, None)).await {
            Err(StoreError::Client(error)) if error.is_topic_denied() => Ok(()),
            Ok(_) | Err(StoreError::Rejected(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Makes `pipe` keep `value` for the setting `name`, which restarts it.
    pub(crate) async fn keep(
        client: &Client,
        pipe: &Pipe,
        name: &str,
        value: &str,
    ) -> Result<(), StoreError> {
        let change = Change::Keep {
            pipe: pipe.name.clone(),
            settings: pipe.settings.clone(),
            name: name.to_owned(),
            value: value.to_owned(),
        };
        Self::without_statuses(client).note(&change).await
    }

    /// Like [`Self::change`], for a service that acts with the node's identity on behalf of
    /// `requester`, who then owns a declared pipe. Pausing and resuming keep the owner.
    ///
    /// [`ChangeError::NotOwner`] and [`ChangeError::OtherOwner`] are authorization failures.
    pub async fn change_as(
        &mut self,
        change: &Change,
        kinds: ConnectorTypes,
        requester: Option<&Requester>,
    ) -> Result<bool, StoreError> {
        self.append_decided(|state| state.decide_for(change, kinds, requester)).await
    }

    /// Stores `changes` in order, with one append for as many as fit in a batch. Stops at the first
    /// that is rejected, after storing those before it.
    pub(crate) async fn change_all(
        &mut self,
        mut changes: &[Change],
        kinds: ConnectorTypes,
    ) -> Result<(), StoreError> {
        while !changes.is_empty() {
            let mut decided = 0;
            let appended = self
                .append_decided(|state| {
                    let (count, records) = next_batch(state, changes, kinds)?;
                    decided = count;
                    Ok(records)
                })
                .await;
            match appended {
                Ok(_) => changes = changes.get(decided..).unwrap_or_default(),
                // Only an administrator may append several definitions at once.
                Err(StoreError::Client(error)) if error.is_topic_denied() => break,
                Err(error) => return Err(error),
            }
        }

        for change in changes {
            self.change(change, kinds).await?;
        }
        Ok(())
    }

    /// Appends the records that `decide` returns for the newest state. Returns false if it has none.
    async fn append_decided(
        &mut self,
        mut decide: impl FnMut(&State) -> Result<Vec<Record>, ChangeError>,
    ) -> Result<bool, StoreError> {
        for _ in 0..ATTEMPTS_MAX {
            self.catch_up(Duration::ZERO).await?;

            let records = decide(&self.state)?;
            if records.is_empty() {
                return Ok(false);
            }
            match self.log.append(self.next, &records).await {
                Ok(Append::Written) => {
                    self.catch_up(Duration::ZERO).await?;
                    return Ok(true);
                }
                Ok(Append::Moved) => {}
                Err(ClientError::Topic { .. }) => make_topic(&self.client, TOPIC).await?,
                Err(error) if error.is_retriable() => {
                    tracing::debug!(%error, "the outcome of a write to {TOPIC} is unknown");
                }
                Err(error) => return Err(error.into()),
            }
            timer::sleep(&*self.client.env().clock, RETRY_BACKOFF).await;
        }
        Err(StoreError::Conflict)
    }
}

/// The size of a record's key and value in bytes.
pub(crate) fn record_size((key, value): &Record) -> usize {
    key.len() + value.as_ref().map_or(0, Vec::len)
}

/// Returns how many of the leading `changes` are valid and fit in one batch, and their records. Fails
/// only if the first is rejected.
fn next_batch(
    state: &State,
    changes: &[Change],
    kinds: ConnectorTypes,
) -> Result<(usize, Vec<Record>), ChangeError> {
    let mut state = state.clone();
    let (mut batch, mut bytes) = (Vec::new(), 0);
    for (index, change) in changes.iter().enumerate() {
        let records = match state.decide(change, kinds) {
            Ok(records) => records,
            Err(error) if index == 0 => return Err(error),
            Err(_) => return Ok((index, batch)),
        };
        bytes += records.iter().map(record_size).sum::<usize>();
        if bytes > BATCH_BYTES && index > 0 {
            return Ok((index, batch));
        }

        for (key, value) in &records {
            // Every reader of the topic skips an unreadable record too.
            state.apply(Some(key.as_slice()), value.as_deref()).ok();
        }
        batch.extend(records);
    }
    Ok((changes.len(), batch))
}

/// Creates a compacted single-partition topic unless it exists.
pub(crate) async fn make_topic(client: &Client, name: &'static str) -> Result<(), ClientError> {
    let topic = TopicName::new(name);
    Admin::new(client.clone()).create_state_topic(NewTopic::new(topic.clone())).await?;
    // Wait until the topic appears in the metadata.
    client.topic(&topic, true).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connector_types::KINDS;

    #[test]
    fn a_batch_sees_its_earlier_changes_and_ends_before_a_rejected_or_large_one() {
        let key = |pipe: &str, bytes: usize| Change::LetterKey {
            pipe: pipe.to_owned(),
            key: "k".repeat(bytes),
        };
        let counts = |changes: &[Change]| {
            let batch = next_batch(&State::default(), changes, KINDS).ok();
            batch.map(|(count, records)| (count, records.len()))
        };
        let rejected = || Change::Resume("missing".to_owned());

        assert_eq!(counts(&[key("a", 1), key("a", 2), key("b", 1)]), Some((3, 2)));
        assert_eq!(counts(&[key("a", 1), rejected(), key("b", 1)]), Some((1, 1)));
        assert_eq!(counts(&[rejected(), key("a", 1)]), None);
        assert_eq!(counts(&[key("a", BATCH_BYTES), key("b", 1)]), Some((1, 1)));
    }
}
