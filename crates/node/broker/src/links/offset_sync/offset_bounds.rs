//! Looks up the offset at which a failback has replaced this cluster's records.

use super::eligible_mirrors::MirrorOrigin;
use super::pass_context::Pass;
use keld_types::{Offset, TopicPartition};
use keld_wire::Message as _;
use keld_wire::messages::OffsetForLeaderEpochRequest;
use keld_wire::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};

/// Returns the offset at which a failback cut partition `at`: from there on, the source cluster's
/// records replaced those of this cluster. `Ok(None)` if the source cluster knows no such offset.
pub(super) async fn takeover_offset(
    pass: &Pass<'_>,
    at: &TopicPartition,
) -> Result<Option<Offset>, String> {
    let Some(mirror) = pass.mirrors.topics.get(&at.topic) else { return Ok(None) };
    if let Some(recorded) = mirror.truncated_at(at.partition) {
        return Ok(Some(recorded));
    }
    let MirrorOrigin::Reversed { takeover } = mirror.history else { return Ok(None) };
    let Some(there) = mirror.source.partitions.iter().find(|it| it.index == at.partition) else {
        return Ok(None);
    };
    let failed = |why: String| {
        format!("cannot find where the source took over {at} ({why}): check its leader there")
    };
    let leader = there.leader.ok_or_else(|| failed("no leader".to_owned()))?;
    let partition = OffsetForLeaderPartition {
        partition: at.partition.get(),
        current_leader_epoch: there.leader_epoch.get(),
        leader_epoch: takeover.get() - 1,
        ..OffsetForLeaderPartition::default()
    };
    let topic = OffsetForLeaderTopic {
        topic: mirror.source.name.as_str().into(),
        partitions: vec![partition],
        ..OffsetForLeaderTopic::default()
    };
    let request =
        OffsetForLeaderEpochRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
    let (client, version) =
        (pass.source.client(), OffsetForLeaderEpochRequest::LATEST_STABLE_VERSION);
    let response = client.call_broker(leader, request, version, client.config().request_timeout);
    let response = response.await.map_err(|error| failed(error.to_string()))?;
    match response.topics.iter().flat_map(|topic| &topic.partitions).next() {
        Some(found) if found.error_code.is_none() => {
            Ok((found.end_offset >= 0).then(|| Offset::new(found.end_offset)))
        }
        Some(found) => Err(failed(found.error_code.to_string())),
        None => Err(failed("empty response".to_owned())),
    }
}
