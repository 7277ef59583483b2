//! Kerberos credentials for SASL GSSAPI, through the system's MIT library.
//!
//! Keytabs, ticket caches and `krb5.conf` are read for each connection, so replacing them needs no
//! restart. Tickets from a keytab stay in memory, and the library renews them when half of their
//! lifetime has passed. Only a client contacts the KDC.

mod gssapi_bindings;

use crate::tls::{InvalidSecurityConfig, Refused};
use gssapi_bindings::{Context, Gss};
use keld_security::jaas::Login;
use keld_security::kerberos::{CredentialSource, KerberosLogin, Keytab, ShortNameRules};
use keld_security::sasl::gssapi::{Acceptor, GssError, GssapiClient, SecurityContext as _};
use keld_types::ErrorCode;
use std::sync::Arc;
use std::{env, fs, io, thread};
use tokio::sync::{Mutex, oneshot};

/// A listener's Kerberos identity and its rules for user names.
#[derive(Debug)]
pub struct KerberosService {
    keytab: Keytab,
    rules: Arc<ShortNameRules>,
}

impl KerberosService {
    /// Checks a listener's JAAS entry, its keytab and `sasl.kerberos.principal.to.local.rules`.
    /// Blocks while reading files, but does not contact the KDC.
    pub fn new(login: &Login, rules: &[String]) -> Result<Self, InvalidSecurityConfig> {
        let Some(keytab) = settings(login)?.keytab().cloned() else {
            let text = "a GSSAPI listener needs a keytab: set useKeyTab=true, keyTab and principal";
            return Err(invalid(text));
        };
        let gss = library().map_err(invalid)?;
        server_context(gss, &keytab).map_err(invalid)?;
        // As in Kafka, `DEFAULT` applies to no principal if there is no default realm.
        let default_realm = gss.default_realm().unwrap_or_else(|error| {
            tracing::warn!(%error, "no default Kerberos realm: set default_realm in krb5.conf");
            String::new()
        });
        let rules = ShortNameRules::parse(rules, &default_realm).map_err(invalid)?;
        Ok(Self { keytab, rules: Arc::new(rules) })
    }

    /// Creates the GSS-API security context that authenticates one Kerberos client. Both this call
    /// and the context's first step block on reading local files.
    pub fn acceptor(&self) -> Result<Acceptor, GssError> {
        let context = Box::new(server_context(Gss::load()?, &self.keytab)?);
        Ok(Acceptor { context, rules: Arc::clone(&self.rules) })
    }
}

/// Obtains service tickets for outbound connections.
#[derive(Debug)]
pub(crate) struct KerberosClient {
    service_name: String,
    /// The client's Kerberos credential sources. The mutex is held while a ticket is requested, so
    /// that at most one thread per client blocks on the KDC.
    sources: Arc<Mutex<Vec<CredentialSource>>>,
}

impl KerberosClient {
    /// Validates a client's Kerberos JAAS entry and loads the system's GSS-API library.
    pub(crate) fn new(login: &Login) -> Result<Self, InvalidSecurityConfig> {
        let KerberosLogin { sources, service_name, .. } = settings(login)?;
        let service_name = service_name.ok_or_else(|| {
            invalid(
                "sasl.kerberos.service.name is not set: set it to the first part of the brokers' \
                 principal, usually kafka",
            )
        })?;
        library().map_err(invalid)?;
        Ok(Self { service_name, sources: Arc::new(Mutex::new(sources)) })
    }

    /// Starts Kerberos (SASL GSSAPI) authentication with the broker at `host`. Returns the client's
    /// state and the first message to send.
    pub(crate) async fn begin(&self, host: &str) -> io::Result<(GssapiClient, Vec<u8>)> {
        let sources = Arc::clone(&self.sources).lock_owned().await;
        let target = format!("{}@{host}", self.service_name);
        let (sender, receiver) = oneshot::channel();
        // An unreachable KDC blocks the library for tens of seconds. That must not occupy the
        // runtime's few blocking threads, on which log syncs wait.
        thread::Builder::new().name("kerberos".to_owned()).spawn(move || {
            // The caller may have timed out.
            sender.send(initiate(&sources, &target)).ok();
        })?;
        let begun = receiver.await.map_err(|_| io::Error::other("the Kerberos thread failed"))?;
        begun.map_err(|error| match error.is_retriable {
            true => io::Error::other(error),
            false => {
                let code = ErrorCode::SASL_AUTHENTICATION_FAILED;
                Refused::Login { code, message: error.message }.into_error()
            }
        })
    }
}

/// Validates a JAAS entry, and warns about its options that have no effect.
fn settings(login: &Login) -> Result<KerberosLogin, InvalidSecurityConfig> {
    let login = KerberosLogin::new(login);
    let login = login.map_err(|error| invalid(format!("sasl.jaas.config: {error}")))?;
    for option in &login.ineffective_options {
        let advice = match option.as_str() {
            "debug" => ": set the environment variable KRB5_TRACE=/dev/stderr",
            "renewTGT" | "renewTicket" => ": use a keytab, or renew the ticket cache with kinit -R",
            "keyTab" => " without useKeyTab=true",
            "ticketCache" => " without useTicketCache=true",
            _ => "",
        };
        tracing::warn!("the Krb5LoginModule option {option} has no effect{advice}");
    }
    Ok(login)
}

/// Loads the Kerberos library. Fails if `KRB5_CONFIG` names no readable file, because the library
/// would silently treat that as an empty configuration.
fn library() -> Result<Gss, GssError> {
    if let Some(paths) = env::var_os("KRB5_CONFIG")
        && let Some(Err(error)) =
            env::split_paths(&paths).map(fs::File::open).reduce(|one, other| one.or(other))
    {
        return Err(GssError::new(format!(
            "cannot read the Kerberos configuration {}: {error}; check KRB5_CONFIG and \
             -Djava.security.krb5.conf in KAFKA_OPTS",
            paths.display()
        )));
    }
    Gss::load()
}

/// Creates a server's context. Fails unless the keytab has a key of the principal.
fn server_context(gss: Gss, Keytab { path, principal }: &Keytab) -> Result<Context, GssError> {
    fs::File::open(path)
        .map_err(|error| GssError::new(format!("cannot read the keytab {path}: {error}")))?;
    gss.context(Some(principal), &[(c"keytab", format!("FILE:{path}"))], None).map_err(|error| {
        GssError::new(format!(
            "the keytab {path} has no key of {principal} ({error}): list its principals with \
             klist -k"
        ))
    })
}

/// Obtains a ticket for `target` from the first source that yields one. Blocks on the KDC.
fn initiate(
    sources: &[CredentialSource],
    target: &str,
) -> Result<(GssapiClient, Vec<u8>), GssError> {
    let gss = Gss::load()?;
    let mut failure = GssError::new("no Kerberos credentials are configured");
    for source in sources {
        let begun = client_context(gss, source, target).and_then(|mut context| {
            let token = context.step(&[])?;
            Ok((GssapiClient::new(Box::new(context)), token))
        });
        match begun {
            Ok(begun) => return Ok(begun),
            Err(error) => failure = explained(gss, source, target, error),
        }
    }
    Err(failure)
}

fn client_context(gss: Gss, source: &CredentialSource, target: &str) -> Result<Context, GssError> {
    match source {
        CredentialSource::TicketCache { name, principal } => {
            let store: Vec<_> = name.iter().map(|name| (c"ccache", name.clone())).collect();
            gss.context(principal.as_deref(), &store, Some(target))
        }
        CredentialSource::Keytab(Keytab { path, principal }) => {
            // Memory caches last as long as the process, so equal settings share one.
            let cache = format!("MEMORY:keld-{}-{principal}{path}", principal.len());
            let store = [(c"client_keytab", format!("FILE:{path}")), (c"ccache", cache)];
            gss.context(Some(principal), &store, Some(target))
        }
    }
}

/// Extends the Kerberos library's `error` with the credential source that was used, the `target`
/// service, and advice on how to fix the problem.
fn explained(gss: Gss, source: &CredentialSource, target: &str, error: GssError) -> GssError {
    let origin = match source {
        CredentialSource::TicketCache { .. } => "the ticket cache".to_owned(),
        CredentialSource::Keytab(keytab) => match server_context(gss, keytab) {
            // The library reports an unusable keytab as an empty ticket cache.
            Err(unusable) => return unusable,
            Ok(_) => format!("the keytab {} of {}", keytab.path, keytab.principal),
        },
    };
    let advice = match source {
        _ if error.is_retriable => "check the KDC and its address in krb5.conf",
        _ if error.message.starts_with("Server ") => {
            "check sasl.kerberos.service.name, and connect by the host name in the broker's principal"
        }
        CredentialSource::TicketCache { .. } => "run kinit",
        CredentialSource::Keytab(_) => "check that the principal exists and the keytab is current",
    };
    let service = target.replacen('@', "/", 1);
    let message =
        format!("cannot get a Kerberos ticket for {service} with {origin}: {error}; {advice}");
    GssError { message, ..error }
}

fn invalid(reason: impl ToString) -> InvalidSecurityConfig {
    InvalidSecurityConfig(reason.to_string())
}
