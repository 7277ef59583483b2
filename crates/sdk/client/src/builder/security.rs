//! Typed TLS and SASL settings, which translate to Kafka's client properties.

use super::option_values::OptionValue;
use super::setter_macro::require;
use crate::error::ClientError;
use keld_config::{ConnectionProtection, Properties, Secret};
use keld_security::kerberos::{CredentialSource, Keytab};
use std::collections::BTreeMap;
use std::path::Path;

/// TLS or SASL client properties, such as `ssl.keystore.password`, by property name. `Debug` output
/// hides the values.
type Options = BTreeMap<&'static str, Secret>;

/// TLS settings for [`ClientBuilder::tls`](crate::ClientBuilder::tls).
///
/// By default the client trusts the system's certificate authorities (CAs), verifies the broker's
/// host name and presents no certificate.
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Tls(Options);

impl Tls {
    /// Creates the default TLS settings: trust the system's CAs, verify the broker's host name and
    /// present no client certificate.
    pub fn new() -> Self {
        Self::default()
    }

    /// `ssl.truststore.location`: a PEM, PKCS#12 or JKS file with the CAs to trust instead of the
    /// system's.
    pub fn truststore(self, path: impl AsRef<Path>) -> Self {
        self.with("ssl.truststore.location", &path.as_ref().to_string_lossy())
    }

    /// `ssl.truststore.password`: the password of a PKCS#12 or JKS truststore. Default: none.
    pub fn truststore_password(self, password: &str) -> Self {
        self.with("ssl.truststore.password", password)
    }

    /// `ssl.truststore.certificates`: the CAs to trust instead of the system's, as PEM text.
    pub fn ca_pem(self, certificates: &str) -> Self {
        self.with("ssl.truststore.certificates", certificates)
    }

    /// `ssl.keystore.location`: a PEM, PKCS#12 or JKS file with the client's certificate chain and
    /// private key, for mTLS. Default: none.
    pub fn keystore(self, path: impl AsRef<Path>) -> Self {
        self.with("ssl.keystore.location", &path.as_ref().to_string_lossy())
    }

    /// `ssl.keystore.password`: the password of a PKCS#12 or JKS keystore. Default: none.
    pub fn keystore_password(self, password: &str) -> Self {
        self.with("ssl.keystore.password", password)
    }

    /// `ssl.keystore.certificate.chain` and `ssl.keystore.key`: the client's certificate chain and
    /// private key as PEM text, for mTLS. Default: none.
    pub fn identity_pem(self, chain: &str, key: &str) -> Self {
        self.with("ssl.keystore.certificate.chain", chain).with("ssl.keystore.key", key)
    }

    /// `ssl.key.password`: the password of an encrypted private key. Default: none.
    pub fn key_password(self, password: &str) -> Self {
        self.with("ssl.key.password", password)
    }

    /// `ssl.endpoint.identification.algorithm`: whether the broker's certificate must match its
    /// host name. Default: `true`.
    pub fn verify_host_name(self, verify: bool) -> Self {
        self.with(HOST_NAME_CHECK, if verify { "https" } else { "" })
    }

    fn with(mut self, option: &'static str, value: &str) -> Self {
        self.0.insert(option, Secret::from(value));
        self
    }
}

const HOST_NAME_CHECK: &str = "ssl.endpoint.identification.algorithm";

/// SASL credentials for [`ClientBuilder::sasl`](crate::ClientBuilder::sasl).
#[derive(Clone, Debug)]
#[must_use]
pub struct Sasl(Options);

impl Sasl {
    /// SASL/PLAIN. It sends the password as it is, so use it only with TLS.
    pub fn plain(user: &str, password: &str) -> Self {
        Self::with_password("PLAIN", "plain.PlainLoginModule", (user, password))
    }

    /// Creates credentials for authentication with SASL/SCRAM-SHA-256.
    pub fn scram_sha_256(user: &str, password: &str) -> Self {
        Self::with_password("SCRAM-SHA-256", "scram.ScramLoginModule", (user, password))
    }

    /// Creates credentials for authentication with SASL/SCRAM-SHA-512.
    pub fn scram_sha_512(user: &str, password: &str) -> Self {
        Self::with_password("SCRAM-SHA-512", "scram.ScramLoginModule", (user, password))
    }

    /// SASL/OAUTHBEARER with the token in a file, which is read again for each connection.
    pub fn oauth_token_file(path: impl AsRef<Path>) -> Self {
        let mut sasl = Self::new("OAUTHBEARER", "oauthbearer.OAuthBearerLoginModule", "");
        let url = format!("file://{}", path.as_ref().display());
        sasl.0.insert("sasl.oauthbearer.token.endpoint.url", Secret::from(&*url));
        sasl
    }

    /// SASL/OAUTHBEARER with tokens that the client fetches from the identity provider's
    /// `token_url`, and renews before they expire. The system's CAs must cover its certificate.
    pub fn oauth_client_credentials(
        token_url: &str,
        client_id: &str,
        client_secret: &str,
        scope: Option<&str>,
    ) -> Self {
        let mut sasl = Self::new("OAUTHBEARER", "oauthbearer.OAuthBearerLoginModule", "");
        let options = [
            ("sasl.oauthbearer.token.endpoint.url", token_url),
            ("sasl.oauthbearer.client.credentials.client.id", client_id),
            ("sasl.oauthbearer.client.credentials.client.secret", client_secret),
            ("sasl.oauthbearer.scope", scope.unwrap_or_default()),
        ];
        sasl.0.extend(options.map(|(option, value)| (option, Secret::from(value))));
        sasl
    }

    /// SASL/GSSAPI (Kerberos) as `principal`, with tickets that are obtained and renewed from
    /// `keytab`. `service_name` is the first component of the brokers' principals, usually `kafka`.
    ///
    /// The system's MIT Kerberos library is loaded at run time, and reads `krb5.conf`.
    pub fn kerberos_keytab(service_name: &str, principal: &str, keytab: impl AsRef<Path>) -> Self {
        let path = keytab.as_ref().to_string_lossy().into_owned();
        let source = CredentialSource::Keytab(Keytab { path, principal: principal.to_owned() });
        Self::with_entry("GSSAPI", &source.to_jaas(Some(service_name)))
    }

    /// Like [`kerberos_keytab`](Self::kerberos_keytab), with the default ticket cache that `kinit`
    /// fills.
    pub fn kerberos_ticket_cache(service_name: &str) -> Self {
        let source = CredentialSource::TicketCache { name: None, principal: None };
        Self::with_entry("GSSAPI", &source.to_jaas(Some(service_name)))
    }

    fn with_password(mechanism: &str, module: &str, (user, password): (&str, &str)) -> Self {
        let [user, password] = [user, password].map(keld_security::jaas::quote);
        let options = format!("username={user} password={password}");
        Self::new(mechanism, module, &options)
    }

    fn new(mechanism: &str, module: &str, options: &str) -> Self {
        let jaas = format!("org.apache.kafka.common.security.{module} required {options};");
        Self::with_entry(mechanism, &jaas)
    }

    fn with_entry(mechanism: &str, jaas: &str) -> Self {
        let options = [("sasl.mechanism", mechanism), ("sasl.jaas.config", jaas)];
        Self(options.into_iter().map(|(option, value)| (option, Secret::from(value))).collect())
    }
}

/// The security options that were set by name.
#[derive(Clone, Debug, Default)]
pub(super) struct NamedSecurity(Options);

impl NamedSecurity {
    const NAMES: [&'static str; 19] = [
        "security.protocol",
        "sasl.jaas.config",
        "sasl.kerberos.service.name",
        "sasl.mechanism",
        "sasl.oauthbearer.client.credentials.client.id",
        "sasl.oauthbearer.client.credentials.client.secret",
        "sasl.oauthbearer.scope",
        "sasl.oauthbearer.token.endpoint.url",
        "ssl.cipher.suites",
        "ssl.enabled.protocols",
        HOST_NAME_CHECK,
        "ssl.key.password",
        "ssl.keystore.certificate.chain",
        "ssl.keystore.key",
        "ssl.keystore.location",
        "ssl.keystore.password",
        "ssl.truststore.certificates",
        "ssl.truststore.location",
        "ssl.truststore.password",
    ];

    pub(super) fn set(&mut self, value: OptionValue<'_>) -> Result<(), ClientError> {
        let name = Self::NAMES.into_iter().find(|name| *name == value.name);
        let name = name.ok_or_else(|| value.unknown("ClientBuilder"))?;
        self.0.insert(name, Secret::from(value.text));
        Ok(())
    }

    /// Returns `None` without options. Fails if `security.protocol` would ignore one.
    pub(super) fn protection(&self) -> Result<Option<ConnectionProtection>, ClientError> {
        if self.0.is_empty() {
            return Ok(None);
        }

        let protocol = self.0.get("security.protocol").map_or("PLAINTEXT", Secret::reveal);
        let protection = from_options(protocol, self.0.iter())?;
        for name in self.0.keys() {
            let is_ignored = name.starts_with("ssl.") && !protection.protocol.has_tls()
                || name.starts_with("sasl.") && !protection.protocol.has_login();
            require(
                !is_ignored,
                &format!("`{name}` does not apply to `security.protocol={protocol}`"),
            )?;
        }
        Ok(Some(protection))
    }
}

/// Combines the TLS and SASL settings, and derives `security.protocol` from which of the two are
/// present.
pub(super) fn protection(
    tls: Option<&Tls>,
    sasl: Option<&Sasl>,
) -> Result<ConnectionProtection, ClientError> {
    let protocol = match (tls, sasl) {
        (None, None) => return Ok(ConnectionProtection::default()),
        (Some(_), None) => "SSL",
        (None, Some(_)) => "SASL_PLAINTEXT",
        (Some(_), Some(_)) => "SASL_SSL",
    };
    let options = tls.map(|tls| &tls.0).into_iter().chain(sasl.map(|it| &it.0)).flatten();
    from_options(protocol, options)
}

fn from_options<'a>(
    protocol: &str,
    options: impl Iterator<Item = (&'a &'static str, &'a Secret)>,
) -> Result<ConnectionProtection, ClientError> {
    let mut properties = Properties::new();
    properties.set("security.protocol", protocol);
    properties.set(HOST_NAME_CHECK, "https");
    for (option, value) in options {
        properties.set(*option, value.reveal());
    }
    ConnectionProtection::from_properties(&properties)
        .map_err(|error| ClientError::Misuse(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_config::SecurityProtocol;
    use keld_security::jaas::Login;

    #[test]
    fn passwords_survive_quoting_and_are_hidden_from_debug() {
        let password = "hush \\n \"; x='y' // \n";
        let sasl = Sasl::scram_sha_512("ann", password);
        assert!(!format!("{sasl:?}").contains("hush"));
        let both = protection(Some(&Tls::new()), Some(&sasl)).expect("valid settings");
        assert_eq!(both.protocol, SecurityProtocol::SaslSsl);
        let login = Login::parse(both.login.as_ref().expect("credentials").reveal());
        assert_eq!(login.expect("valid JAAS").credentials(), Some(("ann", password)));
    }

    #[test]
    fn a_keytab_becomes_a_gssapi_jaas_config() {
        let sasl = Sasl::kerberos_keytab("kafka", "web/host@HOME", "/etc/a \"b\".keytab");
        let settings = protection(None, Some(&sasl)).expect("valid settings");
        assert_eq!(settings.mechanism, "GSSAPI");
        let login =
            Login::parse(settings.login.expect("credentials").reveal()).expect("valid JAAS");
        let options = ["serviceName", "principal", "keyTab"].map(|name| login.option(name));
        assert_eq!(options, ["kafka", "web/host@HOME", "/etc/a \"b\".keytab"].map(Some));
    }

    #[test]
    fn oauth_client_credentials_become_jaas_options() {
        let sasl = Sasl::oauth_client_credentials("https://id.example", "shop", "a\";\\", None);
        let settings = protection(None, Some(&sasl)).expect("valid settings");
        let login = Login::parse(settings.login.expect("credentials").reveal()).expect("valid");
        let options = ["clientId", "clientSecret", "scope"].map(|name| login.option(name));
        assert_eq!(options, [Some("shop"), Some("a\";\\"), None]);
    }

    #[test]
    fn host_names_are_verified_by_default() {
        let checks = |tls| protection(Some(&tls), None).expect("valid").ssl.checks_host_names;
        assert!(checks(Tls::new()));
        assert!(!checks(Tls::new().verify_host_name(false)));
    }
}
