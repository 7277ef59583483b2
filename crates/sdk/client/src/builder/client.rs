//! The builder of a [`Client`].

use super::option_values::OptionValue;
use super::security::{NamedSecurity, Sasl, Tls, protection};
use super::setter_macro::{check_durations, require, setters};
use crate::client::Client;
use crate::config::{ClientConfig, parse_addresses};
use crate::error::ClientError;
use crate::runtime::tokio_env;
use keld_config::ConnectionProtection;
use keld_env::Env;
use std::time::Duration;

/// Configures a [`Client`]. Created by [`Client::builder`].
#[derive(Clone, Debug)]
#[must_use]
pub struct ClientBuilder {
    bootstrap: String,
    config: ClientConfig,
    tls: Option<Tls>,
    sasl: Option<Sasl>,
    protection: Option<ConnectionProtection>,
    named: NamedSecurity,
    env: Option<Env>,
}

impl Client {
    /// Starts configuring a client. `bootstrap` is a comma-separated list of `host:port`.
    pub fn builder(bootstrap: impl Into<String>) -> ClientBuilder {
        ClientBuilder {
            bootstrap: bootstrap.into(),
            config: ClientConfig::new(Vec::new()),
            tls: None,
            sasl: None,
            protection: None,
            named: NamedSecurity::default(),
            env: None,
        }
    }
}

impl ClientBuilder {
    setters! {
        /// `client.id`: identifies the client in broker logs and quotas. Default: `keld`.
        client_id(id: impl Into<String>) => config.client_id;
        /// Encrypts connections with TLS. Default: plaintext.
        tls(tls: Tls) => tls;
        /// Authenticates with SASL. Default: no authentication.
        sasl(sasl: Sasl) => sasl;
        /// Uses TLS and SASL settings from [`ConnectionProtection::from_properties`], instead of
        /// [`tls`](Self::tls) and [`sasl`](Self::sasl). Default: none.
        protection(protection: ConnectionProtection) => protection;
        /// `request.timeout.ms`: the timeout of a single request. Default: 30 s.
        request_timeout(timeout: Duration) => config.request_timeout;
        /// `default.api.timeout.ms`: the timeout of a call, including retries. Default: 60 s.
        api_timeout(timeout: Duration) => config.api_timeout;
        /// `socket.connection.setup.timeout.ms`: the timeout for opening a connection. Default:
        /// 10 s.
        connect_timeout(timeout: Duration) => config.connect_timeout;
        /// `retry.backoff.ms`: the backoff before the first retry. Default: 100 ms.
        retry_backoff(backoff: Duration) => config.retry_backoff;
        /// `retry.backoff.max.ms`: the limit up to which the backoff doubles. Default: 1 s.
        retry_backoff_max(backoff: Duration) => config.retry_backoff_max;
        /// `metadata.max.age.ms`: the age at which cached metadata is refreshed. Default: 5
        /// minutes.
        metadata_max_age(age: Duration) => config.metadata_max_age;
        /// The maximum size of a response, in bytes. Default: 256 MiB.
        response_bytes_max(bytes: usize) => config.response_bytes_max;
        /// The runtime for the client's tasks. Default: the current Tokio runtime.
        env(env: Env) => env;
    }

    /// Sets an option by the Kafka name that its setter documents, or `security.protocol` and the
    /// `ssl.*` and `sasl.*` options of the Java client. An unknown name is an error.
    pub fn set(mut self, name: &str, text: &str) -> Result<Self, ClientError> {
        let value = OptionValue { name, text };
        Ok(match name {
            "bootstrap.servers" => Self { bootstrap: text.to_owned(), ..self },
            "client.id" => self.client_id(text),
            "request.timeout.ms" => self.request_timeout(value.millis()?),
            "default.api.timeout.ms" => self.api_timeout(value.millis()?),
            "socket.connection.setup.timeout.ms" => self.connect_timeout(value.millis()?),
            "retry.backoff.ms" => self.retry_backoff(value.millis()?),
            "retry.backoff.max.ms" => self.retry_backoff_max(value.millis()?),
            "metadata.max.age.ms" => self.metadata_max_age(value.millis()?),
            _ => {
                self.named.set(value)?;
                self
            }
        })
    }

    /// Validates the settings and connects to a bootstrap broker, retrying until
    /// [`api_timeout`](Self::api_timeout).
    pub async fn connect(self) -> Result<Client, ClientError> {
        let client = self.build()?;
        client.fetch_brokers().await?;
        Ok(client)
    }

    /// Validates the settings, reads the certificates and creates a client that connects on its
    /// first request.
    pub fn build(mut self) -> Result<Client, ClientError> {
        let env = self.env.take();
        let config = self.into_config()?;
        Client::checked(env.map_or_else(tokio_env, Ok)?, config)
    }

    /// Validates the settings and returns them without creating a client.
    pub fn into_config(self) -> Result<ClientConfig, ClientError> {
        require(self.env.is_none(), "`env` applies only to `connect` and `build`")?;
        let mut config = self.config;
        config.bootstrap = parse_addresses(&self.bootstrap)
            .map_err(|error| ClientError::Misuse(format!("`bootstrap.servers`: {error}")))?;
        let durations = [
            ("request.timeout.ms", config.request_timeout),
            ("default.api.timeout.ms", config.api_timeout),
            ("socket.connection.setup.timeout.ms", config.connect_timeout),
            ("retry.backoff.ms", config.retry_backoff),
            ("retry.backoff.max.ms", config.retry_backoff_max),
            ("metadata.max.age.ms", config.metadata_max_age),
        ];
        check_durations(1, &durations)?;
        require(
            config.retry_backoff <= config.retry_backoff_max,
            "`retry.backoff.ms` must not exceed `retry.backoff.max.ms`",
        )?;
        require(config.response_bytes_max > 0, "`response_bytes_max` must be positive")?;
        require(
            self.protection.is_none() || self.tls.is_none() && self.sasl.is_none(),
            "`protection` cannot be combined with `tls` or `sasl`",
        )?;
        let named = self.named.protection()?;
        require(
            named.is_none()
                || self.protection.is_none() && self.tls.is_none() && self.sasl.is_none(),
            "`security.protocol` cannot be combined with `protection`, `tls` or `sasl`",
        )?;
        config.protection = match self.protection.or(named) {
            Some(given) => given,
            None => protection(self.tls.as_ref(), self.sasl.as_ref())?,
        };
        Ok(config)
    }
}
