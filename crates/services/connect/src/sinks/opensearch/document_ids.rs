//! Chooses the ID of a record's document, so that a record replaces only the document of its own
//! row, and a redelivered record only itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use keld_pipes::{FIRST_TOPIC_ID, Item, Options, RecordKind, Transform, lossless_text};
use keld_types::TopicPartition;

use crate::config_store::PipeStore;
use crate::connector_traits::SinkContext;
use crate::pipe_error::PipeError;
use crate::sink_positions::{PartitionIdentity, TopicOrigins};
use crate::step_runner::is_compacted;

/// The setting `sink.id`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum IdMode {
    #[default]
    Auto,
    Offset,
    Key,
}

/// Builds the document IDs for the records of one partition.
#[derive(Debug, Default)]
pub(super) struct DocumentIds {
    mode: IdMode,
    topic: String,
    identity: PartitionIdentity,
    origins: Arc<TopicOrigins>,
    /// The ID of the topic whose documents lack it in theirs, with `sink.id=offset`.
    unnamed_topic_id: String,
    is_compacted: bool,
    /// Whether a transform sets the key, which then no longer names a row.
    has_new_keys: bool,
    /// Whether `sink.index` gives each topic an index of its own.
    has_own_index: bool,
    /// The other topics that the pipe reads.
    other_inputs: Vec<String>,
}

/// The document that a record writes or deletes.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Target {
    pub(super) id: String,
    /// Whether it stands for the record's key, and not only for the record.
    pub(super) is_row: bool,
}

impl IdMode {
    pub(super) fn of(options: &Options) -> Self {
        match options.text("id") {
            "offset" => Self::Offset,
            "key" => Self::Key,
            _ => Self::Auto,
        }
    }
}

impl DocumentIds {
    /// Describes `partition`. With `sink.id=offset`, the pipe keeps the first ID of its topic.
    pub(super) async fn of(
        ctx: &SinkContext,
        partition: &TopicPartition,
    ) -> Result<Self, PipeError> {
        let client = &ctx.worker.client;
        let mode = IdMode::of(&ctx.options);
        let topic = partition.topic.to_string();
        let id = client.topic(&partition.topic, false).await?.id;
        let (topic_id, log_id) = (id.to_string(), ctx.origins.log_id(&partition.topic, id));

        let setting = format!("{FIRST_TOPIC_ID}{topic}");
        let first_id = ctx.pipe.chosen().get(&setting);
        if mode == IdMode::Offset && first_id.is_none() {
            let kept = PipeStore::keep(client, &ctx.pipe, &setting, &topic_id).await;
            kept.map_err(PipeError::unavailable)?;
        }

        let has_own_index = ctx.options.text("index").contains("{topic}");
        if mode == IdMode::Key && has_own_index {
            check_case(ctx)?;
        }
        let advise = |error: PipeError| match error {
            PipeError::Denied(_) => {
                error.with_advice("grant DESCRIBE_CONFIGS, or set sink.id to key or offset")
            }
            error => error,
        };

        Ok(Self {
            mode,
            unnamed_topic_id: first_id.unwrap_or(&topic_id).to_owned(),
            identity: PartitionIdentity::new(partition, log_id, &ctx.origins),
            origins: Arc::clone(&ctx.origins),
            is_compacted: mode == IdMode::Auto
                && is_compacted(client, &topic).await.map_err(advise)?,
            has_new_keys: ctx.pipe.steps.iter().any(Transform::changes_key),
            has_own_index,
            other_inputs: ctx
                .pipe
                .consumed_topics()
                .filter(|it| *it != topic)
                .map(str::to_owned)
                .collect(),
            topic,
        })
    }

    /// Whether a truncation or a repeated snapshot removes documents.
    pub(super) fn keeps_rows(&self) -> bool {
        self.mode == IdMode::Key || self.mode == IdMode::Auto && !self.has_new_keys
    }

    /// The kind of `item` before the pipe's steps, which may have removed its envelope.
    pub(super) fn kind(&self, item: &Item) -> RecordKind {
        match item.kind {
            RecordKind::Event => RecordKind::of(item, self.is_compacted),
            kind => kind,
        }
    }

    /// Whether the documents in the index of `topic` have the input topic in their IDs. An index has
    /// no capitals, so `Orders` shares one with `orders`.
    fn has_prefix(&self, topic: &str) -> bool {
        let is_alone =
            self.has_own_index && topic == self.topic && !topic.contains(char::is_uppercase);
        self.mode == IdMode::Auto && !is_alone
    }

    /// The ID of the row of `key` in the index of `topic`.
    pub(super) fn of_key(&self, topic: &str, key: &[u8]) -> String {
        let key = lossless_text(key);
        if self.has_prefix(topic) { format!("{}-{key}", self.topic) } else { key.into_owned() }
    }

    /// The key in the document ID `id`, unless that shows another input topic.
    pub(super) fn key_in<'a>(&self, topic: &str, id: &'a str) -> Option<&'a str> {
        let key_of = |input: &str| id.strip_prefix(input)?.strip_prefix('-');
        let mut others = self.other_inputs.iter().filter(|_| self.mode == IdMode::Auto);
        if self.has_prefix(topic) {
            let is_other = others.any(|it| it.len() > self.topic.len() && key_of(it).is_some());
            return key_of(&self.topic).filter(|_| !is_other);
        }

        let start = id.get(..topic.len()).filter(|start| key_of(start).is_some());
        let is_namesake = start.is_some_and(|it| it != topic && it.eq_ignore_ascii_case(topic));
        let is_other =
            self.mode == IdMode::Auto && is_namesake || others.any(|it| key_of(it).is_some());
        (!is_other).then_some(id)
    }

    /// Whether a document that names the source table `named` is a row of the input topic, whose
    /// records name the table `own`.
    pub(super) fn is_own_table(
        &self,
        topic: &str,
        own: Option<&str>,
        named: Option<String>,
    ) -> Result<bool, PipeError> {
        let may_be_shared =
            self.mode == IdMode::Key && !(self.has_own_index && topic == self.topic);
        match (own, named) {
            (Some(own), Some(named)) => Ok(own == named),
            (Some(_), None) => Ok(!may_be_shared),
            (None, _) if may_be_shared && !self.other_inputs.is_empty() => {
                Err(PipeError::config(format!(
                    "the rows of {} must be removed, but with sink.id=key the documents do not \
                     show their topic: give each topic its own index, or set sink.id=auto",
                    self.topic
                )))
            }
            (None, _) => Ok(true),
        }
    }

    /// The document of `item`, which is of this `kind`. A data stream cannot replace documents.
    pub(super) fn target(
        &self,
        item: &Item,
        kind: RecordKind,
        is_data_stream: bool,
    ) -> Result<Target, PipeError> {
        let is_row = self.mode == IdMode::Key
            || self.keeps_rows()
                && !is_data_stream
                && (self.is_compacted || kind != RecordKind::Event);
        match &item.key {
            Some(key) if is_row => {
                return Ok(Target { id: self.of_key(&item.topic, key), is_row });
            }
            None if self.mode == IdMode::Key => {
                return Err(PipeError::data("the record has no key, which sink.id=key requires"));
            }
            _ => {}
        }

        let mut id = format!("{}-{}-{}", item.topic, item.partition, item.offset);
        let topic_id = self.identity.first_topic_id(item.offset);
        if self.mode == IdMode::Auto || topic_id != self.unnamed_topic_id {
            id = format!("{id}-{topic_id}");
        }
        // After a failback, the topic's own ID is also that of the records that it has lost.
        if let term @ 2.. = self.origins.term_of(&self.topic, item.partition, item.offset) {
            id = format!("{id}t{term}");
        }
        Ok(Target { id, is_row: false })
    }
}

/// Fails if two topics would overwrite each other's documents, because an index has no capitals.
fn check_case(ctx: &SinkContext) -> Result<(), PipeError> {
    let routes = ctx.pipe.steps.iter().filter_map(Transform::topic);
    let mut indexes = BTreeMap::new();
    for topic in ctx.pipe.consumed_topics().chain(routes) {
        if let Some(other) = indexes.insert(topic.to_lowercase(), topic).filter(|it| *it != topic) {
            return Err(PipeError::config(format!(
                "topics {other} and {topic} would share one index, and so their keys: set \
                 sink.id=auto, or give one of them another pipe and sink.index"
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use keld_pipes::Payload;
    use keld_types::{PartitionIndex, TopicName};
    use serde_json::{Value, json};

    use super::*;

    fn ids(mode: IdMode, topic_id: &str) -> DocumentIds {
        let partition = TopicPartition::new(TopicName::new("t"), PartitionIndex::new(0));
        DocumentIds {
            mode,
            topic: "t".to_owned(),
            identity: PartitionIdentity::new(
                &partition,
                topic_id.to_owned(),
                &TopicOrigins::default(),
            ),
            unnamed_topic_id: "first".to_owned(),
            has_own_index: true,
            ..DocumentIds::default()
        }
    }

    fn target(ids: &DocumentIds, value: &Value, is_data_stream: bool) -> (String, bool) {
        let item = Item {
            topic: "t".to_owned(),
            offset: 7,
            key: Some("k".into()),
            value: if value.is_null() { Payload::Nothing } else { Payload::Json(value.clone()) },
            ..Item::default()
        };
        let kind = ids.kind(&item);
        let Target { id, is_row } = ids.target(&item, kind, is_data_stream).expect("an ID");
        (id, is_row && kind.is_removal())
    }

    #[test]
    fn topics_that_differ_in_case_have_their_own_documents() {
        let of =
            |topic: &str| DocumentIds { topic: topic.to_owned(), ..ids(IdMode::Auto, "first") };
        let topics = ["orders", "Orders"];
        let documents = topics.map(|topic| of(topic).of_key(topic, b"1"));
        assert_eq!(documents, ["1", "Orders-1"]);
        let keys = topics.map(|topic| documents.each_ref().map(|id| of(topic).key_in(topic, id)));
        assert_eq!(keys, [[Some("1"), None], [None, Some("1")]]);
    }

    #[test]
    fn a_row_has_one_document_and_an_event_its_own() {
        let event = json!({ "op": "login" });
        let update = json!({ "op": "u", "after": {} });
        let delete = json!({ "op": "d", "before": {}, "after": null });
        let plain = || ids(IdMode::Auto, "first");
        let compacted = || DocumentIds { is_compacted: true, ..plain() };

        for (ids, value, id, is_deleted) in [
            (plain(), &event, "t-0-7-first", false),
            (plain(), &update, "k", false),
            (plain(), &delete, "k", true),
            (plain(), &Value::Null, "k", true),
            (compacted(), &event, "k", false),
            (DocumentIds { has_own_index: false, ..compacted() }, &event, "t-k", false),
            (DocumentIds { has_new_keys: true, ..compacted() }, &event, "t-0-7-first", false),
            (ids(IdMode::Offset, "first"), &update, "t-0-7", false),
            (ids(IdMode::Offset, "second"), &update, "t-0-7-second", false),
        ] {
            assert_eq!(target(&ids, value, false), (id.to_owned(), is_deleted), "{ids:?} {value}");
        }
        assert_eq!(target(&compacted(), &delete, true), ("t-0-7-first".to_owned(), false));
    }
}
