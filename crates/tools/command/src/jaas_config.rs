//! Finds a tool's SASL credentials when its properties have no `sasl.jaas.config`: in librdkafka's
//! Kerberos properties, or in the JAAS file that `KAFKA_OPTS` names.

use keld_config::Properties;
use keld_security::jaas::LoginModule;
use keld_security::jaas::file::{
    CLIENT_SECTION, JAAS_PROPERTY, JaasSections, JvmProperties, jvm_path,
};
use keld_security::kerberos::{CredentialSource, Keytab};

use crate::command_error::Failure;
use crate::input_files;

/// librdkafka's properties for a keytab and its principal.
pub const KERBEROS_PROPERTIES: [&str; 2] = [KEYTAB, PRINCIPAL];

const KEYTAB: &str = "sasl.kerberos.keytab";
const PRINCIPAL: &str = "sasl.kerberos.principal";
const SERVICE_NAME: &str = "sasl.kerberos.service.name";
const JAAS: &str = "sasl.jaas.config";

/// Returns `given` with `sasl.jaas.config` set, if the protocol uses SASL and credentials are found.
/// `jvm_options` is the value of `KAFKA_OPTS`.
pub fn complete(given: &Properties, jvm_options: &str) -> Result<Properties, Failure> {
    let mut settings = given.clone();
    let protocol = value(given, "security.protocol").unwrap_or_default().to_uppercase();
    if !protocol.starts_with("SASL") || value(given, JAAS).is_some() {
        return Ok(settings);
    }
    let mechanism = value(given, "sasl.mechanism");
    let module = LoginModule::of_mechanism(mechanism.unwrap_or("GSSAPI"));
    let is_kerberos = module == LoginModule::Kerberos;
    let has_own = is_kerberos && KERBEROS_PROPERTIES.iter().any(|it| value(given, it).is_some());
    match jvm_path(jvm_options, JAAS_PROPERTY) {
        Some(path) if !has_own => {
            let mechanism = mechanism.unwrap_or("GSSAPI, the default");
            settings.set(JAAS, file_entry(path, jvm_options, module, mechanism)?);
        }
        // A file that only says SASL has more likely forgotten the mechanism than chosen Kerberos.
        _ if has_own || is_kerberos && mechanism.or(value(given, SERVICE_NAME)).is_some() => {
            settings.set(JAAS, librdkafka_entry(given));
        }
        _ => {}
    }
    Ok(settings)
}

/// The entry for `module` in the client section of the JAAS file at `path`.
fn file_entry(
    path: &str,
    jvm_options: &str,
    module: LoginModule,
    mechanism: &str,
) -> Result<String, Failure> {
    let failed = |reason: &str| {
        Failure::failed(format!("the JAAS file in KAFKA_OPTS: {reason}"))
            .with_hint(format!("correct the file, or set {JAAS} in the client's properties"))
    };
    let text = input_files::text(path).map_err(|error| failed(error.message()))?;
    let (sections, home) = (JaasSections::parse(&text), std::env::var("HOME").ok());
    let properties = JvmProperties { options: jvm_options, home: home.as_deref() };
    let entry = sections.client_entry(module, properties);
    entry.map_err(|error| failed(&format!("{path}: {error}")))?.ok_or_else(|| {
        failed(&match sections.has_client_section() {
            true => format!(
                "{CLIENT_SECTION} in {path} has no login module for sasl.mechanism {mechanism}"
            ),
            false => format!("{path} has no {CLIENT_SECTION} section"),
        })
    })
}

/// Builds a Kerberos JAAS entry from the librdkafka properties in `given`, with librdkafka's
/// defaults. Without a keytab, the entry uses the default ticket cache.
fn librdkafka_entry(given: &Properties) -> String {
    let principal = value(given, PRINCIPAL).map(str::to_owned);
    let source = match value(given, KEYTAB) {
        Some(path) => CredentialSource::Keytab(Keytab {
            path: path.to_owned(),
            principal: principal.unwrap_or_else(|| "kafkaclient".to_owned()),
        }),
        None => CredentialSource::TicketCache { name: None, principal },
    };
    source.to_jaas(Some(value(given, SERVICE_NAME).unwrap_or("kafka")))
}

fn value<'a>(given: &'a Properties, name: &str) -> Option<&'a str> {
    given.get(name).map(str::trim).filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_come_from_the_properties_before_the_jaas_file() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join("jaas.conf");
        let text = "KafkaServer { PlainLoginModule required username=node password=n; };\n\
                    KafkaClient { PlainLoginModule required username=anna password=a; };";
        std::fs::write(&path, text).expect("written");
        let with_file = format!("-Xmx1g {JAAS_PROPERTY}{}", path.display());
        let entry = |lines: &str, options: &str| {
            let given = Properties::parse(&format!("security.protocol=sasl_ssl\n{lines}"));
            match complete(&given.expect("syntax"), options) {
                Ok(settings) => settings.get(JAAS).unwrap_or("no entry").to_owned(),
                Err(failure) => failure.message().to_owned(),
            }
        };
        let absent = format!("{with_file}.absent");
        for (lines, options, expected) in [
            ("sasl.mechanism=PLAIN", &*with_file, "username=anna"),
            ("sasl.mechanism=PLAIN\nsasl.jaas.config=own", &absent, "own"),
            ("security.protocol=SSL", &absent, "no entry"),
            ("sasl.mechanism=PLAIN", &absent, "cannot read"),
            ("", &with_file, "no login module for sasl.mechanism GSSAPI, the default"),
            ("", "", "no entry"),
            ("sasl.mechanism=GSSAPI", "", "useTicketCache=true serviceName=\"kafka\";"),
            ("sasl.kerberos.keytab=/k", &with_file, "keyTab=\"/k\" principal=\"kafkaclient\""),
        ] {
            let found = entry(lines, options);
            assert!(found.contains(expected), "{lines} {options}: {found}");
        }
    }
}
