//! Passes on the requests of a broker that cannot reach their receiver (`common/routed_client.rs`).

use crate::common::broker_client::BrokerClient;
use crate::common::node_context::NodeContext;
use crate::common::routed_client::Relayable;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_security::acl::AclOperation;
use keld_types::BrokerId;
use std::sync::Arc;

/// Connections to each receiver. A request that waits for a commit delays those behind it.
const CONNECTIONS: usize = 4;

#[derive(Debug)]
pub(crate) struct Relay {
    node_context: Arc<NodeContext>,
    brokers: Arc<BrokerClient>,
}

impl Relay {
    pub(crate) fn new(node_context: &Arc<NodeContext>) -> Self {
        let brokers = BrokerClient::new(Arc::clone(node_context), "relay", CONNECTIONS);
        Self { node_context: Arc::clone(node_context), brokers: Arc::new(brokers) }
    }

    /// Wraps `handler`, which then gets only the requests that are meant for this broker.
    pub(super) fn or<A, R: Relayable>(
        &self,
        handler: fn(&Arc<A>, &RequestContext, R) -> Reply,
    ) -> impl FnOnce(&Arc<A>, &RequestContext, R) -> Reply {
        move |api: &Arc<A>, context: &RequestContext, request: R| match request
            .receiver()
            .filter(|id| *id != self.node_context.config().node_id)
        {
            Some(receiver) => self.pass_on(context, receiver, request),
            None => handler(api, context, request),
        }
    }

    fn pass_on<R: Relayable>(
        &self,
        context: &RequestContext,
        receiver: BrokerId,
        request: R,
    ) -> Reply {
        // The receiver sees this broker's principal, so the sender must be a broker too.
        let config = self.node_context.config();
        if *context.listener != *config.inter_broker_listener_name.as_str()
            || !context.authorize_cluster(AclOperation::ClusterAction)
        {
            return Reply::Close;
        }

        let brokers = Arc::clone(&self.brokers);
        Reply::Eventually(Box::pin(async move {
            let response = brokers.call(receiver, request).await;
            response.map_or(Reply::Close, |response| Reply::Now(response.into()))
        }))
    }
}
