//! Translates librdkafka's client properties, as used by kcat and the Python, Go and .NET clients,
//! to their Java equivalents.

use keld_config::Properties;

use crate::command_error::Failure;
use crate::input_files;
use crate::jaas_config::KERBEROS_PROPERTIES;

/// The names of librdkafka properties, each with the Java client property that has the same
/// meaning.
const ALIASES: [(&str, &str); 17] = [
    ("metadata.broker.list", "bootstrap.servers"),
    ("sasl.mechanisms", "sasl.mechanism"),
    ("sasl.oauthbearer.client.id", "sasl.oauthbearer.client.credentials.client.id"),
    ("sasl.oauthbearer.client.secret", "sasl.oauthbearer.client.credentials.client.secret"),
    ("ssl.ca.location", "ssl.truststore.location"),
    ("ssl.ca.pem", "ssl.truststore.certificates"),
    ("ssl.certificate.pem", CERTIFICATE_CHAIN),
    ("ssl.key.pem", KEY),
    ("socket.timeout.ms", "request.timeout.ms"),
    ("request.required.acks", "acks"),
    ("message.timeout.ms", "delivery.timeout.ms"),
    ("message.max.bytes", "max.request.size"),
    ("compression.codec", "compression.type"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("max.in.flight", "max.in.flight.requests.per.connection"),
    ("fetch.wait.max.ms", "fetch.max.wait.ms"),
    ("fetch.message.max.bytes", "max.partition.fetch.bytes"),
];

/// The librdkafka properties that name a PEM file, each with the Java client property that takes
/// that file's contents.
const PEM_FILES: [(&str, &str); 2] =
    [("ssl.certificate.location", CERTIFICATE_CHAIN), ("ssl.key.location", KEY)];

/// The property values that librdkafka and the Java client spell differently, as (property,
/// librdkafka's value, Java's value).
const VALUES: [(&str, &str, &str); 6] = [
    // No limit.
    ("delivery.timeout.ms", "0", "2147483647"),
    ("auto.offset.reset", "smallest", "earliest"),
    ("auto.offset.reset", "largest", "latest"),
    ("ssl.endpoint.identification.algorithm", "none", ""),
    // The system's CA certificates, which are the default.
    ("ssl.truststore.location", "probe", ""),
    ("compression.type", "inherit", "none"),
];

const CERTIFICATE_CHAIN: &str = "ssl.keystore.certificate.chain";
const KEY: &str = "ssl.keystore.key";
const USERNAME: &str = "sasl.username";
const PASSWORD: &str = "sasl.password";
const JAAS: &str = "sasl.jaas.config";

/// Whether `name` is a librdkafka property that the tools translate.
pub fn is_translated(name: &str) -> bool {
    // A token endpoint implies the method `oidc`.
    [USERNAME, PASSWORD, "sasl.oauthbearer.method"].contains(&name)
        || KERBEROS_PROPERTIES.contains(&name)
        || ALIASES.iter().chain(&PEM_FILES).any(|(alias, _)| *alias == name)
}

/// Merges several sets of client properties into one with the Java client's names. Each set may use
/// librdkafka or Java names. A later set overrides an earlier one. Within one set, the Java name
/// takes precedence.
pub fn merge(sources: &[Properties]) -> Result<Properties, Failure> {
    let mut merged = Properties::new();
    for source in sources {
        if [USERNAME, PASSWORD].iter().chain(&KERBEROS_PROPERTIES).any(|it| source.contains(it)) {
            merged.remove(JAAS);
        }
        for (alias, name) in ALIASES {
            if let Some(value) = source.get(alias) {
                merged.set(name, value);
            }
        }
        for (alias, name) in PEM_FILES {
            let is_overridden = source.contains(name) || source.contains("ssl.keystore.location");
            if let Some(path) = source.get(alias).filter(|_| !is_overridden) {
                merged.remove("ssl.keystore.location");
                merged.set(name, input_files::text(path.trim())?);
            }
        }
        source.iter().for_each(|(name, value)| merged.set(name, value));
    }
    for (name, theirs, ours) in VALUES {
        if merged.get(name).map(str::trim) == Some(theirs) {
            merged.set(name, ours);
        }
    }
    if !merged.contains(JAAS)
        && let Some(login) = jaas_config(&merged)?
    {
        merged.set(JAAS, login);
    }
    Ok(merged)
}

/// Builds a JAAS configuration from `sasl.username` and `sasl.password`, if the protocol uses SASL.
fn jaas_config(settings: &Properties) -> Result<Option<String>, Failure> {
    let upper = |name| settings.get(name).unwrap_or_default().trim().to_uppercase();
    if !upper("security.protocol").starts_with("SASL") {
        return Ok(None);
    }
    let (user, password) = match (settings.get(USERNAME), settings.get(PASSWORD)) {
        (None, None) => return Ok(None),
        (Some(user), Some(password)) => (user, password),
        _ => return Err(Failure::usage(format!("{USERNAME} and {PASSWORD} must be set together"))),
    };
    let module = match upper("sasl.mechanism").starts_with("SCRAM") {
        true => "scram.ScramLoginModule",
        false => "plain.PlainLoginModule",
    };
    let [user, password] = [user, password].map(keld_security::jaas::quote);
    Ok(Some(format!(
        "org.apache.kafka.common.security.{module} required username={user} password={password};"
    )))
}

#[cfg(test)]
mod tests {
    use keld_security::jaas::Login;

    use super::*;

    fn merged(sources: &[&str]) -> Result<Properties, Failure> {
        let parse = |text: &&str| Properties::parse(text).expect("syntax");
        merge(&sources.iter().map(parse).collect::<Vec<_>>())
    }

    #[test]
    fn a_kcat_file_becomes_java_properties() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let key = dir.path().join("anna.key");
        std::fs::write(&key, "PEM").expect("written");
        let file = format!(
            "security.protocol=sasl_ssl\nsasl.mechanisms=SCRAM-SHA-512\nsasl.username=anna\n\
             sasl.password=a\"b\\\\c\nssl.ca.location=/ca.pem\nssl.key.location={}\n\
             auto.offset.reset=smallest",
            key.display()
        );
        let settings = merged(&[&file]).expect("valid");
        let names = ["sasl.mechanism", "ssl.truststore.location", KEY, "auto.offset.reset"];
        let expected = ["SCRAM-SHA-512", "/ca.pem", "PEM", "earliest"];
        assert_eq!(names.map(|name| settings.get(name)), expected.map(Some));
        let jaas = settings.get(JAAS).expect("a login");
        assert!(jaas.contains("ScramLoginModule"), "{jaas}");
        assert_eq!(Login::parse(jaas).expect("valid").credentials(), Some(("anna", "a\"b\\c")));
    }

    #[test]
    fn a_later_source_wins_with_java_or_librdkafka_property_names() {
        for (sources, expected) in [
            (&["linger.ms=1", "queue.buffering.max.ms=2"][..], "2"),
            (&["queue.buffering.max.ms=2", "linger.ms=1"], "1"),
            (&["queue.buffering.max.ms=2\nlinger.ms=1"], "1"),
        ] {
            assert_eq!(merged(sources).expect("valid").get("linger.ms"), Some(expected));
        }
        let java = "security.protocol=SASL_SSL\nsasl.jaas.config=old";
        let settings = merged(&[java, "sasl.username=bob\nsasl.password=x"]).expect("valid");
        assert!(settings.get(JAAS).is_some_and(|jaas| jaas.contains("\"bob\"")));
        let failure = merged(&[java, "sasl.username=bob"]).expect_err("no password");
        assert_eq!(failure.message(), "sasl.username and sasl.password must be set together");
    }
}
