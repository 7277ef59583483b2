//! Reads the JAAS file that `KAFKA_OPTS` names, as Kafka's brokers do.
//!
//! The login modules of its `KafkaServer` sections become
//! `listener.name.<name>.<mechanism>.sasl.jaas.config` options, unless those are already set.

use std::io;
use std::path::Path;

use anyhow::Context;
use keld_config::{Properties, Text, Warning};
use keld_security::jaas::{Login, LoginModule};

/// The JAAS section that configures listeners.
const SECTION: &str = "KafkaServer";

/// The JVM property that names the JAAS file.
pub(crate) const JAAS_PROPERTY: &str = "-Djava.security.auth.login.config=";

/// Applies the JAAS file of `KAFKA_OPTS` for `keld start`. The file is not read if options already
/// configure every SASL listener.
pub(crate) fn apply_from_environment(given: &mut Properties) -> anyhow::Result<Option<Warning>> {
    let options = std::env::var("KAFKA_OPTS").unwrap_or_default();
    let Some(path) = file_of(&options).filter(|_| !has_all_logins(given)) else { return Ok(None) };
    let problem = match apply_file(path, given, |path| std::fs::read(path))? {
        JaasFile::Applied => return Ok(None),
        JaasFile::Missing => "that does not exist",
        JaasFile::Unused { .. } => "with no KafkaServer login that a listener uses",
    };
    let message = format!("names a JAAS file {problem}: {path}");
    Ok(Some(Warning { name: "KAFKA_OPTS".to_owned(), message }))
}

/// Whether every mechanism of every SASL listener has a JAAS login.
pub(crate) fn has_all_logins(given: &Properties) -> bool {
    sasl_listeners(given).iter().all(|listener| {
        let mechanisms = mechanisms(given, listener);
        !mechanisms.is_empty() && mechanisms.iter().all(|it| given.contains(&option(listener, it)))
    })
}

/// The name of the JAAS option of a listener and mechanism.
pub(crate) fn option(listener: &str, mechanism: &str) -> String {
    format!("listener.name.{listener}.{}.sasl.jaas.config", mechanism.to_lowercase())
}

/// The names of the SASL listeners, in lower case.
pub(crate) fn sasl_listeners(given: &Properties) -> Vec<String> {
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
pub(crate) fn mechanisms(given: &Properties, listener: &str) -> Vec<String> {
    let own = given.get(&format!("listener.name.{listener}.sasl.enabled.mechanisms"));
    let all = own.or_else(|| given.get("sasl.enabled.mechanisms")).unwrap_or_default();
    all.split(',').map(|name| name.trim().to_uppercase()).filter(|name| !name.is_empty()).collect()
}

/// The words of a JVM command line, without surrounding quotes.
pub(crate) fn jvm_words(options: &str) -> impl DoubleEndedIterator<Item = &str> {
    options.split_whitespace().map(|word| word.trim_matches(['"', '\'']))
}

/// The JAAS file that the JVM options name. As in Java, the last one counts.
pub(crate) fn file_of(options: &str) -> Option<&str> {
    let value = jvm_words(options).rev().find_map(|word| word.strip_prefix(JAAS_PROPERTY))?;
    Some(value.trim_start_matches(['=', '"', '\'']).trim_start_matches("file:"))
}

/// The outcome of reading the JAAS file.
#[derive(Debug)]
pub(crate) enum JaasFile {
    Missing,
    /// The JAAS file was read, but none of its login modules applies to a listener.
    Unused {
        has_server_section: bool,
    },
    Applied,
}

/// Sets the listeners' logins from the JAAS file at `path`.
pub(crate) fn apply_file(
    path: &str,
    given: &mut Properties,
    read: fn(&Path) -> io::Result<Vec<u8>>,
) -> anyhow::Result<JaasFile> {
    let listeners = sasl_listeners(given);
    let shown = || format!("JAAS file {path}");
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
