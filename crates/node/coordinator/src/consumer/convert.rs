//! Groups that change protocols while their members are there.
//!
//! A classic group becomes a consumer group when a member of the new protocol joins it; the others go
//! on with what they have, and learn from their next heartbeat that they have to join again. It
//! becomes classic again when the last member of the new protocol has gone.

use super::ground::Ground;
use super::member::{About, ClassicMember, Current, MemberState};
use super::protocol::{CONSUMER, read_assignment, read_subscription, write_assignment};
use super::record::{self, AssignmentEpoch, GroupEpoch};
use crate::assignor::Assignment;
use crate::classic::{ClassicGroup, Member as ClassicGroupMember};
use crate::cluster::{Cluster, topics_hash};
use crate::record::{CoordinatorRecord, group_metadata, group_tombstone};
use keld_types::{GroupId, MemberId, TopicName};
use keld_wire::Str;
use keld_wire::coordinator_records::GroupMetadataValue;
use keld_wire::coordinator_records::group_metadata_value::MemberMetadata;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Why the subscriptions of a group cannot be read.
const MALFORMED: &str = "because the embedded consumer protocol is malformed.";
/// Why its assignments cannot be kept.
const CUSTOM: &str = "because an unsupported custom assignor is in use. Please refer to the \
                      documentation or switch to a default assignor before re-attempting the upgrade.";

/// The records that make a classic group with members a consumer group, or why it cannot be one.
pub(crate) fn upgraded(
    id: &GroupId,
    classic: &ClassicGroup,
    cluster: &dyn Cluster,
) -> Result<Vec<CoordinatorRecord>, &'static str> {
    let epoch = classic.generation().get();
    let protocol = classic.common_protocol().ok_or(MALFORMED)?;
    let members: Vec<(MemberId, About, Assignment)> = classic
        .members()
        .map(|member| {
            let (about, assigned) = upgraded_member(member, &protocol, cluster)?;
            Ok((member.id.clone(), about, assigned))
        })
        .collect::<Result<_, &'static str>>()?;
    let topics: BTreeSet<&TopicName> =
        members.iter().flat_map(|(_, about, _)| &about.topics).collect();
    let hashes = topics.iter().filter_map(|topic| cluster.topic_hash(topic.as_str()));
    let metadata_hash = topics_hash(hashes);
    let mut records = vec![group_tombstone(id)];
    records.extend(members.iter().map(|(member, about, _)| record::member(id, member, about)));
    records.push(record::group(id, GroupEpoch { epoch, metadata_hash }));
    records.extend(members.iter().map(|(member, _, target)| record::target(id, member, target)));
    // Made by a member, long ago for the coordinator: who joins now is assigned to at once.
    records.push(record::assignment(id, AssignmentEpoch { epoch, made_at_ms: 0 }));
    for (member, _, assigned) in &members {
        let held = assigned.iter().map(|(topic, partitions)| {
            (*topic, partitions.iter().map(|partition| (*partition, epoch)).collect())
        });
        let current = Current {
            epoch,
            previous_epoch: epoch,
            state: MemberState::Stable,
            assigned: held.collect(),
            ..Current::default()
        };
        records.push(record::current(id, member, &current));
    }
    Ok(records)
}

fn upgraded_member(
    member: &ClassicGroupMember,
    protocol: &str,
    cluster: &dyn Cluster,
) -> Result<(About, Assignment), &'static str> {
    let subscription = read_subscription(&member.metadata(protocol)).map_err(|_| MALFORMED)?;
    let assigned = read_assignment(&member.assignment, protocol, cluster).map_err(|_| CUSTOM)?;
    let about = About {
        instance_id: member.instance_id.clone(),
        rack_id: subscription.rack_id.as_deref().filter(|rack| !rack.is_empty()).map(Arc::from),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        topics: subscription.topics.iter().map(|topic| TopicName::new(&**topic)).collect(),
        classic: Some(ClassicMember {
            session_timeout_ms: member.session_timeout_ms,
            protocols: member.protocols.clone(),
        }),
        ..About::default()
    };
    Ok((about, assigned))
}

impl Ground<'_> {
    /// The records that make this a classic group without these members, if all others speak the
    /// classic protocol and that is allowed.
    pub(super) fn downgrade(&self, without: &[MemberId]) -> Option<Vec<CoordinatorRecord>> {
        let staying = self.group.members.iter().filter(|(id, _)| !without.contains(id));
        let members: Vec<(&MemberId, &About, &ClassicMember)> = staying
            .map(|(id, member)| {
                let about = member.about.as_ref()?;
                Some((id, about, about.classic.as_ref()?))
            })
            .collect::<Option<_>>()?;
        let (leader, _, first) = members.first()?;
        if !self.config.allows_downgrade || members.len() > self.config.group_size_max {
            return None;
        }
        let is_common =
            |name: &Arc<str>| members.iter().all(|(_, _, classic)| classic.names().contains(name));
        let protocol = first.protocols.iter().map(|(name, _)| name).find(|it| is_common(it))?;
        let written = members.iter().map(|(id, about, classic)| {
            let offered = classic.protocols.iter().find(|(name, _)| name == protocol);
            let subscription = offered.map(|(_, metadata)| metadata.clone()).unwrap_or_default();
            let current = self.group.members.get(*id).and_then(|it| it.current.as_ref());
            let assignment = current
                .map(|current| write_assignment(&subscription, &current.assigned, self.cluster));
            MemberMetadata {
                member_id: Str::from(id.as_str()),
                group_instance_id: about.instance_id.as_deref().map(Str::from),
                client_id: Str::from(&*about.client_id),
                client_host: Str::from(&*about.client_host),
                rebalance_timeout: about.rebalance_timeout_ms,
                session_timeout: classic.session_timeout_ms,
                subscription,
                assignment: assignment.unwrap_or_default(),
                ..MemberMetadata::default()
            }
        });
        let value = GroupMetadataValue {
            protocol_type: Str::from(CONSUMER),
            generation: self.group.group_epoch(),
            protocol: Some(Str::from(&**protocol)),
            leader: Some(Str::from(leader.as_str())),
            current_state_timestamp: self.now.wall_ms,
            members: written.collect(),
            ..GroupMetadataValue::default()
        };
        let mut records = self.group.tombstones(self.id);
        records.push(group_metadata(self.id, &value));
        Some(records)
    }
}
