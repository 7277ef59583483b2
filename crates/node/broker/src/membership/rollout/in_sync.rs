//! Follows a started node until it has caught up and the cluster accepts it.
//!
//! Each condition has to hold only once, so another node's later failure does not undo it.

use super::handle::Rollout;
use super::quorum_queries::{CLIENT_ID, METADATA_TOPIC, POLL_INTERVAL, REQUEST_TIMEOUT};
use crate::membership::lifecycle::Lifecycle;
use futures_util::future::{BoxFuture, select_ok};
use keld_env::Address;
use keld_metadata::BrokerRegistration;
use keld_transport::{Peer, timer};
use keld_types::{BrokerId, ErrorCode, PartitionIndex, TopicId};
use keld_wire::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use keld_wire::messages::{AllocateProducerIdsRequest, OffsetForLeaderEpochRequest};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The backoff after a refused connection, which the other node logs.
const REFUSAL_BACKOFF: Duration = Duration::from_secs(2);

const DENIED: &str = "the authorizer denies this node: add its principal to super.users";

/// How far a started node has got. The messages name no topic, because the probe is public.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SyncProgress {
    /// The first check has not finished.
    #[error("checking the connections to other nodes")]
    Unchecked,
    /// The node's metadata lacks its own registration.
    #[error("not registered with the active controller yet")]
    Unregistered,
    /// A controller only observes the quorum.
    #[error("this controller is not a voter: see `keld cluster quorum`")]
    NotVoter,
    /// A node, which may be this one, does not accept this node's connections.
    #[error("cannot connect to node {0} with this node's security settings: {1}")]
    Refused(BrokerId, String),
    /// This number of replicas have not been in the ISR since the start.
    #[error("replicas that are not in sync yet: {0}")]
    Copying(usize),
    /// The next node may be restarted.
    #[error("in sync")]
    InSync,
}

impl Rollout {
    /// Starts a task that reports this node's progress until it is in sync.
    pub fn watch_sync(&self) -> watch::Receiver<SyncProgress> {
        let (progress, receiver) = watch::channel(SyncProgress::Unchecked);
        let this = self.clone();
        let task = async move {
            this.node_context.stop_token().run_until_cancelled(this.follow_sync(&progress)).await;
        };
        self.node_context.env.spawn.spawn("in-sync probe", Box::pin(task));
        receiver
    }

    /// Keeps a broker with `keld.shutdown.wait.ms` fenced until the cluster accepts it. With wrong
    /// security settings it then leads nothing, and no other node counts on its replicas.
    pub(crate) fn fence_until_accepted(self, lifecycle: &Arc<Lifecycle>) {
        let config = self.node_context.config();
        // A quorum's only voter has already registered and unfenced itself.
        let is_joining = config.roles.broker && self.node_context.registered_epoch().is_none();
        if !is_joining || config.operations.shutdown_wait.is_zero() {
            return;
        }

        lifecycle.set_fence_reason(Some(SyncProgress::Unregistered.to_string()));
        let lifecycle = Arc::clone(lifecycle);
        let env = self.node_context.env.clone();
        let task = async move {
            let report = |state: SyncProgress| {
                let reason = Some(state.to_string());
                if lifecycle.fence_reason() != reason {
                    tracing::warn!(reason = %state, "this broker stays fenced");
                    lifecycle.set_fence_reason(reason);
                }
            };
            let acceptance = self.until_accepted(&report);
            if self.node_context.stop_token().run_until_cancelled(acceptance).await.is_some() {
                lifecycle.set_fence_reason(None);
            }
        };
        env.spawn.spawn("acceptance", Box::pin(task));
    }

    async fn until_accepted(&self, report: &(dyn Fn(SyncProgress) + Sync)) {
        while let Err(state) = self.check_accepted().await {
            let is_refused = matches!(state, SyncProgress::Refused(..));
            report(state);
            let backoff = if is_refused { REFUSAL_BACKOFF } else { POLL_INTERVAL };
            timer::sleep(&*self.node_context.env.clock, backoff).await;
        }
    }

    async fn follow_sync(&self, progress: &watch::Sender<SyncProgress>) {
        let clock = &*self.node_context.env.clock;
        // The kubelet does not show a probe's response, so the log has the reason too.
        let report = |state: SyncProgress| {
            if progress.send_replace(state.clone()) != state {
                tracing::info!(%state, "in-sync probe");
            }
        };
        self.until_accepted(&report).await;
        while self.node_context.config().roles.controller && !self.is_voter() {
            report(SyncProgress::NotVoter);
            timer::sleep(clock, POLL_INTERVAL).await;
        }

        let mut pending = Vec::new();
        for topic in self.node_context.image().topics.values() {
            pending.extend(topic.partitions.keys().map(|index| (topic.id, *index)));
        }
        loop {
            report(self.remove_synced(&mut pending));
            if pending.is_empty() {
                return;
            }
            timer::sleep(clock, POLL_INTERVAL).await;
        }
    }

    /// Removes the partitions that this node need not copy. One without a leader stays, but counts
    /// only once it has a leader: a cold start must not wait for a node that is gone.
    fn remove_synced(&self, pending: &mut Vec<(TopicId, PartitionIndex)>) -> SyncProgress {
        let image = self.node_context.image();
        let id = self.node_context.config().node_id;
        let mut copying = 0;
        pending.retain(|(topic, index)| {
            let partition = image.topics.get(topic).and_then(|topic| topic.partition(*index));
            let behind = partition.filter(|it| {
                it.replicas.contains(&id)
                    && !it.isr.contains(&id)
                    && !it.adding_replicas.contains(&id)
            });
            copying += usize::from(behind.is_some_and(|it| it.leader != BrokerId::NONE));
            behind.is_some()
        });
        if copying == 0 { SyncProgress::InSync } else { SyncProgress::Copying(copying) }
    }

    /// Connects to another broker, and to this node as the next restarted one will.
    async fn check_accepted(&self) -> Result<(), SyncProgress> {
        let config = self.node_context.config();
        if !self.is_registered() {
            return Err(SyncProgress::Unregistered);
        }
        if config.roles.controller {
            self.check_own_controller().await?;
        }

        let image = self.node_context.image();
        let Some(own) = image.broker(config.node_id).filter(|_| config.roles.broker) else {
            return Ok(());
        };
        let mut others = Vec::new();
        for broker in image.brokers.values().filter(|it| it.id != own.id && it.is_active()) {
            others.push(self.check_broker(broker));
        }
        if !others.is_empty() {
            select_ok(others).await?;
            self.check_broker(own).await?;
        }
        Ok(())
    }

    /// Sends a follower's request that has no effect.
    fn check_broker<'a>(
        &'a self,
        broker: &'a BrokerRegistration,
    ) -> BoxFuture<'a, Result<(), SyncProgress>> {
        Box::pin(async move {
            let refused = |reason: String| SyncProgress::Refused(broker.id, reason);
            let config = self.node_context.config();
            let listener = config.inter_broker_listener_name.as_str();
            let endpoint = broker.endpoints.iter().find(|it| it.name == listener);
            let endpoint =
                endpoint.ok_or_else(|| refused(format!("it has no listener {listener}")))?;
            let address = Address { host: endpoint.host.clone(), port: endpoint.port };

            let topic = OffsetForLeaderTopic {
                topic: METADATA_TOPIC.into(),
                partitions: vec![OffsetForLeaderPartition::default()],
                ..OffsetForLeaderTopic::default()
            };
            let request = OffsetForLeaderEpochRequest { topics: vec![topic], ..Default::default() };
            let peer = Peer::new(&self.node_context.to_brokers, CLIENT_ID, address);
            let response = peer.call(request, REQUEST_TIMEOUT).await;
            let response = response.map_err(|error| refused(error.to_string()))?;

            let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
            match results.any(|it| it.error_code == ErrorCode::TOPIC_AUTHORIZATION_FAILED) {
                true => Err(refused(DENIED.to_owned())),
                false => Ok(()),
            }
        })
    }

    /// Sends a broker's request that has no effect, because no broker has its ID.
    async fn check_own_controller(&self) -> Result<(), SyncProgress> {
        let config = self.node_context.config();
        let is_alone = self.quorum.status().is_some_and(|status| status.voter_states.len() == 1)
            && self.node_context.image().brokers.keys().all(|id| *id == config.node_id);
        if is_alone {
            return Ok(());
        }

        let configured =
            config.quorum.voters.get(&config.node_id).map(|it| (it.host.clone(), it.port));
        let advertised = self.listeners.advertised().1.into_iter().find_map(|it| {
            let is_used = config.controller_listener_names.first() == Some(&it.name);
            is_used.then_some((it.host?, it.port))
        });
        let Some((host, port)) = configured.or(advertised) else { return Ok(()) };

        let peer = Peer::new(&self.node_context.to_controllers, CLIENT_ID, Address { host, port });
        let request = AllocateProducerIdsRequest { broker_id: -1, ..Default::default() };
        let reason = match peer.call(request, REQUEST_TIMEOUT).await {
            Ok(it) if it.error_code == ErrorCode::CLUSTER_AUTHORIZATION_FAILED => DENIED.to_owned(),
            Ok(_) => return Ok(()),
            Err(error) => error.to_string(),
        };
        Err(SyncProgress::Refused(config.node_id, reason))
    }
}
