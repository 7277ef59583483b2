//! Produces the demo's log lines as events, with one producer per importance level (critical,
//! normal or debug).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use keld_client::{Client, Delivery, Producer, ProducerConfig, ProducerRecord};
use keld_env::Env;
use keld_record::Header;
use keld_types::{RequiredAcks, TopicName};

use super::event::{Criticality, Event};
use super::event_counts::EventCounts;
use super::input_logs::Source;

/// The maximum number of records awaiting an ack. The producers' buffer memory also limits that
/// number.
const WINDOW: usize = 5_000;

/// The number of record keys over which the log events of one program are spread. With a single
/// key, they would all go to one partition and one consumer.
const KEYS: usize = 16;

/// The number of chunks into which the log lines are split to spread their sending over time.
const PIECES: usize = 50;

/// The location of a log line: the index of its input file and its byte range there.
#[derive(Clone, Debug)]
pub(crate) struct Line {
    source: usize,
    range: std::ops::Range<usize>,
    number: usize,
}

/// The locations of all lines in all input files, in order.
pub(crate) fn lines(sources: &[Source]) -> Vec<Line> {
    let mut lines = Vec::new();
    for (source, input) in sources.iter().enumerate() {
        let start = input.text.as_ptr() as usize;
        for line in input.events() {
            // `events` gives slices of the text, so the difference is the position in it.
            let at = line.as_ptr() as usize - start;
            lines.push(Line { source, range: at..at + line.len(), number: lines.len() });
        }
    }
    lines
}

/// Creates the demo's three producers, for critical, normal and debug events in that order. Each
/// has its own `acks` and linger time.
pub(crate) fn producers(client: &Client) -> anyhow::Result<[Producer; 3]> {
    let with = |acks, idempotence, linger_ms| {
        let linger = Duration::from_millis(linger_ms);
        Producer::new(client, ProducerConfig { acks, idempotence, linger, ..Default::default() })
    };
    Ok([
        with(RequiredAcks::AllInSync, true, 0)?,
        with(RequiredAcks::AllInSync, true, 5)?,
        with(RequiredAcks::Leader, false, 50)?,
    ])
}

/// Produces the demo's log lines as records.
#[derive(Debug)]
pub(crate) struct Publisher {
    producers: [Producer; 3],
    tally: Arc<EventCounts>,
    now_ms: i64,
}

impl Publisher {
    pub(crate) fn new(
        client: &Client,
        tally: Arc<EventCounts>,
        now_ms: i64,
    ) -> anyhow::Result<Self> {
        let producers = producers(client)?;
        Ok(Self { producers, tally, now_ms })
    }

    /// Produces the log `lines` as records, paced over the duration `over`, and waits for all acks.
    pub(crate) async fn publish(
        &self,
        env: &Env,
        sources: &[Source],
        lines: &[Line],
        over: Duration,
    ) -> anyhow::Result<()> {
        let began = env.clock.monotonic();
        for (number, piece) in (1u32..).zip(lines.chunks(lines.len().div_ceil(PIECES).max(1))) {
            self.publish_piece(sources, piece).await?;
            let due = began + over * number / PIECES as u32;
            if due > env.clock.monotonic() {
                env.clock.sleep_until(due).await;
            }
        }
        Ok(())
    }

    async fn publish_piece(&self, sources: &[Source], lines: &[Line]) -> anyhow::Result<()> {
        let mut waiting: Vec<(Criticality, Bytes, Delivery)> = Vec::with_capacity(WINDOW);
        for line in lines {
            let Some(source) = sources.get(line.source) else { continue };
            let Some(text) = source.text.get(line.range.clone()) else { continue };
            let event = Event::parse(text, source.name());
            let level = event.criticality();
            let record = self.record(&event, level, text, line.number);
            let value = record.value.clone().unwrap_or_default();
            let delivery = self.producers[level as usize].send(record).await?;
            waiting.push((level, value, delivery));
            if waiting.len() == WINDOW {
                self.settle(&mut waiting).await?;
            }
        }
        self.settle(&mut waiting).await
    }

    async fn settle(
        &self,
        waiting: &mut Vec<(Criticality, Bytes, Delivery)>,
    ) -> anyhow::Result<()> {
        for (level, value, delivery) in waiting.drain(..) {
            delivery.await?;
            self.tally.wrote(level, &value);
        }
        Ok(())
    }

    fn record(
        &self,
        event: &Event<'_>,
        level: Criticality,
        text: &str,
        number: usize,
    ) -> ProducerRecord {
        let mut record = ProducerRecord::new(
            TopicName::new(level.topic()),
            Bytes::copy_from_slice(text.as_bytes()),
        )
        .with_key(format!("{}/{}", event.source, number % KEYS));
        record.timestamp = Some(event.time_ms.unwrap_or(self.now_ms).min(self.now_ms));
        record.headers.push(Header::new("level", event.level.name()));
        if let Some(word) = event.because {
            record.headers.push(Header::new("because", word.to_owned()));
        }
        record
    }

    /// Closes the producers that published the demo's log lines.
    pub(crate) async fn finish(self) -> anyhow::Result<()> {
        for producer in self.producers {
            producer.close(super::STALL_TIMEOUT).await?;
        }
        Ok(())
    }
}
