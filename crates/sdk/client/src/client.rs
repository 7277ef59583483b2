//! The cluster handle that all client types share: its metadata cache, requests and retries.

mod confirmed_ends;
mod connection_pool;
mod coordinators;
mod diagnosis;
mod every_broker;
mod freshness;
pub(crate) mod leader_hints;
mod partial_reads;
pub(crate) mod waits;

use crate::config::ClientConfig;
use crate::connection::Connection;
use crate::error::ClientError;
use crate::external_registry::ExternalRegistry;
use crate::metadata::{ClusterMetadata, PartitionMetadata, TopicMetadata};
use crate::outage_policy::OutagePolicy;
use confirmed_ends::ConfirmedEnd;
use connection_pool::{ConnectionGuard, Outage, Slot};
pub(crate) use coordinators::CoordinatorKey;
use freshness::Freshness;
pub(crate) use freshness::{CachePart, Topics};
use futures_util::future::BoxFuture;
use keld_env::{Address, Env, Monotonic, Spawn};
use keld_transport::{protected, protected_later, timer};
use keld_types::{BrokerId, ErrorCode, LeaderEpoch, PartitionIndex, TopicName, TopicPartition};
use keld_wire::messages::metadata_request::MetadataRequestTopic;
use keld_wire::messages::{ApiVersionsResponse, MetadataRequest};
use keld_wire::{ApiKey, Rpc, Str};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use waits::{Awaited, Wait};

/// The first Metadata version with reliable leader epochs. Older brokers can report a stale one
/// during a reassignment (KAFKA-9212), and the leader would fence every fetch with it.
const RELIABLE_EPOCHS_VERSION: i16 = 9;

/// A handle to a cluster: a connection pool and a metadata cache. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Client {
    inner: Arc<Inner>,
    lane: u32,
    /// Set by `separate`.
    _guard: Option<Arc<ConnectionGuard>>,
    /// A lock that keeps requests in order. It is held while a newly opened broker connection is
    /// handed to the requests that waited for it, so that a newer request cannot be sent first. See
    /// `in_order`.
    handover: Arc<Mutex<()>>,
    schema_registry: Option<Arc<dyn ExternalRegistry>>,
    /// The client whose connections carry this one's Heartbeat requests.
    heartbeat_client: Option<Arc<Client>>,
    /// Runs the heartbeat tasks of classic consumer groups, instead of the client's environment.
    heartbeat_spawner: Option<Arc<dyn Spawn>>,
    outage_policy: Option<OutagePolicy>,
}

#[derive(Debug)]
struct Inner {
    env: Env,
    /// The runtime environment that opens connections to brokers, with the configured TLS and SASL
    /// applied.
    to_brokers: Env,
    config: ClientConfig,
    /// The connection pool, including connections that are still being opened. The key is the
    /// broker's address and a number that identifies a set of connections. Each client that
    /// `Client::separate` creates has its own number.
    slots: Mutex<BTreeMap<(Address, u32), Slot>>,
    lanes: AtomicU32,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    metadata: Arc<ClusterMetadata>,
    freshness: Freshness,
    has_reliable_epochs: bool,
    /// As in `metadata`, a refresh of all topics removes the deleted ones.
    confirmed_ends: BTreeMap<TopicPartition, ConfirmedEnd>,
    coordinators: BTreeMap<CoordinatorKey, BrokerId>,
    transactions: TransactionLevel,
    /// A round-robin counter that picks the broker for requests that may go to any broker.
    turn: usize,
    outage: Option<Outage>,
    /// Empty without an outage policy.
    waits: BTreeMap<Awaited, Wait>,
    /// The latest end of a throttle that a Produce response has announced.
    throttled_until: Monotonic,
}

/// The cluster's finalized `transaction.version`, from ApiVersions responses.
#[derive(Clone, Copy, Debug)]
struct TransactionLevel {
    /// The epoch of the cluster's finalized feature levels, from ApiVersions. It increases whenever
    /// a feature level changes.
    epoch: i64,
    level: i16,
}

impl Client {
    /// Connects to the first reachable bootstrap broker and fetches the broker list. Retries until
    /// `api_timeout`.
    pub async fn connect(env: Env, config: ClientConfig) -> Result<Self, ClientError> {
        let client = Self::lazy(env, config);
        client.fetch_brokers().await?;
        Ok(client)
    }

    pub(crate) async fn fetch_brokers(&self) -> Result<(), ClientError> {
        self.retrying("connecting", || self.refresh(Topics::None, false)).await
    }

    /// Creates a client that connects on its first request.
    pub fn lazy(env: Env, config: ClientConfig) -> Self {
        let to_brokers = protected_later(&env, &config.protection);
        Self::new(env, to_brokers, config)
    }

    /// Creates a client that connects on its first request, like [`lazy`](Self::lazy), but fails
    /// immediately if the TLS or SASL settings are invalid.
    pub(crate) fn checked(env: Env, config: ClientConfig) -> Result<Self, ClientError> {
        let to_brokers = protected(&env, &config.protection)
            .map_err(|error| ClientError::Misuse(error.to_string()))?;
        Ok(Self::new(env, to_brokers, config))
    }

    fn new(env: Env, to_brokers: Env, config: ClientConfig) -> Self {
        let now = env.clock.monotonic();
        Self {
            inner: Arc::new(Inner {
                env,
                to_brokers,
                config,
                slots: Mutex::new(BTreeMap::new()),
                lanes: AtomicU32::new(1),
                state: Mutex::new(State {
                    has_reliable_epochs: true,
                    metadata: Arc::new(ClusterMetadata::default()),
                    freshness: Freshness::new(now),
                    confirmed_ends: BTreeMap::new(),
                    coordinators: BTreeMap::new(),
                    transactions: TransactionLevel { epoch: -1, level: 0 },
                    turn: 0,
                    outage: None,
                    waits: BTreeMap::new(),
                    throttled_until: now,
                }),
            }),
            lane: 0,
            _guard: None,
            handover: Arc::default(),
            schema_registry: None,
            heartbeat_client: None,
            heartbeat_spawner: None,
            outage_policy: None,
        }
    }

    /// Returns a client that shares the metadata cache but opens separate connections.
    ///
    /// A broker responds to a connection's requests in order, so a long-running request (a fetch, a
    /// rebalance) would delay every other request on a shared connection.
    /// Its connections close when its last clone is dropped.
    #[must_use]
    pub fn separate(&self) -> Self {
        let lane = self.inner.lanes.fetch_add(1, Ordering::Relaxed);
        let client = Self { lane, _guard: None, handover: Arc::default(), ..self.clone() };
        Self { _guard: Some(Arc::new(ConnectionGuard(client.clone()))), ..client }
    }

    /// Sends the heartbeats of this client's classic consumer groups over the connections of
    /// `shared`, so that many idle consumers need only one connection per broker.
    ///
    /// `shared` must have the same cluster and credentials, and send no request that waits.
    #[must_use]
    pub fn with_heartbeats_through(self, shared: &Self) -> Self {
        Self { heartbeat_client: Some(Arc::new(shared.clone())), ..self }
    }

    /// Runs the heartbeat tasks of this client's classic consumer groups on the first worker thread
    /// of `env`, so that a consumer stays in its group while its own thread is busy. Each task ends
    /// with its consumer. By default the tasks run in the client's environment.
    #[must_use]
    pub fn with_heartbeats_on(self, env: &Env) -> Self {
        Self { heartbeat_spawner: Some(Arc::clone(&env.spawn)), ..self }
    }

    /// Starts the heartbeat task of a classic consumer group's member.
    pub(crate) fn spawn_heartbeats(&self, task: BoxFuture<'static, ()>) {
        let name = "group heartbeats";
        match &self.heartbeat_spawner {
            Some(spawner) => spawner.spawn_on(0, name, task),
            None => self.env().spawn.spawn(name, task),
        }
    }

    /// Sets the registry in which [`Schemas`](crate::Schemas) looks up schemas. By default it reads
    /// the cluster's `_schemas` topic.
    #[must_use]
    pub fn with_schema_registry(self, registry: Option<Arc<dyn ExternalRegistry>>) -> Self {
        Self { schema_registry: registry, ..self }
    }

    /// The external schema registry, if one is set.
    pub fn schema_registry(&self) -> Option<&Arc<dyn ExternalRegistry>> {
        self.schema_registry.as_ref()
    }

    /// Returns the client's configuration.
    pub fn config(&self) -> &ClientConfig {
        &self.inner.config
    }

    /// Returns the runtime environment: clock, network and task spawner.
    pub fn env(&self) -> &Env {
        &self.inner.env
    }

    /// The time for which a broker still throttles this client's producers because of a quota.
    pub fn produce_throttle_time(&self) -> Duration {
        self.state().throttled_until.saturating_sub(self.env().clock.monotonic())
    }

    pub(crate) fn note_produce_throttle(&self, until: Monotonic) {
        let mut state = self.state();
        state.throttled_until = state.throttled_until.max(until);
    }

    /// Returns the cached cluster metadata without sending a request.
    ///
    /// Drop the snapshot soon: while it exists, a refresh that finds a change copies the cache.
    pub fn metadata(&self) -> Arc<ClusterMetadata> {
        Arc::clone(&self.state().metadata)
    }

    /// Fetches metadata for all brokers and topics.
    pub async fn refresh_all(&self) -> Result<Arc<ClusterMetadata>, ClientError> {
        self.refresh_with_retries("Metadata of all topics", Topics::All, false).await
    }

    /// Fetches metadata for `topics`. Unknown topics are listed in [`ClusterMetadata::refused`].
    ///
    /// With `create`, brokers that allow automatic topic creation create the missing topics.
    pub async fn refresh_topics(
        &self,
        topics: impl IntoIterator<Item = TopicName>,
        create: bool,
    ) -> Result<Arc<ClusterMetadata>, ClientError> {
        self.refresh_with_retries("Metadata", Topics::These(topics.into_iter().collect()), create)
            .await
    }

    fn refresh_with_retries(
        &self,
        what: &'static str,
        topics: Topics,
        create: bool,
    ) -> BoxFuture<'_, Result<Arc<ClusterMetadata>, ClientError>> {
        Box::pin(async move {
            self.retrying(what, || self.refresh(topics.clone(), create)).await?;
            Ok(self.metadata())
        })
    }

    /// Returns a topic's metadata from the cache, or fetches it, retrying until `api_timeout`.
    ///
    /// Without `create`, an unknown topic fails immediately.
    pub async fn topic(
        &self,
        name: &TopicName,
        create: bool,
    ) -> Result<TopicMetadata, ClientError> {
        let metadata = self.metadata_with(name, create).await?;
        metadata.topics.get(name).cloned().ok_or_else(|| ClientError::Topic {
            topic: name.clone(),
            reason: "is missing from the broker's response".to_owned(),
            code: None,
        })
    }

    /// Returns cluster metadata that includes the topic `name`, fetching it if it is not cached and
    /// retrying until `api_timeout`. `create` allows the broker to create the topic automatically.
    pub(crate) async fn metadata_with(
        &self,
        name: &TopicName,
        create: bool,
    ) -> Result<Arc<ClusterMetadata>, ClientError> {
        let metadata = self.metadata();
        if metadata.topics.contains_key(name) {
            return Ok(metadata);
        }
        self.fetch_topic(name, create).await
    }

    fn fetch_topic<'a>(
        &'a self,
        name: &'a TopicName,
        create: bool,
    ) -> BoxFuture<'a, Result<Arc<ClusterMetadata>, ClientError>> {
        Box::pin(async move {
            self.retrying("Metadata", || async {
                self.refresh(Topics::These([name.clone()].into()), create).await?;
                let metadata = self.metadata();
                if metadata.topics.contains_key(name) {
                    return Ok(metadata);
                }
                match metadata.refused.get(name) {
                    // An unknown topic is worth retrying only if it is being auto-created.
                    Some(error)
                        if !create
                            && (!error.code.is_retriable()
                                || error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) =>
                    {
                        Err(ClientError::topic_rejected(name, error))
                    }
                    Some(error) => Err(ClientError::Api {
                        what: format!("metadata of topic {name}"),
                        error: error.clone(),
                    }),
                    None => Err(ClientError::Topic {
                        topic: name.clone(),
                        reason: "is missing from the broker's response".to_owned(),
                        code: None,
                    }),
                }
            })
            .await
        })
    }

    /// Returns a partition's cached metadata.
    pub fn partition(
        &self,
        topic: &TopicName,
        partition: PartitionIndex,
    ) -> Option<PartitionMetadata> {
        self.state().metadata.partition(topic, partition).cloned()
    }

    /// Sends a request to any reachable broker and returns the response.
    pub(crate) async fn call_any<R: Rpc + Clone>(
        &self,
        request: R,
    ) -> Result<R::Response, ClientError> {
        self.call_any_up_to(request, R::LATEST_STABLE_VERSION).await
    }

    /// Sends a request to any reachable broker, at an API version no higher than `version_max`.
    /// Retries until `api_timeout`.
    pub async fn call_any_up_to<R: Rpc + Clone>(
        &self,
        request: R,
        version_max: i16,
    ) -> Result<R::Response, ClientError> {
        let pool = self.pool_for(R::API_KEY);
        self.retrying(R::NAME, || async {
            let (address, connection) = pool.any().await?;
            let answer = pool.call_on(&address, &connection, request.clone(), version_max).await;
            if matches!(answer, Err(ClientError::Disconnected { .. })) && self.is_bootstrapping() {
                // A broker that is cut off from the controller answers only Metadata requests.
                self.refresh(Topics::None, false).await.ok();
            }
            answer
        })
        .await
    }

    /// Sends a request that any broker can answer, without retries.
    async fn call_on<R: Rpc>(
        &self,
        address: &Address,
        connection: &Connection,
        request: R,
        version_max: i16,
    ) -> Result<R::Response, ClientError> {
        let receiver = self.receiver_of(R::API_KEY, address);
        if let Some(error) = receiver.and_then(|subject| self.abandoned(subject)) {
            return Err(error);
        }

        let timeout = self.config().request_timeout;
        let answer = tokio::select! {
            biased;
            answer = connection.call_up_to(request, version_max, timeout) => answer,
            error = self.watch(receiver, address) => Err(error),
        };
        let answer = self.drop_if_lost(address, connection, answer);
        self.check_sasl(address, answer).await
    }

    /// Sends a request to `broker`, without retries, at a version no higher than `version_max`.
    pub async fn call_broker<R: Rpc>(
        &self,
        broker: BrokerId,
        request: R,
        version_max: i16,
        timeout: Duration,
    ) -> Result<R::Response, ClientError> {
        let shared = self.heartbeat_client.as_deref().filter(|_| R::API_KEY == ApiKey::Heartbeat);
        let pool = shared.unwrap_or(self);
        let (address, connection) = self.connect_to(broker, pool).await?;

        let answer = tokio::select! {
            biased;
            answer = connection.call_up_to(request, version_max, timeout) => answer,
            error = self.watch(Some(Awaited::Broker(broker)), &address) => Err(error),
        };
        let answer = pool.drop_if_lost(&address, &connection, answer);
        self.note_outcome(broker, answer.as_ref().err()).map_or(answer, Err)
    }

    /// Sends a request that has no response (Produce with `acks=0`).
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

    /// Whether `broker` runs Keld, in any release since 0.5.
    pub async fn runs_keld(&self, broker: BrokerId) -> Result<bool, ClientError> {
        Ok(self.broker(broker).await?.1.is_keld())
    }

    /// Returns the API versions and features of `broker`, or of any broker if `None`.
    pub async fn api_versions(
        &self,
        broker: Option<BrokerId>,
    ) -> Result<ApiVersionsResponse, ClientError> {
        let address = match broker {
            Some(id) => self.broker(id).await?.0,
            None => self.any().await?.0,
        };
        let expiry = self.connect_expiry(&address);
        let (_, versions) =
            Connection::open(&self.inner.to_brokers, None, self.config(), &address, expiry).await?;
        Ok(versions)
    }

    /// Returns the cluster's `transaction.version` feature level. If brokers reported different
    /// levels, the one with the newest features epoch wins.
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

    /// Sends one Metadata request and updates the cache.
    pub(crate) fn refresh(
        &self,
        topics: Topics,
        create: bool,
    ) -> BoxFuture<'_, Result<(), ClientError>> {
        Box::pin(async move {
            let is_all = matches!(topics, Topics::All);
            let request = MetadataRequest {
                topics: match &topics {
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
            let response = self.call_on(&address, &connection, request, i16::MAX).await?;
            let version = connection.versions(ApiKey::Metadata).max;

            let now = self.env().clock.monotonic();
            let mut state = self.state();
            state.has_reliable_epochs = version >= RELIABLE_EPOCHS_VERSION;
            ClusterMetadata::update(&mut state.metadata, &response, is_all);
            state.freshness.note_refresh(topics, now);
            if is_all {
                let State { metadata, confirmed_ends, .. } = &mut *state;
                confirmed_ends.retain(|it, _| metadata.topics.contains_key(&it.topic));
            }
            Ok(())
        })
    }

    /// Whether the broker list or one of `parts` is older than `metadata_max_age`, or was marked
    /// stale.
    pub(crate) fn is_stale<'a>(&self, parts: impl IntoIterator<Item = CachePart<'a>>) -> bool {
        let now = self.env().clock.monotonic();
        let state = self.state();
        let mut parts = parts.into_iter().chain([CachePart::Brokers]);
        parts.any(|part| state.freshness.is_stale(part, now, self.config()))
    }

    /// Marks the metadata as needing a refresh.
    pub(crate) fn make_stale(&self) {
        self.state().freshness.invalidate();
    }

    /// Retries `call` until it succeeds, fails with a non-retriable error or exceeds `api_timeout`.
    pub(crate) async fn retrying<T, F: Future<Output = Result<T, ClientError>>>(
        &self,
        what: &str,
        call: impl FnMut() -> F,
    ) -> Result<T, ClientError> {
        self.retrying_if(what, ClientError::is_retriable, call).await
    }

    /// Retries a call with backoff, like [`retrying`](Self::retrying), but the caller decides which
    /// errors are retriable.
    pub(crate) async fn retrying_if<T, F: Future<Output = Result<T, ClientError>>>(
        &self,
        what: &str,
        is_retriable: fn(&ClientError) -> bool,
        call: impl FnMut() -> F,
    ) -> Result<T, ClientError> {
        self.retrying_within(what, self.config().api_timeout, is_retriable, call).await
    }

    /// Like [`retrying_if`](Self::retrying_if), but gives up `after` this time.
    pub(crate) async fn retrying_within<T, F: Future<Output = Result<T, ClientError>>>(
        &self,
        what: &str,
        after: Duration,
        is_retriable: fn(&ClientError) -> bool,
        mut call: impl FnMut() -> F,
    ) -> Result<T, ClientError> {
        let clock = &*self.env().clock;
        let deadline = clock.monotonic() + after;
        let mut attempt = 0;
        let mut last_error = None;
        let mut is_last_attempt = false;
        loop {
            let error = match timer::until(clock, deadline, call()).await {
                Ok(Ok(value)) => return Ok(value),
                Ok(Err(error)) if is_retriable(&error) => error,
                Ok(Err(error)) => return Err(error),
                // The previous error is more informative than the timeout.
                Err(timer::Elapsed) => {
                    let timeout = ClientError::Timeout { what: what.to_owned(), after };
                    return Err(last_error.unwrap_or(timeout));
                }
            };

            // One more attempt, at once, finds a leader or coordinator that has moved meanwhile.
            if self.has_abandoned(&error) {
                if std::mem::replace(&mut is_last_attempt, true) {
                    return Err(error);
                }
                continue;
            }

            attempt += 1;
            let pause = self.config().backoff(attempt);
            if clock.monotonic() + pause >= deadline {
                return Err(error);
            }
            tracing::debug!(what, %error, attempt, "retrying");
            last_error = Some(error);
            timer::sleep(clock, pause).await;
        }
    }

    /// Returns the epoch for a request to the leader that the metadata lists with epoch `known`.
    pub(crate) fn fencing_epoch(&self, known: LeaderEpoch) -> LeaderEpoch {
        if self.state().has_reliable_epochs { known } else { LeaderEpoch::NONE }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.inner.state.lock()
    }
}
