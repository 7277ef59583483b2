//! Takes over the pipes that a link has mirrored, before its mirrors become writable.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::time::Duration;

use keld_client::{Admin, OffsetSpec};
use keld_connect::link_takeover::{Completeness, Imported, MirroredPipes};
use keld_definitions::sql::APPLICATION_PREFIX;
use keld_links::{MIRROR_SOURCE_ID, MIRRORED_PIPE_POSITIONS, MIRRORED_PIPES};
use keld_transport::timer;
use keld_types::{IsolationLevel, PartitionIndex, TopicName, TopicPartition};

use super::pause_resume_delete::end_mirrors;
use super::read_link_state;
use crate::command_error::Failure;

/// How long the leader of a former mirror may take to abort the source's open transactions.
const ABORT_TIMEOUT: Duration = Duration::from_secs(30);
const ABORT_POLL_INTERVAL: Duration = Duration::from_millis(50);

fn failed(error: impl Display) -> Failure {
    Failure::failed(format!("cannot take over the link's pipes: {error}"))
}

/// Stores where the mirrors `topics` end, for the sinks and views that read them. It can be repeated.
pub(super) async fn store_origins(
    admin: &Admin,
    topics: &BTreeSet<String>,
    completeness: Completeness,
) -> Result<MirroredPipes, Failure> {
    let pipes = MirroredPipes::read(admin.client(), MIRRORED_PIPES).await.map_err(failed)?;

    let inputs =
        topics.iter().filter(|it| !it.starts_with("__") && !it.starts_with(APPLICATION_PREFIX));
    let resources: Vec<_> = inputs.map(|it| read_link_state::topic_resource(it)).collect();
    let ids = admin.describe_config(&resources, MIRROR_SOURCE_ID).await?.into_iter();
    let ids = ids.filter_map(|(topic, entry)| Some((TopicName::new(topic.name), entry.value?)));
    pipes.store_origins(ids.collect(), completeness).await.map_err(failed)?;
    Ok(pipes)
}

/// Creates the `pipes` of the cluster `source`, if their mirror is among `topics`. It can be repeated.
pub(super) async fn import(
    admin: &Admin,
    (pipes, source): (MirroredPipes, &str),
    topics: &BTreeSet<String>,
    completeness: Completeness,
) -> Result<Imported, Failure> {
    if !topics.contains(MIRRORED_PIPES) {
        return Ok(Imported::default());
    }
    if completeness == Completeness::Cut {
        end_transactions(admin, topics).await?;
    }
    pipes.import(source, MIRRORED_PIPE_POSITIONS, completeness).await.map_err(failed)
}

/// Makes the mirror of the positions writable, because only then is each of its committed records readable.
async fn end_transactions(admin: &Admin, topics: &BTreeSet<String>) -> Result<(), Failure> {
    let name = TopicName::new(MIRRORED_PIPE_POSITIONS);
    if topics.contains(name.as_str()) {
        end_mirrors(admin, [name.as_str()]).await?;
    } else if !admin
        .client()
        .refresh_topics([name.clone()], false)
        .await?
        .topics
        .contains_key(&name)
    {
        return Ok(());
    }

    let clock = &*admin.client().env().clock;
    let deadline = clock.monotonic() + ABORT_TIMEOUT;
    let wanted = [(TopicPartition::new(name, PartitionIndex::new(0)), OffsetSpec::Latest)].into();
    let wanted = &wanted;
    let end = |isolation| async move {
        let listed = admin.list_offsets(wanted, isolation).await?;
        Ok::<_, Failure>(listed.into_values().find_map(|it| Some(it.ok()?.offset)))
    };
    while clock.monotonic() < deadline {
        let stable = end(IsolationLevel::ReadCommitted).await?;
        if stable.is_some() && stable == end(IsolationLevel::ReadUncommitted).await? {
            return Ok(());
        }
        timer::sleep(clock, ABORT_POLL_INTERVAL).await;
    }
    Err(failed(format!("{MIRRORED_PIPE_POSITIONS} still has an open transaction")))
}
