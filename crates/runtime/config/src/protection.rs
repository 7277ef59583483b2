//! How connections are protected: the options `ssl.*` and `sasl.*` of listeners, between nodes, and of
//! clients' property files.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use crate::definition::Scope;
use crate::error::ConfigError;
use crate::listener::SecurityProtocol;
use crate::parsed::Parsed;
use crate::properties::Properties;
use crate::table::definitions_of;

/// A property of Java's in Kafka: what identity providers may be asked.
const ALLOWED_URLS: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";
/// Where a token names the groups of its owner.
const GROUPS_CLAIM: &str = "keld.oauthbearer.groups.claim.name";

/// A text that no log, error or answer shows.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Secret(String);

impl Secret {
    /// The text.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl From<&str> for Secret {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// Certificates and keys, in a file or in the options themselves.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StoreOptions {
    /// `….location`
    pub location: Option<PathBuf>,
    /// `….password`
    pub password: Option<Secret>,
    /// `ssl.keystore.certificate.chain`, `ssl.truststore.certificates`
    pub certificates: Option<Secret>,
    /// `ssl.keystore.key`
    pub key: Option<Secret>,
    /// `ssl.key.password`
    pub key_password: Option<Secret>,
}

impl StoreOptions {
    /// Whether nothing says where it is.
    pub fn is_empty(&self) -> bool {
        self.location.is_none() && self.certificates.is_none() && self.key.is_none()
    }
}

/// Whether those who connect show a certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ClientAuth {
    /// They are not asked for one.
    #[default]
    None,
    /// They may.
    Requested,
    /// They must.
    Required,
}

/// TLS, of either side.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SslOptions {
    /// Who this side is.
    pub keystore: StoreOptions,
    /// Whose certificates count.
    pub truststore: StoreOptions,
    /// `ssl.client.auth`
    pub client_auth: ClientAuth,
    /// `ssl.enabled.protocols`
    pub protocols: Vec<String>,
    /// `ssl.cipher.suites`; all that are safe when empty.
    pub cipher_suites: Vec<String>,
    /// `ssl.endpoint.identification.algorithm` is not empty.
    pub checks_host_names: bool,
}

impl SslOptions {
    fn new(parsed: &Parsed) -> Self {
        let secret = |name: &str| parsed.secret(name).filter(|text| !text.is_empty());
        let secret = |name: &str| secret(name).map(Secret::from);
        let location = |name: &str| {
            let path = parsed.text_or_null(name).filter(|path| !path.is_empty());
            path.map(PathBuf::from)
        };
        let client_auth = match parsed.text("ssl.client.auth") {
            "required" => ClientAuth::Required,
            "requested" => ClientAuth::Requested,
            _none => ClientAuth::None,
        };
        let names = parsed.text_or_null("ssl.endpoint.identification.algorithm");
        Self {
            keystore: StoreOptions {
                location: location("ssl.keystore.location"),
                password: secret("ssl.keystore.password"),
                certificates: secret("ssl.keystore.certificate.chain"),
                key: secret("ssl.keystore.key"),
                key_password: secret("ssl.key.password"),
            },
            truststore: StoreOptions {
                location: location("ssl.truststore.location"),
                password: secret("ssl.truststore.password"),
                certificates: secret("ssl.truststore.certificates"),
                ..StoreOptions::default()
            },
            client_auth,
            protocols: parsed.list("ssl.enabled.protocols").to_vec(),
            cipher_suites: parsed.list("ssl.cipher.suites").to_vec(),
            checks_host_names: names.is_some_and(|algorithm| !algorithm.is_empty()),
        }
    }
}

/// Which tokens of an identity provider count.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TokenOptions {
    /// `sasl.oauthbearer.jwks.endpoint.url`
    pub keys_url: Option<String>,
    /// `org.apache.kafka.sasl.oauthbearer.allowed.urls`
    pub allowed_urls: Vec<String>,
    /// `sasl.oauthbearer.jwks.endpoint.refresh.ms`
    pub refresh_ms: i64,
    /// `sasl.oauthbearer.jwks.endpoint.retry.backoff.ms`
    pub backoff_ms: i64,
    /// `sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms`
    pub backoff_max_ms: i64,
    /// `sasl.oauthbearer.expected.issuer`
    pub issuer: Option<String>,
    /// `sasl.oauthbearer.allow.unverified.issuer`
    pub any_issuer: bool,
    /// `sasl.oauthbearer.expected.audience`
    pub audiences: Vec<String>,
    /// `sasl.oauthbearer.allow.unverified.audience`
    pub any_audience: bool,
    /// `sasl.oauthbearer.sub.claim.name`
    pub user_claim: String,
    /// `keld.oauthbearer.groups.claim.name`
    pub groups_claim: String,
    /// `sasl.oauthbearer.clock.skew.seconds`
    pub clock_skew_seconds: i32,
}

/// How clients of a listener log in.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SaslOptions {
    /// `sasl.enabled.mechanisms`
    pub mechanisms: Vec<String>,
    /// `<mechanism>.sasl.jaas.config`, by mechanism.
    pub logins: BTreeMap<String, Secret>,
    /// `connections.max.reauth.ms`, by mechanism; 0 where a login has no end.
    pub reauth_max_ms: BTreeMap<String, i64>,
    /// `sasl.server.max.receive.size`
    pub receive_bytes_max: i32,
    /// For OAUTHBEARER.
    pub tokens: TokenOptions,
}

/// What the clients of one listener go through.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListenerProtection {
    /// TLS, if it has it.
    pub ssl: Option<SslOptions>,
    /// A login, if it has one.
    pub sasl: Option<SaslOptions>,
    /// `ssl.principal.mapping.rules`
    pub mapping_rules: String,
}

/// How a connection is protected that this process opens.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConnectionProtection {
    /// `security.protocol`, or the listener's.
    pub protocol: SecurityProtocol,
    /// TLS.
    pub ssl: SslOptions,
    /// `sasl.mechanism`
    pub mechanism: String,
    /// `sasl.jaas.config`
    pub login: Option<Secret>,
    /// `sasl.oauthbearer.token.endpoint.url`
    pub token_url: Option<String>,
}

impl Default for ConnectionProtection {
    /// None.
    fn default() -> Self {
        Self {
            protocol: SecurityProtocol::Plaintext,
            ssl: SslOptions::default(),
            mechanism: "GSSAPI".to_owned(),
            login: None,
            token_url: None,
        }
    }
}

impl ConnectionProtection {
    /// Reads a client's settings, by Kafka's names for them.
    pub fn from_properties(given: &Properties) -> Result<Self, ConfigError> {
        let protocol = given.get("security.protocol").unwrap_or("PLAINTEXT").trim();
        let protocol = SecurityProtocol::parse(protocol, "security.protocol")?;
        let mechanism = given.get("sasl.mechanism").unwrap_or("GSSAPI").trim().to_owned();
        let parsed = parse(given.iter())?;
        Ok(Self::new(protocol, mechanism, parsed.secret("sasl.jaas.config"), &parsed))
    }

    fn new(
        protocol: SecurityProtocol,
        mechanism: String,
        login: Option<&str>,
        parsed: &Parsed,
    ) -> Self {
        let token_url = parsed.text_or_null("sasl.oauthbearer.token.endpoint.url");
        Self {
            protocol,
            ssl: SslOptions::new(parsed),
            mechanism,
            login: login.map(Secret::from),
            token_url: token_url.map(str::to_owned),
        }
    }
}

/// The options of one listener: its own (`listener.name.<name>.<option>`) over the node's.
pub(crate) struct OfListener {
    protocol: SecurityProtocol,
    parsed: Parsed,
    /// Its own, without the prefix.
    own: BTreeMap<String, String>,
}

impl OfListener {
    pub(crate) fn new(
        name: &str,
        protocol: SecurityProtocol,
        given: &Properties,
    ) -> Result<Self, ConfigError> {
        let prefix = format!("listener.name.{}.", name.to_lowercase());
        let own: BTreeMap<String, String> = given
            .iter()
            .filter_map(|(name, value)| {
                let is_own = name.get(..prefix.len())?.eq_ignore_ascii_case(&prefix);
                is_own.then(|| Some((name.get(prefix.len()..)?.to_owned(), value.to_owned())))?
            })
            .collect();
        let both = given.iter().chain(own.iter().map(|(name, value)| (&**name, &**value)));
        Ok(Self { protocol, parsed: parse(both)?, own })
    }

    /// An option of one mechanism: `listener.name.<name>.<mechanism>.<option>`.
    fn of_mechanism(&self, mechanism: &str, option: &str) -> Option<&str> {
        let name = format!("{}.{option}", mechanism.to_lowercase());
        self.own.get(&name).map(|value| value.trim())
    }

    pub(crate) fn protection(&self) -> Result<ListenerProtection, ConfigError> {
        self.check_java()?;
        let parsed = &self.parsed;
        let ssl = self.protocol.has_tls().then(|| {
            let mut ssl = SslOptions::new(parsed);
            // Who logs in shows a certificate only where the listener itself says so (KIP-684).
            if self.protocol.has_login() && !self.own.contains_key("ssl.client.auth") {
                ssl.client_auth = ClientAuth::None;
            }
            ssl
        });
        Ok(ListenerProtection {
            ssl,
            sasl: self.protocol.has_login().then(|| self.sasl()).transpose()?,
            mapping_rules: parsed.text("ssl.principal.mapping.rules").to_owned(),
        })
    }

    /// Java code that decides who gets in cannot be left out without a word.
    fn check_java(&self) -> Result<(), ConfigError> {
        let of_tls = ["ssl.engine.factory.class"];
        let of_logins =
            ["sasl.server.callback.handler.class", "sasl.oauthbearer.jwt.validator.class"];
        let of_tls = of_tls.iter().filter(|_| self.protocol.has_tls());
        for name in of_tls.chain(of_logins.iter().filter(|_| self.protocol.has_login())) {
            let of_mechanism =
                self.own.iter().filter(|(own, _)| own.ends_with(&format!(".{name}")));
            let values = self.parsed.text_or_null(name).into_iter();
            let mut values = values.chain(of_mechanism.map(|(_, value)| &**value));
            if let Some(class) = values.find(|class| !class.is_empty() && !is_built_in(class)) {
                return Err(ConfigError::Refused {
                    name: (*name).to_owned(),
                    value: class.to_owned(),
                    reason: "it names Java code, which Keld cannot load; remove it".to_owned(),
                });
            }
        }
        Ok(())
    }

    fn sasl(&self) -> Result<SaslOptions, ConfigError> {
        let parsed = &self.parsed;
        let mechanisms = parsed.list("sasl.enabled.mechanisms").to_vec();
        let mut logins = BTreeMap::new();
        let mut reauth_max_ms = BTreeMap::new();
        for mechanism in &mechanisms {
            if let Some(login) = self.of_mechanism(mechanism, "sasl.jaas.config") {
                logins.insert(mechanism.clone(), Secret::from(login));
            }
            const REAUTH: &str = "connections.max.reauth.ms";
            let reauth = match self.of_mechanism(mechanism, REAUTH) {
                None => parsed.long(REAUTH),
                Some(own) => own
                    .parse()
                    .map_err(|_| ConfigError::value(REAUTH, own, "Not a number of type LONG"))?,
            };
            reauth_max_ms.insert(mechanism.clone(), reauth);
        }
        let text = |name: &str| parsed.text_or_null(name).map(str::to_owned);
        Ok(SaslOptions {
            mechanisms,
            logins,
            reauth_max_ms,
            receive_bytes_max: parsed.int("sasl.server.max.receive.size"),
            tokens: TokenOptions {
                keys_url: text("sasl.oauthbearer.jwks.endpoint.url"),
                allowed_urls: parsed.list(ALLOWED_URLS).to_vec(),
                refresh_ms: parsed.long("sasl.oauthbearer.jwks.endpoint.refresh.ms"),
                backoff_ms: parsed.long("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms"),
                backoff_max_ms: parsed.long("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms"),
                issuer: text("sasl.oauthbearer.expected.issuer"),
                any_issuer: parsed.boolean("sasl.oauthbearer.allow.unverified.issuer"),
                audiences: parsed.list("sasl.oauthbearer.expected.audience").to_vec(),
                any_audience: parsed.boolean("sasl.oauthbearer.allow.unverified.audience"),
                user_claim: parsed.text("sasl.oauthbearer.sub.claim.name").to_owned(),
                groups_claim: parsed.text(GROUPS_CLAIM).to_owned(),
                clock_skew_seconds: parsed.int("sasl.oauthbearer.clock.skew.seconds"),
            },
        })
    }

    /// How this node speaks to the same listener of others.
    pub(crate) fn to_others(&self, mechanism: &str) -> ConnectionProtection {
        let login = self.of_mechanism(mechanism, "sasl.jaas.config");
        ConnectionProtection::new(self.protocol, mechanism.to_owned(), login, &self.parsed)
    }
}

/// The options of this file among others; a later one wins.
fn parse<'a>(given: impl Iterator<Item = (&'a str, &'a str)>) -> Result<Parsed, ConfigError> {
    let given = given.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    Parsed::of(definitions_of(Scope::Broker).filter(|row| is_protection(row.name)), &given)
}

/// Whether what a class of Kafka's own does is done here without it.
pub(crate) fn is_built_in(class: &str) -> bool {
    let class = class.trim().strip_prefix("org.apache.kafka.common.security.oauthbearer.");
    let class = class.map(|class| class.strip_prefix("secured.").unwrap_or(class));
    let known = [
        "OAuthBearerValidatorCallbackHandler",
        "OAuthBearerLoginCallbackHandler",
        "DefaultJwtRetriever",
        "DefaultJwtValidator",
        "BrokerJwtValidator",
    ];
    class.is_some_and(|class| known.contains(&class))
}

/// Whether an option is one of those that single listeners may have for themselves.
pub(crate) fn is_protection(name: &str) -> bool {
    name.starts_with("ssl.")
        || name.starts_with("sasl.")
        || ["connections.max.reauth.ms", ALLOWED_URLS, GROUPS_CLAIM].contains(&name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_has_its_own_options_over_the_nodes() {
        let text = "ssl.keystore.location=/node.pem\nssl.client.auth=required\n\
                    listener.name.inner.ssl.keystore.location=/inner.pem\n\
                    sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256\nconnections.max.reauth.ms=7\n\
                    listener.name.inner.plain.sasl.jaas.config=x\n\
                    listener.name.inner.plain.connections.max.reauth.ms=8";
        let given = Properties::parse(text).expect("syntax");
        let of = |name, protocol| {
            let listener = OfListener::new(name, protocol, &given).expect("valid");
            listener.protection().expect("valid")
        };
        let outer = of("OUTER", SecurityProtocol::Ssl);
        let ssl = outer.ssl.expect("TLS");
        assert_eq!(ssl.keystore.location, Some(PathBuf::from("/node.pem")));
        assert_eq!((ssl.client_auth, outer.sasl), (ClientAuth::Required, None));
        let inner = of("INNER", SecurityProtocol::SaslSsl);
        let (ssl, sasl) = (inner.ssl.expect("TLS"), inner.sasl.expect("a login"));
        assert_eq!(ssl.keystore.location, Some(PathBuf::from("/inner.pem")));
        assert_eq!(ssl.client_auth, ClientAuth::None, "who logs in needs no certificate");
        assert_eq!(sasl.logins.keys().collect::<Vec<_>>(), ["PLAIN"]);
        assert_eq!(sasl.reauth_max_ms.values().collect::<Vec<_>>(), [&8, &7]);
    }

    #[test]
    fn a_clients_file_is_read_and_its_secrets_stay_hidden() {
        let text = "security.protocol=sasl_ssl\nsasl.mechanism=PLAIN\nsasl.jaas.config=hush\n\
                    ssl.truststore.password=hush\nssl.endpoint.identification.algorithm=";
        let given = Properties::parse(text).expect("syntax");
        let client = ConnectionProtection::from_properties(&given).expect("valid");
        assert_eq!(client.protocol, SecurityProtocol::SaslSsl);
        assert_eq!(client.login.as_ref().map(Secret::reveal), Some("hush"));
        assert!(!client.ssl.checks_host_names);
        assert!(!format!("{client:?}").contains("hush"));
        let given = Properties::parse("security.protocol=TLS").expect("syntax");
        let error = ConnectionProtection::from_properties(&given).expect_err("unknown");
        assert_eq!(
            error.to_string(),
            "Invalid security protocol `TLS` defined in security.protocol"
        );
    }
}
