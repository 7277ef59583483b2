//! Records sent and read with their times: what `keld bench` and Kafka's scripts for it share.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt};
use hdrhistogram::Histogram;
use keld_client::{ClientError, Consumer, Delivery, Producer, ProducerRecord};
use keld_env::{Clock, Env, Monotonic, Random};
use keld_types::TopicName;
use tokio::sync::{mpsc, oneshot};

use crate::failure::{Failure, Outcome};

/// The longest time that is told apart from longer ones.
const TIME_MAX: Duration = Duration::from_secs(3600);

/// Records whose answers are waited for; the producer's memory is the other bound.
const UNDER_WAY_MAX: usize = 200_000;

/// Letters that records are cut from.
const LETTERS_MIN: usize = 1 << 20;

/// What was counted.
#[derive(Clone, Debug)]
pub(crate) struct Figures {
    pub(crate) records: u64,
    pub(crate) bytes: u64,
    /// In microseconds.
    times: Histogram<u64>,
}

impl Default for Figures {
    fn default() -> Self {
        let most = u64::try_from(TIME_MAX.as_micros()).unwrap_or(u64::MAX);
        let times = Histogram::new_with_bounds(1, most, 3).expect("the bounds are in order");
        Self { records: 0, bytes: 0, times }
    }
}

impl Figures {
    pub(crate) fn count(&mut self, bytes: usize) {
        self.records += 1;
        self.bytes += bytes as u64;
    }

    pub(crate) fn time(&mut self, time: Duration) {
        self.times.saturating_record(u64::try_from(time.as_micros()).unwrap_or(u64::MAX).max(1));
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.records += other.records;
        self.bytes += other.bytes;
        self.times.add(&other.times).expect("both have the same bounds");
    }

    /// The time that this part of all did not exceed, in milliseconds; none without times.
    pub(crate) fn quantile_ms(&self, part: f64) -> Option<f64> {
        (!self.times.is_empty()).then(|| self.times.value_at_quantile(part) as f64 / 1000.0)
    }

    pub(crate) fn mean_ms(&self) -> f64 {
        self.times.mean() / 1000.0
    }

    pub(crate) fn max_ms(&self) -> f64 {
        self.times.max() as f64 / 1000.0
    }
}

/// Figures that a task adds to while somebody shows them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally(Arc<Mutex<Counted>>);

#[derive(Debug, Default)]
struct Counted {
    all: Figures,
    /// Since they were taken last.
    recent: Figures,
    failed: u64,
    failure: Option<ClientError>,
}

impl Tally {
    fn counted(&self) -> MutexGuard<'_, Counted> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn add(&self, bytes: usize, time: Option<Duration>) {
        let mut counted = self.counted();
        let Counted { all, recent, .. } = &mut *counted;
        for figures in [all, recent] {
            figures.count(bytes);
            if let Some(time) = time {
                figures.time(time);
            }
        }
    }

    pub(crate) fn all(&self) -> Figures {
        self.counted().all.clone()
    }

    /// What was added since the last call.
    pub(crate) fn take_recent(&self) -> Figures {
        std::mem::take(&mut self.counted().recent)
    }

    /// How many records were not written, and why the first was not.
    pub(crate) fn check(&self) -> Outcome {
        let counted = self.counted();
        let Some(error) = counted.failure.clone() else { return Ok(()) };
        let Failure::Failed { message, hint } = error.into() else { return Err(Failure::Silent) };
        let message = format!("{} records were not written: {message}", counted.failed);
        Err(Failure::Failed { message, hint })
    }
}

/// Random letters: what they are made of does not matter, but that they cannot be compressed to
/// nothing.
#[derive(Clone, Debug)]
pub(crate) struct Letters {
    text: Bytes,
    size: usize,
}

impl Letters {
    /// For records of this size.
    pub(crate) fn new(random: &dyn Random, size: usize) -> Self {
        let length = size.saturating_mul(2).max(LETTERS_MIN);
        let mut text = Vec::with_capacity(length + 8);
        while text.len() < length {
            text.extend(random.next_u64().to_be_bytes().map(|byte| b'A' + byte % 26));
        }
        Self { text: text.into(), size }
    }

    /// The value of a record by its number.
    pub(crate) fn value(&self, number: u64) -> Bytes {
        let places = (self.text.len() - self.size).max(1) as u64;
        // A prime step, so that neighbours differ.
        let at = usize::try_from(number.wrapping_mul(7919) % places).unwrap_or(0);
        self.text.slice(at..at + self.size)
    }
}

/// What is sent.
#[derive(Clone, Debug)]
pub(crate) struct Load {
    pub(crate) topic: TopicName,
    /// Records a second; as many as go when there is none.
    pub(crate) rate: Option<f64>,
    /// The most records.
    pub(crate) records: u64,
    /// When to end.
    pub(crate) until: Option<Monotonic>,
}

/// Sends records until all are sent or time is up, and waits for their answers.
pub(crate) async fn produce(
    env: &Env,
    producer: &Producer,
    load: &Load,
    tally: &Tally,
    value: impl Fn(u64, Monotonic) -> Bytes,
) -> Outcome {
    let clock = &*env.clock;
    let (sent, answers) = mpsc::channel(UNDER_WAY_MAX);
    let (over, end) = oneshot::channel::<()>();
    let collecting = collect(Arc::clone(&env.clock), answers, tally.clone(), over);
    env.spawn.spawn("collect answers", Box::pin(collecting));
    let began = clock.monotonic();
    for number in 0..load.records {
        if let Some(rate) = load.rate {
            let due = began + Duration::from_secs_f64(number as f64 / rate);
            if due > clock.monotonic() {
                clock.sleep_until(due).await;
            }
        }
        let at = clock.monotonic();
        if load.until.is_some_and(|until| at >= until) {
            break;
        }
        let record = ProducerRecord::new(load.topic.clone(), value(number, at));
        let bytes = record.value.as_ref().map_or(0, Bytes::len);
        let delivery = producer.send(record).await?;
        if sent.send(Sent { delivery, at, bytes }).await.is_err() {
            break;
        }
    }
    drop(sent);
    producer.flush().await;
    // An error is the end as well.
    end.await.ok();
    tally.check()
}

/// A record on its way.
#[derive(Debug)]
struct Sent {
    delivery: Delivery,
    at: Monotonic,
    bytes: usize,
}

async fn answer(sent: Sent) -> (Option<ClientError>, Monotonic, usize) {
    (sent.delivery.await.err(), sent.at, sent.bytes)
}

/// Notes when answers come, beside the task that sends.
async fn collect(
    clock: Arc<dyn Clock>,
    mut sent: mpsc::Receiver<Sent>,
    tally: Tally,
    over: oneshot::Sender<()>,
) {
    let mut under_way = FuturesUnordered::new();
    let mut is_open = true;
    while is_open || !under_way.is_empty() {
        tokio::select! {
            biased;
            Some((failure, at, bytes)) = under_way.next() => match failure {
                None => tally.add(bytes, Some(clock.monotonic() - at)),
                Some(error) => {
                    let mut counted = tally.counted();
                    counted.failed += 1;
                    counted.failure.get_or_insert(error);
                }
            },
            next = sent.recv(), if is_open => match next {
                Some(sent) => under_way.push(answer(sent)),
                None => is_open = false,
            },
        }
    }
    over.send(()).ok();
}

/// Reads until so many records came, or time is up, or nothing came for a while.
pub(crate) async fn consume(
    env: &Env,
    consumer: &mut Consumer,
    tally: &Tally,
    (records, until, patience): (u64, Option<Monotonic>, Duration),
) -> Outcome {
    let clock = &*env.clock;
    let (mut read, mut heard) = (0, clock.monotonic());
    while read < records {
        let found = consumer.poll(Duration::from_millis(100)).await?;
        let now = clock.monotonic();
        if !found.is_empty() {
            heard = now;
        }
        if now - heard > patience || until.is_some_and(|until| now >= until) {
            break;
        }
        read += found.len() as u64;
        for record in &found {
            let parts = record.key.iter().chain(&record.value);
            tally.add(parts.map(Bytes::len).sum(), None);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_of_two_rounds_are_added() {
        let mut figures = Figures::default();
        assert_eq!(figures.quantile_ms(0.5), None);
        let mut other = Figures::default();
        for ms in 1..=50 {
            figures.count(10);
            figures.time(Duration::from_millis(ms));
            other.count(10);
            other.time(Duration::from_millis(ms + 50));
        }
        figures.add(&other);
        assert_eq!((figures.records, figures.bytes), (100, 1000));
        let near =
            |found: Option<f64>, wanted: f64| (found.expect("times") / wanted - 1.0).abs() < 0.01;
        assert!(near(figures.quantile_ms(0.5), 50.0) && near(figures.quantile_ms(0.99), 99.0));
        figures.time(Duration::MAX);
        assert!(figures.max_ms() >= 3_600_000.0);
    }

    #[test]
    fn records_differ_and_have_their_size() {
        let env = keld_env::os::OsRuntime::start(1, 1).expect("threads").env();
        let letters = Letters::new(&*env.random, 100);
        assert_eq!(letters.value(0).len(), 100);
        assert_ne!(letters.value(0), letters.value(1));
        assert!(letters.value(u64::MAX).iter().all(u8::is_ascii_uppercase));
        assert_eq!(Letters::new(&*env.random, 0).value(5).len(), 0);
    }
}
