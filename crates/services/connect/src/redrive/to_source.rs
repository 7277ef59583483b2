//! Passes redriven records through a source's transforms, beside the running source.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use keld_client::ProducerRecord;
use keld_pipes::{Item, OriginalForm, OriginalRecord};
use keld_record::Header;
use keld_security::acl::AclOperation;
use keld_types::TopicName;

use super::newer_records::{Age, Output, in_output};
use super::progress::{Letter, Progress};
use crate::dead_letters::DeadLetter;
use crate::lookup_table_loader::Lookups;
use crate::pipe_context::PipeContext;
use crate::pipe_error::PipeError;
use crate::preview;
use crate::source_writer::{EventCounts, SourceWriter};
use crate::step_runner::is_compacted;

/// The reason for a text that is no record on its own, such as a CSV row without its header.
const NO_RECORD: &str = "the source cannot read this text on its own: correct it, and add it to \
    the input again";

/// Processes every round of dead letters, each in one transaction.
pub(super) async fn run(
    job: &PipeContext,
    lookups: &Arc<Lookups>,
    progress: &mut Progress<'_>,
) -> Result<(), PipeError> {
    let writer = SourceWriter::new(job, lookups);
    while let Some(letters) = progress.next_letters().await? {
        let mut tally = EventCounts::new();
        let mut outputs = Vec::with_capacity(letters.len());
        for letter in &letters {
            outputs.push(Box::pin(records_of(job, &writer, progress, letter, &mut tally)).await?);
            writer.turn().await;
        }

        let ages = ages(job, &outputs).await?;
        let aged: Vec<_> = letters.iter().map(|it| &it.record).zip(ages).collect();
        let is_kept = progress.keep_newest(&aged).await?;
        let kept = outputs.into_iter().zip(is_kept).filter(|(_, is_kept)| *is_kept);
        let kept: Vec<Vec<ProducerRecord>> = kept.map(|(records, _)| records).collect();

        let count = kept.len() as u64;
        let rejected = Box::pin(write(job, &writer, progress, kept.concat())).await?;
        progress.advance(count, rejected);
    }
    Ok(())
}

/// The records that the pipe makes of `letter` now, which may be a dead letter again.
async fn records_of(
    job: &PipeContext,
    writer: &SourceWriter,
    progress: &mut Progress<'_>,
    letter: &Letter,
    tally: &mut EventCounts,
) -> Result<Vec<ProducerRecord>, PipeError> {
    let OriginalRecord { mut item, form } = letter.original.clone();
    let items = match form {
        OriginalForm::Input => {
            keld_pipes::TypeHeaders::default().read(&mut item);
            vec![item]
        }
        OriginalForm::Unparsed => parsed(job, &item),
        OriginalForm::Output => {
            job.permissions.check(AclOperation::Write, &item.topic)?;
            return Ok(vec![ProducerRecord {
                topic: TopicName::new(item.topic.as_str()),
                partition: None,
                timestamp: Some(item.timestamp_ms),
                value: item.bytes(),
                key: item.key,
                headers: item
                    .headers
                    .into_iter()
                    .map(|(key, value)| Header { key, value })
                    .collect(),
            }]);
        }
    };
    if items.is_empty() {
        progress.limits().await?;
        return Ok(vec![progress.again(&letter.record, NO_RECORD)]);
    }

    let mut records = Vec::new();
    for item in items {
        let (classes, mut removals) = (writer.classes(), Vec::new());
        let prepared = Box::pin(writer.prepare(&classes, item, tally, &mut removals)).await?;
        records.extend(removals.into_iter().chain(prepared).map(|it| it.record));
    }
    Ok(records)
}

/// The records that the source's current settings find in the text of `unparsed`.
fn parsed(job: &PipeContext, unparsed: &Item) -> Vec<Item> {
    let received_ns = unparsed.timestamp_ms.saturating_mul(1_000_000);
    let is_whole = |text: &Bytes| match job.pipe.options().text("format") {
        // Without its header and the rows above it, a row of totals would pass as data.
        "csv" | "tsv" => false,
        // A valid line is rejected only if it is a piece of a longer one.
        "lines" => str::from_utf8(text).is_err(),
        _ => true,
    };
    let text = unparsed.bytes().filter(is_whole);
    let read = text.and_then(|text| preview::sample(&job.pipe, &text, received_ns).ok());
    let mut items = read.unwrap_or_default();
    // The dead letter's reason has the file's name, and the sample only a placeholder.
    for item in items.iter_mut().filter(|_| job.pipe.kind().name == "file") {
        let attributes = item.json().ok().and_then(|it| it.get_mut("attrs")?.as_object_mut());
        attributes
            .into_iter()
            .for_each(|it| it.retain(|name, it| name != "file" || *it != "sample"));
    }
    items
}

/// The age of each dead letter, given the records that it has become.
async fn ages(job: &PipeContext, outputs: &[Vec<ProducerRecord>]) -> Result<Vec<Age>, PipeError> {
    let client = &job.worker.client;
    // The key of a log event only selects its partition.
    let options = job.pipe.options();
    let has_rows = options.text("envelope") == "false" || !options.text("key").is_empty();

    let mut topics: BTreeMap<TopicName, (Vec<usize>, Vec<Output>)> = BTreeMap::new();
    for (index, records) in outputs.iter().enumerate() {
        for record in records.iter().filter(|it| it.topic.as_str() != job.pipe.errors) {
            let Some(key) = record.key.clone() else { continue };
            let (indexes, keys) = topics.entry(record.topic.clone()).or_default();
            indexes.push(index);
            keys.push(Output { key, timestamp_ms: record.timestamp.unwrap_or_default() });
        }
    }

    let mut ages = vec![Age::Newest; outputs.len()];
    for (topic, (indexes, keys)) in topics {
        if has_rows || is_compacted(client, topic.as_str()).await? {
            let found = Box::pin(in_output(client, topic.as_str(), &keys)).await?;
            indexes.into_iter().zip(found).for_each(|(at, age)| ages[at] = ages[at].max(age));
        }
    }
    Ok(ages)
}

/// Commits `records` with the round's offsets. Returns how many of them are dead letters.
async fn write(
    job: &PipeContext,
    writer: &SourceWriter,
    progress: &mut Progress<'_>,
    records: Vec<ProducerRecord>,
) -> Result<u64, PipeError> {
    let count_letters = |records: &[ProducerRecord]| {
        records.iter().filter(|record| record.topic.as_str() == job.pipe.errors).count() as u64
    };
    let rejected = count_letters(&records);
    let consumed = progress.consumed()?;
    progress.transactions.begin()?;
    for record in records {
        progress.transactions.send(record).await?;
    }
    let Some(aborted) = progress.transactions.commit(Some(&consumed)).await? else {
        return Ok(rejected);
    };

    let mut corrected = Vec::with_capacity(aborted.len());
    for (record, reason) in aborted {
        corrected.push(match reason.filter(|_| record.topic.as_str() != job.pipe.errors) {
            Some(reason) => {
                writer.dead_letter(&writer.classes(), DeadLetter::rejected(record, reason)).await?
            }
            None => record,
        });
    }
    let rejected = count_letters(&corrected);
    progress.commit(corrected).await.map(|()| rejected)
}
