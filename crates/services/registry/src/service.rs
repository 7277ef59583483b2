//! The registry as a role: follows `_schemas`, answers from memory, and writes what calls decide.
//!
//! Every broker has one; none leads. A write is appended at the offset up to which this state was
//! read. If somebody else was faster, whoever it was, the log refuses, the state catches up, and the
//! call is decided anew. So two writers never give one id to two schemas.
//!
//! | append | next |
//! |---|---|
//! | written | wait until the state has it, answer |
//! | the log has moved on | catch up, decide again |
//! | no answer | catch up, look whether the records are there; if not, decide again |

use crate::api::{About, Answer, Call, Plan, compare, handle};
use crate::judge::{Expected, Fault, Parsed, find, judge};
use crate::record::Record;
use crate::refusal::{Reason, Refusal};
use crate::state::{Applied, State};
use keld_client::{
    Admin, Append, Client, ClientError, ConfigResource, ConfigResourceType, LogRead, NewTopic,
    SharedLog,
};
use keld_env::Env;
use keld_types::{ErrorCode, Offset, PartitionIndex, TopicName, TopicPartition};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, Weak};
use std::time::Duration;
use tokio::sync::{Mutex, Notify, watch};

/// The topic that all registries of a cluster share.
const TOPIC: &str = "_schemas";

/// Replicas of the topic, where there are as many brokers.
const REPLICAS: usize = 3;

/// How long a read of the log may wait for records.
const READ_WAIT: Duration = Duration::from_secs(5);

/// How long a call may take with all its attempts: clients give up after a minute.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The pause after a failure, and while a leader has records that are not committed.
const PAUSE: Duration = Duration::from_millis(20);

/// See the module's documentation.
#[derive(Debug)]
pub struct Registry {
    env: Env,
    client: Client,
    log: SharedLog,
    held: RwLock<Held>,
    /// What `held.next` is, for those who wait for it; `None` until the log was read once.
    position: watch::Sender<Option<Offset>>,
    /// Ends the pause of a follower that found no topic.
    wanted: Notify,
    /// One write at a time: each must know what the one before it did.
    turn: Mutex<()>,
    about: About,
    unreadable: AtomicU64,
    conflicts: AtomicU64,
    parsed: Parsed,
    /// The topic keeps the last record of each key, whatever its age.
    is_compacted: AtomicBool,
}

#[derive(Debug)]
struct Held {
    state: State,
    /// The state has every record below.
    next: Offset,
}

impl Registry {
    /// Begins to follow the log of the cluster that the client knows.
    pub fn start(env: &Env, client: Client, about: About) -> Arc<Self> {
        let partition = TopicPartition::new(TopicName::new(TOPIC), PartitionIndex::new(0));
        let registry = Arc::new(Self {
            env: env.clone(),
            log: SharedLog::new(&client, partition),
            client,
            held: RwLock::new(Held { state: State::default(), next: Offset::ZERO }),
            position: watch::Sender::new(None),
            wanted: Notify::new(),
            turn: Mutex::new(()),
            about,
            unreadable: AtomicU64::new(0),
            conflicts: AtomicU64::new(0),
            parsed: Parsed::default(),
            is_compacted: AtomicBool::new(false),
        });
        let follow = Self::follow(registry.log.clone(), Arc::downgrade(&registry));
        env.spawn.spawn("schema registry", Box::pin(follow));
        registry
    }

    /// Whether the state has caught up since the start.
    pub fn is_ready(&self) -> bool {
        self.position.borrow().is_some()
    }

    /// Gauges in the OpenMetrics text form.
    pub fn metrics(&self) -> String {
        let held = self.held.read().unwrap_or_else(PoisonError::into_inner);
        let subjects = held.state.subjects().count();
        let versions: usize = held.state.subjects().map(|(_, versions)| versions.len()).sum();
        let gauges = [
            ("subjects", "Subjects, also deleted ones.", subjects as u64),
            ("versions", "Versions of all subjects.", versions as u64),
            (
                "unreadable_records",
                "Records without a meaning here.",
                self.unreadable.load(Ordering::Relaxed),
            ),
            (
                "id_conflicts",
                "Ids that others gave out twice.",
                self.conflicts.load(Ordering::Relaxed),
            ),
        ];
        let lines = gauges.map(|(name, help, value)| {
            let name = format!("keld_registry_{name}");
            format!("# TYPE {name} gauge\n# HELP {name} {help}\n{name} {value}\n")
        });
        lines.concat() + "# EOF\n"
    }

    /// Answers a call, after writing what it changes.
    pub async fn call(&self, call: &Call) -> Result<Answer, Refusal> {
        let deadline = self.env.clock.monotonic() + CALL_TIMEOUT;
        let call = self.answer(call);
        tokio::pin!(call);
        tokio::select! {
            biased;
            answer = &mut call => answer,
            () = self.env.clock.sleep_until(deadline) => {
                let message = format!("the topic {TOPIC} cannot be read or written; see the brokers' logs");
                Err(Refusal::new(Reason::Timeout, message))
            }
        }
    }

    /// What keeps two versions of a subject from reading each other's data.
    pub async fn compare(
        &self,
        subject: &str,
        from: &str,
        to: &str,
    ) -> Result<Vec<String>, Refusal> {
        let mut position = self.position.subscribe();
        // The sender lives as long as this does.
        let _ = position.wait_for(Option::is_some).await;
        let held = self.held.read().unwrap_or_else(PoisonError::into_inner);
        compare(&held.state, subject, from, to)
    }

    /// Looks at the data of records, each with what the header for its schema says.
    pub fn judge<'a>(
        &'a self,
        expected: Expected<'a>,
    ) -> impl FnMut(&[u8], Option<&[u8]>) -> Result<(), Fault> + 'a {
        judge(expected, move |framed| {
            let held = self.held.read().unwrap_or_else(PoisonError::into_inner);
            find(&held.state, &self.parsed, expected, framed)
        })
    }

    async fn answer(&self, call: &Call) -> Result<Answer, Refusal> {
        let mut position = self.position.subscribe();
        // The sender lives as long as this does.
        let _ = position.wait_for(Option::is_some).await;
        match self.decide(call).0 {
            Ok(plan) if plan.records.is_empty() => return Ok(plan.answer),
            Err(refusal) if !refusal.reason.depends_on_state() => return Err(refusal),
            Ok(_) | Err(_) => {}
        }
        let _turn = self.turn.lock().await;
        // What is missing here may just have been written elsewhere.
        self.catch_up().await;
        loop {
            let (plan, at) = self.decide(call);
            let Plan { records, answer } = plan?;
            if records.is_empty() || self.write(at, &records).await? {
                return Ok(answer);
            }
        }
    }

    /// What a call comes to now, and at which offset the log must end for it to be true.
    fn decide(&self, call: &Call) -> (Result<Plan, Refusal>, Offset) {
        let held = self.held.read().unwrap_or_else(PoisonError::into_inner);
        (handle(&held.state, call, &self.about), held.next)
    }

    /// Appends records at an offset. False if the call must be decided again.
    async fn write(&self, at: Offset, records: &[Record]) -> Result<bool, Refusal> {
        self.check_topic().await?;
        let error = match self.log.append(at, records).await {
            Ok(Append::Written) => {
                self.reach(at + records.len() as i64).await;
                return Ok(true);
            }
            Ok(Append::Moved) => {
                if self.catch_up().await == at {
                    // Another's records are there and not committed.
                    self.pause().await;
                }
                return Ok(false);
            }
            Err(error) => error,
        };
        if matches!(error, ClientError::Topic { .. }) {
            self.create_topic().await?;
            // Brokers hear of it a moment later.
            self.pause().await;
            return Ok(false);
        }
        match error.code() {
            Some(ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE) => {
                let message =
                    format!("the schema is larger than max.message.bytes of {TOPIC} allows");
                return Err(Refusal::new(Reason::TooLarge, message));
            }
            _ if error.is_retriable() => tracing::debug!(%error, "a write of {TOPIC} is uncertain"),
            _ => {
                tracing::warn!(%error, "{TOPIC} cannot be written");
                return Err(Refusal::new(
                    Reason::Store,
                    format!("{TOPIC} cannot be written: {error}"),
                ));
            }
        }
        self.pause().await;
        self.catch_up().await;
        Ok(self.is_written(at, records).await)
    }

    /// Whether these very records are what the log has at an offset.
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

    /// Waits until the state has everything that is committed now, and gives the end of it.
    pub async fn catch_up(&self) -> Offset {
        loop {
            match self.log.end().await {
                Ok(end) => {
                    self.wanted.notify_one();
                    return self.reach(end).await;
                }
                // Nobody has written yet.
                Err(ClientError::Topic { .. }) => return Offset::ZERO,
                Err(error) => {
                    tracing::debug!(%error, "the end of {TOPIC} is not known");
                    self.pause().await;
                }
            }
        }
    }

    /// Waits until the state has every record below an offset, and gives the end of what it has.
    async fn reach(&self, end: Offset) -> Offset {
        let mut position = self.position.subscribe();
        let reached = position.wait_for(|next| next.is_some_and(|next| next >= end)).await;
        reached.ok().and_then(|next| *next).unwrap_or(end)
    }

    async fn pause(&self) {
        let clock = &self.env.clock;
        clock.sleep_until(clock.monotonic() + PAUSE).await;
    }

    /// A topic that deletes what is old would lose schemas: nothing is written there.
    async fn check_topic(&self) -> Result<(), Refusal> {
        if self.is_compacted.load(Ordering::Relaxed) {
            return Ok(());
        }
        let topic = ConfigResource::new(ConfigResourceType::Topic, TOPIC);
        let admin = Admin::new(self.client.clone());
        let found = match admin.describe_config(&[topic], "cleanup.policy").await {
            Ok(found) => found.into_values().find_map(|entry| entry.value),
            // It is not there yet, or the append will say what is wrong.
            Err(error) => {
                tracing::debug!(%error, "the cleanup policy of {TOPIC} is not known");
                None
            }
        };
        match found.as_deref() {
            Some("compact") => self.is_compacted.store(true, Ordering::Relaxed),
            Some(policy) => {
                let message = format!(
                    "the topic {TOPIC} has cleanup.policy={policy}, by which schemas would be lost: set it to compact"
                );
                return Err(Refusal::new(Reason::Store, message));
            }
            None => {}
        }
        Ok(())
    }

    async fn create_topic(&self) -> Result<(), Refusal> {
        let store = |error: String| {
            Refusal::new(Reason::Store, format!("the topic {TOPIC} cannot be created: {error}"))
        };
        let admin = Admin::new(self.client.clone());
        let cluster = admin.describe_cluster(false).await;
        let brokers = cluster.map_err(|error| store(error.to_string()))?.brokers.len();
        let name = TopicName::new(TOPIC);
        let topic = NewTopic {
            partitions: Some(1),
            replication_factor: i16::try_from(brokers.clamp(1, REPLICAS)).ok(),
            configs: [("cleanup.policy".to_owned(), "compact".to_owned())].into(),
            ..NewTopic::new(name.clone())
        };
        let created = admin.create_topics(&[topic], false).await;
        let created = created.map_err(|error| store(error.to_string()))?.remove(&name);
        match created {
            // Another registry was faster.
            Some(Err(error)) if error.code != ErrorCode::TOPIC_ALREADY_EXISTS => {
                Err(store(error.to_string()))
            }
            _ => {
                self.wanted.notify_one();
                Ok(())
            }
        }
    }

    /// Reads the log for as long as somebody has the registry.
    async fn follow(log: SharedLog, registry: Weak<Self>) {
        let mut next = Offset::ZERO;
        loop {
            let read = log.read(next, READ_WAIT).await;
            let Some(registry) = registry.upgrade() else { return };
            next = registry.took(next, read).await;
        }
    }

    /// Takes what a read from `next` on brought, and says where to read on.
    async fn took(&self, next: Offset, read: Result<LogRead, ClientError>) -> Offset {
        match read {
            Ok(read) => {
                let is_caught_up = read.next >= read.high_watermark;
                let next = read.next;
                let mut held = self.held.write().unwrap_or_else(PoisonError::into_inner);
                for record in &read.records {
                    self.take(&mut held.state, record);
                }
                held.next = next;
                drop(held);
                self.position.send_if_modified(|known| {
                    let is_new = *known != Some(next) && (known.is_some() || is_caught_up);
                    if is_new {
                        *known = Some(next);
                    }
                    is_new
                });
                next
            }
            Err(ClientError::Topic { .. }) => {
                // Nobody has written yet: then nothing is missing here.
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
            Err(error) if error.code() == Some(ErrorCode::OFFSET_OUT_OF_RANGE) => {
                self.begin_again(next).await
            }
            Err(error) => {
                tracing::debug!(%error, "{TOPIC} cannot be read");
                self.pause().await;
                next
            }
        }
    }

    fn take(&self, state: &mut State, record: &keld_client::ConsumerRecord) {
        let offset = record.offset;
        match state.apply(offset.get(), record.key.as_deref(), record.value.as_deref()) {
            Ok(Applied::Taken) => {}
            Ok(Applied::Conflict(conflict)) => {
                self.conflicts.fetch_add(1, Ordering::Relaxed);
                tracing::warn!(%offset, conflict, "{TOPIC} gives an id twice");
            }
            Err(reason) => {
                self.unreadable.fetch_add(1, Ordering::Relaxed);
                tracing::warn!(%offset, %reason, "a record of {TOPIC} is skipped");
            }
        }
    }

    /// The topic was made anew, or its beginning was deleted: the state is that of what is left.
    async fn begin_again(&self, next: Offset) -> Offset {
        match self.log.start().await {
            Ok(start) if start != next => {
                tracing::warn!(from = %next, to = %start, "{TOPIC} is read again from its start");
                let mut held = self.held.write().unwrap_or_else(PoisonError::into_inner);
                *held = Held { state: State::default(), next: start };
                start
            }
            Ok(_) | Err(_) => {
                self.pause().await;
                next
            }
        }
    }
}
