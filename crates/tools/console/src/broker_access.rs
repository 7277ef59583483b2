//! Connects to the brokers as the caller of an HTTP request, so that they enforce the caller's ACLs.
//!
//! | caller | connection |
//! |---|---|
//! | has a password | SASL with that password, on a client listener |
//! | has no credentials | an unauthenticated listener, if `client_listener` allows one |
//! | has a certificate or a token | the inter-broker listener, impersonating the caller |
//!
//! Each connection also tells the broker the caller's address.

mod client_listener;

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use keld_client::{Client, ClientConfig};
use keld_config::{ClientAuth, ConnectionProtection, HostPort, ListenerName, NodeConfig};
use keld_env::{Address, Env};
use keld_http::access::{AuthenticationMethods, Credentials, Identity};
use keld_transport::caller_address::calling_from;
use keld_transport::impersonation::{Impersonation, impersonating};
use keld_transport::protected;
use keld_types::{Principal, Uuid};

use self::client_listener::{ClientListener, local_address};
use crate::http_error::HttpError;

/// The bootstrap addresses that `keld` commands connect to by default, without the option `-b`.
const DEFAULT_BOOTSTRAP: [&str; 2] = ["localhost:9092", "127.0.0.1:9092"];

/// The timeout of a client's calls. A change may have to wait for a leader election.
pub(crate) const API_TIMEOUT: Duration = Duration::from_secs(15);

/// The message for a password that is not accepted.
pub(crate) const WRONG_PASSWORD: &str = "Invalid user name or password";

/// The listeners through which callers reach the brokers.
#[derive(Debug)]
pub(crate) struct BrokerAccess {
    /// The bootstrap address to put in the `keld` commands that the console displays. `None` if
    /// `keld` connects to that address by default.
    pub(crate) advertised: Option<String>,
    client_listener: Option<ClientListener>,
    /// The listeners on which a password is tried, in order.
    password_listeners: Vec<ClientListener>,
    inter_broker_address: Address,
    inter_broker_protection: ConnectionProtection,
    incarnation_id: Uuid,
}

/// The I/O environment and bootstrap address for opening broker connections that are authenticated
/// as one HTTP caller.
#[derive(Clone, Debug)]
pub(crate) struct BrokerConnector {
    pub(crate) env: Env,
    pub(crate) address: Address,
    /// The ID with which this node proves to the brokers that it may name a caller's address.
    pub(crate) incarnation_id: Uuid,
}

impl BrokerConnector {
    /// Creates a Kafka client for a request from `caller`. It connects on first use.
    pub(crate) fn client(&self, client_id: &str, caller: IpAddr) -> Client {
        let mut config = ClientConfig::new(vec![self.address.clone()]);
        client_id.clone_into(&mut config.client_id);
        config.api_timeout = API_TIMEOUT;
        Client::lazy(calling_from(&self.env, caller, self.incarnation_id), config)
    }
}

impl BrokerAccess {
    /// Selects the Kafka listeners through which the console connects to the brokers on behalf of
    /// its callers, or explains why none is suitable. `bound` has each listener's address.
    pub(crate) fn find(
        config: &NodeConfig,
        bound: &[(String, SocketAddr)],
        incarnation_id: Uuid,
        methods: AuthenticationMethods,
    ) -> Result<Self, String> {
        let mut tls = config.http.listeners.iter().filter_map(|listener| listener.ssl.as_ref());
        let has_certificates = tls.any(|ssl| ssl.client_auth != ClientAuth::None);
        let has_sso = config.console_oidc.is_some();
        let client_listener = match ClientListener::find(config, bound) {
            // Single sign-on would be pointless beside anonymous access.
            Ok(listener) if has_sso && !listener.has_login() => None,
            Ok(listener) => Some(listener),
            Err(_) if has_certificates || has_sso || methods.token => None,
            Err(reason) => return Err(reason),
        };
        let password_listeners = client_listener
            .as_ref()
            .map(|first| ClientListener::for_passwords(first, config, bound))
            .unwrap_or_default();
        let inter_broker = &config.inter_broker_listener_name;
        let mut names = config.broker_listeners().map(|listener| &listener.name);
        let shown = client_listener.as_ref().map(|listener| &listener.name);
        let shown = shown.or_else(|| names.find(|name| *name != inter_broker));
        let Address { host, port } =
            advertised_address(config, shown.unwrap_or(inter_broker), bound)?;
        let advertised = HostPort { host, port }.to_string();
        let mut inter_broker_protection = config.protection.to_brokers.clone();
        // The certificate is issued for the advertised names, not for the bound address.
        inter_broker_protection.ssl.checks_host_names = false;
        // A Kerberos ticket names the host in the broker's principal, which is the advertised one.
        let ConnectionProtection { protocol, mechanism, .. } = &inter_broker_protection;
        let inter_broker_address = match protocol.has_login() && mechanism == "GSSAPI" {
            true => advertised_address(config, inter_broker, bound)?,
            false => local_address(inter_broker, bound)?,
        };
        Ok(Self {
            advertised: (!DEFAULT_BOOTSTRAP.contains(&&*advertised)).then_some(advertised),
            client_listener,
            password_listeners,
            inter_broker_address,
            inter_broker_protection,
            incarnation_id,
        })
    }

    /// Whether every caller must authenticate.
    pub(crate) fn has_login(&self) -> bool {
        self.client_listener.as_ref().is_none_or(ClientListener::has_login)
    }

    /// Whether callers can authenticate with a password.
    pub(crate) fn has_passwords(&self) -> bool {
        self.client_listener.as_ref().is_some_and(ClientListener::has_login)
    }

    /// Returns the means to open broker connections that are authenticated as `identity`.
    pub(crate) async fn connector(
        &self,
        env: &Env,
        identity: &Identity,
    ) -> Result<BrokerConnector, HttpError> {
        let through = |env, listener: &ClientListener| BrokerConnector {
            env,
            address: listener.address.clone(),
            incarnation_id: self.incarnation_id,
        };
        match (identity.credentials(), &self.client_listener) {
            (None, Some(listener)) if !listener.has_login() => {
                let env = listener.open(env).map_err(HttpError::unavailable)?;
                Ok(through(env, listener))
            }
            (None, _) => Err(HttpError::unauthorized("authentication required")),
            (Some(Credentials::Password { user, password }), Some(_)) => {
                let mechanisms = identity.password_mechanisms();
                for listener in &self.password_listeners {
                    let outcome = listener.log_in(env, user, password.reveal(), &mechanisms).await;
                    if let Some(env) = outcome.map_err(HttpError::unavailable)? {
                        return Ok(through(env, listener));
                    }
                }
                Err(HttpError::unauthorized(WRONG_PASSWORD))
            }
            (Some(_), _) => self.impersonate(env, identity.principal()).await,
        }
    }

    async fn impersonate(
        &self,
        env: &Env,
        principal: &Principal,
    ) -> Result<BrokerConnector, HttpError> {
        let failed = |cause: String| {
            HttpError::unavailable(format!("cannot connect to the broker as {principal}: {cause}"))
        };
        let node = protected(env, &self.inter_broker_protection);
        let node = node.map_err(|error| failed(error.to_string()))?;
        let (incarnation_id, principal) = (self.incarnation_id, principal.clone());
        let env = impersonating(&node, Impersonation { incarnation_id, principal });
        let address = self.inter_broker_address.clone();
        env.network.connect(address.clone()).await.map_err(|error| failed(error.to_string()))?;
        Ok(BrokerConnector { env, address, incarnation_id })
    }
}

/// The address at which clients reach a listener.
fn advertised_address(
    config: &NodeConfig,
    name: &ListenerName,
    bound: &[(String, SocketAddr)],
) -> Result<Address, String> {
    let local = local_address(name, bound)?;
    let Some(listener) = config.advertised_listeners.iter().find(|it| it.name == *name) else {
        return Ok(local);
    };
    let host = listener.host.clone().unwrap_or(local.host);
    let port = if listener.port == 0 { local.port } else { listener.port };
    Ok(Address { host, port })
}
