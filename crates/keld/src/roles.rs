//! The roles of a process: the node, and what is served over HTTP beside it.

use std::net::SocketAddr;
use std::sync::Arc;

use keld_broker::Node;
use keld_config::{HttpConfig, NodeConfig, Properties};
use keld_env::Env;

use crate::pipes::{self, NodePipes};
use crate::{audit, health, otlp, registry};

/// Roles that run.
#[derive(Debug)]
pub(crate) struct Roles {
    pub(crate) node: Arc<Node>,
    /// Where health and metrics are.
    pub(crate) health: Vec<SocketAddr>,
    /// Where the schema registry is.
    pub(crate) registry: Vec<SocketAddr>,
    /// The cluster's pipes, as far as this node runs them.
    pub(crate) pipes: NodePipes,
}

/// Starts the node, then what needs one. The schema registry listens where `registry` says.
pub(crate) async fn start(
    properties: Properties,
    config: &NodeConfig,
    env: &Env,
    registry: &HttpConfig,
) -> anyhow::Result<Roles> {
    audit::check(config)?;
    let node = Node::start(properties, env.clone()).await?;
    audit::start(&node, env);
    let pipes = pipes::start(&node, env);
    let exporter = otlp::start(&node, env, &pipes).await?;
    let health = health::serve(&node, env, &pipes, exporter).await?;
    let registry = registry::serve(&node, env, registry).await?;
    pipes::serve(&node, env).await?;
    Ok(Roles { node, health, registry, pipes })
}

/// Stops the node, once its pipes have ended and what it has told is written.
pub(crate) async fn stop(node: &Arc<Node>, pipes: &NodePipes, env: &Env) {
    pipes.stop().await;
    audit::settle(node, env).await;
    node.stop().await;
}
