//! Kerberos settings: the options of Java's `Krb5LoginModule`, and the rules that map principals to
//! user names.
//!
//! The SASL exchange is in [`crate::sasl::gssapi`]. The Kerberos protocol itself is left to the
//! system's library, which `keld-transport` loads.

mod short_names;

pub use short_names::{InvalidShortNameRule, ShortNameError, ShortNameRules};

use crate::jaas::{Login, LoginModule, quote};

/// The class name of Java's Kerberos login module.
const MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";

/// The Kafka option that sets the Kerberos service name. `keld-config` copies it into the JAAS
/// entry.
const SERVICE_NAME: &str = "sasl.kerberos.service.name";

/// The static broker option that lists the files that a cluster link may read.
pub const LINK_FILES_OPTION: &str = "keld.links.allowed.files";

/// The JAAS options that [`KerberosLogin`] reads.
const HONOURED: [&str; 7] = [
    "useKeyTab",
    "keyTab",
    "principal",
    "useTicketCache",
    "ticketCache",
    "serviceName",
    SERVICE_NAME,
];

/// Kerberos JAAS options that are accepted but need no handling, because they ask for what Keld
/// always does. Keld never prompts, reads keys and `krb5.conf` when it needs them, and contacts the
/// KDC only for outgoing connections.
const IMPLIED: [&str; 5] =
    ["storeKey", "doNotPrompt", "refreshKrb5Config", "isInitiator", "client"];

/// A source of Kerberos credentials.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CredentialSource {
    /// A ticket cache that another program, such as `kinit`, fills.
    TicketCache {
        /// The path or name of the Kerberos ticket cache. `None` selects the user's default cache.
        name: Option<String>,
        /// The principal that the Kerberos ticket cache must belong to. `None` accepts any.
        principal: Option<String>,
    },
    /// A keytab, from which tickets are obtained and renewed.
    Keytab(Keytab),
}

/// A principal and the keytab file that holds its keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Keytab {
    /// The path of the keytab file.
    pub path: String,
    /// The principal, with or without a realm.
    pub principal: String,
}

/// The validated options of a `Krb5LoginModule` entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KerberosLogin {
    /// The credential sources in the order in which Java tries them: the ticket cache, then the
    /// keytab. Never empty.
    pub sources: Vec<CredentialSource>,
    /// The first component of the brokers' principals, usually `kafka`.
    pub service_name: Option<String>,
    /// The names of the JAAS options that are set but have no effect in Keld.
    pub ineffective_options: Vec<String>,
}

/// An unusable `Krb5LoginModule` entry.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InvalidKerberosLogin {
    /// The JAAS entry names a login module other than `Krb5LoginModule`.
    #[error("GSSAPI (Kerberos) needs the login module {MODULE}")]
    WrongModule,
    /// Neither a keytab nor a ticket cache is enabled, so Java would prompt for a password.
    #[error(
        "Krb5LoginModule has no credentials: set useKeyTab=true with keyTab and principal, or \
         useTicketCache=true"
    )]
    NoCredentials,
    /// The JAAS entry sets `useKeyTab=true`, but lacks the named option, which that requires.
    #[error("Krb5LoginModule has useKeyTab=true but no {0}: set it, in double quotes")]
    MissingOption(&'static str),
    /// The JAAS option `serviceName` and the option `sasl.kerberos.service.name` have different
    /// values.
    #[error("serviceName={jaas} conflicts with {SERVICE_NAME}={option}: remove one of them")]
    ConflictingServiceNames {
        /// The value of the JAAS option `serviceName`.
        jaas: String,
        /// The value of the option `sasl.kerberos.service.name`.
        option: String,
    },
    /// The configured Kerberos service name is a full principal. It must be only the principal's
    /// first component, such as `kafka`.
    #[error("{SERVICE_NAME}={0}: use only the first part of the brokers' principal, such as kafka")]
    InvalidServiceName(String),
}

/// The reason why a cluster link's JAAS entry is rejected: it would use Kerberos credentials on the
/// broker's host that links are not allowed to use.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ForbiddenLinkLogin {
    /// The cluster link's JAAS entry uses the default Kerberos ticket cache of the broker's
    /// operating system user.
    #[error(
        "sasl.jaas.config: a link cannot use the broker's default ticket cache; use a keytab that \
         {LINK_FILES_OPTION} lists"
    )]
    DefaultTicketCache,
    /// The cluster link's JAAS entry names this Kerberos keytab or ticket cache, which is not on
    /// the allowlist.
    #[error(
        "sasl.jaas.config: {0} is not allowed; add it to {LINK_FILES_OPTION} in the \
         server.properties of the controllers and brokers"
    )]
    UnlistedFile(String),
}

impl KerberosLogin {
    /// Validates the options of a JAAS entry.
    pub fn new(login: &Login) -> Result<Self, InvalidKerberosLogin> {
        if login.module != LoginModule::Kerberos {
            return Err(InvalidKerberosLogin::WrongModule);
        }
        let text = |name| login.option(name).map(str::trim).filter(|value| !value.is_empty());
        let is_true = |name| text(name).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let required = |name| text(name).ok_or(InvalidKerberosLogin::MissingOption(name));
        let mut sources = Vec::new();
        if is_true("useTicketCache") {
            sources.push(CredentialSource::TicketCache {
                name: text("ticketCache").map(without_file_scheme),
                principal: text("principal").map(str::to_owned),
            });
        }
        if is_true("useKeyTab") {
            sources.push(CredentialSource::Keytab(Keytab {
                path: without_file_scheme(required("keyTab")?),
                principal: required("principal")?.to_owned(),
            }));
        }
        if sources.is_empty() {
            return Err(InvalidKerberosLogin::NoCredentials);
        }
        let service_name = match (text("serviceName"), text(SERVICE_NAME)) {
            (Some(jaas), Some(option)) if jaas != option => {
                let (jaas, option) = (jaas.to_owned(), option.to_owned());
                return Err(InvalidKerberosLogin::ConflictingServiceNames { jaas, option });
            }
            (jaas, option) => jaas.or(option).map(str::to_owned),
        };
        if let Some(name) = service_name.as_ref().filter(|name| name.contains(['/', '@'])) {
            return Err(InvalidKerberosLogin::InvalidServiceName(name.clone()));
        }
        let is_ineffective = |&(name, value): &(&str, &str)| match name {
            "keyTab" => !is_true("useKeyTab"),
            "ticketCache" => !is_true("useTicketCache"),
            _ if HONOURED.contains(&name) || IMPLIED.contains(&name) => false,
            _ => !value.eq_ignore_ascii_case("false"),
        };
        let ineffective_options =
            login.options().filter(is_ineffective).map(|(name, _)| name.to_owned()).collect();
        Ok(Self { sources, service_name, ineffective_options })
    }

    /// The keytab, if the entry uses one.
    pub fn keytab(&self) -> Option<&Keytab> {
        self.sources.iter().find_map(|source| match source {
            CredentialSource::Keytab(keytab) => Some(keytab),
            CredentialSource::TicketCache { .. } => None,
        })
    }
}

impl CredentialSource {
    /// Formats a `Krb5LoginModule` JAAS entry that uses this keytab or ticket cache. The entry
    /// includes `service_name` if one is given.
    pub fn to_jaas(&self, service_name: Option<&str>) -> String {
        let (switch, file, principal) = match self {
            Self::TicketCache { name, principal } => {
                ("useTicketCache", ("ticketCache", name.as_deref()), principal.as_deref())
            }
            Self::Keytab(Keytab { path, principal }) => {
                ("useKeyTab", ("keyTab", Some(&**path)), Some(&**principal))
            }
        };
        let options = [file, ("principal", principal), ("serviceName", service_name)].into_iter();
        let options =
            options.filter_map(|(name, value)| Some(format!(" {name}={}", quote(value?))));
        format!("{MODULE} required {switch}=true{};", options.collect::<String>())
    }
}

/// Checks that a cluster link's `sasl.jaas.config` uses only the Kerberos keytabs and ticket caches
/// in the comma-separated list `allowed_files`. The same applies to the stores with which it connects
/// to an OAuth token endpoint. Any other JAAS entry passes the check, because it reads no file.
pub fn check_link_login(jaas: &str, allowed_files: &str) -> Result<(), ForbiddenLinkLogin> {
    let is_listed = |file: &str| allowed_files.split(',').any(|allowed| allowed.trim() == file);
    let login = Login::parse(jaas).ok();
    let of_client = login.iter().filter(|login| login.option("clientId").is_some());
    for (name, file) in of_client.flat_map(Login::options) {
        if name.starts_with("ssl.") && name.ends_with(".location") && !is_listed(file) {
            return Err(ForbiddenLinkLogin::UnlistedFile(file.to_owned()));
        }
    }

    let login = login.and_then(|login| KerberosLogin::new(&login).ok());
    for source in login.into_iter().flat_map(|login| login.sources) {
        let file = match source {
            CredentialSource::TicketCache { name, .. } => {
                name.ok_or(ForbiddenLinkLogin::DefaultTicketCache)?
            }
            CredentialSource::Keytab(keytab) => keytab.path,
        };
        if file.is_empty() || !is_listed(&file) {
            return Err(ForbiddenLinkLogin::UnlistedFile(file));
        }
    }
    Ok(())
}

/// Removes the `file:` or `FILE:` prefix that Java accepts before a path.
fn without_file_scheme(name: &str) -> String {
    let path = ["file://", "file:", "FILE:"].into_iter().find_map(|it| name.strip_prefix(it));
    path.unwrap_or(name).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(options: &str) -> String {
        format!("{MODULE} required {options};")
    }

    fn parsed(options: &str) -> Result<KerberosLogin, InvalidKerberosLogin> {
        KerberosLogin::new(&Login::parse(&entry(options)).expect("valid JAAS"))
    }

    #[test]
    fn the_ticket_cache_comes_before_the_keytab() {
        let options = r#"useKeyTab=TRUE storeKey=true keyTab="file:/a b.keytab" principal="a/h@R"
                         useTicketCache="true" serviceName=kafka"#;
        let login = parsed(options).expect("valid");
        let keytab = Keytab { path: "/a b.keytab".to_owned(), principal: "a/h@R".to_owned() };
        let cache = CredentialSource::TicketCache { name: None, principal: Some("a/h@R".into()) };
        assert_eq!(login.sources, [cache, CredentialSource::Keytab(keytab)]);
        assert_eq!(login.service_name.as_deref(), Some("kafka"));
        assert_eq!(login.ineffective_options, [""; 0]);
        for source in login.sources {
            let again = Login::parse(&source.to_jaas(None)).expect("valid JAAS");
            assert_eq!(KerberosLogin::new(&again).expect("valid").sources, [source]);
        }
    }

    #[test]
    fn options_without_effect_are_listed() {
        let login = parsed("useTicketCache=true renewTGT=true debug=false keyTab=k usekeytab=true");
        assert_eq!(login.expect("valid").ineffective_options, ["keyTab", "renewTGT", "usekeytab"]);
    }

    #[test]
    fn unusable_entries_name_the_missing_option() {
        for (options, message) in [
            ("keyTab=k principal=p", "set useKeyTab=true"),
            ("useKeyTab=true principal=p", "but no keyTab"),
            ("useKeyTab=true keyTab=k", "but no principal"),
            ("useTicketCache=true serviceName=a sasl.kerberos.service.name=b", "conflicts"),
            ("useTicketCache=true serviceName=\"kafka/host\"", "only the first part"),
        ] {
            let error = parsed(options).expect_err(options).to_string();
            assert!(error.contains(message), "{error}");
        }
    }

    #[test]
    fn a_link_uses_only_listed_credentials() {
        let check = |options: &str| check_link_login(&entry(options), "/other, /link.keytab,");
        let keytab = |path: &str| format!("useKeyTab=true principal=p keyTab=\"{path}\"");
        assert_eq!(check(&keytab("/link.keytab")), Ok(()));
        for path in ["/node.keytab", "/link.keytab/../node.keytab"] {
            assert_eq!(check(&keytab(path)), Err(ForbiddenLinkLogin::UnlistedFile(path.into())));
        }
        let oauth = "OAuthBearerLoginModule required clientId=a ssl.keystore.location=\"/a.pem\";";
        assert!(check_link_login(oauth, "").is_err() && check_link_login(oauth, "/a.pem").is_ok());
        let both = format!("{} useTicketCache=true", keytab("/link.keytab"));
        assert_eq!(check(&both), Err(ForbiddenLinkLogin::DefaultTicketCache));
        for cache in ["KCM:", "file:"] {
            check(&format!("{both} ticketCache=\"{cache}\"")).expect_err(cache);
        }
        assert_eq!(
            check_link_login("PlainLoginModule required username=a password=b;", ""),
            Ok(())
        );
    }
}
