//! Builds dead-letter records with Kafka Connect's `__connect.errors.*` headers, and reads them back
//! (`docs/design/dead-letters-and-masks.md#dead-letters`).
//!
//! A dead letter has the whole original record, or the pipe stops.

pub(crate) mod pending_changes;
mod sealing;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use keld_client::{Client, ProducerRecord};
use keld_env::Monotonic;
use keld_pipes::change_event::ORDER;
use keld_pipes::{
    Change, Item, OriginalForm, OriginalRecord, Payload, Pipe, PipeDirection, RecordKind,
};
use keld_record::{Header, Record};
use keld_types::{PartitionIndex, TopicName, TopicPartition};
use tokio::sync::{Mutex, OnceCell};

use self::sealing::SealingKey;
use crate::config_store::PipeStore;
use crate::output_topics::{RECORD_BYTES_MAX, batch_bytes};
use crate::partition_scan::{PartitionScan, stored_item};
use crate::pipe_context::{PipeContext, group_id};
use crate::pipe_error::PipeError;

/// The maximum length in characters of the error message in a dead-letter record. The message may
/// quote the failed record.
const REASON_CHARS_MAX: usize = 1000;

/// The prefix of the headers that describe the failure.
const PREFIX: &str = "__connect.errors.";

/// The header with the reason.
pub(crate) const REASON: &str = "__connect.errors.exception.message";

/// The header of a dead letter that stands for a change of a table, which its destination now lacks.
pub(crate) const IS_CHANGE: &str = "__connect.errors.keld.change";

/// The header with the encrypted original record.
const ORIGINAL: &str = "__keld.original";

/// How long fetched input serves further dead letters. The topic may be recreated.
const FETCHED_AGE_MAX: Duration = Duration::from_secs(1);

/// A record that a pipe cannot deliver, with the stage and reason of the failure.
#[derive(Debug)]
pub(crate) struct DeadLetter {
    /// The record that the pipe could not deliver, as the transforms have left it.
    pub(crate) item: Item,
    /// The pipe stage at which the record failed: `source`, `schema`, `step.N` (transform N), `produce` or
    /// `sink`.
    pub(crate) stage: String,
    pub(crate) reason: String,
}

/// The pipe that has written a dead letter, and the record that it stands for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LetterOrigin<'a> {
    /// The pipe's name.
    pub pipe: &'a str,
    /// The input topic, or the output topic of a source, or empty.
    pub topic: &'a str,
    /// The partition and the offset of a consumed record.
    pub position: Option<(i32, i64)>,
    /// The timestamp of that record.
    pub timestamp_ms: Option<i64>,
    /// Whether the pipe's destination has rejected it, and not a transform.
    pub is_rejected_by_sink: bool,
}

/// Builds and opens the dead letters of one pipe.
#[derive(Debug)]
pub(crate) struct DeadLetters {
    client: Client,
    pipe: Arc<Pipe>,
    is_standalone: bool,
    key: OnceCell<Option<SealingKey>>,
    inputs: Mutex<Inputs>,
}

/// Input records, by topic, partition and offset. They are read again after a failure, so that
/// records that succeed need no copy.
#[derive(Debug, Default)]
struct Inputs {
    items: BTreeMap<(String, i32, i64), Item>,
    /// `None` for the records of a redrive, which their topic may no longer have.
    fetched_at: Option<Monotonic>,
}

impl DeadLetter {
    /// Creates the dead-letter entry for a record that its output topic rejects for `reason`.
    pub(crate) fn rejected(record: ProducerRecord, reason: String) -> Self {
        let item = Item {
            topic: record.topic.to_string(),
            timestamp_ms: record.timestamp.unwrap_or(-1),
            key: record.key,
            value: record.value.map_or(Payload::Nothing, Payload::Bytes),
            headers: record.headers.into_iter().map(|it| (it.key, it.value)).collect(),
            ..Item::default()
        };
        Self { item, stage: "produce".to_owned(), reason }
    }

    /// The original of a source's [rejected](Self::rejected) record, whose input is gone.
    pub(crate) fn as_output(&self) -> OriginalRecord {
        OriginalRecord { form: OriginalForm::Output, ..OriginalRecord::of(&self.item) }
    }

    fn into_record(self, pipe: &Pipe) -> ProducerRecord {
        let Self { item, stage, reason } = self;
        let value = item.bytes();
        let mut headers: Vec<Header> =
            item.headers.into_iter().map(|(key, value)| Header { key, value }).collect();
        let is_consumed = matches!(pipe.way, PipeDirection::Out { .. });
        for (name, value) in [
            ("topic", Some(item.topic).filter(|topic| !topic.is_empty())),
            ("partition", is_consumed.then(|| item.partition.to_string())),
            ("offset", is_consumed.then(|| item.offset.to_string())),
            ("timestamp", is_consumed.then(|| item.timestamp_ms.to_string())),
            ("connector.name", Some(pipe.name.clone())),
            ("class.name", Some(pipe.kind().name.to_owned())),
            ("stage", Some(stage)),
            ("exception.message", Some(reason.chars().take(REASON_CHARS_MAX).collect())),
        ] {
            headers.extend(value.map(|it| Header::new(format!("{PREFIX}{name}"), it)));
        }
        let topic = TopicName::new(pipe.errors.as_str());
        ProducerRecord { topic, partition: None, timestamp: None, key: item.key, value, headers }
    }
}

impl<'a> LetterOrigin<'a> {
    /// Returns `None` unless a pipe has written `letter`.
    pub fn of(letter: &'a Record) -> Option<Self> {
        Self::of_headers(&letter.headers)
    }

    /// Like [`Self::of`], for the `headers` of a dead letter.
    pub fn of_headers(headers: &'a [Header]) -> Option<Self> {
        let text = |name: &str| {
            str::from_utf8(Header::last_value(headers, &format!("{PREFIX}{name}"))?).ok()
        };
        // Kafka Connect has the name of a Java class here.
        text("class.name").filter(|kind| !kind.contains('.'))?;
        let position = || Some((text("partition")?.parse().ok()?, text("offset")?.parse().ok()?));
        Some(Self {
            pipe: text("connector.name")?,
            topic: text("topic").unwrap_or_default(),
            position: position(),
            timestamp_ms: text("timestamp").and_then(|it| it.parse().ok()),
            is_rejected_by_sink: text("stage") == Some("sink"),
        })
    }
}

impl DeadLetters {
    pub(crate) fn new(job: &PipeContext) -> Self {
        Self {
            client: job.worker.client.clone(),
            pipe: Arc::clone(&job.pipe),
            is_standalone: job.is_standalone,
            key: OnceCell::new(),
            inputs: Mutex::default(),
        }
    }

    /// Builds the record of at most `bytes_max` for a `letter` whose item has the position of a
    /// consumed record.
    pub(crate) async fn of_consumed(
        &self,
        mut letter: DeadLetter,
        bytes_max: usize,
    ) -> Result<ProducerRecord, PipeError> {
        let Item { topic, partition, offset, .. } = &letter.item;
        let skip = format!(
            ", or pause the pipe and run `keld group skip {} {topic} -p {partition} --offset {offset}`",
            group_id(&self.pipe)
        );
        let input = Box::pin(self.input(topic, *partition, *offset)).await?;
        if let Some(input) = &input {
            letter.item.timestamp_ms = input.timestamp_ms;
        }

        let original = input.as_ref().map(OriginalRecord::of);
        let is_change = letter.item.kind.is_change_event()
            || input.is_some_and(|it| {
                it.header(ORDER.as_bytes()).is_some()
                    || RecordKind::of(&it, false).is_change_event()
            });
        let mut record = self.sealed(letter, original, bytes_max).await?;
        record.headers.extend(is_change.then(|| Header::new(IS_CHANGE, "true")));
        self.check_size(record, bytes_max, &skip)
    }

    /// Builds the record of at most `bytes_max` for a source's `letter`.
    pub(crate) async fn of_source(
        &self,
        letter: DeadLetter,
        original: OriginalRecord,
        bytes_max: usize,
    ) -> Result<ProducerRecord, PipeError> {
        // The table has the row, and a redrive reads it from there.
        let is_in_table = self.pipe.captures_tables();
        let mut record = self.sealed(letter, (!is_in_table).then_some(original), bytes_max).await?;
        if is_in_table && batch_bytes(&record) > bytes_max {
            record.value = None;
        }
        self.check_size(record, bytes_max, ", or make the source's records smaller")
    }

    /// The record that `letter` stands for, from the letter or else from the input topic.
    pub(crate) async fn original(
        &self,
        letter: &Record,
        origin: LetterOrigin<'_>,
    ) -> Result<Option<OriginalRecord>, PipeError> {
        let sealed = Header::last_value(&letter.headers, ORIGINAL);
        let opened = self.key().await?.zip(sealed).and_then(|(key, sealed)| key.open(sealed));
        let original =
            opened.and_then(|bytes| OriginalRecord::decode(&bytes.into(), letter.value.as_ref()));
        let PipeDirection::Out { .. } = self.pipe.way else { return Ok(original) };

        // Any writer of the topic can set these headers.
        let position = origin.position.filter(|_| self.pipe.consumes(origin.topic));
        let Some((partition, offset)) = position else { return Ok(None) };
        if let Some(OriginalRecord { item, form }) = original {
            let item = Item { topic: origin.topic.to_owned(), partition, offset, ..item };
            return Ok(Some(OriginalRecord { item, form }));
        }

        // A recreated topic has another record at the offset.
        let input = Box::pin(self.input(origin.topic, partition, offset)).await?;
        let input = input.filter(|it| origin.timestamp_ms.is_none_or(|ms| ms == it.timestamp_ms));
        Ok(input.map(|item| OriginalRecord { item, form: OriginalForm::Input }))
    }

    /// Makes `items` the originals of the next dead letters, because they are processed again.
    pub(crate) async fn expect(&self, items: &[Item]) {
        let items = items.iter().map(|it| (position(it), it.clone())).collect();
        *self.inputs.lock().await = Inputs { items, fetched_at: None };
    }

    async fn input(
        &self,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> Result<Option<Item>, PipeError> {
        let clock = &*self.client.env().clock;
        let wanted = (topic.to_owned(), partition, offset);
        let mut inputs = self.inputs.lock().await;
        let is_fresh = inputs.fetched_at.is_none_or(|at| clock.monotonic() < at + FETCHED_AGE_MAX);
        if !is_fresh || !inputs.items.contains_key(&wanted) {
            let at = TopicPartition::new(TopicName::new(topic), PartitionIndex::new(partition));
            let known = self.client.refresh_topics([at.topic.clone()], false).await?;
            let count = known.topics.get(&at.topic).map_or(0, |it| it.partitions.len());
            if !usize::try_from(partition).is_ok_and(|index| index < count) {
                return Ok(None);
            }

            let mut scan = PartitionScan::open(&self.client, &at, offset..i64::MAX).await?;
            let mut records = Vec::new();
            while scan.next.get() <= offset
                && let Some(fetched) = scan.fetch().await?
            {
                records = fetched;
            }
            let items = records.into_iter().map(|record| stored_item(&at, record));
            let items = items.map(|item| (position(&item), item)).collect();
            *inputs = Inputs { items, fetched_at: Some(clock.monotonic()) };
        }
        Ok(inputs.items.get(&wanted).cloned())
    }

    /// The pipe's key, which the first dead letter creates. A pipe that is not stored has none.
    async fn key(&self) -> Result<Option<&SealingKey>, PipeError> {
        let read = async {
            if self.is_standalone {
                return Ok::<_, PipeError>(None);
            }
            let key = SealingKey::generate(&*self.client.env().random);
            let mut store = PipeStore::without_statuses(&self.client);
            let change = Change::LetterKey { pipe: self.pipe.name.clone(), key };
            store.note(&change).await.map_err(PipeError::unavailable)?;
            Ok(store.state().letter_keys.get(&self.pipe.name).and_then(|it| SealingKey::parse(it)))
        };
        Ok(self.key.get_or_try_init(|| Box::pin(read)).await?.as_ref())
    }

    async fn sealed(
        &self,
        letter: DeadLetter,
        original: Option<OriginalRecord>,
        bytes_max: usize,
    ) -> Result<ProducerRecord, PipeError> {
        let mut record = letter.into_record(&self.pipe);
        let Some(original) = original else { return Ok(record) };
        let Some(key) = self.key().await? else { return Ok(record) };
        let random = &*self.client.env().random;
        let header = |shown| Header::new(ORIGINAL, key.seal(original.encode(shown), random));

        record.headers.push(header(record.value.as_ref()));
        // The result of the transforms is only for reading, and can be derived again.
        if batch_bytes(&record) > bytes_max && record.value != original.item.bytes() {
            record.value = None;
        }
        Ok(record)
    }

    fn check_size(
        &self,
        record: ProducerRecord,
        bytes_max: usize,
        other_way: &str,
    ) -> Result<ProducerRecord, PipeError> {
        let bytes = batch_bytes(&record);
        if bytes <= bytes_max {
            return Ok(record);
        }

        let reason = Header::last_value(&record.headers, REASON).unwrap_or_default();
        let advice = match bytes <= RECORD_BYTES_MAX {
            true => "raise its max.message.bytes",
            false => "correct the cause",
        };
        Err(PipeError::data(format!(
            "a record was rejected ({}), and its dead letter has {bytes} bytes, more than the \
             {bytes_max} of topic {}: {advice}{other_way}",
            String::from_utf8_lossy(reason),
            self.pipe.errors
        )))
    }
}

/// Whether a dead letter has an encrypted original.
pub fn has_original(letter: &Record) -> bool {
    Header::last_value(&letter.headers, ORIGINAL).is_some()
}

fn position(item: &Item) -> (String, i32, i64) {
    (item.topic.clone(), item.partition, item.offset)
}
