//! Parser for JAAS files, and for the JVM options that name them.
//!
//! ```text
//! KafkaClient {
//!     org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b";
//! };
//! ```
//!
//! A file often also configures other programs. A syntax error is therefore reported only if the
//! wanted entry is not found.

use super::{Login, LoginModule};
use std::fmt;

/// The JVM option that names the JAAS file.
pub const JAAS_PROPERTY: &str = "-Djava.security.auth.login.config=";

/// The JVM option that names `krb5.conf`.
pub const KRB5_CONF_PROPERTY: &str = "-Djava.security.krb5.conf=";

/// The name of the JAAS file section that configures clients.
pub const CLIENT_SECTION: &str = "KafkaClient";

/// The name of the JAAS file section that configures listeners.
const SERVER_SECTION: &str = "KafkaServer";

const OUTSIDE_SECTION: &str =
    "expected a section, such as KafkaServer { … }; or KafkaClient { … };";

/// The sections of a JAAS file. `Debug` omits them, because they hold secrets.
pub struct JaasSections {
    sections: Vec<Section>,
    /// The first syntax error in the JAAS file that is not inside a login module entry.
    syntax_error: Option<InvalidJaasFile>,
}

struct Section {
    name: String,
    entries: Vec<Entry>,
}

/// A login module entry, in the form of `sasl.jaas.config`.
struct Entry {
    line: usize,
    text: String,
}

/// The values of the `${name}` references in a JAAS file. `Debug` omits them.
#[derive(Clone, Copy, Default)]
pub struct JvmProperties<'a> {
    /// The JVM command line, whose `-Dname=value` options define properties.
    pub options: &'a str,
    /// The home directory that `${user.home}` expands to, unless the JVM options set that property.
    pub home: Option<&'a str>,
}

/// An error in a JAAS file.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct InvalidJaasFile {
    line: usize,
    reason: String,
}

impl fmt::Debug for JaasSections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JaasSections").finish_non_exhaustive()
    }
}

impl fmt::Debug for JvmProperties<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JvmProperties").finish_non_exhaustive()
    }
}

impl JaasSections {
    /// Splits a JAAS file into its sections.
    pub fn parse(text: &str) -> Self {
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        let mut file = Self { sections: Vec::new(), syntax_error: None };
        let mut pending = Entry { line: 1, text: String::new() };
        let (mut rest, mut line, mut open_section) = (text.as_str(), 1, None);
        while !rest.is_empty() {
            let (piece, after) = split_piece(rest).unwrap_or_else(|reason| {
                file.note_error(line, reason);
                ("", "")
            });
            if pending.text.is_empty() {
                pending.line = line;
            }
            match piece {
                "{" if open_section.is_none() => {
                    let name = std::mem::take(&mut pending.text);
                    let name = name.trim().trim_matches('"').to_owned();
                    if name.is_empty() || name.contains(char::is_whitespace) {
                        let reason = "expected a section name before {; comments start with //";
                        file.note_error(pending.line, reason);
                    }
                    file.sections.push(Section { name, entries: Vec::new() });
                    open_section = Some(line);
                }
                ";" | "}" => {
                    let mut text = std::mem::take(&mut pending.text).trim_end().to_owned();
                    match file.sections.last_mut().filter(|_| open_section.is_some()) {
                        _ if text.is_empty() => {}
                        Some(section) => {
                            text.extend((piece == ";").then_some(';'));
                            section.entries.push(Entry { line: pending.line, text });
                        }
                        None => file.note_error(pending.line, OUTSIDE_SECTION),
                    }
                    open_section = open_section.filter(|_| piece == ";");
                }
                _ => {
                    let is_comment = piece.starts_with("//") || piece.starts_with("/*");
                    pending.push(if is_comment { " " } else { piece });
                }
            }
            line += piece.matches('\n').count();
            rest = after;
        }
        match open_section {
            Some(line) => file.note_error(line, "the section is not closed with };"),
            None if !pending.text.is_empty() => file.note_error(pending.line, OUTSIDE_SECTION),
            None => {}
        }
        file
    }

    /// Whether the file has a section for clients.
    pub fn has_client_section(&self) -> bool {
        self.sections.iter().any(|section| section.name == CLIENT_SECTION)
    }

    /// Whether the JAAS file has a `KafkaServer` section, either the general one or one for a
    /// specific listener.
    pub fn has_server_section(&self) -> bool {
        self.sections.iter().any(|section| section.name.ends_with(SERVER_SECTION))
    }

    /// Returns the entry for the login module `wanted` from the `KafkaClient` section of the JAAS
    /// file, if there is one.
    pub fn client_entry(
        &self,
        wanted: LoginModule,
        properties: JvmProperties<'_>,
    ) -> Result<Option<String>, InvalidJaasFile> {
        let section = self.sections.iter().find(|section| section.name == CLIENT_SECTION);
        self.entry(section, wanted, properties)
    }

    /// A listener's entry of the login module `wanted`, from `<listener>.KafkaServer` if that section
    /// exists, and otherwise from `KafkaServer`.
    pub fn server_entry(
        &self,
        listener: &str,
        wanted: LoginModule,
        properties: JvmProperties<'_>,
    ) -> Result<Option<String>, InvalidJaasFile> {
        let own = format!("{listener}.{SERVER_SECTION}");
        let section = self.sections.iter().find(|section| section.name.eq_ignore_ascii_case(&own));
        let section = section.or_else(|| self.sections.iter().find(|it| it.name == SERVER_SECTION));
        self.entry(section, wanted, properties)
    }

    /// Whether any entry of the JAAS file contains `${name}`, a reference to the JVM property
    /// `name`.
    pub fn refers_to(&self, name: &str) -> bool {
        let reference = format!("${{{name}}}");
        self.sections.iter().flat_map(|it| &it.entries).any(|it| it.text.contains(&reference))
    }

    /// Returns the first JAAS entry in `section` that uses the login module `wanted`. If there is
    /// none, any text that could not be parsed is reported as an error, because it may be the
    /// missing entry.
    fn entry(
        &self,
        section: Option<&Section>,
        wanted: LoginModule,
        properties: JvmProperties<'_>,
    ) -> Result<Option<String>, InvalidJaasFile> {
        let mut failure = self.syntax_error.clone();
        for Entry { line, text } in section.into_iter().flat_map(|section| &section.entries) {
            let invalid = |reason| InvalidJaasFile { line: *line, reason };
            match Login::parse(text) {
                Ok(login) if login.module == wanted => {
                    return properties.expand(text).map(Some).map_err(invalid);
                }
                Ok(_) => {}
                Err(error) => failure = failure.or(Some(invalid(error.0))),
            }
        }
        failure.map_or(Ok(None), Err)
    }

    fn note_error(&mut self, line: usize, reason: &str) {
        self.syntax_error.get_or_insert_with(|| InvalidJaasFile { line, reason: reason.into() });
    }
}

impl Entry {
    /// Appends `piece` to the JAAS entry's text. Whitespace at the very start of the entry is
    /// dropped.
    fn push(&mut self, piece: &str) {
        self.text.push_str(if self.text.is_empty() { piece.trim_start() } else { piece });
    }
}

impl JvmProperties<'_> {
    /// Replaces each `${name}` in a JAAS entry with the value of that JVM property, as Java does.
    fn expand(self, entry: &str) -> Result<String, String> {
        let is_name = |name: &str| {
            let is_allowed = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
            name == "/" || !name.is_empty() && name.chars().all(is_allowed)
        };
        let mut pieces = entry.split("${");
        let mut result = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let Some((name, rest)) = piece.split_once('}').filter(|(name, _)| is_name(name)) else {
                result.extend(["${", piece]);
                continue;
            };
            let default = match name {
                "/" | "file.separator" => Some("/"),
                "user.home" => self.home,
                _ => None,
            };
            let value = jvm_value(self.options, &format!("-D{name}=")).or(default);
            let value = value.ok_or_else(|| {
                format!("${{{name}}} is not defined: add -D{name}=VALUE to KAFKA_OPTS")
            })?;
            for letter in value.chars() {
                result.extend("\\\"'".contains(letter).then_some('\\'));
                result.push(letter);
            }
            result.push_str(rest);
        }
        Ok(result)
    }
}

/// Splits a comment, a quoted string or else one character off `text`.
fn split_piece(text: &str) -> Result<(&str, &str), &'static str> {
    let mut letters = text.char_indices();
    let length = if text.starts_with("//") {
        text.find('\n').unwrap_or(text.len())
    } else if let Some(comment) = text.strip_prefix("/*") {
        comment.find("*/").ok_or("the comment is not closed with */")? + "/**/".len()
    } else {
        match letters.next() {
            Some((_, quote @ ('"' | '\''))) => loop {
                match letters.next().ok_or("a quote on or before this line is not closed")? {
                    (_, '\\') => _ = letters.next(),
                    (end, letter) if letter == quote => break end + 1,
                    _ => {}
                }
            },
            first => first.map_or(0, |(_, letter)| letter.len_utf8()),
        }
    };
    Ok(text.split_at(length))
}

/// The words of a JVM command line, without surrounding quotes.
pub fn jvm_words(options: &str) -> impl DoubleEndedIterator<Item = &str> {
    options.split_whitespace().map(|word| word.trim_matches(['"', '\'']))
}

/// The path that the JVM option `property` names in `options`.
pub fn jvm_path<'a>(options: &'a str, property: &str) -> Option<&'a str> {
    let value = jvm_value(options, property)?;
    Some(value.trim_start_matches(['=', '"', '\'']).trim_start_matches("file:"))
}

/// Returns the value of the JVM option that starts with `property`, such as `-Dname=`, in the
/// command line `options`. As in Java, the last occurrence wins.
fn jvm_value<'a>(options: &'a str, property: &str) -> Option<&'a str> {
    let value = jvm_words(options).rev().find_map(|word| word.strip_prefix(property))?;
    Some(value.trim_start_matches(['"', '\'']))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses the JAAS file `text` with the JVM options `options`. Returns the value of the option
    /// named `a` in the client's PLAIN entry, or the error message.
    fn option(text: &str, options: &str) -> String {
        let properties = JvmProperties { options, home: Some("/home/anna") };
        match JaasSections::parse(text).client_entry(LoginModule::Plain, properties) {
            Ok(Some(entry)) => {
                Login::parse(&entry).expect("valid").option("a").expect("set").into()
            }
            Ok(None) => "no entry".to_owned(),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn a_section_yields_the_entry_of_a_login_module() {
        let text = "/* { */ KafkaClient {\n x.Other required;\n x.Krb5LoginModule required \
                    // a; comment\n principal=\"a/b;}\\\"\";\n};\nKafkaServer { };";
        for line_end in ["\n", "\r\n", "\r"] {
            let file = JaasSections::parse(&text.replace('\n', line_end));
            let none = JvmProperties::default();
            let entry = file.client_entry(LoginModule::Kerberos, none).expect("valid");
            let login = Login::parse(&entry.expect("present")).expect("valid");
            assert_eq!(login.option("principal"), Some("a/b;}\""));
            let error = file.client_entry(LoginModule::Plain, none).expect_err("an unknown module");
            assert!(error.to_string().starts_with("line 2: login module x.Other is not supported"));
            assert!(file.has_server_section());
            assert_eq!(file.server_entry("any", LoginModule::Plain, none), Ok(None));
        }
    }

    #[test]
    fn a_syntax_error_that_hides_the_entry_names_its_line() {
        for (text, expected) in [
            ("KafkaClient {\nPLAIN a=b\n};", "line 2: JAAS config entry not terminated"),
            ("KafkaClient {\nPLAIN\na=\"b;\n};", "line 3: a quote on or before this line"),
            ("\n/* users\nKafkaClient { PLAIN a=b; };", "line 2: the comment is not closed"),
            ("# users\nKafkaClient { PLAIN a=b; };", "line 1: expected a section name"),
            ("\nPLAIN a=b;", "line 2: expected a section, such as"),
            ("KafkaClient {\nPLAIN a=b", "line 1: the section is not closed"),
            ("KafkaClient { PLAIN a=found; }; Client { \"", "found"),
            ("// é\nClient { x.Other required; };", "no entry"),
        ] {
            let found = option(&text.replace("PLAIN", "PlainLoginModule required"), "");
            assert!(found.starts_with(expected), "{text}: {found}");
        }
    }

    #[test]
    fn jvm_properties_are_expanded() {
        for (value, options, expected) in [
            ("${user.home}${/}k", "", "/home/anna/k"),
            ("${user.home}", "-Duser.home=/h", "/h"),
            ("<${pw}>", r#"-Dpw=old -Dpw=a"\b${pw}"#, r#"<a"\b${pw}>"#),
            ("$a${}${env:A}${", "", "$a${}${env:A}${"),
            ("${pw}", "-Dpwd=x", "line 1: ${pw} is not defined: add -Dpw=VALUE to KAFKA_OPTS"),
        ] {
            let text = format!("KafkaClient {{ PlainLoginModule required a=\"{value}\"; }};");
            assert_eq!(option(&text, options), expected);
        }
    }
}
