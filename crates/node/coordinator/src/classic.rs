//! Classic groups: membership, parked JoinGroup and SyncGroup requests, and rebalancing.
//!
//! Membership during a rebalance is kept only in memory. A record is written when the leader's
//! assignment arrives, when the last member leaves, and when a static member rejoins with a new ID.
//! A group loaded from its record is `Stable`, or `Empty` if it has no members.

mod commit_validation;
mod describe;
mod heartbeat;
mod join;
mod leave;
mod member;
mod rebalance;
mod state;
mod static_member;
mod sync;

pub(crate) use commit_validation::{Committer, ExpiryBase};
pub(crate) use join::{JoinCall, join_error, needs_member_id};
pub(crate) use member::Member;
pub(crate) use state::State;
pub(crate) use sync::sync_error;

use crate::record::{self, CoordinatorRecord};
use bytes::Bytes;
use keld_types::{ErrorCode, Generation, GroupId, MemberId, TopicName};
use keld_wire::Str;
use keld_wire::consumer_protocol::ConsumerProtocolSubscription;
use keld_wire::coordinator_records::GroupMetadataValue;
use keld_wire::coordinator_records::group_metadata_value::MemberMetadata;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The only classic group protocol type whose member subscriptions the group coordinator can parse.
const CONSUMER_PROTOCOL_TYPE: &str = "consumer";

/// A classic group.
///
/// Invariants:
/// - `awaiting_joins` is the number of members with a parked JoinGroup;
/// - `protocols[name]` is the number of members that offer `name`, never 0;
/// - `static_members` maps exactly the instance ids of `members` to their ids;
/// - no id is in both `members` and `pending_joins`.
#[derive(Debug)]
pub(crate) struct ClassicGroup {
    id: GroupId,
    state: State,
    previous_state: State,
    /// When the group entered its current state, in Unix milliseconds. `None` if the group was
    /// loaded from a record that predates this field.
    state_timestamp_ms: Option<i64>,
    /// The group's protocol type, such as `consumer`. `None` for a simple group, which has offsets
    /// but never had members.
    protocol_type: Option<Arc<str>>,
    protocol: Option<Arc<str>>,
    generation: Generation,
    leader: Option<MemberId>,
    members: BTreeMap<MemberId, Member>,
    static_members: BTreeMap<Arc<str>, MemberId>,
    /// Members that were given an ID (`MEMBER_ID_REQUIRED`) and have not joined with it yet.
    pending_joins: BTreeSet<MemberId>,
    /// Members of the current generation that have not sent SyncGroup yet.
    pending_syncs: BTreeSet<MemberId>,
    awaiting_joins: usize,
    protocols: BTreeMap<Arc<str>, usize>,
    /// The topics that the group's members subscribe to. `None` if the subscriptions cannot be
    /// parsed.
    subscribed_topics: Option<BTreeSet<TopicName>>,
    new_member_added: bool,
    /// Whether the group leader's assignment for this generation is appended to the log but not yet
    /// committed.
    is_assigning: bool,
    /// Whether the log has a group metadata record for this group.
    pub(crate) is_persisted: bool,
    /// Whether the group became empty but appending the record that says so failed.
    pub(crate) is_unwritten: bool,
}

impl ClassicGroup {
    /// Creates an empty classic group that is not yet stored in `__consumer_offsets`.
    pub(crate) fn new(id: GroupId, state_timestamp_ms: Option<i64>) -> Self {
        Self {
            id,
            state: State::Empty,
            previous_state: State::Dead,
            state_timestamp_ms,
            protocol_type: None,
            protocol: None,
            generation: Generation::new(0),
            leader: None,
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            pending_joins: BTreeSet::new(),
            pending_syncs: BTreeSet::new(),
            awaiting_joins: 0,
            protocols: BTreeMap::new(),
            subscribed_topics: None,
            new_member_added: false,
            is_assigning: false,
            is_persisted: false,
            is_unwritten: false,
        }
    }

    /// Restores a group from its metadata record.
    pub(crate) fn load(id: GroupId, value: &GroupMetadataValue) -> Self {
        let timestamp = Some(value.current_state_timestamp).filter(|timestamp| *timestamp != -1);
        let mut group = Self::new(id, timestamp);
        group.is_persisted = true;
        group.generation = Generation::new(value.generation);
        let protocol_type: Arc<str> = Arc::from(&*value.protocol_type);
        group.protocol = value.protocol.as_deref().map(Arc::from);
        let protocol: Arc<str> = group.protocol.clone().unwrap_or_else(|| Arc::from(""));
        for member in &value.members {
            group.insert(Member::load(member, &protocol_type, &protocol));
        }
        group.protocol_type = Some(protocol_type).filter(|it| !it.is_empty());
        group.leader = value.leader.as_deref().map(MemberId::new);
        if !group.members.is_empty() {
            group.state = State::Stable;
        }
        group.subscribed_topics = group.read_subscriptions();
        group
    }

    /// Builds the classic group's GroupMetadata record for `__consumer_offsets`, storing
    /// `assignments` as the members' assignments.
    fn to_record(&self, assignments: &BTreeMap<MemberId, Bytes>) -> CoordinatorRecord {
        let members = self.members.values().map(|member| MemberMetadata {
            member_id: Str::from(member.id.as_str()),
            group_instance_id: member.instance_id.as_deref().map(Str::from),
            client_id: Str::from(&*member.client_id),
            client_host: Str::from(&*member.client_host),
            rebalance_timeout: member.rebalance_timeout_ms,
            session_timeout: member.session_timeout_ms,
            subscription: member.metadata(self.protocol.as_deref().unwrap_or_default()),
            assignment: assignments.get(&member.id).cloned().unwrap_or_default(),
            ..MemberMetadata::default()
        });
        let value = GroupMetadataValue {
            protocol_type: Str::from(self.protocol_type.as_deref().unwrap_or_default()),
            generation: self.generation.get(),
            protocol: self.protocol.as_deref().map(Str::from),
            leader: self.leader.as_ref().map(|leader| Str::from(leader.as_str())),
            current_state_timestamp: self.state_timestamp_ms.unwrap_or(-1),
            members: members.collect(),
            ..GroupMetadataValue::default()
        };
        record::group_metadata(&self.id, &value)
    }

    /// Builds the record that persists a new group: no members, generation 0.
    pub(crate) fn to_empty_record(&self) -> CoordinatorRecord {
        let value = GroupMetadataValue {
            protocol: None,
            leader: None,
            current_state_timestamp: self.state_timestamp_ms.unwrap_or(-1),
            ..GroupMetadataValue::default()
        };
        record::group_metadata(&self.id, &value)
    }

    pub(crate) fn state(&self) -> State {
        self.state
    }

    pub(crate) fn generation(&self) -> Generation {
        self.generation
    }

    /// The name of the group protocol (assignor) selected for the current generation or, before the
    /// first generation, the one that would be selected.
    pub(crate) fn common_protocol(&self) -> Option<Arc<str>> {
        self.protocol.clone().or_else(|| self.select_protocol())
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    pub(crate) fn pending_join_members(&self) -> impl Iterator<Item = &MemberId> {
        self.pending_joins.iter()
    }

    pub(crate) fn is_leader(&self, member: &MemberId) -> bool {
        self.leader.as_ref() == Some(member)
    }

    /// Adds a member to the group. The caller must have checked that the member's protocols are
    /// compatible with the group.
    fn insert(&mut self, member: Member) {
        if let Some(instance_id) = &member.instance_id {
            self.static_members.insert(instance_id.clone(), member.id.clone());
        }
        if self.members.is_empty() {
            self.protocol_type = Some(member.protocol_type.clone());
        }
        if self.leader.is_none() {
            self.leader = Some(member.id.clone());
        }
        self.count_protocols(&member, true);
        if member.awaiting_join.is_some() {
            self.awaiting_joins += 1;
        }
        self.pending_joins.remove(&member.id);
        self.members.insert(member.id.clone(), member);
    }

    /// Removes a member from the group, including one that has an ID but has not joined yet. The
    /// caller must already have answered the member's waiting JoinGroup and SyncGroup requests.
    fn remove(&mut self, id: &MemberId) {
        if let Some(member) = self.members.remove(id) {
            self.count_protocols(&member, false);
            if member.awaiting_join.is_some() {
                self.awaiting_joins -= 1;
            }
            if let Some(instance_id) = &member.instance_id {
                self.static_members.remove(instance_id);
            }
        }
        if self.is_leader(id) {
            self.leader = self.members.keys().next().cloned();
        }
        self.pending_joins.remove(id);
        self.pending_syncs.remove(id);
    }

    fn count_protocols(&mut self, member: &Member, added: bool) {
        for name in member.protocol_names() {
            if added {
                *self.protocols.entry(name.clone()).or_default() += 1;
            } else if let Some(count) = self.protocols.get_mut(name) {
                *count -= 1;
                if *count == 0 {
                    self.protocols.remove(name);
                }
            }
        }
    }

    fn transition(&mut self, to: State, wall_ms: i64) {
        assert!(
            to.may_follow(self.state),
            "group {} may not become {to:?} from {:?}",
            self.id,
            self.state
        );
        self.previous_state = self.state;
        self.state = to;
        self.state_timestamp_ms = Some(wall_ms);
    }

    fn has_all_members_joined(&self) -> bool {
        self.members.len() == self.awaiting_joins && self.pending_joins.is_empty()
    }

    /// The longest of the members' rebalance timeouts.
    fn rebalance_timeout_ms(&self) -> i32 {
        self.members.values().map(|member| member.rebalance_timeout_ms).max().unwrap_or(0).max(0)
    }

    /// Checks that the group has a member `id`, and that the static `instance_id`, if given,
    /// belongs to that member.
    fn validate_member(&self, id: &MemberId, instance_id: Option<&str>) -> Result<(), ErrorCode> {
        if let Some(instance_id) = instance_id {
            match self.static_members.get(instance_id) {
                None => return Err(ErrorCode::UNKNOWN_MEMBER_ID),
                Some(current) if current != id => return Err(ErrorCode::FENCED_INSTANCE_ID),
                Some(_) => {}
            }
        }
        if self.members.contains_key(id) { Ok(()) } else { Err(ErrorCode::UNKNOWN_MEMBER_ID) }
    }

    pub(crate) fn uses_consumer_protocol(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER_PROTOCOL_TYPE)
    }

    /// Whether any member subscribes to `topic`. True for a consumer group whose subscriptions are
    /// unknown.
    pub(crate) fn is_subscribed_to(&self, topic: &TopicName) -> bool {
        match &self.subscribed_topics {
            Some(topics) => topics.contains(topic),
            None => self.uses_consumer_protocol(),
        }
    }

    /// The topics that members subscribe to, as far as their subscriptions can be read.
    pub(crate) fn subscribed_topics(&self) -> impl Iterator<Item = &TopicName> {
        self.subscribed_topics.iter().flatten()
    }

    fn read_subscriptions(&self) -> Option<BTreeSet<TopicName>> {
        if !self.uses_consumer_protocol() {
            return None;
        }
        if self.members.is_empty() {
            return Some(BTreeSet::new());
        }
        let protocol = self.protocol.as_deref()?;
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            let (_, body) = record::value_version(&member.metadata(protocol)).ok()?;
            // Version 0 is a prefix of every version, including future ones.
            let subscription: ConsumerProtocolSubscription =
                record::decode(body, 0, "subscription").ok()?;
            topics.extend(subscription.topics.iter().map(|topic| TopicName::new(&**topic)));
        }
        Some(topics)
    }
}

#[cfg(test)]
impl ClassicGroup {
    /// Formats the group's persisted state as text, so that tests can compare it with a replay of
    /// the log. The time of the last state change is included only for an `Empty` group, where
    /// offset expiry uses it. A `Stable` group's record is written slightly before that change.
    pub(crate) fn digest(&self) -> String {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let members: Vec<_> = self
            .members
            .values()
            .map(|member| {
                let Member { id, instance_id, client_id, client_host, .. } = member;
                let timeouts = (member.session_timeout_ms, member.rebalance_timeout_ms);
                let data = (member.metadata(protocol), &member.assignment);
                format!("{id} {instance_id:?} {client_id} {client_host} {timeouts:?} {data:?}")
            })
            .collect();
        let since = if self.state == State::Empty { self.state_timestamp_ms } else { None };
        format!(
            "{:?} {:?} {} {:?} {:?} {:?} {since:?} {:?} {:?}",
            self.state,
            self.protocol_type,
            self.generation,
            self.protocol,
            self.leader,
            self.subscribed_topics,
            self.static_members,
            members
        )
    }
}
