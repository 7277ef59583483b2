//! Endpoints that describe the cluster.

use keld_ops::cluster::info;

use crate::endpoint::{Call, Endpoint, Handled, get, reply};

pub(super) const ENDPOINTS: &[Endpoint] = &[
    get("brokers", "cluster info", &[], |call| Box::pin(brokers(call))),
    get("quorum", "cluster quorum", &[], |call| Box::pin(quorum(call))),
    get("features", "cluster features", &[], |call| Box::pin(features(call))),
    get("disks", "cluster dirs", &[], |call| Box::pin(log_dirs(call))),
];

async fn brokers(call: Call) -> Handled {
    reply(info::brokers(&call.admin).await?.brokers)
}

async fn quorum(call: Call) -> Handled {
    reply(info::quorum(&call.admin).await?)
}

async fn features(call: Call) -> Handled {
    reply(info::features(&call.admin).await?)
}

async fn log_dirs(call: Call) -> Handled {
    reply(info::log_dirs(&call.admin).await?)
}
