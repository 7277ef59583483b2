//! Gives the HTTP endpoints the node's users, authorizer and audit log.

use crate::common::log_rate_limit::LogRateLimiter;
use crate::common::node_context::NodeContext;
use crate::common::request_memory::request_memory;
use crate::security::audit::AuditLog;
use crate::security::authorizer::Authorizer;
use keld_config::SaslOptions;
use keld_http::ConnectionLimits;
use keld_http::access::{
    AuthenticationError, AuthenticationMethods, Caller, Decision, Endpoint, SecurityBackend,
    SecurityEvent, StoredPassword,
};
use keld_security::acl::Action;
use keld_security::certificate::Certificate;
use keld_security::jaas::Login;
use keld_security::jwt::TokenOwner;
use keld_security::principal_mapping::MappingRules;
use keld_security::sasl::Mechanism;
use keld_security::sasl::scram::{ScramCredential, ScramHash};
use keld_types::Principal;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

/// The SASL mechanisms whose users can authenticate with HTTP Basic.
const PASSWORD_MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];

/// The security services on which the node's HTTP access control is built.
#[derive(Debug)]
pub(crate) struct HttpBackend {
    node_context: Arc<NodeContext>,
    /// The principal mapping rules, or the reason why they are invalid. Invalid rules do not stop
    /// the node, because it may have no listener that uses them.
    mapping: Result<MappingRules, AuthenticationError>,
    authorizer: Option<Arc<Authorizer>>,
    audit: Option<Arc<AuditLog>>,
    failure_log: LogRateLimiter,
    /// The memory budget for request bodies, which is fixed at the first connection.
    body_memory_bytes: OnceLock<usize>,
}

impl HttpBackend {
    pub(crate) fn new(
        node_context: Arc<NodeContext>,
        authorizer: Option<Arc<Authorizer>>,
        audit: Option<Arc<AuditLog>>,
    ) -> Self {
        let mapping = MappingRules::parse(&node_context.config().http_access.mapping_rules);
        let mapping = mapping.map_err(|error| AuthenticationError(error.to_string()));
        Self {
            node_context,
            mapping,
            authorizer,
            audit,
            failure_log: LogRateLimiter::default(),
            body_memory_bytes: OnceLock::new(),
        }
    }

    fn scram_password(&self, hash: ScramHash, user: &str) -> Option<StoredPassword> {
        let image = self.node_context.image_now();
        let known = image.scram.get(&(hash.id(), user.to_owned()))?;
        let credential = ScramCredential {
            salt: known.salt.to_vec(),
            stored_key: known.stored_key.to_vec(),
            server_key: known.server_key.to_vec(),
            iterations: u32::try_from(known.iterations).ok()?,
        };
        Some(StoredPassword::Scram(hash, credential))
    }

    fn log_failure(&self, host: IpAddr, endpoint: Endpoint, reason: &str) {
        let (listener, now) = (listener_name(endpoint), self.node_context.env.clock.monotonic());
        let key = format!("{host} {listener} {reason}");
        let Some(suppressed) = self.failure_log.should_log(key, now) else { return };
        if let Some(audit) = &self.audit {
            audit.login_failed(host, &listener, reason, suppressed);
        }
        let repeated = (suppressed > 0).then_some(suppressed);
        tracing::warn!(peer = %host, %listener, reason, repeated, "authentication failed");
    }
}

impl SecurityBackend for HttpBackend {
    fn methods(&self) -> AuthenticationMethods {
        let config = self.node_context.config();
        AuthenticationMethods {
            password: !config.http_sasl_options(&PASSWORD_MECHANISMS).is_empty(),
            token: !config.http_sasl_options(&[Mechanism::OAuthBearer.name()]).is_empty(),
            anonymous: config.allows_anonymous_http(),
        }
    }

    fn passwords(&self, user: &str) -> Vec<StoredPassword> {
        let config = self.node_context.config();
        let listeners = config.http_sasl_options(&PASSWORD_MECHANISMS);
        let plain = listeners.iter().filter_map(|options| plain_password(options, user));
        let is_enabled = |hash: &ScramHash| {
            listeners.iter().flat_map(|it| &it.mechanisms).any(|name| name == hash.mechanism())
        };
        let hashes = ScramHash::ALL.into_iter().filter(is_enabled);
        plain.chain(hashes.filter_map(|hash| self.scram_password(hash, user))).collect()
    }

    fn token_owner(&self, token: &str) -> Result<TokenOwner, AuthenticationError> {
        let config = self.node_context.config();
        let listeners = config.http_sasl_options(&[Mechanism::OAuthBearer.name()]);
        let stores = &self.node_context.credential_stores;
        let mut reason = "no listener enables OAUTHBEARER".to_owned();
        for store in listeners.into_iter().filter_map(|options| stores.find(options)) {
            match store.owner_of(token) {
                Ok(owner) => return Ok(owner),
                Err(error) => reason = error,
            }
        }
        Err(AuthenticationError(reason))
    }

    fn certificate_principal(&self, der: &[u8]) -> Result<Principal, AuthenticationError> {
        let unreadable = || AuthenticationError("cannot parse the client certificate".to_owned());
        let name = Certificate::parse(der).ok_or_else(unreadable)?.subject();
        let mapping = self.mapping.as_ref().map_err(Clone::clone)?;
        let user = mapping.apply(&name).ok_or_else(|| {
            AuthenticationError(format!("no rule of ssl.principal.mapping.rules matches {name}"))
        })?;
        Ok(Principal::new("User", user))
    }

    fn authorize(&self, caller: Caller<'_>, action: Action<'_>) -> Decision {
        self.authorizer.as_ref().map_or(Decision::Allowed, |it| it.decide_http(caller, action))
    }

    fn record(&self, event: SecurityEvent<'_>) {
        match (event, &self.audit, &self.authorizer) {
            (SecurityEvent::LoginFailed { host, endpoint, reason }, ..) => {
                self.log_failure(host, endpoint, reason);
            }
            (SecurityEvent::Login(caller), Some(audit), _) => {
                audit.login_succeeded(
                    caller.principal,
                    caller.host,
                    &listener_name(caller.endpoint),
                );
            }
            (SecurityEvent::Allowed(caller, action), Some(audit), Some(_)) => {
                audit.http_allowed(caller, action);
            }
            (SecurityEvent::Denied(caller, action), _, Some(authorizer)) => {
                authorizer.log_http_denial(caller, action);
            }
            (SecurityEvent::Changed(caller, change, status), Some(audit), _) => {
                audit.http_changed(caller, change, status);
            }
            (
                SecurityEvent::Login(_)
                | SecurityEvent::Allowed(..)
                | SecurityEvent::Denied(..)
                | SecurityEvent::Changed(..),
                ..,
            ) => {}
        }
    }

    fn connection_limits(&self, address: IpAddr) -> ConnectionLimits {
        let config = self.node_context.config();
        let budget = || request_memory(&self.node_context, &config);
        ConnectionLimits::of(&config.socket, address, *self.body_memory_bytes.get_or_init(budget))
    }
}

/// The password of `user` in a listener's PLAIN JAAS configuration.
fn plain_password(options: &SaslOptions, user: &str) -> Option<StoredPassword> {
    let login = Login::parse(options.logins.get(Mechanism::Plain.name())?.reveal()).ok()?;
    Some(StoredPassword::Plain(login.password_of(user)?.into()))
}

/// The listener name that identifies an HTTP endpoint in the audit log's authentication events.
fn listener_name(endpoint: Endpoint) -> String {
    format!("http:{}", endpoint.name())
}
