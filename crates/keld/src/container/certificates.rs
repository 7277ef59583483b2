//! Keystores and truststores, configured with the variables of other Kafka images.
//!
//! The Apache and Confluent variables name files in `/etc/kafka/secrets`, for the stores and for their
//! passwords. Bitnami's files have fixed names in a directory of their own.

use std::path::{Path, PathBuf};

use anyhow::Context;

use super::env_reader::Variables;
use super::option_origins::Settings;

/// The directories in which Bitnami's Kafka image looks for TLS certificates. The last is the
/// documented mount point.
const BITNAMI: [&str; 2] = ["/opt/bitnami/kafka/config/certs", "/bitnami/kafka/config/certs"];

/// The environment variables that name the keystore and truststore files, each with the broker
/// option that it sets.
const STORES: [(&str, &str); 2] = [
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
];

/// The environment variables that name a TLS password file, each with the broker option that it
/// sets.
const PASSWORDS: [(&str, &str); 3] = [
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
];

const TYPE: &str = "KAFKA_TLS_TYPE";
const TRUSTSTORE: &str = "KAFKA_TLS_TRUSTSTORE_FILE";
const PASSWORD: &str = "KAFKA_CERTIFICATE_PASSWORD";
const CLIENT_AUTH: &str = "KAFKA_TLS_CLIENT_AUTH";

/// The environment variables with which Bitnami's Kafka image configures the keystore and
/// truststore.
const BITNAMI_STORES: [&str; 4] = [TYPE, TRUSTSTORE, PASSWORD, "KAFKA_CERTIFICATE_PASSWORD_FILE"];

/// Whether `name` is one of the TLS environment variables that this module applies or warns about.
pub(super) fn reads(name: &str) -> bool {
    STORES.iter().chain(&PASSWORDS).any(|(variable, _)| *variable == name)
        || BITNAMI_STORES.contains(&name)
        || name == CLIENT_AUTH
        || client_auth_listener(name).is_some()
}

/// Extracts the listener name from an environment variable name of the form
/// `KAFKA_TLS_<LISTENER>_CLIENT_AUTH`, which Bitnami's Kafka image uses.
fn client_auth_listener(name: &str) -> Option<&str> {
    name.strip_prefix("KAFKA_TLS_")?.strip_suffix("_CLIENT_AUTH")
}

/// Sets the TLS options from the environment variables of the Apache and Confluent images, which
/// name files in the secrets directory.
pub(super) fn of_secrets(variables: &Variables<'_>, settings: &mut Settings) -> anyhow::Result<()> {
    for (name, option) in STORES {
        settings.derive(name, option, variables.file(name).map(|path| path.display().to_string()));
    }
    for (name, option) in PASSWORDS {
        settings.derive(name, option, variables.content(name)?);
    }
    Ok(())
}

/// Sets the TLS options from the environment variables of Bitnami's Kafka image. With `is_bitnami`,
/// that image's defaults apply too.
pub(super) fn of_bitnami(
    variables: &Variables<'_>,
    settings: &mut Settings,
    is_bitnami: bool,
) -> anyhow::Result<()> {
    let text = |name: &str| variables.get(name).map(str::to_owned);
    settings.derive(CLIENT_AUTH, "ssl.client.auth", text(CLIENT_AUTH));
    for name in variables.names() {
        if let Some(listener) = client_auth_listener(name) {
            let option = format!("listener.name.{}.ssl.client.auth", listener.to_lowercase());
            settings.derive(name, &option, text(name));
        }
    }
    let given = &settings.properties;
    let protocols = given.get("listener.security.protocol.map").or(given.get("listeners"));
    let has_tls = protocols.unwrap_or_default().to_uppercase().contains("SSL");
    let has_keystore = given.iter().any(|(option, _)| {
        option.ends_with("ssl.keystore.location") || option.ends_with("ssl.keystore.key")
    });
    let mut set = BITNAMI_STORES.into_iter().filter(|name| variables.get(name).is_some());
    if !has_tls {
        set.for_each(|name| settings.report.warn(name, "has no effect: no listener uses TLS"));
        return Ok(());
    }
    let kind = variables.get(TYPE).unwrap_or("JKS").to_uppercase();
    if !["JKS", "PEM", "PKCS12"].contains(&kind.as_str()) {
        settings.report.reject(TYPE, "must be PEM, JKS or PKCS12");
    }
    let is_pem = kind == "PEM";
    let store = |path: &Path| match is_pem {
        true => variables.text(path).context("KAFKA_TLS_TYPE=PEM"),
        false => Ok(path.display().to_string()),
    };
    let truststore = if is_pem { "ssl.truststore.certificates" } else { "ssl.truststore.location" };
    let named = variables.get(TRUSTSTORE).map(PathBuf::from);
    settings.derive(TRUSTSTORE, truststore, named.as_deref().map(store).transpose()?);
    let password = variables.secret(PASSWORD)?;
    for option in ["ssl.key.password", "ssl.keystore.password", "ssl.truststore.password"] {
        settings.derive(PASSWORD, option, password.clone());
    }
    if !is_bitnami && (has_keystore || set.next().is_none()) {
        if variables.get(TYPE).is_some() {
            settings.report.warn(TYPE, "has no effect: an ssl.keystore option is set");
        }
        return Ok(());
    }
    let extension = if is_pem { "pem" } else { "jks" };
    let keystore = format!("kafka.keystore.{extension}");
    let found = BITNAMI.into_iter().find(|it| variables.has_file(&Path::new(it).join(&keystore)));
    let directory = Path::new(found.unwrap_or(BITNAMI[1]));
    let mut defaults = vec![(truststore, format!("kafka.truststore.{extension}"))];
    if is_pem {
        defaults.push(("ssl.keystore.certificate.chain", keystore));
        defaults.push(("ssl.keystore.key", "kafka.keystore.key".to_owned()));
    } else {
        defaults.push(("ssl.keystore.location", keystore));
    }
    for (option, file) in defaults {
        if !settings.properties.contains(option) {
            settings.properties.set(option, store(&directory.join(file))?);
        }
    }
    settings.set_default("ssl.client.auth", "required");
    Ok(())
}
