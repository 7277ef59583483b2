//! Checks that the keystores and truststores of a changed configuration can be loaded.

use crate::common::node_context::NodeContext;
use keld_config::NodeConfig;
use keld_security::certificate_expiry::StoreEntry;
use keld_transport::tls::{CertificateMonitor, InvalidSecurityConfig, TlsAcceptor, TlsConnector};

/// Checks that the TLS settings in `new` that differ from the node's configuration can be loaded.
/// If `rereads_stores` is set, also loads the unchanged keystores and truststores, because setting
/// the same path again signals that the file has changed. Blocks.
pub(crate) fn check(
    node_context: &NodeContext,
    new: &NodeConfig,
    rereads_stores: bool,
) -> Result<(), InvalidSecurityConfig> {
    let (env, old) = (&node_context.env, node_context.config());
    for (name, security) in &new.protection.listeners {
        let before = old.protection.listeners.get(name).and_then(|it| it.ssl.as_ref());
        if let Some(ssl) = security.ssl.as_ref().filter(|ssl| before != Some(*ssl)) {
            // A listener opens its truststore only if it asks for client certificates.
            TlsAcceptor::new(env, ssl)
                .and_then(|_| TlsConnector::new(env, ssl))
                .map_err(|error| InvalidSecurityConfig(format!("listener {name}: {error}")))?;
        }
    }
    if rereads_stores {
        for entry in CertificateMonitor::default().entries(&*env.disk, new) {
            if let StoreEntry::Unreadable(error) = entry {
                return Err(InvalidSecurityConfig(error));
            }
        }
    }
    Ok(())
}
