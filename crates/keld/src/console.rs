//! The console of this process: pages beside health and metrics, for people who come in as clients do.

use axum::Router;
use keld_broker::Node;
use keld_cli::Lent;
use keld_console::{About, Console, routes};

use crate::{pipes, schema};

/// Its routes; none on a node that clients do not speak to, or where it is switched off.
pub(crate) fn console(node: &Node) -> Option<Router> {
    let config = node.config();
    if !config.roles.broker || !config.console.is_enabled {
        return None;
    }
    let about = About {
        cluster_id: node.cluster_id().to_string(),
        version: env!("CARGO_PKG_VERSION"),
        lent: Lent { registry: schema::open, pipes: pipes::open },
    };
    let bound = node.bound().into_iter().map(|bound| (bound.name.to_string(), bound.address));
    Some(routes(Console::new(&config, &bound.collect::<Vec<_>>(), about)))
}
