//! `controller.quorum.auto.join.enable`: a controller makes itself a voter of a dynamic quorum.
//!
//! It does so once after its start, so that `remove-controller` lasts until the next restart.

use super::handle::Rollout;
use super::quorum_queries::{CLIENT_ID, REQUEST_TIMEOUT};
use keld_quorum::ActiveController;
use keld_transport::Peer;
use keld_wire::Str;
use keld_wire::messages::add_raft_voter_request::Listener;
use keld_wire::messages::{AddRaftVoterRequest, RemoveRaftVoterRequest};
use std::time::Duration;

const BACKOFF: Duration = Duration::from_secs(1);

impl Rollout {
    pub(crate) fn start_auto_join(&self) {
        if !self.node_context.config().quorum.auto_join_enable {
            return;
        }

        let this = self.clone();
        let task = async move {
            while this.node_context.sleep_unless_stopped(BACKOFF).await {
                // Before that, the voters that this node knows may be outdated.
                if !this.is_registered() {
                    continue;
                }
                if this.is_voter() {
                    return;
                }
                if let Err(error) = this.request_voter_change().await {
                    tracing::warn!(error, "cannot join the quorum yet");
                }
            }
        };
        self.node_context.env.spawn.spawn("auto join", Box::pin(task));
    }

    /// Removes the voter that this node was before its disk was replaced, or else adds this node.
    async fn request_voter_change(&self) -> Result<(), String> {
        let (ActiveController::Remote { peer, .. }, Some(status)) =
            (self.quorum.active_controller(), self.quorum.status())
        else {
            return Err("no leader is known".to_owned());
        };
        // These requests wait for a commit, and must not delay heartbeats.
        let leader =
            Peer::new(&self.node_context.to_controllers, CLIENT_ID, peer.address().clone());
        let cluster_id = Some(Str::from(self.node_context.cluster_id.as_str()));
        let (id, directory) = status.local;

        let response = if let Some(old) = status.voter_states.iter().find(|it| it.key.id == id) {
            if old.key.directory_id == directory {
                return Ok(());
            }
            let request = RemoveRaftVoterRequest {
                cluster_id,
                voter_id: id.get(),
                voter_directory_id: old.key.directory_id.uuid(),
                ..RemoveRaftVoterRequest::default()
            };
            leader.call(request, REQUEST_TIMEOUT).await.map(|it| (it.error_code, it.error_message))
        } else {
            let listeners = self.listeners.advertised().1.into_iter().map(|listener| Listener {
                name: listener.name.as_str().into(),
                host: listener.host.as_deref().unwrap_or("localhost").into(),
                port: listener.port,
                ..Listener::default()
            });
            let request = AddRaftVoterRequest {
                cluster_id,
                timeout_ms: self.node_context.config().quorum.request_timeout_ms,
                voter_id: id.get(),
                voter_directory_id: directory.uuid(),
                listeners: listeners.collect(),
                ..AddRaftVoterRequest::default()
            };
            leader.call(request, REQUEST_TIMEOUT).await.map(|it| (it.error_code, it.error_message))
        };

        match response.map_err(|error| error.to_string())? {
            (code, _) if code.is_none() => Ok(()),
            (code, message) => Err(format!("{code}: {}", message.unwrap_or_default())),
        }
    }
}
