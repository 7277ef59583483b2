//! Finds the groups that consume a topic and their lag.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::stream::{self, StreamExt, TryStreamExt};
use keld_client::{Admin, GroupListing};
use keld_node_requests::CountGroups;
use keld_types::{ErrorCode, TopicName, TopicPartition};
use keld_wire::messages::OffsetFetchRequest;
use keld_wire::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use keld_wire::messages::offset_fetch_response::OffsetFetchResponseGroup;
use serde::Serialize;

use crate::command_error::Failure;
use crate::groups::{RedriveReport, described, is_consumed};
use crate::node_requests;
use crate::start_positions::bounds;

/// Maximum number of groups queried concurrently.
const CONCURRENT_GROUPS_MAX: usize = 16;

/// Maximum groups per `OffsetFetch` request. `BATCHED_VERSION` is the request version used for such
/// batches.
const GROUPS_MAX: usize = 1_000;
const BATCHED_VERSION: i16 = 9;

/// The most partitions that an `OffsetFetch` request names for each group. The response has an entry
/// for each of them, so for a wider topic it is cheaper to ask for the offsets that the groups have.
const NAMED_PARTITIONS_MAX: usize = 100;

/// A group's consumption of one topic.
#[derive(Clone, Debug, Serialize)]
pub struct TopicReader {
    group: String,
    #[serde(rename = "type")]
    group_type: String,
    state: String,
    members: usize,
    partitions: usize,
    lag: Option<i64>,
}

impl TopicReader {
    /// The group's ID.
    pub(super) fn group(&self) -> &str {
        &self.group
    }
}

/// Lists the groups that consume a topic or have committed offsets for it.
pub async fn list(admin: &Admin, topic: &TopicName) -> Result<Vec<TopicReader>, Failure> {
    if let Some(Err(error)) =
        admin.describe_topics(std::slice::from_ref(topic)).await?.remove(topic)
    {
        return Err(Failure::of_topic(topic, &error));
    }
    let describe = |Reader { group, members, partitions, lag, .. }| TopicReader {
        group: group.group.as_str().to_owned(),
        group_type: group.group_type.to_lowercase(),
        state: group.state,
        members,
        partitions,
        lag,
    };
    Ok(find(admin, topic).await?.into_iter().map(describe).collect())
}

/// Returns the note that is shown when no group consumes `topic`.
pub fn none_found(topic: &TopicName) -> String {
    format!(
        "no group consumes topic {topic} or has committed offsets for it, as far as this user may see"
    )
}

/// Returns a note for each topic of a redrive, with the groups that receive its records again.
/// `intended` is the group for which they are republished, if that is known.
pub async fn redelivery_notes(
    admin: &Admin,
    report: &RedriveReport,
    intended: Option<&str>,
) -> Vec<String> {
    let mut notes = Vec::new();
    for redriven in &report.topics {
        let topic = TopicName::new(redriven.topic.as_str());
        match find(admin, &topic).await {
            Ok(readers) => {
                let groups = readers.iter().map(|reader| reader.group.group.as_str());
                let groups: Vec<&str> = groups.filter(|group| Some(*group) != intended).collect();
                if !groups.is_empty() {
                    let groups = groups.join(", ");
                    notes.push(format!(
                        "note: these groups of {topic} receive the records again: {groups}"
                    ));
                }
            }
            Err(failure) => notes.push(format!(
                "warning: cannot list the groups of {topic} that receive the records again: {}",
                failure.message()
            )),
        }
    }
    notes
}

/// A group that consumes a topic or has offsets for it.
#[derive(Debug)]
pub(super) struct Reader {
    pub(super) group: GroupListing,
    /// The number of the group's members that have partitions of the topic assigned.
    pub(super) members: usize,
    /// Whether the group has members, with or without partitions of the topic.
    pub(super) is_running: bool,
    partitions: usize,
    /// The group's lag on the topic, in offsets. `None` if the brokers do not report it.
    lag: Option<i64>,
}

/// The start and end offsets of each partition.
type Bounds = BTreeMap<i32, (i64, i64)>;

/// A group's committed offsets for a topic, by partition.
type Committed = BTreeMap<i32, i64>;

/// Finds the groups of any type that consume a topic or have offsets for it.
pub(super) async fn find(admin: &Admin, topic: &TopicName) -> Result<Vec<Reader>, Failure> {
    let groups = admin.list_groups(&[], &[]).await?;
    let bounds = bounds(admin, topic).await?;
    let committed = committed(admin, topic, &groups).await?;
    let (bounds, committed) = (&bounds, &committed);
    let asked = stream::iter(groups).map(|group| async move {
        match group.group_type.to_lowercase().as_str() {
            "share" => of_share_group(admin, topic, group).await,
            // All other group types commit ordinary offsets.
            _ => {
                let own = committed.get(group.group.as_str());
                of_group(admin, topic, group, own.cloned().unwrap_or_default(), bounds).await
            }
        }
    });
    let found: Vec<Option<Reader>> = asked.buffered(CONCURRENT_GROUPS_MAX).try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

/// A warning if ACLs may hide groups of `topic` from this user, so that a copy lacks their offsets.
pub(super) async fn hidden_groups_warning(
    admin: &Admin,
    topic: &TopicName,
) -> Result<Option<String>, Failure> {
    // Only access to all groups covers a name that no ACL mentions.
    let group = OffsetFetchRequestGroup {
        group_id: TopicName::ACCESS_PROBE.into(),
        topics: Some(Vec::new()),
        ..OffsetFetchRequestGroup::default()
    };
    let request = OffsetFetchRequest { groups: vec![group], ..OffsetFetchRequest::default() };

    let response = admin.client().call_any_up_to(request, BATCHED_VERSION).await?;
    let is_denied =
        response.groups.iter().any(|it| it.error_code == ErrorCode::GROUP_AUTHORIZATION_FAILED);
    Ok(is_denied.then(|| {
        format!(
            "groups that this user may not describe can still be consuming {topic}, and \
             their positions are not copied"
        )
    }))
}

/// The number of groups with a position in `topic` that this user may not describe. `None` if a
/// broker does not count its groups, as on Apache Kafka.
pub(super) async fn hidden_group_count(
    admin: &Admin,
    topic: &TopicName,
) -> Result<Option<usize>, Failure> {
    admin.client().refresh_topics([], false).await?;
    let request = CountGroups { topic: topic.to_string() };

    let mut total = 0_usize;
    for (_, response) in node_requests::ask_all(admin, &request).await {
        let count = match response {
            Ok(Some(Some(count))) => count,
            Err(error) if !error.is_topic_denied() => return Err(error.into()),
            _uncounted => return Ok(None),
        };
        total = total.saturating_add(count);
    }
    Ok(Some(total.saturating_sub(find(admin, topic).await?.len())))
}

/// Fetches the groups' committed offsets for the topic. Each broker responds for the groups that it
/// coordinates.
async fn committed(
    admin: &Admin,
    topic: &TopicName,
    groups: &[GroupListing],
) -> Result<BTreeMap<String, Committed>, Failure> {
    let mut found = BTreeMap::new();
    for group in fetch_offsets(admin, topic, groups, false).await? {
        let partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
        let known = partitions.filter(|partition| partition.committed_offset >= 0);
        let own: Committed = known.map(|it| (it.partition_index, it.committed_offset)).collect();
        if !own.is_empty() {
            found.insert(group.group_id.to_string(), own);
        }
    }
    Ok(found)
}

/// A group for which an open transaction has offsets in `topic`. It may have no committed ones.
pub(super) async fn with_pending_offsets(
    admin: &Admin,
    topic: &TopicName,
) -> Result<Option<String>, Failure> {
    admin.client().topic(topic, false).await?;
    let groups = admin.list_groups(&[], &[]).await?;

    let pending = fetch_offsets(admin, topic, &groups, true).await?.into_iter().find(|group| {
        let mut partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.any(|it| it.error_code == ErrorCode::UNSTABLE_OFFSET_COMMIT)
    });
    Ok(pending.map(|group| group.group_id.to_string()))
}

async fn fetch_offsets(
    admin: &Admin,
    topic: &TopicName,
    groups: &[GroupListing],
    require_stable: bool,
) -> Result<Vec<OffsetFetchResponseGroup>, Failure> {
    let client = admin.client();
    let mut found = Vec::new();
    // Includes the partitions without a leader, whose lag is unknown.
    let metadata = client.metadata();
    let count = metadata.topics.get(topic).map_or(0, |it| it.partitions.len());
    let named = OffsetFetchRequestTopics {
        name: topic.as_str().into(),
        partition_indexes: (0..).take(count).collect(),
        ..OffsetFetchRequestTopics::default()
    };
    // A pending offset without a committed one is reported only for a named partition.
    let topics = (require_stable || count <= NAMED_PARTITIONS_MAX).then(|| vec![named]);

    for groups in groups.chunks(GROUPS_MAX) {
        let wanted = groups.iter().map(|group| OffsetFetchRequestGroup {
            group_id: group.group.as_str().into(),
            topics: topics.clone(),
            ..OffsetFetchRequestGroup::default()
        });
        let request = OffsetFetchRequest {
            groups: wanted.collect(),
            require_stable,
            ..OffsetFetchRequest::default()
        };
        let answers = client.call_every_broker(request, BATCHED_VERSION, |_, _| Ok(())).await?;
        for mut group in answers.into_values().flat_map(|answer| answer.groups) {
            group.topics.retain(|it| it.name.as_str() == topic.as_str());
            if !group.topics.is_empty() {
                found.push(group);
            }
        }
    }
    Ok(found)
}

async fn of_group(
    admin: &Admin,
    topic: &TopicName,
    group: GroupListing,
    committed: Committed,
    bounds: &Bounds,
) -> Result<Option<Reader>, Failure> {
    // An empty group has only offsets, so skip the describe call.
    let members = match group.state.as_str() {
        "Empty" | "Dead" => Vec::new(),
        _ => described(admin, &group.group).await?.map(|found| found.members).unwrap_or_default(),
    };
    let of_topic = |partition: &&TopicPartition| {
        partition.topic == *topic && is_consumed(&group.group, partition)
    };
    let reading = members.iter().filter(|member| member.assignment.iter().any(|it| of_topic(&it)));
    let assigned = members.iter().flat_map(|member| &member.assignment).filter(of_topic);
    let mut indexes: BTreeSet<i32> = assigned.map(|partition| partition.partition.get()).collect();
    indexes.extend(committed.keys());
    if indexes.is_empty() {
        return Ok(None);
    }
    let lag = indexes.iter().try_fold(0_i64, |sum, index| {
        let (start, end) = bounds.get(index)?;
        Some(sum.saturating_add((end - committed.get(index).unwrap_or(start)).max(0)))
    });
    let is_running = !members.is_empty();
    let members = reading.count();
    Ok(Some(Reader { is_running, members, partitions: indexes.len(), lag, group }))
}

async fn of_share_group(
    admin: &Admin,
    topic: &TopicName,
    group: GroupListing,
) -> Result<Option<Reader>, Failure> {
    let described = admin.describe_share_groups(std::slice::from_ref(&group.group)).await?;
    let members = described.into_values().filter_map(Result::ok).flat_map(|found| found.members);
    let members = members
        .filter(|member| member.assignment.iter().any(|partition| partition.topic == *topic));
    let members = members.count();
    let offsets = admin.list_share_group_offsets(&group.group, None).await?;
    let offsets: Vec<_> =
        offsets.into_iter().filter(|(partition, _)| partition.topic == *topic).collect();
    if offsets.is_empty() && members == 0 {
        return Ok(None);
    }
    let lags: Option<Vec<i64>> =
        offsets.iter().map(|(_, offset)| offset.as_ref().ok()?.as_ref()?.lag).collect();
    let lag = lags.map(|lags| lags.into_iter().fold(0, i64::saturating_add));
    Ok(Some(Reader { is_running: members > 0, members, partitions: offsets.len(), lag, group }))
}
