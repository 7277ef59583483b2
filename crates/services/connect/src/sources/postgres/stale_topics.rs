//! Finds the topics that no longer follow their tables.

use std::collections::BTreeSet;
use std::time::Duration;

use keld_pipes::postgres::literal;
use keld_transport::timer;
use keld_types::TopicName;

use super::checkpoint::Checkpoint;
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;

/// How long the source waits to learn whether topics were deleted.
const METADATA_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the names of the tables that are no longer in `publication` but still have their topic,
/// and the defects of the others' topics.
pub(super) async fn find(
    control: &mut PgConnection,
    checkpoint: &mut Checkpoint<'_>,
    publication: &str,
) -> Result<(Vec<String>, Vec<String>), PipeError> {
    let query = format!(
        "SELECT n.nspname, c.relname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
         WHERE c.oid IN (SELECT relid FROM pg_get_publication_tables({}))",
        literal(publication)
    );
    let mut gone = checkpoint.topics();
    let mut captured = BTreeSet::new();
    for [schema, name] in control.texts::<2>(&query).await? {
        captured.extend(gone.remove(&(schema, name)));
    }

    if !gone.is_empty() {
        let worker = &checkpoint.ctx.worker;
        let topics: Vec<TopicName> = gone.values().map(|it| TopicName::new(it.as_str())).collect();
        let refresh = Box::pin(worker.client.refresh_topics(topics, false));
        let deadline = worker.env.clock.monotonic() + METADATA_TIMEOUT;
        if let Ok(Ok(metadata)) = timer::until(&*worker.env.clock, deadline, refresh).await {
            gone.retain(|_, topic| metadata.topics.contains_key(&TopicName::new(topic.as_str())));
        }
    }
    let names = gone.into_keys().map(|(schema, name)| format!("{schema}.{name}")).collect();
    Ok((names, checkpoint.defects(&captured)))
}
