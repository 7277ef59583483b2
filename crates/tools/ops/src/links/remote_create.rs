//! Creates a link for a user on another machine, such as a user of the console.
//!
//! This process may be a broker, whose files and network are not the user's. So the credentials
//! are values and never file names, and the source is contacted only after the brokers have
//! confirmed that the user may create the link.

use std::fmt;

use keld_client::Admin;
use keld_config::Properties;
use keld_security::jaas::quote;

use super::create::{CreatedLink, NewLink, create};
use crate::command_error::Failure;

/// The TLS and SASL settings for a link's source cluster.
#[derive(Clone, Default)]
pub struct SourceSecurity {
    /// Whether to connect with TLS.
    pub tls: bool,
    /// The trusted CA certificates in PEM. If empty, those of the system.
    pub ca_certificates: String,
    /// The client's certificate chain in PEM, for mTLS.
    pub certificate: String,
    /// The client's unencrypted private key in PEM, for mTLS.
    pub key: String,
    /// `PLAIN`, `SCRAM-SHA-256` or `SCRAM-SHA-512`. Empty for no SASL.
    pub mechanism: String,
    /// The SASL user name.
    pub username: String,
    /// The SASL password.
    pub password: String,
}

impl fmt::Debug for SourceSecurity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("SourceSecurity").finish_non_exhaustive()
    }
}

impl SourceSecurity {
    fn properties(&self) -> Result<Properties, Failure> {
        let mut properties = Properties::new();
        let protocol = match (self.mechanism.is_empty(), self.tls) {
            (true, false) => "PLAINTEXT",
            (true, true) => "SSL",
            (false, false) => "SASL_PLAINTEXT",
            (false, true) => "SASL_SSL",
        };
        properties.set("security.protocol", protocol);
        if let Some(jaas) = self.jaas()? {
            properties.set("sasl.mechanism", self.mechanism.as_str());
            properties.set("sasl.jaas.config", jaas);
        }
        if self.certificate.is_empty() != self.key.is_empty() {
            return Err(Failure::usage("a client certificate and its private key go together"));
        }
        for (label, store, option, pem) in [
            ("the CA certificate", "ssl.truststore", "certificates", &self.ca_certificates),
            ("the client certificate", "ssl.keystore", "certificate.chain", &self.certificate),
            ("the private key", "ssl.keystore", "key", &self.key),
        ] {
            if pem.is_empty() {
                continue;
            }
            if !self.tls {
                return Err(Failure::usage(format!("{label} needs TLS: enable it")));
            }
            if !pem.contains("-----BEGIN ") {
                let message = format!("{label} is not in PEM format: paste the file's content");
                return Err(Failure::usage(message));
            }
            properties.set(format!("{store}.type"), "PEM");
            properties.set(format!("{store}.{option}"), pem.as_str());
        }
        Ok(properties)
    }

    fn jaas(&self) -> Result<Option<String>, Failure> {
        let module = match self.mechanism.as_str() {
            "" if self.username.is_empty() && self.password.is_empty() => return Ok(None),
            "" => return Err(Failure::usage("a user name and a password need a SASL mechanism")),
            "PLAIN" => "plain.PlainLoginModule",
            "SCRAM-SHA-256" | "SCRAM-SHA-512" => "scram.ScramLoginModule",
            other => {
                return Err(Failure::usage(format!(
                    "SASL mechanism {other} is not available here: use PLAIN, SCRAM-SHA-256, \
                     SCRAM-SHA-512, or `keld link create --from-config`"
                )));
            }
        };
        if self.username.is_empty() || self.password.is_empty() {
            let message = format!("{} needs a user name and a password", self.mechanism);
            return Err(Failure::usage(message));
        }
        let (username, password) = (quote(&self.username), quote(&self.password));
        Ok(Some(format!(
            "org.apache.kafka.common.security.{module} required username={username} \
             password={password};"
        )))
    }
}

/// Creates a cluster link for a user on another machine. Unlike [`create`], it takes the source
/// cluster's TLS and SASL settings from `security`, and ignores the link's `source_properties`.
pub async fn create_for_remote_user(
    admin: &Admin,
    link: NewLink,
    security: &SourceSecurity,
) -> Result<CreatedLink, Failure> {
    let link = NewLink { source_properties: security.properties()?, ..link };
    create(admin, &NewLink { skip_source_check: true, dry_run: true, ..link.clone() }).await?;
    create(admin, &link).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_must_be_inline_values_and_not_file_paths() {
        let scram = SourceSecurity {
            mechanism: "SCRAM-SHA-512".to_owned(),
            username: "anna".to_owned(),
            password: r#"a" keyTab="/k"#.to_owned(),
            ..SourceSecurity::default()
        };
        let properties = scram.properties().expect("valid");
        let login = properties.get("sasl.jaas.config").expect("a login");
        let login = keld_security::jaas::Login::parse(login).expect("valid");
        assert_eq!(login.credentials(), Some(("anna", scram.password.as_str())));
        assert_eq!(login.options().count(), 2);
        let file = || "/etc/ca.pem".to_owned();
        for (security, reason) in [
            (SourceSecurity { mechanism: "GSSAPI".to_owned(), ..scram.clone() }, "not available"),
            (SourceSecurity { password: String::new(), ..scram.clone() }, "needs a user name"),
            (SourceSecurity { ca_certificates: file(), ..scram.clone() }, "needs TLS"),
            (SourceSecurity { tls: true, ca_certificates: file(), ..scram.clone() }, "not in PEM"),
            (SourceSecurity { tls: true, key: file(), ..scram }, "go together"),
        ] {
            let failure = security.properties().expect_err("invalid");
            assert!(failure.message().contains(reason), "{}", failure.message());
        }
    }
}
