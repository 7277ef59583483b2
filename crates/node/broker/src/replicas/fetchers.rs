//! Replication as a follower: for each broker that leads partitions of this one, fetchers that ask
//! it for what is new; and the changes of the ISR that this node asks for as a leader.
//!
//! A partition belongs to one fetcher at a time: the one of its leader and its shard. The publisher
//! moves it when the leader's epoch rises, whoever leads then.

mod brokers;
mod fetcher;
mod isr_changes;
mod request;
pub(crate) mod session;
mod shared;
mod unreachable;

use crate::controller::ControllerClient;
use crate::facts::Facts;
use crate::replicas::throttles::Throttles;
use brokers::Brokers;
use fetcher::Fetcher;
use keld_metadata::ClusterImage;
use keld_replication::{Applied, Lease, OtherBrokers, Partition};
use keld_types::BrokerId;
use shared::{Key, Shared, key_of};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The fetchers of a node.
#[derive(Debug)]
pub(crate) struct Fetchers {
    shared: Arc<Shared>,
    state: Mutex<State>,
    brokers: Arc<Brokers>,
}

#[derive(Debug, Default)]
struct State {
    fetchers: BTreeMap<(BrokerId, usize), Arc<Fetcher>>,
    places: BTreeMap<Key, (BrokerId, usize)>,
}

impl Fetchers {
    pub(crate) fn new(
        facts: &Arc<Facts>,
        controller: Arc<ControllerClient>,
        throttles: Arc<Throttles>,
        lease: Arc<Lease>,
    ) -> Self {
        Self {
            shared: Arc::new(Shared::new(Arc::clone(facts), throttles)),
            state: Mutex::default(),
            brokers: Arc::new(Brokers::new(Arc::clone(facts), controller, lease)),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The other brokers, as partitions see them.
    pub(crate) fn brokers(&self) -> Arc<dyn OtherBrokers> {
        Arc::clone(&self.brokers) as Arc<dyn OtherBrokers>
    }

    /// Has a partition fetched from its leader, or no more, after a registration was applied to it.
    pub(crate) fn follow(&self, partition: &Arc<Partition>, applied: Applied) {
        let leader = match applied {
            Applied::Follower { leader, is_new_epoch: true } => leader,
            Applied::Follower { is_new_epoch: false, .. } | Applied::Stale => return,
            Applied::Leader { is_new_epoch } => {
                if is_new_epoch {
                    self.stop(partition);
                }
                return;
            }
        };
        let key = key_of(partition);
        let config = self.shared.facts.config();
        let mut state = self.state();
        if leader == BrokerId::NONE || leader == config.node_id {
            state.remove(&key);
            return;
        }
        let shards = usize::try_from(config.replication.num_replica_fetchers).unwrap_or(1).max(1);
        let shard = usize::try_from(key.1.get()).unwrap_or(0) % shards;
        let place = (leader, shard);
        if state.places.get(&key).is_some_and(|held| *held != place) {
            state.remove(&key);
        }
        state.places.insert(key, place);
        let fetcher = state.fetchers.entry(place).or_insert_with(|| {
            let fetcher = Arc::new(Fetcher::new(leader));
            let task = fetcher::run(Arc::clone(&self.shared), Arc::clone(&fetcher));
            self.shared.facts.env.spawn.spawn_on(shard, "fetcher", Box::pin(task));
            fetcher
        });
        fetcher.add(Arc::clone(partition));
    }

    /// Ends fetching of a partition: it is led here, or gone.
    pub(crate) fn stop(&self, partition: &Partition) {
        self.state().remove(&key_of(partition));
    }

    /// Truncations below the high watermark: what an unclean election took away.
    pub(crate) fn unclean_truncations(&self) -> u64 {
        self.shared.unclean_truncations.load(Ordering::Relaxed)
    }

    /// Most committed records that a replica here lacked when its leader last answered.
    pub(crate) fn lag_max(&self) -> i64 {
        self.state().fetchers.values().map(|fetcher| fetcher.lag_max()).max().unwrap_or(0)
    }

    /// Brokers that lead partitions of this one, and for which nobody listens now.
    pub(crate) fn unreachable_leaders(&self, image: &ClusterImage) -> BTreeSet<BrokerId> {
        self.shared.unreachable.among(image, self.shared.facts.env.clock.monotonic())
    }
}

impl State {
    fn remove(&mut self, key: &Key) {
        let place = self.places.remove(key);
        if let Some(fetcher) = place.and_then(|place| self.fetchers.get(&place)) {
            fetcher.remove(*key);
        }
    }
}
