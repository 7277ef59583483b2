//! Selects the broker listener for callers who have a password, or no credentials.
//!
//! | listener | HTTP requests |
//! |---|---|
//! | SASL with PLAIN or SCRAM | authenticate with a password and run as that user |
//! | no authentication | run as `User:ANONYMOUS`, subject to the rules below |
//! | only mTLS or OAuth | is not used here |
//!
//! A password listener is preferred, and a client listener over the inter-broker listener.
//! An HTTP request never gets more access than a Kafka client without credentials:
//!
//! - If any listener authenticates its clients, anonymous requests are served only if ACLs restrict
//!   `User:ANONYMOUS` and the brokers do not use that principal themselves.
//! - An unauthenticated loopback listener is not used if the HTTP port is reachable from other hosts.

use std::net::SocketAddr;

use keld_config::{
    ClientAuth, ConnectionProtection, Listener, ListenerName, NodeConfig, Secret, SecurityProtocol,
    SslOptions, StoreOptions,
};
use keld_env::{Address, Env};
use keld_transport::protected;
use keld_transport::tls::Refused;

/// The password-based SASL mechanisms with their JAAS login modules, strongest first.
const PASSWORD_MECHANISMS: [(&str, &str); 3] = [
    ("SCRAM-SHA-512", "scram.ScramLoginModule"),
    ("SCRAM-SHA-256", "scram.ScramLoginModule"),
    ("PLAIN", "plain.PlainLoginModule"),
];

/// The Kafka listener through which the web console connects to its own broker, and the settings
/// for that connection.
#[derive(Clone, Debug)]
pub(super) struct ClientListener {
    /// The address at which this process reaches the listener.
    pub(super) address: Address,
    pub(super) name: ListenerName,
    protocol: SecurityProtocol,
    ssl: SslOptions,
    /// The entries of [`PASSWORD_MECHANISMS`] that the listener enables.
    mechanisms: Vec<(&'static str, &'static str)>,
}

impl ClientListener {
    /// Selects the Kafka listener through which the web console connects to its broker, or explains
    /// why none is suitable. `bound` has each listener's address.
    pub(super) fn find(
        config: &NodeConfig,
        bound: &[(String, SocketAddr)],
    ) -> Result<Self, String> {
        let mut candidates: Vec<(bool, bool, &Listener)> = config
            .broker_listeners()
            .filter(|listener| is_usable(config, listener))
            .map(|listener| {
                let is_inter_broker = listener.name == config.inter_broker_listener_name;
                (!listener.protocol.has_login(), is_inter_broker, listener)
            })
            .collect();
        candidates.sort_by_key(|(is_open, is_inter_broker, _)| (*is_open, *is_inter_broker));
        let usable =
            candidates.first().filter(|(is_open, ..)| !is_open || config.allows_anonymous_http());
        let Some((is_open, _, listener)) = usable.copied() else {
            return Err(
                "the console and the REST proxy are disabled: this node authenticates its \
                        clients, but no listener accepts passwords; give one SASL with \
                        SCRAM-SHA-512, or require client certificates on an https:// address in \
                        keld.http.listeners (docs/operations/web-console.md)"
                    .to_owned(),
            );
        };
        let is_http_remote = config.http.listeners.iter().any(|http| !http.at.is_local());
        if is_open && listener.is_local() && is_http_remote {
            return Err(format!(
                "keld.http.listeners is reachable from other hosts, but {listener} has no \
                 authentication and is local only: enable SASL with SCRAM-SHA-512 on a listener \
                 (docs/security/README.md), or set keld.http.listeners=127.0.0.1:9464"
            ));
        }
        Self::new(config, listener, bound)
    }

    /// Returns the Kafka listeners on which the console tries a user's password: `first`, then the
    /// other client listeners that accept passwords. Each may have its own SASL mechanisms and
    /// PLAIN users.
    pub(super) fn for_passwords(
        first: &Self,
        config: &NodeConfig,
        bound: &[(String, SocketAddr)],
    ) -> Vec<Self> {
        let mut listeners = vec![first.clone()];
        for listener in config.broker_listeners() {
            let is_other =
                listener.name != first.name && listener.name != config.inter_broker_listener_name;
            if is_other && listener.protocol.has_login() && is_usable(config, listener) {
                listeners.extend(Self::new(config, listener, bound).ok());
            }
        }
        listeners
    }

    fn new(
        config: &NodeConfig,
        listener: &Listener,
        bound: &[(String, SocketAddr)],
    ) -> Result<Self, String> {
        Ok(Self {
            address: local_address(&listener.name, bound)?,
            name: listener.name.clone(),
            protocol: listener.protocol,
            ssl: ssl(config, listener),
            mechanisms: mechanisms(config, listener),
        })
    }

    /// Whether users must log in to the web console with a user name and password.
    pub(super) fn has_login(&self) -> bool {
        self.protocol.has_login()
    }

    /// Returns a copy of the I/O environment `env` whose broker connections do not authenticate as
    /// any user.
    pub(super) fn open(&self, env: &Env) -> Result<Env, String> {
        let protection = ConnectionProtection {
            protocol: self.protocol,
            ssl: self.ssl.clone(),
            ..ConnectionProtection::default()
        };
        protected(env, &protection).map_err(|error| error.to_string())
    }

    /// Returns an I/O environment whose broker connections authenticate as `user`, with the
    /// strongest mechanism that accepts the password. Returns `None` if none does.
    ///
    /// Only `user_mechanisms` are tried, because the broker logs and audits every failed attempt.
    pub(super) async fn log_in(
        &self,
        env: &Env,
        user: &str,
        password: &str,
        user_mechanisms: &[&'static str],
    ) -> Result<Option<Env>, String> {
        for (mechanism, module) in &self.mechanisms {
            if !user_mechanisms.contains(mechanism) {
                continue;
            }
            let login = format!(
                "org.apache.kafka.common.security.{module} required username={} password={};",
                keld_security::jaas::quote(user),
                keld_security::jaas::quote(password)
            );
            let protection = ConnectionProtection {
                protocol: self.protocol,
                ssl: self.ssl.clone(),
                mechanism: (*mechanism).to_owned(),
                login: Some(Secret::from(&*login)),
                ..ConnectionProtection::default()
            };
            let known = protected(env, &protection).map_err(|error| error.to_string())?;
            match known.network.connect(self.address.clone()).await {
                Ok(_connection) => return Ok(Some(known)),
                Err(error) if matches!(Refused::of(&error), Some(Refused::Login { .. })) => {}
                Err(error) => {
                    return Err(format!("cannot connect to listener {}: {error}", self.name));
                }
            }
        }
        Ok(None)
    }
}

/// The address at which this process reaches one of its listeners.
pub(super) fn local_address(
    name: &ListenerName,
    bound: &[(String, SocketAddr)],
) -> Result<Address, String> {
    let at = bound.iter().find(|(bound, _)| bound == name.as_str());
    let Some((_, at)) = at else { return Err(format!("listener {name} does not listen")) };
    let host = if at.ip().is_unspecified() { "localhost".to_owned() } else { at.ip().to_string() };
    Ok(Address { host, port: at.port() })
}

fn mechanisms(config: &NodeConfig, listener: &Listener) -> Vec<(&'static str, &'static str)> {
    let own = config.protection.listeners.get(&listener.name);
    let Some(sasl) = own.and_then(|own| own.sasl.as_ref()) else { return Vec::new() };
    let has = |(name, _): &(&str, &str)| sasl.mechanisms.iter().any(|own| own == name);
    PASSWORD_MECHANISMS.into_iter().filter(has).collect()
}

fn client_auth(config: &NodeConfig, listener: &Listener) -> ClientAuth {
    let own = config.protection.listeners.get(&listener.name);
    own.and_then(|own| own.ssl.as_ref()).map_or(ClientAuth::None, |ssl| ssl.client_auth)
}

fn wants_certificate(config: &NodeConfig, listener: &Listener) -> bool {
    client_auth(config, listener) == ClientAuth::Required
}

fn is_usable(config: &NodeConfig, listener: &Listener) -> bool {
    match listener.protocol {
        SecurityProtocol::Plaintext => true,
        SecurityProtocol::Ssl => !wants_certificate(config, listener),
        SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => {
            !mechanisms(config, listener).is_empty()
        }
    }
}

/// Builds the TLS settings with which the web console connects to this node's own listener. The
/// node's certificate is presented only if SASL determines the principal. If the certificate
/// determined it, every request would run with the node's own identity.
fn ssl(config: &NodeConfig, listener: &Listener) -> SslOptions {
    let mut ssl = config.protection.to_brokers.ssl.clone();
    let own = config.protection.listeners.get(&listener.name).and_then(|own| own.ssl.as_ref());
    // The certificate is issued for the advertised names, not for the bound address.
    ssl.checks_host_names = false;
    if let (true, Some(own)) = (ssl.truststore.is_empty(), own) {
        let StoreOptions { location, password, certificates, .. } = own.keystore.clone();
        ssl.truststore =
            StoreOptions { location, password, certificates, ..StoreOptions::default() };
    }
    if !(listener.protocol.has_login() && wants_certificate(config, listener)) {
        ssl.keystore = StoreOptions::default();
    }
    ssl
}

#[cfg(test)]
mod tests {
    use keld_config::Properties;

    use super::*;

    fn found(listeners: &str, more: &str) -> Result<(u16, bool), String> {
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:1\n\
             controller.listener.names=CONTROLLER\nlog.dirs=/data\n\
             listeners={listeners},CONTROLLER://localhost:9099\n\
             listener.security.protocol.map=CONTROLLER:PLAINTEXT,INNER:PLAINTEXT,PLAINTEXT:PLAINTEXT,\
             SSL:SSL,SASL_SSL:SASL_SSL\n{more}"
        );
        let given = Properties::parse(&text).expect("syntax");
        let config = NodeConfig::from_properties(&given).expect("valid");
        let at = |listener: &Listener| {
            let address = SocketAddr::from(([127, 0, 0, 1], listener.port));
            (listener.name.as_str().to_owned(), address)
        };
        let bound: Vec<_> = config.listeners.iter().map(at).collect();
        ClientListener::find(&config, &bound)
            .map(|listener| (listener.address.port, listener.has_login()))
    }

    #[test]
    fn a_client_listener_is_preferred_over_the_inter_broker_listener() {
        let scram = "sasl.enabled.mechanisms=SCRAM-SHA-512\ninter.broker.listener.name=INNER";
        for (listeners, more, expected) in [
            ("PLAINTEXT://127.0.0.1:9092", "", (9092, false)),
            ("INNER://127.0.0.1:9094,SASL_SSL://:9092", scram, (9092, true)),
            (
                "INNER://127.0.0.1:9094,PLAINTEXT://127.0.0.1:9092",
                "inter.broker.listener.name=INNER",
                (9092, false),
            ),
        ] {
            assert_eq!(found(listeners, more), Ok(expected), "{listeners} {more}");
        }
        let mutual = "ssl.client.auth=required\ninter.broker.listener.name=SSL";
        let refusal = found("SSL://:9092", mutual).expect_err("only certificates");
        assert!(refusal.contains("give one SASL"), "{refusal}");
    }

    const AUTHORIZER: &str =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

    #[test]
    fn an_http_request_never_runs_as_the_node() {
        let mtls = ("SSL://:9092", "listener.name.ssl.ssl.client.auth=required");
        let oauth = (
            "SASL_SSL://:9092",
            "listener.name.sasl_ssl.sasl.enabled.mechanisms=OAUTHBEARER\n\
             sasl.oauthbearer.jwks.endpoint.url=file:///k\n\
             sasl.oauthbearer.expected.issuer=i\nsasl.oauthbearer.expected.audience=a",
        );
        let super_user = format!("{AUTHORIZER}\nsuper.users=User:ANONYMOUS");
        // The inter-broker listener's protocol and options, and whether it takes passwords.
        let inter_broker = [
            ("PLAINTEXT", "", false),
            ("SSL", "", false),
            ("SSL", "listener.name.inner.ssl.client.auth=required", false),
            (
                "SASL_PLAINTEXT",
                "sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN",
                true,
            ),
        ];
        for (clients, client_options) in [mtls, oauth] {
            for (protocol, inner_options, has_passwords) in inter_broker {
                for authorizer in ["", AUTHORIZER, &super_user] {
                    let more = format!(
                        "listener.security.protocol.map=CONTROLLER:PLAINTEXT,SSL:SSL,\
                         SASL_SSL:SASL_SSL,INNER:{protocol}\ninter.broker.listener.name=INNER\n\
                         {client_options}\n{inner_options}\n{authorizer}"
                    );
                    let found = found(&format!("INNER://:9094,{clients}"), &more).ok();
                    assert_eq!(found, has_passwords.then_some((9094, true)), "{more}");
                }
            }
        }
    }

    #[test]
    fn an_open_listener_beside_mtls_is_used_only_where_acls_restrict_anonymous_clients() {
        let listeners = "INNER://:9094,SSL://:9093,PLAINTEXT://:9092";
        let super_user = format!("{AUTHORIZER}\nsuper.users=User:ANONYMOUS");
        for (inter_broker, authorizer, is_served) in [
            ("SSL", AUTHORIZER, true),
            ("SSL", &super_user, false),
            ("SSL", "", false),
            ("INNER", AUTHORIZER, false),
        ] {
            let more = format!(
                "ssl.client.auth=required\ninter.broker.listener.name={inter_broker}\n{authorizer}"
            );
            assert_eq!(found(listeners, &more).is_ok(), is_served, "{more}");
        }
        let optional = "ssl.client.auth=requested\ninter.broker.listener.name=INNER";
        let listeners = "INNER://:9094,SSL://:9093";
        assert_eq!(found(listeners, optional), Ok((9093, false)), "an open cluster");
        assert!(found(listeners, &format!("{optional}\n{super_user}")).is_err());
    }

    #[test]
    fn a_remote_http_port_does_not_expose_a_loopback_listener() {
        let reached = "keld.http.listeners=0.0.0.0:9464";
        let refusal = found("PLAINTEXT://127.0.0.1:9092", reached).expect_err("refused");
        assert!(refusal.contains("is local only"), "{refusal}");
        assert_eq!(found("PLAINTEXT://10.0.0.1:9092", reached), Ok((9092, false)));
    }

    #[test]
    fn special_characters_in_passwords_are_quoted() {
        use keld_security::jaas::Login;
        let password = "a\"b\\c;='\n";
        let text = format!(
            "x.PlainLoginModule required username=a password={};",
            keld_security::jaas::quote(password)
        );
        let login = Login::parse(&text).expect("a login");
        assert_eq!(login.credentials(), Some(("a", password)));
    }
}
