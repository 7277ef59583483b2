//! Answers another cluster's link that collects a mark of this one.

use super::broker_handles::Shared;
use crate::controller_client::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use crate::coordinators::transactions::mark_reports::{self, SETTLE_TIMEOUT, partition_mark};
use keld_catalog::{CommitsReport, Id, SourceOffsets};
use keld_node_requests::ReadSourceCommits;
use keld_types::TopicName;

pub(super) fn offsets(shared: &Shared) -> SourceOffsets {
    // A leader reports its markers only while it has a journal.
    shared.transactions.markers().journal.enable();

    let mut offsets = SourceOffsets::default();
    for topic in shared.partitions.topics().iter().filter(|it| !it.name.is_internal()) {
        let id = Id::from(topic.id);
        for (index, partition) in &topic.partitions {
            let Some(marked) = partition_mark(partition) else { continue };
            offsets.report.partitions.entry(id).or_default().insert(index.get(), marked);
            let compacted = partition.with_log(|log| log.compacted_end()).flatten();
            offsets.compacted.extend(compacted.map(|end| ((id, index.get()), end.get())));
        }
    }
    mark_reports::add_groups(&mut offsets.report, &shared.partitions, &shared.groups);

    for topic in shared.node_context.image().topics.values() {
        let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        offsets.topics.insert(topic.id.into(), (topic.name.to_string(), partitions));
    }
    offsets
}

pub(super) async fn commits(
    shared: &Shared,
    request: &ReadSourceCommits,
) -> (CommitsReport, usize, usize) {
    let broker = (&*shared.node_context, &*shared.transactions);
    let reader = format!("link {:.200}", request.reader);
    let report = mark_reports::commits(broker, &reader, request.after, SETTLE_TIMEOUT).await;

    let image = shared.node_context.image();
    let count = |name| image.topic(&TopicName::new(name)).map_or(0, |it| it.partitions.len());
    (report, count(OFFSETS_TOPIC), count(TRANSACTIONS_TOPIC))
}
