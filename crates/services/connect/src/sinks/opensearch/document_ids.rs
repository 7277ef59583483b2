//! Chooses the ID of a record's document, so that a record replaces only the document of its own
//! row, and a redelivered record only itself.

use keld_client::{Admin, ClientError, ConfigResource, ConfigResourceType};
use keld_pipes::change_event::{ChangeEvent, ChangeKind};
use keld_pipes::{FIRST_TOPIC_ID, Item, Options, Payload, Transform, lossless_text};
use keld_types::TopicPartition;
use serde_json::Value;

use crate::config_store::PipeStore;
use crate::connector_traits::SinkContext;
use crate::pipe_error::PipeError;
use crate::sink_positions::PartitionIdentity;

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
    /// The ID of the topic whose documents lack it in theirs, with `sink.id=offset`.
    unnamed_topic_id: String,
    is_compacted: bool,
    /// Whether a transform sets the key, which then no longer names a row.
    has_new_keys: bool,
    /// Whether `sink.index` gives each topic an index of its own.
    has_own_index: bool,
}

/// The document that a record writes or deletes.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Target {
    pub(super) id: String,
    pub(super) is_deleted: bool,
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

        Ok(Self {
            mode,
            unnamed_topic_id: first_id.unwrap_or(&topic_id).to_owned(),
            identity: PartitionIdentity::new(partition, log_id, &ctx.origins),
            is_compacted: mode == IdMode::Auto && is_compacted(ctx, &topic).await?,
            has_new_keys: ctx.pipe.steps.iter().any(Transform::changes_key),
            has_own_index: ctx.options.text("index").contains("{topic}"),
            topic,
        })
    }

    /// The document of `item`, whose value is `value`. A data stream cannot replace documents.
    pub(super) fn target(
        &self,
        item: &Item,
        value: &Value,
        is_data_stream: bool,
    ) -> Result<Target, PipeError> {
        let key = item.key.as_deref().map(lossless_text);
        let is_tombstone = item.value == Payload::Nothing;
        if self.mode == IdMode::Key {
            let missing = || PipeError::data("the record has no key, which sink.id=key requires");
            return Ok(Target {
                id: key.ok_or_else(missing)?.into_owned(),
                is_deleted: is_tombstone,
            });
        }

        let may_be_row = self.mode == IdMode::Auto && !is_data_stream && !self.has_new_keys;
        if let Some(key) = key.filter(|_| may_be_row) {
            let change = ChangeEvent::new(value.clone()).kind;
            if self.is_compacted || is_tombstone || change != ChangeKind::Plain {
                // Two topics in one index can have equal keys.
                let is_alone = self.has_own_index && item.topic == self.topic;
                let id = if is_alone { key.into_owned() } else { format!("{}-{key}", self.topic) };
                return Ok(Target { id, is_deleted: is_tombstone || change == ChangeKind::Delete });
            }
        }

        let mut id = format!("{}-{}-{}", item.topic, item.partition, item.offset);
        let topic_id = self.identity.first_topic_id(item.offset);
        if self.mode == IdMode::Auto || topic_id != self.unnamed_topic_id {
            id = format!("{id}-{topic_id}");
        }
        Ok(Target { id, is_deleted: false })
    }
}

async fn is_compacted(ctx: &SinkContext, topic: &str) -> Result<bool, PipeError> {
    let admin = Admin::new(ctx.worker.client.clone());
    let resource = ConfigResource::new(ConfigResourceType::Topic, topic);
    let described = admin.describe_configs(&[resource], false, false).await?;

    let mut is_compacted = false;
    for entries in described.into_values() {
        let entries = entries.map_err(|error| {
            let what = format!("describing the configs of topic {topic}");
            PipeError::from(ClientError::Api { what, error })
                .with_advice("grant DESCRIBE_CONFIGS, or set sink.id to key or offset")
        })?;
        let policy = entries.into_iter().find(|entry| entry.name == "cleanup.policy");
        is_compacted = policy.and_then(|it| it.value).is_some_and(|it| it.contains("compact"));
    }
    Ok(is_compacted)
}

#[cfg(test)]
mod tests {
    use keld_types::{PartitionIndex, TopicName};
    use serde_json::json;

    use super::*;
    use crate::sink_positions::TopicOrigins;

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
        let Target { id, is_deleted } = ids.target(&item, value, is_data_stream).expect("an ID");
        (id, is_deleted)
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
