//! `CREATE OR REPLACE` of a stream or a materialized view. Both keep their topic, so readers and
//! other views continue.

use std::collections::BTreeSet;
use std::sync::Arc;

use keld_sql_engine::definitions::{self, Definition, View};
use keld_sql_engine::statement::CreateView;
use keld_sql_engine::table::RowSource;
use keld_sql_engine::types::Column;
use keld_sql_engine::{ErrorKind, Result, Session, SqlError, StatementContext};

use super::draft::{Draft, new_application};
use super::progress::add_with_inputs;
use super::topic_configs::is_topic_config;

mod materialized;
mod publication;
mod stream;

/// The stored definition of a view.
#[derive(Clone)]
struct Stored {
    name: String,
    columns: Vec<Column>,
    view: View,
}

/// Replaces the query of `view`, whose kind is that of `create`.
pub(super) async fn replace(
    session: &mut Session,
    context: &Arc<StatementContext>,
    create: &CreateView,
    columns: &[Column],
    view: &View,
) -> Result<()> {
    let name = &create.name.text;
    let topic_id = context.describe(name).await?.map(|topic| topic.id.to_string());
    if view.is_dropped || topic_id.as_ref() != view.topic_ids.get(name) {
        return Err(refusal(name, "its topic is being deleted or has been deleted"));
    }
    if let Some(option) =
        create.options.keys().find(|it| *it == "partitions" || is_topic_config(it))
    {
        return Err(ErrorKind::Invalid
            .error(format!("{name} keeps its topic, so the option {option} has no effect"))
            .with_hint("leave it out, and change the topic with `keld topic`"));
    }

    let application = match view.is_materialized {
        true => new_application(context, name),
        false => view.application.clone(),
    };
    let mut draft = Draft::new(session, context, create, application).await?;
    check_no_cycle(context, name, &draft.view).await?;
    draft.view.topic_ids.extend(topic_id.map(|id| (name.clone(), id)));

    let mut notices = std::mem::take(&mut draft.notices);
    if view.is_materialized && draft.view.keep_ms.is_none() {
        for table in draft.view.tables.values() {
            if table.rows == RowSource::Records
                && context.snapshot(&table.topic).await?.ranges.iter().any(|range| range.start > 0)
            {
                notices.push(format!(
                    "topic {} no longer has its oldest records, so {name} now leaves them out, \
                     even if its previous query had counted them",
                    table.topic
                ));
            }
        }
    }
    let current = Stored { name: name.clone(), columns: columns.to_vec(), view: view.clone() };
    if view.is_materialized {
        materialized::replace(session, context, current, draft).await?;
    } else {
        stream::replace(session, context, current, draft).await?;
    }
    notices.into_iter().for_each(|notice| context.progress().notice(notice));
    Ok(())
}

impl Stored {
    async fn write(&self, context: &StatementContext) -> Result<()> {
        let definition = Definition {
            topic: self.name.clone(),
            columns: self.columns.clone(),
            view: Some(self.view.clone()),
            plain_query: None,
        };
        definitions::write(context, &self.name, Some(&definition)).await
    }

    /// Fails if another statement has changed the definition.
    async fn check_unchanged(&self, context: &StatementContext) -> Result<()> {
        let stored = definitions::read(context).await?.valid.remove(&self.name);
        // Tables have fields that are not stored.
        let json = |view: &View| serde_json::to_string(view).ok();
        if stored.and_then(|it| it.view).is_some_and(|it| json(&it) == json(&self.view)) {
            return Ok(());
        }
        Err(ErrorKind::Invalid
            .error(format!("another statement has changed {} in the meantime", self.name)))
    }

    /// Fails unless the view's readers can also read the records of `draft`.
    fn check_readable(&self, draft: &Draft) -> Result<()> {
        let format = |view: &View| view.output.map(|output| output.format);
        if format(&self.view) != format(&draft.view) {
            return Err(refusal(&self.name, "the option format differs"));
        }
        // The columns of copied values only reflect a sample.
        if self.view.copies_values && draft.view.copies_values {
            return Ok(());
        }

        let is_kept =
            |(index, column): &(usize, &Column)| draft.columns.get(*index) == Some(*column);
        match self.columns.iter().enumerate().find(|it| !is_kept(it)) {
            Some((index, Column { name, column_type })) => Err(refusal(
                &self.name,
                &format!(
                    "column {} must stay {name} {column_type}, and new ones come last",
                    index + 1
                ),
            )),
            None => Ok(()),
        }
    }
}

async fn check_no_cycle(context: &StatementContext, name: &str, view: &View) -> Result<()> {
    let definitions = context.definitions().await?;
    let mut inputs = Vec::new();
    let mut seen = BTreeSet::new();
    for table in view.tables.values() {
        add_with_inputs(definitions, &table.topic, &mut seen, &mut inputs);
    }

    if inputs.iter().any(|(input, _)| *input == name) {
        return Err(ErrorKind::Invalid.error(format!("{name} would read itself")));
    }
    Ok(())
}

fn refusal(name: &str, reason: &str) -> SqlError {
    ErrorKind::Unsupported
        .error(format!("{name} cannot be replaced: {reason}"))
        .with_hint("create a view with another name, move the readers, and drop the old one")
}
