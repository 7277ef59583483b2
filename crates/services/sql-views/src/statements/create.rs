//! `CREATE STREAM` and `CREATE MATERIALIZED VIEW`.

use std::sync::Arc;

use keld_client::{NewTopic, TopicName};
use keld_sql_engine::definitions::{self, Definition};
use keld_sql_engine::statement::CreateView;
use keld_sql_engine::{ErrorKind, Result, Session, StatementContext};

use super::draft::{Draft, new_application};
use super::{replace, tolerance, topic_configs};

/// Leaves room for the prefix and the suffixes of the internal topics.
const NAME_BYTES_MAX: usize = 200;

/// Checks the query, creates the view's topic and stores the definition, all as the user.
pub async fn create(
    session: &mut Session,
    context: &Arc<StatementContext>,
    create: &CreateView,
) -> Result<()> {
    let create = &tolerance::with_session(create, &session.settings)?;
    let (name, options) = (&create.name.text, &create.options);
    if let Some(existing) = context.definitions().await?.get(name) {
        if create.or_replace
            && let Some(view) = &existing.view
            && view.is_materialized == create.is_materialized
        {
            return replace::replace(session, context, create, &existing.columns, view).await;
        }
        let error =
            ErrorKind::AlreadyExists.error(format!("{} {name} already exists", existing.kind()));
        return if create.if_not_exists { Ok(()) } else { Err(error) };
    }
    context.check_definition(name)?;
    let topic =
        name.parse::<TopicName>().ok().filter(|_| name.len() <= NAME_BYTES_MAX).ok_or_else(
            || {
                ErrorKind::Invalid
                    .error(format!("{name} is not a valid name for a view, which is also a topic"))
                    .with_hint(format!(
                        "use at most {NAME_BYTES_MAX} letters, digits, dots, dashes and underscores"
                    ))
            },
        )?;

    let mut draft = Draft::new(session, context, create, new_application(context, name)).await?;
    let partitions = options
        .get("partitions")
        .map_or(Some(draft.widest_input), |it| it.parse().ok().filter(|it| *it > 0));
    let partitions = partitions
        .ok_or_else(|| ErrorKind::Invalid.error("partitions must be a positive integer"))?;
    let mut new = NewTopic::new(topic.clone()).with_partitions(partitions);
    new.configs = topic_configs::choose(context, &draft.view, options).await?;

    // Of two statements with the same name, only one can create the topic, and so own its subject.
    draft.view.topic_ids.insert(name.clone(), definitions::create_topic(context, new).await?);
    if let Err(error) = draft.register_schema(context).await {
        context.admin().delete_topics(&[topic]).await?;
        return Err(error);
    }

    let stored = async {
        draft.write_initial_rows(context, &topic).await?;
        let definition = Definition {
            topic: name.clone(),
            columns: draft.columns.clone(),
            view: Some(draft.view.clone()),
            ..Definition::default()
        };
        definitions::write(context, name, Some(&definition)).await
    };
    if let Err(error) = stored.await {
        // After a timeout the definition may be stored, so the topic has to stay.
        if error.kind == ErrorKind::Denied {
            context.admin().delete_topics(&[topic]).await?;
        }
        return Err(error);
    }
    draft.notices.into_iter().for_each(|notice| context.progress().notice(notice));
    Ok(())
}
