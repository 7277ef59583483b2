//! Announces a standby voter's changed endpoints to the leader with UpdateRaftVoter (KIP-853).
//! A leader writes its own endpoints when its epoch begins.

use crate::active_controller::ActiveController;
use crate::handle::QuorumHandle;
use crate::status::QuorumStatus;
use crate::voters::own_voter;
use keld_config::NodeConfig;
use keld_env::Env;
use keld_raft::ReplicaKey;
use keld_transport::timer;
use keld_types::ErrorCode;
use keld_wire::messages::UpdateRaftVoterRequest;
use keld_wire::messages::update_raft_voter_request::{KRaftVersionFeature, Listener};
use keld_wire::quorum_records::voters_record::Voter;
use std::time::Duration;

/// The interval at which a voter compares its endpoints with those in the metadata log.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout of UpdateRaftVoter, whose response waits for a commit.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Keeps this node's entry in the voter set current, until the quorum stops.
pub(crate) fn start_announcing(
    env: &Env,
    config: &NodeConfig,
    local: ReplicaKey,
    quorum: &QuorumHandle,
) {
    // A wildcard listener would replace a working address with `localhost`.
    let mut listeners = config.advertised_controller_listeners.iter();
    if !config.roles.controller || listeners.any(|it| it.host.is_none() || it.port == 0) {
        return;
    }

    let stop = quorum.shared.stop.clone();
    let announcing = announce(env.clone(), own_voter(config, local), quorum.clone());
    let task = async move {
        stop.run_until_cancelled(announcing).await;
    };
    env.spawn.spawn("voter endpoints", Box::pin(task));
}

async fn announce(env: Env, own: Voter, quorum: QuorumHandle) {
    let mut controllers = quorum.watch_controller();
    let mut last_error = None;
    loop {
        let controller = controllers.borrow_and_update().clone();
        let ActiveController::Remote { epoch, forwarding, .. } = controller else {
            controllers.changed().await.ok();
            continue;
        };

        if quorum.status().is_some_and(|status| is_outdated(&status, &own)) {
            let request = UpdateRaftVoterRequest {
                cluster_id: Some(quorum.cluster_id().as_str().into()),
                current_leader_epoch: epoch.get(),
                ..request_for(&own)
            };
            let response = tokio::select! {
                biased;
                response = forwarding.call(request, REQUEST_TIMEOUT) => response,
                _ = controllers.changed() => continue,
            };

            let error = match response {
                Ok(response) if response.error_code == ErrorCode::NONE => None,
                Ok(response) => Some(response.error_code.to_string()),
                Err(error) => Some(error.to_string()),
            };
            if error.is_some() && error != last_error {
                tracing::warn!(error, "cannot announce this voter's new address; retrying");
            }
            last_error = error;
        }

        let next = env.clock.monotonic() + CHECK_INTERVAL;
        timer::until(&*env.clock, next, controllers.changed()).await.ok();
    }
}

/// Whether the voter set lists this node with other endpoints. Kafka does not keep their order.
fn is_outdated(status: &QuorumStatus, own: &Voter) -> bool {
    let mut voters = status.voters.iter().flat_map(|record| &record.voters);
    status.kraft_version > 0
        && voters.any(|voter| {
            voter.voter_id == own.voter_id
                && voter.voter_directory_id == own.voter_directory_id
                && own.endpoints.iter().any(|endpoint| !voter.endpoints.contains(endpoint))
        })
}

fn request_for(voter: &Voter) -> UpdateRaftVoterRequest {
    let listeners = voter.endpoints.iter().map(|endpoint| Listener {
        name: endpoint.name.clone(),
        host: endpoint.host.clone(),
        port: endpoint.port,
        ..Listener::default()
    });
    UpdateRaftVoterRequest {
        voter_id: voter.voter_id,
        voter_directory_id: voter.voter_directory_id,
        listeners: listeners.collect(),
        kraft_version_feature: KRaftVersionFeature {
            min_supported_version: voter.kraft_version_feature.min_supported_version,
            max_supported_version: voter.kraft_version_feature.max_supported_version,
            ..KRaftVersionFeature::default()
        },
        ..UpdateRaftVoterRequest::default()
    }
}
