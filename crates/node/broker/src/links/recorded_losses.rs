//! Stores a mirror's losses in its topic option `keld.mirror.losses`, and reports them.

use super::broker_handles::Shared;
use super::topic_sync::words;
use keld_controller::{Command, Reply};
use keld_links::{Loss, MIRROR_LOSSES, MirrorLoss};
use keld_metadata::{ClusterImage, ConfigResource};
use keld_types::{ConfigResourceType, TopicName};
use keld_wire::messages::IncrementalAlterConfigsRequest;
use keld_wire::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};

/// The APPEND operation of IncrementalAlterConfigs, with which leaders do not overwrite each other.
const APPEND: i8 = 2;

/// The most losses that one mirror records. One is enough to block a promotion.
const LOSSES_MAX: usize = 20;
/// The most truncations that one mirror records, so that the list fits in an option's 32,767 bytes.
const TRUNCATIONS_MAX: usize = 1_000;

pub(super) fn of_topic(image: &ClusterImage, topic: &TopicName) -> Vec<MirrorLoss> {
    MirrorLoss::all(image.config(&ConfigResource::topic(topic.as_str())).map(|it| &**it))
}

/// Returns once the controller has stored `loss`.
pub(super) async fn record(
    shared: &Shared,
    topic: &TopicName,
    loss: MirrorLoss,
) -> Result<(), String> {
    let known = of_topic(&shared.node_context.image(), topic);
    let is_truncation = |it: &MirrorLoss| matches!(it, MirrorLoss::Truncated { .. });
    let count = known.iter().filter(|it| is_truncation(it) == is_truncation(&loss)).count();
    let count_max = if is_truncation(&loss) { TRUNCATIONS_MAX } else { LOSSES_MAX };
    if known.contains(&loss) || count >= count_max {
        return Ok(());
    }
    if let Some(message) = loss.describe(topic.as_str()) {
        tracing::warn!(%topic, "{message}");
    }

    let resource = AlterConfigsResource {
        resource_type: ConfigResourceType::Topic.id(),
        resource_name: topic.as_str().into(),
        configs: vec![AlterableConfig {
            name: MIRROR_LOSSES.into(),
            config_operation: APPEND,
            value: Some(loss.to_string().into()),
            ..AlterableConfig::default()
        }],
        ..AlterConfigsResource::default()
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let reason = match shared.controller.decide(Command::IncrementalAlterConfigs(request)).await {
        Reply::IncrementalAlterConfigs(response) => {
            match response.responses.iter().find(|it| !it.error_code.is_none()) {
                Some(refused) => words(refused.error_code, refused.error_message.as_ref()),
                None => return Ok(()),
            }
        }
        _other => "the controller did not respond".to_owned(),
    };
    Err(format!("cannot add {loss} to {MIRROR_LOSSES}: {reason}"))
}

/// The first recorded loss of the mirror `topic`.
pub(super) fn report(image: &ClusterImage, topic: &TopicName) -> Option<Loss> {
    let losses = of_topic(image, topic);
    let mut messages = losses.iter().filter_map(|it| it.describe(topic.as_str()));
    let mut message = messages.next()?;
    if messages.next().is_some() {
        message.push_str(&format!(" (the topic option {MIRROR_LOSSES} lists more)"));
    }
    Some(Loss { topics: [topic.to_string()].into(), message })
}
