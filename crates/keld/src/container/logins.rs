//! SASL credentials from the images' variables: user and password lists, or a JAAS file
//! (`KafkaServer { ... };`).
//!
//! Both become `listener.name.<name>.<mechanism>.sasl.jaas.config` options, unless those are
//! already set.

use std::io;
use std::path::Path;

use anyhow::{Context, ensure};
use keld_config::{Properties, Text};
use keld_security::jaas::{Login, LoginModule};

use super::settings::Settings;
use super::variables::Variables;

/// The default mechanisms, as in Bitnami's image.
const MECHANISMS: &str = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512";

/// The JAAS section that configures listeners.
const SECTION: &str = "KafkaServer";

/// The JVM property that names the JAAS file.
const JAAS_PROPERTY: &str = "-Djava.security.auth.login.config=";

/// A JVM property in Kafka, and an option in Keld.
const ALLOWED_URLS: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";

/// Variables with user names and passwords. Each also has a `_FILE` variant.
const CREDENTIALS: [&str; 6] = [
    "KAFKA_CLIENT_USERS",
    "KAFKA_CLIENT_PASSWORDS",
    "KAFKA_CONTROLLER_USER",
    "KAFKA_CONTROLLER_PASSWORD",
    "KAFKA_INTER_BROKER_USER",
    "KAFKA_INTER_BROKER_PASSWORD",
];

/// Whether this module applies or reports the variable.
pub(super) fn reads(name: &str) -> bool {
    CREDENTIALS.contains(&name.strip_suffix("_FILE").unwrap_or(name))
}

/// Applies `KAFKA_OPTS` and the credential variables, and returns the users to create.
pub(super) fn apply(
    variables: &Variables<'_>,
    settings: &mut Settings,
) -> anyhow::Result<Vec<User>> {
    const OPTS: &str = "KAFKA_OPTS";
    let users = Users::read(variables)?;
    let options = variables.get(OPTS).unwrap_or_default();
    let has_sasl = !sasl_listeners(&settings.properties).is_empty();
    let is_broker =
        settings.properties.get("process.roles").is_some_and(|it| it.contains("broker"));
    let jaas = of_file(options, &mut settings.properties, variables.read)?;
    let overridden = users.configure_listeners(&mut settings.properties);
    let is_complete = has_all_logins(&settings.properties);
    let (reason, is_fatal) = match jaas {
        JaasFile::NotNamed | JaasFile::Applied => ("", false),
        JaasFile::Missing => ("names a JAAS file that does not exist", !is_complete),
        JaasFile::Unused { has_server_section: true } if !has_sasl => {
            ("names a JAAS file with a KafkaServer section, but no listener uses SASL", is_broker)
        }
        JaasFile::Unused { .. } => {
            ("names a JAAS file with no KafkaServer login that a listener uses", !is_complete)
        }
    };
    if !reason.is_empty() {
        let path = file_of(options).unwrap_or_default();
        settings.report.add(OPTS, &format!("{reason}: {path}"), is_fatal);
    }
    for word in jvm_words(options).filter(|word| !word.starts_with(JAAS_PROPERTY)) {
        // Only the name is reported: the value may be a password.
        let (name, value) = word.split_once('=').unwrap_or((word, ""));
        if name.strip_prefix("-D") == Some(ALLOWED_URLS) {
            settings.derive(OPTS, ALLOWED_URLS, Some(value.to_owned()));
        } else if name.starts_with('-') {
            let is_misspelt_jaas = name.starts_with("-Djava.security.auth.login");
            let reason = format!("has the JVM option {name}, which has no effect");
            settings.report.add(OPTS, &reason, is_misspelt_jaas);
        }
    }
    for name in variables.names().filter(|name| reads(name) && variables.get(name).is_some()) {
        if !has_sasl {
            settings.report.add(name, "has no effect: no listener uses SASL", is_broker);
        } else if variables.get(&format!("{name}_FILE")).is_some() {
            settings.report.warn(name, &format!("is overridden by {name}_FILE"));
        } else if !overridden.is_empty() {
            let reason = format!("is overridden by these JAAS options: {}", overridden.join(", "));
            settings.report.warn(name, &reason);
        }
    }
    Ok(users.all())
}

/// Whether every mechanism of every SASL listener has a JAAS login.
fn has_all_logins(given: &Properties) -> bool {
    sasl_listeners(given).iter().all(|listener| {
        let mechanisms = mechanisms(given, listener);
        !mechanisms.is_empty() && mechanisms.iter().all(|it| given.contains(&option(listener, it)))
    })
}

/// A user name and password. `Debug` hides the password.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct User {
    pub(super) name: String,
    pub(super) password: String,
}

impl std::fmt::Debug for User {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("User").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Client users, and the users that brokers and controllers authenticate as.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Users {
    clients: Vec<User>,
    brokers: Option<User>,
    controllers: Option<User>,
}

impl Users {
    pub(super) fn read(variables: &Variables<'_>) -> anyhow::Result<Self> {
        let names = variables.secret("KAFKA_CLIENT_USERS")?.unwrap_or_default();
        let passwords = variables.secret("KAFKA_CLIENT_PASSWORDS")?.unwrap_or_default();
        let split = |text: &str| -> Vec<String> {
            let parts = text.split([',', ';']).map(str::trim).filter(|part| !part.is_empty());
            parts.map(str::to_owned).collect()
        };
        let (names, passwords) = (split(&names), split(&passwords));
        ensure!(
            names.len() == passwords.len(),
            "KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS must have the same number of entries, \
             but have {} and {}",
            names.len(),
            passwords.len()
        );
        let clients = names.into_iter().zip(passwords);
        let one = |kind: &str| -> anyhow::Result<Option<User>> {
            let name = variables.secret(&format!("KAFKA_{kind}_USER"))?;
            let password = variables.secret(&format!("KAFKA_{kind}_PASSWORD"))?;
            match (name, password) {
                (Some(name), Some(password)) => Ok(Some(User { name, password })),
                (None, None) => Ok(None),
                _half => anyhow::bail!("set both KAFKA_{kind}_USER and KAFKA_{kind}_PASSWORD"),
            }
        };
        Ok(Self {
            clients: clients.map(|(name, password)| User { name, password }).collect(),
            brokers: one("INTER_BROKER")?,
            controllers: one("CONTROLLER")?,
        })
    }

    /// The client users, and the node users that are not among them.
    pub(super) fn all(&self) -> Vec<User> {
        let mut all = self.clients.clone();
        for node in self.brokers.iter().chain(&self.controllers) {
            if !all.iter().any(|user| user.name == node.name) {
                all.push(node.clone());
            }
        }
        all
    }

    /// Sets the JAAS login of each SASL listener and password mechanism. Returns the options that were
    /// already set, and are left unchanged.
    fn configure_listeners(&self, given: &mut Properties) -> Vec<String> {
        let listeners = sasl_listeners(given);
        if listeners.is_empty() || self.all().is_empty() {
            return Vec::new();
        }
        if !given.contains("sasl.enabled.mechanisms") {
            given.set("sasl.enabled.mechanisms", MECHANISMS);
        }
        let is_of = |name: &str, option: &str| {
            let names = given.get(option).unwrap_or_default().split(',');
            names.map(str::trim).any(|listed| listed.eq_ignore_ascii_case(name))
        };
        let mut logins = Vec::new();
        for listener in &listeners {
            let node = if is_of(listener, "controller.listener.names") {
                &self.controllers
            } else if is_of(listener, "inter.broker.listener.name") {
                &self.brokers
            } else {
                &None
            };
            for mechanism in mechanisms(given, listener) {
                let mut login = match mechanism.as_str() {
                    "PLAIN" => "org.apache.kafka.common.security.plain.PlainLoginModule required",
                    "OAUTHBEARER" | "GSSAPI" => continue,
                    _scram => "org.apache.kafka.common.security.scram.ScramLoginModule required",
                }
                .to_owned();
                if let Some(User { name, password }) = node {
                    login += &format!(" username={} password={}", quoted(name), quoted(password));
                }
                if mechanism == "PLAIN" {
                    for User { name, password } in self.all() {
                        login +=
                            &format!(" {}={}", quoted(&format!("user_{name}")), quoted(&password));
                    }
                }
                logins.push((option(listener, &mechanism), login + ";"));
            }
        }
        let (present, new): (Vec<_>, Vec<_>) =
            logins.into_iter().partition(|(option, _)| given.contains(option));
        new.into_iter().for_each(|(option, login)| given.set(option, login));
        present.into_iter().map(|(option, _)| option).collect()
    }
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

fn option(listener: &str, mechanism: &str) -> String {
    format!("listener.name.{listener}.{}.sasl.jaas.config", mechanism.to_lowercase())
}

/// The names of the SASL listeners, in lower case.
fn sasl_listeners(given: &Properties) -> Vec<String> {
    let map = given.get("listener.security.protocol.map").unwrap_or_default();
    let protocol = |name: &str| {
        let entries = map.split(',').filter_map(|entry| entry.split_once(':'));
        let mut entries = entries.map(|(listener, protocol)| (listener.trim(), protocol.trim()));
        let of_name = entries.find(|(listener, _)| listener.eq_ignore_ascii_case(name));
        of_name.map_or_else(|| name.to_owned(), |(_, protocol)| protocol.to_owned())
    };
    let listeners = given.get("listeners").unwrap_or_default().split(',');
    let names = listeners.filter_map(|listener| Some(listener.split_once("://")?.0.trim()));
    let names = names.filter(|name| protocol(name).to_uppercase().starts_with("SASL_"));
    names.map(str::to_lowercase).collect()
}

/// The SASL mechanisms that a listener enables.
fn mechanisms(given: &Properties, listener: &str) -> Vec<String> {
    let own = given.get(&format!("listener.name.{listener}.sasl.enabled.mechanisms"));
    let all = own.or_else(|| given.get("sasl.enabled.mechanisms")).unwrap_or_default();
    all.split(',').map(|name| name.trim().to_uppercase()).filter(|name| !name.is_empty()).collect()
}

/// The words of a JVM command line, without surrounding quotes.
fn jvm_words(options: &str) -> impl DoubleEndedIterator<Item = &str> {
    options.split_whitespace().map(|word| word.trim_matches(['"', '\'']))
}

/// The JAAS file that the JVM options name. As in Java, the last one counts.
pub(super) fn file_of(options: &str) -> Option<&str> {
    let value = jvm_words(options).rev().find_map(|word| word.strip_prefix(JAAS_PROPERTY))?;
    Some(value.trim_start_matches(['=', '"', '\'']).trim_start_matches("file:"))
}

/// The outcome of reading the JAAS file.
#[derive(Debug)]
enum JaasFile {
    NotNamed,
    Missing,
    /// No listener took a login from it.
    Unused {
        has_server_section: bool,
    },
    Applied,
}

/// Sets the listeners' logins from the JAAS file that `KAFKA_OPTS` names.
fn of_file(
    options: &str,
    given: &mut Properties,
    read: fn(&Path) -> io::Result<Vec<u8>>,
) -> anyhow::Result<JaasFile> {
    let (Some(path), listeners) = (file_of(options), sasl_listeners(given)) else {
        return Ok(JaasFile::NotNamed);
    };
    let shown = || format!("{path}, which KAFKA_OPTS names");
    let bytes = match read(Path::new(path)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(JaasFile::Missing),
        Err(_) if listeners.is_empty() => Vec::new(),
        read => read.with_context(shown)?,
    };
    let text = match listeners.is_empty() {
        true => Text::of_bytes(bytes).text,
        false => Text::decode(bytes).and_then(Text::certain).with_context(shown)?,
    };
    let sections = sections(&text);
    let has_server_section = sections.iter().any(|(name, _)| name.ends_with(SECTION));
    let mut outcome = JaasFile::Unused { has_server_section };
    for listener in listeners {
        let own = format!("{listener}.{SECTION}");
        let section = sections.iter().find(|(name, _)| name.eq_ignore_ascii_case(&own));
        let section = section.or_else(|| sections.iter().find(|(name, _)| name == SECTION));
        let Some((_, logins)) = section else { continue };
        for mechanism in mechanisms(given, &listener) {
            let wanted = match mechanism.as_str() {
                "PLAIN" => LoginModule::Plain,
                "OAUTHBEARER" => LoginModule::OAuthBearer,
                _scram => LoginModule::Scram,
            };
            let option = option(&listener, &mechanism);
            for login in logins {
                let module = Login::parse(login).with_context(shown)?.module;
                if module == wanted && !given.contains(&option) {
                    given.set(option.clone(), login.clone());
                    outcome = JaasFile::Applied;
                }
            }
        }
    }
    Ok(outcome)
}

/// Splits a JAAS file into sections, each with the text of its login modules.
fn sections(text: &str) -> Vec<(String, Vec<String>)> {
    let mut sections: Vec<(String, Vec<String>)> = Vec::new();
    let (mut word, mut quote, mut is_inside) = (String::new(), None, false);
    let mut letters = text.chars().peekable();
    while let Some(letter) = letters.next() {
        match (quote, letter) {
            (Some(_), '\\') => {
                word.push(letter);
                word.extend(letters.next());
            }
            (Some(open), _) => {
                word.push(letter);
                quote = Some(open).filter(|open| *open != letter);
            }
            (None, '"' | '\'') => {
                word.push(letter);
                quote = Some(letter);
            }
            (None, '/') if letters.peek() == Some(&'/') => {
                while letters.next_if(|letter| *letter != '\n').is_some() {}
            }
            (None, '/') if letters.next_if_eq(&'*').is_some() => {
                while letters.next().is_some_and(|it| it != '*' || letters.peek() != Some(&'/')) {}
                letters.next();
                word.push(' ');
            }
            (None, '{') if !is_inside => {
                sections.push((std::mem::take(&mut word).trim().to_owned(), Vec::new()));
                is_inside = true;
            }
            (None, '}') => {
                word.clear();
                is_inside = false;
            }
            (None, ';') => {
                let login = std::mem::take(&mut word);
                if let Some((_, logins)) = sections.last_mut().filter(|_| is_inside) {
                    logins.push(login.trim().to_owned() + ";");
                }
            }
            (None, _) => word.push(letter),
        }
    }
    sections
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    const LISTENERS: &str = "listeners=CLIENT://:9092,INNER://:9094,CONTROLLER://:9093\n\
        listener.security.protocol.map=CLIENT:SASL_SSL,INNER:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT\n\
        inter.broker.listener.name=INNER\n";

    fn given(more: &str) -> Properties {
        Properties::parse(&format!("{LISTENERS}{more}")).expect("syntax")
    }

    fn login(given: &Properties, option: &str) -> Login {
        let text = given.get(&format!("listener.name.{option}.sasl.jaas.config"));
        Login::parse(text.expect(option)).expect("a login")
    }

    #[test]
    fn users_are_added_to_every_sasl_listener() {
        let variables: BTreeMap<String, String> = [
            ("KAFKA_CLIENT_USERS", "anna,bob"),
            ("KAFKA_CLIENT_PASSWORDS", "a\"1;b\\2"),
            ("KAFKA_INTER_BROKER_USER", "node"),
            ("KAFKA_INTER_BROKER_PASSWORD", "n"),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into();
        let variables = Variables::new(&variables, |_| Ok(Vec::new()));
        let users = Users::read(&variables).expect("valid");
        assert_eq!(users.all().len(), 3);
        assert!(!format!("{users:?}").contains("a\\\"1"));
        let mut given = given("sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512\n");
        users.configure_listeners(&mut given);
        let plain = login(&given, "client.plain");
        assert_eq!(plain.password_of("anna"), Some("a\"1"));
        assert_eq!(plain.password_of("bob"), Some("b\\2"));
        assert_eq!(plain.credentials(), None, "nodes do not connect to this listener");
        assert_eq!(login(&given, "inner.scram-sha-512").credentials(), Some(("node", "n")));
        assert!(!given.contains("listener.name.controller.plain.sasl.jaas.config"));
    }

    #[test]
    fn a_jaas_file_configures_the_listeners() {
        fn read(path: &Path) -> io::Result<Vec<u8>> {
            assert_eq!(path, Path::new("/etc/kafka/secrets/jaas.conf"));
            Ok(b"/* it's { old */ // users\nKafkaServer {\n  org.apache.kafka.common.security.plain.PlainLoginModule \
                 required\n  username=\"admin\" password=\"a;}b\" user_admin=\"a;}b\";\n  \
                 org.apache.kafka.common.security.scram.ScramLoginModule required;\n};\n\
                 inner.KafkaServer { x.PlainLoginModule required username=i password=j user_i=j; };\n\
                 Client { x.Y required; };"
                .to_vec())
        }
        let options = "-Xmx1g -Djava.security.auth.login.config=/etc/kafka/secrets/jaas.conf";
        let mut given = given("sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256\n");
        of_file(options, &mut given, read).expect("valid");
        assert_eq!(login(&given, "client.plain").credentials(), Some(("admin", "a;}b")));
        assert_eq!(login(&given, "client.scram-sha-256").module, LoginModule::Scram);
        assert_eq!(login(&given, "inner.plain").credentials(), Some(("i", "j")));
        assert_eq!(file_of("-Xmx1g"), None);
    }
}
