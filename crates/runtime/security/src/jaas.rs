//! Parser for the JAAS login configuration in `sasl.jaas.config`.
//!
//! ```text
//! org.apache.kafka.common.security.plain.PlainLoginModule required username="anna" password="x";
//! ```

pub mod file;

use std::collections::BTreeMap;
use std::fmt;
use std::iter::Peekable;
use std::str::Chars;

/// A supported JAAS login module, identified by its Kafka class name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LoginModule {
    /// Kafka's `PlainLoginModule`, for SASL/PLAIN.
    Plain,
    /// Kafka's `ScramLoginModule`, for SASL/SCRAM.
    Scram,
    /// Kafka's `OAuthBearerLoginModule`, for SASL/OAUTHBEARER.
    OAuthBearer,
    /// Java's `Krb5LoginModule`, for SASL/GSSAPI.
    Kerberos,
    /// Amazon's `IAMLoginModule`, for clients of Amazon MSK.
    AwsIam,
}

impl LoginModule {
    /// The login module that holds the credentials of the SASL mechanism `name`.
    pub fn of_mechanism(name: &str) -> Self {
        match name {
            "PLAIN" => Self::Plain,
            "OAUTHBEARER" => Self::OAuthBearer,
            "GSSAPI" => Self::Kerberos,
            crate::msk_iam::MECHANISM => Self::AwsIam,
            _scram => Self::Scram,
        }
    }
}

/// A JAAS login module entry with its options. `Debug` omits the options because they hold secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    /// The login module.
    pub module: LoginModule,
    options: BTreeMap<String, String>,
}

/// An invalid `sasl.jaas.config`. The messages match Kafka's.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("sasl.jaas.config: {0}")]
pub struct InvalidJaasConfig(String);

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("module", &self.module).finish_non_exhaustive()
    }
}

impl Login {
    /// Parses a `sasl.jaas.config` value, which must contain exactly one login module.
    pub fn parse(text: &str) -> Result<Self, InvalidJaasConfig> {
        let invalid = |reason: String| Err(InvalidJaasConfig(reason));
        let mut tokens = Tokens(text.chars().peekable());
        let mut found: Option<Self> = None;
        let mut count = 0;
        while let Some(token) = tokens.next() {
            let Token::Word(class) = token else {
                return invalid("Login module not specified in JAAS config".to_owned());
            };
            match tokens.next() {
                Some(Token::Word(flag)) if is_flag(&flag) => {}
                Some(Token::Word(flag)) => {
                    let text = format!("Invalid login module control flag '{flag}' in JAAS config");
                    return invalid(text);
                }
                Some(Token::Sign(_)) | None => {
                    let text = "Login module control flag not specified in JAAS config";
                    return invalid(text.to_owned());
                }
            }
            let options = options(&mut tokens)?;
            count += 1;
            found = Some(Self { module: module(&class)?, options });
        }
        match found {
            Some(login) if count == 1 => Ok(login),
            Some(_) => {
                let text = "JAAS config property contains";
                invalid(format!("{text} {count} login modules, should be 1 module"))
            }
            None => invalid("Login module not specified in JAAS config".to_owned()),
        }
    }

    /// All options of the login module, as name-value pairs.
    pub fn options(&self) -> impl Iterator<Item = (&str, &str)> {
        self.options.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// The value of the option `name`.
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    /// The `username` and `password` options that a client authenticates with.
    pub fn credentials(&self) -> Option<(&str, &str)> {
        Some((self.option("username")?, self.option("password")?))
    }

    /// A user's password from a listener's `user_NAME` option.
    pub fn password_of(&self, user: &str) -> Option<&str> {
        self.option(&format!("user_{user}"))
    }

    /// The users defined by a listener's `user_NAME` options.
    pub fn users(&self) -> impl Iterator<Item = &str> {
        self.options.keys().filter_map(|name| name.strip_prefix("user_"))
    }
}

fn is_flag(text: &str) -> bool {
    let known = ["required", "requisite", "sufficient", "optional"];
    known.iter().any(|flag| flag.eq_ignore_ascii_case(text))
}

fn module(class: &str) -> Result<LoginModule, InvalidJaasConfig> {
    Ok(match class.rsplit('.').next().unwrap_or(class) {
        "PlainLoginModule" => LoginModule::Plain,
        "ScramLoginModule" => LoginModule::Scram,
        "OAuthBearerLoginModule" => LoginModule::OAuthBearer,
        "Krb5LoginModule" => LoginModule::Kerberos,
        "IAMLoginModule" => LoginModule::AwsIam,
        _other => {
            return Err(InvalidJaasConfig(format!(
                "login module {class} is not supported; PlainLoginModule, \
                 ScramLoginModule, OAuthBearerLoginModule and Krb5LoginModule are built in"
            )));
        }
    })
}

/// Parses `name=value` pairs up to the semicolon.
fn options(tokens: &mut Tokens<'_>) -> Result<BTreeMap<String, String>, InvalidJaasConfig> {
    let mut options = BTreeMap::new();
    loop {
        let name = match tokens.next() {
            Some(Token::Sign(';')) => return Ok(options),
            Some(Token::Word(name)) => name,
            Some(Token::Sign(_)) | None => {
                let text = "JAAS config entry not terminated by semi-colon";
                return Err(InvalidJaasConfig(text.to_owned()));
            }
        };
        let value = match tokens.next() {
            Some(Token::Sign('=')) => tokens.next(),
            _other => None,
        };
        let Some(Token::Word(value)) = value else {
            let text = format!("Value not specified for key '{name}' in JAAS config");
            return Err(InvalidJaasConfig(text));
        };
        options.insert(name, value);
    }
}

enum Token {
    Word(String),
    /// A punctuation token: `=` or `;`.
    Sign(char),
}

/// A JAAS tokenizer that yields quoted or bare words and punctuation, and skips comments.
struct Tokens<'a>(Peekable<Chars<'a>>);

impl Tokens<'_> {
    fn next(&mut self) -> Option<Token> {
        loop {
            match self.0.next()? {
                letter if letter <= ' ' => {}
                '/' => self.skip_comment(),
                sign @ ('=' | ';') => return Some(Token::Sign(sign)),
                quote @ ('"' | '\'') => return Some(Token::Word(self.quoted(quote))),
                first => {
                    let mut word = String::from(first);
                    let ends = |letter: &char| *letter <= ' ' || "=;/\"'".contains(*letter);
                    while let Some(letter) = self.0.next_if(|letter| !ends(letter)) {
                        word.push(letter);
                    }
                    return Some(Token::Word(word));
                }
            }
        }
    }

    fn skip_comment(&mut self) {
        if self.0.next_if_eq(&'*').is_some() {
            let mut last = ' ';
            for letter in self.0.by_ref() {
                if (last, letter) == ('*', '/') {
                    return;
                }
                last = letter;
            }
        } else {
            while self.0.next_if(|letter| *letter != '\n').is_some() {}
        }
    }

    fn quoted(&mut self, quote: char) -> String {
        let mut text = String::new();
        while let Some(letter) = self.0.next() {
            match letter {
                '\\' => match self.0.next() {
                    Some('n') => text.push('\n'),
                    Some('t') => text.push('\t'),
                    Some('r') => text.push('\r'),
                    other => text.extend(other),
                },
                end if end == quote => break,
                other => text.push(other),
            }
        }
        text
    }
}

/// Puts an option value of a JAAS configuration in double quotes, and escapes it.
pub fn quote(value: &str) -> String {
    format!("\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kafka_jaas_entry_with_quotes_and_comments_is_parsed() {
        let text = "org.apache.kafka.common.security.plain.PlainLoginModule required \n\
                    username=\"admin\" password='a \\\"b\\\" =;' // who speaks to others\n\
                    user_admin=\"a\" user_alice=secret /* and more */ ;";
        let login = Login::parse(text).expect("a login");
        assert_eq!(login.module, LoginModule::Plain);
        assert_eq!(login.credentials(), Some(("admin", "a \"b\" =;")));
        assert_eq!(login.password_of("alice"), Some("secret"));
        assert_eq!(login.users().collect::<Vec<_>>(), ["admin", "alice"]);
        assert!(!format!("{login:?}").contains("secret"));
    }

    #[test]
    fn invalid_jaas_entries_are_rejected_with_kafkas_error_messages() {
        let plain = "PlainLoginModule required";
        for (text, message) in [
            (String::new(), "Login module not specified in JAAS config"),
            (
                "PlainLoginModule".to_owned(),
                "Login module control flag not specified in JAAS config",
            ),
            (
                "PlainLoginModule a;".to_owned(),
                "Invalid login module control flag 'a' in JAAS config",
            ),
            (format!("{plain} a=b"), "JAAS config entry not terminated by semi-colon"),
            (format!("{plain} a;"), "Value not specified for key 'a' in JAAS config"),
            (
                format!("{plain}; {plain};"),
                "JAAS config property contains 2 login modules, should be 1 module",
            ),
        ] {
            let error = Login::parse(&text).expect_err(&text).to_string();
            assert_eq!(error, format!("sasl.jaas.config: {message}"));
        }
        let error = Login::parse("com.sun.security.auth.module.LdapLoginModule required;");
        assert!(error.expect_err("LDAP").to_string().contains("LdapLoginModule is not supported"));
    }
}
