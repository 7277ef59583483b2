//! Finds out what has become of a view's topics since its definition was written.

use std::collections::BTreeMap;

use keld_client::{ClientError, ConfigResource, ConfigResourceType, ErrorCode, TopicId, TopicName};
use keld_definitions::PIPES_TOPIC;
use keld_links::{
    MIRROR_LINK, MIRROR_SOURCE_ID, Origins, REMOTE_ORIGIN, TopicHistory, has_epochs_of_mirrors,
};
use keld_sql_engine::definitions::{self, View, read_keys};
use keld_sql_engine::{ErrorKind, Result, SqlError, StatementContext};
use serde::Deserialize;
use serde::de::IgnoredAny;

/// How a topic with a new ID relates to the one that a view has used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lineage {
    /// It was undeleted, and has all records.
    Undeleted,
    /// It was a mirror, and has become writable at one moment with the view's state.
    Mirrored,
    /// It has the records that the object store had, or that a link without a cut had mirrored.
    Restored,
    /// It was restored, but the object store had none of its records.
    Emptied,
}

/// The current ID of each of the view's topics that has another or none.
pub(crate) async fn changed_topics(
    context: &StatementContext,
    view: &View,
) -> Result<BTreeMap<String, Option<TopicId>>> {
    let names: Vec<TopicName> =
        view.topic_ids.keys().map(|topic| TopicName::new(topic.as_str())).collect();
    let mut changed = BTreeMap::new();
    for (topic, described) in context.admin().describe_topics(&names).await? {
        let id = match described {
            Ok(described) => Some(described.id),
            Err(error) if error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => None,
            Err(error) => {
                let what = format!("describing topic {topic}");
                return Err(ClientError::Api { what, error }.into());
            }
        };
        if id.map(|id| id.to_string()).as_ref() != view.topic_ids.get(topic.as_str()) {
            changed.insert(topic.to_string(), id);
        }
    }
    Ok(changed)
}

/// The ID and the lineage of each changed topic. Fails if one is missing or unrelated.
pub(crate) async fn successors(
    context: &StatementContext,
    name: &str,
    view: &View,
) -> Result<BTreeMap<String, (TopicId, Lineage)>> {
    let mut found = BTreeMap::new();
    for (topic, id) in changed_topics(context, view).await? {
        let id = id.ok_or_else(|| lost_topic(name, view, &topic))?;
        let lineage = lineage(context, view, (topic.as_str(), id)).await?;
        let lineage = lineage.ok_or_else(|| lost_topic(name, view, &topic))?;
        found.insert(topic, (id, lineage));
    }
    Ok(found)
}

/// The ID of the view's own topic, unless that is gone or another topic has taken its name.
pub(crate) async fn output_id(
    context: &StatementContext,
    name: &str,
    view: &View,
) -> Result<Option<String>> {
    let Some(id) = context.describe(name).await?.map(|topic| topic.id) else { return Ok(None) };
    let text = id.to_string();
    let is_own = view.topic_ids.get(name) == Some(&text)
        || lineage(context, view, (name, id)).await?.is_some();
    Ok(is_own.then_some(text))
}

pub(crate) fn lost_topic(name: &str, view: &View, topic: &str) -> SqlError {
    let remedy = match topic == name {
        true => "drop the view and create it again".to_owned(),
        false => {
            format!("read a new topic with {}, or drop the view", rebuild_statement(name, view))
        }
    };
    ErrorKind::UnknownTable
        .error(format!("topic {topic} was deleted or recreated: undelete it, or {remedy}"))
}

pub(crate) fn rebuild_statement(name: &str, view: &View) -> String {
    alter_statement(name, view, "REBUILD")
}

pub(crate) fn alter_statement(name: &str, view: &View, action: &str) -> String {
    let kind = if view.is_materialized { "MATERIALIZED VIEW" } else { "STREAM" };
    format!("ALTER {kind} \"{name}\" {action}")
}

/// The value of a topic's config, if the user may describe it.
pub(crate) async fn topic_config(
    context: &StatementContext,
    topic: &str,
    config: &str,
) -> Result<Option<String>> {
    let resources = [ConfigResource::new(ConfigResourceType::Topic, topic)];
    let entries = context.admin().describe_config(&resources, config).await?;
    Ok(entries.into_values().find_map(|entry| entry.value))
}

async fn lineage(
    context: &StatementContext,
    view: &View,
    (topic, id): (&str, TopicId),
) -> Result<Option<Lineage>> {
    let before = view.topic_ids.get(topic).and_then(|text| text.parse().ok());
    let Some(before) = before.map(TopicId::new) else { return Ok(None) };
    let origins = topic_config(context, topic, REMOTE_ORIGIN).await?;
    let origins = origins.as_deref().and_then(Origins::parse).unwrap_or_default();
    let restored = origins.0.iter().rev().find_map(|origin| origin.ranges.as_ref());
    let is_emptied = restored
        .is_some_and(|ranges| !ranges.is_empty() && ranges.iter().all(|it| it.start == it.end));

    let mut history = TopicHistory::default();
    history.add_id(before);
    history.add_topic(id, origins);
    let ancestor = history.ancestors(id).into_iter().find(|it| it.id == before);
    let Some(ancestor) = ancestor else {
        return Box::pin(mirror_lineage(context, (topic, id), before)).await;
    };
    Ok(Some(match ancestor.is_same_topic() {
        true => Lineage::Undeleted,
        false if is_emptied => Lineage::Emptied,
        false => Lineage::Restored,
    }))
}

/// The record `origin/TOPIC` of the pipes' topic, which a promotion or a failover writes.
#[derive(Deserialize)]
struct MirrorOrigin {
    id: String,
    shared: BTreeMap<String, IgnoredAny>,
    #[serde(default)]
    is_consistent: bool,
}

/// The lineage of `topic`, if it was a mirror of the topic with the ID `before`.
async fn mirror_lineage(
    context: &StatementContext,
    (topic, id): (&str, TopicId),
    before: TopicId,
) -> Result<Option<Lineage>> {
    if !was_mirror(context, topic).await? {
        return Ok(None);
    }
    let key = format!("origin/{topic}");
    let origins = read_keys::<MirrorOrigin>(context, PIPES_TOPIC, |it| it == key).await?.valid;
    let origin = origins.get(&key).filter(|it| it.id == id.to_string());
    let origin = origin.filter(|it| it.shared.contains_key(&before.to_string()));
    Ok(origin.map(|it| if it.is_consistent { Lineage::Mirrored } else { Lineage::Restored }))
}

/// Whether `topic` is or was the mirror of a link. Unlike its configs, every reader may ask for that.
async fn was_mirror(context: &StatementContext, topic: &str) -> Result<bool> {
    let described = context.describe(topic).await?;
    Ok(described
        .iter()
        .flat_map(|it| &it.partitions)
        .any(|it| has_epochs_of_mirrors(it.leader_epoch)))
}

/// Fails if a topic of the view is the mirror of another topic than the view uses at the source.
pub(crate) async fn check_mirrors(context: &StatementContext, view: &View) -> Result<()> {
    let parse = |text: &str| text.parse().ok().map(TopicId::new);
    for (topic, id) in &view.topic_ids {
        let mirrored = topic_config(context, topic, MIRROR_SOURCE_ID).await?;
        if let Some((mirrored, used)) = mirrored.as_deref().and_then(parse).zip(parse(id))
            && !(mirrored == used || mirrored.continues(used) || used.continues(mirrored))
        {
            return Err(ErrorKind::UnknownTable.error(format!(
                "topic {topic} mirrors an earlier topic of that name: delete it here, so that the \
                 link copies the new one"
            )));
        }
    }
    Ok(())
}

/// Whether the views belong to another cluster, which this one mirrors.
pub(crate) async fn is_standby(context: &StatementContext) -> Result<bool> {
    Ok(was_mirror(context, definitions::TOPIC).await?
        && topic_config(context, definitions::TOPIC, MIRROR_LINK)
            .await?
            .is_some_and(|it| !it.is_empty()))
}
