//! One index, and how lookups bring it up to date.
//!
//! A *round* reads up to the last stable offsets of its first fetch. A lookup needs a complete round
//! that began after a time of its choice, so concurrent lookups share one. Each fetch leaves the index
//! consistent, so any caller continues the round of a canceled one.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use keld_client::{
    LeaderEpoch, Offset, SharedLog, TopicId, TopicMetadata, TopicName, TopicPartition,
};
use keld_env::Monotonic;
use keld_transport::timer;
use parking_lot::{MappedRwLockReadGuard, Mutex, RwLock, RwLockReadGuard};
use tokio::sync::Notify;
use tokio::task::block_in_place;

use super::contents::{
    AddError, COMMIT_DURATION_MAX, CompleteRound, Contents, Found, OpenTransaction,
};
use super::key_columns::{Key, KeyColumns};
use super::store::Stores;
use super::tail::{self, Obstacle, Position, Tail};
use crate::StatementContext;
use crate::table::TableSpec;

/// How often one lookup builds the index again before it scans instead.
const REBUILDS_MAX: u32 = 2;

/// More records are added outside the runtime's workers, because the store can stall a writer.
const INLINE_RECORDS_MAX: usize = 64;

const COMMIT_POLL: Duration = Duration::from_millis(2);

pub(super) struct Index {
    table: Arc<TableSpec>,
    topic: TopicName,
    columns: KeyColumns,
    stores: Arc<Stores>,
    cursor: tokio::sync::Mutex<Cursor>,
    /// Changed only by the holder of `cursor`.
    contents: RwLock<Option<Contents>>,
    /// Wakes all lookups that share a round. One after another, they would all run on one thread.
    completed: Notify,
    pub(super) usage: Mutex<Usage>,
}

#[derive(Clone, Copy)]
pub(super) struct Usage {
    /// The time of the last lookup.
    pub(super) used: Monotonic,
    /// The time of the last fetch that has shown the index to be valid.
    pub(super) confirmed: Monotonic,
    /// Whether the index has been given up, because the columns are no key or the disk has failed.
    pub(super) is_abandoned: bool,
}

#[derive(Default)]
struct Cursor {
    /// The topic that `positions` belong to. `None` before the first fetch.
    topic_id: Option<TopicId>,
    stamp: Option<Bytes>,
    positions: Vec<Position>,
    leader_epochs: Vec<LeaderEpoch>,
    /// When the unfinished round began, and the offsets up to which it reads.
    round: Option<(Monotonic, Vec<i64>)>,
    /// The open transactions at the first fetch of the latest round.
    open: Vec<OpenTransaction>,
}

/// The sign that a result may have only a part of a transaction. A joined row can move to a record
/// key in another partition, and is missing or doubled until both have the commit.
struct Move {
    at: Monotonic,
    /// The rest of the transaction may be in one of these.
    open: Vec<OpenTransaction>,
}

impl Index {
    pub(super) fn new(
        table: &Arc<TableSpec>,
        columns: &KeyColumns,
        stores: &Arc<Stores>,
        now: Monotonic,
    ) -> Self {
        Self {
            table: Arc::clone(table),
            topic: TopicName::new(table.topic.as_str()),
            columns: columns.clone(),
            stores: Arc::clone(stores),
            cursor: tokio::sync::Mutex::default(),
            contents: RwLock::default(),
            completed: Notify::new(),
            usage: Mutex::new(Usage { used: now, confirmed: now, is_abandoned: false }),
        }
    }

    /// Catches up as the user of `context`, unless a round has begun after `since`, and searches for
    /// `key`. Returns `None` if only a scan can give the result.
    ///
    /// `is_authorized` says whether the user may share the fetch of another. It becomes true with a
    /// fetch of the user's own.
    pub(super) async fn find(
        &self,
        context: &StatementContext,
        key: Option<&Key>,
        mut since: Monotonic,
        is_authorized: &mut bool,
    ) -> Option<Found> {
        let clock = &*context.client().env().clock;
        let mut deadline = None;
        let mut awaited: Option<Move> = None;
        loop {
            let (found, moved) = self.find_in_round(context, key, since, is_authorized).await?;
            let Some(moved) = moved else { return Some(found) };

            match awaited.as_ref().filter(|it| it.at == moved.at) {
                Some(first) if first.open.iter().any(|it| moved.open.contains(it)) => {}
                Some(_) => return Some(found),
                None => awaited = Some(moved),
            }
            let now = clock.monotonic();
            if now >= *deadline.get_or_insert(now + COMMIT_DURATION_MAX) {
                return Some(found);
            }
            timer::sleep(clock, COMMIT_POLL).await;
            since = clock.monotonic();
        }
    }

    async fn find_in_round(
        &self,
        context: &StatementContext,
        key: Option<&Key>,
        since: Monotonic,
        is_authorized: &mut bool,
    ) -> Option<(Found, Option<Move>)> {
        let client = context.client();
        let clock = &*client.env().clock;
        let mut rebuilds = 0;
        let mut failing_since = None;
        loop {
            let completed = self.completed.notified();
            if *is_authorized && let Some(contents) = self.current(since) {
                return self.search(&contents, key?);
            }
            let mut cursor = tokio::select! {
                biased;
                () = completed, if *is_authorized => continue,
                cursor = self.cursor.lock() => cursor,
            };
            if self.usage.lock().is_abandoned {
                self.clear(&mut cursor);
                return None;
            }

            let mut fetched = Ok(());
            if !*is_authorized || self.current(since).is_none() {
                fetched = Box::pin(self.advance(&mut cursor, context)).await;
                *is_authorized |= fetched.is_ok();
            }

            let pause = match fetched {
                Ok(()) => {
                    if let Some(contents) = self.current(since) {
                        // The next round may fetch during the search, but cannot change the contents.
                        drop(cursor);
                        return self.search(&contents, key?);
                    }
                    failing_since = None;
                    continue;
                }
                Err(Obstacle::Outdated) if rebuilds < REBUILDS_MAX => {
                    self.clear(&mut cursor);
                    rebuilds += 1;
                    continue;
                }
                Err(Obstacle::Outdated | Obstacle::Unindexable) => {
                    self.clear(&mut cursor);
                    return None;
                }
                Err(Obstacle::Failed) => return None,
                Err(Obstacle::Throttled(pause)) => pause,
                Err(Obstacle::Transient) => match failing_since {
                    // New metadata is usually enough.
                    None => Duration::ZERO,
                    Some(_) => client.config().retry_backoff,
                },
            };

            // Other users must not wait for this one's quota or metadata.
            drop(cursor);
            let now = clock.monotonic();
            if now >= *failing_since.get_or_insert(now) + client.config().api_timeout {
                return None;
            }
            timer::sleep(clock, pause).await;
            Box::pin(client.refresh_topics([self.topic.clone()], false)).await.ok()?;
        }
    }

    /// The contents, if they are those of a round that began after `since`.
    fn current(&self, since: Monotonic) -> Option<MappedRwLockReadGuard<'_, Contents>> {
        let is_current = |it: &&Contents| it.round.as_ref().is_some_and(|it| it.began > since);
        RwLockReadGuard::try_map(self.contents.read(), |it| it.as_ref().filter(is_current)).ok()
    }

    fn search(&self, contents: &Contents, key: &Key) -> Option<(Found, Option<Move>)> {
        let found = contents.find(&self.table, key);
        let found = found.map_err(|error| self.abandon(&error.into())).ok()??;
        let moved_at = (found.records.len() != 1).then(|| contents.moved_at(key)).flatten();
        let moved = moved_at.zip(contents.round.as_ref());
        Some((found, moved.map(|(at, round)| Move { at, open: round.open.clone() })))
    }

    fn clear(&self, cursor: &mut Cursor) {
        *cursor = Cursor::default();
        *self.contents.write() = None;
    }

    fn abandon(&self, error: &AddError) {
        if !matches!(error, AddError::NotKey) {
            tracing::warn!(%error, topic = %self.topic, "a key index has failed, so lookups scan the topic: check --state-dir");
        }
        self.usage.lock().is_abandoned = true;
    }

    /// Fetches once, and adds the records.
    async fn advance(
        &self,
        cursor: &mut Cursor,
        context: &StatementContext,
    ) -> Result<(), Obstacle> {
        let client = context.client();
        let now = client.env().clock.monotonic();
        if !client.metadata().topics.contains_key(&self.topic) {
            client.topic(&self.topic, false).await?;
        }
        let metadata = client.metadata();
        let topic = metadata.topics.get(&self.topic).ok_or(Obstacle::Transient)?;

        let epochs = || topic.partitions.iter().map(|it| it.leader_epoch);
        if cursor.topic_id != Some(topic.id) || !epochs().eq(cursor.leader_epochs.iter().copied()) {
            Box::pin(self.follow_leaders(cursor, context, topic, now)).await?;
            cursor.leader_epochs = epochs().collect();
        }

        let (stamp, tails) = tail::fetch(client, topic, &cursor.positions).await?;
        if *cursor.stamp.get_or_insert_with(|| stamp.clone()) != stamp {
            return Err(Obstacle::Outdated);
        }
        self.usage.lock().confirmed = client.env().clock.monotonic();

        let stable_ends = || (now, tails.iter().map(|it| it.stable_end).collect());
        let (began, ends) = cursor.round.get_or_insert_with(stable_ends).clone();
        if began == now {
            let open = tails.iter().enumerate().filter(|(_, it)| it.has_open_transaction);
            cursor.open = open.map(|(partition, it)| (partition, it.stable_end)).collect();
        }
        let has_advanced = self.add(cursor, context, tails, &ends).await?;

        match cursor.positions.iter().zip(&ends).position(|(it, end)| it.next < *end) {
            Some(_) if has_advanced => Ok(()),
            Some(behind) => {
                let partition =
                    TopicPartition::new(self.topic.clone(), topic.partitions[behind].index);
                Box::pin(pass_gap(context, partition, &mut cursor.positions[behind])).await
            }
            None => {
                cursor.round = None;
                let round = CompleteRound { began, open: cursor.open.clone() };
                let is_wasteful =
                    self.contents.write().as_mut().is_some_and(|it| it.caught_up(round, &ends));
                self.completed.notify_waiters();
                if is_wasteful { Err(Obstacle::Outdated) } else { Ok(()) }
            }
        }
    }

    /// Starts a round at listed offsets. Unlike a fetch, a list waits until a new leader's high
    /// watermark has reached the old one's.
    async fn follow_leaders(
        &self,
        cursor: &mut Cursor,
        context: &StatementContext,
        topic: &TopicMetadata,
        began: Monotonic,
    ) -> Result<(), Obstacle> {
        let now = context.offsets_now(&self.table.topic).await;
        let now = now.map_err(|error| match error.kind {
            crate::ErrorKind::UnknownTable => Obstacle::Unindexable,
            _ => Obstacle::Failed,
        })?;
        if now.id != topic.id || now.ranges.len() != topic.partitions.len() {
            return Err(Obstacle::Transient);
        }

        match cursor.topic_id {
            Some(id) if id != now.id || cursor.positions.len() != now.ranges.len() => {
                return Err(Obstacle::Outdated);
            }
            Some(_) => {}
            None => {
                cursor.topic_id = Some(now.id);
                cursor.positions =
                    now.ranges.iter().map(|it| Position::new(it.start, it.end)).collect();
            }
        }
        cursor.round = Some((began, now.ranges.iter().map(|it| it.end).collect()));
        Ok(())
    }

    /// Adds the records of `tails` below `ends`. Returns whether any position has moved.
    async fn add(
        &self,
        cursor: &mut Cursor,
        context: &StatementContext,
        tails: Vec<Tail>,
        ends: &[i64],
    ) -> Result<bool, Obstacle> {
        if self.contents.read().is_none() {
            let store =
                block_in_place(|| self.stores.create()).map_err(|it| self.refuse(&it.into()))?;
            *self.contents.write() = Some(Contents::new(store, tails.len()));
        }
        if let Some(contents) = &mut *self.contents.write() {
            contents.begin_fetch(context.client().env().clock.monotonic());
            tails.iter().enumerate().for_each(|(partition, it)| contents.trim(partition, it.start));
        }

        let mut has_advanced = false;
        for (partition, tail) in tails.into_iter().enumerate() {
            for (batch, is_committed) in tail.batches(ends[partition])? {
                let position = &mut cursor.positions[partition];
                let (records, after) = tail::records(&batch, is_committed, position)?;
                let loaded = super::load_schemas(context, &self.table, &records).await;
                loaded.map_err(|_| Obstacle::Failed)?;

                let count = records.len();
                let add = || match &mut *self.contents.write() {
                    Some(contents) if count > 0 => {
                        let table = (&self.table, self.columns.fields());
                        contents.add(table, context.schemas(), partition, records)
                    }
                    _ => Ok(()),
                };
                let added = if count > INLINE_RECORDS_MAX { block_in_place(add) } else { add() };
                added.map_err(|error| self.refuse(&error))?;
                has_advanced |= after.next > position.next;
                *position = after;
            }
        }
        Ok(has_advanced)
    }

    fn refuse(&self, error: &AddError) -> Obstacle {
        self.abandon(error);
        Obstacle::Unindexable
    }
}

/// Handles a fetch without records below the end. Either compaction has removed them all, or the
/// broker is still downloading them from tiered storage, which the client's reader waits for.
async fn pass_gap(
    context: &StatementContext,
    partition: TopicPartition,
    position: &mut Position,
) -> Result<(), Obstacle> {
    let log = SharedLog::sharing(context.client(), partition, 1);
    let read = log.stored_batches(Offset::new(position.next)).await?;
    if !read.batches.is_empty() || read.next.get() <= position.next {
        return Err(Obstacle::Transient);
    }
    position.skip_to(read.next.get())
}
