//! Replaces the query of a materialized view. The definition records each step, so that running the
//! statement again continues an interrupted one.
//!
//! ```text
//! backfill   the old query writes the view's topic, and the new one a staging topic
//! publish    both are stopped; one transaction makes the view's topic equal the staging topic
//! done       the new query writes the view's topic, with the state of its backfill
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::execution::memory_pool::MemoryReservation;
use keld_client::{NewTopic, TopicName};
use keld_sql_engine::definitions::{self, Replacement, View};
use keld_sql_engine::{ErrorKind, Result, Session, StatementContext};

use super::Stored;
use crate::complete_inputs;
use crate::statements::draft::Draft;
use crate::statements::drop::delete_application;
use crate::statements::publication::{self, Publication};
use crate::statements::wait::wait_until_caught_up;
use crate::statements::{has_members, pause, topic_configs};

pub(in crate::statements) async fn replace(
    session: &mut Session,
    context: &Arc<StatementContext>,
    mut current: Stored,
    mut draft: Draft,
) -> Result<()> {
    let memory = session.memory("CREATE OR REPLACE");

    match current.view.replacement.as_deref().cloned() {
        Some(mut pending)
            if is_same_query(&pending, &draft)
                && !is_outdated(&current.view, &pending.view, &draft.view) =>
        {
            // A server that continues a user's statement must not become the view's only owner.
            pending.view.owners = draft.view.owners;
            return complete(context, current, pending, &memory).await.map(|_| ());
        }
        // The view's topic may already have its rows.
        Some(pending) if pending.is_publishing => {
            finish_publication(session, context, &mut current).await?;
            current.check_readable(&draft)?;
        }
        _ => {
            current.check_readable(&draft)?;
            discard(context, &mut current).await?;
        }
    }

    // A missing permission must fail the statement before the backfill.
    publication::producer(context, &draft.view).await?;
    draft.register_schema(context).await?;
    let pending = Replacement {
        columns: draft.columns.clone(),
        view: draft.view.clone(),
        is_publishing: false,
        is_correction: draft.is_correction,
    };
    let staging = TopicName::new(pending.staging_topic());
    let mut new = NewTopic::new(staging.clone()).with_partitions(draft.widest_input);
    new.configs = topic_configs::choose(context, &draft.view, &BTreeMap::new()).await?;
    definitions::create_topic(context, new).await?;

    let started = async {
        draft.write_initial_rows(context, &staging).await?;
        current.check_unchanged(context).await?;
        current.view.replacement = Some(Box::new(pending.clone()));
        current.write(context).await
    };
    if let Err(error) = started.await {
        // After a timeout the definition may be stored, so the topic has to stay.
        if error.kind != ErrorKind::Cluster {
            context.admin().delete_topics(&[staging]).await?;
        }
        return Err(error);
    }
    complete(context, current, pending, &memory).await.map(|_| ())
}

/// Completes the replacement of `current` if it is being published. The view keeps its owners, and a
/// request to rebuild it.
pub(in crate::statements) async fn finish_publication(
    session: &mut Session,
    context: &StatementContext,
    current: &mut Stored,
) -> Result<()> {
    let pending = current.view.replacement.as_deref().filter(|it| it.is_publishing);
    let Some(mut pending) = pending.cloned() else { return Ok(()) };
    pending.view.owners.clone_from(&current.view.owners);
    pending.view.rebuild = current.view.rebuild.clone().or(pending.view.rebuild);

    let memory = session.memory("CREATE OR REPLACE");
    *current = complete(context, current.clone(), pending, &memory).await?;
    Ok(())
}

fn is_same_query(pending: &Replacement, draft: &Draft) -> bool {
    let (one, other) = (&pending.view, &draft.view);
    let format = |view: &View| view.output.map(|output| output.format);
    (&one.query, &one.layout, &one.topic_ids) == (&other.query, &other.layout, &other.topic_ids)
        && (one.keep_ms, format(one)) == (other.keep_ms, format(other))
        && one.refresh_ms == other.refresh_ms
        && pending.is_correction == draft.is_correction
        && pending.columns == draft.columns
}

/// Whether the backfill `pending` must not be continued. It may have counted the deleted
/// records of a rebuilt stream, which the stream writes again.
fn is_outdated(current: &View, pending: &View, next: &View) -> bool {
    pending.rebuild.is_some()
        || current.rebuild.is_some() && pending.input_starts != next.input_starts
}

/// Makes `pending`, which `current` has stored, the view's query. Returns the new definition.
async fn complete(
    context: &StatementContext,
    mut current: Stored,
    pending: Replacement,
    memory: &MemoryReservation,
) -> Result<Stored> {
    if !pending.is_publishing {
        if let Err(error) = await_backfill(context, &current, &pending).await {
            discard(context, &mut current).await?;
            return Err(error);
        }
        current.check_unchanged(context).await?;
        current.view.replacement =
            Some(Box::new(Replacement { is_publishing: true, ..pending.clone() }));
        current.write(context).await?;
    }

    while has_members(context, &current.view).await? || has_members(context, &pending.view).await? {
        current.check_unchanged(context).await?;
        pause(context).await;
    }
    if current.view.refresh_ms.is_some() {
        // Fences a refresh that is still running.
        publication::producer(context, &current.view).await?;
    }
    match Publication::prepare(context, &current.name, &pending, memory).await {
        Ok(publication) => publication.commit(context).await?,
        // Nothing is published, and another attempt would fail too, so the old query continues.
        Err(error)
            if !pending.is_publishing
                && matches!(error.kind, ErrorKind::Denied | ErrorKind::Limit) =>
        {
            discard(context, &mut current).await?;
            return Err(error);
        }
        Err(error) => return Err(error),
    }
    memory.free();

    // Only this definition names the old application, so that is deleted first.
    delete_application(context, &current.view).await?;
    current.check_unchanged(context).await?;
    let staging = TopicName::new(pending.staging_topic());
    let next = Stored { name: current.name, columns: pending.columns, view: pending.view };
    next.write(context).await?;
    context.admin().delete_topics(&[staging]).await?;
    Ok(next)
}

async fn await_backfill(
    context: &StatementContext,
    current: &Stored,
    pending: &Replacement,
) -> Result<()> {
    // The second wait covers the records that arrived during the first.
    wait_until_caught_up(context, &current.name, &pending.view).await?;
    wait_until_caught_up(context, &current.name, &pending.view).await?;

    // No user has agreed to leave out the records that were deleted before the backfill read them.
    if pending.is_correction
        && let Some(gap) = complete_inputs::incomplete_input(context, &current.view).await?
    {
        return Err(ErrorKind::Data.error(gap));
    }
    Ok(())
}

/// Gives up the replacement of `current`, if it has one. None of its rows may be published.
pub(in crate::statements) async fn discard(
    context: &StatementContext,
    current: &mut Stored,
) -> Result<()> {
    current.check_unchanged(context).await?;
    let Some(pending) = current.view.replacement.take() else { return Ok(()) };
    current.write(context).await?;
    delete_application(context, &pending.view).await
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use keld_sql_engine::definitions::View;

    use super::is_outdated;

    #[test]
    fn a_rebuild_does_not_continue_a_backfill_of_deleted_records() {
        let from = |start: i64| View {
            input_starts: BTreeMap::from([("stream".to_owned(), start)]),
            ..View::default()
        };
        let rebuilding = View { rebuild: Some("its input was rebuilt".to_owned()), ..from(0) };

        assert!(is_outdated(&rebuilding, &from(10), &from(20)));
        assert!(!is_outdated(&rebuilding, &from(10), &from(10)));
        assert!(!is_outdated(&from(0), &from(10), &from(20)));
    }
}
