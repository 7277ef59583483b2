//! Runs pipes and the Connect API beside the broker, and gives CLI commands access to the cluster's
//! pipes.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use keld_broker::Node;
use keld_cli::{PipeRefusal, Pipes};
use keld_client::{Client, ClientError};
use keld_connect::{
    AllowedDirectories, ConnectServerInfo, KINDS, PipeStore, PipeWorker, WorkerContext, routes,
};
use keld_env::{BoxFuture, Env};
use keld_http::Site;
use keld_pipes::{Change, Classes, ConnectorTypes, Item, LookupTables, Pipe, State, TOPIC};
use keld_types::TopicName;

use crate::own_client::own_client;

/// How often to check whether the topic of pipe declarations exists.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The node's pipe runtime, if it has one.
#[derive(Clone, Debug)]
pub(crate) struct NodePipes(Option<(PipeWorker, WorkerContext)>);

/// Runs the cluster's pipes on a node that has `keld.pipes.enable`.
pub(crate) fn start(node: &Arc<Node>, env: &Env) -> NodePipes {
    let config = node.config();
    let client = config.pipes.is_enabled.then(|| own_client(node, env, "keld-pipes")).flatten();
    let Some(client) = client else { return NodePipes(None) };
    let place = WorkerContext {
        env: env.clone(),
        client,
        name: config.node_id.to_string(),
        folders: AllowedDirectories::Below(config.pipes.folders.clone()),
        https: config.pipes.https.clone(),
    };
    let (node, clock) = (Arc::downgrade(node), Arc::clone(&env.clock));
    // This polls the local metadata image, so it costs almost nothing.
    let wanted = async move {
        let topic = TopicName::new(TOPIC);
        while node.upgrade().is_some_and(|node| node.image().topic(&topic).is_none()) {
            clock.sleep_until(clock.monotonic() + POLL_INTERVAL).await;
        }
        if node.upgrade().is_none() {
            std::future::pending().await
        }
    };
    NodePipes(Some((keld_connect::start(place.clone(), Box::pin(wanted)), place)))
}

/// Serves the Kafka Connect REST API on `keld.connect.listeners`.
pub(crate) async fn serve(node: &Node, env: &Env) -> anyhow::Result<()> {
    let config = &node.config().connect;
    if config.listeners.is_empty() {
        return Ok(());
    }
    let client = own_client(node, env, "keld-connect");
    let client = client.context("keld.connect.listeners is for nodes with the broker role")?;
    let about = ConnectServerInfo {
        cluster_id: node.cluster_id().to_string(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
    };
    let site = Site {
        name: "Kafka Connect's interface",
        option: "keld.connect.listeners",
        routes: routes(client, about),
    };
    keld_http::serve(env, config, site).await?;
    Ok(())
}

impl NodePipes {
    /// The pipes' counters in Prometheus text format.
    pub(crate) fn metrics(&self) -> String {
        self.0.as_ref().map_or_else(String::new, |(running, _)| running.metrics())
    }

    /// Stops the pipes so that other nodes can take them over.
    pub(crate) async fn stop(&self) {
        if let Some((running, place)) = &self.0 {
            running.stop(place).await;
        }
    }
}

/// Opens the pipes of the cluster that `client` connects to.
pub(crate) fn open(env: &Env, client: Client) -> Arc<dyn Pipes> {
    Arc::new(ClusterPipes { env: env.clone(), client })
}

struct ClusterPipes {
    env: Env,
    client: Client,
}

impl Pipes for ClusterPipes {
    fn kinds(&self) -> ConnectorTypes {
        KINDS
    }

    fn state(&self) -> BoxFuture<Result<State, ClientError>> {
        let mut store = PipeStore::new(&self.client);
        Box::pin(async move {
            store.catch_up(Duration::ZERO).await?;
            Ok(store.state().clone())
        })
    }

    fn change(&self, change: Change) -> BoxFuture<Result<bool, PipeRefusal>> {
        let mut store = PipeStore::new(&self.client);
        Box::pin(async move { store.change(&change, KINDS).await })
    }

    fn sample(&self, pipe: &Pipe, bytes: &[u8], now_ns: i64) -> Result<Vec<Item>, String> {
        keld_connect::sample(pipe, bytes, now_ns)
    }

    fn latest(&self, pipe: &Pipe) -> BoxFuture<Result<LookupTables, String>> {
        let (client, pipe) = (self.client.clone(), pipe.clone());
        Box::pin(async move { keld_connect::latest(&client, &pipe).await })
    }

    fn run(
        &self,
        pipes: Vec<Pipe>,
        classes: Classes,
        name: String,
        end: BoxFuture<()>,
    ) -> BoxFuture<State> {
        let (env, client) = (self.env.clone(), self.client.clone());
        let place =
            WorkerContext { env, client, name, folders: AllowedDirectories::Any, https: None };
        Box::pin(async move {
            let running = keld_connect::start_standalone(&place, pipes, classes);
            end.await;
            running.stop(&place).await;
            running.state(&place)
        })
    }
}
