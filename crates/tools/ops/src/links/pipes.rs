//! Takes over the pipes that a link has mirrored, before its mirrors become writable.

use std::collections::BTreeSet;

use keld_client::Admin;
use keld_connect::StoreError;
use keld_connect::link_takeover::{Completeness, MirroredPipes};
use keld_links::{MIRROR_SOURCE_ID, MIRRORED_PIPE_POSITIONS, MIRRORED_PIPES};
use keld_types::TopicName;

use super::read_link_state;
use crate::command_error::Failure;

/// Stores where the mirrors `topics` end, for the sinks that read them. If the mirror of the pipes
/// is among them, also creates the pipes. Returns messages for the user. It can be repeated.
pub(super) async fn take_over(
    admin: &Admin,
    topics: &BTreeSet<String>,
    completeness: Completeness,
) -> Result<Vec<String>, Failure> {
    let failed =
        |error: StoreError| Failure::failed(format!("cannot take over the link's pipes: {error}"));
    let pipes = MirroredPipes::read(admin.client(), MIRRORED_PIPES).await.map_err(failed)?;

    let inputs = pipes.inputs_among(topics);
    let resources: Vec<_> = inputs.into_iter().map(read_link_state::topic_resource).collect();
    let ids = admin.describe_config(&resources, MIRROR_SOURCE_ID).await?.into_iter();
    let ids = ids.filter_map(|(topic, entry)| Some((TopicName::new(topic.name), entry.value?)));
    pipes.store_origins(ids.collect()).await.map_err(failed)?;

    if !topics.contains(MIRRORED_PIPES) {
        return Ok(Vec::new());
    }
    pipes.import(MIRRORED_PIPE_POSITIONS, completeness).await.map_err(failed)
}
