//! Holds the response to a change of `cordoned.log.dirs` until the controller has the broker's
//! cordoned directories. It learns their IDs only from a heartbeat, and would otherwise still place
//! the client's next topic on a broker whose directories are all cordoned.

use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use crate::request_handling::apis::admin::AdminApi;
use keld_transport::timer;
use keld_types::DirectoryId;
use keld_wire::ApiKey;
use std::sync::Arc;
use std::time::Duration;

/// How long a response waits for the heartbeat. The change is committed either way.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(5);

/// The cordoned directories before a request that may change them.
pub(super) fn before(api: &AdminApi, context: &RequestContext) -> Option<Vec<DirectoryId>> {
    let is_config_change =
        matches!(context.api_key, ApiKey::AlterConfigs | ApiKey::IncrementalAlterConfigs);
    (is_config_change && !context.is_controller_listener).then(|| api.logs.cordoned_ids())
}

/// Delays `reply` if the cordoned directories differ from `before` once it is ready.
pub(super) fn hold(api: &Arc<AdminApi>, before: Option<Vec<DirectoryId>>, reply: Reply) -> Reply {
    let Some(before) = before else { return reply };
    let api = Arc::clone(api);
    Reply::Eventually(Box::pin(async move {
        let reply = reply.completed().await;
        if api.logs.cordoned_ids() != before {
            wait_until_registered(&api).await;
        }
        reply
    }))
}

async fn wait_until_registered(api: &AdminApi) {
    let clock = &*api.node_context.env.clock;
    let mut published = api.node_context.watch_published();
    let registered = async { while !is_registered(api) && published.changed().await.is_ok() {} };
    let deadline = clock.monotonic() + HEARTBEAT_TIMEOUT;
    tokio::select! {
        biased;
        _ = timer::until(clock, deadline, registered) => {}
        () = api.node_context.stopped() => {}
    }
}

fn is_registered(api: &AdminApi) -> bool {
    let image = api.node_context.image();
    let Some(broker) = image.broker(api.node_context.config().node_id) else { return true };
    let registered = broker.cordoned_directories.as_deref().unwrap_or_default();
    let cordoned = api.logs.cordoned_ids();
    !image.features.metadata_version().has_cordoned_directories()
        || (registered.len() == cordoned.len() && cordoned.iter().all(|id| registered.contains(id)))
}
