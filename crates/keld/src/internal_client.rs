//! The Kafka client that pipes, the registry and the audit log use to reach this node's broker. It
//! connects to the inter-broker listener with the node's own credentials.

use keld_broker::Node;
use keld_client::{Client, ClientConfig, ConnectionProtection};
use keld_config::NodeConfig;
use keld_env::{Address, Env};

/// Creates a Kafka client that connects to this node's own inter-broker listener. Returns `None` on
/// a node without the broker role.
pub(crate) fn own_client(node: &Node, env: &Env, client_id: &str) -> Option<Client> {
    let config = node.config();
    let own = config.inter_broker_listener_name.as_str();
    let broker = node.bound().into_iter().find(|bound| &*bound.name == own)?;
    let ip = broker.address.ip();
    let host = if ip.is_unspecified() { "localhost".to_owned() } else { ip.to_string() };
    let mut address = Address { host, port: broker.address.port() };
    // A Kerberos ticket names the host in the broker's principal, which is the advertised one.
    let to_brokers = &config.protection.to_brokers;
    if to_brokers.protocol.has_login()
        && to_brokers.mechanism == "GSSAPI"
        && let Some(advertised) =
            config.advertised_listeners.iter().find(|it| it.name.as_str() == own)
    {
        address.host = advertised.host.clone().unwrap_or(address.host);
        address.port = if advertised.port == 0 { address.port } else { advertised.port };
    }
    let mut client = ClientConfig::new(vec![address]);
    client.client_id = client_id.to_owned();
    client.protection = own_protection(&config);
    Some(Client::lazy(env.clone(), client))
}

/// The TLS and SASL settings with which a node connects to itself. They are the inter-broker
/// settings with host name verification turned off, because the certificate does not name the
/// address that the node is bound to.
fn own_protection(config: &NodeConfig) -> ConnectionProtection {
    let mut protection = config.protection.to_brokers.clone();
    protection.ssl.checks_host_names = false;
    protection
}
