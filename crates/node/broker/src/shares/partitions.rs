//! The share partitions of this node, by group, and what members ask of them.

use super::alarm::Alarm;
use super::keeper::{Key, StateKeeper};
use super::sessions::{SessionRequest, Sessions};
use super::settings::ShareSettings;
use super::shared::{Answer, Ask, Common, Shared, Taken};
use crate::brokers::Brokers;
use crate::controller::NewTopics;
use crate::facts::Facts;
use crate::refusal::absent_code;
use crate::replicas::partitions::PartitionTable;
use keld_env::{ColdReads, Monotonic};
use keld_metadata::LoadedDelta;
use keld_replication::{ReadFrom, Waiter};
use keld_shares::{Acknowledged, Acquired, Departure, Wanted};
use keld_types::{ErrorCode, GroupId, MemberId, PartitionIndex, TopicId, TopicIdPartition};
use keld_wire::Records;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

type Held = BTreeMap<(GroupId, TopicIdPartition), Arc<Shared>>;

/// See the module.
#[derive(Debug)]
pub(crate) struct Shares {
    common: Arc<Common>,
    partitions: Arc<PartitionTable>,
    sessions: Sessions,
    held: Mutex<Held>,
}

/// What a member asks for.
#[derive(Debug)]
pub(crate) struct Fetch {
    pub(crate) group: GroupId,
    pub(crate) member: MemberId,
    pub(crate) settings: ShareSettings,
    pub(crate) partitions: Vec<TopicIdPartition>,
    pub(crate) records_max: i64,
    /// Not one record more than that.
    pub(crate) is_strict: bool,
    /// Records that are acknowledged together.
    pub(crate) lot_size: i64,
    pub(crate) bytes_min: usize,
    pub(crate) bytes_max: usize,
    /// Until when it waits for records.
    pub(crate) deadline: Monotonic,
}

/// What came of a partition: which records are the member's now, and batches that have them.
#[derive(Debug)]
pub(crate) struct Fetched {
    pub(crate) partition: TopicIdPartition,
    pub(crate) result: Result<(Vec<Acquired>, Records), ErrorCode>,
}

impl Shares {
    pub(crate) fn new(
        facts: Arc<Facts>,
        partitions: Arc<PartitionTable>,
        keeper: Arc<dyn StateKeeper>,
        topics: Arc<NewTopics>,
    ) -> Self {
        let cold_reads = ColdReads::new(Arc::clone(&facts.env.spawn));
        let brokers = Brokers::new(Arc::clone(&facts), "dead-letters", 1);
        let common = Common { facts, keeper, brokers, topics, cold_reads, alarm: Alarm::default() };
        Self {
            common: Arc::new(common),
            partitions,
            sessions: Sessions::default(),
            held: Mutex::default(),
        }
    }

    fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins a session, in which a member reads these partitions.
    pub(crate) fn begin_session(
        &self,
        request: &SessionRequest,
        partitions: Vec<TopicIdPartition>,
    ) -> Result<(), ErrorCode> {
        let sessions_max = self.common.facts.config().share.max_share_sessions;
        self.sessions.begin(request, partitions, usize::try_from(sessions_max).unwrap_or(0))
    }

    /// Goes on with a session; what the member reads now.
    pub(crate) fn go_on(
        &self,
        request: &SessionRequest,
        added: Vec<TopicIdPartition>,
        forgotten: &[TopicIdPartition],
    ) -> Result<Vec<TopicIdPartition>, ErrorCode> {
        self.sessions.go_on(request, added, forgotten)
    }

    /// A member ends its session: others can get what it has.
    pub(crate) fn end_session(&self, group: &GroupId, member: &MemberId) {
        if self.sessions.end(group, member) {
            self.release(group, member, Departure::Clean);
        }
    }

    /// A connection has ended, and the sessions on it.
    pub(crate) fn closed(&self, connection_id: u64) {
        for (group, member) in self.sessions.end_of_connection(connection_id) {
            self.release(&group, &member, Departure::Lost);
        }
    }

    fn release(&self, group: &GroupId, member: &MemberId, how: Departure) {
        let settings = ShareSettings::of(&self.common.facts, group);
        let is_last = !self.sessions.has_group(group);
        for shared in self.of_group(group) {
            shared.release(member, how, &settings);
            if is_last {
                // While nobody reads, somebody may have the group begin elsewhere.
                shared.retire();
            }
        }
    }

    fn of_group(&self, group: &GroupId) -> Vec<Arc<Shared>> {
        let first = TopicIdPartition { topic_id: TopicId::ZERO, partition: PartitionIndex::new(0) };
        let held = self.held();
        let own = held.range((group.clone(), first)..).take_while(|((of, _), _)| of == group);
        own.map(|(_, shared)| Arc::clone(shared)).collect()
    }

    /// The share partition, which is loaded if that is to be done.
    fn get(&self, group: &GroupId, id: TopicIdPartition) -> Result<Arc<Shared>, ErrorCode> {
        let Some(partition) = self.partitions.partition_by_id(id) else {
            let image = self.common.facts.image_now();
            let topic = image.topic_by_id(id.topic_id).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?;
            return Err(absent_code(&image, topic.name.as_str(), id.partition));
        };
        let (leader, leader_epoch) = partition.leader_and_epoch();
        if leader != self.common.facts.config().node_id {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        let mut held = self.held();
        let slot = (group.clone(), id);
        if let Some(known) = held.get(&slot)
            && known.key.leader_epoch == leader_epoch
            && !known.is_gone()
        {
            known.employ();
            return Ok(Arc::clone(known));
        }
        let key = Key { group: group.clone(), partition: id, leader_epoch };
        let shared = Shared::new(key, partition, Arc::clone(&self.common));
        if let Some(before) = held.insert(slot, Arc::clone(&shared)) {
            before.give_up(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        Ok(shared)
    }

    /// Takes what a member says became of its records.
    pub(crate) fn acknowledge(
        &self,
        (group, member): (&GroupId, &MemberId),
        partition: TopicIdPartition,
        said: &[Acknowledged<'_>],
        settings: &ShareSettings,
    ) -> Answer {
        let known = self.held().get(&(group.clone(), partition)).cloned();
        match known {
            Some(shared) => shared.acknowledge(member, said, settings),
            None => match self.get(group, partition) {
                // It is led here, and nobody has anything of it.
                Ok(_) => Answer::Now(ErrorCode::INVALID_RECORD_STATE),
                Err(code) => Answer::Now(code),
            },
        }
    }

    /// Gives a member records, and waits for some if there are none. Only partitions of which there is
    /// something to tell are in the answer.
    pub(crate) async fn fetch(&self, fetch: Fetch) -> Vec<Fetched> {
        let (facts, clock) = (&self.common.facts, &self.common.facts.env.clock);
        let mut timer = clock.sleep_until(fetch.deadline);
        loop {
            let is_late = clock.monotonic() >= fetch.deadline || facts.is_stopping();
            let mut waiter = Waiter::new(1);
            let missing = if is_late { 0 } else { self.missing(&fetch) };
            let mut must_look_again = false;
            if missing == 0 {
                let round = self.round(&fetch, &waiter);
                if is_late || !round.fetched.is_empty() {
                    return round.fetched;
                }
                if let Some(spot) = round.cold {
                    // Whoever reads again meets the error.
                    let cold_reads = &self.common.cold_reads;
                    cold_reads.warm(spot.file, spot.position, spot.length).await.ok();
                    continue;
                }
                must_look_again = round.must_look_again;
            } else {
                waiter = Waiter::new(missing);
                must_look_again |= !self.watch_all(&fetch, &waiter);
            }
            if must_look_again {
                tokio::task::yield_now().await;
                continue;
            }
            tokio::select! {
                biased;
                () = &*waiter => {}
                () = &mut timer => {}
                () = facts.stopped() => {}
            }
        }
    }

    /// Asks each partition once.
    fn round(&self, fetch: &Fetch, waiter: &Arc<Waiter>) -> Round {
        let mut round = Round::default();
        let (mut records_left, mut bytes_left) = (fetch.records_max, fetch.bytes_max);
        for (place, partition) in (0..).zip(&fetch.partitions) {
            if records_left <= 0 || bytes_left == 0 {
                break;
            }
            let taken = match self.get(&fetch.group, *partition) {
                Ok(shared) => {
                    let ask = fetch.ask(records_left, bytes_left, round.fetched.is_empty());
                    let taken = shared.take(&ask, waiter);
                    if let Taken::Nothing(Some(seen)) = &taken {
                        let from = ReadFrom::Consumer(fetch.settings.isolation);
                        let watches = shared.partition().watch(waiter, place, from, *seen);
                        round.must_look_again |= !watches;
                    }
                    taken
                }
                Err(code) => Taken::Refused(code),
            };
            let result = match taken {
                Taken::Records(acquired, records) => {
                    let count = acquired.iter().map(|lot| lot.last - lot.first + 1).sum::<i64>();
                    records_left -= count;
                    bytes_left = bytes_left.saturating_sub(records.length());
                    Ok((acquired, records))
                }
                Taken::Refused(code) => Err(code),
                Taken::Nothing(_) => continue,
                Taken::Again => {
                    round.must_look_again = true;
                    continue;
                }
                Taken::Cold(spot) => {
                    round.cold = Some(spot);
                    continue;
                }
            };
            round.fetched.push(Fetched { partition: *partition, result });
        }
        round
    }

    /// How many bytes are to come before an answer is worth it.
    fn missing(&self, fetch: &Fetch) -> usize {
        if fetch.bytes_min <= 1 {
            return 0;
        }
        let waiter = Waiter::new(1);
        self.weigh(fetch, &waiter).map_or(0, |bytes| fetch.bytes_min.saturating_sub(bytes))
    }

    /// Has a waiter hear of more in every partition; false when there is more already.
    fn watch_all(&self, fetch: &Fetch, waiter: &Arc<Waiter>) -> bool {
        self.weigh(fetch, waiter).is_some_and(|bytes| bytes < fetch.bytes_min)
    }

    /// What a member could read now; `None` when waiting would bring no more.
    fn weigh(&self, fetch: &Fetch, waiter: &Arc<Waiter>) -> Option<usize> {
        let mut bytes = 0;
        for (place, partition) in (0..).zip(&fetch.partitions) {
            let shared = self.get(&fetch.group, *partition).ok()?;
            let ask = fetch.ask(fetch.records_max, fetch.bytes_max, true);
            let (length, is_full) = shared.weigh(&ask, place, waiter);
            if is_full {
                return None;
            }
            bytes += length;
        }
        Some(bytes)
    }

    /// Follows the metadata: who leads the partitions.
    pub(crate) fn follow(&self, loaded: &LoadedDelta) {
        let delta = &loaded.delta;
        if delta.changed_partitions.is_empty() && delta.deleted_topics.is_empty() {
            return;
        }
        let local = self.common.facts.config().node_id;
        self.held().retain(|(_, id), shared| {
            let registration = loaded.after.partition(*id);
            let is_led = registration.is_some_and(|known| {
                known.leader == local && known.leader_epoch == shared.key.leader_epoch
            });
            if !is_led {
                shared.give_up(ErrorCode::NOT_LEADER_OR_FOLLOWER);
            }
            is_led
        });
    }

    /// Takes records back whose locks end, until the node stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let Common { facts, alarm, .. } = &*self.common;
        loop {
            tokio::select! {
                biased;
                () = facts.stopped() => return,
                () = alarm.ring(facts.env.clock.as_ref()) => {}
            }
            alarm.clear();
            let held: Vec<Arc<Shared>> = {
                let mut held = self.held();
                held.retain(|_, shared| !shared.is_gone());
                held.values().cloned().collect()
            };
            for shared in held {
                alarm.set(shared.fire_due());
            }
        }
    }
}

/// What came of asking each partition once.
#[derive(Debug, Default)]
struct Round {
    fetched: Vec<Fetched>,
    cold: Option<keld_log::ColdSpot>,
    /// Something came meanwhile.
    must_look_again: bool,
}

impl Fetch {
    fn ask(&self, records_left: i64, bytes_left: usize, is_first: bool) -> Ask<'_> {
        Ask {
            wanted: Wanted {
                member: &self.member,
                records_max: records_left,
                is_strict: self.is_strict,
                lot_size: self.lot_size,
            },
            settings: &self.settings,
            bytes_max: bytes_left,
            min_one_batch: is_first,
        }
    }
}
