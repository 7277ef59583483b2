//! The registry service: follows `_schemas`, serves reads from memory and writes changes.
//!
//! Each broker runs its own instance, and there is no leader. A write is appended conditionally, at
//! the offset up to which the state was read. If another writer got there first, the append fails,
//! the state catches up and the request is evaluated again. Two writers therefore never assign one
//! ID to two schemas.
//!
//! | append result | next step |
//! |---|---|
//! | written | wait until the state includes it, then respond |
//! | conflict | catch up and evaluate again |
//! | no response | catch up and check whether the records were written; if not, evaluate again |

use crate::api::{ApiRequest, RequestOutcome, ResponseBody, ServerInfo, compare, handle_as};
use crate::error::{RegistryError, RegistryErrorKind};
use crate::record::Record;
use crate::state::{Applied, State};
use crate::validation::{SchemaCache, ValidationError, ValidationSettings, find, validator};
use keld_client::{
    Admin, Append, Client, ClientError, ConfigResource, ConfigResourceType, NewTopic, SharedLog,
    StateRead,
};
use keld_env::Env;
use keld_http::access::Identity;
use keld_metrics::MetricFamily;
use keld_types::{ErrorCode, Offset, PartitionIndex, TopicName, TopicPartition};
use parking_lot::RwLock;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Mutex, Notify, Semaphore, watch};

/// The topic that stores the Schema Registry's state. All registry instances of a cluster share it.
pub const TOPIC: &str = "_schemas";

/// How long a fetch from the `_schemas` topic waits for new records.
const READ_WAIT: Duration = Duration::from_secs(5);

/// The timeout of a request, including retries. Clients give up after a minute.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The backoff before the registry retries after a failure, or while the leader of `_schemas` has
/// uncommitted records.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// The backoff before the registry reads `_schemas` again after the ACLs denied it.
const DENIED_BACKOFF: Duration = Duration::from_millis(500);

/// The maximum number of requests that parse and compare schemas at the same time, which limits
/// their memory.
const EVALUATIONS_MAX: usize = 2;

/// Validates a key or value, given with its schema ID header.
type RecordValidator<'a> = Box<dyn FnMut(&[u8], Option<&[u8]>) -> Result<(), ValidationError> + 'a>;

/// A Schema Registry instance, backed by the cluster's `_schemas` topic.
#[derive(Debug)]
pub struct Registry {
    env: Env,
    client: Client,
    log: SharedLog,
    applied: RwLock<AppliedState>,
    /// Broadcasts the `_schemas` offset below which all records are applied. `None` until the
    /// initial catch-up completes.
    position: watch::Sender<Option<Offset>>,
    /// Whether the ACLs denied the last read of `_schemas`.
    is_denied: watch::Sender<bool>,
    /// The error of the last read, if the client's outage policy has ended the wait for it.
    outage: watch::Sender<Option<String>>,
    /// Wakes the task that reads the `_schemas` topic, which sleeps while the topic does not exist.
    wanted: Notify,
    /// A lock that lets only one request at a time write to `_schemas`, because each write depends
    /// on the result of the previous one.
    write_lock: Mutex<()>,
    evaluations: Arc<Semaphore>,
    about: ServerInfo,
    unreadable: AtomicU64,
    conflicts: AtomicU64,
    parsed: SchemaCache,
    /// Whether the cleanup policy of the `_schemas` topic has been verified to be `compact`.
    is_compacted: AtomicBool,
}

#[derive(Debug)]
struct AppliedState {
    /// Shared with slow requests, so that they hold no lock. A change meanwhile copies it.
    state: Arc<State>,
    /// The offset of the next `_schemas` record to apply. The registry state includes every record
    /// below it.
    next: Offset,
}

impl Registry {
    /// Starts a registry that follows `_schemas` in the client's cluster.
    pub fn start(env: &Env, client: Client, about: ServerInfo) -> Arc<Self> {
        let partition = TopicPartition::new(TopicName::new(TOPIC), PartitionIndex::new(0));
        let registry = Arc::new(Self {
            env: env.clone(),
            log: SharedLog::new(&client, partition),
            client,
            applied: RwLock::new(AppliedState { state: Arc::default(), next: Offset::ZERO }),
            position: watch::Sender::new(None),
            is_denied: watch::Sender::new(false),
            outage: watch::Sender::new(None),
            wanted: Notify::new(),
            write_lock: Mutex::new(()),
            evaluations: Arc::new(Semaphore::new(EVALUATIONS_MAX)),
            about,
            unreadable: AtomicU64::new(0),
            conflicts: AtomicU64::new(0),
            parsed: SchemaCache::default(),
            is_compacted: AtomicBool::new(false),
        });
        let follow = Self::follow(registry.log.clone(), Arc::downgrade(&registry));
        env.spawn.spawn("schema registry", Box::pin(follow));
        registry
    }

    /// Whether the registry has read the `_schemas` topic to its end at least once since it
    /// started.
    pub fn is_ready(&self) -> bool {
        self.position.borrow().is_some()
    }

    /// Returns the registry's gauges in OpenMetrics text format.
    pub fn metrics(&self) -> String {
        let applied = self.applied.read();
        let subjects = applied.state.subjects().count();
        let versions: usize = applied.state.subjects().map(|(_, versions)| versions.len()).sum();
        let gauges = [
            ("subjects", "Subjects, including soft-deleted ones.", subjects as u64),
            ("versions", "Versions of all subjects.", versions as u64),
            (
                "unreadable_records",
                "Records of _schemas that were skipped as unreadable.",
                self.unreadable.load(Ordering::Relaxed),
            ),
            (
                "id_conflicts",
                "Schema IDs that other registries assigned twice.",
                self.conflicts.load(Ordering::Relaxed),
            ),
        ];
        keld_metrics::encode_open_metrics(gauges.map(|(name, help, value)| {
            MetricFamily::gauge(&format!("keld_registry_{name}"), help).with_value(value)
        }))
    }

    /// Handles a request, responding only after its changes are written. Times out after 30 s.
    pub async fn call(&self, call: &ApiRequest) -> Result<ResponseBody, RegistryError> {
        self.call_as(call, None).await
    }

    /// Like [`Self::call`], for a caller to whom the ACLs of subjects apply.
    pub async fn call_as(
        &self,
        call: &ApiRequest,
        caller: Option<&Identity>,
    ) -> Result<ResponseBody, RegistryError> {
        let deadline = self.env.clock.monotonic() + CALL_TIMEOUT;
        tokio::select! {
            biased;
            answer = self.respond(call, caller) => answer,
            error = self.denied() => Err(error),
            error = self.unavailable() => Err(error),
            () = self.env.clock.sleep_until(deadline) => {
                let message = format!("timed out reading or writing the topic {TOPIC}; see the brokers' logs");
                Err(RegistryError::new(RegistryErrorKind::Timeout, message))
            }
        }
    }

    /// Lists the incompatibilities, in both directions, between two versions of a subject.
    pub async fn compare(
        &self,
        subject: &str,
        from: &str,
        to: &str,
    ) -> Result<Vec<String>, RegistryError> {
        let mut position = self.position.subscribe();
        // The wait cannot fail, because `self` owns the sender.
        let loaded = async { drop(position.wait_for(Option::is_some).await) };
        tokio::select! {
            biased;
            () = loaded => {}
            error = self.denied() => return Err(error),
            error = self.unavailable() => return Err(error),
        }
        let applied = self.applied.read();
        compare(&applied.state, subject, from, to)
    }

    /// Returns a closure that validates a record's key or value against its registered schema. The
    /// closure takes the key or value bytes, and the record's schema ID header if there is one.
    pub fn validator<'a>(&'a self, expected: ValidationSettings<'a>) -> RecordValidator<'a> {
        // Boxed, so that this crate compiles it, with full optimization.
        Box::new(validator(expected, move |framed| {
            // `find` may parse a large schema, and no other validation must wait for that.
            let state = Arc::clone(&self.applied.read().state);
            find(&state, &self.parsed, expected, framed)
        }))
    }

    /// Completes when the client has stopped waiting for the leader of `_schemas`.
    async fn unavailable(&self) -> RegistryError {
        let mut outage = self.outage.subscribe();
        let cause = outage.wait_for(Option::is_some).await.ok().and_then(|cause| cause.clone());
        let message = format!("cannot read the topic {TOPIC}: {}", cause.unwrap_or_default());
        RegistryError::new(RegistryErrorKind::Timeout, message)
    }

    /// Completes when the ACLs deny this instance's user the `_schemas` topic.
    async fn denied(&self) -> RegistryError {
        // Cannot fail, because `self` owns the sender.
        let _ = self.is_denied.subscribe().wait_for(|is_denied| *is_denied).await;
        let message = format!(
            "not authorized to read the topic {TOPIC}, which stores the schemas: grant the user \
             READ on it, or use the Schema Registry's HTTP API, which has ACLs per subject"
        );
        RegistryError::new(RegistryErrorKind::Forbidden, message)
    }

    fn respond<'a>(
        &'a self,
        call: &'a ApiRequest,
        caller: Option<&'a Identity>,
    ) -> Pin<Box<dyn Future<Output = Result<ResponseBody, RegistryError>> + Send + 'a>> {
        Box::pin(async move {
            let mut position = self.position.subscribe();
            // Cannot fail, because `self` owns the sender.
            let _ = position.wait_for(Option::is_some).await;
            // The reader sleeps while the topic is missing, and another instance may have created it.
            let is_empty = *position.borrow() == Some(Offset::ZERO);
            if is_empty {
                self.catch_up().await;
            }

            match self.decide(call, caller).await.0 {
                Ok(plan) if plan.records.is_empty() => return Ok(plan.answer),
                Err(error) if !error.reason.depends_on_state() => return Err(error),
                Ok(_) | Err(_) => {}
            }
            let _write_guard = self.write_lock.lock().await;
            // Another instance may have just written what this state lacks.
            self.catch_up().await;
            loop {
                let (plan, at) = self.decide(call, caller).await;
                let RequestOutcome { records, answer } = plan?;
                if records.is_empty() || self.write(at, &records).await? {
                    return Ok(answer);
                }
            }
        })
    }

    /// Evaluates a request against the current registry state, without writing. Also returns the
    /// `_schemas` end offset at which the result is valid.
    async fn decide(
        &self,
        call: &ApiRequest,
        caller: Option<&Identity>,
    ) -> (Result<RequestOutcome, RegistryError>, Offset) {
        let snapshot = || {
            let applied = self.applied.read();
            (Arc::clone(&applied.state), applied.next)
        };
        if call.method == "GET" {
            let (state, next) = snapshot();
            return (handle_as(&state, call, &self.about, caller), next);
        }

        // Parsing and comparing large schemas takes too long for the thread that serves lookups.
        let permit = Arc::clone(&self.evaluations).acquire_owned().await;
        let (state, next) = snapshot();
        let call = call.clone();
        let about = self.about.clone();
        let caller = caller.cloned();
        let evaluate = move || {
            let _permit = permit;
            handle_as(&state, &call, &about, caller.as_ref())
        };
        let outcome = self.env.block("check a schema", evaluate).await;
        let failed = || RegistryError::new(RegistryErrorKind::Store, "the schema check failed");
        (outcome.unwrap_or_else(|| Err(failed())), next)
    }

    /// Appends `records` to `_schemas` at offset `at`. Returns `false` if the API request that
    /// produced them must be evaluated again.
    async fn write(&self, at: Offset, records: &[Record]) -> Result<bool, RegistryError> {
        self.check_topic().await?;
        let error = match self.log.append(at, records).await {
            Ok(Append::Written) => {
                self.reach(at + records.len() as i64).await;
                return Ok(true);
            }
            Ok(Append::Moved) => {
                if self.catch_up().await == at {
                    // Another writer's records are in the log but not yet committed.
                    self.back_off().await;
                }
                return Ok(false);
            }
            Err(error) => error,
        };
        if error.is_topic_denied() {
            let message = format!(
                "not authorized to write the topic {TOPIC}, which stores the schemas: grant the \
                 user WRITE on it, or use the Schema Registry's HTTP API, which has ACLs per subject"
            );
            return Err(RegistryError::new(RegistryErrorKind::Forbidden, message));
        }
        if matches!(error, ClientError::Topic { .. }) {
            self.create_topic().await?;
            // The new topic takes a moment to reach the brokers.
            self.back_off().await;
            return Ok(false);
        }
        match error.code() {
            Some(ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE) => {
                let message = format!(
                    "the schema is too large; raise max.message.bytes of the topic {TOPIC}"
                );
                return Err(RegistryError::new(RegistryErrorKind::TooLarge, message));
            }
            _ if error.is_retriable() => {
                tracing::debug!(%error, "the result of a write to {TOPIC} is unknown")
            }
            _ => {
                tracing::warn!(%error, "{TOPIC} cannot be written");
                return Err(RegistryError::new(
                    RegistryErrorKind::Store,
                    format!("{TOPIC} cannot be written: {error}"),
                ));
            }
        }
        self.back_off().await;
        self.catch_up().await;
        Ok(self.is_written(at, records).await)
    }

    /// Whether the `_schemas` topic contains exactly `records`, starting at offset `at`.
    async fn is_written(&self, at: Offset, records: &[Record]) -> bool {
        let Ok(read) = self.log.read(at, Duration::ZERO).await else { return false };
        let found = read.records.iter().map(|record| (record.offset, &record.key, &record.value));
        let ours =
            records.iter().enumerate().map(|(place, (key, value))| (at + place as i64, key, value));
        read.records.len() >= records.len()
            && found.zip(ours).all(|((offset, key, value), (at, own_key, own_value))| {
                offset == at
                    && key.as_deref() == Some(&own_key[..])
                    && value.as_deref() == own_value.as_deref()
            })
    }

    /// Waits until the registry has applied all currently committed `_schemas` records. Returns the
    /// offset of the next record to apply.
    pub async fn catch_up(&self) -> Offset {
        loop {
            match self.log.end().await {
                Ok(end) => {
                    self.wanted.notify_one();
                    return self.reach(end).await;
                }
                // The topic does not exist yet.
                Err(ClientError::Topic { .. }) => return Offset::ZERO,
                Err(error) => {
                    tracing::debug!(%error, "the end of {TOPIC} is not known");
                    self.back_off().await;
                }
            }
        }
    }

    /// Waits until the registry has applied every `_schemas` record below offset `end`. Returns the
    /// offset of the next record to apply.
    async fn reach(&self, end: Offset) -> Offset {
        let mut position = self.position.subscribe();
        let reached = position.wait_for(|next| next.is_some_and(|next| next >= end)).await;
        reached.ok().and_then(|next| *next).unwrap_or(end)
    }

    async fn back_off(&self) {
        let clock = &self.env.clock;
        clock.sleep_until(clock.monotonic() + RETRY_BACKOFF).await;
    }

    /// Fails unless the `_schemas` topic is compacted, because retention would delete schemas.
    /// Called before writing.
    async fn check_topic(&self) -> Result<(), RegistryError> {
        if self.is_compacted.load(Ordering::Relaxed) {
            return Ok(());
        }
        let topic = ConfigResource::new(ConfigResourceType::Topic, TOPIC);
        let admin = Admin::new(self.client.clone());
        let found = match admin.describe_config(&[topic], "cleanup.policy").await {
            Ok(found) => found.into_values().find_map(|entry| entry.value),
            // The topic does not exist yet, or the append will report the real problem.
            Err(error) => {
                tracing::debug!(%error, "the cleanup policy of {TOPIC} is not known");
                None
            }
        };
        match found.as_deref() {
            Some("compact") => self.is_compacted.store(true, Ordering::Relaxed),
            Some(policy) => {
                let message = format!(
                    "the topic {TOPIC} has cleanup.policy={policy}, which would delete schemas; set it to compact"
                );
                return Err(RegistryError::new(RegistryErrorKind::Store, message));
            }
            None => {}
        }
        Ok(())
    }

    async fn create_topic(&self) -> Result<(), RegistryError> {
        let topic = NewTopic::new(TopicName::new(TOPIC));
        Admin::new(self.client.clone()).create_state_topic(topic).await.map_err(|error| {
            let reason = match error {
                ClientError::Api { error, .. } => error.to_string(),
                error => error.to_string(),
            };
            let message = format!("the topic {TOPIC} cannot be created: {reason}");
            RegistryError::new(RegistryErrorKind::Store, message)
        })?;
        self.wanted.notify_one();
        Ok(())
    }

    /// Reads and applies new `_schemas` records until the registry is dropped.
    async fn follow(log: SharedLog, registry: Weak<Self>) {
        let mut next = Offset::ZERO;
        loop {
            let read = log.read_state(next, READ_WAIT).await;
            let Some(registry) = registry.upgrade() else { return };
            next = registry.apply_read(next, read).await;
        }
    }

    /// Applies the records fetched from `_schemas` at offset `next` to the registry state, or
    /// handles the fetch error. Returns the offset for the next fetch.
    async fn apply_read(&self, next: Offset, read: Result<StateRead, ClientError>) -> Offset {
        let is_denied = read.as_ref().is_err_and(ClientError::is_topic_denied);
        self.is_denied.send_if_modified(|known| std::mem::replace(known, is_denied) != is_denied);
        let outage = read.as_ref().err().filter(|error| self.client.has_abandoned(error));
        self.outage.send_replace(outage.map(ToString::to_string));
        match read {
            Err(_) if is_denied => {
                self.env.clock.sleep_until(self.env.clock.monotonic() + DENIED_BACKOFF).await;
                next
            }
            Ok(StateRead::Records(read)) => {
                let is_caught_up = read.next >= read.high_watermark;
                let next = read.next;
                let mut applied = self.applied.write();
                for record in &read.records {
                    self.apply_record(Arc::make_mut(&mut applied.state), record);
                }
                applied.next = next;
                drop(applied);
                self.position.send_if_modified(|known| {
                    let is_new = *known != Some(next) && (known.is_some() || is_caught_up);
                    if is_new {
                        *known = Some(next);
                    }
                    is_new
                });
                next
            }
            Ok(StateRead::Missing) => {
                // Without a topic, the empty state is already up to date.
                self.position.send_if_modified(|known| {
                    known.is_none().then(|| *known = Some(Offset::ZERO)).is_some()
                });
                let until = self.env.clock.monotonic() + READ_WAIT;
                tokio::select! {
                    () = self.wanted.notified() => {}
                    () = self.env.clock.sleep_until(until) => {}
                }
                next
            }
            Ok(StateRead::StartOver(start)) => self.rebuild(next, start).await,
            Err(error) => {
                tracing::debug!(%error, "{TOPIC} cannot be read");
                self.back_off().await;
                next
            }
        }
    }

    fn apply_record(&self, state: &mut State, record: &keld_client::ConsumerRecord) {
        let offset = record.offset;
        match state.apply_timed(
            offset.get(),
            Some(record.timestamp).filter(|ms| *ms > 0),
            record.key.as_deref(),
            record.value.as_deref(),
        ) {
            Ok(Applied::Taken) => {}
            Ok(Applied::Conflict(conflict)) => {
                self.conflicts.fetch_add(1, Ordering::Relaxed);
                tracing::warn!(%offset, conflict, "duplicate schema ID in {TOPIC}");
            }
            Err(reason) => {
                self.unreadable.fetch_add(1, Ordering::Relaxed);
                tracing::warn!(%offset, %reason, "skipped an unreadable record of {TOPIC}");
            }
        }
    }

    /// Rebuilds the registry state from the start of `_schemas`, after that topic was recreated or
    /// truncated.
    async fn rebuild(&self, next: Offset, start: Offset) -> Offset {
        if start == next {
            self.back_off().await;
            return next;
        }

        tracing::warn!(from = %next, to = %start, "reading {TOPIC} again from its start");
        let mut applied = self.applied.write();
        *applied = AppliedState { state: Arc::default(), next: start };
        start
    }
}
