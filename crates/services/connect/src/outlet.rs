//! From a source into topics: steps, classes, room, and one producer a class.
//!
//! An event takes its bytes from the pipe's room until it is written, so what is held in memory has a
//! bound, and chatter leaves to critical events what their priority says. Whoever has to wait first
//! waits for what it has sent itself: nobody waits for one who waits.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use keld_client::{Client, ClientError, Delivery, Producer, ProducerConfig, ProducerRecord};
use keld_pipes::{Class, Classes, Counts, Entry, Item, Overload, Pipe, Room, Sifted, Way};
use keld_record::Header;
use keld_transport::timer;
use keld_types::{RequiredAcks, TopicName};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use crate::job::Job;
use crate::letters::letter;
use crate::lookups::Lookups;
use crate::report::Report;
use crate::topics::Topics;
use crate::turns::Turns;

/// How long an event may wait for room, and then for its topic. Senders give up after a minute.
const PATIENCE: Duration = Duration::from_secs(20);

/// What a record takes in memory beside its bytes.
const RECORD_BYTES: u64 = 200;

/// Five batches are under way at most, and may each wait for a disk: small ones would bound a pipe.
pub(crate) const BATCH_BYTES: usize = 128 << 10;

/// Events of a sender that are worked on before others have their turn.
pub(crate) const TURN_EVENTS: usize = 64;

/// What a source hands over. Chatter that is left out never becomes an item, which is most of the work.
pub(crate) trait Arrival {
    /// The level that its item will have, if a glance tells it.
    fn level(&self) -> Option<&str>;
    fn into_item(self) -> Item;
}

impl Arrival for Item {
    fn level(&self) -> Option<&str> {
        self.class.is_none().then_some(&self.level)
    }

    fn into_item(self) -> Item {
        self
    }
}

/// What became of events by class.
pub(crate) type Tally = BTreeMap<String, Counts>;

/// Why events were not taken. Some of them may be written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Refused {
    /// Come again later.
    Busy,
    /// They cannot be written; the text says why.
    Failed(String),
}

impl Refused {
    pub(crate) fn reason(&self) -> String {
        match self {
            Self::Busy => {
                "there is no room for more events now: the cluster is slower than its senders"
            }
            Self::Failed(reason) => reason,
        }
        .to_owned()
    }
}

impl From<ClientError> for Refused {
    fn from(error: ClientError) -> Self {
        Self::Failed(error.to_string())
    }
}

/// See the module's documentation.
#[derive(Debug)]
pub(crate) struct Outlet {
    client: Client,
    pipe: Arc<Pipe>,
    /// The class of all that comes, if it has one.
    class: String,
    classes: watch::Receiver<Arc<Classes>>,
    lookups: Arc<Lookups>,
    made: Mutex<Made>,
    room: Mutex<Room>,
    /// Somebody has left the room.
    left: Notify,
    turns: Turns,
    report: Arc<Report>,
    /// The pipe ends: nothing more is taken.
    end: CancellationToken,
}

/// What was made for the classes as they are.
#[derive(Debug)]
struct Made {
    classes: Arc<Classes>,
    topics: Arc<Topics>,
    producers: BTreeMap<String, Producer>,
}

/// An item that is ready to be written.
pub(crate) struct Ready {
    /// The name of its class.
    pub(crate) class: String,
    pub(crate) record: ProducerRecord,
}

/// A record under way, with its place in the room.
struct Sent<'a> {
    class: String,
    overload: Overload,
    delivery: Delivery,
    _place: Place<'a>,
}

struct Place<'a> {
    outlet: &'a Outlet,
    bytes: u64,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.outlet.room().leave(self.bytes);
        self.outlet.left.notify_waiters();
    }
}

impl Outlet {
    /// For a pipe that goes into topics.
    pub(crate) fn new(job: &Job, lookups: &Arc<Lookups>) -> Self {
        let Job { place, pipe, classes, report, end } = job.clone();
        let client = place.client;
        let (class, memory_bytes) = match &pipe.way {
            Way::In { class, memory_bytes, .. } => (class.clone(), *memory_bytes),
            // Nothing comes into such a pipe.
            Way::Out { .. } => (String::new(), 0),
        };
        let made = Made {
            classes: Arc::clone(&classes.borrow()),
            topics: Arc::new(Topics::new(&client)),
            producers: BTreeMap::new(),
        };
        Self {
            client,
            pipe,
            class,
            classes,
            lookups: Arc::clone(lookups),
            made: Mutex::new(made),
            room: Mutex::new(Room::new(memory_bytes)),
            left: Notify::new(),
            turns: Turns::new(),
            report,
            end: end.child_token(),
        }
    }

    /// Completes when items can be carried on, unless that takes too long.
    pub(crate) async fn ready(&self) -> Result<(), Refused> {
        let clock = &*self.client.env().clock;
        let ready = timer::until(clock, clock.monotonic() + PATIENCE, self.lookups.ready()).await;
        let reason = "what `enrich` or `convert` need is still being read";
        ready.map_err(|timer::Elapsed| Refused::Failed(reason.to_owned()))
    }

    /// Gives way before a piece of long work.
    pub(crate) async fn turn(&self) {
        self.turns.next(self.client.env().clock.monotonic()).await;
    }

    fn room(&self) -> MutexGuard<'_, Room> {
        self.room.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What was made, anew where the classes have changed.
    fn made(&self) -> MutexGuard<'_, Made> {
        let mut made = self.made.lock().unwrap_or_else(PoisonError::into_inner);
        let classes = self.classes.borrow();
        if !Arc::ptr_eq(&classes, &made.classes) {
            *made = Made {
                classes: Arc::clone(&classes),
                topics: Arc::new(Topics::new(&self.client)),
                producers: BTreeMap::new(),
            };
        }
        made
    }

    /// The classes as they are now.
    pub(crate) fn classes(&self) -> Arc<Classes> {
        Arc::clone(&self.made().classes)
    }

    fn producer(&self, class: &Class) -> Result<Producer, ClientError> {
        let mut made = self.made();
        if let Some(producer) = made.producers.get(&class.name) {
            return Ok(producer.clone());
        }
        let config = ProducerConfig {
            acks: class.acks,
            idempotence: class.acks == RequiredAcks::AllInSync,
            // Those who wait for an answer wait for this, too; the others come in large numbers.
            linger: Duration::from_millis(if class.overload == Overload::Wait { 0 } else { 5 }),
            batch_bytes: BATCH_BYTES,
            block_max: PATIENCE,
            delivery_timeout: PATIENCE,
            create_topics: false,
            ..ProducerConfig::default()
        };
        // Quotas go by this name: chatter uses up its own.
        let mut own = self.client.config().clone();
        own.client_id = format!("{}-{}", own.client_id, class.name);
        let producer = Producer::new(&Client::lazy(self.client.env().clone(), own), config)?;
        made.producers.insert(class.name.clone(), producer.clone());
        Ok(producer)
    }

    /// Carries out the steps and says where an item goes. Nothing if its way ends; what cannot be done
    /// becomes a letter, which has no class.
    pub(crate) async fn prepare(
        &self,
        classes: &Classes,
        mut item: Item,
        tally: &mut Tally,
    ) -> Result<Option<Ready>, Refused> {
        self.lookups.ready().await;
        let carried = self.lookups.carry(&mut item);
        let class = self.pipe.class_of(classes, &item);
        match carried {
            Ok(true) => {}
            Ok(false) => {
                tally.entry(class.name.clone()).or_default().filtered += 1;
                return Ok(None);
            }
            Err((stage, reason)) => {
                tally.entry(class.name.clone()).or_default().errors += 1;
                let record = letter(&self.pipe, &item, &stage, &reason);
                self.ensure(record.topic.as_str(), classes, None).await?;
                return Ok(Some(Ready { class: String::new(), record }));
            }
        }
        let (topic, is_of_class) = self.pipe.topic_of(class, &item);
        self.ensure(&topic, classes, is_of_class.then_some(class)).await?;
        let value = item.bytes();
        let headers = item.headers.into_iter().map(|(key, value)| Header { key, value });
        let record = ProducerRecord {
            topic: TopicName::new(topic),
            partition: None,
            timestamp: Some(item.timestamp_ms),
            key: item.key,
            value,
            headers: headers.collect(),
        };
        Ok(Some(Ready { class: class.name.clone(), record }))
    }

    /// Sees to it that a topic is there, which may be one class's own.
    async fn ensure(
        &self,
        topic: &str,
        classes: &Classes,
        class: Option<&Class>,
    ) -> Result<(), Refused> {
        let topics = Arc::clone(&self.made().topics);
        if topics.has(topic) {
            return Ok(());
        }
        let made = match class {
            Some(class) => topics.ensure(topic, class, true).await,
            None if !self.class.is_empty() => {
                topics.ensure(topic, classes.get(&self.class), false).await
            }
            None => topics.ensure(topic, &classes.strictest(), false).await,
        };
        Ok(made?)
    }

    /// Writes items, and completes when the promises of all their classes hold.
    pub(crate) async fn write(&self, items: Vec<impl Arrival>) -> Result<Tally, Refused> {
        let mut tally = Tally::new();
        let written = self.write_counted(items, &mut tally).await;
        self.report.count(tally.clone());
        written.map(|()| tally)
    }

    async fn write_counted(
        &self,
        items: Vec<impl Arrival>,
        tally: &mut Tally,
    ) -> Result<(), Refused> {
        if self.end.is_cancelled() {
            return Err(Refused::Failed("the pipe is paused, or gone".to_owned()));
        }
        let classes = self.classes();
        let mut sent = Vec::new();
        let clock = &*self.client.env().clock;
        let (mut is_slow, mut worked) = (self.turns.are_short(clock.monotonic()), 0);
        for item in items {
            let early = item.level().and_then(|it| self.pipe.class_before_steps(&classes, it));
            if early.is_some_and(|class| !self.keeps(class, is_slow, tally)) {
                continue;
            }
            worked += 1;
            if worked % TURN_EVENTS == 0 {
                self.turn().await;
                is_slow = self.turns.are_short(clock.monotonic());
            }
            let item = item.into_item();
            let Some(Ready { class, record }) = self.prepare(&classes, item, tally).await? else {
                continue;
            };
            let is_letter = class.is_empty();
            let strictest;
            let class = if is_letter {
                // It is worth as much as the most critical event: nobody else tells of it.
                strictest = classes.strictest();
                &strictest
            } else {
                classes.get(&class)
            };
            if early.is_none() && !self.keeps(class, is_slow, tally) {
                continue;
            }
            let size = record.key.as_ref().map_or(0, |key| key.len())
                + record.value.as_ref().map_or(0, |value| value.len());
            let Some(place) =
                self.enter(class, size as u64 + RECORD_BYTES, &mut sent, tally).await?
            else {
                continue;
            };
            let producer = self.producer(class)?;
            match producer.send(record).await {
                Ok(delivery) => sent.push(Sent {
                    class: if is_letter { String::new() } else { class.name.clone() },
                    overload: class.overload,
                    delivery,
                    _place: place,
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

    /// Whether an event of a class goes on; it is counted if not.
    fn keeps(&self, class: &Class, is_slow: bool, tally: &mut Tally) -> bool {
        match self.room().sift(class, is_slow) {
            Sifted::Kept => return true,
            Sifted::Sampled => tally.entry(class.name.clone()).or_default().sampled += 1,
            Sifted::Shed => tally.entry(class.name.clone()).or_default().shed += 1,
        }
        false
    }

    /// Finds a place for so many bytes; none where the event is not wanted.
    async fn enter<'a>(
        &'a self,
        class: &Class,
        bytes: u64,
        sent: &mut Vec<Sent<'a>>,
        tally: &mut Tally,
    ) -> Result<Option<Place<'a>>, Refused> {
        let clock = &*self.client.env().clock;
        let deadline = clock.monotonic() + PATIENCE;
        loop {
            let mut left = pin!(self.left.notified());
            // Counts from here on, so that nobody leaves unseen between the look and the wait.
            left.as_mut().enable();
            let entry = self.room().enter(class, bytes);
            match entry {
                Entry::In => return Ok(Some(Place { outlet: self, bytes })),
                Entry::Shed => {
                    tally.entry(class.name.clone()).or_default().shed += 1;
                    return Ok(None);
                }
                Entry::Wait | Entry::Busy if !sent.is_empty() => self.settle(sent, tally).await?,
                Entry::Busy => return Err(Refused::Busy),
                Entry::Wait => {
                    self.room().wait(bytes);
                    let waiting = Waiting { outlet: self, bytes };
                    let waited = timer::until(clock, deadline, left).await;
                    drop(waiting);
                    waited.map_err(|timer::Elapsed| Refused::Busy)?;
                }
            }
        }
    }

    /// Waits until what was sent is written. Of classes that may be shed, what is not written is.
    async fn settle(&self, sent: &mut Vec<Sent<'_>>, tally: &mut Tally) -> Result<(), Refused> {
        let mut failure = None;
        for Sent { class, overload, delivery, _place } in sent.drain(..) {
            let written = delivery.await;
            if class.is_empty() {
                failure = failure.or(written.err());
                continue;
            }
            let counts = tally.entry(class).or_default();
            match written {
                Ok(_) => counts.written += 1,
                Err(_) if overload != Overload::Wait => counts.shed += 1,
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        failure.map_or(Ok(()), |error| Err(error.into()))
    }
}

/// Takes a wait back however it ends.
struct Waiting<'a> {
    outlet: &'a Outlet,
    bytes: u64,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.outlet.room().waited(self.bytes);
    }
}
