//! Runs pipes and the Connect API beside the broker.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use keld_broker::{Node, PipeWorkerHandle};
use keld_connect::{
    AllowedDirectories, ConnectServerInfo, PipeAuthorizer, PipeWorker, SecretSources,
    WorkerContext, routes,
};
use keld_env::{BoxFuture, Env};
use keld_http::Site;
use keld_http::access::{Endpoint, HttpSecurity};
use keld_metrics::MetricFamily;
use keld_ops::links::{DrilledPipes, drill_on_node};
use keld_pipes::TOPIC;
use keld_types::TopicName;
use tokio::sync::oneshot;

use crate::internal_client::own_client;

/// How often to check whether the internal topic that stores the definitions of pipes (built-in
/// connectors) exists.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The worker that runs pipes (built-in connectors) on this node, if it runs any.
#[derive(Clone, Debug)]
pub(crate) struct NodePipes(Option<(PipeWorker, WorkerContext)>);

#[derive(Debug)]
struct Driller {
    context: WorkerContext,
    authorizer: Arc<dyn PipeAuthorizer>,
}

impl PipeWorkerHandle for Driller {
    fn drill(&self, source: String) -> BoxFuture<DrilledPipes> {
        let (context, authorizer) = (self.context.clone(), Arc::clone(&self.authorizer));
        let (sender, receiver) = oneshot::channel();
        // Parsing definitions and opening destinations must not delay the broker's requests.
        let task = async move {
            sender.send(drill_on_node(&context, &authorizer, &source).await).ok();
        };
        self.context.env.spawn.spawn("drill pipes", Box::pin(task));
        Box::pin(async move { receiver.await.unwrap_or_else(|_| Err("it is stopping".to_owned())) })
    }
}

/// Starts running the cluster's pipes (built-in connectors) on this node, if `keld.pipes.enable` is
/// set.
pub(crate) fn start(node: &Arc<Node>, env: &Env, security: &HttpSecurity) -> NodePipes {
    crate::pipe_authorizer::guard_topics(node, env);
    crate::retention_readers::register(node, env);

    let config = node.config();
    let client = config.pipes.is_enabled.then(|| own_client(node, env, "keld-pipes")).flatten();
    let Some(client) = client else { return NodePipes(None) };
    let context = WorkerContext {
        env: env.clone(),
        client,
        name: config.node_id.to_string(),
        folders: AllowedDirectories::Below(config.pipes.folders.clone()),
        secrets: SecretSources::Listed(config.pipes.secrets.clone()),
        https: config.pipes.https.clone(),
        http_security: Some(security.clone()),
    };
    let authorizer = crate::pipe_authorizer::of(node);
    node.set_pipe_worker(Driller { context: context.clone(), authorizer: Arc::clone(&authorizer) });
    let (node, clock) = (Arc::downgrade(node), Arc::clone(&env.clock));
    // This polls the local metadata image, so it costs almost nothing.
    let topic_exists = async move {
        let topic = TopicName::new(TOPIC);
        while node.upgrade().is_some_and(|node| node.image().topic(&topic).is_none()) {
            clock.sleep_until(clock.monotonic() + POLL_INTERVAL).await;
        }
        if node.upgrade().is_none() {
            std::future::pending().await
        }
    };
    NodePipes(Some((
        keld_connect::start(context.clone(), authorizer, Box::pin(topic_exists)),
        context,
    )))
}

/// Serves the Kafka Connect REST API on `keld.connect.listeners`.
pub(crate) async fn serve(node: &Node, env: &Env, security: &HttpSecurity) -> anyhow::Result<()> {
    let config = &node.config().connect;
    if config.listeners.is_empty() {
        return Ok(());
    }
    let client = own_client(node, env, "keld-connect");
    let client =
        client.context("keld.connect.listeners requires the broker role in process.roles")?;
    let about = ConnectServerInfo {
        cluster_id: node.cluster_id().to_string(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        has_authorizer: node.config().authorization.is_some(),
    };
    let site = Site {
        name: "Kafka Connect's interface",
        option: "keld.connect.listeners",
        routes: routes(client, about, security.guard(Endpoint::Connect)),
    };
    keld_http::serve_on_node(env, config, site, security).await?;
    Ok(())
}

impl NodePipes {
    /// The counters of this node's pipes (built-in connectors).
    pub(crate) fn metrics(&self) -> Vec<MetricFamily> {
        self.0.as_ref().map_or_else(Vec::new, |(worker, _)| worker.metrics())
    }

    /// Stops this node's pipes (built-in connectors), so that other nodes can take them over.
    pub(crate) async fn stop(&self) {
        if let Some((worker, context)) = &self.0 {
            worker.stop(context).await;
        }
    }
}
