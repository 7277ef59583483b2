//! Starts and stops the node and the services that run beside it.

use std::net::SocketAddr;
use std::sync::Arc;

use keld_broker::Node;
use keld_config::{HttpConfig, NodeConfig, Properties};
use keld_env::Env;

use crate::pipes::{self, NodePipes};
use crate::{audit, health, otlp, registry};

/// The running node and its services.
#[derive(Debug)]
pub(crate) struct Roles {
    pub(crate) node: Arc<Node>,
    /// Addresses of the health and metrics endpoint.
    pub(crate) health: Vec<SocketAddr>,
    /// Addresses of the schema registry.
    pub(crate) registry: Vec<SocketAddr>,
    /// The pipes (built-in connectors) that run on this node.
    pub(crate) pipes: NodePipes,
}

/// Starts the node, then the services that depend on it. `registry` has the schema registry's
/// listeners.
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

/// Stops the node's pipes (built-in connectors), flushes the audit log, and then stops the node.
pub(crate) async fn stop(node: &Arc<Node>, pipes: &NodePipes, env: &Env) {
    pipes.stop().await;
    audit::flush(node, env).await;
    node.stop().await;
}
