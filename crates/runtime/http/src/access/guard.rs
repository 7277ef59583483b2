//! Admits HTTP requests: checks the origin, authenticates the caller and applies the route's rule.

use std::net::IpAddr;
use std::sync::Arc;

use axum::http::request::Parts;
use keld_config::Secret;
use keld_env::Env;
use keld_security::jwt::TokenOwner;
use keld_types::Principal;

use super::credential_verifier::{Proof, Verifier};
use super::credentials::Credentials;
use super::endpoint::Endpoint;
use super::identity::Identity;
use super::node_security_interface::{
    AuthenticationError, AuthenticationMethods, SecurityBackend, SecurityEvent, Unsecured,
};
use super::origin::OriginPolicy;
use super::rejection::Rejection;
use super::route_table::{Rule, on_cluster, on_topic};
use crate::body_memory::BodyMemory;
use crate::connection_info::Peer;
use crate::connection_limits::{ConnectionLimits, ConnectionTable};

/// The access control that all HTTP endpoints of a node share. Cheap to clone.
#[derive(Clone, Debug)]
pub struct HttpSecurity {
    verifier: Arc<Verifier>,
    hosts: Arc<[String]>,
    controlled: Arc<[Endpoint]>,
    pub(crate) connections: Arc<ConnectionTable>,
    pub(crate) body_memory: Arc<BodyMemory>,
}

impl HttpSecurity {
    /// Creates a node's HTTP access control. `hosts` are the node's host names. `controlled` lists
    /// the endpoints that authenticate callers and apply ACLs. The console and the REST proxy
    /// always do, even if they are not listed.
    pub fn new(
        env: &Env,
        backend: Arc<dyn SecurityBackend>,
        hosts: Vec<String>,
        controlled: Vec<Endpoint>,
    ) -> Self {
        let verifier = Arc::new(Verifier::new(env, backend));
        Self {
            verifier,
            hosts: hosts.into(),
            controlled: controlled.into(),
            connections: Arc::default(),
            body_memory: Arc::default(),
        }
    }

    /// Creates HTTP access control without authentication or ACLs, for a process that has no users.
    /// Only the `Origin` and `Host` headers are checked.
    pub fn unsecured(env: &Env) -> Self {
        Self::new(env, Arc::new(Unsecured), Vec::new(), Vec::new())
    }

    /// The identity of a Kafka client that uses `endpoint` through a broker, which has
    /// authenticated it. The ACLs always apply to it.
    pub fn kafka_client(&self, endpoint: Endpoint, principal: Principal, host: IpAddr) -> Identity {
        Identity { principal, is_restricted: true, ..self.guard(endpoint).anonymous(host) }
    }

    pub(crate) fn connection_limits(&self, address: IpAddr) -> ConnectionLimits {
        self.verifier.backend.connection_limits(address)
    }

    /// Creates the `Guard` that admits or rejects the HTTP requests of `endpoint`.
    pub fn guard(&self, endpoint: Endpoint) -> Guard {
        Guard {
            verifier: Arc::clone(&self.verifier),
            policy: OriginPolicy {
                endpoint,
                hosts: Arc::clone(&self.hosts),
                origins: Arc::default(),
            },
            is_controlled: endpoint.is_kafka_gateway() || self.controlled.contains(&endpoint),
        }
    }
}

/// The access control of one HTTP endpoint, which admits or rejects each request. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Guard {
    verifier: Arc<Verifier>,
    policy: OriginPolicy,
    is_controlled: bool,
}

impl Guard {
    /// Also accepts requests from pages of these origins, such as `https://shop.example`.
    #[must_use]
    pub fn with_origins(mut self, origins: Vec<String>) -> Self {
        self.policy.origins = origins.into();
        self
    }

    /// Whether the endpoint authenticates its callers and applies the ACLs.
    pub fn is_controlled(&self) -> bool {
        self.is_controlled
    }

    /// The ways in which callers can authenticate.
    pub fn methods(&self) -> AuthenticationMethods {
        self.verifier.backend.methods()
    }

    /// Admits or rejects an HTTP request: checks its origin, authenticates the caller, and applies
    /// the route's access `rule`. Returns the caller's identity.
    pub async fn admit(&self, request: &Parts, rule: Rule) -> Result<Identity, Rejection> {
        let peer = Peer::of(request);
        if rule == Rule::Public {
            return Ok(self.anonymous(peer.address()));
        }
        self.policy.check_origin(request)?;
        let identity = match self.credentials(request, &peer)? {
            Some(credentials) => self.log_in(credentials, &peer).await?,
            None => {
                self.policy.check_host(request)?;
                self.anonymous(peer.address())
            }
        };
        match rule {
            Rule::Cluster(operation) => identity.require(on_cluster(operation))?,
            Rule::Topic(operation, topic) => identity.require(on_topic(operation, topic))?,
            Rule::Public
            | Rule::Authenticated
            | Rule::Filtered
            | Rule::Resource(_)
            | Rule::Forwarded => {}
        }
        Ok(identity)
    }

    /// Checks only the `Origin` and `Host` headers, for a request that the service authenticates
    /// itself, such as by a session cookie. The `Host` check is skipped if `needs_credentials` is
    /// true, meaning that the service will require credentials.
    pub fn check_browser(&self, request: &Parts, needs_credentials: bool) -> Result<(), Rejection> {
        self.policy.check_origin(request)?;
        if needs_credentials { Ok(()) } else { self.policy.check_host(request) }
    }

    /// Verifies credentials, such as those of a login form, and writes the outcome to the audit log.
    pub async fn log_in(
        &self,
        credentials: Credentials,
        peer: &Peer,
    ) -> Result<Identity, Rejection> {
        let verdict = self.verifier.verify(&credentials, peer.address()).await?;
        let (principal, proof) = verdict.map_err(|error| self.login_failed(peer, &error))?;
        let credentials = Some(credentials);
        let identity = Identity { principal, credentials, proof, ..self.anonymous(peer.address()) };
        self.verifier.backend.record(SecurityEvent::Login(identity.caller()));
        Ok(identity)
    }

    /// Logs in the owner of a token that the HTTP service has validated itself, such as an OpenID
    /// Connect ID token. The returned identity is valid until the token expires.
    pub fn log_in_verified(&self, owner: TokenOwner, token: Secret, peer: &Peer) -> Identity {
        let principal = Principal::new("User", owner.user).in_groups(owner.groups);
        let proof = Proof::Token { until_ms: owner.until_ms };
        let credentials = Some(Credentials::Token(token));
        let identity = Identity { principal, credentials, proof, ..self.anonymous(peer.address()) };
        self.verifier.backend.record(SecurityEvent::Login(identity.caller()));
        identity
    }

    /// Writes a failed login to the audit log, and returns the rejection for the client. Use it for
    /// credentials that the service checks itself.
    pub fn login_failed(&self, peer: &Peer, error: &AuthenticationError) -> Rejection {
        let (host, endpoint) = (peer.address(), self.policy.endpoint);
        self.verifier.backend.record(SecurityEvent::LoginFailed {
            host,
            endpoint,
            reason: &error.0,
        });
        Rejection::InvalidCredentials(self.methods())
    }

    /// The credentials to verify, or `None` if the request is served without any.
    fn credentials(&self, request: &Parts, peer: &Peer) -> Result<Option<Credentials>, Rejection> {
        if !self.is_controlled {
            return Ok(None);
        }
        let methods = self.methods();
        // Without users, the header is meant for a proxy in front of the node.
        let sent = match methods.password || methods.token {
            true => Credentials::from_headers(&request.headers),
            false => Ok(None),
        };
        let sent = sent.map_err(|error| self.login_failed(peer, &error))?;
        match sent.or_else(|| peer.certificate().map(Credentials::Certificate)) {
            None if !methods.anonymous => Err(Rejection::MissingCredentials(methods)),
            credentials => Ok(credentials),
        }
    }

    fn anonymous(&self, host: IpAddr) -> Identity {
        Identity {
            verifier: Arc::clone(&self.verifier),
            endpoint: self.policy.endpoint,
            host,
            principal: Principal::anonymous(),
            credentials: None,
            proof: Proof::Connection,
            is_restricted: self.is_controlled,
        }
    }
}
