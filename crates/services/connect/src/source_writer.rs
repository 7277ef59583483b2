//! Writes a source's events to topics: transforms, classes, the memory budget, and one producer per
//! class.
//!
//! An event reserves memory until it is written, which bounds the pipe's memory use. A sender that
//! is out of budget first awaits its own in-flight records, so senders cannot deadlock.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use keld_client::{Admin, Client, ClientError, Delivery, Producer, ProducerConfig, ProducerRecord};
use keld_pipes::{
    Admission, Class, Classes, Counts, Item, MemoryBudget, OriginalRecord, Overload, Pipe,
    PipeDirection, SamplingDecision, StepRunner, Transform,
};
use keld_record::Header;
use keld_security::acl::AclOperation;
use keld_transport::timer;
use keld_types::{RequiredAcks, TopicName};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use crate::class_configs::ClassConfigs;
use crate::dead_letters::{DeadLetter, DeadLetters};
use crate::fair_queue::FairQueue;
use crate::lookup_table_loader::Lookups;
use crate::output_topics::{
    BATCH_BYTES, RECORD_BYTES_MAX, TopicLimits, TopicRole, Topics, is_record_rejection,
};
use crate::pipe_context::PipeContext;
use crate::pipe_error::PipeError;
use crate::pipe_owner_acls::OwnerPermissions;
use crate::postgres::captured_tables::{CapturedTable, note_columns};
use crate::status::{PipeState, StatusReporter};

/// How long a source's write waits for space in the memory budget, and then again for its records
/// to be acknowledged. The source's clients typically give up after a minute.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);

/// The estimated memory overhead per record in bytes.
const RECORD_BYTES: u64 = 200;

/// How many events from one client a source processes before it yields the CPU to other clients.
pub(crate) const TURN_EVENTS: usize = 64;

/// An event as received by a source. Conversion to an [`Item`] is expensive, and is skipped for
/// events that are sampled out or shed.
pub(crate) trait IncomingEvent {
    /// The event's log level, if it is known without conversion.
    fn level(&self) -> Option<&str>;
    fn into_item(self) -> Item;
}

impl IncomingEvent for Item {
    fn level(&self) -> Option<&str> {
        self.class.is_none().then_some(&self.level)
    }

    fn into_item(self) -> Item {
        self
    }
}

/// The numbers of written and dropped events, by the name of their event class.
pub(crate) type EventCounts = BTreeMap<String, Counts>;

/// The reason why a source failed to write a group of events to topics. Some of the events may have
/// been written.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum WriteError {
    /// The memory budget is exhausted. The client should retry later.
    #[error("the pipe's memory budget (memory.bytes) is exhausted: retry later")]
    Busy,
    /// The events cannot be written, for the given reason.
    #[error(transparent)]
    Failed(#[from] PipeError),
}

impl From<WriteError> for PipeError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Busy => Self::unavailable(error),
            WriteError::Failed(error) => error,
        }
    }
}

impl From<ClientError> for WriteError {
    fn from(error: ClientError) -> Self {
        Self::Failed(error.into())
    }
}

/// Transforms a source's events and produces them to topics.
#[derive(Debug)]
pub(crate) struct SourceWriter {
    client: Client,
    pipe: Arc<Pipe>,
    classes: watch::Receiver<Arc<Classes>>,
    lookups: Arc<Lookups>,
    steps: Mutex<StepRunner>,
    letters: DeadLetters,
    /// Whether a dead letter needs a copy of its event from before the transforms.
    copies_input: bool,
    /// Whether a `route` can take the rows of several tables.
    merges_tables: bool,
    class_state: Mutex<ClassState>,
    budget: Mutex<MemoryBudget>,
    /// Notified when memory is returned to the budget.
    memory_released: Notify,
    turns: FairQueue,
    report: Arc<StatusReporter>,
    permissions: Arc<OwnerPermissions>,
    resender: tokio::sync::Mutex<Option<Producer>>,
    /// Cancelled when the pipe stops. Later writes fail.
    end: CancellationToken,
}

/// The Kafka producers and the cache of output topics that a source uses for one version of the
/// event class configuration.
#[derive(Debug)]
struct ClassState {
    classes: Arc<Classes>,
    topics: Arc<Topics>,
    producers: BTreeMap<String, Producer>,
}

/// A transformed record that is ready to be produced.
pub(crate) struct PreparedRecord {
    /// The name of the record's event class, or empty for a dead-letter record.
    pub(crate) class: String,
    pub(crate) record: ProducerRecord,
}

/// An in-flight record and its memory reservation.
struct InFlightRecord<'a> {
    class: String,
    overload: Overload,
    record: ProducerRecord,
    delivery: Delivery,
    _lease: MemoryLease<'a>,
}

struct MemoryLease<'a> {
    writer: &'a SourceWriter,
    bytes: u64,
}

impl Drop for MemoryLease<'_> {
    fn drop(&mut self) {
        self.writer.budget().release(self.bytes);
        self.writer.memory_released.notify_waiters();
    }
}

impl SourceWriter {
    /// A writer for a pipe that has a source.
    pub(crate) fn new(job: &PipeContext, lookups: &Arc<Lookups>) -> Self {
        let PipeContext { worker, pipe, classes, report, permissions, end, .. } = job.clone();
        let client = worker.client;
        let memory_bytes = match &pipe.way {
            PipeDirection::In { memory_bytes, .. } => *memory_bytes,
            // Sink pipes do not use this writer.
            PipeDirection::Out { .. } => 0,
        };
        let class_state = ClassState {
            classes: Arc::clone(&classes.borrow()),
            topics: Arc::new(Topics::new(&client, &permissions)),
            producers: BTreeMap::new(),
        };
        Self {
            letters: DeadLetters::new(job),
            copies_input: pipe.must_copy_input(),
            merges_tables: pipe.steps.iter().any(|it| it.topic().is_some())
                && !pipe.separates_tables(),
            client,
            pipe,
            classes,
            lookups: Arc::clone(lookups),
            steps: Mutex::default(),
            class_state: Mutex::new(class_state),
            budget: Mutex::new(MemoryBudget::new(memory_bytes)),
            memory_released: Notify::new(),
            turns: FairQueue::new(),
            report,
            permissions,
            resender: tokio::sync::Mutex::default(),
            end: end.child_token(),
        }
    }

    /// Waits, with a timeout, until the data that the pipe's `enrich` and `convert` transforms look
    /// up has been loaded.
    pub(crate) async fn ready(&self) -> Result<(), WriteError> {
        let clock = &*self.client.env().clock;
        let ready =
            timer::until(clock, clock.monotonic() + WRITE_TIMEOUT, self.lookups.ready()).await;
        let reason = "the lookup data of `enrich` or `convert` is still loading: retry later";
        ready.map_err(|timer::Elapsed| WriteError::Failed(PipeError::unavailable(reason)))
    }

    /// Yields the CPU to other clients of the source. Called before a long piece of work.
    pub(crate) async fn turn(&self) {
        self.turns.next(self.client.env().clock.monotonic()).await;
    }

    fn budget(&self) -> MutexGuard<'_, MemoryBudget> {
        self.budget.lock()
    }

    /// Locks the producers and the topic cache of the event classes, and resets them if the class
    /// configuration has changed.
    fn class_state(&self) -> MutexGuard<'_, ClassState> {
        let mut class_state = self.class_state.lock();
        let classes = self.classes.borrow();
        if !Arc::ptr_eq(&classes, &class_state.classes) {
            *class_state = ClassState {
                classes: Arc::clone(&classes),
                topics: Arc::new(Topics::new(&self.client, &self.permissions)),
                producers: BTreeMap::new(),
            };
        }
        class_state
    }

    /// The cache of output topics.
    pub(crate) fn topics(&self) -> Arc<Topics> {
        Arc::clone(&self.class_state().topics)
    }

    /// The current event classes.
    pub(crate) fn classes(&self) -> Arc<Classes> {
        Arc::clone(&self.class_state().classes)
    }

    fn producer(&self, class: &Class) -> Result<Producer, ClientError> {
        let mut class_state = self.class_state();
        if let Some(producer) = class_state.producers.get(&class.name) {
            return Ok(producer.clone());
        }
        let config = ProducerConfig {
            acks: class.acks,
            idempotence: class.acks == RequiredAcks::AllInSync,
            // No linger for classes whose clients wait for the ack. The other classes have high
            // volume.
            linger: Duration::from_millis(if class.overload == Overload::Wait { 0 } else { 5 }),
            ..producer_config()
        };
        // One client id per class, so that debug events use up only their own quota.
        let mut own = self.client.config().clone();
        own.client_id = format!("{}-{}", own.client_id, class.name);
        let producer = Producer::new(&Client::lazy(self.client.env().clone(), own), config)?;
        class_state.producers.insert(class.name.clone(), producer.clone());
        Ok(producer)
    }

    /// Applies the pipe's transforms to an event and builds the record to produce. Returns `None`
    /// if the event is filtered out. Returns a dead-letter record if a transform fails or the topic
    /// would reject the record. A change event may add `removals`, which must be written first.
    pub(crate) async fn prepare(
        &self,
        classes: &Classes,
        mut item: Item,
        tally: &mut EventCounts,
        removals: &mut Vec<PreparedRecord>,
    ) -> Result<Option<PreparedRecord>, WriteError> {
        self.lookups.ready().await;
        if let Some(failure) = keld_pipes::postgres::oversized_row_error(&item) {
            self.pipe.withhold(&mut item);
            return Box::pin(self.place(classes, (item, None), Err(failure), tally)).await;
        }

        let is_copied = self.copies_input || item.parse_error.is_some();
        let input = is_copied.then(|| Box::new(OriginalRecord::of(&item)));
        let own_topic = (self.merges_tables && item.has_other_tables).then(|| item.topic.clone());
        let carried = self.lookups.carry(&mut self.steps.lock(), &mut item, false);
        let mut carried = carried.map_err(PipeError::config)?;
        if let Some(own_topic) = own_topic {
            let is_written = |it: &mut Item| it.topic == own_topic || it.share_topic();
            carried.removals.retain_mut(is_written);
            carried.outcome = carried.outcome.map(|is_kept| is_kept && is_written(&mut item));
        }
        for removal in carried.removals {
            removals.extend(Box::pin(self.place(classes, (removal, None), Ok(true), tally)).await?);
        }
        let outcome = carried.outcome.map_err(|it| (it.stage, it.error.to_string()));
        self.place(classes, (item, input), outcome, tally).await
    }

    /// Shows a `key` step the changes of `tables` that were written before a restart within their
    /// transaction. A later change of it must not delete a key that one of them has taken.
    pub(crate) async fn rehearse(
        &self,
        tables: &BTreeMap<String, CapturedTable>,
        mut items: Vec<Item>,
    ) -> Result<(), PipeError> {
        if self.pipe.steps.iter().any(Transform::changes_key) {
            self.lookups.ready().await;
            note_columns(&self.pipe, tables, &mut items)?;
            for item in &mut items {
                // Any error has had its effect the first time.
                self.lookups.rehearse(&mut self.steps.lock(), item, false).ok();
            }
        }
        Ok(())
    }

    /// Whether [`Self::prepare`] would return a dead-letter record for `item`. It counts nothing.
    pub(crate) async fn would_reject(&self, mut item: Item) -> Result<bool, WriteError> {
        self.lookups.ready().await;
        if keld_pipes::postgres::oversized_row_error(&item).is_some() {
            return Ok(true);
        }
        // If the pipe must stop at this record, `prepare` says so.
        let carried = self.lookups.rehearse(&mut StepRunner::default(), &mut item, false);
        let Ok(is_kept) = carried.map_or(Ok(false), |it| it.outcome) else { return Ok(true) };
        let placed =
            self.place(&self.classes(), (item, None), Ok(is_kept), &mut EventCounts::new()).await?;
        Ok(placed.is_some_and(|it| it.class.is_empty()))
    }

    /// Builds the record for `item`, which the transforms have kept, dropped or failed.
    async fn place(
        &self,
        classes: &Classes,
        (item, input): (Item, Option<Box<OriginalRecord>>),
        carried: Result<bool, (String, String)>,
        tally: &mut EventCounts,
    ) -> Result<Option<PreparedRecord>, WriteError> {
        let class = self.pipe.class_of(classes, &item);
        let topics = self.topics();
        self.pipe
            .lookup_topics()
            .try_for_each(|it| self.permissions.check(AclOperation::Read, it))?;
        let (stage, reason) = match carried {
            Ok(true) => {
                let (topic, is_of_class) = self.pipe.topic_of(class, &item);
                let limits = match topics.limits(&topic) {
                    Some(limits) => {
                        self.permissions.check(AclOperation::Write, &topic).map(|()| limits)?
                    }
                    None => {
                        let own = is_of_class.then_some(class);
                        Box::pin(self.open_topic(&topics, &topic, classes, own)).await?
                    }
                };
                self.pipe.check_key(&item, limits.is_compacted).map_err(PipeError::config)?;
                let headers =
                    item.headers.iter().cloned().map(|(key, value)| Header { key, value });
                let record = ProducerRecord {
                    topic: TopicName::new(topic),
                    partition: None,
                    timestamp: Some(item.timestamp_ms),
                    key: item.key.clone(),
                    value: item.bytes(),
                    headers: headers.collect(),
                };
                match topics.violation(limits, &record).await {
                    None => return Ok(Some(PreparedRecord { class: class.name.clone(), record })),
                    Some(reason) => ("produce".to_owned(), reason),
                }
            }
            Ok(false) => {
                tally.entry(class.name.clone()).or_default().filtered += 1;
                return Ok(None);
            }
            Err(failure) => failure,
        };
        tally.entry(class.name.clone()).or_default().errors += 1;
        let original = input.map_or_else(|| OriginalRecord::of(&item), |input| *input);
        let letter = DeadLetter { item, stage, reason };
        let record = Box::pin(self.dead_letter_of(classes, letter, original)).await?;
        Ok(Some(PreparedRecord { class: String::new(), record }))
    }

    /// Builds the dead letter for an output record that the broker has rejected.
    pub(crate) async fn dead_letter(
        &self,
        classes: &Classes,
        letter: DeadLetter,
    ) -> Result<ProducerRecord, WriteError> {
        let original = letter.as_output();
        Box::pin(self.dead_letter_of(classes, letter, original)).await
    }

    /// Builds the record for the dead-letter topic, which is created if it is missing.
    async fn dead_letter_of(
        &self,
        classes: &Classes,
        letter: DeadLetter,
        original: OriginalRecord,
    ) -> Result<ProducerRecord, WriteError> {
        let topics = self.topics();
        let limits =
            topics.dead_letter_limits(&self.pipe.errors, &self.mixed_class(classes)).await?;
        Ok(self.letters.of_source(letter, original, limits.record_bytes_max).await?)
    }

    /// Creates `topic` if it is missing, and reports configs that promise less than its events'
    /// classes. `own` is its class, unless several share it.
    async fn open_topic(
        &self,
        topics: &Topics,
        topic: &str,
        classes: &Classes,
        own: Option<&Class>,
    ) -> Result<TopicLimits, PipeError> {
        let mixed = self.mixed_class(classes);
        let admin = Admin::new(self.client.clone());
        let configs = ClassConfigs { admin: &admin, permissions: &self.permissions, topic };
        let mut role = TopicRole::Events;
        if matches!(self.pipe.kind().name, "postgres" | "mysql") {
            role = TopicRole::Changes;
            configs.allow_large_records().await?;
        }
        let limits = topics.ensure(topic, own.unwrap_or(&mixed), role).await?;

        let warning = match own {
            Some(class) => configs.apply(class).await.inspect_err(|_| topics.forget())?,
            None if self.pipe.steps.iter().any(|step| step.class().is_some()) => {
                configs.read().await?.shortfall(topic, &mixed.of_topic(1))
            }
            None => None,
        };
        self.report.warn_of_output(topic, warning);
        Ok(limits)
    }

    /// The strictest settings among the classes of the pipe's events, for a topic that they share.
    fn mixed_class(&self, classes: &Classes) -> Class {
        classes.strictest_among(|class| self.pipe.may_assign(class))
    }

    /// Produces events to topics, and waits until each has the acknowledgement that its event class
    /// requires.
    pub(crate) async fn write(
        &self,
        items: Vec<impl IncomingEvent>,
    ) -> Result<EventCounts, WriteError> {
        self.write_with(&self.classes(), items).await
    }

    /// Like [`Self::write`], with the overload policies of `classes`.
    pub(crate) async fn write_with(
        &self,
        classes: &Classes,
        items: Vec<impl IncomingEvent>,
    ) -> Result<EventCounts, WriteError> {
        let mut tally = EventCounts::new();
        let written = self.write_counted(classes, items, &mut tally).await;
        self.report.count(tally.clone());
        match &written {
            Err(WriteError::Failed(reason)) if !self.end.is_cancelled() => {
                self.report.is(PipeState::Failed, &reason.to_string());
            }
            _ => {}
        }
        written.map(|()| tally)
    }

    async fn write_counted(
        &self,
        classes: &Classes,
        items: Vec<impl IncomingEvent>,
        tally: &mut EventCounts,
    ) -> Result<(), WriteError> {
        if self.end.is_cancelled() {
            return Err(WriteError::Failed(PipeError::unavailable(
                "the pipe is paused or deleted",
            )));
        }
        let mut sent = Vec::new();
        let clock = &*self.client.env().clock;
        let (mut is_slow, mut worked) = (self.turns.is_overloaded(clock.monotonic()), 0);
        for item in items {
            let early = item.level().and_then(|it| self.pipe.class_before_steps(classes, it));
            if early.is_some_and(|class| !self.keeps(class, is_slow, tally)) {
                continue;
            }
            worked += 1;
            if worked % TURN_EVENTS == 0 {
                self.turn().await;
                is_slow = self.turns.is_overloaded(clock.monotonic());
            }
            let item = item.into_item();
            // Only the database sources have removals, and they write in transactions.
            let prepared = self.prepare(classes, item, tally, &mut Vec::new()).await?;
            let Some(PreparedRecord { class, record }) = prepared else {
                continue;
            };
            let is_dead_letter = class.is_empty();
            let strictest;
            let class = if is_dead_letter {
                // A dead-letter record is the only trace of its event, so it gets the strictest
                // guarantees.
                strictest = Class { overload: Overload::Wait, ..classes.strictest() };
                &strictest
            } else {
                classes.get(&class)
            };
            if early.is_none() && !is_dead_letter && !self.keeps(class, is_slow, tally) {
                continue;
            }
            let size = record.key.as_ref().map_or(0, |key| key.len())
                + record.value.as_ref().map_or(0, |value| value.len());
            let Some(place) =
                self.try_reserve(class, size as u64 + RECORD_BYTES, &mut sent, tally).await?
            else {
                continue;
            };
            let producer = self.producer(class)?;
            match producer.send(record.clone()).await {
                Ok(delivery) => sent.push(InFlightRecord {
                    class: if is_dead_letter { String::new() } else { class.name.clone() },
                    overload: class.overload,
                    record,
                    delivery,
                    _lease: place,
                }),
                Err(_) if class.overload != Overload::Wait => {
                    tally.entry(class.name.clone()).or_default().shed += 1;
                }
                Err(error) => {
                    self.settle(&mut sent, tally).await?;
                    return Err(error.into());
                }
            }
        }
        self.settle(&mut sent, tally).await
    }

    /// Applies sampling and load shedding to one event of `class`. If the event is dropped, counts
    /// it in `tally` and returns false.
    fn keeps(&self, class: &Class, is_slow: bool, tally: &mut EventCounts) -> bool {
        match self.budget().sample_or_shed(class, is_slow) {
            SamplingDecision::Kept => return true,
            SamplingDecision::Sampled => tally.entry(class.name.clone()).or_default().sampled += 1,
            SamplingDecision::Shed => tally.entry(class.name.clone()).or_default().shed += 1,
        }
        false
    }

    /// Reserves space for an event in the pipe's memory budget. Returns `None` if the event is
    /// dropped by load shedding.
    async fn try_reserve<'a>(
        &'a self,
        class: &Class,
        bytes: u64,
        sent: &mut Vec<InFlightRecord<'a>>,
        tally: &mut EventCounts,
    ) -> Result<Option<MemoryLease<'a>>, WriteError> {
        let clock = &*self.client.env().clock;
        let deadline = clock.monotonic() + WRITE_TIMEOUT;
        loop {
            let mut memory_released = pin!(self.memory_released.notified());
            // Register before checking the budget, so that no release is missed.
            memory_released.as_mut().enable();
            let entry = self.budget().try_reserve(class, bytes);
            match entry {
                Admission::In => return Ok(Some(MemoryLease { writer: self, bytes })),
                Admission::Shed => {
                    tally.entry(class.name.clone()).or_default().shed += 1;
                    return Ok(None);
                }
                Admission::Wait | Admission::Busy if !sent.is_empty() => {
                    self.settle(sent, tally).await?
                }
                Admission::Busy => return Err(WriteError::Busy),
                Admission::Wait => {
                    self.budget().wait(bytes);
                    let waiting = Waiting { writer: self, bytes };
                    let waited = timer::until(clock, deadline, memory_released).await;
                    drop(waiting);
                    waited.map_err(|timer::Elapsed| WriteError::Busy)?;
                }
            }
        }
    }

    /// Awaits the acknowledgements of the in-flight records. A failed record counts as dropped by
    /// load shedding if its event class allows shedding.
    async fn settle(
        &self,
        sent: &mut Vec<InFlightRecord<'_>>,
        tally: &mut EventCounts,
    ) -> Result<(), WriteError> {
        let mut failure = None;
        for InFlightRecord { class, overload, record, delivery, _lease } in sent.drain(..) {
            let written = match delivery.await {
                Ok(_) => Ok(true),
                Err(error) if is_record_rejection(&error) && !class.is_empty() => {
                    self.resend_alone(record).await
                }
                Err(error) => Err(error.into()),
            };
            if class.is_empty() {
                failure = failure.or(written.err());
                continue;
            }
            let counts = tally.entry(class).or_default();
            match written {
                Ok(true) => counts.written += 1,
                Ok(false) => counts.errors += 1,
                Err(_) if overload != Overload::Wait => counts.shed += 1,
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        failure.map_or(Ok(()), Err)
    }

    /// Sends a record of a rejected batch in a batch of its own. If it is rejected again, writes it
    /// to the dead-letter topic and returns false.
    async fn resend_alone(&self, record: ProducerRecord) -> Result<bool, WriteError> {
        // The lock keeps the records of other senders out of the batch.
        let mut cached = self.resender.lock().await;
        let producer = match &*cached {
            Some(producer) => producer.clone(),
            None => {
                let config = ProducerConfig { linger: Duration::ZERO, ..producer_config() };
                cached.insert(Producer::new(&self.client, config)?).clone()
            }
        };
        let reason = match producer.send(record.clone()).await?.await {
            Ok(_) => return Ok(true),
            Err(error) if is_record_rejection(&error) => error.to_string(),
            Err(error) => return Err(error.into()),
        };
        let letter =
            self.dead_letter(&self.classes(), DeadLetter::rejected(record, reason)).await?;
        producer.send(letter).await?.await?;
        Ok(false)
    }
}

fn producer_config() -> ProducerConfig {
    ProducerConfig {
        batch_bytes: BATCH_BYTES,
        request_bytes_max: RECORD_BYTES_MAX,
        block_max: WRITE_TIMEOUT,
        delivery_timeout: WRITE_TIMEOUT,
        create_topics: false,
        ..ProducerConfig::default()
    }
}

/// A guard for an event that waits for memory. Dropping it subtracts the event from the memory
/// budget's waiting bytes.
struct Waiting<'a> {
    writer: &'a SourceWriter,
    bytes: u64,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.writer.budget().waited(self.bytes);
    }
}
