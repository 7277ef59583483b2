//! Brokers, metadata and coordinators: what admin, producer and consumer share.

mod coordinators;

use crate::config::ClientConfig;
use crate::connection::Connection;
use crate::error::ClientError;
use crate::metadata::{ClusterMetadata, PartitionMetadata, TopicMetadata};
pub(crate) use coordinators::Coordinated;
use keld_env::{Address, Env, Monotonic};
use keld_transport::{protected_later, timer};
use keld_types::{BrokerId, ErrorCode, PartitionIndex, TopicName};
use keld_wire::messages::metadata_request::MetadataRequestTopic;
use keld_wire::messages::{ApiVersionsResponse, MetadataRequest};
use keld_wire::{Rpc, Str};
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::pin;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;

/// How long nobody may answer before that is told; trying goes on.
const SILENCE_TOLD_AFTER: Duration = Duration::from_secs(2);

/// Connections to a cluster and what is known of it. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Client {
    inner: Arc<Inner>,
    lane: u32,
}

#[derive(Debug)]
struct Inner {
    env: Env,
    /// The same, with connections as the settings want them.
    to_brokers: Env,
    config: ClientConfig,
    /// One slot an address and lane.
    slots: Mutex<BTreeMap<(Address, u32), Slot>>,
    lanes: AtomicU32,
    state: Mutex<State>,
}

/// A connection, or those who wait for the one attempt at it. The attempt runs in a task of its
/// own: a caller that nobody polls for a while must not hold up the others. They are told in the
/// order they came in, since a producer's requests have to go out in that order; a
/// `tokio::sync::watch` would wake them in a random one.
#[derive(Debug)]
enum Slot {
    Connecting(Vec<oneshot::Sender<Result<Connection, ClientError>>>),
    Open(Connection),
}

#[derive(Debug)]
struct State {
    metadata: Arc<ClusterMetadata>,
    refreshed: Monotonic,
    is_stale: bool,
    coordinators: BTreeMap<Coordinated, BrokerId>,
    transactions: TransactionLevel,
    /// Which known broker is asked next when any will do.
    turn: usize,
    silence: Option<Silence>,
}

/// What brokers told of the cluster's `transaction.version`.
#[derive(Clone, Copy, Debug)]
struct TransactionLevel {
    /// Grows with each change of the cluster's features.
    epoch: i64,
    level: i16,
}

/// No broker could be reached since.
#[derive(Debug)]
struct Silence {
    since: Monotonic,
    /// The last failure.
    reason: Option<String>,
    is_told: bool,
}

/// Which topics a Metadata request asks for.
#[derive(Clone, Debug)]
pub(crate) enum Topics {
    None,
    All,
    These(BTreeSet<TopicName>),
}

impl Client {
    /// Connects to the first bootstrap broker that answers and learns the brokers.
    pub async fn connect(env: Env, config: ClientConfig) -> Result<Self, ClientError> {
        let client = Self::lazy(env, config);
        client.retrying("connecting", || client.refresh(Topics::None, false)).await?;
        Ok(client)
    }

    /// Does not connect before the first call.
    pub fn lazy(env: Env, config: ClientConfig) -> Self {
        let refreshed = env.clock.monotonic();
        let to_brokers = protected_later(&env, &config.protection);
        Self {
            inner: Arc::new(Inner {
                env,
                to_brokers,
                config,
                slots: Mutex::new(BTreeMap::new()),
                lanes: AtomicU32::new(1),
                state: Mutex::new(State {
                    metadata: Arc::new(ClusterMetadata::default()),
                    refreshed,
                    is_stale: false,
                    coordinators: BTreeMap::new(),
                    transactions: TransactionLevel { epoch: -1, level: 0 },
                    turn: 0,
                    silence: None,
                }),
            }),
            lane: 0,
        }
    }

    /// The same cluster over connections of its own. A broker answers the requests of a connection
    /// in order, so whoever waits long (a fetch, a rebalance) must not share one.
    #[must_use]
    pub fn separate(&self) -> Self {
        let lane = self.inner.lanes.fetch_add(1, Ordering::Relaxed);
        Self { inner: Arc::clone(&self.inner), lane }
    }

    /// The settings.
    pub fn config(&self) -> &ClientConfig {
        &self.inner.config
    }

    /// The environment.
    pub fn env(&self) -> &Env {
        &self.inner.env
    }

    /// What is known of the cluster, without asking.
    pub fn metadata(&self) -> Arc<ClusterMetadata> {
        Arc::clone(&self.state().metadata)
    }

    /// Asks for the cluster's brokers and all topics.
    pub async fn refresh_all(&self) -> Result<Arc<ClusterMetadata>, ClientError> {
        self.retrying("Metadata of all topics", || self.refresh(Topics::All, false)).await?;
        Ok(self.metadata())
    }

    /// Asks for some topics; those that do not exist end up in `refused`. With `create`, brokers
    /// that allow it create what is missing.
    pub async fn refresh_topics(
        &self,
        topics: impl IntoIterator<Item = TopicName>,
        create: bool,
    ) -> Result<Arc<ClusterMetadata>, ClientError> {
        let topics = Topics::These(topics.into_iter().collect());
        self.retrying("Metadata", || self.refresh(topics.clone(), create)).await?;
        Ok(self.metadata())
    }

    /// A topic with partitions, asking until it is there or `api_timeout` has passed.
    pub async fn topic(
        &self,
        name: &TopicName,
        create: bool,
    ) -> Result<TopicMetadata, ClientError> {
        let metadata = self.metadata_with(name, create).await?;
        metadata.topics.get(name).cloned().ok_or_else(|| ClientError::Topic {
            topic: name.clone(),
            reason: "is missing from the broker's answer".to_owned(),
        })
    }

    /// Metadata that has a topic, asking until it is there or `api_timeout` has passed.
    pub(crate) async fn metadata_with(
        &self,
        name: &TopicName,
        create: bool,
    ) -> Result<Arc<ClusterMetadata>, ClientError> {
        let metadata = self.metadata();
        if metadata.topics.contains_key(name) {
            return Ok(metadata);
        }
        self.retrying("Metadata", || async {
            self.refresh(Topics::These([name.clone()].into()), create).await?;
            let metadata = self.metadata();
            if metadata.topics.contains_key(name) {
                return Ok(metadata);
            }
            match metadata.refused.get(name) {
                // Only a topic that is being created will come: asking for a missing one is final.
                Some(error)
                    if !create
                        && (!error.code.is_retriable()
                            || error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) =>
                {
                    Err(ClientError::Topic {
                        topic: name.clone(),
                        reason: format!("is refused: {error}"),
                    })
                }
                Some(error) => Err(ClientError::Api {
                    what: format!("metadata of topic {name}"),
                    error: error.clone(),
                }),
                None => Err(ClientError::Topic {
                    topic: name.clone(),
                    reason: "is missing from the broker's answer".to_owned(),
                }),
            }
        })
        .await
    }

    /// A partition as last known.
    pub fn partition(
        &self,
        topic: &TopicName,
        partition: PartitionIndex,
    ) -> Option<PartitionMetadata> {
        self.state().metadata.partition(topic, partition).cloned()
    }

    /// Sends to any broker.
    pub(crate) async fn call_any<R: Rpc + Clone>(
        &self,
        request: R,
    ) -> Result<R::Response, ClientError> {
        self.call_any_up_to(request, R::LATEST_STABLE_VERSION).await
    }

    /// Sends to any broker at a version no higher than `version_max`.
    pub(crate) async fn call_any_up_to<R: Rpc + Clone>(
        &self,
        request: R,
        version_max: i16,
    ) -> Result<R::Response, ClientError> {
        self.retrying(R::NAME, || async {
            let (address, connection) = self.any().await?;
            let timeout = self.config().request_timeout;
            let answer = connection.call_up_to(request.clone(), version_max, timeout).await;
            self.drop_if_lost(&address, &connection, answer)
        })
        .await
    }

    /// Sends to one broker, once, at a version no higher than `version_max`.
    pub async fn call_broker<R: Rpc>(
        &self,
        broker: BrokerId,
        request: R,
        version_max: i16,
        timeout: Duration,
    ) -> Result<R::Response, ClientError> {
        let (address, connection) = self.broker(broker).await?;
        let answer = connection.call_up_to(request, version_max, timeout).await;
        self.drop_if_lost(&address, &connection, answer)
    }

    /// Sends to one broker, where no answer is due.
    pub(crate) async fn send_unanswered<R: Rpc>(
        &self,
        broker: BrokerId,
        request: R,
        version_max: i16,
    ) -> Result<(), ClientError> {
        let (address, connection) = self.broker(broker).await?;
        let sent = connection.send_unanswered(request, version_max).await;
        self.drop_if_lost(&address, &connection, sent)
    }

    /// The versions one broker (any if `None`) has, and its features.
    pub async fn api_versions(
        &self,
        broker: Option<BrokerId>,
    ) -> Result<ApiVersionsResponse, ClientError> {
        let address = match broker {
            Some(id) => self.address(id).await?,
            None => self.any().await?.0,
        };
        let (_, versions) =
            Connection::open(&self.inner.to_brokers, self.config(), &address).await?;
        Ok(versions)
    }

    /// The cluster's `transaction.version`, as the newest of the connections was told it.
    pub(crate) fn transaction_version(&self) -> i16 {
        self.state().transactions.level
    }

    fn note_features(&self, versions: &ApiVersionsResponse) {
        let epoch = versions.finalized_features_epoch;
        let mut features = versions.finalized_features.iter();
        let found = features.find(|feature| feature.name == "transaction.version");
        let level = found.map_or(0, |feature| feature.max_version_level);
        let mut state = self.state();
        if epoch > state.transactions.epoch {
            state.transactions = TransactionLevel { epoch, level };
        }
    }

    /// Asks once for metadata.
    pub(crate) async fn refresh(&self, topics: Topics, create: bool) -> Result<(), ClientError> {
        let is_all = matches!(topics, Topics::All);
        let request = MetadataRequest {
            topics: match topics {
                Topics::None => Some(Vec::new()),
                Topics::All => None,
                Topics::These(names) => Some(
                    names
                        .iter()
                        .map(|name| MetadataRequestTopic {
                            name: Some(Str::from(name.as_str())),
                            ..MetadataRequestTopic::default()
                        })
                        .collect(),
                ),
            },
            allow_auto_topic_creation: create,
            ..MetadataRequest::default()
        };
        let (address, connection) = self.any().await?;
        let answer = connection.call(request, self.config().request_timeout).await;
        let response = self.drop_if_lost(&address, &connection, answer)?;
        let now = self.env().clock.monotonic();
        let mut state = self.state();
        Arc::make_mut(&mut state.metadata).merge(&response, is_all);
        state.refreshed = now;
        state.is_stale = false;
        Ok(())
    }

    /// Whether the metadata is older than `metadata_max_age`, or was made so.
    pub(crate) fn is_stale(&self) -> bool {
        let now = self.env().clock.monotonic();
        let state = self.state();
        let age = now.saturating_sub(state.refreshed);
        // A pause, so that a leader that is missing is not asked for in a tight loop.
        state.is_stale && age >= self.config().retry_backoff || age > self.config().metadata_max_age
    }

    /// Makes the metadata count as old.
    pub(crate) fn make_stale(&self) {
        self.state().is_stale = true;
    }

    /// Repeats a call until it works, fails for good, or `api_timeout` has passed.
    pub(crate) async fn retrying<T, F: Future<Output = Result<T, ClientError>>>(
        &self,
        what: &str,
        mut call: impl FnMut() -> F,
    ) -> Result<T, ClientError> {
        let clock = &*self.env().clock;
        let after = self.config().api_timeout;
        let deadline = clock.monotonic() + after;
        let mut attempt = 0;
        let mut last_error = None;
        loop {
            let error = match timer::until(clock, deadline, call()).await {
                Ok(Ok(value)) => return Ok(value),
                Ok(Err(error)) if error.is_retriable() => error,
                Ok(Err(error)) => return Err(error),
                // What went wrong before says more than that time ran out.
                Err(timer::Elapsed) => {
                    let timeout = ClientError::Timeout { what: what.to_owned(), after };
                    return Err(last_error.unwrap_or(timeout));
                }
            };
            attempt += 1;
            let pause = self.config().backoff(attempt);
            if clock.monotonic() + pause >= deadline {
                return Err(error);
            }
            tracing::debug!(what, %error, attempt, "trying again");
            last_error = Some(error);
            timer::sleep(clock, pause).await;
        }
    }

    /// A connection to any broker. Logs once, at level info, that none answers.
    async fn any(&self) -> Result<(Address, Connection), ClientError> {
        let clock = &*self.env().clock;
        let now = clock.monotonic();
        let since = {
            let mut state = self.state();
            let new = || Silence { since: now, reason: None, is_told: false };
            state.silence.get_or_insert_with(new).since
        };
        let mut finding = pin!(self.find_any());
        let found = tokio::select! {
            biased;
            found = &mut finding => found,
            () = clock.sleep_until(since + SILENCE_TOLD_AFTER) => {
                self.tell_silence();
                finding.await
            }
        };
        let mut state = self.state();
        match &found {
            Ok(_) => state.silence = None,
            Err(error) => {
                if let Some(silence) = &mut state.silence {
                    silence.reason = Some(error.to_string());
                }
            }
        }
        drop(state);
        found
    }

    fn tell_silence(&self) {
        let mut state = self.state();
        let Some(silence) = state.silence.as_mut().filter(|silence| !silence.is_told) else {
            return;
        };
        silence.is_told = true;
        let reason = silence.reason.take();
        drop(state);
        let reason = reason.unwrap_or_else(|| {
            let asked: Vec<String> =
                self.config().bootstrap.iter().map(ToString::to_string).collect();
            format!("no answer from {}", asked.join(", "))
        });
        tracing::info!("{reason}; still trying");
    }

    /// Those that are known in turn, then the bootstrap addresses.
    async fn find_any(&self) -> Result<(Address, Connection), ClientError> {
        let (known, turn) = {
            let mut state = self.state();
            state.turn = state.turn.wrapping_add(1);
            let known: Vec<Address> =
                state.metadata.brokers.values().map(|broker| broker.address.clone()).collect();
            (known, state.turn)
        };
        let start = turn % known.len().max(1);
        let in_turn = known[start..].iter().chain(&known[..start]);
        let (mut reasons, mut rejected) = (Vec::new(), None);
        let bootstrap = self.config().bootstrap.iter().filter(|address| !known.contains(address));
        for address in in_turn.chain(bootstrap) {
            match self.open(address).await {
                Ok(connection) => return Ok((address.clone(), connection)),
                Err(error) => {
                    reasons.push(error.to_string());
                    rejected = rejected.or(Some(error).filter(ClientError::is_rejection));
                }
            }
        }
        // Nobody lets this client in: trying again would end the same way.
        Err(rejected.unwrap_or_else(|| ClientError::Bootstrap { reasons: reasons.join("; ") }))
    }

    async fn broker(&self, id: BrokerId) -> Result<(Address, Connection), ClientError> {
        let address = self.address(id).await?;
        let connection = self.open(&address).await?;
        Ok((address, connection))
    }

    async fn address(&self, id: BrokerId) -> Result<Address, ClientError> {
        let known = |client: &Self| client.metadata().brokers.get(&id).map(|b| b.address.clone());
        if let Some(address) = known(self) {
            return Ok(address);
        }
        self.refresh(Topics::None, false).await?;
        known(self).ok_or_else(|| ClientError::Disconnected {
            broker: format!("broker {id}"),
            reason: "it is not in the cluster's metadata".to_owned(),
        })
    }

    async fn open(&self, address: &Address) -> Result<Connection, ClientError> {
        let (waiter, over) = oneshot::channel();
        {
            let mut slots = self.slots();
            let key = (address.clone(), self.lane);
            match slots.get_mut(&key) {
                Some(Slot::Open(connection)) if connection.is_alive() => {
                    return Ok(connection.clone());
                }
                Some(Slot::Connecting(waiters)) => {
                    // Those who gave up must not pile up.
                    waiters.retain(|waiter| !waiter.is_closed());
                    waiters.push(waiter);
                }
                Some(Slot::Open(_)) | None => {
                    slots.insert(key, Slot::Connecting(vec![waiter]));
                    let task = self.clone().connect_slot(address.clone());
                    self.env().spawn.spawn("client connect", Box::pin(task));
                }
            }
        }
        over.await.unwrap_or(Err(ClientError::Closed))
    }

    /// Opens the connection of a slot, and empties the slot if that fails.
    async fn connect_slot(self, address: Address) {
        let opened = Connection::open(&self.inner.to_brokers, self.config(), &address).await;
        let opened = opened.map(|(connection, versions)| {
            self.note_features(&versions);
            connection
        });
        let key = (address, self.lane);
        let mut slots = self.slots();
        let slot = match &opened {
            Ok(connection) => slots.insert(key, Slot::Open(connection.clone())),
            Err(_) => slots.remove(&key),
        };
        if let Some(Slot::Connecting(waiters)) = slot {
            for waiter in waiters {
                // Whoever asked may have given up.
                waiter.send(opened.clone()).ok();
            }
        }
    }

    /// After a lost connection or an answer that never came, the next call opens a new one: behind
    /// an unanswered request nothing else would be answered.
    fn drop_if_lost<T>(
        &self,
        address: &Address,
        connection: &Connection,
        answer: Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        if let Err(ClientError::Disconnected { .. } | ClientError::Timeout { .. }) = &answer {
            let mut slots = self.slots();
            let key = (address.clone(), self.lane);
            let is_this =
                matches!(slots.get(&key), Some(Slot::Open(open)) if open.is_same(connection));
            if is_this {
                slots.remove(&key);
            }
        }
        answer
    }

    fn slots(&self) -> MutexGuard<'_, BTreeMap<(Address, u32), Slot>> {
        self.inner.slots.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.inner.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
