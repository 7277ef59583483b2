//! Finds the mirrors of SQL views that the source has dropped, replaced or rebuilt.
//!
//! Any other mirror outlives its source topic, because that deletion may have been a mistake.

use super::broker_handles::Shared;
use super::link::Link;
use keld_client::{ClientError, SharedLog};
use keld_definitions::sql::{APPLICATION_PREFIX, Resources, TOPIC, is_internal_topic_of};
use keld_links::SkipReason;
use keld_types::{PartitionIndex, TopicName, TopicPartition};
use keld_wire::messages::DeleteGroupsRequest;
use std::collections::BTreeMap;

/// Those of the mirrors with `troubles` that no view of the source needs.
pub(super) async fn find(
    link: &Link,
    troubles: &BTreeMap<TopicName, SkipReason>,
) -> Result<Vec<TopicName>, ClientError> {
    let definitions = TopicName::new(TOPIC);
    let is_internal = |name: &TopicName| name.as_str().starts_with(APPLICATION_PREFIX);
    let has_candidate = troubles.iter().any(|it| is_internal(it.0) && *it.1 == SkipReason::Gone);
    // A source that has lost its definitions has dropped nothing.
    if !has_candidate || troubles.contains_key(&definitions) {
        return Ok(Vec::new());
    }

    let partition = TopicPartition::new(definitions, PartitionIndex::new(0));
    let log = SharedLog::sharing(link.source.admin.client(), partition, 1 << 20);
    let offsets = log.start().await?..log.end().await?;
    let mut prefixes = Vec::new();
    for record in log.latest_records(offsets, &|_: &str| true).await?.into_values() {
        let Some(json) = record.value else { continue };
        let Ok(definition) = serde_json::from_slice::<Resources>(&json) else {
            return Ok(Vec::new());
        };
        let queries = definition.view.iter().flat_map(|view| view.queries());
        prefixes.extend(queries.map(|query| format!("{}-", query.application)));
    }

    let is_used = |name: &TopicName| prefixes.iter().any(|it| name.as_str().starts_with(it));
    let gone = troubles.iter().filter(|it| *it.1 == SkipReason::Gone).map(|it| it.0);
    let internal: Vec<&TopicName> = gone.filter(|it| is_internal(it) && !is_used(it)).collect();
    // `DROP` deletes the view's topic in one request with the others.
    let outputs = troubles.iter().filter(|(name, trouble)| {
        matches!(trouble, SkipReason::Gone | SkipReason::Recreated)
            && internal.iter().any(|it| is_internal_topic_of(it.as_str(), name.as_str()))
    });
    Ok(outputs.map(|it| it.0).chain(internal.iter().copied()).cloned().collect())
}

/// Deletes the groups of the queries whose topics are `obsolete`. Their lag would grow for ever.
pub(super) async fn delete_groups(shared: &Shared, obsolete: &[TopicName]) {
    let names = obsolete.iter().filter_map(|it| it.as_str().strip_suffix("-dead-letters"));
    let groups_names =
        names.filter(|it| it.starts_with(APPLICATION_PREFIX)).map(Into::into).collect();
    let request = DeleteGroupsRequest { groups_names, ..DeleteGroupsRequest::default() };
    let image = shared.node_context.image();
    // Only each group's coordinator deletes it. One that stays expires with its offsets.
    for broker in image.brokers.values().filter(|it| !it.fenced) {
        shared.brokers.call(broker.id, request.clone()).await.ok();
    }
}
