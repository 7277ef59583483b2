//! Authenticates PostgreSQL clients as users of the cluster.
//!
//! The server logs in to the brokers with the client's password, so the user's ACLs and quotas
//! apply, and the audit log names the user. A client never gets the server's own identity.

use std::net::IpAddr;

use keld_client::security::Secret;
use keld_client::{Admin, Client, ClientError};
use keld_command::command_error::Failure;
use keld_security::acl::Acl;
use keld_security::jaas::quote;

use super::host_acls::{self, Admission};

const DEFAULT_MECHANISM: &str = "SCRAM-SHA-512";

/// The result of a login whose password the broker has accepted.
pub(super) enum Login {
    /// A client that acts as the user.
    Accepted(Client),
    /// This ACL restricts the address that the user connects from.
    Refused(Box<Acl>),
}

pub(super) struct Authentication {
    /// The server's own client, whose addresses and TLS settings the sessions use.
    template: Client,
}

impl Authentication {
    /// Refuses a configuration that would expose passwords or the cluster.
    pub(super) fn new(
        template: Client,
        is_local: bool,
        has_tls: bool,
        allow_anonymous: bool,
    ) -> Result<Self, Failure> {
        let authentication = Self { template };
        let protection = &authentication.template.config().protection;
        let refuse = |message: &str, hint: &str| Err(Failure::failed(message).with_hint(hint));
        match authentication.needs_password() {
            true if allow_anonymous => refuse(
                "--allow-anonymous has no effect on a SASL listener",
                "remove it: clients log in as cluster users",
            ),
            true if !is_local && !has_tls => refuse(
                "clients on other hosts would send their passwords unencrypted",
                "add --tls-certificate and --tls-key, or listen on 127.0.0.1",
            ),
            false if protection.protocol.has_tls() && !protection.ssl.keystore.is_empty() => {
                refuse(
                    "PostgreSQL clients would act with this server's TLS certificate",
                    "connect to a SASL listener, or add --listen none to run only views",
                )
            }
            false if !is_local && !allow_anonymous => refuse(
                "the cluster's listener has no authentication, so every host could read its topics",
                "connect to a SASL listener, listen on 127.0.0.1, or add --allow-anonymous",
            ),
            _ => Ok(authentication),
        }
    }

    pub(super) fn needs_password(&self) -> bool {
        self.template.config().protection.protocol.has_login()
    }

    /// Logs `user` in from `address`. Fails unless the broker accepts `password`.
    pub(super) async fn log_in(
        &self,
        user: &str,
        password: &str,
        address: IpAddr,
    ) -> Result<Login, ClientError> {
        let (env, mut config) = (self.template.env().clone(), self.template.config().clone());
        let registry = self.template.schema_registry().cloned();
        if self.needs_password() {
            let protection = &mut config.protection;
            let module = if protection.mechanism == "PLAIN" {
                "plain.PlainLoginModule"
            } else {
                "scram.ScramLoginModule"
            };
            if protection.mechanism != "PLAIN" && !protection.mechanism.starts_with("SCRAM-") {
                protection.mechanism = DEFAULT_MECHANISM.to_owned();
            }
            let (name, password) = (quote(user), quote(password));
            let login = format!(
                "org.apache.kafka.common.security.{module} required username={name} password={password};"
            );
            (protection.login, protection.token_url) = (Some(Secret::from(login.as_str())), None);
            Client::connect(env.clone(), config.clone()).await?;

            let admin = Admin::new(self.template.clone());
            match host_acls::admit(&admin, user, address).await? {
                Admission::Refused(acl) => return Ok(Login::Refused(Box::new(acl))),
                // The audit log shows the client ID next to the server's address.
                Admission::Admitted => config.client_id = format!("{}@{address}", config.client_id),
                Admission::Unchecked => {}
            }
        }
        Ok(Login::Accepted(Client::lazy(env, config).with_schema_registry(registry)))
    }
}
