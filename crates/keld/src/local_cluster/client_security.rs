//! TLS and SASL for a fixture's clients.
//!
//! They get a listener of their own. Replication, seeding and the node's own clients keep the
//! plaintext one, so they need no credentials.

use std::path::{Path, PathBuf};

use keld_env::Env;
use serde::Serialize;

/// How clients connect to a fixture, as the ready line reports it.
#[derive(Clone, Debug, Serialize)]
pub(super) struct ClientSecurity {
    pub(super) security_protocol: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    ca_file: Option<PathBuf>,
    #[serde(flatten)]
    user: Option<SaslUser>,
}

#[derive(Clone, Debug, Serialize)]
struct SaslUser {
    sasl_mechanism: &'static str,
    sasl_username: &'static str,
    sasl_password: String,
}

impl ClientSecurity {
    /// `certificates` is the directory that `keld cert` fills, if clients use TLS.
    pub(super) fn new(env: &Env, certificates: Option<&Path>, has_sasl: bool) -> Self {
        let security_protocol = match (certificates.is_some(), has_sasl) {
            (false, false) => "PLAINTEXT",
            (true, false) => "SSL",
            (false, true) => "SASL_PLAINTEXT",
            (true, true) => "SASL_SSL",
        };
        let user = has_sasl.then(|| SaslUser {
            sasl_mechanism: "SCRAM-SHA-256",
            sasl_username: "test",
            sasl_password: env.random.uuid().to_string(),
        });
        Self { security_protocol, ca_file: certificates.map(|dir| dir.join("ca.pem")), user }
    }

    pub(super) fn is_plaintext(&self) -> bool {
        self.ca_file.is_none() && self.user.is_none()
    }

    /// The name and password of the user to create.
    pub(super) fn user(&self) -> Option<(String, String)> {
        self.user.as_ref().map(|user| (user.sasl_username.to_owned(), user.sasl_password.clone()))
    }

    /// The broker options that the clients' listener needs.
    pub(super) fn options(&self) -> Vec<(String, String)> {
        let mut options = Vec::new();
        if let Some(ca_file) = &self.ca_file {
            let keystore = ca_file.with_file_name("node.pem");
            options.push(("ssl.keystore.type", "PEM".to_owned()));
            options.push(("ssl.keystore.location", keystore.display().to_string()));
        }
        if self.user.is_some() {
            options.push(("sasl.enabled.mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512".to_owned()));
        }
        options.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }
}
