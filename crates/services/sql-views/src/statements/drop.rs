//! `DROP TABLE`, `DROP STREAM` and `DROP MATERIALIZED VIEW`.

use keld_client::{ClientError, ErrorCode, GroupId, TopicName};
use keld_sql_engine::definitions::{self, Definition, View};
use keld_sql_engine::statement::Name;
use keld_sql_engine::{ErrorKind, Result, StatementContext};

use super::{drop_permissions, find, pause, unknown};
use crate::status::{self, Statuses};

/// Removes a declaration, or a view with its topic and its state. The definition is deleted last,
/// so that running the statement again completes an interrupted one.
pub async fn drop(
    context: &StatementContext,
    kind: &str,
    name: &Name,
    if_exists: bool,
) -> Result<()> {
    let definitions = context.definitions().await?;
    context.check_definition(&name.text)?;
    let Some((name, definition)) = find(definitions, name) else {
        return if if_exists { Ok(()) } else { Err(unknown(kind, name)) };
    };
    if definition.kind() != kind {
        let actual = definition.kind();
        return Err(ErrorKind::Invalid
            .error(format!("{name} is a {actual}, not a {kind}"))
            .with_hint(format!("use DROP {}", actual.to_uppercase())));
    }
    if let Some(view) = &definition.view {
        drop_permissions::check(context, &definition.topic, view).await?;

        let reads = |other: &View| {
            let next = other.replacement.iter().flat_map(|it| it.view.tables.values());
            other.tables.values().chain(next).any(|table| table.topic == definition.topic)
        };
        if let Some((reader, other)) =
            definitions.iter().find(|(_, it)| it.view.as_ref().is_some_and(reads))
        {
            let error = ErrorKind::Invalid.error(format!("{} {reader} reads {name}", other.kind()));
            return Err(error.with_hint(format!("drop {reader} first")));
        }

        let dropped = Definition {
            view: Some(View { is_dropped: true, ..view.clone() }),
            ..definition.clone()
        };
        definitions::write(context, name, Some(&dropped)).await?;
        if let Err(error) = delete_group(context, view).await {
            // Nothing is deleted yet, so the view can continue.
            if error.kind == ErrorKind::Denied {
                definitions::write(context, name, Some(definition)).await?;
            }
            return Err(error);
        }
        if let Some(replacement) = &view.replacement {
            delete_application(context, &replacement.view).await?;
        }
        delete_topics(context, Some(definition.topic.as_str()), view).await?;
        delete_statuses(context, view).await?;
    }
    definitions::write(context, name, None).await
}

/// Deletes all that belongs to one query of a view, but not the view's topic.
pub(super) async fn delete_application(context: &StatementContext, view: &View) -> Result<()> {
    delete_group(context, view).await?;
    delete_topics(context, None, view).await?;
    delete_statuses(context, view).await
}

async fn delete_statuses(context: &StatementContext, view: &View) -> Result<()> {
    for (key, _) in Statuses::read(context).await?.of(&view.application).collect::<Vec<_>>() {
        status::write(context, key, None).await?;
    }
    Ok(())
}

/// Deletes the group once the runners have left it.
async fn delete_group(context: &StatementContext, view: &View) -> Result<()> {
    let group = GroupId::new(view.application.as_str());
    loop {
        match context.admin().delete_groups(std::slice::from_ref(&group)).await?.remove(&group) {
            Some(Err(error)) if error.code == ErrorCode::NON_EMPTY_GROUP => pause(context).await,
            Some(Err(error)) if error.code != ErrorCode::GROUP_ID_NOT_FOUND => {
                return Err(
                    ClientError::Api { what: format!("deleting group {group}"), error }.into()
                );
            }
            _ => return Ok(()),
        }
    }
}

async fn delete_topics(
    context: &StatementContext,
    output: Option<&str>,
    view: &View,
) -> Result<()> {
    let prefix = format!("{}-", view.application);
    let topics = context.admin().list_topics(false).await?.into_iter().filter(|topic| {
        // A topic that was recreated under the view's name is not the view's.
        let is_output = Some(topic.name.as_str()) == output
            && view.topic_ids.get(topic.name.as_str()) == Some(&topic.id.to_string());
        is_output || topic.name.as_str().starts_with(&prefix)
    });
    let topics: Vec<TopicName> = topics.map(|topic| topic.name).collect();
    for (topic, deleted) in context.admin().delete_topics(&topics).await? {
        if let Err(error) = deleted
            && error.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        {
            return Err(ClientError::Api { what: format!("deleting topic {topic}"), error }.into());
        }
    }
    Ok(())
}
