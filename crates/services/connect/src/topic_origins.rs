//! Follows topic-to-topic pipes backwards, to the topics from which a topic has its records.

use std::collections::BTreeSet;
use std::time::Duration;

use keld_client::{Client, ClientError};
use keld_pipes::{Classes, ConnectorTypes, Pipe};

use crate::config_store::PipeStore;
use crate::topic_sink;

/// The only type of pipe that copies events from topic to topic.
const COPIERS: ConnectorTypes = ConnectorTypes { sources: &[], sinks: &[&topic_sink::KIND] };

/// The topic-to-topic pipes of the cluster, or none if the user may not read them.
pub(crate) async fn copiers(client: &Client) -> Result<Vec<Pipe>, ClientError> {
    read_copiers(&mut PipeStore::without_statuses(client)).await
}

/// Like [`copiers`], reading only what `store` lacks.
pub(crate) async fn read_copiers(store: &mut PipeStore) -> Result<Vec<Pipe>, ClientError> {
    match store.catch_up(Duration::ZERO).await {
        Err(error) if error.is_topic_denied() => return Ok(Vec::new()),
        outcome => outcome?,
    };
    let pipes = store.state().pipes.iter();
    Ok(pipes.filter_map(|(name, it)| it.parse(name, COPIERS).ok()).collect())
}

/// The topics from which `pipes` copy to `topic`, at any distance. None unless each of those pipes
/// `is_faithful`.
pub(crate) fn origins(
    pipes: &[Pipe],
    topic: &str,
    is_faithful: impl Fn(&Pipe) -> bool,
) -> BTreeSet<String> {
    let classes = Classes::default();
    let mut origins = BTreeSet::new();
    let mut pending = vec![topic];
    while let Some(output) = pending.pop() {
        for pipe in pipes.iter().filter(|pipe| pipe.output_topics(&classes).contains(output)) {
            if !is_faithful(pipe) {
                return BTreeSet::new();
            }
            pending.extend(pipe.consumed_topics().filter(|it| origins.insert((*it).to_owned())));
        }
    }
    origins
}

/// The topics whose repeated snapshots reach `topic` whole.
pub(crate) async fn snapshot_origins(
    client: &Client,
    topic: &str,
) -> Result<BTreeSet<String>, ClientError> {
    let passes_snapshots = |pipe: &Pipe| {
        pipe.consumed_topics().count() == 1 && !pipe.steps.iter().any(|it| it.has_path_to("op"))
    };
    Ok(origins(&copiers(client).await?, topic, passes_snapshots))
}
